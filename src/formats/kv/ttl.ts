/** Parses the time to live of a key, as `raft kv put --ttl` and `PUT /kv/KEY?ttl=` take it. */

import { type Parsed, parseDuration, parseFailure } from "../../base/parse.ts";
import { MIN_LEASE_TTL_SECONDS } from "./limits.ts";

const MIN_TTL_MS = MIN_LEASE_TTL_SECONDS * 1_000;
const MAX_TTL_MS = 365 * 24 * 3_600_000;

/** Parses a duration from 2 s to one year, such as `30s`, `5m`, `12h` or `1d`, into seconds. */
export function parseTtlSeconds(text: string): Parsed<number> {
  return parseTtlSecondsBetween(text, MIN_TTL_MS, MAX_TTL_MS);
}

/** Works like {@link parseTtlSeconds}, but with another range. */
export function parseTtlSecondsBetween(text: string, minMs: number, maxMs: number): Parsed<number> {
  // A number without a unit would be in milliseconds, whereas users of etcd expect seconds.
  if (/^[\d.]+$/.test(text)) return parseFailure(`add a unit, such as ${text}s for seconds`);
  const duration = parseDuration(text, minMs, maxMs);
  if (!duration.ok) return duration;
  if (duration.value % 1_000 !== 0) return parseFailure("expected a whole number of seconds");
  return { ok: true, value: duration.value / 1_000 };
}

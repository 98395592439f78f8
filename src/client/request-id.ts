/**
 * Converts between request IDs and positions in a session (§8; thesis §6.3).
 *
 * A request ID identifies an append in every process that retries it. The client generates IDs that
 * consist of a client ID in hexadecimal, and a sequence number and a start index in base 36:
 *
 *     9f2c81d07a6b5c4d-1-2s
 *
 * Any other text is an ID that the user chose. Its hash becomes the client ID of a session that
 * contains only that request.
 */

import { createHash } from "node:crypto";
import type { LogIndex } from "../base/types.ts";
import type { Entropy } from "../os/entropy.ts";
import { toHex } from "../transport/bytes.ts";

/** The name of one request, the same in every process that repeats it: who sent it, its place in
 *  that client's order, and when the client was born.
 *
 *      9f2c81d07a6b5c4d-1-2s        16 hex digits of the client id, then sequence and bornAt in base 36 */
export interface SessionPosition {
  /** 32 hex digits. */
  readonly clientId: string;
  readonly firstSequence: number;
  /** 0: a name that a user chose, remembered while its client is among the last 65,536. Each call
   *  gives it a `sessionStartIndex` of its own before it leaves. */
  readonly sessionStartIndex: LogIndex;
}

/** 64 random bits are enough for a client id and short enough to be typed; the rest of it is
 *  zero. */
const CLIENT_ID_HEX_DIGITS = 16;
const GENERATED_ID_PATTERN = new RegExp(
  `^([0-9a-f]{${CLIENT_ID_HEX_DIGITS}})-([0-9a-z]{1,11})-([0-9a-z]{1,11})$`,
);

/** A client id for a new session. */
export function generateClientId(entropy: Entropy): string {
  return toHex(entropy(CLIENT_ID_HEX_DIGITS / 2)).padEnd(32, "0");
}

/** What a person copies to finish a request without adding it twice. */
export function formatRequestId({
  clientId,
  firstSequence,
  sessionStartIndex,
}: SessionPosition): string {
  return `${clientId.slice(0, CLIENT_ID_HEX_DIGITS)}-${firstSequence.toString(36)}-${sessionStartIndex.toString(36)}`;
}

/** Reads a printed request id; any other text is a user's own name and is hashed to a client id. */
export function parseRequestId(text: string): SessionPosition {
  const match = GENERATED_ID_PATTERN.exec(text);
  const firstSequence = Number.parseInt(match?.[2] ?? "", 36);
  const sessionStartIndex = Number.parseInt(match?.[3] ?? "", 36);
  if (match !== null && isPositiveInteger(firstSequence) && isPositiveInteger(sessionStartIndex)) {
    return { clientId: (match[1] ?? "").padEnd(32, "0"), firstSequence, sessionStartIndex };
  }
  const clientId = createHash("sha256").update(text).digest("hex").slice(0, 32);
  return { clientId, firstSequence: 1, sessionStartIndex: 0 };
}

function isPositiveInteger(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}

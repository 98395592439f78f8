/** Reads the conditions of requests for a key, whose entity tag is its revision (RFC 9110, §13). */

import type { KvPutOptions } from "../client/kv/types.ts";
import { Problem } from "./problem.ts";
import { parseRevision } from "./query.ts";
import { formatEntityTag } from "./responses.ts";

const SUPPORTED_CONDITIONS =
  "A write takes one condition: 'If-Match: \"REVISION\"' with one ETag in its double quotes, or for PUT 'If-None-Match: *'.";

/**
 * Returns the condition of a PUT or DELETE request as options of `client.kv`.
 *
 * A condition that the store cannot check gets 400 and not 412, because a client would respond to
 * 412 by reading the key and trying again forever.
 *
 * @throws {Problem} 400 if a condition is malformed or unsupported, or if the request has an
 *   Idempotency-Key.
 */
export function readWriteCondition({
  method,
  headers,
}: Request): Pick<KvPutOptions, "ifRevision" | "ifAbsent"> {
  if (headers.has("idempotency-key"))
    throw new Problem(
      400,
      `Nothing was changed, because the key-value store does not support the Idempotency-Key header. To make a retry safe, send a condition instead. ${SUPPORTED_CONDITIONS}`,
    );
  const conditions = [...headers].filter(([name]) => /^if(-|$)/.test(name));
  if (conditions.length === 0) return {};
  if (conditions.length === 1) {
    if (method === "PUT" && headers.get("if-none-match") === "*") return { ifAbsent: true };
    const revision = parseRevision(/^"([1-9]\d*)"$/.exec(headers.get("if-match") ?? "")?.[1] ?? "");
    if (revision.ok) return { ifRevision: revision.value };
  }
  const shown = conditions.map(([name, value]) => `'${name}: ${value}'`).join(" with ");
  throw new Problem(
    400,
    `Nothing was changed, because the condition ${shown} is malformed or not supported. ${SUPPORTED_CONDITIONS}`,
  );
}

/** Returns the status of a GET or HEAD request for a key that exists and has `revision`. */
export function evaluateReadConditions(headers: Headers, revision: number): 200 | 304 | 412 {
  const tag = formatEntityTag(revision);
  const listsAny = (name: string, ...wanted: string[]): boolean | undefined =>
    readTags(headers, name)?.some((listed) => wanted.includes(listed));
  if (listsAny("if-match", "*", tag) === false) return 412;
  return listsAny("if-none-match", "*", tag, `W/${tag}`) === true ? 304 : 200;
}

/**
 * Returns the entity tags of If-None-Match as weak ones. The client already has the lists with
 * these tags. A proxy or a shell may have dropped the `W/` or the quotes.
 */
export function readKnownListTags(headers: Headers): readonly string[] {
  const tags = readTags(headers, "if-none-match") ?? [];
  return tags.map((tag) => `W/"${tag.replace(/^W\/|"/g, "")}"`);
}

function readTags(headers: Headers, name: string): string[] | undefined {
  return headers
    .get(name)
    ?.split(",")
    .map((tag) => tag.trim());
}

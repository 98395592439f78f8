/** Splits a command that is too large for one log entry. etcd/store/pending-parts.ts joins it. */

import { createHash } from "node:crypto";
import { encodeCommand } from "./kv/commands.ts";
import { MAX_UNSPLIT_BYTES } from "./kv/limits.ts";

/**
 * Appends an encoded command, in two parts if necessary, and returns the promise of the last part.
 * That part alone decides the outcome, so the command is atomic and is applied at most once.
 *
 * @param append - Appends one entry. It must keep the order of its calls unless one of them fails.
 */
export function appendInParts<T>(
  command: Uint8Array,
  append: (entry: Uint8Array) => Promise<T>,
): Promise<T> {
  if (command.length <= MAX_UNSPLIT_BYTES) return append(command);
  // The first part is the smaller one, because the store must hold it.
  const first = command.subarray(0, -MAX_UNSPLIT_BYTES);
  const digest = createHash("sha256").update(first).digest().readBigInt64BE();
  // If the first part is not appended, the store rejects the last part.
  append(encodeCommand({ type: "firstPart", digest, bytes: first })).catch(() => {});
  return append(encodeCommand({ type: "lastPart", digest, bytes: command.subarray(first.length) }));
}

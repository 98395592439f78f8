/** Tells when the list of the keys with a prefix may have changed, and whether it has. */

import { createHash } from "node:crypto";
import type { WatchPosition } from "../../formats/kv/queries.ts";
import { ignoreRaftError } from "../errors.ts";
import type { KvClient, KvData, KvRawEntry } from "./types.ts";

/** The shortest time between two reads of a list by a caller that waits for its changes. */
export const MIN_LIST_INTERVAL_MS = 100;

const HASH_DIGITS = 32;

/** Returns a hash of the keys and values of a list. Revisions and leases do not affect it. */
export function hashList(entries: readonly KvRawEntry[]): string {
  const hash = createHash("sha256");
  for (const { keyBytes, valueBytes } of entries)
    hash.update(`${keyBytes.length},${valueBytes.length}:`).update(keyBytes).update(valueBytes);
  return hash.digest("hex").slice(0, HASH_DIGITS);
}

/**
 * Waits until a key with `prefix` may have changed after `revision`, or until `signal` is aborted.
 * It also returns after an error, such as a compaction or an outage. The caller must then read the
 * list again, which fails if the error lasts.
 */
export async function waitForListChange(
  kv: Pick<KvClient, "pollWatch">,
  prefix: KvData,
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  const options = { signal, onUnavailable: failOnOutage };
  let position: WatchPosition = { from: revision + 1, skip: 0 };
  while (!signal.aborted) {
    const changes = await kv.pollWatch({ prefix }, position, options).catch(ignoreRaftError);
    if (changes === undefined || changes.events.length > 0) return;
    position = changes.next;
  }
}

/** An `onUnavailable` handler that ends a watch or a poll instead of waiting through an outage. */
export function failOnOutage(reason: Error | null): void {
  if (reason !== null) throw reason;
}

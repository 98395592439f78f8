/**
 * Empties the key-value store on the leader. It needs no store service, so it also works if the
 * store is stuck at an invalid entry, or is incomplete.
 *
 * Revisions are fencing tokens, so the empty store must begin above every revision that a client
 * has seen. The leader does not know the store's revision, and takes the higher of two bounds:
 *
 * - A revision that it does know, plus one for each entry that may have been applied since.
 * - The revision that corresponds to the current time, as after a restore
 *   (formats/successor.ts). This covers a jump by an import or a restore that neither a
 *   snapshot nor the client has seen.
 */

import { encode } from "../../base/schema.ts";
import type { Predecessor, WallMs } from "../../base/types.ts";
import { RECORD_KIND } from "../../formats/record.ts";
import type { Request } from "../../formats/requests.ts";
import {
  clearPayload,
  isStoreUsed,
  lastIncludedIndexOf,
  startRevisionOf,
} from "../../formats/store-log.ts";
import {
  countEntriesBetween,
  firstRevisionAfterGap,
  revisionFromClock,
} from "../../formats/successor.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import {
  type AppendInternal,
  immediateRejection,
  type PendingResponse,
} from "./internal-entries.ts";

/** A request to empty the store. */
export type ClearRequest = Extract<Request, { type: "clearStore" }>;

/** The dependencies of `proposeClear`. */
export interface ClearDependencies {
  readonly log: Pick<DiskLog, "state" | "lastIndex">;
  readonly predecessor: Predecessor | null;
  readonly append: AppendInternal;
}

/**
 * Appends a clear record, unless the log already has one for this request. This works on a full
 * disk, because the store may be what keeps the log from being trimmed. Only the leader calls it.
 */
export function proposeClear(
  { log, predecessor, append }: ClearDependencies,
  { knownIndex, knownRevision }: ClearRequest,
  wallMs: WallMs,
): PendingResponse {
  // The client has seen this index committed. If the log ends before it, this node has been deposed
  // without noticing, and must not conclude that the store is unused.
  if (knownIndex > log.lastIndex) return immediateRejection("busy");
  const { store } = log.state.summary;
  // A retransmission must not delete the keys that were written after the first attempt.
  if (isStoreUsed(store) && (store.clear?.index ?? 0) <= knownIndex) {
    const restoredRevision = predecessor === null ? 0 : firstRevisionAfterGap(predecessor);
    const highestKnown = Math.max(knownRevision, startRevisionOf(store), restoredRevision);
    const entries = countEntriesBetween(predecessor, lastIncludedIndexOf(store), log.lastIndex);
    // A watch that has seen every revision waits for the next, which must count as compacted too.
    const revision = Math.max(highestKnown + entries + 2, revisionFromClock(wallMs));
    if (!Number.isSafeInteger(revision))
      return immediateRejection("bad request", "the store has no revisions left");
    if (append(RECORD_KIND.clear, encode(clearPayload, { revision })) === null)
      return immediateRejection("busy");
  }
  const { lastIndex: index, state } = log;
  return { index, response: { type: "storeState", store: state.summary.store, index } };
}

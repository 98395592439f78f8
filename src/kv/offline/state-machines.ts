/**
 * Finds the state machines that could not start in a restored cluster. It makes the same checks as
 * the start of a replica (client/state-machine/start.ts), except that it cannot run `restore()`.
 */

import type { IndexGap, LogIndex } from "../../base/types.ts";
import { toPrefixRange } from "../../client/kv/conversions.ts";
import {
  isHeadOf,
  matchesHead,
  minResumableIndex,
  slotPrefix,
} from "../../formats/snapshot-head.ts";
import { SnapshotHeads } from "../server/snapshot-heads.ts";
import type { Store } from "../store/store.ts";
import type { OfflineLog } from "../../storage/offline/offline-log.ts";
import { firstRetainedIndexAfterRestore } from "../../storage/recovery/restore.ts";
import type { LogSteps } from "./offline-store.ts";

/** A state machine that has a snapshot, but could not start after a restore. */
export interface LostStateMachine {
  readonly name: string;
  /** The index of the last entry that its snapshot includes. */
  readonly snapshotIndex: LogIndex;
  /** The code of the error with which `replicate` would fail. */
  readonly code: "TRIMMED" | "SNAPSHOT_UNUSABLE";
}

/**
 * Returns the lost state machines in the order of their keys. It ignores the heads of other logs,
 * which an import can bring in, because no backup of this log could make them usable.
 *
 * @param store - The store at `lastIndex`, which is the last index to restore.
 * @param gaps - The indexes that earlier restores and recoveries have skipped.
 */
export function* findLostStateMachines(
  store: Pick<Store, "scan">,
  log: OfflineLog,
  lastIndex: LogIndex,
  gaps: readonly IndexGap[],
): LogSteps<readonly LostStateMachine[]> {
  const heads = new SnapshotHeads(store).byName;
  if (heads.size === 0) return [];
  const minIndex = minResumableIndex({
    firstRetainedIndex: yield* firstRetainedIndexAfterRestore(log, lastIndex),
    lastTrimmedClientIndex: 0,
    predecessor: { index: lastIndex },
  });
  const lost: LostStateMachine[] = [];
  for (const [name, head] of heads) {
    const snapshotIndex = head.index;
    if (!isHeadOf({ logId: log.logId, gaps }, head) || snapshotIndex > lastIndex) continue;
    const slot = store.scan(toPrefixRange(slotPrefix(name, head.slot)));
    const chunks = Array.from(slot, ({ value }) => value);
    if (!matchesHead(chunks, head)) lost.push({ name, snapshotIndex, code: "SNAPSHOT_UNUSABLE" });
    else if (snapshotIndex < minIndex) lost.push({ name, snapshotIndex, code: "TRIMMED" });
  }
  return lost;
}

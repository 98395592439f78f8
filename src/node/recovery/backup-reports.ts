/**
 * Tracks the last complete backup. `raft backup` reports each complete run to the leader, which
 * appends a backup entry. Every member then has the time of that entry in its replicated state.
 *
 * Both ends of the age come from the cluster's clock (cluster-clock.ts), so it does not depend on
 * the clock of the machine that runs the backup or asks for the status.
 */

import type { LogIndex, WallMs } from "../../base/types.ts";
import { encodeBackup } from "../../formats/control-command.ts";
import { RECORD_KIND } from "../../formats/record.ts";
import type { LastBackup } from "../../formats/status-report.ts";
import type { Core } from "../../raft/core.ts";
import type { LogSummary } from "../../storage/state/summary.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { DiskQuorum } from "../disk-space/disk-quorum.ts";
import {
  type AppendInternal,
  immediateRejection,
  type PendingResponse,
} from "../replica/internal-entries.ts";

/** The dependencies of `handleBackupReport`. */
export interface BackupReportDependencies {
  readonly core: Pick<Core, "commitIndex">;
  readonly log: Pick<DiskLog, "state" | "acceptsEntries">;
  readonly diskQuorum: Pick<DiskQuorum, "isFull">;
  readonly append: AppendInternal;
}

/** Appends the entry for a backup that is complete up to `lastIndex`. Only the leader calls it. */
export function handleBackupReport(
  { core, log, diskQuorum, append }: BackupReportDependencies,
  lastIndex: LogIndex,
): PendingResponse {
  const response = { type: "done", text: "", configuration: null } as const;
  // A backup has only committed entries, but a new leader may not know yet that they are.
  if (lastIndex > core.commitIndex) return immediateRejection("busy");
  // A retransmission waits for the entry of the first attempt.
  const latestIndex = log.state.summary.lastBackup?.index ?? 0;
  if (latestIndex > core.commitIndex) return { index: latestIndex, response };
  // Any client may send a report, so it must not use the space that is reserved for operators.
  if (!log.acceptsEntries || diskQuorum.isFull()) return immediateRejection("disk full");
  const index = append(RECORD_KIND.backup, encodeBackup(lastIndex));
  return index === null ? immediateRejection("busy") : { index, response };
}

/**
 * Returns the last complete backup, or undefined if there has been none. Its entry need not be
 * committed, because the backup exists in either case.
 */
export function lastBackupOf({ lastBackup }: LogSummary, nowMs: WallMs): LastBackup | undefined {
  return lastBackup === null ? undefined : { ...lastBackup, ageMs: nowMs - lastBackup.timeMs };
}

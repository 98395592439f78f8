/** Derives the ID of the cluster from which a backup was taken, because no file records it. */

import type { Disk } from "../../base/os/disk.ts";
import type { ClusterId } from "../../base/types.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { recordHeadersOf } from "../../formats/record.ts";
import { isBackupDirectory, logOwnerOf, OfflineLog } from "../offline/offline-log.ts";
import { decodeCommand } from "../state/replicated-state.ts";
import { readIndexGaps } from "./manifest.ts";

/**
 * Reports whether `disk` is known to hold a backup of the cluster with this name and ID.
 *
 * A log has the ID of the cluster that created it. A restored or recovered cluster has another ID,
 * which is the hash of its bootstrap record. The function rebuilds that record from the cluster's
 * first log record, and so returns false if a trim or a cleaning has deleted that.
 *
 * @throws {CorruptionError} If a record that is needed is corrupt.
 * @throws {DiskFailure} If a file cannot be read.
 */
export function isBackupOf(disk: Disk, cluster: string, clusterId: ClusterId | null): boolean {
  if (!isBackupDirectory(disk)) return false;
  const gaps = readIndexGaps(disk);
  const gap = gaps.at(-1);
  if (gap === undefined) return logOwnerOf(disk)?.logId === clusterId;
  const log = OfflineLog.open(disk);
  try {
    if (log === null || gap.from <= log.firstRetainedIndex || gap.to > log.lastIndex) return false;
    const { bytes } = log.read(gap.from, 0);
    const { members: initialMembers, jump } = decodeCommand(bytes, 0, recordHeadersOf(bytes)[0]!);
    if (initialMembers === undefined || jump === undefined) return false;
    const { lastIndex: index, term, checksum } = log.headerAt(gap.from - 1);
    const inherited = { clusterId: log.logId, index, term, checksum };
    const skipped = { gapEnd: gap.to, clockMs: jump.clockMs, earlierGaps: gaps.slice(0, -1) };
    // The backup does not say where the inherited log began. A wrong guess matches no cluster.
    return [1, log.firstRetainedIndex].some((firstIndex) => {
      const predecessor = { ...inherited, ...skipped, firstIndex };
      return clusterIdOf({ cluster, initialMembers, predecessor }) === clusterId;
    });
  } finally {
    log?.close();
  }
}

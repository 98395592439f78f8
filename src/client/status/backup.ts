/** Finds the last complete backup in the status reports of the nodes. Performs no I/O. */

import type { NodeReport } from "../../formats/status-report.ts";
import type { BackupStatus } from "../types.ts";

/**
 * Returns the newest backup that any node knows, or null if there is none.
 *
 * @param leader - The leader's report. Its age is preferred, because its clock stamps the entries.
 */
export function findLastBackup(
  reports: readonly NodeReport[],
  leader: NodeReport | null,
): BackupStatus | null {
  const [newest] = (leader === null ? reports : [leader, ...reports]).toSorted(
    (a, b) => (b.lastBackup?.index ?? 0) - (a.lastBackup?.index ?? 0),
  );
  if (newest?.lastBackup === undefined) return null;
  const { index, timeMs, ageMs } = newest.lastBackup;
  return { timeMs, ageMs, inherited: index <= (newest.predecessor?.index ?? 0) };
}

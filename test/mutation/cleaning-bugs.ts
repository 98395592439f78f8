/** Lists the bugs that mutation testing inserts into the cleaning of logs and backups. */

import type { Bug } from "./bug.ts";

const LOG_TEST = "test/simulation/scenarios-cleaning.test.ts";
const BACKUP_TEST = "test/simulation/scenarios-backup-cleaning.test.ts";

/** The part of `BUGS` that concerns cleanings. */
export const CLEANING_BUGS: readonly Bug[] = [
  {
    name: "cleaning-skips-user-entries",
    description: "The leader takes a segment with user entries for one without them.",
    file: "src/node/disk-space/log-cleaner.ts",
    find: "segment.lastClientIndex < cleaner.nextIndex",
    replace: "segment.lastClientIndex < segment.lastIndex",
    detectedBy: ["simulator"],
  },
  {
    name: "cleaning-forgets-earlier-copies",
    description: "A cleaning does not copy the entries that the previous one has copied.",
    file: "src/node/disk-space/log-cleaner.ts",
    find: "const firstEntry = log.firstRetainedIndex;",
    replace: "const firstEntry = log.firstReadableIndex;",
    detectedBy: ["simulator", LOG_TEST],
  },
  {
    name: "cleaning-before-commit",
    description: "A node deletes the old part of its log before the cleaning is committed.",
    file: "src/storage/log/disk-log.ts",
    find: "    if (cleaning.index <= settledIndex && cleaning.index > inheritedIndex)\n      this.writer.trim(cleaning.before);",
    replace: "    void cleaning;\n    this.writer.trim(this.state.summary.cleaning.before);",
    detectedBy: ["test/simulation/storage-crash-points.test.ts"],
  },
  {
    name: "missing-entries-called-trimmed",
    description: "A node that lacks the copies of a cleaning says that their entries were trimmed.",
    file: "src/node/replica/read-queue.ts",
    find: "this.#deps.log.firstUntrimmedIndex",
    replace: "this.#deps.log.firstRetainedIndex",
    detectedBy: ["test/simulation/scenarios-cleaning.test.ts"],
  },
  {
    name: "cleaning-passes-snapshot",
    description: "A cleaning deletes commands that no snapshot includes.",
    file: "src/node/disk-space/log-trimmer.ts",
    find: "stopAtStore(wanted.before, this.#deps.log)",
    replace: "wanted.before",
    detectedBy: ["test/simulation/scenarios-store-retention.test.ts"],
  },
  {
    name: "backup-drops-previous-state",
    description: "A backup cleans its history as soon as it has a new complete state.",
    file: "src/backup/rules/backup.ts",
    find: "await limitHistory(writer, firstNeeded, options)",
    replace: "await limitHistory(writer, firstNeeded && firstIndexOfLastState(disk), options)",
    detectedBy: [BACKUP_TEST],
  },
  {
    name: "backup-skips-trimmed-user-entries",
    description: "A backup continues although the cluster has trimmed user entries that it lacks.",
    file: "src/backup/rules/backup.ts",
    find: "report.lastTrimmedClientIndex <= writer.lastIndex",
    replace: "report.lastTrimmedClientIndex <= report.lastIndex",
    detectedBy: [BACKUP_TEST],
  },
];

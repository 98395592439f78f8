/** Explains why a backup or a node's log is incomplete, for `raft verify` and `raft restore`. */

import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatCount, formatSize, lines } from "../../diagnostics/format.ts";
import type { LogDefect, StoreSummary, UnfinishedRun } from "../offline/completeness.ts";
import { MANIFEST_FILE } from "../../storage/recovery/manifest.ts";
import {
  formatIncompleteSummary,
  incompleteBackupAdvice,
  runningClusterAdvice,
  successorAdvice,
} from "../../cli/output/store-in-log.ts";

/** Formats the sentence that gives the keys, the size and the revision of a store. */
export function formatStoreSummary({ keys, dataBytes, revision }: StoreSummary): string {
  return `The key-value store has ${formatCount(keys, "key")} (${formatSize(dataBytes)}) at revision ${revision}.`;
}

/** Explains a defect that `raft verify` has found, and how to get a log without it. */
export function formatVerifyDefect(
  defect: LogDefect,
  isBackup: boolean,
  suggestions: CommandSuggestions,
): string {
  const summary = formatSummary(defect, isBackup ? "this backup" : "this node's log");
  switch (defect.type) {
    case "no manifest":
    case "ends early":
      return `${summary}\nIf this directory is a copy, copy the remaining files. Otherwise, run the backup again.`;
    case "interrupted":
      return `${summary}\nRun the backup again. Until then, a restore with --to ${defect.restoreIndex} brings back the state of the previous run.`;
    case "incomplete":
      if (isBackup) return lines(summary, incompleteBackupAdvice(suggestions));
      return lines(
        summary,
        "If the node was still catching up when it stopped, start it, and it receives the rest from the leader. Until then, use another node for a recovery.",
        runningClusterAdvice(suggestions),
      );
    case "unusable store":
      return `${summary}\nIf a running node still serves the store, run '${suggestions.command("kv defrag")}' on its machine${isBackup ? ", and then run the backup again" : ""}. Otherwise, a restore with --to ${defect.error.restoreIndex} stops before that entry.`;
    case "unfinished import":
      return `${summary}\nWait for the import, or repeat it if it was interrupted. Then run the backup again.`;
  }
}

/** Explains a defect of the log in `directory`, and what it means for a restored cluster. */
export function formatRestoreDefect(
  defect: LogDefect,
  directory: string,
  suggestions: CommandSuggestions,
): string {
  return lines(
    formatSummary(defect, directory),
    defect.type === "incomplete" && successorAdvice(suggestions),
    defect.type === "unusable store" &&
      `In the new cluster, no node can load the store. To stop before that entry, use --to ${defect.error.restoreIndex}.`,
  );
}

/** Returns the first line of the message. `place` is where the log is, such as "this backup". */
function formatSummary(defect: LogDefect, place: string): string {
  switch (defect.type) {
    case "no manifest":
    case "ends early":
    case "interrupted":
      return formatUnfinishedRun(defect);
    case "incomplete":
      return formatIncompleteSummary(defect.stored, place);
    case "unusable store":
      return defect.error.message;
    case "unfinished import":
      return "the backup ends during an import, so its store has none of the imported keys";
  }
}

/** Says why a backup may lack the newest entries. */
export function formatUnfinishedRun(run: UnfinishedRun): string {
  if (run.type === "interrupted")
    return `the last run of the backup was interrupted before it had a complete state`;
  return run.type === "no manifest"
    ? `the backup may lack the newest entries: its first run has not finished, or its file ${MANIFEST_FILE} is missing or corrupt`
    : `the backup lacks its newest files: it ends at index ${run.lastIndex}, but its last run reached index ${run.expectedIndex}`;
}

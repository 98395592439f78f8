/**
 * Tells the user whether a backup or a node's log can bring back the key-value store and the user
 * entries, for `raft backup`, `raft verify`, `raft restore`, `raft recover` and `--offline`.
 */

import type { LogIndex } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { STATE_MACHINES_WARNING } from "../../diagnostics/request-failures.ts";
import { incompleteReasonOf, isStoreUsed } from "../../formats/store-log.ts";
import { isIncomplete, type StoreInLog } from "../../storage/offline/inspect.ts";

/** Returns the step that writes a snapshot of the store, to follow "you". */
export function formatSnapshotStep(suggestions: CommandSuggestions): string {
  return `run '${suggestions.command("kv defrag")}' on the machine of any member`;
}

/** Explains what an incomplete store means for a backup, and how to complete the backup. */
export function incompleteBackupAdvice(suggestions: CommandSuggestions): string {
  return `In a cluster that is restored from this backup, no node can load the store. If the last backup was interrupted, run it again. If you deleted the oldest backup files, put them back. Otherwise, ${formatSnapshotStep(suggestions)}, and then run the backup again.`;
}

/** Returns a line that says that the store is complete, or none if it is incomplete or unused. */
export function formatComplete(stored: StoreInLog | null): readonly string[] {
  const isComplete = stored !== null && isStoreUsed(stored.store) && !isIncomplete(stored);
  return isComplete ? ["The log has the complete state of the key-value store."] : [];
}

/**
 * Says that the store is incomplete, and why.
 *
 * @param place - Where the log is stored, such as "this backup".
 */
export function formatIncompleteSummary({ store, firstIndex }: StoreInLog, place: string): string {
  return `the key-value store is incomplete in ${place}: ${incompleteReasonOf(store, firstIndex)}`;
}

/** Returns `sentence`, followed by a pointer to the steps that empty the store. */
export function withClearAdvice(sentence: string, { executable }: CommandSuggestions): string {
  return `${sentence} To give up the keys and leases, see '${executable} help store empty-the-store'. ${STATE_MACHINES_WARNING}`;
}

/** Explains what to do if the running cluster lacks the same parts as a backup or a node's log. */
export function runningClusterAdvice(suggestions: CommandSuggestions): string {
  return withClearAdvice(
    "If no node can load the store in the running cluster either, only an older backup can help.",
    suggestions,
  );
}

/** Explains what an incomplete store means for a restored or recovered cluster. */
export function successorAdvice(suggestions: CommandSuggestions): string {
  return withClearAdvice(
    "In the new cluster, no node can load the store, and the log cannot be trimmed. You can change that after you start the node.",
    suggestions,
  );
}

/** Describes a node that stopped before it had the copies of the user entries before `index`. */
export function formatMissingCopies(index: LogIndex): string {
  return `user entries before index ${index} are missing, because the node was catching up when it stopped`;
}

/** Says what {@link formatMissingCopies} means for a cluster that is created from that node. */
export function formatLostCopies(index: LogIndex): string {
  return `${formatMissingCopies(index)}\nUnless the old cluster had trimmed them, the new cluster loses them. To keep them, use a backup or another node's data instead.`;
}

/**
 * Tells the user which state machines a backup or a node's log can bring back, for `raft backup`,
 * `raft verify`, `raft restore` and `raft recover`.
 */

import { formatList } from "../../base/lists.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice, labeled } from "../../diagnostics/format.ts";
import {
  formatStateMachine,
  RESERVED_NAME,
  incompleteReasonOf,
  type StateMachineRow,
} from "../../protocol/state-machines.ts";
import { incompleteRows, type StoredStateMachines } from "../../storage/offline/inspect.ts";

/** Formats the names of one or more state machines, such as `state machines "a" and "b"`. */
export function formatStateMachineNames(rows: readonly StateMachineRow[]): string {
  const names = rows.map(({ name }) => name);
  if (names.length === 1 || names.includes(RESERVED_NAME))
    return formatList(names.map(formatStateMachine));
  return `state machines ${formatList(names.map((name) => `"${name}"`))}`;
}

/** Returns a line that names the complete state machines, or no line if there are none. */
export function formatComplete(stored: StoredStateMachines | null): readonly string[] {
  const incomplete = incompleteRows(stored);
  const rows = stored?.stateMachines.filter((row) => !incomplete.includes(row)) ?? [];
  return rows.length === 0
    ? []
    : [`The log has the complete state of ${formatStateMachineNames(rows)}.`];
}

/**
 * Returns a warning that names the incomplete state machines, or nothing if there are none.
 *
 * @param place - Where the log is stored, such as "this backup".
 * @param nextSteps - Returns the consequences and the advice for the incomplete state machines.
 */
export function formatIncomplete(
  stored: StoredStateMachines | null,
  place: string,
  nextSteps: (rows: readonly StateMachineRow[]) => readonly string[],
): readonly string[] {
  const rows = incompleteRows(stored);
  if (stored === null || rows[0] === undefined) return [];
  const verb = rows.length === 1 ? "is" : "are";
  const reason = incompleteReasonOf(rows[0], stored.firstIndex);
  const summary = `${formatStateMachineNames(rows)} ${verb} incomplete in ${place}: ${reason}`;
  return [labeled("warning", [summary, ...nextSteps(rows)].join("\n"))];
}

/** Explains what incomplete state machines mean for a backup, and how to complete the backup. */
export function incompleteBackupAdvice(rows: readonly StateMachineRow[]): string {
  const consequence = isOnlyStore(rows) ? "No node could load the store" : "No replica could start";
  const steps = rows.map(({ name }) =>
    name === RESERVED_NAME ? "run 'raft kv defrag'" : "call snapshot() on a replica",
  );
  return `${consequence} in a cluster that is restored from this backup. If the last backup was interrupted, run it again. If you deleted the oldest backup files, put them back. Otherwise, ${formatList([...new Set(steps)])}, and then run the backup again.`;
}

/** Returns `sentence`, followed by the commands that delete the state machines. */
export function deleteAdvice(
  sentence: string,
  rows: readonly StateMachineRow[],
  suggestions: CommandSuggestions,
): string {
  const commands = rows.map(({ name }) => suggestions.command(`state-machine delete ${name}`));
  return advice(sentence, ...commands);
}

/** Explains what an incomplete state machine means for a restored or recovered cluster. */
export function successorAdvice(
  rows: readonly StateMachineRow[],
  suggestions: CommandSuggestions,
): string {
  return deleteAdvice(
    isOnlyStore(rows)
      ? "In the new cluster, an incomplete store serves no requests and prevents trimming. To give up its keys and leases, run this after you start the node:"
      : "In the new cluster, an incomplete state machine accepts no replicas and prevents trimming. To give up its state, so that replicas start from the initial state, run this after you start the node:",
    rows,
    suggestions,
  );
}

function isOnlyStore(rows: readonly StateMachineRow[]): boolean {
  return rows.every(({ name }) => name === RESERVED_NAME);
}

/**
 * Tells the user which state machines a backup or a node's log can bring back, for `raft backup`,
 * `raft verify`, `raft restore` and `raft recover`. A user of `raft kv` need not know that the
 * key-value store is one of them, so the messages never call it a state machine.
 */

import { formatList } from "../../base/lists.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { labeled, lines } from "../../diagnostics/format.ts";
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
  if (stored === null || rows.length === 0) return [];
  return [labeled("warning", lines(formatIncompleteSummary(stored, place), ...nextSteps(rows)))];
}

/** Names the incomplete state machines, of which there must be at least one, and the reason. */
export function formatIncompleteSummary(stored: StoredStateMachines, place: string): string {
  const rows = incompleteRows(stored);
  const verb = rows.length === 1 ? "is" : "are";
  const reason = incompleteReasonOf(rows[0]!, stored.firstIndex);
  return `${formatStateMachineNames(rows)} ${verb} incomplete in ${place}: ${reason}`;
}

/** Explains what incomplete state machines mean for a backup, and how to complete the backup. */
export function incompleteBackupAdvice(rows: readonly StateMachineRow[]): string {
  const steps = formatByKind(
    rows,
    "run 'raft kv defrag' on the machine of any member",
    "call snapshot() on a replica",
  );
  return `In a cluster that is restored from this backup, ${formatConsequence(rows)}. If the last backup was interrupted, run it again. If you deleted the oldest backup files, put them back. Otherwise, ${steps}, and then run the backup again.`;
}

/** Returns the clause that says what fails if state machines are incomplete. */
export function formatConsequence(rows: readonly StateMachineRow[]): string {
  return formatByKind(rows, "no node can load the store", "no replica can start");
}

/** Returns `sentence`, followed by the steps that delete the state machines. */
export function deleteAdvice(
  sentence: string,
  rows: readonly StateMachineRow[],
  suggestions: CommandSuggestions,
): string {
  if (!rows.some(isStore)) return sentence;
  return `${sentence} To give up the keys and leases, see '${suggestions.executable} help etcd delete-the-store'.`;
}

/** Explains what to do if the running cluster lacks the same parts as a backup or a node's log. */
export function runningClusterAdvice(
  rows: readonly StateMachineRow[],
  suggestions: CommandSuggestions,
): string {
  const sentence = `If ${formatConsequence(rows)} in the running cluster either, only an older backup can help.`;
  return deleteAdvice(sentence, rows, suggestions);
}

/** Explains what an incomplete state machine means for a restored or recovered cluster. */
export function successorAdvice(
  rows: readonly StateMachineRow[],
  suggestions: CommandSuggestions,
): string {
  const sentence = `In the new cluster, ${formatConsequence(rows)}, and the log cannot be trimmed. You can change that after you start the node.`;
  return deleteAdvice(sentence, rows, suggestions);
}

/** Returns the steps that write a snapshot of each state machine, to follow "you". */
export function formatSnapshotSteps(rows: readonly StateMachineRow[]): string {
  const names = formatStateMachineNames(rows.filter((row) => !isStore(row)));
  const replicaStep = `start a replica of ${names} and call snapshot() on it`;
  return formatByKind(rows, "run 'raft kv defrag' on the machine of any member", replicaStep);
}

/** Returns the fields of `--json` that say which states a log can bring back. */
export function storedJson(stored: StoredStateMachines | null) {
  const rows = stored?.stateMachines ?? [];
  const incomplete = incompleteRows(stored);
  return {
    store: rows.some(isStore) ? { incomplete: incomplete.some(isStore) } : null,
  };
}

/** Joins the phrases for the store and for users' state machines, as far as they apply. */
function formatByKind(rows: readonly StateMachineRow[], ofStore: string, ofOthers: string): string {
  return formatList([
    ...(rows.some(isStore) ? [ofStore] : []),
    ...(rows.every(isStore) ? [] : [ofOthers]),
  ]);
}

function isStore({ name }: StateMachineRow): boolean {
  return name === RESERVED_NAME;
}

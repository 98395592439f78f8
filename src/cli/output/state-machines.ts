/** Formats the list and the confirmation of `raft state-machine`. Performs no I/O. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatDuration } from "../../diagnostics/durations.ts";
import { advice, formatSize, labeled, lines } from "../../diagnostics/format.ts";
import {
  formatStateMachine,
  incompleteReasonOf,
  RESERVED_NAME,
  type StateMachineStatus,
} from "../../protocol/state-machines.ts";
import { type Column, formatTable, left, right } from "./table.ts";

/**
 * Formats a table of the state machines, followed by a warning for each incomplete one.
 *
 * @param firstIndex - The index from which the log has entries of all kinds.
 */
export function formatStateMachineTable(
  rows: readonly StateMachineStatus[],
  firstIndex: LogIndex,
  nowMs: WallMs,
  suggestions: CommandSuggestions,
): string {
  if (rows.length === 0)
    return advice(
      "The cluster has no state machines. A program creates one with the client library.\nTo learn how:",
      `${suggestions.executable} help state-machines`,
    );
  const isIncomplete = (row: StateMachineStatus): boolean =>
    incompleteReasonOf(row, firstIndex) !== null;
  const columns: readonly Column<StateMachineStatus>[] = [
    left("NAME", ({ name }) => name),
    right("ID", ({ id }) => String(id), { dropOrder: 1 }),
    right("VERSION", ({ version }) => String(version)),
    right("SNAPSHOT", ({ snapshot }) => (snapshot === null ? "none" : formatSize(snapshot.bytes))),
    right("AGE", ({ snapshot }) =>
      snapshot === null ? "-" : formatDuration(nowMs - snapshot.timeMs, "short"),
    ),
    right("RETAINED LOG", ({ retainedBytes }) => formatSize(retainedBytes)),
    // This column says only whether the log has all entries that a replica needs. Nodes never run a
    // state machine's code, so they cannot know whether applying those entries succeeds.
    left("ENTRIES", (row) => (isIncomplete(row) ? "incomplete" : "complete"), {
      color: (row) => (isIncomplete(row) ? "red" : null),
    }),
  ];
  const warnings = rows.filter(isIncomplete).map((row) => {
    const message = lines(
      `${formatStateMachine(row.name)} is incomplete, so no replica can start`,
      `The reason is that ${incompleteReasonOf(row, firstIndex)}. Only a backup with an earlier start or a later snapshot can bring the state back.`,
      suggestions.adminAdvice(
        "To give up the state, so that the name can be used again:",
        `state-machine delete ${row.name}`,
      ),
    );
    return labeled("warning", message);
  });
  return [formatTable(columns, rows), ...warnings].join("\n\n");
}

/** What the user must do after the deletion of the key-value store. */
export const RESTART_ETCD_CLIENTS =
  "Restart all etcd clients once there is a new store, because their watches would miss its changes.";

/** Describes what the deletion of a state machine destroys, for the confirmation prompt. */
export function formatDeletionWarning(
  { name, id, snapshot }: StateMachineStatus,
  cluster: string,
  nowMs: WallMs,
): string {
  if (name === RESERVED_NAME)
    return lines(
      `This will permanently delete the key-value store of cluster "${cluster}", including all keys and leases.`,
      "The next 'raft kv put', or the next node that starts with --etcd, creates an empty store.",
      RESTART_ETCD_CLIENTS,
    );
  const contents =
    snapshot === null
      ? "the effect of all its commands"
      : `its snapshot (${formatSize(snapshot.bytes)}, written ${formatDuration(nowMs - snapshot.timeMs)} ago) and the effect of all later commands`;
  return lines(
    `This will permanently delete state machine "${name}" (ID ${id}), including ${contents}.`,
    "Its running replicas will stop. A program that uses the name again will start from the initial state.",
  );
}

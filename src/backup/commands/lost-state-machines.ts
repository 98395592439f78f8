/** Names the state machines that a restore loses, for `raft verify` and `raft restore`. */

import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import { snapshotPrefix } from "../../formats/snapshot-head.ts";
import type { LostStateMachine } from "../../kv/offline/state-machines.ts";

/** Explains a lost state machine that `raft verify` has found, and how to get it back. */
export function formatVerifyLoss(
  lost: LostStateMachine,
  isBackup: boolean,
  suggestions: CommandSuggestions,
): string {
  const { name, code } = lost;
  const place = isBackup ? "this backup" : "this node's log";
  const summary = `state machine "${name}" could not start in a cluster that is restored from ${place}: ${formatReason(lost)}`;
  // The data of a stopped node may be old, so it says nothing about the running cluster.
  if (!isBackup) return lines(summary, "For a restore or recovery, prefer a backup that passes.");
  return lines(
    summary,
    code === "TRIMMED"
      ? "If you have moved files out of the backup, put them back. Otherwise, run its program until it has saved a snapshot, which takes up to 10 minutes unless it calls saveSnapshot(). Then run the backup again."
      : "Call saveSnapshot() on a replica that is still running. Then run the backup again.",
    advice(
      `Only if the program fails with ${code} on the running cluster too, and ${code === "TRIMMED" ? `${formatGuide(suggestions)} does not help` : "no replica is running"}, permanently delete its state before the next backup:`,
      suggestions.command(`kv delete --prefix ${snapshotPrefix(name)}`),
    ),
  );
}

/** Explains a state machine that `raft restore` could not bring back. */
export function formatRestoreLoss(lost: LostStateMachine, suggestions: CommandSuggestions): string {
  return lines(
    `state machine "${lost.name}" will fail with ${lost.code} in the new cluster: ${formatReason(lost)}`,
    lost.code === "TRIMMED"
      ? `If you have moved files out of a backup, put them back, and restore again with --save-old DIR before you start the node. Otherwise, see ${formatGuide(suggestions)}.`
      : "The error of its program says how to continue without the snapshot. An older backup may have an intact one.",
  );
}

function formatReason({ code, snapshotIndex }: LostStateMachine): string {
  return code === "TRIMMED"
    ? `it needs the entries from index ${snapshotIndex + 1} on, but the log begins later`
    : "some keys of its snapshot were changed or deleted";
}

function formatGuide({ executable }: CommandSuggestions): string {
  return `'${executable} help troubleshooting a-trim-has-passed-a-snapshot'`;
}

/** `raft state-machine` lists the replicated state machines of the cluster, or deletes one. */

import { nearestWord } from "../../base/nearest-word.ts";
import { quoted } from "../../base/text.ts";
import { stateMachineJson } from "../../client/json.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice } from "../../diagnostics/format.ts";
import { wrapAtWords } from "../../diagnostics/terminal-width.ts";
import { formatStateMachine, RESERVED_NAME } from "../../protocol/state-machines.ts";
import { FLAGS } from "../args/options.ts";
import { didYouMean } from "../args/suggestions.ts";
import { CHANGE_FLAGS, type CommandClient, withClient } from "../cluster/with-client.ts";
import type { CommandContext, RaftCommand } from "../command.ts";
import { confirmAction } from "../confirmation.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import {
  formatDeletionWarning,
  formatStateMachineTable,
  RESTART_ETCD_CLIENTS,
} from "../output/state-machines.ts";
import { terminalColumns } from "../output/terminal.ts";

/** The declaration of `raft state-machine`. */
export const stateMachineCommand: RaftCommand = {
  name: "state-machine",
  notes: [
    "Programs create state machines with the library. See `raft help state-machines`.",
    "In the list, ID is the index at which a state machine was created. VERSION is the highest version with which a replica has started. SNAPSHOT and AGE describe the latest snapshot. RETAINED LOG cannot be trimmed until a replica writes a newer one.",
    "ENTRIES says incomplete if a restored or recovered log lacks entries that a replica needs. It does not say whether a replica works.",
    "`state-machine delete NAME` permanently deletes the state and stops all replicas, after confirmation. It needs the cluster key, and works even if the disks are full.",
  ],
  positionals: { usage: "[list | delete NAME]", min: 0, max: 2, choices: ["list", "delete"] },
  args: { yes: FLAGS.yes, json: FLAGS.json, ...CHANGE_FLAGS },
  json: {
    shape:
      "{cluster, stateMachines: [{name, id, version, snapshotIndex, snapshotBytes, snapshotTimeMs, retainedBytes, incomplete}]}",
    fields: [
      ["snapshotIndex", "Index of the last entry that the latest snapshot includes"],
      ["snapshotBytes", "Size of that snapshot"],
      ["snapshotTimeMs", "Time at which it was written, as Unix time in milliseconds"],
      ["any snapshot field", "Null if there is no snapshot yet"],
      ["retainedBytes", "Size of the log that cannot be trimmed until there is a newer snapshot"],
      [
        "deleted",
        'The state machine that `state-machine delete` has deleted; replaces "stateMachines"',
      ],
    ],
  },
  examples: [
    ["state-machine list", "List the state machines"],
    ["state-machine delete bank", 'Delete "bank", after confirmation'],
  ],
  exitCodes: [3, 4, 5, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const [action = "list", name] = args.positionals;
    if (action === "list" && name !== undefined)
      args.problems.push("'state-machine list' does not take a name");
    if (action === "list" && args.isEnabled("yes"))
      args.problems.push("--yes can be used only with 'state-machine delete'");
    if (action === "delete" && name === undefined)
      args.problems.push(
        advice(
          "missing name\nSpecify the state machine like this:",
          `${context.executable} state-machine delete NAME`,
        ),
      );
    const isJson = args.isEnabled("json");
    return withClient(args, context, (commandClient) =>
      name === undefined
        ? printList(commandClient, isJson, context)
        : deleteByName(commandClient, name, args.isEnabled("yes"), isJson, context),
    );
  },
};

/** Returns the state machines and the first index of the log. */
async function readTable({ client }: CommandClient) {
  // Read the first index before the table. Otherwise a snapshot and a trim between the two requests
  // would make a state machine appear incomplete.
  const { cleanedBefore: firstIndex } = await client.retention();
  return { rows: await client.stateMachines(), firstIndex };
}

async function printList(
  commandClient: CommandClient,
  isJson: boolean,
  { terminal, clock }: CommandContext,
): Promise<ExitCode> {
  const { cluster, suggestions } = commandClient;
  const { rows, firstIndex } = await readTable(commandClient);
  const stateMachines = rows.map((row) => stateMachineJson(row, firstIndex));
  const text = isJson
    ? JSON.stringify({ cluster, stateMachines })
    : wrapAtWords(
        formatStateMachineTable(rows, firstIndex, clock.wallMs(), suggestions),
        terminalColumns(),
      );
  await terminal.writeOutput(`${text}\n`);
  return EXIT.success;
}

async function deleteByName(
  commandClient: CommandClient,
  name: string,
  isConfirmed: boolean,
  isJson: boolean,
  context: CommandContext,
): Promise<ExitCode> {
  const { client, cluster, suggestions } = commandClient;
  const { terminal, clock } = context;
  const { rows, firstIndex } = await readTable(commandClient);
  const row = rows.find((each) => each.name === name);
  const names = rows.map((each) => each.name);
  if (row === undefined) throw notFoundError(name, names, suggestions);
  if (!isConfirmed) {
    terminal.printMessage(formatDeletionWarning(row, cluster, clock.wallMs()));
    if (!(await confirmAction("Continue?", "Nothing was changed.", context)))
      return EXIT.notApplied;
  }
  // Pass the ID, because the name may belong to a new state machine by the time the user answers.
  const deleted = await client.deleteStateMachine(name, { id: row.id, allowReserved: true });
  const text = isJson
    ? JSON.stringify({ cluster, deleted: stateMachineJson(deleted, firstIndex) })
    : `Deleted ${formatStateMachine(name)} (ID ${row.id}).`;
  await terminal.writeOutput(`${text}\n`);
  if (name === RESERVED_NAME && isConfirmed && !isJson) terminal.printMessage(RESTART_ETCD_CLIENTS);
  return EXIT.success;
}

function notFoundError(
  name: string,
  names: readonly string[],
  suggestions: CommandSuggestions,
): CommandError {
  const lowercaseNames = names.map((each) => each.toLowerCase());
  const nearest = nearestWord(name, lowercaseNames);
  const similarNames = names.filter((each) => each.toLowerCase() === nearest);
  const remedy =
    names.length === 0
      ? "The cluster has no state machines."
      : advice("To list the state machines:", suggestions.command("state-machine list"));
  return new CommandError(
    `there is no state machine named ${quoted(name)}${didYouMean(similarNames)}\n${remedy}`,
    EXIT.rejected,
  );
}

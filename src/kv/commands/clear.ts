/** Implements `raft kv clear`. */

import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import { STATE_MACHINES_WARNING } from "../../diagnostics/request-failures.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { confirmAction, reportCluster } from "../../cli/confirmation.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import type { Remedies } from "./failures.ts";
import { print } from "./io.ts";
import { type OutputFormat, readFormat } from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

/** The declaration of `raft kv clear`. */
export const clearSubcommand: KvSubcommand<OutputFormat> = {
  usage: "clear",
  summary: "Permanently delete all keys, leases and history",
  notes: [
    `\`kv clear\` permanently deletes all keys, leases and history, after confirmation. ${STATE_MACHINES_WARNING} Revisions continue at a higher number. The command needs the cluster key, and works even if the store has stopped or the disks are full.`,
    "`kv clear` leaves the old writes in the log, where `raft log --all` shows them. See `raft help operations deleting-is-not-erasing`.",
  ],
  options: ["yes"],
  parse: readFormat,
  run: (format, args, context) =>
    withStore(args, context, { remedies }, (opened) =>
      clearStore(args.isEnabled("yes"), format, opened, context),
    ),
};

function remedies(suggestions: CommandSuggestions): Remedies {
  const check = suggestions.command("kv quota");
  return { OUTCOME_UNKNOWN: advice("The store may have been emptied. To check:", check) };
}

/** Empties the key-value store, after confirmation. */
async function clearStore(
  isConfirmed: boolean,
  format: OutputFormat,
  { client, cluster }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal } = context;
  if (!isConfirmed) {
    terminal.printMessage(
      lines(
        `This will permanently delete all keys, leases and history in the key-value store of cluster "${cluster}".`,
        STATE_MACHINES_WARNING,
        "The store's watches will end with an error, its locks will be lost, and its quota will be the default again.",
      ),
    );
    if (!(await confirmAction("Continue?", "Nothing was changed.", cluster, context)))
      return EXIT.notApplied;
  }
  const revision = await client.kv.clear({ signal: context.signal });
  const text =
    revision === null
      ? "Deleted nothing, because the store has never been used."
      : `Emptied the key-value store. It continues at revision ${revision}.`;
  await print(format, text, { revision }, context);
  if (format !== "json") reportCluster(cluster, context);
  return EXIT.success;
}

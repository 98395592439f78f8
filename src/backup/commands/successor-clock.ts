/** Explains why `raft restore` or `raft recover` does not trust this machine's clock. */

import { advice } from "../../diagnostics/format.ts";
import { orNull } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { findClockProblem } from "../rules/successor-clock.ts";
import { type CommandContext, formatRetryCommand } from "../../cli/command.ts";
import { CommandError, EXIT } from "../../cli/exit-codes.ts";

/**
 * Compares this machine's clock with the last entry of the log in `directory`.
 *
 * @throws {CommandError} With exit code 8 if the new cluster might reuse indexes.
 */
export function checkSuccessorClock(
  verb: "restore" | "recover",
  directory: string,
  cluster: string,
  context: CommandContext,
): void {
  const disk = orNull(() => openOfflineDisk(directory));
  const problem = disk && findClockProblem(disk, context.clock.wallMs());
  if (problem !== null) throw wrongClockError(verb, problem, cluster, context);
}

/** Returns the error for a result of `findClockProblem`. */
export function wrongClockError(
  verb: "restore" | "recover",
  problem: string,
  cluster: string,
  context: CommandContext,
): CommandError {
  const lines = [
    `cannot ${verb}: ${problem}`,
    "The first new index and revision come from the clock, so that revisions and fencing tokens do not repeat. Nothing was changed. Set the clock, and run the command again.",
    advice(
      "If this clock is right or cannot be set, you can continue. The revisions and fencing tokens of an earlier restore or recovery may then repeat:",
      formatRetryCommand(context, cluster, "--ignore-clock"),
    ),
  ];
  return new CommandError(lines.join("\n"), EXIT.rejected);
}

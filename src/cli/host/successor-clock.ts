/** Checks the clock from which `raft restore` and `raft recover` derive the first new index. */

import { advice } from "../../diagnostics/format.ts";
import { orNull } from "../../os/disk.ts";
import { openOfflineDisk } from "../../os/real-disk.ts";
import { gapEndFromClock } from "../../protocol/successor.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";
import { type CommandContext, formatCommandLine } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/**
 * Compares this machine's clock with the last entry of the log in `directory`. Does nothing if that
 * entry is unreadable, because the restore or recovery then reports the corruption.
 *
 * @throws {CommandError} With exit code 8 if the new cluster might reuse indexes.
 */
export function checkSuccessorClock(
  verb: "restore" | "recover",
  directory: string,
  context: CommandContext,
): void {
  const log = orNull(() => OfflineLog.open(openOfflineDisk(directory)));
  const last = log && orNull(() => log.headerAt(log.lastIndex));
  log?.close();
  if (last === null) return;
  const nowMs = context.clock.wallMs();
  if (nowMs >= last.timeMs && gapEndFromClock(last.lastIndex, nowMs) !== null) return;
  const reason =
    nowMs < last.timeMs
      ? `earlier than the last entry of the log (${new Date(last.timeMs).toISOString()})`
      : gapEndFromClock(0, nowMs) === null
        ? "outside the years 2020 to 2089"
        : `too early to give an index above the end of the log (${last.lastIndex})`;
  const lines = [
    `cannot ${verb}: this machine's clock (${new Date(nowMs).toISOString()}) is ${reason}`,
    "The first new index comes from the clock, so that revisions and fencing tokens do not repeat. Nothing was changed. Set the clock, and run the command again.",
    advice(
      "If this clock is right or cannot be set, you can continue. The revisions and fencing tokens of an earlier restore or recovery may then repeat:",
      `${formatCommandLine(context)} --ignore-clock`,
    ),
  ];
  throw new CommandError(lines.join("\n"), EXIT.rejected);
}

/** Starts the processes that raft runs as its own children, and that the help does not list. */

import { checkParentBuild } from "../base/os/same-build.ts";
import { exitBySignal } from "../base/os/signals.ts";
import type { CommandContext, ListedCommand } from "../cli/command.ts";
import { type ExitCode, UsageError } from "../cli/exit-codes.ts";

/** Runs the watchdog process that `raft lock` starts. */
export async function runAsWatchdog(context: CommandContext): Promise<ExitCode> {
  const { version, machine } = context;
  const { refuseCommands, runWatchdog } = await import("../lock/watchdog.ts");
  if (process.send === undefined)
    throw new UsageError(
      `the watchdog is an internal process of "${context.executable} lock" and cannot be run directly`,
      false,
    );
  context.interceptSignals(() => {});
  const mismatch = checkParentBuild(version, machine.environment, "this raft command");
  await (mismatch === null ? runWatchdog(context.clock) : refuseCommands(mismatch));
  return 0;
}

/** Prints the addresses of a host name, for a parent process that must not block on the lookup. */
export async function runAsLookup(name: string, context: CommandContext): Promise<ExitCode> {
  context.interceptSignals(exitBySignal);
  const { resolveInThisProcess } = await import("../network/discovery/resolver.ts");
  const writes: Promise<unknown>[] = [];
  await resolveInThisProcess(name, (hosts) =>
    writes.push(context.terminal.writeOutput(`${hosts.join(" ")}\n`)),
  );
  await Promise.all(writes);
  return 0;
}

/** Returns the command of the store service that `raft up` starts. */
export async function loadStoreService(context: CommandContext): Promise<ListedCommand> {
  const { isChildService } = await import("../cli/service/service-command.ts");
  if (!isChildService(context))
    throw new UsageError(
      "the store service is an internal process of a node, and cannot be run directly\nEvery node starts it when needed. To serve etcd clients too, start the node with --etcd.",
      false,
    );
  const { serveCommand } = await import("../kv/commands/serve.ts");
  return { ...serveCommand, summary: "Run the store service of a node" };
}

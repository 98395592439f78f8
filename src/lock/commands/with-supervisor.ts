/** Connects `raft lock` to the supervisor and to a client. */

import { processStat } from "../../base/os/process.ts";
import { isLockName, LOCK_NAME_RULE } from "../../client/lock/keys.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { sinceBootMs } from "../../base/os/posix/boot-clock.ts";
import { ExecutableLookupError } from "../../base/os/posix/launch.ts";
import { createDuplicateDetector } from "../../base/os/launcher-signals.ts";
import { libcProblem } from "../../base/os/posix/libc.ts";
import { CommandRunner, type Program } from "../command-runner.ts";
import { Supervisor } from "../supervisor.ts";
import type { RunOptions, SupervisorOutcome } from "../types.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError, EXIT, UsageError, lookupFailure } from "../../cli/exit-codes.ts";
import { explainSystemLimit } from "../../cli/host/system-limits.ts";
import { createAvailabilityReporter } from "../../cli/output/availability.ts";
import { formatLeaseEvent, formatProcessEvent, reportOutcome } from "./supervisor-messages.ts";
import { clusterVariables, inheritedLock } from "../../cli/cluster/inherited-cluster.ts";
import { earlySuggestions } from "../../cli/cluster/target.ts";
import { checkNoUserSwitch, type RerunOption } from "./user-switch.ts";
import {
  type CommandClient,
  withClient,
  type ClientOption,
} from "../../cli/cluster/with-client.ts";

/** The user's program, and the name of the lock under which it runs. */
export interface SupervisedProgram extends Program {
  readonly name: string;
}

/**
 * Starts a watchdog for `program`, opens a client, and calls `task` with a supervisor that uses
 * both. Prints the supervisor's events and returns the exit code for its outcome.
 *
 * @throws {CommandError} If the arguments are invalid, the program cannot be run, a request to the
 *   cluster fails, or the outcome is a failure.
 */
export async function withSupervisor(
  args: ArgumentReader<RerunOption>,
  context: CommandContext,
  program: SupervisedProgram,
  task: (supervisor: Supervisor) => Promise<SupervisorOutcome>,
): Promise<number> {
  const { machine, terminal, clock } = context;
  args.throwIfInvalid();
  if (process.platform === "linux" && processStat(process.pid) === null)
    throw new CommandError(
      "cannot run a command under a lock, because /proc is not mounted\nraft needs it to find and stop all processes of the command if the lock is lost. Mount it, also inside a chroot or container.",
      EXIT.rejected,
    );
  const file = checkProgram(program, args, context);
  checkNoUserSwitch(program.name, program.argv, args, context);
  // Look up the program first, so that a misspelled name fails before the lease is acquired.
  const runner = createRunner(program, file, context);
  // A stopped or unread terminal must not keep this process from renewing the lease.
  const outputStarted = terminal.neverBlock();
  const peers = args.isOff("peers") ? OFF : args.text("peers");
  const supervise = async (commandClient: CommandClient): Promise<number> => {
    const { client, cluster } = commandClient;
    if (inheritedLock(cluster, machine.environment) === program.name)
      throw new CommandError(
        `cannot acquire "${program.name}": this command was started by another raft command that already holds that lock\nWaiting for the lock would cause a deadlock. Use a different name for the inner command.`,
        EXIT.rejected,
      );
    // These variables make raft commands inside the program use the same cluster and key.
    const environment = (): RunOptions["environment"] => ({
      ...clusterVariables(cluster, client.clusterId, machine.environment),
      ...(args.isOff("key-file") && { RAFT_KEY_FILE: OFF }),
      ...(commandClient.keyPath !== null && { RAFT_KEY_FILE: commandClient.keyPath }),
      ...(peers !== null && { RAFT_PEERS: peers }),
    });
    // A run that neither waits nor fails is silent without a terminal, because cron mails any
    // output.
    let isQuiet = !terminal.stderrIsTerminal;
    const supervisor = new Supervisor({
      createContender: (name, ttlMs) => client.lockContender(name, ttlMs, sinceBootMs),
      clock,
      startCommand: (options) =>
        runner.start({ ...options, environment: { ...environment(), ...options.environment } }),
      catchSignals(handler) {
        context.interceptSignals(() => {});
        const isDuplicate = createDuplicateDetector(clock);
        runner.catchSignals((signal) => {
          if (!isDuplicate(signal.number)) handler(signal);
        });
      },
      onEvent(event) {
        isQuiet &&= event.type === "lock acquired";
        if (!isQuiet)
          terminal.printMessage(formatLeaseEvent(event, file, commandClient.suggestions));
      },
      onUnavailable: createAvailabilityReporter(commandClient, context),
    });
    // Otherwise, the program's output would overtake the message that announces the program.
    await outputStarted;
    return reportOutcome(await task(supervisor), file);
  };
  try {
    return await withClient(args, context, supervise, { reportsLongWait: false });
  } finally {
    await runner.close();
  }
}

/** Checks that `program` can be supervised on this platform, and returns its file name. */
function checkProgram(
  { name, argv: [file] }: SupervisedProgram,
  args: ArgumentReader<ClientOption>,
  context: CommandContext,
): string {
  const { argv, machine } = context;
  if (file === undefined)
    throw new UsageError(
      `missing the command to run\n${advice('Add it after "--":', earlySuggestions(args, context).command(`lock ${shellQuote(name)}`, " -- COMMAND"))}`,
    );
  if (!isLockName(name)) throw new UsageError(`the name of a lock must have ${LOCK_NAME_RULE}`);
  if (machine.platform === "win32")
    throw new CommandError(
      `"${argv[0]}" is not supported on Windows\nOn Windows, raft has no reliable way to supervise and stop the command.`,
      EXIT.rejected,
    );
  const problem = libcProblem();
  if (problem !== null)
    throw new CommandError(
      `cannot supervise ${shellQuote(file)}: raft cannot call the C library (${problem})\nThis happens under a limit on address space (ulimit -v, LimitAS=), or if executable memory is forbidden (MemoryDenyWriteExecute=). The command was not run. Remove the restriction from raft, or limit its memory with MemoryMax= instead.`,
      EXIT.rejected,
    );
  return file;
}

function createRunner(
  program: SupervisedProgram,
  file: string,
  { clock, selfCommand, version, machine, terminal }: CommandContext,
): CommandRunner {
  try {
    return new CommandRunner(program, {
      clock,
      selfCommand,
      version,
      environment: machine.environment,
      onEvent: (event) => terminal.printMessage(formatProcessEvent(event, file, program.name)),
    });
  } catch (error) {
    throw error instanceof ExecutableLookupError
      ? lookupFailure(error)
      : (explainSystemLimit(error, EXIT.notApplied) ?? error);
  }
}

/**
 * The entry point of the executable. Runs the command that the command line names, reports its
 * errors, and turns the result into an exit code. No other file ends the process.
 */

import { constants } from "node:os";
import { version } from "../../package.json";
import { printableJson, quoted, shellQuote } from "../base/text.ts";
import { advice, labeled } from "../diagnostics/format.ts";
import { withEnvFile } from "../client/lookup/env-file.ts";
import { LookupError } from "../client/lookup/lookup-error.ts";
import { currentHost, type HostEnvironment } from "../client/lookup/paths.ts";
import { PROGRAM_VARIABLE } from "../client/lookup/variables.ts";
import { systemClock } from "../base/os/clock.ts";
import { DiskFailure, isDiskFull } from "../base/os/disk.ts";
import { OFFLOAD_VARIABLE } from "../base/os/host.ts";
import { createDuplicateDetector, hasLauncher } from "../base/os/launcher-signals.ts";
import {
  checkParentBuild,
  isStartedByLoader,
  LOOKUP_ARGUMENT,
  restoreProcessName,
} from "../base/os/same-build.ts";
import {
  exitBySignal,
  hasControllingTerminal,
  type TerminationSignal,
  onTerminationSignal,
} from "../base/os/signals.ts";
import { ListenError } from "../service/listen.ts";
import { WATCHDOG_ARGUMENT } from "../lock/watchdog-protocol.ts";
import { ArgumentReader } from "../cli/args/argument-reader.ts";
import { FLAG_VARIABLES } from "../cli/args/options.ts";
import { inspectOptions, runStrictly } from "../cli/args/parser.ts";
import { didYouMean, suggestCommand, suggestTopic } from "../cli/args/suggestions.ts";
import {
  formatCommandLine,
  formatRetryCommand,
  formatPermissionAdvice,
  type CommandContext,
  type ListedCommand,
} from "../cli/command.ts";
import { CommandError, EXIT, UsageError, type ExitCode } from "../cli/exit-codes.ts";
import { formatGuide, formatMentions, GUIDE_NAMES, GUIDES, HELP_TOPICS } from "./help/guides.ts";
import {
  formatCommandHelp,
  formatContents,
  formatMainHelp,
  formatReference,
  formatShortCommandHelp,
  formatVariablesAndExitCodes,
  formatWelcome,
} from "./help/usage.ts";
import { explainLookupError } from "../cli/host/lookup-failure.ts";
import { explainSystemLimit } from "../cli/host/system-limits.ts";
import { formatExecutable, keyDirectoryOf, onlyServiceClusterAt } from "../cli/host/paths.ts";
import { openTerminal, type OutputFailure, VERBATIM } from "../cli/output/terminal.ts";
import { COMMAND_NAMES, loadAllCommands, loadCommand } from "./registry.ts";

/** The time that an interrupted command with side effects gets to report how far it came. */
const INTERRUPT_GRACE_MS = 1_000;

/** The system error codes that mean that the user chose a wrong path. Others are disk failures. */
const BAD_PATH_ERROR_CODES = new Set(
  "EACCES EPERM EROFS ENOENT ENOTDIR EISDIR ENAMETOOLONG ENOTSUP".split(" "),
);

/** True in the compiled executable, whose modules are in Bun's virtual file system. */
const isCompiled = import.meta.path.includes("$bunfs") || import.meta.path.includes("~BUN");

const interruption = new AbortController();
/** A controller that is aborted when standard output is closed or a write to it fails. */
const outputLoss = new AbortController();
/** True if the running command has side effects, and must finish even if its output is lost. */
let hasSideEffects = false;
/** The value of `--cluster` or its variable, if the running command has one. */
let specifiedCluster: string | null = null;
/** True if the running command is a server that was started without a terminal. */
let ignoresHangUp = false;
/** The handler that receives termination signals, if a command has called `interceptSignals`. */
let signalInterceptor: ((signal: TerminationSignal) => void) | null = null;
/** The handler that receives the final error, if a command has called `interceptFailures`. */
let failureInterceptor: ((failure: CommandError, stack?: string) => void) | null = null;
const terminal = openTerminal((lost) => outputLoss.abort(lost));
const machine = currentHost(isCompiled ? keyDirectoryOf(process.execPath) : null);
const context: CommandContext = {
  argv: process.argv.slice(2),
  executable: isCompiled ? formatExecutable(machine, process.argv0) : "./raft",
  selfCommand: isCompiled ? [process.execPath] : [process.execPath, process.argv[1] ?? ""],
  version,
  machine,
  terminal,
  clock: systemClock,
  signal: interruption.signal,
  interceptSignals: (handler) => void (signalInterceptor = handler),
  interceptFailures: (handler) => void (failureInterceptor = handler),
};

let receivedSignal: TerminationSignal | null = null;
const isDuplicate = createDuplicateDetector(systemClock);
onTerminationSignal((signal) => {
  if (signal === "SIGHUP" && ignoresHangUp) return;
  if (isDuplicate(constants.signals[signal])) return;
  if (receivedSignal !== null && signalInterceptor === null) exit(EXIT.interrupted);
  receivedSignal = signal;
  if (signalInterceptor === null)
    interruption.abort(new DOMException(`received ${signal}`, "AbortError"));
  else signalInterceptor(signal);
});
process.on("uncaughtException", (error) => process.exit(reportError(error, "raft", process.argv)));
process.on("unhandledRejection", (error) => process.exit(reportError(error, "raft", process.argv)));

restoreProcessName();
// The launcher of the npm package cannot forward SIGKILL.
if (hasLauncher()) (await import("../base/os/posix/process-tree.ts")).dieWithParent();
const exitCode = await dispatch(context.argv);
await terminal.flush();
const finalExitCode = reportLostOutput(
  exitCode,
  outputLoss.signal.reason as OutputFailure | undefined,
);
await terminal.flush();
exit(finalExitCode);

/**
 * Ends the process. If a signal interrupted the command, the process dies by that signal, as shells
 * expect. A node that has shut down gracefully after SIGTERM or SIGHUP exits with code 0.
 */
function exit(code: number): never {
  const isInterrupted = code === 0 && receivedSignal === "SIGINT" && signalInterceptor === null;
  const signalExitCodes = [
    128 + constants.signals[receivedSignal ?? "SIGINT"],
    ...(signalInterceptor ? [] : [EXIT.interrupted]),
  ];
  if (receivedSignal !== null && (signalExitCodes.includes(code) || isInterrupted))
    exitBySignal(receivedSignal);
  process.exit(code);
}

/** Runs the command or prints the help that `argv` asks for, and returns the exit code. */
async function dispatch(argv: readonly string[]): Promise<number> {
  const [first, ...rest] = argv;
  try {
    if (isStartedByLoader())
      throw new CommandError(
        "raft cannot run through the dynamic loader, because it could neither start its own child processes nor find the key file next to it\nRun the executable directly.",
        first === "lock" ? EXIT.lockFailed : EXIT.rejected,
      );
    if (first === WATCHDOG_ARGUMENT) return await runAsWatchdog();
    if (first === LOOKUP_ARGUMENT) return await runAsLookup(rest[0] ?? "");
    if (first === "kv" && rest[0] === "serve") return await runAsStoreService(rest.slice(1));
    if (first === "up" && machine.environment[PROGRAM_VARIABLE] !== undefined)
      return await (await import("../cli/up/program-node.ts")).runProgramNode(context);
    if (first === "--version" || first === "-V") return await dispatch(["version", ...rest]);
    if (first === undefined) return print(formatWelcome(context.executable, version));
    if (first === "--help" || first === "-h") return print(formatOverview());
    if (first === "help") return print(await formatHelpTopic(rest));
    const command = await loadCommand(first);
    if (command === null) throw unknownCommandError(first, rest);
    return await runCommand(command, `${context.executable} ${first}`, rest);
  } catch (error) {
    return reportError(error, context.executable, argv);
  }
}

/** Runs the watchdog process that `raft lock` starts. */
async function runAsWatchdog(): Promise<ExitCode> {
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
async function runAsLookup(name: string): Promise<ExitCode> {
  context.interceptSignals(exitBySignal);
  const { resolveInThisProcess } = await import("../network/discovery/resolver.ts");
  const writes: Promise<unknown>[] = [];
  await resolveInThisProcess(name, (hosts) =>
    writes.push(terminal.writeOutput(`${hosts.join(" ")}\n`)),
  );
  await Promise.all(writes);
  return 0;
}

/** Runs the store service that `raft up` starts. */
async function runAsStoreService(rest: readonly string[]): Promise<number> {
  const { executable } = context;
  const { isChildService } = await import("../cli/service/service-command.ts");
  if (!isChildService(context))
    throw new UsageError(
      "the store service is an internal process of a node, and cannot be run directly\nEvery node starts it when needed. To serve etcd clients too, start the node with --etcd.",
      false,
    );
  const { serveCommand } = await import("../kv/commands/serve.ts");
  return runCommand(serveCommand, `${executable} kv serve`, rest);
}

/** Validates the arguments in `rest`, runs `command`, and returns its exit code. */
async function runCommand(
  command: ListedCommand,
  invocation: string,
  rest: readonly string[],
): Promise<number> {
  let ownArguments = rest;
  try {
    const inspection = inspectOptions(rest, command, context.executable);
    if (inspection.wantsHelp)
      return print(formatShortCommandHelp(context.executable, command, inspection.firstPositional));
    ownArguments = inspection.ownArguments;
    return await runStrictly(command, inspection, context.executable, (args) => {
      const host = hostFor(command);
      const reader = new ArgumentReader(args, host.environment, host.envFile);
      return runUntilAborted(command, reader, { ...context, machine: host });
    });
  } catch (error) {
    return reportError(error, invocation, ownArguments);
  }
}

/** Adds the defaults from `raft.env`, unless the command has no variables, like `raft version`. */
function hostFor(command: ListedCommand): HostEnvironment {
  if (!Object.keys(command.args).some((name) => name in FLAG_VARIABLES)) return machine;
  const host = withEnvFile(machine);
  // The sockets read this variable from the process.
  if (host.envFile?.names.includes(OFFLOAD_VARIABLE) === true)
    process.env[OFFLOAD_VARIABLE] = host.environment[OFFLOAD_VARIABLE];
  return host;
}

/**
 * Runs `command` and returns its exit code. After Ctrl-C, returns `EXIT.interrupted` even if the
 * command is still running, unless the command handles its own shutdown. If the standard output of
 * a read-only command is closed, as in `raft log | head`, returns 0.
 */
async function runUntilAborted(
  command: ListedCommand,
  args: ArgumentReader,
  commandContext: CommandContext,
): Promise<number> {
  const [subcommand = "", argument] = args.positionals;
  const isReadOnly =
    command.readOnlySubcommands?.includes(subcommand) === true ||
    (argument === undefined && command.readOnlyWithoutArgument?.includes(subcommand) === true);
  hasSideEffects = command.hasSideEffects === true && !isReadOnly;
  specifiedCluster = args.text("cluster");
  ignoresHangUp = command.isServer === true && !hasControllingTerminal();
  const outcomes: Promise<number>[] = [];
  // After Ctrl-C, stop waiting for the command. Only a command with side effects gets a grace
  // period.
  if (command.handlesShutdown !== true)
    outcomes.push(
      exitCodeAfterAbort(
        interruption.signal,
        EXIT.interrupted,
        hasSideEffects ? INTERRUPT_GRACE_MS : 0,
      ),
    );
  // A read-only command has nothing left to do once its standard output is closed.
  if (!hasSideEffects) outcomes.push(exitCodeAfterAbort(outputLoss.signal, 0));
  if (hasSideEffects && command.runsBesideDemo !== true)
    (await import("../cli/cluster/demo-name.ts")).checkNotMeantForDemo(args, commandContext);
  return Promise.race([command.run(args, commandContext), ...outcomes]);
}

/** Resolves to `result` when `afterMs` milliseconds have passed since `signal` was aborted. */
function exitCodeAfterAbort(signal: AbortSignal, result: ExitCode, afterMs = 0): Promise<ExitCode> {
  return new Promise((resolve) => {
    const startTimer = (): void => void systemClock.after(afterMs, () => resolve(result));
    signal.addEventListener("abort", startTimer, { once: true });
  });
}

/**
 * Reports a failed write to standard output, and returns the final exit code. A reader that closed
 * the pipe, as in `raft log | head`, is not a failure.
 */
function reportLostOutput(exitCode: number, lost: OutputFailure | undefined): number {
  if (lost === undefined || lost.reason === null) return exitCode;
  const hasSucceeded = hasSideEffects && exitCode === 0;
  const outcome = hasSucceeded ? "The command itself succeeded, but its output" : "The output";
  const message = `cannot write to standard output: ${lost.reason}\n${outcome} is incomplete.`;
  terminal.printMessage(labeled("error", message));
  if (exitCode !== 0) return exitCode;
  return hasSucceeded ? EXIT.outcomeUnknown : EXIT.notApplied;
}

/** Prints the error that ended a command, as text or as JSON, and returns the exit code. */
function reportError(error: unknown, invocation: string, argv: readonly string[]): ExitCode {
  const failure = error instanceof CommandError ? error : toCommandError(error, argv);
  const { message, details, exitCode } = failure;
  if (failureInterceptor !== null)
    failureInterceptor(
      failure,
      exitCode === EXIT.internalError && error instanceof Error ? error.stack : undefined,
    );
  else if (wantsJson(argv))
    void terminal.writeOutput(`${printableJson({ error: message, ...details })}\n`);
  else if (failure instanceof UsageError) {
    for (const problem of failure.problems) terminal.printMessage(labeled("error", problem));
    if (failure.suggestsHelp) terminal.printMessage(`Run '${invocation} --help' for usage.`);
  } else if (message !== "") terminal.printMessage(labeled("error", message));
  return interruption.signal.aborted ? EXIT.interrupted : exitCode;
}

/**
 * Returns the command line to run again as the owner of a file. The command may have failed before
 * it chose a cluster. Returns null if it changes something and its cluster is uncertain.
 */
function retryCommandAfter({ path }: DiskFailure): string | null {
  if (!hasSideEffects) return formatCommandLine(context);
  const cluster = specifiedCluster ?? onlyServiceClusterAt(machine, path);
  return cluster === null ? null : formatRetryCommand(context, cluster);
}

/** Converts an error that no command has handled. An unknown kind of error is a bug. */
function toCommandError(error: unknown, argv: readonly string[]): CommandError {
  if (interruption.signal.aborted) return new CommandError("", EXIT.interrupted);
  if (error instanceof LookupError) return explainLookupError(error);
  if (error instanceof ListenError) return new CommandError(error.message, EXIT.rejected);
  if (error instanceof DiskFailure) {
    const prefix = error.owner === null ? "cannot access " : "";
    const message = `${prefix}${error.message}${formatPermissionAdvice(error, retryCommandAfter(error), machine)}`;
    if (isDiskFull(error)) return new CommandError(message, EXIT.notApplied);
    return new CommandError(
      message,
      BAD_PATH_ERROR_CODES.has(error.code) ? EXIT.usage : EXIT.corrupt,
    );
  }
  const limit = explainSystemLimit(error, hasSideEffects ? EXIT.outcomeUnknown : EXIT.notApplied);
  if (limit !== null) return limit;
  const stack = error instanceof Error ? (error.stack ?? error.message) : String(error);
  const wantsStack = argv.some((argument) => /^(--verbose$|-[a-z]*v)/.test(argument));
  const first = error instanceof Error ? error.message.split("\n")[0] : String(error);
  const details = wantsStack
    ? stack
    : "To see the stack trace, run the command again with --verbose.";
  const report = `This is a bug in raft ${version}. Please report it.`;
  return new CommandError(`internal error: ${first}\n${report}\n${details}`, EXIT.internalError);
}

function wantsJson(argv: readonly string[]): boolean {
  const optionsEnd = argv.indexOf("--");
  return (optionsEnd < 0 ? argv : argv.slice(0, optionsEnd)).includes("--json");
}

function unknownCommandError(first: string, rest: readonly string[]): UsageError {
  const { executable } = context;
  if (first.startsWith("-")) {
    const usage = advice(
      "Options go after the command:",
      `${executable} COMMAND ${shellQuote(first)}`,
    );
    const suggestions = first === "-v" ? didYouMean([`${executable} --version`]) : `\n${usage}`;
    return new UsageError(
      `expected a command, but found the option ${shellQuote(first)}${suggestions}`,
    );
  }
  const guesses = suggestCommand([first, ...rest], ["help", ...COMMAND_NAMES]);
  const question = didYouMean(guesses.map((line) => `${executable} ${line}`));
  return new UsageError(`unknown command ${quoted(first)}${question}`);
}

/**
 * Returns the text of `raft help [TOPIC [SECTION]]`. If a command and a guide have the same name,
 * the text has both, unless the next word selects a subcommand or a section of the guide.
 */
async function formatHelpTopic([topic, ...rest]: readonly string[]): Promise<string> {
  const { executable } = context;
  if (topic === undefined || ["help", "--help", "-h"].includes(topic)) return formatOverview();
  if (topic === "--all") return formatManual();
  if (topic === "licenses") return (await import("./help/licenses.ts")).LICENSE_NOTICES.trimEnd();
  const words = rest.filter((word) => !word.startsWith("-"));
  const command = await loadCommand(topic);
  const isSubcommand = command?.positionals.choices?.includes(words[0] ?? "") === true;
  const guide = isSubcommand ? null : await formatGuide(topic, executable, words.join(" "));
  if (guide !== null && (command === null || words.length > 0)) return guide.trimEnd();
  if (command !== null) return joinTexts([formatCommandHelp(executable, command), guide]);
  const topics = suggestTopic(topic, [...COMMAND_NAMES, ...HELP_TOPICS]);
  const question = didYouMean(topics.map((name) => `${executable} help ${name}`));
  const query = [topic, ...words].join(" ");
  const mentions = await formatMentions(query, executable);
  if (mentions !== null) return `${mentions}${question}`;
  throw new UsageError(`there is no command or guide named ${quoted(query)}${question}`);
}

/**
 * Returns the text of `raft help --all`, which contains the help of every command and all guides.
 */
async function formatManual(): Promise<string> {
  const reference = formatReference(context.executable, await loadAllCommands());
  const topics = await Promise.all(
    GUIDE_NAMES.map((name) => formatGuide(name, context.executable)),
  );
  const contents = formatContents(context.executable, version, GUIDES);
  // The exit codes come last, so that they stay on the screen.
  return joinTexts([contents, reference, ...topics, formatVariablesAndExitCodes()]);
}

function joinTexts(texts: readonly (string | null)[]): string {
  return texts.flatMap((text) => text?.trim() ?? []).join("\n\n\n");
}

function formatOverview(): string {
  return formatMainHelp(context.executable, version, HELP_TOPICS);
}

function print(text: string): ExitCode {
  void terminal.writeOutput(`${text}\n`, VERBATIM);
  return 0;
}

/** The executable. Reads what was typed, runs that command, turns whatever comes of it into one
 *  exit code.
 *  The only place that ends the process. */

import { constants } from "node:os";
import { dirname } from "node:path";
import { version } from "../../package.json";
import { quoted, shellQuote } from "../base/text.ts";
import { advice, labeled } from "../diagnostics/format.ts";
import { systemClock } from "../os/clock.ts";
import { DiskFailure, isDiskFull } from "../os/disk.ts";
import { homeDirectoryOf } from "../os/host.ts";
import { exitBySignal, type TerminationSignal, onTerminationSignal } from "../os/signals.ts";
import { WATCHDOG_ARGUMENT } from "../supervisor/watchdog-protocol.ts";
import { SettingsReader } from "./args/argument-reader.ts";
import { inspectOptions, runStrictly } from "./args/parser.ts";
import { didYouMean, suggestCommand, suggestTopic } from "./args/suggestions.ts";
import { asOwnerText, type CommandContext, type RaftCommand } from "./command.ts";
import { CommandError, UsageError, type ExitCode } from "./exit-codes.ts";
import { formatGuide, GUIDE_NAMES, GUIDES } from "./help/guides.ts";
import { renderCommandHelp, renderMainHelp } from "./help/usage.ts";
import { type Machine, typedExecutable } from "./host/paths.ts";
import { openTerminal, type ResultsLost } from "./output/terminal.ts";
import { allCommands, loadCommand, TYPED_NAMES } from "./registry.ts";

/** A command that changes something and was told to end has this long to say what became of it. */
const LAST_WORDS_MS = 1_000;

/** What the system says of a place that was chosen wrongly; anything else is the disk's own
 *  trouble. */
const PLACE_CODES = new Set("EACCES EPERM EROFS ENOENT ENOTDIR EISDIR ENAMETOOLONG".split(" "));

/** What is executed lies in a virtual folder once it is compiled. */
const isCompiled = import.meta.path.includes("$bunfs") || import.meta.path.includes("~BUN");

const controller = new AbortController();
/** Aborted when stdout takes no more, with a ResultsLost as the reason. */
const unread = new AbortController();
/** The command that runs changes something: it goes on then. */
let changes = false;
/** Set by a command that ends when a program does, and not by signals. */
let takesSignal: ((signal: TerminationSignal) => void) | null = null;
/** Set by a command that writes a log, where its failure belongs too. */
let takesFailure: ((failure: CommandError, stack?: string) => void) | null = null;
const terminal = openTerminal((lost) => unread.abort(lost));
const machine: Machine = {
  platform: process.platform,
  environment: process.env,
  homeDirectory: homeDirectoryOf,
  executableDirectory: isCompiled ? dirname(process.execPath) : null,
  workingDirectory: process.cwd(),
  // Tests set the variable so that they never touch a real service.
  serviceRoot: process.platform === "linux" ? (process.env["RAFT_SERVICE_ROOT"] ?? "/") : undefined,
};
const context: CommandContext = {
  typed: process.argv.slice(2),
  executable: isCompiled ? typedExecutable(machine, process.argv0) : "./raft",
  selfCommand: isCompiled ? [process.execPath] : [process.execPath, process.argv[1] ?? ""],
  version,
  machine,
  terminal,
  clock: systemClock,
  signal: controller.signal,
  takeSignals: (take) => void (takesSignal = take),
  takeFailures: (take) => void (takesFailure = take),
};

let endedBy: TerminationSignal | null = null;
onTerminationSignal((signal) => {
  if (endedBy !== null && takesSignal === null) exit(130);
  endedBy = signal;
  if (takesSignal === null) controller.abort();
  else takesSignal(signal);
});
process.on("uncaughtException", (error) => process.exit(explain(error, "raft", process.argv)));
process.on("unhandledRejection", (error) => process.exit(explain(error, "raft", process.argv)));

const exitCode = await runTyped(context.typed);
await terminal.flush();
const told = explainLost(exitCode, unread.signal.reason as ResultsLost | undefined);
await terminal.flush();
exit(told);

/** Dies by the signal that ended the command. What has ended in order after SIGTERM or SIGHUP (a
 *  node) says so with 0. */
function exit(code: number): never {
  const isInterrupted = code === 0 && endedBy === "SIGINT" && takesSignal === null;
  const byIt = [128 + constants.signals[endedBy ?? "SIGINT"], ...(takesSignal ? [] : [130])];
  if (endedBy !== null && (byIt.includes(code) || isInterrupted)) exitBySignal(endedBy);
  process.exit(code);
}

/** Runs what was typed after the executable's name. */
async function runTyped(typed: readonly string[]): Promise<number> {
  const [first, ...rest] = typed;
  try {
    if (first === WATCHDOG_ARGUMENT) return await runAsWatchdog();
    if (first === "--version" || first === "-V") return await runTyped(["version", ...rest]);
    if (first === undefined || first === "--help" || first === "-h") return print(await mainHelp());
    if (first === "help") return print(await helpOn(rest[0]));
    const command = await loadCommand(first);
    if (command === null) throw unknownCommand(first, rest);
    return await runChecked(command, `${context.executable} ${first}`, rest);
  } catch (error) {
    return explain(error, context.executable, typed);
  }
}

/** Runs the watchdog process that `raft lock`, `raft once` and `raft consume` start. */
async function runAsWatchdog(): Promise<ExitCode> {
  const { runWatchdog } = await import("../supervisor/watchdog.ts");
  if (process.send === undefined)
    throw new UsageError(
      `the watchdog is an internal process of "${context.executable} lock" and cannot be run directly`,
      false,
    );
  context.takeSignals(() => {});
  await runWatchdog(context.clock);
  return 0;
}

async function runChecked(
  command: RaftCommand,
  invoked: string,
  rest: readonly string[],
): Promise<number> {
  let ownArguments = rest;
  try {
    const inspection = inspectOptions(rest, command, context.executable);
    if (inspection.wantsHelp) return print(renderCommandHelp(context.executable, command));
    ownArguments = inspection.own;
    changes = command.changes === true;
    const ends = [
      runStrictly(command, inspection, context.executable, (args) =>
        command.run(new SettingsReader(args, machine.environment), context),
      ),
    ];
    // Soon after Ctrl-C our patience ends; at once where there is only something to see.
    if (command.endsItself !== true)
      ends.push(endAfter(controller.signal, 130, changes ? LAST_WORDS_MS : 0));
    // Whoever only shows something is done when stdout takes no more of it.
    if (!changes) ends.push(endAfter(unread.signal, 0));
    return await Promise.race(ends);
  } catch (error) {
    return explain(error, invoked, ownArguments);
  }
}

/** Resolves to that exit code so long after the signal is aborted. */
function endAfter(signal: AbortSignal, result: ExitCode, afterMs = 0): Promise<ExitCode> {
  return new Promise((resolve) => {
    const end = (): void => void systemClock.after(afterMs, () => resolve(result));
    signal.addEventListener("abort", end, { once: true });
  });
}

/** Results that could not be written are a failure, unless it was their reader who went. */
function explainLost(exitCode: number, lost: ResultsLost | undefined): number {
  if (lost === undefined || lost.reason === null) return exitCode;
  const isDone = changes && exitCode === 0;
  const outcome = isDone ? "The command itself succeeded, but its output" : "The output";
  const message = `cannot write to standard output: ${lost.reason}\n${outcome} is incomplete.`;
  terminal.say(labeled("error", message));
  if (exitCode !== 0) return exitCode;
  return isDone ? 5 : 4;
}

/** Says what went wrong, in one place for all commands, and returns the exit code. */
function explain(error: unknown, invoked: string, typed: readonly string[]): ExitCode {
  const failure = error instanceof CommandError ? error : failureOf(error, typed);
  const { message, details, exitCode } = failure;
  if (takesFailure !== null)
    takesFailure(failure, exitCode === 1 && error instanceof Error ? error.stack : undefined);
  else if (asksForJson(typed))
    void terminal.out(`${JSON.stringify({ error: message, ...details })}\n`);
  else if (failure instanceof UsageError) {
    for (const problem of failure.problems) terminal.say(labeled("error", problem));
    if (failure.pointToHelp) terminal.say(`Run '${invoked} --help' for usage.`);
  } else if (message !== "") terminal.say(labeled("error", message));
  return controller.signal.aborted ? 130 : exitCode;
}

/** Of what no command has put into words. */
function failureOf(error: unknown, typed: readonly string[]): CommandError {
  if (controller.signal.aborted) return new CommandError("", 130);
  if (error instanceof DiskFailure) {
    const head = error.owner === null ? "cannot access " : "";
    const message = `${head}${error.message}${asOwnerText(error, context)}`;
    if (isDiskFull(error)) return new CommandError(message, 4);
    return new CommandError(message, PLACE_CODES.has(error.code) ? 2 : 7);
  }
  const stack = error instanceof Error ? (error.stack ?? error.message) : String(error);
  const asksForStack = typed.some((word) => /^(--verbose$|-[a-z]*v)/.test(word));
  const first = error instanceof Error ? error.message.split("\n")[0] : String(error);
  const more = asksForStack
    ? stack
    : "To see the stack trace, run the command again with --verbose.";
  const report = `This is a bug in raft ${version}. Please report it.`;
  return new CommandError(`internal error: ${first}\n${report}\n${more}`, 1);
}

function asksForJson(typed: readonly string[]): boolean {
  const end = typed.indexOf("--");
  return (end < 0 ? typed : typed.slice(0, end)).includes("--json");
}

function unknownCommand(first: string, rest: readonly string[]): UsageError {
  const { executable } = context;
  if (first.startsWith("-")) {
    const usage = advice(
      "Options go after the command:",
      `${executable} COMMAND ${shellQuote(first)}`,
    );
    const meant = first === "-v" ? didYouMean([`${executable} --version`]) : `\n${usage}`;
    return new UsageError(`expected a command, but found the option ${shellQuote(first)}${meant}`);
  }
  const meant = suggestCommand([first, ...rest], ["help", ...TYPED_NAMES]);
  const question = didYouMean(meant.map((line) => `${executable} ${line}`));
  return new UsageError(`unknown command ${quoted(first)}${question}`);
}

/** Returns the text of `raft help [TOPIC]`. A guide takes precedence over a command. */
async function helpOn(topic: string | undefined): Promise<string> {
  const { executable } = context;
  if (topic === undefined || ["help", "--help", "-h"].includes(topic)) return mainHelp();
  if (topic === "--all") return manual();
  const guide = await formatGuide(topic, executable);
  if (guide !== null) return guide.trimEnd();
  const command = await loadCommand(topic);
  if (command !== null) return renderCommandHelp(executable, command);
  const meant = suggestTopic(topic, [...TYPED_NAMES, ...GUIDE_NAMES]);
  const question = didYouMean(meant.map((name) => `${executable} help ${name}`));
  throw new UsageError(`there is no command or guide named ${quoted(topic)}${question}`);
}

/** Everything that help has to say, as one text. */
async function manual(): Promise<string> {
  const all = await allCommands();
  const commands = all.map((command) => renderCommandHelp(context.executable, command));
  const topics = await Promise.all(
    GUIDE_NAMES.map((name) => formatGuide(name, context.executable)),
  );
  return [await mainHelp(), ...commands, ...topics].map((text) => text?.trimEnd()).join("\n\n\n");
}

async function mainHelp(): Promise<string> {
  return renderMainHelp(context.executable, version, await allCommands(), GUIDES);
}

function print(text: string): ExitCode {
  void terminal.out(`${text}\n`);
  return 0;
}

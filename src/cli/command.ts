/** What a command of the executable is: its flags, its help and what it does, in one value; and
 *  which there are. */

import { advice, shellQuote } from "../diagnostics/format.ts";
import type { Clock } from "../os/clock.ts";
import { DiskFailure } from "../os/disk.ts";
import type { TerminationSignal } from "../os/signals.ts";
import type { ArgumentReader } from "./args/argument-reader.ts";
import type { FlagDefinition } from "./args/options.ts";
import type { PositionalSyntax } from "./args/syntax.ts";
import { CommandError, type ExitCode } from "./exit-codes.ts";
import { type HostEnvironment, SERVICE_USER } from "./host/paths.ts";
import type { Terminal } from "./output/terminal.ts";

/** Everything of the outside world that a command may touch. */
export interface CommandContext {
  /** What the user typed: "./raft". Every hint begins with it. */
  readonly executable: string;
  /** Everything that was typed after it. */
  readonly argv: readonly string[];
  /** How to start this program again, as an argument list. */
  readonly selfCommand: readonly string[];
  readonly version: string;
  readonly machine: HostEnvironment;
  readonly terminal: Terminal;
  readonly clock: Clock;
  /** Aborted by the first Ctrl-C, SIGTERM or SIGHUP. */
  readonly signal: AbortSignal;
  /** From now on each of these signals is told to `handler` instead, and ends nothing: for a command
   *  whose end is that of a program which it runs. */
  readonly interceptSignals: (handler: (signal: TerminationSignal) => void) => void;
  /** From now on, the error that ends the command is passed to `handler` instead of being printed.
   *  `stack` is set if the error is a bug. */
  readonly interceptFailures: (handler: (failure: CommandError, stack?: string) => void) => void;
}

/** What `--help` shows of a command, what the argument check needs, and what it does. */
export interface RaftCommand {
  readonly name: string;
  /** One imperative line, capitalized and without a period. */
  readonly summary: string;
  readonly positionals: PositionalSyntax;
  /** Command lines without the executable ("send ENTRY..."), each with what it does. */
  readonly examples: readonly (readonly [command: string, meaning: string])[];
  /** What `--json` prints. */
  readonly json?: JsonHelp;
  /** Paragraphs of full sentences. A command in backticks is never split across lines. */
  readonly notes?: readonly string[];
  /** It ends in order when told to, however long that takes (`up`, `bench`). Others are given a
   *  second if they change something, else nothing. */
  readonly handlesShutdown?: boolean;
  /** It changes something outside this process: then it does all of its work, also when nobody can
   *  read its results any more. Others end there. */
  readonly hasSideEffects?: boolean;
  /** Besides 0, 1 and 2, which every command has. */
  readonly exitCodes: readonly ExitCode[];
  /** The options, which citty parses. */
  readonly args: Readonly<Record<string, FlagDefinition>>;
  /** Does the work and returns the exit code, which may be that of a program that it ran; failures
   *  are thrown as CommandError. */
  readonly run: (args: ArgumentReader, context: CommandContext) => Promise<number>;
}

/** Returns lines to append to an error message if `error` occurred because a file belongs to
 *  another user, and otherwise "". sudo needs -E because the default paths depend on HOME. */
export function formatSudoAdvice(error: unknown, context: CommandContext): string {
  if (!(error instanceof DiskFailure) || error.owner === null) return "";
  const [user, sudo] =
    error.owner === SERVICE_USER
      ? ["root", "sudo"]
      : [`user ${error.owner}`, `sudo -E -u ${error.owner}`];
  return `\n${advice(`To run the command as ${user}:`, `${sudo} ${formatCommandLine(context)}`)}`;
}

/** The whole command, to be typed again. */
export function formatCommandLine({ executable, argv: typed }: CommandContext): string {
  return [executable, ...typed.map(shellQuote)].join(" ");
}

/** The description of a command's `--json` output in its help. */
export interface JsonHelp {
  /** The fields of the usual result, in order: `{id, nodes: [{id, role}]}`. */
  readonly shape: string;
  /** Field names, each with its meaning. Fields that explain themselves are omitted. */
  readonly fields: readonly (readonly [names: string, meaning: string])[];
}

/** What a command of the executable is: its flags, its help and what it does, in one value; and
 *  which there are. */

import { advice, shellQuote } from "../diagnostics/format.ts";
import type { Clock } from "../os/clock.ts";
import { DiskFailure } from "../os/disk.ts";
import type { EndingSignal } from "../os/signals.ts";
import type { WordsExpected } from "./args/arguments.ts";
import type { FlagDefinition, SettingsReader } from "./args/options.ts";
import { CommandError, type ExitCode, UsageError } from "./exit-codes.ts";
import type { Terminal } from "./output/terminal.ts";
import { type Machine, SERVICE_USER } from "./paths.ts";

/** Everything of the outside world that a command may touch. */
export interface CommandContext {
  /** What the user typed: "./raft". Every hint begins with it. */
  readonly executable: string;
  /** Everything that was typed after it. */
  readonly typed: readonly string[];
  /** How to start this program again, as an argument list. */
  readonly selfCommand: readonly string[];
  readonly version: string;
  readonly machine: Machine;
  readonly terminal: Terminal;
  readonly clock: Clock;
  /** Aborted by the first Ctrl-C, SIGTERM or SIGHUP. */
  readonly signal: AbortSignal;
  /** From now on each of these signals is told to `take` instead, and ends nothing: for a command
   *  whose end is that of a program which it runs. */
  readonly takeSignals: (take: (signal: EndingSignal) => void) => void;
  /** From now on, the error that ends the command is passed to `take` instead of being printed.
   *  `stack` is set if the error is a bug. */
  readonly takeFailures: (take: (failure: CommandError, stack?: string) => void) => void;
}

/** What `--help` shows of a command, what the argument check needs, and what it does. */
export interface RaftCommand {
  readonly name: string;
  /** One imperative line, capitalized and without a period. */
  readonly summary: string;
  readonly words: WordsExpected;
  /** Command lines without the executable ("send ENTRY..."), each with what it does. */
  readonly examples: readonly (readonly [command: string, meaning: string])[];
  /** What `--json` prints. */
  readonly json?: JsonHelp;
  /** Paragraphs of full sentences. A command in backticks is never split across lines. */
  readonly notes?: readonly string[];
  /** It ends in order when told to, however long that takes (`up`, `bench`). Others are given a
   *  second if they change something, else nothing. */
  readonly endsItself?: boolean;
  /** It changes something outside this process: then it does all of its work, also when nobody can
   *  read its results any more. Others end there. */
  readonly changes?: boolean;
  /** Besides 0, 1 and 2, which every command has. */
  readonly exits: readonly ExitCode[];
  /** The options, which citty parses. */
  readonly args: Readonly<Record<string, FlagDefinition>>;
  /** Does the work and returns the exit code, which may be that of a program that it ran; failures
   *  are thrown as CommandError. */
  readonly run: (args: SettingsReader, context: CommandContext) => Promise<number>;
}

type Load = () => Promise<RaftCommand>;

/**
 * All commands, in the groups and order of `raft --help`. A command's code is loaded only when it
 * is needed, so that startup stays fast.
 *
 * This table replaces citty's `subCommands`, which would parse the whole command line once more for
 * the parent command, discard the exit code, and load every command after a typo.
 */
const GROUPS: Readonly<Record<string, Readonly<Record<string, Load>>>> = {
  "Basic commands": {
    up: async () => (await import("./commands/up.ts")).upCommand,
    send: async () => (await import("./commands/send.ts")).sendCommand,
    log: async () => (await import("./commands/log.ts")).logCommand,
    status: async () => (await import("./commands/status.ts")).statusCommand,
    stop: async () => (await import("./commands/stop.ts")).stopCommand,
  },
  "Cluster management": {
    members: async () => (await import("./commands/members.ts")).membersCommand,
    leader: async () => (await import("./commands/leader.ts")).leaderCommand,
    "transfer-leader": async () => (await import("./commands/leader.ts")).transferCommand,
    clusters: async () => (await import("./commands/clusters.ts")).clustersCommand,
    key: async () => (await import("./commands/key.ts")).keyCommand,
  },
  "Data management": {
    retention: async () => (await import("./commands/retention.ts")).keepCommand,
    trim: async () => (await import("./commands/trim.ts")).trimCommand,
    backup: async () => (await import("./commands/backup.ts")).backupCommand,
    restore: async () => (await import("./commands/restore.ts")).restoreCommand,
    recover: async () => (await import("./commands/recover.ts")).recoverCommand,
    resume: async () => (await import("./commands/resume.ts")).resumeCommand,
    verify: async () => (await import("./commands/verify.ts")).verifyCommand,
    wipe: async () => (await import("./commands/wipe.ts")).wipeCommand,
  },
  Coordination: {
    lock: async () => (await import("./commands/lock.ts")).lockCommand,
    once: async () => (await import("./commands/lock.ts")).onceCommand,
    consume: async () => (await import("./commands/lock.ts")).eachCommand,
  },
  Tools: {
    http: async () => (await import("./commands/http.ts")).httpCommand,
    bench: async () => (await import("./commands/bench.ts")).benchCommand,
    simulate: async () => (await import("./commands/simulate.ts")).simulateCommand,
    completion: async () => (await import("./commands/completion.ts")).completionCommand,
    version: async () => (await import("./commands/version.ts")).versionCommand,
  },
};

const COMMANDS = new Map(Object.values(GROUPS).flatMap((group) => Object.entries(group)));

/** The headings of `raft --help`, each with the names of its commands. */
export const COMMAND_GROUPS = Object.entries(GROUPS).map(([title, group]) => {
  return { title, names: Object.keys(group) };
});

/** Typed by nobody: what `lock`, `once` and `consume` start to look after a program. */
export const GUARD = "_guard";

/** Other names of commands. */
const ALIASES: Readonly<Record<string, string>> = { down: "stop" };

/** Every command's own name. */
export const COMMAND_NAMES: readonly string[] = [...COMMANDS.keys()];

/** Names and aliases: what may be typed. */
export const TYPED_NAMES: readonly string[] = [...COMMAND_NAMES, ...Object.keys(ALIASES)];

/** The command of that name or alias, or null. */
export async function loadCommand(typed: string): Promise<RaftCommand | null> {
  const name = Object.hasOwn(ALIASES, typed) ? ALIASES[typed] : typed;
  return (await COMMANDS.get(name ?? "")?.()) ?? null;
}

/** All of them, for help and for shells. */
export async function allCommands(): Promise<readonly RaftCommand[]> {
  return Promise.all([...COMMANDS.values()].map((load) => load()));
}

/** Returns lines to append to an error message if `error` occurred because a file belongs to
 *  another user, and otherwise "". sudo needs -E because the default paths depend on HOME. */
export function asOwnerText(error: unknown, context: CommandContext): string {
  if (!(error instanceof DiskFailure) || error.owner === null) return "";
  const [user, sudo] =
    error.owner === SERVICE_USER
      ? ["root", "sudo"]
      : [`user ${error.owner}`, `sudo -E -u ${error.owner}`];
  return `\n${advice(`To run the command as ${user}:`, `${sudo} ${typedCommand(context)}`)}`;
}

/** The whole command, to be typed again. */
export function typedCommand({ executable, typed }: CommandContext): string {
  return [executable, ...typed.map(shellQuote)].join(" ");
}

/** What a person types who was asked before something is done that nothing brings back; Ctrl-C ends
 *  the command. Throws a UsageError where nobody can be asked: the same command with --yes. */
export async function askPerson(question: string, context: CommandContext): Promise<string | null> {
  const { terminal, typed, signal } = context;
  if (!terminal.inputIsTerminal) {
    const end = typed.includes("--") ? typed.indexOf("--") : typed.length;
    const again = typedCommand({ ...context, typed: typed.toSpliced(end, 0, "--yes") });
    const problem = "confirmation is required, but standard input is not a terminal";
    throw new UsageError(`${problem}\n${advice("To proceed without a prompt:", again)}`, false);
  }
  const interrupted = new Promise<never>((_, reject) => {
    signal.addEventListener("abort", () => reject(new CommandError("", 130)), { once: true });
  });
  return Promise.race([terminal.ask(question), interrupted]);
}

/** Whether a person goes on with it; `otherwise` is said to whoever does not. */
export async function agrees(
  question: string,
  otherwise: string,
  context: CommandContext,
): Promise<boolean> {
  const answer = await askPerson(`${question} [y/N] `, context);
  if (/^y(es)?$/i.test(answer ?? "")) return true;
  context.terminal.say(otherwise);
  return false;
}

/** The description of a command's `--json` output in its help. */
export interface JsonHelp {
  /** The fields of the usual result, in order: `{id, nodes: [{id, role}]}`. */
  readonly shape: string;
  /** Field names, each with its meaning. Fields that explain themselves are omitted. */
  readonly fields: readonly (readonly [names: string, meaning: string])[];
}

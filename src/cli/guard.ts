/** The two processes around a command that runs under a lock, and what they ask of the system.
 *
 *      raft lock ── asks the cluster ── tells each yes through a pipe ──> raft _guard ──> COMMAND
 *
 *  The second one keeps every deadline by itself, so that the command ends in time also where the
 *  first one was stopped (Ctrl-Z) or killed. Whichever of the two is killed, the other ends all
 *  that the command has started; on Linux the command itself also dies when both are. All belong to
 *  one process group, so that the command has the terminal: Ctrl-C reaches it, and it can ask for a
 *  password. */

import { dlopen } from "bun:ffi";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { constants } from "node:os";
import { processStat } from "../storage/real-disk.ts";
import { type Clock, sleep } from "../transport/clock.ts";
import { type CommandContext, GUARD } from "./command.ts";
import { CommandError, type ExitCode, UsageError } from "./exit-codes.ts";
import { DETACHED_VARIABLE, type EndingSignal, LIBC, outlivesTerminal } from "./signals.ts";
import { Tenure } from "./tenure.ts";

/** What is to run. */
export interface Program {
  /** Of the lock, for people. */
  readonly name: string;
  /** It ends with its lock, and so does what it leaves running. Else nobody ends it. */
  readonly isBound: boolean;
  readonly command: readonly string[];
}

/** One run of it. */
export interface Run {
  /** T, as the leader has it; Infinity: it may run for as long as it likes. */
  readonly periodMs: number;
  readonly environment: Readonly<Record<string, string>>;
  /** Its standard input; null: that of this process. */
  readonly input: Uint8Array | null;
}

export interface Ended {
  /** False: it was lost, or called off, before the command was started. */
  readonly began: boolean;
  /** As a shell has it: 128 and more for a signal, 126 or 127 where it cannot be run. */
  readonly exit: number;
  /** It was ended because the lock was not confirmed in time. */
  readonly isLost: boolean;
  /** It left something running, which was ended too. */
  readonly hasLeft: boolean;
}

/** A command that runs, or is about to. */
export interface Running {
  /** A majority has confirmed the question that was first sent at that time (`sinceBootMs`). */
  readonly confirmed: (askedMs: number) => void;
  /** Another may have the lock: it ends at once, or does not begin. */
  readonly lost: () => void;
  readonly pass: (signal: EndingSignal) => void;
  /** Resolves when it got SIGTERM because of the lock: that must not be asked for any more. */
  readonly givenUp: Promise<void>;
  /** Resolves when nothing of it is left. */
  readonly ended: Promise<Ended>;
}

type ToGuard =
  | ({ readonly type: "begin" } & Run)
  | { readonly type: "confirmed"; readonly askedMs: number }
  | { readonly type: "lost" }
  | { readonly type: "signal"; readonly signal: EndingSignal };

type FromGuard = { readonly type: "given up" } | ({ readonly type: "ended" } & Ended);

/** Makes the runtime ask the kernel to end a child with its parent; where there is no such call it
 *  watches the parent itself, and ends all that it has started. */
const NO_ORPHANS = "BUN_FEATURE_FLAG_NO_ORPHANS";
/** What the second process is told by its environment, and the command is not. */
const INNER_VARIABLES: readonly string[] = [NO_ORPHANS, DETACHED_VARIABLE];

/** Throws a CommandError as a shell would: 127 when there is no such command, 126 when it is there
 *  and cannot be run. */
export function checkCommand(file: string): void {
  if (Bun.which(file) !== null) return;
  if (file.includes("/") && existsSync(file))
    throw new CommandError(`${file} cannot be run: a folder, or not executable (chmod +x)`, 126);
  throw new CommandError(`there is no command ${file}`, 127);
}

/** Starts the second process, so that it is there when the lock is. What it is given to run then
 *  starts as soon as it is told of a question that was confirmed in time; one after the other.
 *  `end`: nothing more is to run. */
export function guardedStart(program: Program, context: CommandContext) {
  let second = new SecondProcess(program, context);
  const start = (run: Run): Running => {
    if (!second.isThere) second = new SecondProcess(program, context);
    return second.start(run);
  };
  return { start, end: () => second.end() };
}

/** A second process that is stopped holds up nobody for longer. */
const END_MS_MAX = 2_000;

class SecondProcess {
  readonly #child: ChildProcess;
  /** Of the command that runs. */
  #hear: (message: FromGuard) => void = () => undefined;

  constructor(program: Program, { selfCommand, machine, clock }: CommandContext) {
    const { name, isBound, command } = program;
    if (isBound) adoptOrphans();
    const [self = "", ...words] = selfCommand;
    const child = spawn(self, [...words, GUARD, name, ...command], {
      stdio: ["inherit", "inherit", "inherit", "ipc"],
      serialization: "advanced",
      env: {
        ...machine.environment,
        ...(isBound && { [NO_ORPHANS]: "1" }),
        ...(outlivesTerminal() && { [DETACHED_VARIABLE]: "1" }),
      },
    });
    this.#child = child;
    let last: FromGuard | null = null;
    child.on("message", (message: FromGuard) => {
      // What the command left is ended there by the end of that process.
      if (isLinux || message.type !== "ended") return this.#hear(message);
      last = message;
      child.disconnect();
    });
    child.on("exit", (_code, signal) => {
      // If it was killed the command died with it or does now, and what that had started.
      const exit = 128 + constants.signals[signal ?? "SIGKILL"];
      const killed = { type: "ended", began: true, exit, isLost: false, hasLeft: false } as const;
      void nothingLeft(clock, () => true).then(() => this.#hear(last ?? killed));
    });
  }

  get isThere(): boolean {
    return this.#child.connected;
  }

  start(run: Run): Running {
    const givenUp = Promise.withResolvers<void>();
    const ended = Promise.withResolvers<Ended>();
    this.#hear = (message) => {
      if (message.type === "ended") ended.resolve(message);
      else givenUp.resolve();
    };
    this.#send({ type: "begin", ...run });
    return {
      confirmed: (askedMs) => this.#send({ type: "confirmed", askedMs }),
      lost: () => this.#send({ type: "lost" }),
      pass: (signal) => this.#send({ type: "signal", signal }),
      givenUp: givenUp.promise,
      ended: ended.promise,
    };
  }

  /** It ends before this process does: a lock around both would take it for left running. */
  async end(): Promise<void> {
    if (!this.isThere) return;
    this.#child.disconnect();
    await once(this.#child, "exit", { signal: AbortSignal.timeout(END_MS_MAX) }).catch(() => null);
  }

  #send(message: ToGuard): void {
    if (this.isThere) this.#child.send(message, () => undefined);
  }
}

// ---------------------------------------------------------------------------------------------
// The second process.

/** A signal for the whole group has come to this process as well within this time. */
const GROUP_SIGNAL_MS = 20;
/** How often the dead are buried whom this process has adopted. */
const BURY_MS = 60_000;

/** `raft _guard NAME COMMAND...`, with a pipe from the process that started it. */
export async function guard(
  [name = "", ...command]: readonly string[],
  context: CommandContext,
): Promise<ExitCode> {
  if (process.send === undefined)
    throw new UsageError(`${context.executable} lock starts this for itself`, false);
  const isBound = context.machine.environment[NO_ORPHANS] !== undefined;
  const heard = new Set<EndingSignal>();
  context.takeSignals((signal) => void heard.add(signal));
  ignoreTerminal();
  let guarded: Guarded | null = null;
  const bury = (): void => {
    descendants(guarded?.pid);
    context.clock.after(BURY_MS, bury);
  };
  if (isBound) {
    outliveParent();
    adoptOrphans();
    bury();
  }
  const left = new Promise((resolve) => void process.on("disconnect", resolve));
  process.on("message", (message: ToGuard) => {
    if (message.type !== "begin") guarded?.hear(message);
    else guarded = new Guarded({ name, isBound, command }, message, context, heard);
  });
  if (process.connected) await left;
  // Whoever asked for the lock is gone.
  await (guarded as Guarded | null)?.abandon();
  return 0;
}

/** One command, from the wish to run it until nothing of it is left. */
class Guarded {
  readonly #program: Program;
  readonly #run: Run;
  readonly #context: CommandContext;
  /** Signals that came to this process too: then the command has them already. */
  readonly #heard: Set<EndingSignal>;
  readonly #tenure: Tenure;
  #child: ChildProcess | null = null;
  #isLost = false;
  #isKilled = false;
  #isOver = false;
  #cancelLook = (): void => {};

  constructor(program: Program, run: Run, context: CommandContext, heard: Set<EndingSignal>) {
    this.#program = program;
    this.#run = run;
    this.#context = context;
    this.#heard = heard;
    this.#tenure = new Tenure(run.periodMs);
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Ends it at once, if anybody may. */
  async abandon(): Promise<void> {
    if (!this.#program.isBound || this.#isOver) return;
    this.#kill();
    await nothingLeft(this.#context.clock, () => true);
  }

  hear(message: Exclude<ToGuard, { type: "begin" }>): void {
    if (this.#isOver) return;
    if (message.type === "confirmed") {
      this.#tenure.confirmed(message.askedMs);
      this.#look();
    } else if (this.#child === null) this.#tell({ began: false, exit: 0, hasLeft: false });
    else if (message.type === "signal") void this.#pass(message.signal, this.#child);
    else {
      this.#isLost = true;
      this.#kill();
    }
  }

  /** Does what is due, and looks again when something will be. */
  #look(): void {
    this.#cancelLook();
    for (;;) {
      const order = this.#tenure.next(sinceBootMs());
      if (order === null) break;
      if (order === "start") this.#start();
      else if (order === "SIGTERM") this.#terminate();
      else this.#kill();
    }
    const quietMs = this.#tenure.quietMs(sinceBootMs());
    if (quietMs !== null && !this.#isOver)
      this.#cancelLook = this.#context.clock.after(quietMs, () => this.#look());
  }

  #start(): void {
    const { command } = this.#program;
    const { environment, input } = this.#run;
    const given = Object.entries({ ...this.#context.machine.environment, ...environment });
    const env = Object.fromEntries(given.filter(([name]) => !INNER_VARIABLES.includes(name)));
    // Children begin with the usual signals: nohup makes them deaf to the terminal's end again.
    const [file = "", ...rest] = outlivesTerminal() ? ["nohup", ...command] : command;
    const stdin = input === null ? "inherit" : "pipe";
    const child = spawn(file, rest, { stdio: [stdin, "inherit", "inherit"], env });
    this.#child = child;
    // A command need not read its input.
    child.stdin?.on("error", () => undefined);
    child.stdin?.end(input);
    child.on("error", (error: NodeJS.ErrnoException) => {
      this.#context.terminal.say(`${file} cannot be run: ${error.message}`);
      this.#tell({ began: true, exit: error.code === "ENOENT" ? 127 : 126, hasLeft: false });
    });
    child.on("exit", (code, signal) => {
      void this.#ended(code ?? 128 + constants.signals[signal ?? "SIGKILL"]);
    });
  }

  #terminate(): void {
    this.#isLost = true;
    this.#send({ type: "given up" });
    this.#child?.kill("SIGTERM");
    // One that Ctrl-Z has stopped could not end.
    this.#child?.kill("SIGCONT");
  }

  #kill(): void {
    this.#cancelLook();
    this.#isKilled = true;
    this.#child?.kill("SIGKILL");
    for (const pid of descendants(this.#child?.pid)) signalTo(pid, "SIGKILL");
  }

  async #pass(signal: EndingSignal, child: ChildProcess): Promise<void> {
    await sleep(this.#context.clock, GROUP_SIGNAL_MS);
    if (!this.#heard.delete(signal)) child.kill(signal);
  }

  /** What a command leaves running ends with it: a shell that dies leaves its program. */
  async #ended(exit: number): Promise<void> {
    const left = this.#program.isBound && hasChildren() ? descendants() : [];
    if (left.length > 0) {
      for (const pid of left) signalTo(pid, "SIGTERM");
      this.#tenure.commandEnded();
      this.#look();
      await nothingLeft(this.#context.clock, () => this.#isKilled);
    }
    this.#tell({ began: true, exit, hasLeft: left.length > 0 });
  }

  #tell(end: Omit<Ended, "isLost">): void {
    this.#isOver = true;
    this.#cancelLook();
    this.#send({ type: "ended", isLost: this.#isLost, ...end });
  }

  #send(message: FromGuard): void {
    if (process.connected) process.send?.(message);
  }
}

// ---------------------------------------------------------------------------------------------
// What the system is asked. Only Linux hands orphans to whoever wants them and tells who descends
// from whom; elsewhere the runtime ends what it finds below it when the second process ends.

/** How soon it is looked again whether all have ended. */
const LEFT_MS = 20;
const isLinux = process.platform === "linux";
/** CLOCK_BOOTTIME of Linux, CLOCK_MONOTONIC of macOS: both count sleep. */
const CLOCK = isLinux ? 7 : 6;
const [PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER] = [1, 36];
const SIG_IGN = 1;
const WNOHANG = 1;

const timespec = new BigInt64Array(2);
let opened: ReturnType<typeof openLibc> | null = null;

function openLibc() {
  return dlopen(LIBC, {
    clock_gettime: { args: ["i32", "ptr"], returns: "i32" },
    signal: { args: ["i32", "usize"], returns: "usize" },
    waitpid: { args: ["i32", "ptr", "i32"], returns: "i32" },
  }).symbols;
}

/** Opened when it is first used: Windows has none of this, and still shows the help. */
function libc(): ReturnType<typeof openLibc> {
  return (opened ??= openLibc());
}

/** A clock that also counts the time in which the machine sleeps. */
export function sinceBootMs(): number {
  libc().clock_gettime(CLOCK, timespec);
  return Number(timespec[0]) * 1_000 + Number(timespec[1]) / 1e6;
}

function control(option: number, value: number): void {
  if (!isLinux) return;
  const prctl = { args: ["i32", "usize", "usize", "usize", "usize"], returns: "i32" } as const;
  dlopen(LIBC, { prctl }).symbols.prctl(option, value, 0, 0, 0);
}

/** Whatever below this process loses its parent gets this one. */
function adoptOrphans(): void {
  control(PR_SET_CHILD_SUBREAPER, 1);
}

/** Takes back what the runtime asked for: this process has to end the others first. */
function outliveParent(): void {
  control(PR_SET_PDEATHSIG, 0);
}

/** Ctrl-Z and Ctrl-\ are for the command, and it may be in the background. */
function ignoreTerminal(): void {
  const { SIGQUIT, SIGTSTP, SIGTTIN, SIGTTOU } = constants.signals;
  for (const signal of [SIGQUIT, SIGTSTP, SIGTTIN, SIGTTOU]) libc().signal(signal, SIG_IGN);
}

/** Whether anything lives below this process, which gets whatever loses its parent there. Soon
 *  told, for the next holder waits. The dead are buried, so nobody may wait for one elsewhere. */
function hasChildren(): boolean {
  if (!isLinux) return false;
  let pid: number;
  do pid = libc().waitpid(-1, null, WNOHANG);
  while (pid > 0);
  return pid === 0;
}

interface ProcessSeen {
  readonly pid: number;
  readonly parent: number;
  readonly isDead: boolean;
}

/** All that live below this process. The dead whom it has adopted are buried, all but `own`, whose
 *  end is waited for elsewhere. */
function descendants(own?: number): readonly number[] {
  if (!isLinux) return [];
  const seen = readdirSync("/proc").flatMap((name) => (/^\d+$/.test(name) ? lookAt(name) : []));
  const children = Map.groupBy(seen, ({ parent }) => parent);
  const found: number[] = [];
  const visit = (parent: number): void => {
    for (const { pid, isDead } of children.get(parent) ?? []) {
      if (!isDead) {
        found.push(pid);
        visit(pid);
      } else if (parent === process.pid && pid !== own) libc().waitpid(pid, null, WNOHANG);
    }
  };
  visit(process.pid);
  return found;
}

/** Nothing, when it has ended since. */
function lookAt(pid: string): readonly ProcessSeen[] {
  const [state, parent] = processStat(Number(pid)) ?? [];
  if (state === undefined) return [];
  return [{ pid: Number(pid), parent: Number(parent), isDead: state === "Z" || state === "X" }];
}

/** Resolves when nothing lives below this process any more. What was started while others were
 *  killed is found by the next look. */
async function nothingLeft(clock: Clock, isKilled: () => boolean): Promise<void> {
  for (let left = descendants(); left.length > 0; left = descendants()) {
    if (isKilled()) for (const pid of left) signalTo(pid, "SIGKILL");
    await sleep(clock, LEFT_MS);
  }
}

function signalTo(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It has ended, or runs as another user: then it is there at the next look.
  }
}

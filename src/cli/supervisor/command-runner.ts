/**
 * Runs the command of `raft lock`, `raft once` or `raft consume` through a watchdog process.
 *
 *     raft lock ── renews the lease, reports each confirmation ──> watchdog.ts ──> COMMAND
 *
 * If either process is killed, the other kills all descendants of the command. If both are killed,
 * Linux kills the command, but not its descendants. All of them stay in the caller's process group,
 * so the command has the terminal: Ctrl-C reaches it, and it can ask for a password.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { constants } from "node:os";
import { labeled } from "../../diagnostics/format.ts";
import { sleep } from "../../os/clock.ts";
import { isSuspended } from "../../os/file-system.ts";
import { type CommandContext, GUARD } from "../command.ts";
import {
  adoptOrphans,
  catchSignals,
  children,
  descendants,
  IS_LINUX,
  keepTerminalSettingsOnExit,
  type Launch,
  prepareLaunch,
  reapChildren,
  sendSignal,
  toByteString,
} from "./posix.ts";
import {
  type Ended,
  type FromWatchdog,
  KILL_INTERVAL_MS,
  type ToWatchdog,
  WATCHDOG_NAME,
} from "./watchdog.ts";

/** The longest wait for the watchdog to exit, in case it is suspended. */
const EXIT_TIMEOUT_MS = 2_000;
/** Without Linux's orphan adoption, this makes the runtime kill its descendants when it exits. */
const NO_ORPHANS = "BUN_FEATURE_FLAG_NO_ORPHANS";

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

/** A command that runs, or is about to. */
export interface Running {
  /** A majority has confirmed the question that was first sent at that time (`sinceBootMs`). */
  readonly confirmed: (askedMs: number) => void;
  /** Another may have the lock: it ends at once, or does not begin. */
  readonly lost: () => void;
  /**
   * Forwards a signal. If `isStop` is set, a command that has not started is canceled, and
   * background processes are terminated once the command has exited.
   */
  readonly pass: (signal: number, isStop: boolean) => void;
  /** Resolves when it got SIGTERM because of the lock: that must not be asked for any more. */
  readonly givenUp: Promise<void>;
  /** Resolves when nothing of it is left. */
  readonly ended: Promise<Ended>;
}

/** A signal that this process received. */
export interface ReceivedSignal {
  readonly number: number;
  /** Whether it would terminate a process that has no handler for it and was started like this
   *  one. */
  readonly isFatal: boolean;
}

/** Runs one program, any number of times in sequence. */
export class Guard {
  readonly #program: Program;
  readonly #context: CommandContext;
  readonly #launch: Launch;
  #watchdog: WatchdogProcess;

  /**
   * Records what this process inherited and starts the watchdog. Call it before opening a socket.
   *
   * @throws {CommandError} 127 if the command does not exist, 126 if it cannot be executed.
   */
  constructor(program: Program, context: CommandContext) {
    this.#program = program;
    this.#context = context;
    this.#launch = prepareLaunch(program.command);
    // The handler also replaces an inherited SIG_IGN, which would make the kernel discard the
    // watchdog's exit status.
    process.on("SIGCHLD", () => this.#watchdog.resume());
    if (program.isBound) adoptOrphans();
    this.#watchdog = new WatchdogProcess(program, this.#launch, context);
  }

  /** Passes all signals that can be forwarded to `handle`. They no longer end this process. */
  takeSignals(handle: (signal: ReceivedSignal) => void): void {
    const { SIGCONT, SIGURG, SIGWINCH } = constants.signals;
    const harmless = [SIGCONT, SIGURG, SIGWINCH, ...this.#launch.ignoredSignals];
    this.#context.takeSignals(() => {});
    catchSignals((number) => handle({ number, isFatal: !harmless.includes(number) }));
  }

  /** Starts the command as soon as `Running.confirmed` reports a lease that is recent enough. */
  start({ periodMs, environment, input }: Run): Running {
    if (!this.#watchdog.isConnected)
      this.#watchdog = new WatchdogProcess(this.#program, this.#launch, this.#context);
    const added = Object.entries(environment).map(([name, value]) => `${name}=${value}`);
    const inherited = this.#launch.environment.filter(
      (entry) => !Object.hasOwn(environment, entry.split("=", 1)[0] ?? ""),
    );
    const launch = { ...this.#launch, environment: [...inherited, ...added.map(toByteString)] };
    return this.#watchdog.start({ type: "begin", launch, input, periodMs });
  }

  /** Waits for the watchdog to exit, so that an outer lock does not take it for background work. */
  close(): Promise<void> {
    keepTerminalSettingsOnExit();
    return this.#watchdog.close();
  }
}

class WatchdogProcess {
  readonly #program: Program;
  readonly #context: CommandContext;
  /** Children that the shell created before it executed raft, for example the reader in
   *  `raft lock ... > >(tee log)`. */
  readonly #unrelatedChildren: readonly number[];
  readonly #child: ChildProcess;
  /** Messages that wait until the watchdog is ready; null from then on. */
  #queue: ToWatchdog[] | null = [];
  #run: { readonly giveUp: () => void; readonly end: (ended: Ended) => void } | null = null;
  /** An outcome that only counts once the watchdog has exited. */
  #deferredOutcome: Ended | null = null;

  constructor(program: Program, { descriptors }: Launch, context: CommandContext) {
    this.#program = program;
    this.#context = context;
    this.#unrelatedChildren = reapChildren().hasChildren ? children() : [];
    const sources = new Set(descriptors.map(({ source }) => source));
    // Each descriptor keeps its number, and the IPC channel takes the first free one.
    const stdio = Array.from(
      { length: Math.max(2, ...sources) + 2 },
      (_, fd): number | "ignore" | "ipc" => (sources.has(fd) ? fd : "ignore"),
    );
    stdio[stdio.indexOf("ignore", 3)] = "ipc";
    // The user's BUN_* variables are meant for the command and must not change the watchdog.
    const variables = Object.entries(context.machine.environment);
    const env = Object.fromEntries(variables.filter(([name]) => !name.startsWith("BUN_")));
    if (program.isBound && !IS_LINUX) env[NO_ORPHANS] = "1";
    const [self = "", ...words] = context.selfCommand;
    // The arguments omit the lock's name. Otherwise `pkill -f NAME` would signal both processes,
    // which looks like a signal to the group and is not forwarded.
    this.#child = spawn(self, [...words, GUARD], {
      argv0: WATCHDOG_NAME,
      stdio,
      serialization: "advanced",
      env,
    });
    this.#child.on("message", (message: FromWatchdog) => this.#handleMessage(message));
    this.#child.on("error", (error) => void this.#handleExit(error.message));
    this.#child.on("exit", (code, signal) => void this.#handleExit(signal ?? `exit code ${code}`));
  }

  get isConnected(): boolean {
    return this.#child.connected;
  }

  start(begin: ToWatchdog): Running {
    const givenUp = Promise.withResolvers<void>();
    const ended = Promise.withResolvers<Ended>();
    this.#run = { giveUp: givenUp.resolve, end: ended.resolve };
    this.#send(begin);
    return {
      confirmed: (askedMs) => this.#send({ type: "confirmed", askedMs }),
      lost: () => this.#send({ type: "lost" }),
      pass: (signal, isStop) => this.#send({ type: "signal", signal, isStop }),
      givenUp: givenUp.promise,
      ended: ended.promise,
    };
  }

  /** Undoes a SIGSTOP, because a stopped watchdog would let the command outlive its lease. */
  resume(): void {
    const { pid } = this.#child;
    if (pid !== undefined && this.isConnected && isSuspended(pid)) this.#child.kill("SIGCONT");
  }

  async close(): Promise<void> {
    if (!this.isConnected) return;
    this.#child.disconnect();
    const signal = AbortSignal.timeout(EXIT_TIMEOUT_MS);
    await once(this.#child, "exit", { signal }).catch(() => null);
  }

  #send(message: ToWatchdog): void {
    if (this.#queue !== null) this.#queue.push(message);
    else if (this.isConnected) this.#child.send(message, () => undefined);
  }

  #handleMessage(message: FromWatchdog): void {
    const { name, command } = this.#program;
    const { terminal } = this.#context;
    switch (message.type) {
      case "ready": {
        const queued = this.#queue ?? [];
        this.#queue = null;
        return queued.forEach((one) => this.#send(one));
      }
      case "given up":
        return this.#run?.giveUp();
      case "background running":
        return terminal.say(
          labeled(
            "note",
            `the command "${command[0]}" has exited, but its background processes are still running (PID ${message.pids.join(", ")})\nThe lock "${name}" is held until they exit.`,
          ),
        );
      case "background terminated":
        return terminal.say(
          labeled(
            "warning",
            `the command "${command[0]}" failed, so its background processes are being terminated`,
          ),
        );
      case "ended":
        if (IS_LINUX) return this.#endRun(message);
        // On other systems, background processes only die when the watchdog exits.
        this.#deferredOutcome = message;
        return this.#child.disconnect();
    }
  }

  async #handleExit(cause: string): Promise<void> {
    if (this.#run === null) return;
    if (this.#deferredOutcome !== null) return this.#endRun(this.#deferredOutcome);
    const failure = `the watchdog process that supervises the command exited unexpectedly (${cause})`;
    if (this.#queue !== null)
      return this.#endRun({ began: false, exit: 125, isLost: false, error: failure });
    // This process has adopted whatever the watchdog left behind.
    for (let left = this.#adopted(); left.length > 0; left = this.#adopted()) {
      for (const pid of left) sendSignal(pid, constants.signals.SIGKILL);
      await sleep(this.#context.clock, KILL_INTERVAL_MS);
    }
    this.#context.terminal.say(labeled("warning", failure));
    this.#endRun({ began: true, exit: 125, isLost: true, error: null });
  }

  #adopted(): readonly number[] {
    return reapChildren().hasChildren ? descendants(this.#unrelatedChildren) : [];
  }

  #endRun(outcome: Ended): void {
    this.#run?.end(outcome);
    this.#run = null;
  }
}

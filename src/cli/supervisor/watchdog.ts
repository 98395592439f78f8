/**
 * The watchdog process of `raft lock`, `raft once` and `raft consume`. It starts the command and
 * enforces the lease deadlines by itself, so the command stops in time even if the process that
 * renews the lease is suspended or killed. command-runner.ts is the other end of its IPC channel.
 *
 * Nothing that can block may run here. The watchdog's own standard streams are /dev/null, it never
 * writes to the command's descriptors, and it leaves all messages for the user to its parent.
 */

import { constants } from "node:os";
import type { Clock } from "../../os/clock.ts";
import type { CommandContext } from "../command.ts";
import { type ExitCode, UsageError } from "../exit-codes.ts";
import { Tenure } from "./lease-deadlines.ts";
import {
  adoptOrphans,
  catchSignals,
  children,
  descendants,
  ignoreSignals,
  isInOwnProcessGroup,
  killWhenThisProcessDies,
  type Launch,
  reapChildren,
  sendSignal,
  setProcessName,
  sinceBootMs,
  spawnCommand,
} from "./posix.ts";

/** The process name. It does not contain "raft", so that `pkill -9 raft` spares the watchdog. */
export const WATCHDOG_NAME = "lock-watchdog";

/** A signal that was sent to the whole process group reaches the watchdog within this time. */
const GROUP_SIGNAL_DELAY_MS = 20;
/** The interval at which SIGKILL is repeated, for processes that were forked in the meantime. */
export const KILL_INTERVAL_MS = 20;
/** The time after the command has exited at which its background processes are reported. */
const BACKGROUND_NOTICE_DELAY_MS = 2_000;

/** A request to run a command as soon as its lease is confirmed. */
interface Begin {
  readonly type: "begin";
  readonly launch: Launch;
  /** The command's standard input; null if it is inherited. */
  readonly input: Uint8Array | null;
  /** The lease's TTL; Infinity if the command runs without a lease and is never stopped. */
  readonly periodMs: number;
}

/** How a run ended. */
export interface Ended {
  /** False if the command was never started. */
  readonly began: boolean;
  /** The exit code as a shell reports it: 128 + N for signal N. */
  readonly exit: number;
  /** Whether the lease or the watchdog was lost, so that `exit` is not the command's own result. */
  readonly isLost: boolean;
  /** Why the command could not be started, in which case `exit` is 125 to 127; otherwise null. */
  readonly error: string | null;
}

/** A message to the watchdog. See `Running` in command-runner.ts. */
export type ToWatchdog =
  | Begin
  | { readonly type: "confirmed"; readonly askedMs: number }
  | { readonly type: "lost" }
  | { readonly type: "signal"; readonly signal: number; readonly isStop: boolean };

/** A message from the watchdog. */
export type FromWatchdog =
  | { readonly type: "ready" | "given up" | "background terminated" }
  | { readonly type: "background running"; readonly pids: readonly number[] }
  | ({ readonly type: "ended" } & Ended);

/** Runs the watchdog until its parent disconnects and no process under a lease is left. */
export async function runWatchdog(context: CommandContext): Promise<ExitCode> {
  const { executable, clock } = context;
  if (process.send === undefined)
    throw new UsageError(
      `the watchdog is an internal process of "${executable} lock" and cannot be run directly`,
      false,
    );
  setProcessName(WATCHDOG_NAME);
  const { SIGTSTP, SIGTTIN, SIGTTOU } = constants.signals;
  ignoreSignals([SIGTSTP, SIGTTIN, SIGTTOU]);
  context.takeSignals(() => {});
  const received = new Set<number>();
  catchSignals((signal) => void received.add(signal));

  let run: SupervisedRun | undefined;
  process.on("SIGCHLD", () => run?.reap());
  process.on("message", (message: ToWatchdog) => {
    if (message.type === "begin") run = new SupervisedRun(message, clock, received);
    else run?.handleMessage(message);
  });
  const disconnected = new Promise((resolve) => void process.on("disconnect", resolve));
  send({ type: "ready" });
  if (process.connected) await disconnected;
  await run?.abandon();
  return 0;
}

function send(message: FromWatchdog): void {
  if (process.connected) process.send?.(message, () => undefined);
}

/**
 * One run of a command. Under a lease, the run lasts until all of the command's descendants have
 * exited. They may finish their work if the command succeeded; otherwise they are terminated.
 */
class SupervisedRun {
  readonly #request: Begin;
  readonly #hasLease: boolean;
  readonly #clock: Clock;
  /** The signals that the watchdog has received itself since the command started. */
  readonly #receivedSignals: Set<number>;
  readonly #tenure: Tenure;
  readonly #finished = Promise.withResolvers<void>();
  /** Signals that arrived before the command started. */
  readonly #earlySignals: number[] = [];
  #pid: number | null = null;
  /** The command's exit code, once it has been reaped. */
  #exit: number | null = null;
  #isLost = false;
  #isStopping = false;
  #areDescendantsTerminated = false;
  #isOver = false;
  #cancelTimer = (): void => {};

  constructor(request: Begin, clock: Clock, receivedSignals: Set<number>) {
    this.#request = request;
    this.#hasLease = request.periodMs !== Infinity;
    this.#clock = clock;
    this.#receivedSignals = receivedSignals;
    this.#tenure = new Tenure(request.periodMs);
  }

  handleMessage(message: Exclude<ToWatchdog, Begin>): void {
    if (this.#isOver) return;
    if (message.type === "confirmed") {
      this.#tenure.confirmed(message.askedMs);
      this.#checkDeadlines();
    } else if (message.type === "signal") this.#handleSignal(message.signal, message.isStop);
    else if (this.#pid === null) this.#finish({ began: false, exit: 0, error: null });
    else {
      this.#isLost = true;
      this.#kill();
    }
  }

  /** Kills everything that runs under the lease, because nothing renews it any longer. */
  async abandon(): Promise<void> {
    if (!this.#hasLease) return;
    this.handleMessage({ type: "lost" });
    await this.#finished.promise;
  }

  /** Reaps exited children, and finishes the run if it has nothing more to wait for. */
  reap(): void {
    if (this.#pid === null || this.#isOver) return;
    const { exits, hasChildren } = reapChildren();
    const wasRunning = this.#exit === null;
    const exit = (this.#exit ??= exits.get(this.#pid) ?? null);
    if (exit === null) return;
    if (!hasChildren) this.#finish({ began: true, exit, error: null });
    else if (wasRunning) this.#handleBackgroundProcesses(exit);
  }

  #handleBackgroundProcesses(exit: number): void {
    if (this.#isStopping || this.#isLost) this.#terminateDescendants();
    else if (exit !== 0) {
      this.#terminateDescendants();
      send({ type: "background terminated" });
    } else {
      this.#clock.after(BACKGROUND_NOTICE_DELAY_MS, () => {
        if (!this.#isOver) send({ type: "background running", pids: children() });
      });
    }
  }

  #handleSignal(signal: number, isStop: boolean): void {
    this.#isStopping ||= isStop;
    if (this.#pid === null) {
      if (isStop) this.#finish({ began: false, exit: 0, error: null });
      else this.#earlySignals.push(signal);
    } else if (isStop && this.#exit !== null) this.#terminateDescendants();
    else this.#clock.after(GROUP_SIGNAL_DELAY_MS, () => this.#forward(signal));
  }

  /** Forwards a signal, except to processes that already got it as members of the group. */
  #forward(signal: number): void {
    if (this.#isOver || this.#pid === null) return;
    const wasSentToGroup = this.#receivedSignals.delete(signal);
    for (const pid of this.#exit === null ? [this.#pid] : children()) {
      if (!wasSentToGroup || !isInOwnProcessGroup(pid)) sendSignal(pid, signal);
    }
  }

  /** Does what is due, and sets the timer for the next deadline. */
  #checkDeadlines(): void {
    this.#cancelTimer();
    while (!this.#isOver) {
      const action = this.#tenure.next(sinceBootMs());
      if (action === null) break;
      if (action === "start") this.#start();
      else if (action === "SIGTERM") this.#giveUpLease();
      else this.#kill();
    }
    const delayMs = this.#tenure.quietMs(sinceBootMs());
    if (delayMs !== null && !this.#isOver)
      this.#cancelTimer = this.#clock.after(delayMs, () => this.#checkDeadlines());
  }

  #start(): void {
    if (this.#hasLease) adoptOrphans();
    this.#receivedSignals.clear();
    const spawned = spawnCommand(this.#request.launch, this.#request.input);
    if ("error" in spawned) return this.#finish({ began: false, ...spawned });
    this.#pid = spawned.pid;
    if (this.#hasLease) killWhenThisProcessDies(spawned.pid);
    for (const signal of this.#earlySignals) sendSignal(spawned.pid, signal);
  }

  #giveUpLease(): void {
    this.#isLost = true;
    if (this.#exit !== null) this.#terminateDescendants();
    else if (this.#pid !== null) terminate(this.#pid);
    send({ type: "given up" });
  }

  /** Sends SIGTERM to what the command left behind. SIGKILL follows before the lease can expire. */
  #terminateDescendants(): void {
    if (this.#areDescendantsTerminated) return;
    this.#areDescendantsTerminated = true;
    for (const pid of descendants()) terminate(pid);
    this.#tenure.commandEnded();
  }

  #kill(): void {
    if (this.#isOver) return;
    const { SIGKILL } = constants.signals;
    if (this.#pid !== null && this.#exit === null) sendSignal(this.#pid, SIGKILL);
    for (const pid of descendants()) sendSignal(pid, SIGKILL);
    this.#clock.after(KILL_INTERVAL_MS, () => this.#kill());
  }

  #finish(outcome: Omit<Ended, "isLost">): void {
    this.#isOver = true;
    this.#cancelTimer();
    send({ type: "ended", isLost: this.#isLost, ...outcome });
    this.#finished.resolve();
  }
}

function terminate(pid: number): void {
  sendSignal(pid, constants.signals.SIGTERM);
  // A process that Ctrl-Z has suspended cannot handle SIGTERM.
  sendSignal(pid, constants.signals.SIGCONT);
}

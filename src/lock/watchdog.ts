/**
 * The watchdog process of `raft lock`. It starts the command and enforces the lease deadlines by
 * itself, so the command stops in time even if the process that renews the lease is suspended or
 * killed. command-runner.ts is the other end of its IPC channel.
 *
 * Nothing may block here without a time limit. The watchdog's own standard streams are /dev/null,
 * it never writes to the command's descriptors, and it leaves all messages to its parent.
 */

import { constants } from "node:os";
import { LeaseDeadlines } from "../client/lock/lease-deadlines.ts";
import type { Clock } from "../base/os/clock.ts";
import { sinceBootMs } from "../base/os/posix/boot-clock.ts";
import { IS_LINUX } from "../base/os/posix/libc.ts";
import { ProcessTracker } from "../base/os/posix/process-tracker.ts";
import { adoptOrphans, reapChildren, setProcessName } from "../base/os/posix/process-tree.ts";
import {
  catchSignals,
  ignoreSignals,
  isInOwnProcessGroup,
  sendSignal,
} from "../base/os/posix/signals.ts";
import { killWhenThisProcessDies, spawnCommand } from "../base/os/posix/spawn.ts";
import { isIgnoringSignal } from "../base/os/process.ts";
import { killProcesses } from "./kill.ts";
import type { KillCause, RunResult } from "./types.ts";
import {
  type MessageFromWatchdog,
  type MessageToWatchdog,
  type RunMessage,
  STOP_SIGNALS,
  WATCHDOG_NAME,
} from "./watchdog-protocol.ts";

const { SIGCONT, SIGTERM } = constants.signals;

/**
 * The delay before a signal is forwarded. If the signal was sent to the whole process group, the
 * watchdog receives its own copy within this time and does not deliver the signal twice.
 */
const GROUP_SIGNAL_DELAY_MS = 20;
/** The time after the command has exited at which its background processes are reported. */
const BACKGROUND_NOTICE_DELAY_MS = 2_000;
/** The interval at which the command's processes are listed, on systems other than Linux. */
const TRACK_INTERVAL_MS = 1_000;

/**
 * Runs the watchdog until its parent disconnects and no process under a lease is left. This process
 * must have been started by `CommandRunner`, which provides the IPC channel.
 */
export async function runWatchdog(clock: Clock): Promise<void> {
  setProcessName(WATCHDOG_NAME);
  const { SIGTSTP, SIGTTIN, SIGTTOU } = constants.signals;
  ignoreSignals([SIGTSTP, SIGTTIN, SIGTTOU]);
  const receivedSignals = new Set<number>();
  let run: SupervisedRun | undefined;
  catchSignals((signal) => {
    receivedSignals.add(signal);
    run?.handleGroupSignal(signal);
  });
  process.on("SIGCHLD", () => run?.reap());
  process.on("message", (message: MessageToWatchdog) => {
    if (message.type === "run") run = new SupervisedRun(message, clock, receivedSignals);
    else run?.handleMessage(message);
  });
  await serveUntilDisconnected();
  await run?.abandon();
}

/**
 * Takes the place of {@link runWatchdog} if the parent is another build. It runs nothing, and fails
 * each request with `startError`, which the parent prints. Parents of every release understand
 * this one exchange, so it must not change.
 */
export async function refuseCommands(startError: string): Promise<void> {
  process.on("message", (message: object) => {
    if ("launch" in message)
      send({ type: "finished", wasStarted: false, exitCode: 125, isLost: false, startError });
  });
  await serveUntilDisconnected();
}

async function serveUntilDisconnected(): Promise<void> {
  const disconnected = new Promise((resolve) => void process.on("disconnect", resolve));
  send({ type: "ready" });
  if (process.connected) await disconnected;
}

function send(message: MessageFromWatchdog): void {
  if (process.connected) process.send?.(message, () => undefined);
}

/**
 * One run of a command. The run lasts until all of the command's descendants have exited.
 * What happens to the descendants that outlive the command depends on why it has ended:
 *
 *     the command succeeded     they may finish their work
 *     raft got a stop signal    SIGTERM, and they may take as long as they need to shut down
 *     the command failed        SIGTERM, and SIGKILL as if no further renewal were confirmed
 *
 * The lease deadlines apply in each case.
 */
class SupervisedRun {
  readonly #request: RunMessage;
  readonly #clock: Clock;
  /** The signals that the watchdog has received itself since the command started. */
  readonly #receivedSignals: Set<number>;
  readonly #deadlines: LeaseDeadlines;
  readonly #processes: ProcessTracker;
  readonly #finished = Promise.withResolvers<void>();
  /** Signals that arrived before the command started. */
  readonly #earlySignals: number[] = [];
  /** The process ID of the command, or null before the command has started. */
  #pid: number | null = null;
  /** The command's exit code, once it has been reaped. */
  #exitCode: number | null = null;
  #isLost = false;
  /** Whether a signal has asked `raft lock` to stop. */
  #isStopping = false;
  /** Whether the parent has reported such a signal. The watchdog's own copy can arrive earlier. */
  #isStopReported = false;
  /** Whether the command has exited, and each process that it leaves behind must be terminated. */
  #terminatesOrphans = false;
  /**
   * The processes that have been asked to stop, by the watchdog or by a signal to their group. They
   * and their children get no further SIGTERM, because it can interrupt a shutdown that has begun.
   */
  readonly #stoppingPids = new Set<number>();
  #isKilling = false;
  /**
   * The reason for the SIGKILL to report when the run finishes. Null if there was none, or it
   * failed.
   */
  #killCause: KillCause | null = null;
  #isFinished = false;
  #cancelTimer = (): void => {};

  constructor(request: RunMessage, clock: Clock, receivedSignals: Set<number>) {
    this.#request = request;
    this.#clock = clock;
    this.#receivedSignals = receivedSignals;
    this.#deadlines = new LeaseDeadlines(request.ttlMs);
    this.#processes = new ProcessTracker(request.marker, () =>
      // A listing that is in progress must not delay the kill.
      this.#isKilling ? Infinity : this.#deadlines.timeUntilKillMs(sinceBootMs()),
    );
  }

  handleMessage(message: Exclude<MessageToWatchdog, RunMessage>): void {
    if (this.#isFinished) return;
    if (message.type === "renewed") {
      this.#deadlines.recordRenewal(message.sentMs);
      this.#checkDeadlines();
    } else if (message.type === "signal") this.#handleSignal(message.signal, message.isStop);
    else if (this.#pid === null) this.#finish({ wasStarted: false, exitCode: 0, startError: null });
    else {
      this.#isLost = true;
      void this.#kill("lock lost");
    }
  }

  /** Handles a signal that the watchdog has received itself, as all of its process group have. */
  handleGroupSignal(signal: number): void {
    const isStop =
      STOP_SIGNALS.includes(signal) && !this.#request.launch.ignoredSignals.includes(signal);
    if (!isStop || this.#pid === null || this.#isFinished) return;
    this.#isStopping = true;
    // Only Linux tells which signals a process ignores, and a shell's background jobs ignore these.
    if (!IS_LINUX && signal !== SIGTERM) return;
    for (const pid of this.#processes.listAll()) {
      if (isInOwnProcessGroup(pid) && !isIgnoringSignal(pid, signal)) this.#stoppingPids.add(pid);
    }
  }

  /** Kills all processes under the lease, because the process that renewed the lease is gone. */
  async abandon(): Promise<void> {
    this.handleMessage({ type: "lease lost" });
    await this.#finished.promise;
  }

  /** Handles SIGCHLD. */
  reap(): void {
    // Each listing by ps(1) causes a SIGCHLD too, which must not lead to another listing.
    if (IS_LINUX || this.#exitCode === null) this.#checkProcesses();
  }

  /**
   * Reaps exited children, and finishes the run if the command and all other processes are gone.
   */
  #checkProcesses(): void {
    if (this.#pid === null || this.#isFinished) return;
    const { exits, hasChildren } = reapChildren();
    const wasRunning = this.#exitCode === null;
    const exitCode = (this.#exitCode ??= exits.get(this.#pid) ?? null);
    if (exitCode === null) return;
    const hasProcesses = IS_LINUX ? hasChildren : this.#processes.listAll().length > 0;
    if (!hasProcesses) this.#finish({ wasStarted: true, exitCode, startError: null });
    // A signal to the process group may have ended the command, so wait for the watchdog's copy.
    else if (wasRunning)
      this.#clock.after(GROUP_SIGNAL_DELAY_MS, () => this.#handleBackgroundProcesses(exitCode));
    else if (this.#terminatesOrphans) this.#terminateDescendants();
  }

  #handleBackgroundProcesses(exitCode: number): void {
    if (this.#isFinished) return;
    if (this.#isLost) return this.#terminateDescendants();
    if (exitCode !== 0 && !this.#isStopping) {
      this.#terminateDescendants();
      this.#deadlines.markStopping();
      return send({ type: "background terminated" });
    }
    if (this.#isStopping) this.#terminateDescendants();
    this.#clock.after(BACKGROUND_NOTICE_DELAY_MS, () => {
      if (!this.#isFinished)
        send({ type: "background running", pids: this.#processes.listRoots() });
    });
  }

  #handleSignal(signal: number, isStop: boolean): void {
    const isFirstStop = isStop && !this.#isStopReported;
    this.#isStopReported ||= isStop;
    this.#isStopping ||= isStop;
    if (this.#pid !== null)
      this.#clock.after(GROUP_SIGNAL_DELAY_MS, () => this.#forward(signal, isFirstStop));
    else if (isStop) this.#finish({ wasStarted: false, exitCode: 0, startError: null });
    else this.#earlySignals.push(signal);
  }

  /**
   * Forwards a signal to the command, or to its orphans once it has exited. Omits processes that
   * already got the signal as members of the group.
   */
  #forward(signal: number, isFirstStop: boolean): void {
    if (this.#isFinished || this.#pid === null) return;
    const wasSentToGroup = this.#receivedSignals.delete(signal);
    if (isFirstStop && this.#exitCode !== null) return this.#terminateDescendants();
    this.#track();
    for (const pid of this.#exitCode === null ? [this.#pid] : this.#processes.listRoots()) {
      if (!wasSentToGroup || !isInOwnProcessGroup(pid)) sendSignal(pid, signal);
    }
  }

  /** Performs the actions that the lease deadlines require, and schedules the next check. */
  #checkDeadlines(): void {
    this.#cancelTimer();
    while (!this.#isFinished) {
      const action = this.#deadlines.takeAction(sinceBootMs());
      if (action === null) break;
      if (action === "start") this.#start();
      else if (action === "terminate") this.#handleLeaseExpiring();
      else void this.#kill("deadline");
    }
    const delayMs = this.#deadlines.nextCheckDelayMs(sinceBootMs());
    if (delayMs !== null && !this.#isFinished)
      this.#cancelTimer = this.#clock.after(delayMs, () => this.#checkDeadlines());
  }

  #start(): void {
    adoptOrphans();
    this.#receivedSignals.clear();
    const spawned = spawnCommand(this.#request.launch);
    if ("error" in spawned)
      return this.#finish({
        wasStarted: false,
        exitCode: spawned.exitCode,
        startError: spawned.error,
      });
    this.#pid = spawned.pid;
    killWhenThisProcessDies(spawned.pid);
    for (const signal of this.#earlySignals) sendSignal(spawned.pid, signal);
    this.#processes.addCommand(spawned.pid);
    if (!IS_LINUX) this.#poll();
  }

  /** Follows the processes on a system that reports neither their start nor the exit of orphans. */
  #poll(): void {
    if (this.#isFinished) return;
    this.#track();
    if (this.#exitCode !== null) this.#checkProcesses();
    this.#clock.after(TRACK_INTERVAL_MS, () => this.#poll());
  }

  /**
   * Records the command's current processes. Call it before a signal that can make them orphans.
   */
  #track(): void {
    if (IS_LINUX) return;
    this.#processes.listAll();
    send({ type: "tracked", processes: this.#processes.known });
  }

  /** Asks the command to stop, because its lease has not been renewed in time. */
  #handleLeaseExpiring(): void {
    this.#isLost = true;
    // SIGKILL follows, so also warn the processes that have outlived an earlier signal.
    this.#stoppingPids.clear();
    this.#track();
    if (this.#exitCode !== null) this.#terminateDescendants();
    else if (this.#pid !== null) terminate(this.#pid);
    send({ type: "lease expiring" });
  }

  /**
   * Sends SIGTERM to the descendants that have not been asked to stop. This is repeated, because a
   * process that is stopping can still start another one and leave it behind.
   */
  #terminateDescendants(): void {
    this.#terminatesOrphans = true;
    for (const pid of this.#processes.listAll([...this.#stoppingPids])) {
      this.#stoppingPids.add(pid);
      terminate(pid);
    }
  }

  /**
   * Kills the command and its descendants. If that fails, the run goes on for as long as the lease
   * is held, because the lock then still keeps the next holder from starting beside them.
   */
  async #kill(cause: KillCause): Promise<void> {
    if (this.#isKilling) return;
    this.#isKilling = true;
    this.#killCause = cause;
    this.#processes.suspendKnown();
    for (let isFirst = true; ; isFirst = false) {
      const pids = await killProcesses(() => this.#listRemaining(), this.#clock);
      if (pids === null) return;
      this.#killCause = null;
      if (isFirst || this.#isLost) send({ type: "kill failed", pids, isLost: this.#isLost });
      if (this.#isLost)
        return this.#finish({
          wasStarted: true,
          exitCode: 125,
          isStillRunning: true,
          startError: null,
        });
    }
  }

  /** Returns the IDs of the processes under the lease, or null once the run has finished. */
  #listRemaining(): readonly number[] | null {
    if (this.#exitCode !== null) this.#checkProcesses();
    if (this.#isFinished || this.#pid === null) return null;
    const command = this.#exitCode === null ? [this.#pid] : [];
    return [...new Set([...command, ...this.#processes.listAll()])];
  }

  #finish(result: Omit<RunResult, "isLost">): void {
    this.#isFinished = true;
    this.#cancelTimer();
    if (this.#killCause !== null) send({ type: "killed", cause: this.#killCause });
    send({ type: "finished", isLost: this.#isLost, ...result });
    this.#finished.resolve();
  }
}

/** Sends SIGTERM to a process, and resumes the process if it is suspended. */
function terminate(pid: number): void {
  sendSignal(pid, SIGTERM);
  // A process that Ctrl-Z has suspended cannot handle SIGTERM.
  sendSignal(pid, SIGCONT);
}

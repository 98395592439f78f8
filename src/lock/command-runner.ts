/**
 * Runs the command of `raft lock` through a watchdog process.
 *
 *     raft lock ── renews the lease, reports each confirmation ──> watchdog.ts ──> COMMAND
 *
 * If either process is killed, the other kills all descendants of the command. If both are killed,
 * Linux kills the command, but not its descendants. All of them stay in the caller's process group,
 * so the command has the terminal: Ctrl-C reaches it, and it can ask for a password.
 */

import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { constants } from "node:os";
import type { Clock } from "../base/os/clock.ts";
import { systemEntropy } from "../base/os/entropy.ts";
import { type Launch, prepareLaunch, toByteString } from "../base/os/posix/launch.ts";
import { IS_LINUX } from "../base/os/posix/libc.ts";
import { ProcessTracker } from "../base/os/posix/process-tracker.ts";
import { adoptOrphans, listChildren, reapChildren } from "../base/os/posix/process-tree.ts";
import { catchSignals } from "../base/os/posix/signals.ts";
import { keepTerminalSettingsOnExit } from "../base/os/posix/spawn.ts";
import { isSuspended } from "../base/os/process.ts";
import { type OwnProgram, spawnSameBuild } from "../base/os/same-build.ts";
import { killProcesses } from "./kill.ts";
import type {
  ProcessEvent,
  ReceivedSignal,
  RunningCommand,
  RunOptions,
  RunResult,
} from "./types.ts";
import {
  type MessageFromWatchdog,
  type MessageToWatchdog,
  type RunMessage,
  WATCHDOG_ARGUMENT,
  WATCHDOG_NAME,
} from "./watchdog-protocol.ts";

/** The longest wait for the watchdog to exit, in case it is suspended. */
const EXIT_TIMEOUT_MS = 2_000;

/** The program that a {@link CommandRunner} runs. */
export interface Program {
  /** The program's name and arguments. They must be the last arguments of this process. */
  readonly argv: readonly string[];
}

/** The facilities that a {@link CommandRunner} needs from its caller. */
export interface RunnerDependencies extends OwnProgram {
  readonly clock: Clock;
  /** The environment variables of this process. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Receives reports about background processes and about the watchdog. */
  readonly onEvent: (event: ProcessEvent) => void;
}

/** Runs one program, any number of times in sequence. */
export class CommandRunner {
  readonly #dependencies: RunnerDependencies;
  readonly #launch: Launch;
  #watchdog: WatchdogProcess;

  /**
   * Records the state that this process inherited, and starts the watchdog. Create the runner
   * before this process opens a socket, which the command would otherwise inherit.
   *
   * @throws {ExecutableLookupError} If the command does not exist or cannot be executed.
   */
  constructor(program: Program, dependencies: RunnerDependencies) {
    this.#dependencies = dependencies;
    this.#launch = prepareLaunch(program.argv);
    // Resume the watchdog if it is suspended. This handler also replaces an inherited SIG_IGN,
    // which would make the kernel discard the watchdog's exit status.
    process.on("SIGCHLD", () => this.#watchdog.resume());
    adoptOrphans();
    this.#watchdog = new WatchdogProcess(this.#launch, dependencies);
  }

  /** Passes all signals that can be forwarded to `handle`. They no longer end this process. */
  catchSignals(handle: (signal: ReceivedSignal) => void): void {
    const { SIGCONT, SIGURG, SIGWINCH } = constants.signals;
    const nonFatalSignals = [SIGCONT, SIGURG, SIGWINCH, ...this.#launch.ignoredSignals];
    catchSignals((number) => handle({ number, isFatal: !nonFatalSignals.includes(number) }));
  }

  /** Starts the command as soon as its handle receives a renewal that is recent enough. */
  start({ ttlMs, environment }: RunOptions): RunningCommand {
    if (!this.#watchdog.isConnected)
      this.#watchdog = new WatchdogProcess(this.#launch, this.#dependencies);
    const added = Object.entries(environment).map(([name, value]) => `${name}=${value}`);
    // The name is unique, so that a nested lock adds its marker instead of replacing this one.
    const marker = `LOCK_WATCHDOG_${systemEntropy(16).toHex()}=1`;
    if (!IS_LINUX) added.push(marker);
    const inherited = this.#launch.environment.filter(
      (entry) => !Object.hasOwn(environment, entry.split("=", 1)[0] ?? ""),
    );
    const launch = { ...this.#launch, environment: [...inherited, ...added.map(toByteString)] };
    return this.#watchdog.start({ type: "run", launch, ttlMs, marker });
  }

  /** Waits for the watchdog to exit, so that an enclosing lock sees no background process. */
  close(): Promise<void> {
    keepTerminalSettingsOnExit();
    return this.#watchdog.close();
  }
}

/** Starts one watchdog process, exchanges messages with it, and cleans up if it dies. */
class WatchdogProcess {
  readonly #dependencies: RunnerDependencies;
  /**
   * Children that the shell created before it executed raft, for example the reader in `raft lock
   * ... > >(tee log)`.
   */
  readonly #unrelatedChildren: readonly number[];
  readonly #child: ChildProcess;
  /** The messages to send when the watchdog is ready, or null once it is ready. */
  #queue: MessageToWatchdog[] | null = [];
  /** The processes of the current run and the callbacks for its promises. Null between runs. */
  #run: {
    readonly processes: ProcessTracker;
    readonly onLeaseExpiring: () => void;
    readonly onFinished: (result: RunResult) => void;
  } | null = null;

  constructor({ descriptors }: Launch, dependencies: RunnerDependencies) {
    this.#dependencies = dependencies;
    this.#unrelatedChildren = reapChildren().hasChildren ? listChildren() : [];
    const sources = new Set(descriptors.map(({ source }) => source));
    // Each descriptor keeps its number, and the IPC channel takes the first free one.
    const stdio = Array.from(
      { length: Math.max(2, ...sources) + 2 },
      (_, fd): number | "ignore" | "ipc" => (sources.has(fd) ? fd : "ignore"),
    );
    stdio[stdio.indexOf("ignore", 3)] = "ipc";
    // The user's BUN_* variables are meant for the command and must not change the watchdog.
    const variables = Object.entries(dependencies.environment);
    const env = Object.fromEntries(variables.filter(([name]) => !name.startsWith("BUN_")));
    // The arguments omit the lock's name. Otherwise `pkill -f NAME` would signal both processes,
    // which looks like a signal to the group and is not forwarded.
    this.#child = spawnSameBuild(dependencies, [WATCHDOG_ARGUMENT], {
      argv0: WATCHDOG_NAME,
      stdio,
      serialization: "advanced",
      env,
    });
    this.#child.on("message", (message: MessageFromWatchdog) => this.#handleMessage(message));
    this.#child.on("error", (error) => void this.#handleExit(error.message));
    this.#child.on("exit", (code, signal) => void this.#handleExit(signal ?? `exit code ${code}`));
  }

  get isConnected(): boolean {
    return this.#child.connected;
  }

  start(request: RunMessage): RunningCommand {
    const leaseExpiring = Promise.withResolvers<void>();
    const result = Promise.withResolvers<RunResult>();
    this.#run = {
      processes: new ProcessTracker(request.marker),
      onLeaseExpiring: leaseExpiring.resolve,
      onFinished: result.resolve,
    };
    this.#send(request);
    return {
      recordRenewal: (sentMs) => this.#send({ type: "renewed", sentMs }),
      handleLeaseLost: () => this.#send({ type: "lease lost" }),
      forwardSignal: (signal, isStop) => this.#send({ type: "signal", signal, isStop }),
      leaseExpiring: leaseExpiring.promise,
      result: result.promise,
    };
  }

  /** Undoes a SIGSTOP, because a suspended watchdog would let the command outlive its lease. */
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

  #send(message: MessageToWatchdog): void {
    if (this.#queue !== null) this.#queue.push(message);
    else if (this.isConnected) this.#child.send(message, () => undefined);
  }

  #handleMessage(message: MessageFromWatchdog): void {
    switch (message.type) {
      case "ready": {
        const queued = this.#queue ?? [];
        this.#queue = null;
        return queued.forEach((queuedMessage) => this.#send(queuedMessage));
      }
      case "lease expiring":
        return this.#run?.onLeaseExpiring();
      case "tracked":
        if (this.#run !== null) this.#run.processes.known = message.processes;
        return;
      case "background running":
      case "background terminated":
      case "killed":
      case "kill failed":
        return this.#dependencies.onEvent(message);
      case "finished":
        return this.#finishRun(message);
    }
  }

  async #handleExit(cause: string): Promise<void> {
    if (this.#run === null) return;
    const { processes } = this.#run;
    const failure = `the watchdog process that supervises the command exited unexpectedly (${cause})`;
    if (this.#queue !== null)
      return this.#finishRun({
        wasStarted: false,
        exitCode: 125,
        isLost: false,
        startError: failure,
      });
    // Kill the watchdog's orphans, because nothing supervises them.
    const { clock, onEvent } = this.#dependencies;
    processes.suspendKnown();
    const pids = await killProcesses(() => this.#listOrphans(processes), clock);
    if (pids === null) onEvent({ type: "watchdog died", reason: failure });
    else onEvent({ type: "kill failed", pids, isLost: true });
    const isStillRunning = pids !== null;
    this.#finishRun({
      wasStarted: true,
      exitCode: 125,
      isLost: true,
      isStillRunning,
      startError: null,
    });
  }

  /** Returns the IDs of the processes that the watchdog has left, or null if there are none. */
  #listOrphans(processes: ProcessTracker): readonly number[] | null {
    if (IS_LINUX && !reapChildren().hasChildren) return null;
    const pids = processes.listAll(this.#unrelatedChildren);
    return pids.length === 0 ? null : pids;
  }

  #finishRun(result: RunResult): void {
    this.#run?.onFinished(result);
    this.#run = null;
  }
}

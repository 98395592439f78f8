/**
 * Acquires a lease, retries requests while the cluster is unavailable, runs the command, and reacts
 * to signals.
 */

import { constants } from "node:os";
import type { RaftClient } from "../client/client.ts";
import { RaftError, ignoreRaftError, isClusterReplaced } from "../client/errors.ts";
import type { AcquireResult, AcquireOptions } from "../client/leases.ts";
import { type Clock, sleep } from "../os/clock.ts";
import { randomId, systemEntropy } from "../os/entropy.ts";
import { isNameConflict, isTransient } from "./client-errors.ts";
import type {
  LeaseEvent,
  ReceivedSignal,
  RunningCommand,
  RunOptions,
  RunResult,
  SupervisorOutcome,
} from "./types.ts";

/** The delay before a request is retried after the cluster was found to be unavailable. */
const RETRY_DELAY_MS = 1_000;
/** The longest time for which a stopping supervisor tries to undo the acquisition of a lease. */
const UNDO_TIMEOUT_MS = 5_000;
/** The interval at which a stopping supervisor checks whether it has acquired a lease after all. */
const UNDO_POLL_INTERVAL_MS = 200;
/** The time after a cluster name conflict in which "cluster replaced" errors are still retried. */
const CONFLICT_GRACE_MS = 30_000;

/** The client methods that the supervisor calls. */
export type LeaseClient = Pick<RaftClient, "acquire" | "renew" | "leases" | "release">;

/** The supervisor's access to the cluster, the clocks and the command. Tests supply fakes. */
export interface SupervisorDependencies {
  readonly client: LeaseClient;
  readonly clock: Clock;
  /** Reads the clock for lease deadlines, which also advances while the machine sleeps. */
  readonly sinceBootMs: () => number;
  /** The name under which other users see this holder, such as "ana@lab-07". */
  readonly userHost: string;
  /** Prepares one run of the command, which starts when a renewal of its lease is confirmed. */
  readonly startCommand: (options: RunOptions) => RunningCommand;
  /** Installs a handler for the signals that this process receives. */
  readonly catchSignals: (handler: (signal: ReceivedSignal) => void) => void;
  /** Receives progress reports. It must not block, because that would delay renewals. */
  readonly onEvent: (event: LeaseEvent) => void;
  /** Receives the error of each request that will be retried, and null after each success. */
  readonly onUnavailable: (error: RaftError | null) => void;
}

/** The parameters of {@link Supervisor.acquire}. */
interface LeaseRequest {
  readonly ttlMs: number;
  /** True to wait for the lease if another client holds it. */
  readonly shouldWait: boolean;
  /** The time for which the request is retried while the cluster is unavailable. */
  readonly retryTimeoutMs: number;
}

/** Unwinds the supervisor's loops after a stop signal. Caught by `Supervisor.untilInterrupted`. */
class InterruptedError extends Error {}

/** Acquires leases and runs one command at a time. Pass it to `runWithLock` or its siblings. */
export class Supervisor {
  readonly dependencies: SupervisorDependencies;
  readonly #stopController = new AbortController();
  /** The number of the first signal that asked the supervisor to stop, or null. */
  #stopSignal: number | null = null;
  #runningCommand: RunningCommand | null = null;
  #hasReachedCluster = false;
  /** The monotonic time at which a request last failed because two clusters had the same name. */
  #lastConflictMs = -Infinity;

  constructor(dependencies: SupervisorDependencies) {
    this.dependencies = dependencies;
    dependencies.catchSignals(({ number, isFatal }) => {
      const isStop = isFatal && this.#isStopSignal(number);
      if (isStop) {
        this.#stopSignal ??= number;
        this.#stopController.abort();
      }
      this.#runningCommand?.forwardSignal(number, isStop);
    });
  }

  /** An `AbortSignal` that is aborted when a signal such as SIGTERM asks the supervisor to stop. */
  get stopping(): AbortSignal {
    return this.#stopController.signal;
  }

  /** Returns the outcome that reports that a signal has stopped the supervisor. */
  interruptedOutcome(): SupervisorOutcome {
    return { type: "interrupted", signal: this.#stopSignal };
  }

  /** Runs `task`. Returns the outcome "interrupted" if a stop signal ends the task early. */
  async untilInterrupted(task: () => Promise<SupervisorOutcome>): Promise<SupervisorOutcome> {
    try {
      return await task();
    } catch (error) {
      if (error instanceof InterruptedError) return this.interruptedOutcome();
      throw error;
    }
  }

  /** Ends the task of {@link untilInterrupted} if a signal has asked the supervisor to stop. */
  throwIfStopping(): void {
    if (this.stopping.aborted) throw new InterruptedError();
  }

  /**
   * Acquires the lease called `name`. Resolves when the acquisition is committed or, if
   * `shouldWait` is false, when the cluster reports that another client holds the lease.
   *
   * @throws {RaftError} If the cluster rejects the request or stays unavailable for too long.
   */
  async acquire(name: string, request: LeaseRequest): Promise<AcquireResult> {
    const { client, userHost, onEvent } = this.dependencies;
    const { ttlMs, shouldWait, retryTimeoutMs } = request;
    // The cluster recognizes a retry by this ID, even if the first response was lost. Each
    // acquisition has a new ID, so that it cannot get back a fencing token that was given up.
    const holderId = randomId(systemEntropy);
    const options: AcquireOptions = {
      holderId,
      userHost,
      ttlMs,
    };
    // `lock --no-wait` exits without undoing anything, because its lock expires after the TTL.
    const undo = shouldWait ? () => this.undoAcquire(name, holderId) : null;
    let waitOptions: Partial<AcquireOptions> = {};
    for (;;) {
      const result: AcquireResult = await this.retry(
        () => client.acquire(name, "lock", { ...options, ...waitOptions }),
        retryTimeoutMs,
        undo,
      );
      if (result.acquired || !shouldWait) return result;
      const lease = result.current;
      if (lease.token !== waitOptions.waitForToken) onEvent({ type: "waiting", lease });
      waitOptions = { waitForToken: lease.token, signal: this.stopping };
    }
  }

  /**
   * Calls `request` until it succeeds, as long as it fails only because the cluster is unavailable.
   *
   * @param timeoutMs - The time after which the last error is thrown.
   * @param undo - Reverts the request if a stop signal arrives while its outcome is unknown. With
   *   `undo`, an unknown outcome also disables the timeout.
   */
  async retry<T>(
    request: () => Promise<T>,
    timeoutMs: number,
    undo: (() => Promise<void>) | null = null,
  ): Promise<T> {
    const { clock, onUnavailable } = this.dependencies;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    let mayBeApplied = false;
    for (;;) {
      try {
        const response = await request();
        this.#hasReachedCluster = true;
        onUnavailable(null);
        return response;
      } catch (error) {
        const isRetryable = isTransient(error) || this.#isRetryableConflict(error);
        mayBeApplied ||= isRetryable && error.code === "OUTCOME_UNKNOWN" && undo !== null;
        if (!this.stopping.aborted) {
          if (!isRetryable || (!mayBeApplied && clock.monotonicMs() >= deadlineMs)) throw error;
          onUnavailable(error);
          await sleep(clock, RETRY_DELAY_MS, this.stopping);
        }
      }
      if (this.stopping.aborted && mayBeApplied) await undo?.();
      this.throwIfStopping();
    }
  }

  /**
   * Releases a lease if the holder with ID `holderId` has acquired it.
   * Polls for a few seconds while the lease has no holder, because the request to acquire the lease
   * may still be in flight.
   */
  async undoAcquire(name: string, holderId: string | undefined): Promise<void> {
    const { client, clock } = this.dependencies;
    const deadlineMs = clock.monotonicMs() + UNDO_TIMEOUT_MS;
    for (; clock.monotonicMs() < deadlineMs; await sleep(clock, UNDO_POLL_INTERVAL_MS)) {
      const leases = await client.leases("lock").catch(ignoreRaftError);
      const lease = leases?.find((other) => other.name === name && other.holder !== null);
      if (lease === undefined) continue;
      if (lease.holder?.id !== holderId) return;
      const request = client.release(name, lease.token);
      if (await request.then(() => true, ignoreRaftError)) return;
    }
  }

  /**
   * Runs the command once, and forwards signals to it until it has finished.
   *
   * @param onCreated - Receives the command's handle immediately, so that it can report renewals.
   */
  async runCommand(
    options: RunOptions,
    onCreated: (command: RunningCommand) => void,
  ): Promise<RunResult> {
    const command = this.dependencies.startCommand(options);
    this.#runningCommand = command;
    // A stop signal may have arrived while the lease was being acquired.
    if (this.#stopSignal !== null) command.forwardSignal(this.#stopSignal, true);
    onCreated(command);
    const result = await command.result;
    this.#runningCommand = null;
    return result;
  }

  /** Reports whether a fatal signal asks raft itself to stop, and is not only for the command. */
  #isStopSignal(signal: number): boolean {
    const { SIGINT, SIGQUIT, SIGTERM } = constants.signals;
    if ([SIGINT, SIGQUIT, SIGTERM].includes(signal)) return true;
    return this.#runningCommand === null;
  }

  /**
   * Reports whether to retry a request that failed because a second cluster has the same name.
   *
   * A supervisor that has already reached its cluster retries, because one stray node must not stop
   * a service permanently on all machines. A new supervisor fails, because it cannot know which of
   * the two clusters the user means.
   */
  #isRetryableConflict(error: unknown): error is RaftError {
    if (!this.#hasReachedCluster || !(error instanceof RaftError)) return false;
    const nowMs = this.dependencies.clock.monotonicMs();
    // If only the second cluster responds for a moment, the client reports its own as replaced.
    if (isClusterReplaced(error)) return nowMs - this.#lastConflictMs < CONFLICT_GRACE_MS;
    if (!isNameConflict(error)) return false;
    this.#lastConflictMs = nowMs;
    return true;
  }
}

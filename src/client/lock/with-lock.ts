/**
 * Implements `RaftClient.withLock`, which runs a callback while the client holds a lock.
 *
 *     acquire (lock/contender.ts) --> run the callback, and keep renewing --> release
 *
 * The timing rules are those of `raft lock` (see lease-deadlines.ts). Where that command sends
 * SIGTERM, this file aborts the callback's signal. SIGKILL has no equivalent, because JavaScript
 * cannot stop a function from outside.
 */

import { onAbort } from "../../base/abort.ts";
import { DEFAULT_TTL_MS, MAX_TTL_MS, MIN_TTL_MS } from "../../base/limits.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { sleep, sleepAwareClock } from "../../base/os/clock.ts";
import { isClusterReplaced, isRaftError, mayRetryLock, RaftError, reworded } from "../errors.ts";
import { LeaseDeadlines, TERMINATE_FRACTION } from "./lease-deadlines.ts";
import type { AcquiredLock, AcquireResult, LockContender } from "./contender.ts";
import { formatHolder, type LockInfo } from "./keys.ts";
import type { RpcClient } from "../rpc.ts";
import { checkArgument, checkOptions, integerBetween, RULES, type Rules } from "../validation.ts";

/** The delay before the next attempt to acquire a lock after the cluster was unavailable. */
const RETRY_DELAY_MS = 1_000;

const RETRY_ADVICE = "The callback was not called. It is safe to retry.";
const LOST_ADVICE =
  "The callback was started, but may not have completed its work while it held the lock. Check the state of that work before you repeat it.";

/**
 * The work that `withLock` runs while it holds the lock.
 *
 * @param signal - Aborted when the work must stop. The reason is a `RaftError` with the code
 *   `LEASE_LOST`, the reason of the caller's own signal, or the error that the callback threw.
 * @param token - The fencing token, which is higher than that of every earlier holder, unless
 *   `raft kv import` has brought back old revisions.
 */
export type LockCallback<T> = (signal: AbortSignal, token: number) => T | PromiseLike<T>;

/** The options of `withLock`. */
export interface WithLockOptions {
  /**
   * The time to live of the lock, from 5,000 to 600,000 ms. The callback survives an outage or a
   * blocked event loop of up to 0.4 TTL. If the holder crashes, the next holder waits for one TTL.
   * If the nodes have a long `--election-timeout`, the client uses a longer TTL. Default: 15,000.
   */
  readonly ttlMs?: number;
  /**
   * The time for which the call keeps trying to acquire the lock, in milliseconds. With 0, it tries
   * once. An attempt that has begun is completed, which can take longer if the cluster is
   * unavailable. This option does not limit the callback. Default: no limit.
   */
  readonly waitMs?: number;
  /**
   * Before the callback has started, aborts the call, which then rejects with the signal's reason.
   * Afterward, only aborts the callback's signal. The lock is then held until the callback ends.
   */
  readonly signal?: AbortSignal;
}

const WITH_LOCK_OPTION_RULES: Rules<WithLockOptions> = {
  ttlMs: integerBetween(MIN_TTL_MS, MAX_TTL_MS),
  waitMs: RULES.duration,
  signal: RULES.signal,
};

/** The parts of a client that {@link withLock} uses. */
interface LockDependencies {
  readonly client: {
    lockContender(name: string, ttlMs: number, leaseClockMs: () => number): LockContender;
  };
  readonly rpc: Pick<RpcClient, "clock" | "tracker" | "onClose">;
}

/** A lock that a recent renewal has confirmed, so that work may start under it. */
interface ConfirmedLock extends AcquiredLock {
  readonly deadlines: LeaseDeadlines;
}

/** Runs `callback` while holding the lock `name`. `RaftClient.withLock` documents the behavior. */
export async function withLock<T>(
  dependencies: LockDependencies,
  name: string,
  callback: LockCallback<T>,
  options: WithLockOptions,
): Promise<T> {
  checkArgument("name", name, RULES.lockName);
  checkArgument("callback", callback, RULES.function);
  checkOptions(options, WITH_LOCK_OPTION_RULES);
  options.signal?.throwIfAborted();
  return new LockCall(dependencies, name, options.ttlMs ?? DEFAULT_TTL_MS).run(callback, options);
}

/** Acquires a lock as `withLock` does, but leaves its renewals and its release to the caller. */
export async function acquireLock(
  dependencies: LockDependencies,
  name: string,
  options: WithLockOptions,
): Promise<AcquiredLock> {
  options.signal?.throwIfAborted();
  return new LockCall(dependencies, name, options.ttlMs ?? DEFAULT_TTL_MS).acquireOnly(options);
}

/** The state of one call of `withLock` or `acquireLock`. */
class LockCall {
  readonly #dependencies: LockDependencies;
  readonly #name: string;
  readonly #contender: LockContender;
  readonly #leaseClockMs: () => number;
  /** Interrupts the acquisition at first, and the callback once it has started. */
  readonly #workController = new AbortController();
  readonly #renewalController = new AbortController();
  #hasStarted = false;
  /** The error that reports why the callback could no longer rely on the lock, or null. */
  #loss: RaftError | null = null;

  constructor(dependencies: LockDependencies, name: string, ttlMs: number) {
    this.#dependencies = dependencies;
    this.#name = name;
    this.#leaseClockMs = sleepAwareClock(dependencies.rpc.clock);
    this.#contender = dependencies.client.lockContender(name, ttlMs, this.#leaseClockMs);
  }

  /** Acquires the lock, runs the callback, and releases the lock however the call ends. */
  async run<T>(callback: LockCallback<T>, options: WithLockOptions): Promise<T> {
    const { waitMs = Infinity, signal } = options;
    const { rpc } = this.#dependencies;
    const removeAbortHandler = onAbort(signal, () => this.#workController.abort(signal?.reason));
    const removeCloseHandler = rpc.onClose(() => this.#handleClose());
    try {
      const lock = await this.#acquire(rpc.clock.monotonicMs() + waitMs);
      return await this.#hold(lock, callback);
    } finally {
      removeAbortHandler();
      removeCloseHandler();
      await this.#contender.release();
    }
  }

  /** Acquires the lock, and leaves the queue only if that fails. */
  async acquireOnly({ waitMs = Infinity, signal }: WithLockOptions): Promise<AcquiredLock> {
    const removeAbortHandler = onAbort(signal, () => this.#workController.abort(signal?.reason));
    try {
      return await this.#acquire(this.#dependencies.rpc.clock.monotonicMs() + waitMs);
    } catch (error) {
      await this.#contender.release();
      throw error;
    } finally {
      removeAbortHandler();
    }
  }

  /** Tries to acquire the lock until an attempt succeeds, or ends after `deadlineMs`. */
  async #acquire(deadlineMs: MonotonicMs): Promise<ConfirmedLock> {
    const { clock } = this.#dependencies.rpc;
    const { signal } = this.#workController;
    const remainingMs = (): number => deadlineMs - clock.monotonicMs();
    for (;;) {
      signal.throwIfAborted();
      let result: AcquireResult;
      try {
        result = await this.#contender.acquire({ deadlineMs, signal });
      } catch (error) {
        signal.throwIfAborted();
        if (!isRaftError(error)) throw error;
        const { clusterId } = this.#dependencies.rpc.tracker.binding;
        if (!mayRetryLock(error, clusterId !== null) || remainingMs() <= 0)
          throw notAcquiredError(this.#name, error);
        await sleep(clock, Math.min(RETRY_DELAY_MS, remainingMs()), signal);
        continue;
      }
      if (result.type === "busy") throw lockBusyError(result.lock);
      const { lock } = result;
      const deadlines = new LeaseDeadlines(lock.ttlMs);
      deadlines.recordRenewal(lock.confirmedMs);
      // If the confirmation was delayed, the lock may have expired since.
      if (deadlines.takeAction(this.#leaseClockMs()) === "start") return { ...lock, deadlines };
      if (remainingMs() <= 0) throw notConfirmedError(this.#name);
    }
  }

  /** Runs the callback until it ends, and aborts its signal if the lock is lost or in doubt. */
  async #hold<T>(lock: ConfirmedLock, callback: LockCallback<T>): Promise<T> {
    const { signal } = this.#workController;
    signal.throwIfAborted();
    this.#hasStarted = true;
    this.#renew(lock);
    void this.#watchDeadlines(lock);
    refreshOnRead(signal, () => this.#checkDeadlines(lock));
    const [outcome] = await Promise.allSettled([(async () => callback(signal, lock.token))()]);
    // If the callback has blocked the event loop, the deadline may have passed without any timer.
    this.#checkDeadlines(lock);
    this.#renewalController.abort();
    const loss = this.#loss;
    if (outcome.status === "fulfilled") {
      if (loss !== null) throw loss;
      return outcome.value;
    }
    const cause: unknown = outcome.reason;
    // Other work of the callback may still be running, as after a rejection of `Promise.all`.
    this.#workController.abort(cause);
    if (loss === null || cause === loss) throw cause;
    throw reworded(loss, loss.summary, { advice: loss.advice, cause });
  }

  #renew(lock: ConfirmedLock): void {
    this.#contender.hold(lock, {
      signal: this.#renewalController.signal,
      onRenewed: (sentMs) => lock.deadlines.recordRenewal(sentMs),
      onLost: (replacement) =>
        this.#handleLoss(replacement?.summary ?? "it has expired, or its key was deleted"),
    });
  }

  async #watchDeadlines(lock: ConfirmedLock): Promise<void> {
    const { signal } = this.#renewalController;
    while (!signal.aborted) {
      const delayMs = lock.deadlines.nextCheckDelayMs(this.#leaseClockMs()) ?? 0;
      await sleep(this.#dependencies.rpc.clock, delayMs, signal);
      this.#checkDeadlines(lock);
    }
  }

  #checkDeadlines({ ttlMs, deadlines }: ConfirmedLock): void {
    if (this.#renewalController.signal.aborted) return;
    if (deadlines.takeAction(this.#leaseClockMs()) === null) return;
    this.#handleLoss(
      `no renewal was confirmed for ${formatLatency(ttlMs * TERMINATE_FRACTION)}, which is half of the TTL`,
      "Either the cluster was unavailable, or this process was suspended or blocked its event loop. A higher ttlMs tolerates longer delays.",
    );
  }

  #handleClose(): void {
    if (this.#hasStarted) return this.#handleLoss("the client was closed");
    const summary = `cannot acquire lock "${this.#name}": the client was closed`;
    const advice = "The callback was not called. It is safe to retry with a new client.";
    this.#workController.abort(new RaftError("CLOSED", summary, { advice }));
  }

  /**
   * Tells the callback to stop. The renewals also stop, so that a callback that never ends cannot
   * keep the lock from the next holder.
   */
  #handleLoss(reason: string, hint: string | null = null): void {
    if (this.#renewalController.signal.aborted) return;
    const summary = `lost lock "${this.#name}": ${reason}`;
    this.#loss = new RaftError("LEASE_LOST", summary, { hint, advice: LOST_ADVICE });
    this.#renewalController.abort();
    this.#workController.abort(this.#loss);
  }
}

/**
 * Makes `signal.aborted` and `signal.throwIfAborted()` call `refresh` first. Code that checks the
 * signal then sees a missed deadline before any timer has run, for example in a synchronous loop or
 * just after the machine has woken up.
 */
function refreshOnRead(signal: AbortSignal, refresh: () => void): void {
  const isAborted = (): boolean => {
    refresh();
    return Reflect.get(AbortSignal.prototype, "aborted", signal);
  };
  const throwIfAborted = (): void => {
    if (isAborted()) throw signal.reason;
  };
  Object.defineProperties(signal, {
    aborted: { get: isAborted, configurable: true },
    throwIfAborted: { value: throwIfAborted, configurable: true, writable: true },
  });
}

function lockBusyError(lock: LockInfo): RaftError {
  const summary = `lock "${lock.name}" is held by ${formatHolder(lock)}`;
  const advice = "The callback was not called. Retry later, or wait longer with the option waitMs.";
  return new RaftError("LOCK_BUSY", summary, { details: { lock }, advice });
}

/** Returns the error for a call that gives up because the cluster did not respond in time. */
function notConfirmedError(name: string, cause?: RaftError): RaftError {
  const summary = `cannot acquire lock "${name}": the cluster did not confirm the request in time`;
  const hint = "If the cluster has granted the lock nevertheless, the lock expires after its TTL.";
  return new RaftError("NO_RESPONSE", summary, { hint, advice: RETRY_ADVICE, cause });
}

/**
 * Returns the error for a call that gives up because a request failed with `cause`. The code is
 * never `OUTCOME_UNKNOWN`, because the callback has certainly not run.
 */
function notAcquiredError(name: string, cause: RaftError): RaftError {
  const heading = `cannot acquire lock "${name}"`;
  if (cause.code !== "OUTCOME_UNKNOWN") {
    const advice = cause.isRetryable ? RETRY_ADVICE : cause.advice;
    return reworded(cause, `${heading}: ${cause.summary}`, { advice, cause });
  }
  if (isClusterReplaced(cause)) {
    const summary = `${heading}: the cluster has been replaced by another one with the same name`;
    const advice = "The callback was not called. Connect a new client to use the new cluster.";
    return new RaftError("CLUSTER_REPLACED", summary, { advice, cause });
  }
  return notConfirmedError(name, cause);
}

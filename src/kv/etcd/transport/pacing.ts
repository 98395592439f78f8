/** Shares memory and time among the large reads and responses of a listener. */

import type { Steps } from "../../../base/steps.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { Pool, type PoolUser } from "../../../service/pool.ts";

/** The time for which large calls may run before the event loop serves other requests. */
const SLICE_MS = 2;
/**
 * The largest share of the memory budget for large responses that one call reserves, even if it
 * needs more. One huge call therefore cannot block all others.
 */
const MAX_SHARE = 1 / 2;
/**
 * The largest share of the memory budget for large responses that the calls of one connection may
 * reserve together, so that a client that stops reading leaves room for others.
 */
const MAX_CONNECTION_SHARE = 3 / 4;

/** Runs the steps of all large calls in turns, for a short time in each pass of the event loop. */
export class StepScheduler {
  readonly #clock: Clock;
  /** The functions that run one step each, and return true if more remain. The next comes first. */
  readonly #tasks = new Set<() => boolean>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves with the result of the steps. Rejects if one throws, or if `signal` aborts. */
  run<Result>(steps: Steps<Result>, signal: AbortSignal): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#tasks.size === 0) this.#clock.defer(() => this.#runSlice());
      this.#tasks.add(() => {
        try {
          signal.throwIfAborted();
          const step = steps.next();
          if (!step.done) return true;
          resolve(step.value);
        } catch (error) {
          reject(error);
        }
        return false;
      });
    });
  }

  #runSlice(): void {
    const endMs = this.#clock.monotonicMs() + SLICE_MS;
    for (const task of this.#tasks) {
      const hasMore = task();
      this.#tasks.delete(task);
      if (hasMore) this.#tasks.add(task);
      if (this.#clock.monotonicMs() >= endMs) break;
    }
    if (this.#tasks.size > 0) this.#clock.defer(() => this.#runSlice());
  }
}

/** A call's place in an {@link AdmissionQueue}. */
export interface Reservation {
  /** Resolves when the call is admitted, or has given up its place. */
  readonly admitted: Promise<void>;
  /** True while the call waits for memory. */
  isWaiting(): boolean;
  /** Leaves the queue, or returns the memory. Call it exactly once. */
  release(): void;
}

interface WaitingCall {
  readonly user: PoolUser | undefined;
  readonly bytes: number;
  readonly admit: () => void;
}

/**
 * Admits calls while their estimated memory fits into a budget. The connections take turns, so a
 * client with thousands of waiting calls delays another client by only one of them.
 */
export class AdmissionQueue {
  readonly #memory: Pool;
  /** The waiting calls of each connection, oldest first. The next connection comes first. */
  readonly #waiting = new Map<object, Set<WaitingCall>>();
  readonly #bytesByConnection = new WeakMap<object, number>();
  /** The labels of the users that have a call which waits for room in their own share. */
  readonly #fullShares = new Set<string>();
  #isFull = false;

  constructor(maxBytes: number) {
    this.#memory = new Pool(maxBytes, "bytes for large calls");
  }

  /** Reports whether a call waits for memory that other connections hold, or this user's share. */
  isFullFor(user: PoolUser): boolean {
    return this.#isFull || this.#fullShares.has(user.label);
  }

  /** Reports whether any call of `connection` waits for memory. */
  hasWaitingCalls(connection: object): boolean {
    return this.#waiting.has(connection);
  }

  /** Queues a call of `connection` that needs about `estimatedBytes` of memory. */
  reserve(connection: object, estimatedBytes: number, user?: PoolUser): Reservation {
    const { promise, resolve } = Promise.withResolvers<void>();
    const maxBytes = Math.min(this.#memory.capacity * MAX_SHARE, this.#memory.limitOf(user));
    const call = { user, bytes: Math.ceil(Math.min(estimatedBytes, maxBytes)), admit: resolve };
    const calls = this.#waiting.getOrInsert(connection, new Set()).add(call);
    this.#admitWaiting();
    // Log the largest user once for each call that has to wait.
    if (calls.has(call)) this.#memory.hasRoom(user, call.bytes);
    const release = (): void => {
      if (!calls.delete(call)) this.#addReserved(connection, user, -call.bytes);
      else if (calls.size === 0) this.#waiting.delete(connection);
      resolve();
      this.#admitWaiting();
    };
    return { admitted: promise, isWaiting: () => calls.has(call), release };
  }

  #addReserved(connection: object, user: PoolUser | undefined, bytes: number): void {
    this.#memory.add(user, bytes);
    this.#bytesByConnection.set(connection, (this.#bytesByConnection.get(connection) ?? 0) + bytes);
  }

  #admitWaiting(): void {
    this.#isFull = false;
    this.#fullShares.clear();
    for (const [connection, calls] of this.#waiting) {
      const call = calls.values().next().value!;
      const ownBytes = this.#bytesByConnection.get(connection) ?? 0;
      if (ownBytes + call.bytes > this.#memory.capacity * MAX_CONNECTION_SHARE) continue;
      // Later calls of a user must not overtake one that waits for more of the same share.
      if (call.user !== undefined && this.#fullShares.has(call.user.label)) continue;
      const exceeded = this.#memory.findExceeded(call.user, call.bytes);
      if (exceeded === "share") {
        this.#fullShares.add(call.user!.label);
        continue;
      }
      this.#isFull = exceeded === "pool";
      if (this.#isFull) return;
      this.#addReserved(connection, call.user, call.bytes);
      calls.delete(call);
      this.#waiting.delete(connection);
      if (calls.size > 0) this.#waiting.set(connection, calls);
      call.admit();
    }
  }
}

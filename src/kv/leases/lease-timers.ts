/** Holds the timers of the leases. It reads no clock, and all times are on the `LeaseClock`. */

import type { LeaseId } from "../../formats/kv/messages.ts";

/** The resolution of lease expiry. Each deadline is rounded up to a multiple of this interval. */
export const TICK_MS = 250;

interface LeaseTimer {
  readonly id: LeaseId;
  /** The time at which the age of the lease equals its TTL. */
  readonly ttlEndMs: number;
  /**
   * The time that the lease may outlive its TTL, because of an outage since its last renewal. Null
   * if the lease never gets a grace period.
   */
  readonly graceMs: number | null;
  /** The number of the first tick at or after the end of the grace period. */
  readonly tick: number;
}

/** The timers of all leases. Starting or canceling one takes constant time. */
export class LeaseTimers {
  readonly #timers = new Map<LeaseId, LeaseTimer>();
  /** The leases whose timers have not ended, by their tick. */
  readonly #running = new Map<number, Set<LeaseId>>();
  readonly #ended = new Set<LeaseId>();
  /** The first tick that has not been processed. */
  #nextTick = 0;

  /** The leases whose timers have ended, oldest first. */
  get ended(): ReadonlySet<LeaseId> {
    return this.#ended;
  }

  /** Starts a timer that ends at `ttlEndMs + graceMs`, and discards the lease's previous timer. */
  set(id: LeaseId, ttlEndMs: number, graceMs: number | null): void {
    this.cancel(id);
    const tick = Math.ceil((ttlEndMs + (graceMs ?? 0)) / TICK_MS);
    this.#timers.set(id, { id, ttlEndMs, graceMs, tick });
    const others = tick < this.#nextTick ? this.#ended : this.#running.get(tick);
    if (others === undefined) this.#running.set(tick, new Set([id]));
    else others.add(id);
  }

  /** Discards the timer of a lease, if it has one. */
  cancel(id: LeaseId): void {
    const timer = this.#timers.get(id);
    if (timer === undefined) return;
    this.#timers.delete(id);
    this.#ended.delete(id);
    const others = this.#running.get(timer.tick);
    others?.delete(id);
    if (others?.size === 0) this.#running.delete(timer.tick);
  }

  /** Raises every grace period to at least `graceMs`. Grace periods do not add up. */
  grantGrace(graceMs: number): void {
    for (const timer of [...this.#timers.values()])
      if (timer.graceMs !== null && timer.graceMs < graceMs)
        this.set(timer.id, timer.ttlEndMs, graceMs);
  }

  /** Ends the timers that are due at `nowMs`. */
  advanceTo(nowMs: number): void {
    for (; this.#nextTick * TICK_MS <= nowMs; this.#nextTick++) {
      for (const id of this.#running.get(this.#nextTick) ?? []) this.#ended.add(id);
      this.#running.delete(this.#nextTick);
    }
  }

  /** Returns the end of a lease's grace period, or -Infinity if the lease has no timer. */
  deadlineMs(id: LeaseId): number {
    const timer = this.#timers.get(id);
    return timer === undefined ? -Infinity : timer.ttlEndMs + (timer.graceMs ?? 0);
  }
}

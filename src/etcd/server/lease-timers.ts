/**
 * Measures the TTL of every lease on this server's monotonic clock.
 *
 * A timer starts when this server applies a grant or a renewal, or when the server starts. Both are
 * later than the time at which the client sent the request, so no timer ends early.
 */

import type { MonotonicMs } from "../../base/types.ts";
import { afterPendingIo, type Clock } from "../../os/clock.ts";
import type { LeaseId } from "../messages.ts";
import type { StoreLease } from "../store/lease-registry.ts";

/**
 * The interval at which the timers are checked. Servers start at different times, so their ticks do
 * not coincide, and usually only the first of them proposes an expiry.
 */
export const TICK_MS = 250;
/** The maximum number of expiries that one server has in flight. */
export const MAX_EXPIRY_BATCH = 500;

interface LeaseTimer {
  readonly lease: StoreLease;
  readonly deadlineMs: MonotonicMs;
  /** The number of the first tick at or after the deadline. */
  readonly tick: number;
}

/** The timers of all leases. Starting or canceling one takes constant time. */
export class LeaseTimers {
  readonly #clock: Clock;
  readonly #expire: (leases: readonly StoreLease[]) => Promise<boolean>;
  /** The time of tick 0. */
  readonly #originMs: MonotonicMs;
  readonly #timers = new Map<LeaseId, LeaseTimer>();
  /** The timers that have not ended, by their tick. */
  readonly #running = new Map<number, Set<LeaseTimer>>();
  /** The timers that have ended, oldest first. Each stays until its lease is renewed or removed. */
  readonly #ended = new Set<LeaseTimer>();
  /** The first tick that has not been processed. */
  #nextTick = 0;
  /** Cancels the next tick. Null if none is scheduled, because there is no lease. */
  #cancelTick: (() => void) | null = null;
  #isExpiring = false;
  #isClosed = false;

  /**
   * @param expire - Tries to expire leases whose timers have ended. If it resolves with true, each
   *   of those timers has been restarted or canceled. Otherwise the next tick calls it again.
   */
  constructor(clock: Clock, expire: (leases: readonly StoreLease[]) => Promise<boolean>) {
    this.#clock = clock;
    this.#expire = expire;
    this.#originMs = clock.monotonicMs();
  }

  /** Starts the timer of a lease with its full TTL, and discards the lease's previous timer. */
  restart(lease: StoreLease): void {
    this.cancel(lease.id);
    const nowMs = this.#clock.monotonicMs();
    const deadlineMs = nowMs + lease.ttl * 1_000;
    const timer = { lease, deadlineMs, tick: Math.ceil(this.#ticksAt(deadlineMs)) };
    this.#timers.set(lease.id, timer);
    const others = this.#running.get(timer.tick);
    if (others === undefined) this.#running.set(timer.tick, new Set([timer]));
    else others.add(timer);
    if (this.#cancelTick !== null) return;
    this.#nextTick = Math.ceil(this.#ticksAt(nowMs));
    this.#scheduleTick();
  }

  /** Discards the timer of a lease, if it has one. */
  cancel(id: LeaseId): void {
    const timer = this.#timers.get(id);
    if (timer === undefined) return;
    this.#timers.delete(id);
    this.#ended.delete(timer);
    const others = this.#running.get(timer.tick);
    others?.delete(timer);
    if (others?.size === 0) this.#running.delete(timer.tick);
  }

  /** Returns the time until the timer of a lease ends, or 0 if it has ended or does not exist. */
  remainingMs(id: LeaseId): number {
    const deadlineMs = this.#timers.get(id)?.deadlineMs ?? -Infinity;
    return Math.max(0, deadlineMs - this.#clock.monotonicMs());
  }

  /** Stops expiring leases. */
  close(): void {
    this.#isClosed = true;
    this.#cancelTick?.();
  }

  #ticksAt(timeMs: MonotonicMs): number {
    return (timeMs - this.#originMs) / TICK_MS;
  }

  #scheduleTick(): void {
    const delayMs = this.#originMs + this.#nextTick * TICK_MS - this.#clock.monotonicMs();
    // Round up, because a timer that fires early finds nothing to do and must be set again.
    this.#cancelTick = afterPendingIo(this.#clock, Math.max(1, Math.ceil(delayMs)), () =>
      this.#handleTick(),
    );
  }

  #handleTick(): void {
    if (this.#isClosed) return;
    const lastTick = this.#ticksAt(this.#clock.monotonicMs());
    for (; this.#nextTick <= lastTick; this.#nextTick++) {
      for (const timer of this.#running.get(this.#nextTick) ?? []) this.#ended.add(timer);
      this.#running.delete(this.#nextTick);
    }
    if (this.#timers.size === 0) this.#cancelTick = null;
    else this.#scheduleTick();
    if (!this.#isExpiring) void this.#expireEnded();
  }

  async #expireEnded(): Promise<void> {
    this.#isExpiring = true;
    while (this.#ended.size > 0 && !this.#isClosed) {
      const batch: StoreLease[] = [];
      for (const { lease } of this.#ended) if (batch.push(lease) === MAX_EXPIRY_BATCH) break;
      if (!(await this.#expire(batch))) break;
    }
    this.#isExpiring = false;
  }
}

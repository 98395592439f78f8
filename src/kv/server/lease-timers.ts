/**
 * Decides when leases expire.
 *
 * The age of a lease is the time on the `LeaseClock` since this server applied its grant or last
 * renewal. That is later than the time at which the client sent the request, so no timer ends
 * early. A lease expires when its age reaches its TTL plus its grace period.
 *
 * The grace period lets the holder reconnect after an outage. Only the longest outage since the
 * last renewal counts, so repeated elections cannot keep a lease forever (etcd-io/etcd#9888).
 * Neither can repeated restarts, because a new server continues from the ages that checkpoints have
 * recorded in the store.
 */

import type { LogIndex } from "../../base/types.ts";
import { afterPendingIo, type Clock } from "../../os/clock.ts";
import type { LeaseId } from "../../protocol/kv/messages.ts";
import { longestOutageMs, type StoreLease } from "../store/lease-registry.ts";
import type { Store } from "../store/store.ts";
import { LeaseClock } from "./lease-clock.ts";
import type { StoreReplica } from "../replica/replica.ts";

/** The timeout of a checkpoint or an expiry. It must allow for several syncs of a slow disk. */
const WRITE_TIMEOUT_MS = 30_000;

/**
 * The interval at which the timers are checked. Servers start at different times, so their ticks do
 * not coincide, and usually only the first of them proposes an expiry.
 */
export const TICK_MS = 250;
/** The maximum number of expiries that one server has in flight. */
export const MAX_EXPIRY_BATCH = 500;
/**
 * The least extra time that a lease gets after a cluster outage, so that its holder can reconnect
 * and renew it. It covers gRPC's first attempts to reconnect.
 */
const MIN_GRACE_MS = 3_000;
/** The number of deleted or compacted keys from which a command may stall a server noticeably. */
export const LARGE_COMMAND_KEYS = 10_000;
/** The estimated time for a slow server to delete one key and send its watch events. */
const STALL_MS_PER_KEY = 0.01;
/**
 * The number of keys in the store that adds one `TICK_MS` to the lifetime of every lease. A larger
 * store pauses its server for longer, for snapshots and garbage collection. That delays renewals,
 * and the other servers cannot see the pause.
 */
const KEYS_PER_GRACE_TICK = 100_000;
/**
 * The most extra time that a lease gets after a cluster outage. It covers gRPC's longest wait
 * between two attempts to reconnect, which is 120 s plus 20%.
 */
const MAX_GRACE_MS = 150_000;
/**
 * The interval between checkpoints, as a fraction of the server's uptime. A checkpoint is a log
 * entry that records how much the leases have aged, so that a restart does not reset their TTLs. A
 * server that restarts often thus loses little of that time, and a stable one rarely writes.
 */
const CHECKPOINT_INTERVAL_FRACTION = 1 / 4;
const MIN_CHECKPOINT_INTERVAL_MS = 500;
const MAX_CHECKPOINT_INTERVAL_MS = 60_000;

interface LeaseTimer {
  readonly lease: StoreLease;
  /** The time on the lease clock at which the age of the lease equals its TTL. */
  readonly ttlEndMs: number;
  /** The time that the lease may outlive its TTL, because of an outage since its last renewal. */
  readonly graceMs: number;
  /** The number of the first tick at or after the end of the grace period. */
  readonly tick: number;
}

/** The timers of all leases. Starting or canceling one takes constant time. */
export class LeaseTimers {
  readonly #clock: Clock;
  readonly #leaseClock: LeaseClock;
  readonly #replica: StoreReplica;
  readonly #store: Store;
  readonly #timers = new Map<LeaseId, LeaseTimer>();
  /** The timers that have not ended, by their tick. */
  readonly #running = new Map<number, Set<LeaseTimer>>();
  /** The timers that have ended, oldest first. */
  readonly #ended = new Set<LeaseTimer>();
  /** The applied index, and the time on the lease clock, from which the next checkpoint counts. */
  #unrecordedSince: { readonly index: LogIndex; readonly timeMs: number };
  /** The first tick that has not been processed. */
  #nextTick = 0;
  /** The time on the lease clock until which a large command may be stalling another server. */
  #stallEndMs = 0;
  #cancelTick = (): void => {};
  #writeState: "idle" | "writing" | "failed" = "idle";
  #isClosed = false;

  /** Starts a timer for each lease in `store`, which must be the state of `replica`. */
  constructor(clock: Clock, replica: StoreReplica, store: Store) {
    this.#clock = clock;
    this.#leaseClock = new LeaseClock(clock, replica);
    this.#replica = replica;
    this.#store = store;
    this.#unrecordedSince = { index: replica.appliedIndex, timeMs: 0 };
    for (const lease of store.leases()) {
      const age = store.leaseAge(lease.id);
      // A wrong wall clock can change only the grace period, so it cannot shorten the TTL.
      const graceMs = graceAfter(longestOutageMs(age, clock.wallMs()));
      this.#set(lease, lease.ttl * 1_000 - age.ageMs, graceMs);
    }
    this.#scheduleTick(TICK_MS);
  }

  /** Starts the timer of a lease with its full TTL, and discards the lease's previous timer. */
  restart(lease: StoreLease): void {
    const nowMs = this.#leaseClock.nowMs();
    const pauseMs = TICK_MS * Math.floor(this.#store.usage().keys / KEYS_PER_GRACE_TICK);
    // Allow extra time if a large command may still be stalling another server, because that server
    // cannot forward the lease's next renewal until it has finished.
    this.#set(lease, nowMs + lease.ttl * 1_000, Math.max(pauseMs, this.#stallEndMs - nowMs));
  }

  /**
   * Treats a command that has deleted or compacted many keys as an outage. A server passes on no
   * renewals while it applies the command, and a faster server cannot see that. Every server
   * therefore derives the grace period from the size of the command, and not from its own pause.
   */
  handleCommand(processedKeys: number): void {
    if (processedKeys < LARGE_COMMAND_KEYS) return;
    const graceMs = graceAfter(processedKeys * STALL_MS_PER_KEY);
    this.#stallEndMs = Math.max(this.#stallEndMs, this.#leaseClock.nowMs() + graceMs);
    this.#grantGrace(graceMs);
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

  /** Returns the time until the timer of a lease ends, from 0 to its TTL, or 0 if it has none. */
  remainingMs(id: LeaseId): number {
    const timer = this.#timers.get(id);
    if (timer === undefined) return 0;
    const remainingMs = timer.ttlEndMs + timer.graceMs - this.#leaseClock.nowMs();
    return Math.max(0, Math.min(remainingMs, timer.lease.ttl * 1_000));
  }

  /** Stops expiring leases. */
  close(): void {
    this.#isClosed = true;
    this.#cancelTick();
  }

  #set(lease: StoreLease, ttlEndMs: number, graceMs: number): void {
    this.cancel(lease.id);
    const timer = { lease, ttlEndMs, graceMs, tick: Math.ceil((ttlEndMs + graceMs) / TICK_MS) };
    this.#timers.set(lease.id, timer);
    const others = timer.tick < this.#nextTick ? this.#ended : this.#running.get(timer.tick);
    if (others === undefined) this.#running.set(timer.tick, new Set([timer]));
    else others.add(timer);
  }

  #grantGrace(graceMs: number): void {
    for (const timer of [...this.#timers.values()])
      if (timer.graceMs < graceMs) this.#set(timer.lease, timer.ttlEndMs, graceMs);
  }

  #scheduleTick(delayMs: number): void {
    // Round up, because a timer that fires early finds nothing to do and must be set again.
    this.#cancelTick = afterPendingIo(this.#clock, Math.ceil(delayMs), () => this.#handleTick());
  }

  #handleTick(): void {
    if (this.#isClosed) return;
    const nowMs = this.#advance();
    const { isRunning } = this.#leaseClock;
    this.#scheduleTick(isRunning ? this.#nextTick * TICK_MS - nowMs : TICK_MS);
    if (this.#writeState === "writing") return;
    const isDue = isRunning && (this.#ended.size > 0 || this.#isCheckpointDue(nowMs));
    // After a failure, only a successful write starts the lease clock again.
    if (isDue || this.#writeState === "failed") void this.#checkpointAndExpire(nowMs);
  }

  /** Brings the timers up to the current time on the lease clock, and returns that time. */
  #advance(): number {
    const nowMs = this.#leaseClock.nowMs();
    const outageMs = this.#leaseClock.isRunning ? this.#leaseClock.takeOutageMs() : null;
    if (outageMs !== null) this.#grantGrace(graceAfter(outageMs));
    for (; this.#nextTick * TICK_MS <= nowMs; this.#nextTick++) {
      for (const timer of this.#running.get(this.#nextTick) ?? []) this.#ended.add(timer);
      this.#running.delete(this.#nextTick);
    }
    if (this.#timers.size === 0 || this.#store.checkpointIndex > this.#unrecordedSince.index)
      this.#unrecordedSince = { index: this.#replica.appliedIndex, timeMs: nowMs };
    return nowMs;
  }

  #isCheckpointDue(nowMs: number): boolean {
    const intervalMs = Math.min(nowMs * CHECKPOINT_INTERVAL_FRACTION, MAX_CHECKPOINT_INTERVAL_MS);
    return nowMs - this.#unrecordedSince.timeMs >= Math.max(intervalMs, MIN_CHECKPOINT_INTERVAL_MS);
  }

  /**
   * Writes a checkpoint, and then expires the leases whose timers have ended. The checkpoint comes
   * first because it proves that the cluster accepts writes, and so would have accepted a renewal.
   * It also makes this server apply all earlier renewals and the expiries of other servers.
   */
  async #checkpointAndExpire(nowMs: number): Promise<void> {
    this.#writeState = "writing";
    const { index: sinceIndex, timeMs } = this.#unrecordedSince;
    const elapsedMs = Math.floor(nowMs - timeMs);
    let write = this.#replica.tryPropose(
      [{ type: "checkpoint", sinceIndex, elapsedMs }],
      WRITE_TIMEOUT_MS,
    );
    while ((await this.#leaseClock.observeWrite(write)) && !this.#isClosed) {
      this.#advance();
      if (this.#ended.size === 0 || !this.#leaseClock.isRunning) {
        this.#writeState = "idle";
        return;
      }
      const batch: StoreLease[] = [];
      for (const { lease } of this.#ended) if (batch.push(lease) === MAX_EXPIRY_BATCH) break;
      write = this.#replica.tryPropose(
        batch.map(({ id, renewalIndex }) => ({ type: "expire", id, renewalIndex })),
        WRITE_TIMEOUT_MS,
      );
    }
    this.#writeState = "failed";
  }
}

/**
 * Returns the grace period after an outage. A client that backs off exponentially may wait about as
 * long again as it has already tried (see doc/connection-backoff.md in gRPC's repository).
 */
function graceAfter(outageMs: number): number {
  return Math.min(MIN_GRACE_MS + outageMs, MAX_GRACE_MS);
}

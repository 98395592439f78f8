/**
 * Grants, renews and expires leases on the leader. A lease is the common mechanism of locks,
 * run-once jobs and consumers. A lease expires in `LeaseManager.expireLeases`.
 *
 *     lock or consumer:  free --acquire--> held --release, or no renewal for one TTL--> free
 *     run-once job:      free --acquire--> held --complete--> finished
 *                                          held --delete----> free
 *
 * A run-once job never expires, because it must not run twice. Its renewals only show that its
 * holder is alive.
 *
 * Acquiring and releasing append an entry, and the index of the acquire entry is the fencing token.
 * The leader appends an acquire entry only if the lease is free at the end of the log, and other
 * changes only for the current token (see state/lease-table.ts). A renewal appends nothing. It
 * restarts a timer in the leader's memory. A new leader restarts all timers, so a lease can outlast
 * its TTL but never expires early. Until it receives a renewal, it appends checkpoints of the
 * lease's age, from which the next leader continues. README.md explains why that is safe.
 *
 * The holder measures the TTL from when it sent its last confirmed renewal, and stops its work
 * within 0.9 TTL. The leader measures the TTL from when that renewal or a later one arrived. The
 * old holder has therefore stopped before the next one starts, without any comparison of clocks.
 */

import { MAX_TTL_MS } from "../../base/limits.ts";
import { groupBy } from "../../base/lists.ts";
import { encode } from "../../base/schema.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import { nextCheckpointMs } from "../../protocol/lease-checkpoints.ts";
import {
  isHeldBy,
  type LeaseRequest,
  type LeaseChange,
  leaseChange,
  type Lease,
} from "../../protocol/leases.ts";
import { RECORD_KIND } from "../../protocol/record.ts";
import type { Response } from "../../protocol/responses.ts";
import type { Core } from "../../raft/core.ts";
import type { RaftTimings } from "../../raft/types.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { Respond } from "../responses.ts";
import type { DiskQuorum } from "./disk-quorum.ts";
import {
  type PendingResponse,
  immediateRejection,
  type AppendInternal,
} from "./internal-entries.ts";
import type { ReadQueue } from "./read-queue.ts";

/**
 * The minimum TTL of a lease, in multiples of the longest election timeout. Half of the TTL must be
 * long enough to elect a new leader, so that a holder keeps its lock when the leader fails.
 */
export const MIN_TTL_ELECTION_TIMEOUTS = 12;
/**
 * The delay before the leader retries a release that it could not append. It also limits how often
 * the leader checks the deadlines of waiting clients, because each check visits all of them.
 */
const RECHECK_INTERVAL_MS = 100;
/** The longest time for which the leader holds a request that waits for a lease to become free. */
const MAX_WAIT_MS = 10_000;
/**
 * The maximum number of clients waiting for leases. Further clients get a response without waiting.
 */
const MAX_WAITERS = 10_000;

const TOO_MANY_LEASES_TEXT = "the cluster already has the maximum number of locks and consumers";
const PREDECESSOR_MAY_HOLD_TEXT =
  "this cluster was restored or recovered less than one TTL ago, and a client of the old cluster may still hold the lock";

/** A client that is waiting until the holder with the fencing token `token` loses a lease. */
interface Waiter {
  readonly name: string;
  readonly token: LogIndex;
  readonly deadlineMs: MonotonicMs;
  readonly respond: Respond;
}

/** The dependencies of `LeaseManager`. */
export interface LeaseManagerDependencies {
  readonly timings: Pick<RaftTimings, "electionMaxMs">;
  readonly core: Pick<Core, "commitIndex">;
  readonly log: Pick<LogStore, "lastIndex" | "acceptsEntries" | "state">;
  readonly reads: Pick<ReadQueue, "handleRequest">;
  readonly diskQuorum: Pick<DiskQuorum, "isFull">;
  readonly directory: Pick<DataDirectory, "identity">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly append: AppendInternal;
}

/**
 * Serves lease requests, and releases the leases that were not renewed in time. Only the leader
 * uses it.
 */
export class LeaseManager {
  readonly #deps: LeaseManagerDependencies;
  #leaderSinceMs: MonotonicMs = 0;
  /** The time at which this leader granted or last renewed each lease, by fencing token. */
  #renewedMs = new Map<LogIndex, MonotonicMs>();
  /** The ages that the log had at this leader's election, by fencing token. */
  readonly #inheritedAgesMs = new Map<LogIndex, number>();
  /** The index of the entry with which this leader has reset a lease's age, by fencing token. */
  readonly #resetIndexes = new Map<LogIndex, LogIndex>();
  #nextCheckpointMs: MonotonicMs = Infinity;
  #nextCheckMs: MonotonicMs = Infinity;
  readonly #waiters = new Set<Waiter>();
  /** The indexes of the uncommitted release entries. Their commit wakes the waiting clients. */
  #uncommittedReleases: LogIndex[] = [];

  constructor(deps: LeaseManagerDependencies) {
    this.#deps = deps;
  }

  /**
   * Resets all lease timers after this node has gained or lost leadership.
   *
   * @param leaderSinceMs - The current time if this node has become the leader, and null otherwise.
   */
  handleRoleChange(leaderSinceMs: MonotonicMs | null): void {
    this.#leaderSinceMs = leaderSinceMs ?? 0;
    this.#nextCheckMs = leaderSinceMs ?? Infinity;
    this.#nextCheckpointMs = this.#leaderSinceMs + nextCheckpointMs(0);
    this.#renewedMs.clear();
    if (leaderSinceMs === null) this.#resetIndexes.clear();
    this.#inheritedAgesMs.clear();
    for (const { token, ageMs } of this.#deps.log.state.leases.active)
      this.#inheritedAgesMs.set(token, ageMs);
    // Drop the waiting clients without a response, because they retry with the next leader.
    this.#waiters.clear();
    this.#uncommittedReleases = [];
  }

  /**
   * Handles a request to read, renew, wait for or change a lease. A request that changes nothing
   * renews the lease if it contains the holder's fencing token, unless it is a `wait` request.
   *
   * @param respond - Used only if this method returns null. It is called when a quorum has
   *   confirmed the state of the lease, or when a wait ends. It is not called if the client's own
   *   acquisition, release, deletion or reset of the lease's age is still uncommitted.
   * @returns A rejection, or the response to send once the change is committed. Null if there is
   *   nothing to append.
   */
  handleRequest(
    request: LeaseRequest,
    respond: Respond,
    nowMs: MonotonicMs,
  ): PendingResponse | null {
    if (request.type === "wait") {
      const { name, token, waitMs } = request;
      if (!isHeldBy(this.#committedLease(name), token) || this.#waiters.size >= MAX_WAITERS)
        return this.handleRequest({ type: "get", name, token: 0 }, respond, nowMs);
      const deadlineMs = nowMs + Math.min(waitMs, MAX_WAIT_MS);
      this.#waiters.add({ name, token, respond, deadlineMs });
      this.#nextCheckMs = Math.min(this.#nextCheckMs, nowMs + RECHECK_INTERVAL_MS);
      return null;
    }
    const pending = request.type === "get" ? null : this.#maybeAppendChange(request, nowMs);
    if (pending !== null) return pending;
    if (request.type !== "get" && this.#handleUncommittedRetry(request, nowMs)) return null;
    const token = "token" in request ? request.token : 0;
    const lease = request.name === null ? undefined : this.#deps.log.state.leases.get(request.name);
    const isRenewal = isHeldBy(lease, token);
    if (isRenewal) this.#renewedMs.set(token, nowMs);
    // The next leader would continue from the recorded age, so this renewal must reset it.
    if (isRenewal && lease.ageMs > 0)
      return this.#maybeAppendChange(
        { type: "checkpoint", name: lease.name, token, ageMs: 0 },
        nowMs,
      );
    this.#deps.reads.handleRequest(
      null,
      (response) => {
        const result =
          response.type === "readIndex" ? this.#readCommitted(request.name, token) : response;
        if (result !== null) respond(result);
      },
      nowMs,
      isRenewal ? token : null,
    );
    return null;
  }

  /**
   * Reports whether `change` repeats an acquisition or a deletion that is not committed yet. Such a
   * retry gets no response, because the committed state would tell the client that it has failed.
   * A repeated acquisition renews the lease, because a slow commit could otherwise use up the TTL.
   */
  #handleUncommittedRetry(change: LeaseChange, nowMs: MonotonicMs): boolean {
    const { core, log } = this.#deps;
    const latest = log.state.leases.get(change.name);
    if (change.type === "release")
      return (
        change.deletes &&
        latest === undefined &&
        this.#committedLease(change.name)?.token === change.token
      );
    if (change.type !== "acquire" || latest?.holder?.id !== change.holder.id) return false;
    if (latest.token <= core.commitIndex) return false;
    this.#renewedMs.set(latest.token, nowMs);
    return true;
  }

  /**
   * Returns the time at which `expireLeases` is next due. It is due as soon as a release commits.
   */
  nextDeadlineMs(): MonotonicMs {
    return (this.#uncommittedReleases[0] ?? Infinity) <= this.#deps.core.commitIndex
      ? 0
      : this.#nextCheckMs;
  }

  /**
   * Appends a release entry for each lease that has not been renewed within its TTL, and responds
   * to the clients whose wait is over. Also appends the checkpoints that are due. Run-once jobs do
   * not expire. Call at `nextDeadlineMs`.
   */
  expireLeases(nowMs: MonotonicMs): void {
    const renewedMs = new Map<LogIndex, MonotonicMs>();
    const isCheckpointDue = nowMs >= this.#nextCheckpointMs;
    if (isCheckpointDue)
      this.#nextCheckpointMs = this.#leaderSinceMs + nextCheckpointMs(nowMs - this.#leaderSinceMs);
    // A checkpoint makes the next renewal depend on a write, which a full disk could reject.
    const writesCheckpoints = isCheckpointDue && !this.#deps.diskQuorum.isFull();
    this.#nextCheckMs = Infinity;
    for (const { name, kind, holder, ttlMs, token } of [...this.#deps.log.state.leases.active]) {
      if (holder === null) continue;
      const lastRenewalMs = this.#lastRenewalMs(token);
      const isInherited = !this.#renewedMs.has(token);
      if (!isInherited) renewedMs.set(token, lastRenewalMs);
      if (kind === "once") continue;
      const expiryMs = lastRenewalMs + ttlMs;
      if (expiryMs <= nowMs)
        this.#maybeAppendChange({ type: "release", name, token, deletes: false }, nowMs);
      else if (isInherited && writesCheckpoints) {
        const ageMs = Math.floor(nowMs - lastRenewalMs);
        this.#maybeAppendChange({ type: "checkpoint", name, token, ageMs }, nowMs);
      }
      this.#nextCheckMs = Math.min(
        this.#nextCheckMs,
        isInherited ? this.#nextCheckpointMs : Infinity,
        expiryMs > nowMs ? expiryMs : nowMs + RECHECK_INTERVAL_MS,
      );
    }
    this.#renewedMs = renewedMs;
    const { commitIndex } = this.#deps.core;
    this.#uncommittedReleases = this.#uncommittedReleases.filter((index) => index > commitIndex);
    this.#respondToWaiters(nowMs);
  }

  /**
   * Returns the time from which the TTL of a lease is measured. The holder may have renewed the
   * lease with the previous leader until the election, unless a checkpoint shows otherwise.
   */
  #lastRenewalMs(token: LogIndex): MonotonicMs {
    const inheritedAgeMs = this.#inheritedAgesMs.get(token) ?? 0;
    return this.#renewedMs.get(token) ?? this.#leaderSinceMs - inheritedAgeMs;
  }

  /** Responds to each waiting client whose lease is no longer held or whose deadline has passed. */
  #respondToWaiters(nowMs: MonotonicMs): void {
    for (const waiter of this.#waiters) {
      const { name, token, deadlineMs, respond } = waiter;
      const lease = this.#committedLease(name);
      if (nowMs < deadlineMs && isHeldBy(lease, token))
        this.#nextCheckMs = Math.min(
          this.#nextCheckMs,
          Math.max(deadlineMs, nowMs + RECHECK_INTERVAL_MS),
        );
      else {
        this.#waiters.delete(waiter);
        // This response needs no confirmation by a quorum. The client uses it only to send an
        // acquire request, which must itself be committed.
        respond(this.#buildResponse([lease]));
      }
    }
  }

  #committedLease(name: string): Lease | undefined {
    const { core, log } = this.#deps;
    return log.state.leases.get(name, core.commitIndex);
  }

  /**
   * Appends an entry for a lease change, or rejects the change. Returns null if the change would
   * have no effect, for example because it is a retry.
   */
  #maybeAppendChange(requested: LeaseChange, nowMs: MonotonicMs): PendingResponse | null {
    const { timings, log, clock, append } = this.#deps;
    const change = withMinimumTtl(requested, timings.electionMaxMs);
    const lease = log.state.leases.get(change.name);
    if (change.type === "offset" && change.offset > log.lastIndex) {
      const text = `the consumer cannot continue at index ${change.offset + 1}, because the log ends at index ${log.lastIndex}; choose an index of at most ${log.lastIndex + 1}`;
      return immediateRejection("bad request", text);
    }
    // A client that has released a consumer can no longer save its offset.
    if (change.type === "offset" && lease?.holder === null) return null;
    const isNewJob = change.type === "acquire" && change.kind === "once" && lease === undefined;
    if (isNewJob && log.state.leases.isFull("once")) {
      this.#endLeastRecentlyRenewedJob(nowMs);
      if (log.state.leases.isFull("once"))
        return immediateRejection(log.acceptsEntries ? "busy" : "disk full");
    }
    if (log.state.leases.preview(change, log.lastIndex + 1, clock.wallMs()) === undefined) {
      const isNew = change.type === "acquire" && lease === undefined;
      const isFull = isNew && log.state.leases.isFull(change.kind);
      return isFull ? immediateRejection("bad request", TOO_MANY_LEASES_TEXT) : null;
    }
    if (change.type === "acquire" && this.#mayBeHeldInPredecessor(change))
      return immediateRejection("busy", PREDECESSOR_MAY_HOLD_TEXT);
    if (!log.acceptsEntries) return immediateRejection("disk full");
    const index = append(RECORD_KIND[change.type], encode(leaseChange, change));
    if (index === null) return immediateRejection("busy");
    if (change.type === "release") this.#uncommittedReleases.push(index);
    if (change.type === "checkpoint" && change.ageMs === 0)
      this.#resetIndexes.set(change.token, index);
    if (change.type === "acquire") {
      this.#renewedMs.set(index, nowMs);
      this.#nextCheckMs = Math.min(this.#nextCheckMs, nowMs + change.ttlMs);
    }
    return { index, response: this.#buildResponse([log.state.leases.get(change.name)]) };
  }

  /**
   * Marks the least recently renewed run-once job as finished, to free a slot for a new job. The
   * key of the ended job stays reserved like that of any finished job. If its command is still
   * running, only the exit code is lost.
   */
  #endLeastRecentlyRenewedJob(nowMs: MonotonicMs): void {
    const jobs = [...this.#deps.log.state.leases.active].filter(({ kind }) => kind === "once");
    const { name, token } = jobs.reduce((a, b) => {
      const order =
        this.#lastRenewalMs(a.token) - this.#lastRenewalMs(b.token) || a.token - b.token;
      return order < 0 ? a : b;
    });
    this.#maybeAppendChange({ type: "done", name, token, exit: null, tookMs: null }, nowMs);
  }

  /**
   * Reports whether a client of the cluster from which this one was restored or recovered may still
   * rely on the lock. That cluster may have granted it in entries that this log lacks. The holder
   * stops within its TTL, which is assumed to be the TTL that is requested now.
   *
   * This uses the wall clock, because the delay must not start again after a restart. The absolute
   * value bounds the delay if the clock is behind.
   */
  #mayBeHeldInPredecessor({ kind, ttlMs }: Extract<LeaseChange, { type: "acquire" }>): boolean {
    const { bootstrapRecord, createdAtMs } = this.#deps.directory.identity;
    if (kind === "once" || (bootstrapRecord?.predecessor ?? null) === null || createdAtMs === null)
      return false;
    return Math.abs(this.#deps.clock.wallMs() - createdAtMs) < ttlMs;
  }

  /**
   * Builds a response with the committed state of one lease, or of all leases if `name` is null.
   *
   * @returns Null if the log has an uncommitted release for `token`. The leader can then confirm
   *   neither outcome, because the next leader may keep or discard that release. Also null if a
   *   reset of the lease's age is uncommitted, because the next leader may have only the
   *   checkpoint.
   */
  #readCommitted(name: string | null, token: LogIndex): Response | null {
    const { core, log } = this.#deps;
    if (name === null) {
      const waitersByToken = groupBy(this.#waiters, (waiter) => waiter.token);
      return this.#buildResponse(
        log.state.leases.snapshotAt(core.commitIndex).rows,
        waitersByToken,
      );
    }
    if ((this.#resetIndexes.get(token) ?? 0) > core.commitIndex) return null;
    const lease = this.#committedLease(name);
    const isReleasePending = isHeldBy(lease, token) && !log.state.leases.isHeld({ name, token });
    return isReleasePending ? null : this.#buildResponse([lease]);
  }

  /**
   * Builds a response that lists leases. For each held lease, adds the time since its last renewal
   * and the number of waiting clients.
   */
  #buildResponse(
    leases: readonly (Lease | undefined)[],
    waitersByToken: ReadonlyMap<LogIndex, readonly Waiter[]> = new Map(),
  ): Response {
    const { core, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const rows = leases.flatMap((lease) => {
      if (lease === undefined) return [];
      const { holder, done, token } = lease;
      if (holder === null || done !== null) return lease;
      const lastContactMs = Math.round(nowMs - this.#lastRenewalMs(token));
      return {
        ...lease,
        live: { lastContactMs, waiting: waitersByToken.get(token)?.length ?? 0 },
      };
    });
    return { type: "leases", rows, commitIndex: core.commitIndex };
  }
}

/**
 * Raises the TTL of an acquire request if the election timeout is long, because the lease could
 * otherwise expire before a new leader is elected.
 */
function withMinimumTtl(change: LeaseChange, electionMaxMs: number): LeaseChange {
  if (change.type !== "acquire") return change;
  const minTtlMs = Math.min(Math.ceil(MIN_TTL_ELECTION_TIMEOUTS * electionMaxMs), MAX_TTL_MS);
  return { ...change, ttlMs: Math.max(change.ttlMs, minTtlMs) };
}

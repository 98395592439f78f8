/** Locks, readers and jobs, as their leader looks after them. What a claim asks for is written only
 *  if the name is free at the end of the log, and everything else only with the token that has it
 *  (state/replicated-state.ts has the rules).
 *
 *      claim ──committed──> its index is the token ──nobody asks for the period T──> released
 *                                  └──"is it still mine?"──┘ counts from the question on
 *
 *  The holder counts T from the moment at which it sent the last question that was confirmed, and
 *  has ended what it runs by 9T/10. This leader counts from that question's arrival, or a later
 *  one, so the next holder begins when the one before has ended, though no clock is compared. */

import { groupBy } from "../../base/lists.ts";
import { encode } from "../../base/schema.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import {
  isHeldBy,
  type LeaseRequest,
  type LeaseChange,
  leaseChange,
  type Lease,
  MAX_TTL_MS,
  UNKNOWN_OUTCOME,
} from "../../protocol/leases.ts";
import { RECORD_KIND } from "../../protocol/record.ts";
import type { Response } from "../../protocol/responses.ts";
import type { Core } from "../../raft/core.ts";
import type { RaftTimings } from "../../raft/types.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { Respond } from "../responses.ts";
import {
  type PendingResponse,
  immediateRejection,
  type AppendInternal,
} from "./internal-entries.ts";
import type { ReadQueue } from "./read-queue.ts";

/** A lock outlasts the election of another leader if its period has so many election timeouts:
 *  half of it has to. */
export const MIN_TTL_ELECTION_TIMEOUTS = 12;
/** A release that could not be written is tried again after this, and so often at most it is looked
 *  who has waited long enough: each look is at all of them. */
const RECHECK_INTERVAL_MS = 100;
/** Nobody waits here for longer, whatever was asked. */
const MAX_WAIT_MS = 10_000;
/** So many may wait at once; more are answered at once. */
const MAX_WAITERS = 10_000;

const TOO_MANY_LEASES_TEXT = "the cluster already has the maximum number of locks and consumers";
const PREDECESSOR_MAY_HOLD_TEXT =
  "this cluster was restored or recovered less than one TTL ago, and a client of the old cluster may still hold the lock";

/** Whoever wants what that token has. */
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
  readonly directory: Pick<DataDirectory, "identity">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly append: AppendInternal;
}

/** All of it is for the leader to ask. */
export class LeaseManager {
  readonly #deps: LeaseManagerDependencies;
  #leaderSinceMs: MonotonicMs = 0;
  /** When a token was given out by this leader, or its holder asked last. */
  #renewedMs = new Map<LogIndex, MonotonicMs>();
  #nextCheckMs: MonotonicMs = Infinity;
  readonly #waiters = new Set<Waiter>();
  /** Releases that are not committed yet: then those who wait are answered. */
  #uncommittedReleases: LogIndex[] = [];

  constructor(deps: LeaseManagerDependencies) {
    this.#deps = deps;
  }

  /** This node leads since now; null: no more. */
  handleRoleChange(leaderSinceMs: MonotonicMs | null): void {
    this.#leaderSinceMs = leaderSinceMs ?? 0;
    this.#nextCheckMs = leaderSinceMs ?? Infinity;
    this.#renewedMs.clear();
    // They ask the next leader.
    this.#waiters.clear();
    this.#uncommittedReleases = [];
  }

  /** What somebody asks for. Null: nothing is to be written, and `respond` is called once a majority
   *  has confirmed how it stands, or never while that is open. */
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
    const token = "token" in request ? request.token : 0;
    if (request.name !== null && this.#deps.log.state.leases.isHeld({ name: request.name, token }))
      this.#renewedMs.set(token, nowMs);
    this.#deps.reads.handleRequest(
      null,
      (response) => {
        const result =
          response.type === "readIndex" ? this.#readCommitted(request.name, token) : response;
        if (result !== null) respond(result);
      },
      nowMs,
    );
    return null;
  }

  nextDeadlineMs(): MonotonicMs {
    return (this.#uncommittedReleases[0] ?? Infinity) <= this.#deps.core.commitIndex
      ? 0
      : this.#nextCheckMs;
  }

  /** Takes back what its holder has not asked for in time. Call at nextDeadlineMs. */
  expireLeases(nowMs: MonotonicMs): void {
    const renewedMs = new Map<LogIndex, MonotonicMs>();
    this.#nextCheckMs = Infinity;
    for (const { name, kind, holder, ttlMs, token } of [...this.#deps.log.state.leases.active]) {
      if (holder === null) continue;
      const lastRenewalMs = this.#lastRenewalMs(token);
      renewedMs.set(token, lastRenewalMs);
      if (kind === "once") continue;
      const expiryMs = lastRenewalMs + ttlMs;
      if (expiryMs <= nowMs)
        this.#maybeAppendChange({ type: "release", name, token, deletes: false }, nowMs);
      this.#nextCheckMs = Math.min(
        this.#nextCheckMs,
        expiryMs > nowMs ? expiryMs : nowMs + RECHECK_INTERVAL_MS,
      );
    }
    this.#renewedMs = renewedMs;
    const { commitIndex } = this.#deps.core;
    this.#uncommittedReleases = this.#uncommittedReleases.filter((index) => index > commitIndex);
    this.#respondToWaiters(nowMs);
  }

  /** Whoever asked before the election asked another leader. */
  #lastRenewalMs(token: LogIndex): MonotonicMs {
    return Math.max(this.#renewedMs.get(token) ?? 0, this.#leaderSinceMs);
  }

  #respondToWaiters(nowMs: MonotonicMs): void {
    for (const waiting of this.#waiters) {
      const { name, token, deadlineMs, respond } = waiting;
      const lease = this.#committedLease(name);
      if (nowMs < deadlineMs && isHeldBy(lease, token))
        this.#nextCheckMs = Math.min(
          this.#nextCheckMs,
          Math.max(deadlineMs, nowMs + RECHECK_INTERVAL_MS),
        );
      else {
        this.#waiters.delete(waiting);
        // Nothing depends on it but a claim, which has to be committed.
        respond(this.#buildResponse([lease]));
      }
    }
  }

  #committedLease(name: string): Lease | undefined {
    const { core, log } = this.#deps;
    return log.state.leases.get(name, core.commitIndex);
  }

  /** Null: it would change nothing, such as a copy of what was done. */
  #maybeAppendChange(requested: LeaseChange, nowMs: MonotonicMs): PendingResponse | null {
    const { timings, log, clock, append } = this.#deps;
    const change = withMinimumTtl(requested, timings.electionMaxMs);
    const lease = log.state.leases.get(change.name);
    if (change.type === "offset" && change.offset > log.lastIndex) {
      const text = `the consumer cannot continue at index ${change.offset + 1}, because the log ends at index ${log.lastIndex}; choose an index of at most ${log.lastIndex + 1}`;
      return immediateRejection("bad request", text);
    }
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
    if (change.type === "acquire") {
      this.#renewedMs.set(index, nowMs);
      this.#nextCheckMs = Math.min(this.#nextCheckMs, nowMs + change.ttlMs);
    }
    return { index, response: this.#buildResponse([log.state.leases.get(change.name)]) };
  }

  /**
   * Makes room for a new job. The ended job joins the finished ones, so its key stays taken for as
   * long as theirs. If its command is still running, only its exit code is lost.
   */
  #endLeastRecentlyRenewedJob(nowMs: MonotonicMs): void {
    const jobs = [...this.#deps.log.state.leases.active].filter(({ kind }) => kind === "once");
    const { name, token } = jobs.reduce((a, b) => {
      const order =
        this.#lastRenewalMs(a.token) - this.#lastRenewalMs(b.token) || a.token - b.token;
      return order < 0 ? a : b;
    });
    this.#maybeAppendChange({ type: "done", name, token, ...UNKNOWN_OUTCOME }, nowMs);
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

  /** As they are committed. Null while the asker's release is in the log and not committed: it may
   *  be lost with this leader. */
  #readCommitted(name: string | null, token: LogIndex): Response | null {
    const { core, log } = this.#deps;
    if (name === null) {
      const waiting = groupBy(this.#waiters, (waiter) => waiter.token);
      return this.#buildResponse(log.state.leases.snapshotAt(core.commitIndex).rows, waiting);
    }
    const lease = this.#committedLease(name);
    const isReleasePending = isHeldBy(lease, token) && !log.state.leases.isHeld({ name, token });
    return isReleasePending ? null : this.#buildResponse([lease]);
  }

  #buildResponse(
    leases: readonly (Lease | undefined)[],
    waiting: ReadonlyMap<LogIndex, readonly Waiter[]> = new Map(),
  ): Response {
    const { core, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const rows = leases.flatMap((lease) => {
      if (lease === undefined) return [];
      const { holder, done, token } = lease;
      if (holder === null || done !== null) return lease;
      const renewedMs = Math.round(nowMs - this.#lastRenewalMs(token));
      return {
        ...lease,
        live: { lastContactMs: renewedMs, waiting: waiting.get(token)?.length ?? 0 },
      };
    });
    return { type: "leases", rows, commitIndex: core.commitIndex };
  }
}

/** With long election timeouts the usual period would be over before another leader is elected. */
function withMinimumTtl(change: LeaseChange, electionMaxMs: number): LeaseChange {
  if (change.type !== "acquire") return change;
  const minTtlMs = Math.min(Math.ceil(MIN_TTL_ELECTION_TIMEOUTS * electionMaxMs), MAX_TTL_MS);
  return { ...change, ttlMs: Math.max(change.ttlMs, minTtlMs) };
}

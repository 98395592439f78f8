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
import { type Pending, refusal, type AppendInternal } from "./internal-entries.ts";
import type { Reads } from "./read-queue.ts";

/** A lock outlasts the election of another leader if its period has so many election timeouts:
 *  half of it has to. */
export const PERIOD_ELECTIONS = 12;
/** A release that could not be written is tried again after this, and so often at most it is looked
 *  who has waited long enough: each look is at all of them. */
const AGAIN_MS = 100;
/** Nobody waits here for longer, whatever was asked. */
const WAIT_MS_MAX = 10_000;
/** So many may wait at once; more are answered at once. */
const WAITING_MAX = 10_000;

const TOO_MANY_NAMES = "the cluster already has the maximum number of locks and consumers";
const PREDECESSOR_MAY_HOLD =
  "this cluster was restored or recovered less than one TTL ago, and a client of the old cluster may still hold the lock";

/** Whoever wants what that token has. */
interface Waiting {
  readonly name: string;
  readonly token: LogIndex;
  readonly untilMs: MonotonicMs;
  readonly answer: Respond;
}

/** The dependencies of `Names`. */
export interface NamesDependencies {
  readonly timings: Pick<RaftTimings, "electionMaxMs">;
  readonly core: Pick<Core, "commitIndex">;
  readonly log: Pick<LogStore, "lastIndex" | "acceptsEntries" | "state">;
  readonly reads: Pick<Reads, "offer">;
  readonly directory: Pick<DataDirectory, "identity">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly append: AppendInternal;
}

/** All of it is for the leader to ask. */
export class Names {
  readonly #deps: NamesDependencies;
  #leadsSinceMs: MonotonicMs = 0;
  /** When a token was given out by this leader, or its holder asked last. */
  #heardMs = new Map<LogIndex, MonotonicMs>();
  #lookAtMs: MonotonicMs = Infinity;
  readonly #waiting = new Set<Waiting>();
  /** Releases that are not committed yet: then those who wait are answered. */
  #releases: LogIndex[] = [];

  constructor(deps: NamesDependencies) {
    this.#deps = deps;
  }

  /** This node leads since now; null: no more. */
  leads(sinceMs: MonotonicMs | null): void {
    this.#leadsSinceMs = sinceMs ?? 0;
    this.#lookAtMs = sinceMs ?? Infinity;
    this.#heardMs.clear();
    // They ask the next leader.
    this.#waiting.clear();
    this.#releases = [];
  }

  /** What somebody asks for. Null: nothing is to be written, and `answer` is called once a majority
   *  has confirmed how it stands, or never while that is open. */
  offer(ask: LeaseRequest, answer: Respond, nowMs: MonotonicMs): Pending | null {
    if (ask.type === "wait") {
      const { name, token, waitMs } = ask;
      if (!isHeldBy(this.#committed(name), token) || this.#waiting.size >= WAITING_MAX)
        return this.offer({ type: "get", name, token: 0 }, answer, nowMs);
      const untilMs = nowMs + Math.min(waitMs, WAIT_MS_MAX);
      this.#waiting.add({ name, token, answer, untilMs });
      this.#lookAtMs = Math.min(this.#lookAtMs, nowMs + AGAIN_MS);
      return null;
    }
    const pending = ask.type === "get" ? null : this.#change(ask, nowMs);
    if (pending !== null) return pending;
    const token = "token" in ask ? ask.token : 0;
    if (ask.name !== null && this.#deps.log.state.leases.isHeld({ name: ask.name, token }))
      this.#heardMs.set(token, nowMs);
    this.#deps.reads.offer(
      null,
      (response) => {
        const said = response.type === "readIndex" ? this.#rows(ask.name, token) : response;
        if (said !== null) answer(said);
      },
      nowMs,
    );
    return null;
  }

  nextDeadlineMs(): MonotonicMs {
    return (this.#releases[0] ?? Infinity) <= this.#deps.core.commitIndex ? 0 : this.#lookAtMs;
  }

  /** Takes back what its holder has not asked for in time. Call at nextDeadlineMs. */
  look(nowMs: MonotonicMs): void {
    const heardMs = new Map<LogIndex, MonotonicMs>();
    this.#lookAtMs = Infinity;
    for (const { name, kind, holder, ttlMs, token } of [...this.#deps.log.state.leases.active]) {
      if (holder === null) continue;
      const lastMs = this.#heardAtMs(token);
      heardMs.set(token, lastMs);
      if (kind === "once") continue;
      const overMs = lastMs + ttlMs;
      if (overMs <= nowMs) this.#change({ type: "release", name, token, deletes: false }, nowMs);
      this.#lookAtMs = Math.min(this.#lookAtMs, overMs > nowMs ? overMs : nowMs + AGAIN_MS);
    }
    this.#heardMs = heardMs;
    const { commitIndex } = this.#deps.core;
    this.#releases = this.#releases.filter((index) => index > commitIndex);
    this.#answerWaiting(nowMs);
  }

  /** Whoever asked before the election asked another leader. */
  #heardAtMs(token: LogIndex): MonotonicMs {
    return Math.max(this.#heardMs.get(token) ?? 0, this.#leadsSinceMs);
  }

  #answerWaiting(nowMs: MonotonicMs): void {
    for (const waiting of this.#waiting) {
      const { name, token, untilMs, answer } = waiting;
      const row = this.#committed(name);
      if (nowMs < untilMs && isHeldBy(row, token))
        this.#lookAtMs = Math.min(this.#lookAtMs, Math.max(untilMs, nowMs + AGAIN_MS));
      else {
        this.#waiting.delete(waiting);
        // Nothing depends on it but a claim, which has to be committed.
        answer(this.#told([row]));
      }
    }
  }

  #committed(name: string): Lease | undefined {
    const { core, log } = this.#deps;
    return log.state.leases.get(name, core.commitIndex);
  }

  /** Null: it would change nothing, such as a copy of what was done. */
  #change(asked: LeaseChange, nowMs: MonotonicMs): Pending | null {
    const { timings, log, clock, append } = this.#deps;
    const change = outlasting(asked, timings.electionMaxMs);
    const row = log.state.leases.get(change.name);
    if (change.type === "offset" && change.offset > log.lastIndex) {
      const text = `the consumer cannot continue at index ${change.offset + 1}, because the log ends at index ${log.lastIndex}; choose an index of at most ${log.lastIndex + 1}`;
      return refusal("bad request", text);
    }
    const isNewJob = change.type === "acquire" && change.kind === "once" && row === undefined;
    if (isNewJob && log.state.leases.isFull("once")) {
      this.#endLongestSilentJob(nowMs);
      if (log.state.leases.isFull("once"))
        return refusal(log.acceptsEntries ? "busy" : "disk full");
    }
    if (log.state.leases.preview(change, log.lastIndex + 1, clock.wallMs()) === undefined) {
      const isNew = change.type === "acquire" && row === undefined;
      const isFull = isNew && log.state.leases.isFull(change.kind);
      return isFull ? refusal("bad request", TOO_MANY_NAMES) : null;
    }
    if (change.type === "acquire" && this.#mayBeHeldInPredecessor(change))
      return refusal("busy", PREDECESSOR_MAY_HOLD);
    if (!log.acceptsEntries) return refusal("disk full");
    const index = append(RECORD_KIND[change.type], encode(leaseChange, change));
    if (index === null) return refusal("busy");
    if (change.type === "release") this.#releases.push(index);
    if (change.type === "acquire") {
      this.#heardMs.set(index, nowMs);
      this.#lookAtMs = Math.min(this.#lookAtMs, nowMs + change.ttlMs);
    }
    return { index, response: this.#told([log.state.leases.get(change.name)]) };
  }

  /**
   * Makes room for a new job. The ended job joins the finished ones, so its key stays taken for as
   * long as theirs. If its command is still running, only its exit code is lost.
   */
  #endLongestSilentJob(nowMs: MonotonicMs): void {
    const jobs = [...this.#deps.log.state.leases.active].filter(({ kind }) => kind === "once");
    const { name, token } = jobs.reduce((a, b) => {
      const order = this.#heardAtMs(a.token) - this.#heardAtMs(b.token) || a.token - b.token;
      return order < 0 ? a : b;
    });
    this.#change({ type: "done", name, token, ...UNKNOWN_OUTCOME }, nowMs);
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
    const { bootstrapRecord: founding, createdAtMs } = this.#deps.directory.identity;
    if (kind === "once" || (founding?.predecessor ?? null) === null || createdAtMs === null)
      return false;
    return Math.abs(this.#deps.clock.wallMs() - createdAtMs) < ttlMs;
  }

  /** As they are committed. Null while the asker's release is in the log and not committed: it may
   *  be lost with this leader. */
  #rows(name: string | null, token: LogIndex): Response | null {
    const { core, log } = this.#deps;
    if (name === null) {
      const waiting = groupBy(this.#waiting, (one) => one.token);
      return this.#told(log.state.leases.snapshotAt(core.commitIndex).rows, waiting);
    }
    const row = this.#committed(name);
    const isOpen = isHeldBy(row, token) && !log.state.leases.isHeld({ name, token });
    return isOpen ? null : this.#told([row]);
  }

  #told(
    rows: readonly (Lease | undefined)[],
    waiting: ReadonlyMap<LogIndex, readonly Waiting[]> = new Map(),
  ): Response {
    const { core, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const told = rows.flatMap((row) => {
      if (row === undefined) return [];
      const { holder, done, token } = row;
      if (holder === null || done !== null) return row;
      const heardMs = Math.round(nowMs - this.#heardAtMs(token));
      return { ...row, live: { lastContactMs: heardMs, waiting: waiting.get(token)?.length ?? 0 } };
    });
    return { type: "leases", rows: told, commitIndex: core.commitIndex };
  }
}

/** With long election timeouts the usual period would be over before another leader is elected. */
function outlasting(change: LeaseChange, electionMaxMs: number): LeaseChange {
  if (change.type !== "acquire") return change;
  const leastMs = Math.min(Math.ceil(PERIOD_ELECTIONS * electionMaxMs), MAX_TTL_MS);
  return { ...change, ttlMs: Math.max(change.ttlMs, leastMs) };
}

/** What a leader does with the appends of clients (§8, thesis §6.3): each request enters the log
 *  once, those of one client in the order of their sequences, and is answered only when its fate is
 *  known.
 *
 *      offered ──next in order──> appended ──committed──> "appended"
 *        │                           └──leadership lost──> "unknown"
 *        ├──already in the log───────^
 *        ├──later in order, large, or its condition not decided──> held ──its turn──> appended
 *        │                                                       ├──a round confirmed──> "if last", "lock lost"
 *        │                                                       └──time over──> "expected" / "busy"
 *        └──anything else──> refused at once
 *
 *  The log is one order, so a small entry waits for everything that was appended before it. A large
 *  request is therefore held until little is on its way to commitment, or its time is over; small
 *  ones of other clients go past it.
 *
 *  Pure: time is an argument, the log takes what is appended into memory. The work is per record,
 *  never per entry. */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import { Histogram, LATENCY_BOUNDS_MS } from "../../base/histogram.ts";
import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import { type HeldLock, formatHolder } from "../../protocol/leases.ts";
import {
  checkPayloads,
  PAYLOADS_OFFSET,
  RECORD_KIND,
  type RecordHeader,
} from "../../protocol/record.ts";
import type { AppendRequest } from "../../protocol/requests.ts";
import type { Response } from "../../protocol/responses.ts";
import type { Core } from "../../raft/core.ts";
import { checkSequence } from "../../state/duplicate-detection.ts";
import type { LogStore } from "../../storage/log/store.ts";
import { type Respond, rejection } from "../responses.ts";
import type { LoopScheduler } from "../scheduler.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import type { DiskQuorum } from "./disk-quorum.ts";
import { findOriginalRecord, hasSamePayloads } from "./duplicate-lookup.ts";
import { type HeldRequest, HeldRequests, isLarge, isConditional } from "./held-requests.ts";
import type { ReadQueue } from "./read-queue.ts";

/** Records whose requesters wait for an answer. */
export const MAX_PENDING_RECORDS = 262_144;
/** Copies of one request that are answered; older copies go without (one answer settles the
 *  request). */
const MAX_ATTEMPTS_PER_RECORD = 8;

/** Appended and not yet given to this node's own disk: beyond that it takes no entries. */
const MAX_UNFLUSHED_BYTES = 32 << 20;
/** A large request enters when no more than this is appended and not committed, or not written
 *  here. */
const MAX_BACKLOG_FOR_LARGE_REQUEST_BYTES = 524_288;

/** A record in this leader's log that is not known to be committed. */
interface PendingRecord extends Pick<RecordHeader, "firstIndex" | "lastIndex" | "term" | "timeMs"> {
  readonly attempts: {
    readonly respond: Respond;
    readonly offset: number;
    readonly count: number;
    readonly duplicate: boolean;
  }[];
  /** When it entered the log; absent: that was under an earlier leader. */
  readonly appendedMs?: MonotonicMs;
}

/** What becomes of a request; a response refuses it. */
type Decision = "append" | "duplicate" | "hold" | Response;

const AWAITING_COMMIT_TEXT = "the leader is still waiting for an earlier entry to be committed";

/** The dependencies of `AppendQueue`. */
export interface AppendQueueDependencies {
  readonly core: Pick<
    Core,
    "commitIndex" | "uncommittedBytes" | "termAt" | "propose" | "persistedOn"
  >;
  readonly log: Pick<
    LogStore,
    | "baseIndex"
    | "lastIndex"
    | "unflushedBytes"
    | "acceptsEntries"
    | "state"
    | "appendNew"
    | "read"
    | "isReadPending"
  >;
  readonly reads: Pick<ReadQueue, "handleRequest">;
  readonly diskQuorum: Pick<DiskQuorum, "isFull">;
  readonly clusterClock: Pick<ClusterClock, "timeMs">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
}

export class AppendQueue {
  readonly #deps: AppendQueueDependencies;
  /** Sorted by index; those before #waitersFrom have been answered. */
  #pending: PendingRecord[] = [];
  #pendingStart = 0;
  readonly #held = new HeldRequests();

  /** From the log to the disks of a majority, ms. */
  readonly commitLatency = new Histogram(LATENCY_BOUNDS_MS);

  constructor(deps: AppendQueueDependencies) {
    this.#deps = deps;
  }

  /** Takes one request of a client; call only on the leader. It is answered once, now or later. */
  handleRequest(request: AppendRequest, respond: Respond, nowMs: MonotonicMs): void {
    const count = checkPayloads(request.payloads, MAX_ENTRY_BYTES);
    if (typeof count === "string")
      return respond(rejection("bad request", `the request is malformed (${count})`));
    if (count !== request.count)
      return respond(rejection("bad request", "the request is malformed (wrong entry count)"));
    const decision = this.#decide(request, null);
    if (decision === "hold") this.#hold(request, respond, nowMs);
    else if (this.#applyDecision(decision, request, respond, nowMs))
      this.#releaseHeldOfClient(request.clientId, nowMs);
  }

  /** Everything up to `commitIndex` is committed here. */
  handleCommit(commitIndex: LogIndex, nowMs: MonotonicMs): void {
    while (this.#pendingStart < this.#pending.length) {
      const record = this.#pending[this.#pendingStart]!;
      if (commitIndex < record.lastIndex) break;
      const { firstIndex, term, appendedMs } = record;
      const found = this.#deps.core.termAt(firstIndex);
      assert(found === term, () => `a leader's entry ${firstIndex} of term ${term}, not ${found}`);
      this.#pendingStart++;
      if (appendedMs !== undefined) this.commitLatency.add(nowMs - appendedMs);
      this.#acknowledge(record);
    }
    this.#dropAcknowledged();
  }

  /** Lets in what waited for the fate of an uncommitted entry, or until little was on its way. Call
   *  in every turn. Returns whether any entered. */
  releaseHeldRequests(nowMs: MonotonicMs): boolean {
    if (this.#held.count === 0) return false;
    const { lastIndex } = this.#deps.log;
    for (const clientId of this.#held.clientsToRecheck())
      this.#releaseHeldOfClient(clientId, nowMs);
    return this.#deps.log.lastIndex > lastIndex;
  }

  /** This node no longer leads. What was held was never appended; what was appended may still
   *  commit, which the next leader tells whoever asks again. */
  handleLeadershipLost(): void {
    for (const { respond } of this.#held.takeExpired(Infinity)) respond(rejection("not leader"));
    const records = this.#pending.splice(0).slice(this.#pendingStart);
    this.#pendingStart = 0;
    for (const { attempts } of records)
      for (const { respond } of attempts) respond(rejection("unknown"));
  }

  /** Call at nextDeadlineMs. */
  tick(nowMs: MonotonicMs): void {
    if (nowMs < this.#held.nextDeadlineMs) return;
    for (const held of this.#held.takeExpired(nowMs)) {
      const { request, respond, readIndex } = held;
      const decision = this.#decide(request, readIndex, true);
      if (decision === "hold") this.#rejectHeld(held);
      else if (this.#applyDecision(decision, request, respond, nowMs))
        this.#releaseHeldOfClient(request.clientId, nowMs);
    }
  }

  nextDeadlineMs(): MonotonicMs {
    return this.#held.nextDeadlineMs;
  }

  /** Clients' requests in memory, from their arrival until they are committed, and written here. */
  get pendingRequestBytes(): number {
    return this.#held.bytes + this.#backlogBytes;
  }

  get #backlogBytes(): number {
    const { core, log } = this.#deps;
    return Math.max(core.uncommittedBytes, log.unflushedBytes);
  }

  /** Requests that wait for their turn, and records that wait for commitment, with those that did a
   *  moment ago. */
  get sizes(): { readonly held: number; readonly waiting: number } {
    return { held: this.#held.count, waiting: this.#pending.length };
  }

  /** True when the request entered the log now. */
  #applyDecision(
    decision: Exclude<Decision, "hold">,
    request: AppendRequest,
    respond: Respond,
    nowMs: MonotonicMs,
  ): boolean {
    if (decision === "append") return this.#append(request, respond, nowMs);
    if (decision === "duplicate") this.#handleDuplicate(request, respond);
    else respond(decision);
    return false;
  }

  /** What has a condition asks at once for the round that a refusal needs. */
  #hold(request: AppendRequest, respond: Respond, nowMs: MonotonicMs): void {
    const held = this.#held.add(request, respond, nowMs);
    if (held === null) this.#rejectHeld({ request, respond });
    else if (isConditional(request)) this.#requestReadIndex(held);
  }

  /** Whether this node still leads, in a round sent from now on. */
  #requestReadIndex(held: HeldRequest): void {
    const { reads, clock, scheduler } = this.#deps;
    const respond = (response: Response): void => {
      const index = response.type === "readIndex" ? response.index : null;
      this.#handleReadIndex(held, index, clock.monotonicMs());
      scheduler.schedule();
    };
    reads.handleRequest(null, respond, clock.monotonicMs());
  }

  #handleReadIndex(held: HeldRequest, index: LogIndex | null, nowMs: MonotonicMs): void {
    if (!this.#held.has(held)) return;
    held.readIndex = index;
    if (index === null) {
      this.#held.remove(held);
      held.respond(
        rejection("busy", "the leader could not confirm its leadership with a quorum in time"),
      );
    }
    this.#releaseHeldOfClient(held.request.clientId, nowMs);
  }

  /** The rules of a session, in the order that matters: a duplicate is recognised before anything
   *  refuses it. `readIndex`: see Held. `isHoldExpired`: it has waited for long enough. */
  #decide(request: AppendRequest, readIndex: LogIndex | null, isHoldExpired = false): Decision {
    const { core, log, diskQuorum } = this.#deps;
    const session = log.state.sessions.get(request.clientId);
    const sequence = checkSequence(request, session, log.state.summary.evictedUpTo);
    if (sequence === "duplicate") return "duplicate";
    if (sequence === "overlap")
      return rejection(
        "bad request",
        `this request ID was already used for a request with fewer entries, which ended at index ${session?.lastIndex ?? 0}; choose a different request ID`,
      );
    if (sequence === "expired") {
      // Nobody can be born later than what this leader knows to be committed.
      if (core.commitIndex < log.state.summary.evictedUpTo) return rejection("busy");
      return rejection(
        "session expired",
        "the client session has expired; check the log before you retry",
      );
    }
    if (sequence === "early") return "hold";
    if (!log.acceptsEntries || diskQuorum.isFull()) return rejection("disk full");
    // A majority may be faster than this node's own disk, for long.
    const isBusy =
      log.unflushedBytes > MAX_UNFLUSHED_BYTES || this.#pending.length >= MAX_PENDING_RECORDS;
    if (isBusy || buggify("busy append")) return rejection("busy");
    if (
      isLarge(request) &&
      !isHoldExpired &&
      this.#backlogBytes > MAX_BACKLOG_FOR_LARGE_REQUEST_BYTES
    )
      return "hold";
    const lockDecision =
      request.type === "lockedAppend" ? this.#decideLock(request.lock, readIndex) : "append";
    if (lockDecision !== "append" || request.ifLast === null) return lockDecision;
    return this.#decideIfLast(request.ifLast, readIndex);
  }

  /** Goes by the end of the log, but refuses only for what is committed: a release may be lost with
   *  its leader, and then a late copy of the entry would enter after all. */
  #decideLock(lock: HeldLock, readIndex: LogIndex | null): Decision {
    const { core, log } = this.#deps;
    if (log.state.leases.isHeld(lock)) return "append";
    const isKnown = readIndex !== null && readIndex <= core.commitIndex;
    if (!isKnown || log.state.leases.isHeld(lock, core.commitIndex)) return "hold";
    const lease = log.state.leases.get(lock.name, core.commitIndex);
    return rejection("lock lost", formatHolder(lock.name, lease), lease?.sinceMs);
  }

  /** Compares with the last user entry in the log, but refuses only on a committed one, and only
   *  after a round: a leader that was deposed unawares does not know of what came since. */
  #decideIfLast(ifLast: LogIndex, readIndex: LogIndex | null): Decision {
    const { core, log } = this.#deps;
    const lastClientIndex = log.state.summary.lastClientIndex;
    if (lastClientIndex === ifLast) return "append";
    if (readIndex === null || readIndex > core.commitIndex) return "hold";
    const handleCommit = log.state.summaryAt(core.commitIndex).lastClientIndex;
    // After a restart the log tells of entries that nobody has said to be committed.
    const isKnown = handleCommit <= core.commitIndex;
    if (!isKnown || (handleCommit <= ifLast && handleCommit !== lastClientIndex)) return "hold";
    return rejection("last index mismatch", "", handleCommit);
  }

  /** The record is made once, here: the payloads are copied into it and never again. */
  #append(request: AppendRequest, respond: Respond, nowMs: MonotonicMs): boolean {
    const { core, log, clusterClock } = this.#deps;
    const { clientId, firstSequence, payloads } = request;
    const proposed = core.propose(request.count, PAYLOADS_OFFSET + payloads.length);
    if (!proposed.ok) {
      respond(rejection(proposed.reason));
      return false;
    }
    const { firstIndex, term } = proposed;
    const timeMs = clusterClock.timeMs();
    const kind = RECORD_KIND.user;
    log.appendNew({ firstIndex, term, kind, timeMs, clientId, firstSequence }, payloads);
    const previous = this.#pending.at(-1);
    assert(
      previous === undefined || previous.lastIndex < firstIndex,
      () => `appended at ${firstIndex} behind ${previous?.lastIndex}`,
    );
    const attempts = [{ respond, offset: 0, count: request.count, duplicate: false }];
    this.#pending.push({
      firstIndex,
      lastIndex: firstIndex + request.count - 1,
      term,
      timeMs,
      attempts,
      appendedMs: nowMs,
    });
    return true;
  }

  /** Answers with the place of the original: at once if it is committed, else when it is. */
  #handleDuplicate(request: AppendRequest, respond: Respond): void {
    const { core, log } = this.#deps;
    const header = findOriginalRecord(log, request);
    const offset = request.firstSequence - (header?.firstSequence ?? 0);
    const isSameContent = header !== undefined && hasSamePayloads(log, header, offset, request);
    const { lastIndex = 0, lastSequence = 0 } = log.state.sessions.get(request.clientId) ?? {};
    if (!isSameContent && log.isReadPending(lastIndex))
      return respond(
        rejection(
          "unknown",
          "the entry is already in the log, and the leader is still looking up its index",
        ),
      );
    if (header === undefined) {
      // Until then another leader may overwrite it.
      if (lastIndex > core.commitIndex) return respond(rejection("unknown", AWAITING_COMMIT_TEXT));
      const text = "the entry is already in the log, but its index is no longer known";
      return respond(rejection("session expired", text, lastSequence));
    }
    // A name that a person chose may have been used for something else.
    if (!isSameContent) {
      const index = header.firstIndex + offset;
      const text = `this request ID was already used for a different entry, at index ${index}; choose a different request ID`;
      return respond(rejection("bad request", text, index));
    }
    const attempt = { respond, offset, count: request.count, duplicate: true };
    if (header.lastIndex <= core.commitIndex)
      return this.#acknowledge({ ...header, attempts: [attempt] });
    const { attempts } = this.#pendingRecordFor(header);
    if (attempts.length >= MAX_ATTEMPTS_PER_RECORD) attempts.shift();
    attempts.push(attempt);
  }

  /** The waiter of a record that is in the log: this leader's own, or one inherited from an earlier
   *  term. */
  #pendingRecordFor(header: RecordHeader): PendingRecord {
    const isBefore = (record: PendingRecord) => record.firstIndex < header.firstIndex;
    const position = Math.max(this.#pendingStart, partitionPoint(this.#pending, isBefore));
    const found = this.#pending[position];
    if (found?.firstIndex === header.firstIndex && found.term === header.term) return found;
    const { firstIndex, lastIndex, term, timeMs } = header;
    const record: PendingRecord = { firstIndex, lastIndex, term, timeMs, attempts: [] };
    this.#pending.splice(position, 0, record);
    return record;
  }

  /** What that client has held follows as far as it can, in order. */
  #releaseHeldOfClient(clientId: string, nowMs: MonotonicMs): void {
    for (;;) {
      const next = this.#held.first(clientId);
      if (next === undefined) return;
      const { request, respond, readIndex } = next;
      const decision = this.#decide(request, readIndex);
      if (decision === "hold") return;
      this.#held.remove(next);
      this.#applyDecision(decision, request, respond, nowMs);
    }
  }

  #rejectHeld({ request, respond }: Pick<HeldRequest, "request" | "respond">): void {
    const expected = (this.#deps.log.state.sessions.get(request.clientId)?.lastSequence ?? 0) + 1;
    const isGap = request.firstSequence > expected;
    respond(
      isGap ? rejection("out of order", "", expected) : rejection("busy", AWAITING_COMMIT_TEXT),
    );
  }

  #acknowledge(record: PendingRecord): void {
    const { firstIndex, lastIndex, term, timeMs, attempts } = record;
    const { core } = this.#deps;
    const { commitIndex } = core;
    const persistedOn = core.persistedOn(lastIndex);
    const type = "appended" as const;
    for (const { respond, offset, count, duplicate } of attempts) {
      const index = firstIndex + offset;
      respond({ type, index, count, term, timeMs, duplicate, persistedOn, commitIndex });
    }
  }

  /** Drops the answered front once it is the larger part: constant work per record. */
  #dropAcknowledged(): void {
    if (
      this.#pendingStart < this.#pending.length &&
      this.#pendingStart < Math.max(1_024, this.#pending.length / 2) &&
      !buggify("early trim")
    )
      return;
    this.#pending = this.#pending.slice(this.#pendingStart);
    this.#pendingStart = 0;
  }
}

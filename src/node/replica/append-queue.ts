/**
 * Handles the append requests of clients on the leader (§8, thesis §6.3).
 *
 * Each request enters the log at most once, and the requests of one client enter in the order of
 * their sequence numbers. `#decide` detects a duplicate request by calling `checkSequence`
 * (storage/state/duplicate-detection.ts), and chooses one of four outcomes:
 *
 *     append     The request is the client's next one. Respond when its record is committed, or
 *                with "unknown" if this node loses leadership first.
 *     duplicate  The request is already in the log. Respond when the original is committed.
 *     hold       The request is early or large, its condition cannot be evaluated yet, or the store
 *                service lags (store-backlog.ts). Decide again later. At the deadline, append a
 *                request that was held only for its size, and reject any other as "out of order" or
 *                "busy".
 *     reject     Respond immediately, for example with "disk full".
 *
 * Entries commit in log order, so a small entry waits for all earlier entries. The leader therefore
 * holds a large request until the backlog is small or the hold expires, and lets the small requests
 * of other clients go first.
 *
 * Appending performs no I/O, because the log buffers new records in memory. The queue keeps its
 * state per record, never per entry.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import { Histogram, LATENCY_BOUNDS_MS } from "../../base/histogram.ts";
import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import { PAYLOADS_OFFSET, RECORD_KIND, type RecordHeader } from "../../formats/record.ts";
import { appendKindOf, type AppendRequest } from "../../formats/requests.ts";
import type { Response } from "../../formats/responses.ts";
import type { Core } from "../../raft/core.ts";
import { checkSequence } from "../../storage/state/duplicate-detection.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Recorder } from "../recorder/recorder.ts";
import { type Respond, rejection } from "../responses.ts";
import type { LoopScheduler } from "../scheduler.ts";
import { isPartOfSave, mayUseHeadroom, validateAppend } from "./append-validation.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import type { DiskQuorum } from "../disk-space/disk-quorum.ts";
import { findOriginalRecord, hasSamePayloads } from "./duplicate-lookup.ts";
import {
  type EstimatedRequest,
  type HeldRequest,
  HeldRequests,
  isLarge,
  isConditional,
} from "./held-requests.ts";
import type { ReadQueue } from "./read-queue.ts";
import {
  findSession,
  RequestIdGuard,
  type RequestIdGuardDependencies,
} from "./request-id-guard.ts";
import { estimateRequest, StoreBacklog } from "./store-backlog.ts";

/** The number of records awaiting a commit at which the leader rejects appends as "busy". */
export const MAX_PENDING_RECORDS = 262_144;
/**
 * The number of attempts (the original request and its retries) to which the leader responds for
 * one record. Older attempts get no response, because the client needs only one.
 */
const MAX_ATTEMPTS_PER_RECORD = 8;

/** The size of the records not yet written to the leader's disk above which it rejects appends. */
const MAX_UNFLUSHED_BYTES = 32 << 20;
/**
 * The backlog above which the leader holds large requests. The backlog is the size of the records
 * that are not committed yet, or not written to the leader's disk yet.
 */
const MAX_BACKLOG_FOR_LARGE_REQUEST_BYTES = 524_288;

/** A record in this leader's log that is not known to be committed. */
interface PendingRecord extends Pick<RecordHeader, "firstIndex" | "lastIndex" | "term" | "timeMs"> {
  /** The transmissions of the client's request that are waiting for a response. */
  readonly attempts: {
    readonly respond: Respond;
    /** The position of the request's first entry among the entries of the record. */
    readonly offset: number;
    readonly count: number;
    readonly duplicate: boolean;
  }[];
  /** The time at which this leader appended the record. Absent if an earlier leader appended it. */
  readonly appendedMs?: MonotonicMs;
}

/**
 * The leader's decision on an append request. A `Response` is a rejection to send to the client.
 */
type Decision = "append" | "duplicate" | "hold" | Response;

const AWAITING_COMMIT_TEXT = "the leader is still waiting for an earlier entry to be committed";
const STORE_LAGS_TEXT = "the leader's store service has not applied the earlier writes yet";

/** The dependencies of `AppendQueue`. */
export interface AppendQueueDependencies {
  readonly recorder: Pick<Recorder, "recordAppend">;
  readonly core: Pick<
    Core,
    "commitIndex" | "uncommittedBytes" | "termAt" | "propose" | "persistedOn"
  >;
  readonly log: Pick<
    DiskLog,
    | "baseIndex"
    | "lastIndex"
    | "unflushedBytes"
    | "acceptsEntries"
    | "state"
    | "appendNew"
    | "firstRetainedIndex"
    | "readRetained"
    | "isRetainedReadPending"
  > &
    RequestIdGuardDependencies["log"];
  readonly reads: Pick<ReadQueue, "handleRequest">;
  readonly diskQuorum: Pick<DiskQuorum, "isFull" | "hasSpaceForSave">;
  readonly clusterClock: Pick<ClusterClock, "timeMs">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
}

/** Appends client requests to the leader's log, and responds when they are committed. */
export class AppendQueue {
  readonly #deps: AppendQueueDependencies;
  /**
   * The records that wait for a commit, sorted by index. The records before position
   * `#pendingStart` are already acknowledged.
   */
  #pending: PendingRecord[] = [];
  #pendingStart = 0;
  readonly #held = new HeldRequests();
  readonly #requestIds: RequestIdGuard;
  #storeBacklog = new StoreBacklog();

  /** The times from appending a record to committing it, in milliseconds. */
  readonly commitLatency = new Histogram(LATENCY_BOUNDS_MS);

  constructor(deps: AppendQueueDependencies) {
    this.#deps = deps;
    this.#requestIds = new RequestIdGuard(deps);
  }

  /**
   * Handles a client's append request. Call this method only on the leader.
   *
   * @param respond - Called at most once, immediately or later. It may never be called if a retry
   *   of the same request arrives in the meantime.
   */
  handleRequest(request: AppendRequest, respond: Respond, nowMs: MonotonicMs): void {
    const defect = validateAppend(request);
    if (defect !== null)
      return respond(rejection("bad request", `the request is malformed (${defect})`));
    if (request.type !== "storeAppend") return this.#handleValid(request, respond, nowMs);
    const estimate = estimateRequest(request.payloads);
    if (estimate === null)
      return respond(rejection("bad request", "the request has too many costly commands"));
    this.#handleValid({ ...request, estimate }, respond, nowMs);
  }

  /** Notes that this node's store service has applied the log up to `index`. */
  handleStoreApplied(index: LogIndex, nowMs: MonotonicMs): void {
    this.#storeBacklog.handleApplied(index, nowMs);
  }

  #handleValid(request: EstimatedRequest, respond: Respond, nowMs: MonotonicMs): void {
    const decision = this.#decide(request, null);
    if (decision === "hold") this.#hold(request, respond, nowMs);
    else if (this.#applyDecision(decision, request, respond, nowMs))
      this.#releaseHeldOfClient(request.clientId, nowMs);
  }

  /** Acknowledges to their clients all pending records that end at or before `commitIndex`. */
  handleCommit(commitIndex: LogIndex, nowMs: MonotonicMs): void {
    while (this.#pendingStart < this.#pending.length) {
      const record = this.#pending[this.#pendingStart]!;
      if (commitIndex < record.lastIndex) break;
      const { firstIndex, term, appendedMs } = record;
      const found = this.#deps.core.termAt(firstIndex);
      assert(
        found === term,
        () => `the leader's entry ${firstIndex} has term ${found} instead of ${term}`,
      );
      this.#pendingStart++;
      if (appendedMs !== undefined) this.commitLatency.add(nowMs - appendedMs);
      this.#acknowledge(record);
    }
    this.#dropAcknowledged();
    this.#requestIds.handleCommit(nowMs);
  }

  /**
   * Decides again on the held requests that wait for a commit or for a smaller backlog. Call this
   * method in every iteration of the event loop.
   *
   * @returns True if any request was appended.
   */
  releaseHeldRequests(nowMs: MonotonicMs): boolean {
    if (this.#held.count === 0) return false;
    const { lastIndex } = this.#deps.log;
    for (const clientId of this.#held.clientsToRecheck())
      this.#releaseHeldOfClient(clientId, nowMs);
    return this.#deps.log.lastIndex > lastIndex;
  }

  /**
   * Rejects all pending requests after this node has lost leadership.
   *
   * Held requests were never appended, so they fail with "not leader". Appended requests may still
   * commit, so they fail with "unknown". The client learns the outcome by retrying with the next
   * leader.
   */
  handleLeadershipLost(): void {
    for (const { respond } of this.#held.takeExpired(Infinity)) respond(rejection("not leader"));
    const records = this.#pending.splice(0).slice(this.#pendingStart);
    this.#pendingStart = 0;
    // The next leader may replace these records, so that no service ever reports their indexes.
    this.#storeBacklog = new StoreBacklog();
    for (const { attempts } of records)
      for (const { respond } of attempts) respond(rejection("unknown"));
  }

  /**
   * Appends or rejects the held requests whose deadline has passed, and continues the search for
   * request IDs. Call this method at `nextDeadlineMs`.
   */
  tick(nowMs: MonotonicMs): void {
    this.#requestIds.tick(nowMs);
    if (nowMs < this.#held.nextDeadlineMs) return;
    for (const held of this.#held.takeExpired(nowMs)) {
      const { request, respond, readIndex } = held;
      const decision = this.#decide(request, readIndex, true);
      if (decision === "hold") this.#rejectHeld(held);
      else if (this.#applyDecision(decision, request, respond, nowMs))
        this.#releaseHeldOfClient(request.clientId, nowMs);
    }
  }

  /** Returns the time at which `tick` is next due, or Infinity if it has no work. */
  nextDeadlineMs(): MonotonicMs {
    return Math.min(this.#held.nextDeadlineMs, this.#requestIds.nextDeadlineMs);
  }

  /**
   * The size of the client requests in memory, in bytes. A request counts from its arrival until it
   * is both committed and written to the local disk.
   */
  get pendingRequestBytes(): number {
    return this.#held.bytes + this.#backlogBytes;
  }

  /** The size of the uncommitted records or of the unwritten records, whichever is larger. */
  get #backlogBytes(): number {
    const { core, log } = this.#deps;
    return Math.max(core.uncommittedBytes, log.unflushedBytes);
  }

  /**
   * The number of held requests, and the number of records that wait for a commit. The second
   * number includes acknowledged records that are still in memory.
   */
  get sizes(): { readonly held: number; readonly waiting: number } {
    return { held: this.#held.count, waiting: this.#pending.length };
  }

  /** Carries out a decision on a request. Returns true if the request was appended to the log. */
  #applyDecision(
    decision: Exclude<Decision, "hold">,
    request: EstimatedRequest,
    respond: Respond,
    nowMs: MonotonicMs,
  ): boolean {
    if (decision === "append") return this.#append(request, respond, nowMs);
    if (decision === "duplicate") this.#handleDuplicate(request, respond);
    else respond(decision);
    return false;
  }

  /**
   * Holds a request for a later decision. For a conditional request, also starts confirming this
   * node's leadership, because the leader may report a failed condition only after that.
   */
  #hold(request: EstimatedRequest, respond: Respond, nowMs: MonotonicMs): void {
    const held = this.#held.add(request, respond, nowMs);
    if (held === null) this.#rejectHeld({ request, respond });
    else if (isConditional(request)) this.#requestReadIndex(held);
  }

  /** Asks a quorum to confirm that this node is still the leader (ReadIndex, thesis §6.4). */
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

  /**
   * Decides whether to append, hold or reject a request, or to treat it as a duplicate.
   *
   * The duplicate check must come first. Otherwise the leader could reject the retry of a request
   * that is already in the log.
   *
   * @param readIndex - The commit index that a quorum confirmed after the request arrived, or null
   *   if there is no confirmation yet.
   * @param isHoldExpired - True if the request has been held until its deadline.
   */
  #decide(request: EstimatedRequest, readIndex: LogIndex | null, isHoldExpired = false): Decision {
    const { core, log } = this.#deps;
    const session = findSession(log.state, request);
    const sequence = checkSequence(request, session, log.state.summary.evictedUpTo);
    if (sequence === "duplicate") return "duplicate";
    if (sequence === "overlap")
      return rejection(
        "bad request",
        `this request ID was already used for a request with fewer entries, which ended at index ${session?.lastIndex ?? 0}; choose a different request ID`,
      );
    if (sequence === "expired") {
      // A new session starts at the commit index. If that index is still before the last eviction,
      // even a new session looks expired, so let the client retry.
      if (core.commitIndex < log.state.summary.evictedUpTo) return rejection("busy");
      return rejection(
        "session expired",
        "the client session has expired; check the log before you retry",
      );
    }
    if (sequence === "early") return "hold";
    if (!this.#hasDiskSpaceFor(request)) return rejection("disk full");
    // Limit the unwritten records, because the followers can keep committing faster than the
    // leader's own disk writes.
    const isBusy =
      log.unflushedBytes > MAX_UNFLUSHED_BYTES || this.#pending.length >= MAX_PENDING_RECORDS;
    if (isBusy || buggify("busy append")) return rejection("busy");
    if (this.#waitsForStore(request)) return "hold";
    if (
      isLarge(request) &&
      !isHoldExpired &&
      this.#backlogBytes > MAX_BACKLOG_FOR_LARGE_REQUEST_BYTES
    )
      return "hold";
    if (request.ifLast === null) return "append";
    return this.#decideIfLast(request.ifLast, readIndex);
  }

  /** Reports whether the disks have space for a request, which depends on its purpose. */
  #hasDiskSpaceFor(request: EstimatedRequest): boolean {
    const { log, diskQuorum } = this.#deps;
    if (!log.acceptsEntries || diskQuorum.isFull(true)) return false;
    if (!diskQuorum.isFull() || mayUseHeadroom(request)) return true;
    return isPartOfSave(request) && diskQuorum.hasSpaceForSave(request.payloads.length);
  }

  /** Reports whether a request has commands for which the store service has no room yet. */
  #waitsForStore({ estimate }: EstimatedRequest): boolean {
    if (estimate === undefined) return false;
    return !this.#storeBacklog.hasRoom(estimate, this.#deps.clock.monotonicMs());
  }

  /**
   * Decides on an append that requires the last client entry in the log to have the index `ifLast`.
   *
   * Rejects the request only on the basis of a committed entry, and only after a quorum has
   * confirmed this node's leadership. A leader that has been deposed without noticing does not know
   * the newest entries.
   */
  #decideIfLast(ifLast: LogIndex, readIndex: LogIndex | null): Decision {
    const { core, log } = this.#deps;
    const lastClientIndex = log.state.summary.lastClientIndex;
    if (lastClientIndex === ifLast) return "append";
    if (readIndex === null || readIndex > core.commitIndex) return "hold";
    const lastCommitted = log.state.summaryAt(core.commitIndex).lastClientIndex;
    // After a restart, the log's summary can include entries that are not known to be committed.
    const isKnown = lastCommitted <= core.commitIndex;
    if (!isKnown || (lastCommitted <= ifLast && lastCommitted !== lastClientIndex)) return "hold";
    return rejection("last index mismatch", "", lastCommitted);
  }

  /**
   * Appends a request to the log as one record. This is the only time that the record is encoded.
   *
   * @returns False if `RequestIdGuard` or the Raft core rejected the request.
   */
  #append(request: EstimatedRequest, respond: Respond, nowMs: MonotonicMs): boolean {
    const { core, log, clusterClock, recorder } = this.#deps;
    const { clientId, firstSequence, payloads } = request;
    const lastSequence = log.state.sessions.get(clientId)?.lastSequence ?? 0;
    assert(firstSequence === lastSequence + 1, "a request was appended twice, or out of order");
    const obstacle = this.#requestIds.admit(request, nowMs);
    if (obstacle !== null) {
      respond(rejection("busy", obstacle));
      return false;
    }
    const proposed = core.propose(request.count, PAYLOADS_OFFSET + payloads.length);
    if (!proposed.ok) {
      respond(rejection(proposed.reason));
      return false;
    }
    const { firstIndex, term } = proposed;
    const timeMs = clusterClock.timeMs();
    const kind = RECORD_KIND[appendKindOf(request)];
    log.appendNew({ firstIndex, term, kind, timeMs, clientId, firstSequence }, payloads);
    recorder.recordAppend(firstIndex);
    const lastIndex = firstIndex + request.count - 1;
    if (request.estimate) this.#storeBacklog.add(request.estimate, lastIndex, nowMs);
    const previous = this.#pending.at(-1);
    assert(
      previous === undefined || previous.lastIndex < firstIndex,
      () => `new entry ${firstIndex} is not after pending entry ${previous?.lastIndex}`,
    );
    const attempts = [{ respond, offset: 0, count: request.count, duplicate: false }];
    this.#pending.push({ firstIndex, lastIndex, term, timeMs, attempts, appendedMs: nowMs });
    return true;
  }

  /**
   * Responds to a duplicate request with the index of the original entry, as soon as the original
   * is committed. Rejects the request if the original cannot be found or has different payloads.
   */
  #handleDuplicate(request: AppendRequest, respond: Respond): void {
    const { core, log } = this.#deps;
    const header = findOriginalRecord(log, request);
    const offset = request.firstSequence - (header?.firstSequence ?? 0);
    const isSameContent = header !== undefined && hasSamePayloads(log, header, offset, request);
    const { lastIndex = 0, lastSequence = 0 } = findSession(log.state, request) ?? {};
    if (!isSameContent && log.isRetainedReadPending(lastIndex))
      return respond(
        rejection(
          "unknown",
          "the entry is already in the log, and the leader is still looking up its index",
        ),
      );
    if (header === undefined) {
      // The outcome is unknown while the client's last entry is uncommitted, because another leader
      // could still overwrite that entry.
      if (lastIndex > core.commitIndex) return respond(rejection("unknown", AWAITING_COMMIT_TEXT));
      const text = "the entry is already in the log, but its index is no longer known";
      return respond(rejection("session expired", text, lastSequence));
    }
    // A user who chooses request IDs may have reused an ID for different content.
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

  /**
   * Returns the `PendingRecord` of an uncommitted record in the log. Creates one if the record was
   * appended in an earlier term.
   */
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

  /** Decides on one client's held requests in sequence order, until one of them must stay held. */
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

  /**
   * Rejects a request that cannot be held any longer. If an earlier request of the client is
   * missing, the rejection contains the sequence number that the leader expects.
   */
  #rejectHeld({ request, respond }: Pick<HeldRequest, "request" | "respond">): void {
    const expected = (this.#deps.log.state.sessions.get(request.clientId)?.lastSequence ?? 0) + 1;
    const isGap = request.firstSequence > expected;
    const text = this.#waitsForStore(request) ? STORE_LAGS_TEXT : AWAITING_COMMIT_TEXT;
    respond(isGap ? rejection("out of order", "", expected) : rejection("busy", text));
  }

  /** Tells the client that its record is committed, responding to the request and its retries. */
  #acknowledge(record: PendingRecord): void {
    const { firstIndex, lastIndex, term, timeMs, attempts } = record;
    const { core } = this.#deps;
    const { commitIndex } = core;
    assert(lastIndex <= commitIndex, "an entry was acknowledged before it was committed");
    const persistedOn = core.persistedOn(lastIndex);
    const type = "appended" as const;
    for (const { respond, offset, count, duplicate } of attempts) {
      const index = firstIndex + offset;
      respond({ type, index, count, term, timeMs, duplicate, persistedOn, commitIndex });
    }
  }

  /**
   * Removes the acknowledged records from `#pending` once they fill at least half of the array, so
   * that the copying takes constant time per record on average.
   */
  #dropAcknowledged(): void {
    if (
      this.#pendingStart < this.#pending.length &&
      this.#pendingStart < Math.max(1_024, this.#pending.length / 2) &&
      !buggify("early discard")
    )
      return;
    this.#pending = this.#pending.slice(this.#pendingStart);
    this.#pendingStart = 0;
  }
}

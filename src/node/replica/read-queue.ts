/**
 * Serves linearizable reads, stale reads and long polls (§8, thesis §6.4). A read has three steps:
 *
 *     1. Obtain a read index. The leader confirms its commit index with a quorum after the read has
 *        arrived. A follower asks the leader to do so. A stale read uses the local commit index,
 *        or after a restart the one that the node has stored.
 *     2. Wait until the local commit index reaches the read index.
 *     3. Respond with committed records. If there are none yet, a long poll first waits for a
 *        commit or for its timeout.
 *
 * A response never contains an entry that this node does not know to be committed. A node whose log
 * differs from the leader's log serves only stale reads.
 *
 * One reader cannot starve the others. It gets at most half of the capacity that they leave, and
 * its reads move to the end of the queue whenever it has used up the limits of an iteration.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import {
  committedPrefix,
  forEachPayload,
  readRecordHeader,
  RECORD_KIND,
} from "../../formats/record.ts";
import type { ReadRequest } from "../../formats/requests.ts";
import type { Response } from "../../formats/responses.ts";
import type { Core } from "../../raft/core.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { Connection } from "../../network/transport/types.ts";
import type { ResponseHandler, OutgoingRequests } from "../outgoing-requests.ts";
import type { Peers } from "../peers.ts";
import { type Respond, rejection } from "../responses.ts";
import { TimeSlice } from "../time-slice.ts";

/** The capacity of the queue. The node rejects a read that does not fit as "busy". */
const MAX_PENDING_READS = 10_000;
/** The size limit for the records in one read response. The client requests the rest separately. */
const MAX_RESPONSE_BYTES = 1 << 20;
/** The longest time for which a read waits for new entries, even if the client asks for more. */
const MAX_LONG_POLL_MS = 30_000;
/**
 * The time for which a read may wait for its read index and its records. The node then rejects the
 * read, and the client retries.
 */
const READ_TIMEOUT_MS = 2_000;
/** The time for which a follower waits for the leader to respond with a read index. */
const LEADER_TIMEOUT_MS = 1_000;
/**
 * The amount of read data after which the node postpones reads to the next loop iteration. Many
 * simultaneous reads could otherwise block the event loop for longer than an election timeout.
 */
const MAX_BYTES_PER_ITERATION = 1 << 20;
/** The cost of finding a small record on disk, expressed as an equivalent number of bytes read. */
const SEEK_COST_BYTES = 16 << 10;
/**
 * The delay before the node retries a read that exceeded the iteration's limits, or whose
 * record the log is still locating on disk.
 */
const RETRY_DELAY_MS = 1;

/** The reason for which a node rejects a request while {@link ReadQueue.isDiverged} is true. */
export const DIVERGED_REASON =
  "the log of the node that received the read differs from the leader's log";

const UNKNOWN_COMMIT_REASON =
  "the node that received the read cannot tell which of its entries are committed until it hears from a leader; without a quorum, stop it and read its directory with --offline";

/**
 * Identifies the sender of a read, so that each sender gets a fair share of the read queue. It is
 * the client's connection. All other requests that need a read index share the value null.
 */
export type Reader = Connection | null;

/** A read that this node has accepted and not yet responded to. */
interface PendingRead {
  readonly reader: Reader;
  readonly respond: Respond;
  /** The client's read request, or null if the caller needs only the read index. */
  readonly request: ReadRequest | null;
  /**
   * The read index, which must be committed locally before the read is served. Null until known.
   */
  index: LogIndex | null;
  /** The time after which the node may reject a read that it still cannot serve. */
  readonly deadlineMs: MonotonicMs;
  /** The time at which a long poll returns no entries, or at which a postponed read is retried. */
  pollUntilMs: MonotonicMs;
}

/** The dependencies of `ReadQueue`. */
export interface ReadQueueDependencies {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly core: Pick<
    Core,
    "role" | "term" | "leader" | "commitIndex" | "readIndex" | "reportCommitted" | "isDiverged"
  >;
  readonly log: Pick<
    DiskLog,
    | "firstReadableIndex"
    | "firstRetainedIndex"
    | "firstUntrimmedIndex"
    | "readRetained"
    | "isRetainedReadPending"
    | "state"
    | "lastIndex"
    | "storedCommitIndex"
  >;
  readonly peers: Pick<Peers, "leaderConnection">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
}

/** Keeps each read until this node can serve it with the requested consistency. */
export class ReadQueue {
  /**
   * The time of the last message from a current leader, or null if this process has received none.
   */
  lastLeaderContactMs: MonotonicMs | null = null;
  readonly #deps: ReadQueueDependencies;
  readonly #pending = new Map<number, PendingRead>();
  /** The number of pending reads by reader. A reader without pending reads has no entry. */
  readonly #pendingCounts = new Map<Reader, number>();
  /** The time for the responses of one iteration, in which thousands of reads can get ready. */
  readonly #slice: TimeSlice;
  /** Whether this node has had a commit index from its disk or from a leader, not only a trim's. */
  #knowsCommit: boolean;
  #nextId = 1;
  #iterationBytes = 0;
  /** The last reader that was served within the limits of an iteration. */
  #lastReader: Reader = null;

  constructor(deps: ReadQueueDependencies) {
    this.#deps = deps;
    this.#slice = new TimeSlice(deps.clock);
    this.#knowsCommit = deps.log.storedCommitIndex > 0;
  }

  /**
   * True if this node knows that its log differs from the leader's log, so that a read index says
   * nothing about its entries. False on the leader, even if a deposed leader has reported a
   * difference, because a quorum confirms each read of the leader.
   */
  get isDiverged(): boolean {
    const { core } = this.#deps;
    return core.isDiverged && core.role !== "leader";
  }

  /** Resets the limits on bytes and time. Call at the start of every loop iteration. */
  beginIteration(): void {
    if (this.#slice.isUsedUp || this.#iterationBytes >= MAX_BYTES_PER_ITERATION)
      this.#moveToEnd(this.#lastReader);
    this.#iterationBytes = 0;
    this.#slice.reset();
  }

  #moveToEnd(reader: Reader): void {
    for (const [id, pending] of [...this.#pending]) {
      if (pending.reader !== reader) continue;
      this.#pending.delete(id);
      this.#pending.set(id, pending);
    }
  }

  /**
   * Handles a read request, and calls `respond` once, either immediately or later.
   *
   * @param request - The read, or null to obtain only a read index. Only the leader accepts null.
   * @param reader - The source whose share of the queue this read uses.
   */
  handleRequest(
    request: ReadRequest | null,
    respond: Respond,
    nowMs: MonotonicMs,
    reader: Reader = null,
  ): void {
    if (this.#mustRefuse(request)) return respond(rejection("busy", DIVERGED_REASON));
    if (request?.consistency === "stale" && this.#isCommitUnknown())
      return respond(rejection("busy", UNKNOWN_COMMIT_REASON));
    const count = this.#pendingCounts.get(reader) ?? 0;
    if (count >= MAX_PENDING_READS - this.#pending.size || buggify("busy read"))
      return respond(rejection("busy", "the node has too many pending reads"));
    const { core } = this.#deps;
    const id = this.#nextId++;
    const pending: PendingRead = {
      reader,
      respond,
      request,
      index: request?.consistency === "stale" ? core.commitIndex : null,
      deadlineMs: nowMs + READ_TIMEOUT_MS,
      pollUntilMs: nowMs + Math.min(request?.waitMs ?? 0, MAX_LONG_POLL_MS),
    };
    if (pending.index === null && !this.#requestReadIndex(id, request, nowMs))
      return respond(rejection(core.leader === null ? "no leader" : "not leader"));
    this.#pending.set(id, pending);
    this.#pendingCounts.set(reader, count + 1);
    if (pending.index !== null) this.#maybeRespond(id, pending, nowMs);
  }

  /**
   * Handles a linearizable read of the entries at the given indexes. The request waits and fails
   * like a read of the first index. The response includes as many of the other entries as the byte
   * limit of the current loop iteration allows.
   */
  handleEntriesRequest(
    indexes: readonly LogIndex[],
    respond: Respond,
    nowMs: MonotonicMs,
    reader: Reader,
  ): void {
    const [from] = indexes;
    if (from === undefined)
      return respond(rejection("bad request", "the read request contains no index"));
    const onResponse: Respond = (response) =>
      respond(
        response.type === "records"
          ? { type: "entries", payloads: this.#readPayloads(indexes, response.bytes) }
          : response,
      );
    const consistency = "linearizable";
    this.handleRequest(
      { type: "read", from, maxBytes: 0, consistency, waitMs: 0 },
      onResponse,
      nowMs,
      reader,
    );
  }

  /** Handles a linearizable read of the session table. */
  handleSessionsRequest(respond: Respond, nowMs: MonotonicMs, reader: Reader): void {
    const read = (): Response => ({
      type: "sessions",
      rows: this.#deps.log.state.sessions.encode(),
    });
    this.respondWhenCurrent(read, respond, nowMs, reader);
  }

  /**
   * Responds with the result of `read`. Like a linearizable read of the log, the request waits
   * until this node has every entry that was committed before the request arrived.
   */
  respondWhenCurrent(
    read: () => Response,
    respond: Respond,
    nowMs: MonotonicMs,
    reader: Reader,
  ): void {
    const onResponse: Respond = (response) =>
      respond(response.type === "records" ? read() : response);
    const from = Number.MAX_SAFE_INTEGER;
    const consistency = "linearizable";
    this.handleRequest(
      { type: "read", from, maxBytes: 0, consistency, waitMs: 0 },
      onResponse,
      nowMs,
      reader,
    );
  }

  /** Works like `respondWhenCurrent`, and responds with this node's commit index at that time. */
  awaitCurrent(respond: Respond, nowMs: MonotonicMs, reader: Reader = null): void {
    const { core } = this.#deps;
    const read = (): Response => ({ type: "readIndex", index: core.commitIndex, term: core.term });
    this.respondWhenCurrent(read, respond, nowMs, reader);
  }

  /** Responds with a read index if a quorum confirms that this node leads in its current term. */
  confirmLeadership(respond: Respond, nowMs: MonotonicMs, reader: Reader = null): void {
    const { term } = this.#deps.core;
    const onResponse: Respond = (response) =>
      respond(
        response.type === "readIndex" && response.term !== term
          ? rejection("not leader")
          : response,
      );
    this.handleRequest(null, onResponse, nowMs, reader);
  }

  /**
   * Returns the payloads for as many leading `indexes` as can be read now. A payload is null if its
   * index has no committed client entry.
   *
   * @param firstRecord - The record that contains the first of the indexes.
   */
  #readPayloads(indexes: readonly LogIndex[], firstRecord: Uint8Array): (Uint8Array | null)[] {
    const { core, log } = this.#deps;
    const payloads = userPayloadsAt(firstRecord, indexes);
    while (payloads.length < indexes.length && this.#iterationBytes < MAX_BYTES_PER_ITERATION) {
      const index = indexes[payloads.length]!;
      if (index > core.commitIndex) payloads.push(null);
      else {
        const read = index < log.firstRetainedIndex ? null : log.readRetained(index, 0);
        if (read === null) break;
        this.#iterationBytes += Math.max(read.bytes.length, SEEK_COST_BYTES);
        const { bytes } = committedPrefix(read, core.commitIndex);
        payloads.push(...userPayloadsAt(bytes, indexes.slice(payloads.length)));
      }
    }
    return payloads;
  }

  /**
   * Requests the missing read indexes again after a leader change, because the previous leader may
   * never respond.
   */
  handleLeaderChange(nowMs: MonotonicMs): void {
    for (const [id, { index, request }] of this.#pending)
      if (index === null) this.#requestReadIndex(id, request, nowMs);
  }

  /**
   * Requests a read index from the Raft core or from the leader. Returns false if neither is
   * possible.
   */
  #requestReadIndex(id: number, request: ReadRequest | null, nowMs: MonotonicMs): boolean {
    const { core, peers, outgoing } = this.#deps;
    if (core.role === "leader") return core.readIndex(id, nowMs);
    const leader = peers.leaderConnection();
    if (request === null || leader === undefined) return false;
    const onResponse: ResponseHandler = (response, atMs) => {
      if (response?.type !== "readIndex") return this.handleReadIndex(id, null, atMs);
      // A heartbeat commits only the entries that this follower has synced. On a full disk, the
      // read would otherwise wait for the next write, although its entries are in memory.
      core.reportCommitted(response.index, response.term);
      this.handleReadIndex(id, response.index, atMs);
    };
    return outgoing.send(leader, { type: "readIndex" }, onResponse, nowMs + LEADER_TIMEOUT_MS);
  }

  /**
   * Continues a pending read after the Raft core or the leader has returned its read index.
   *
   * @param index - The read index, or null if the leadership could not be confirmed.
   */
  handleReadIndex(id: number, index: LogIndex | null, nowMs: MonotonicMs): void {
    const pending = this.#pending.get(id);
    if (pending === undefined || pending.index !== null) return;
    if (index === null)
      return this.#finish(
        id,
        pending,
        rejection("no leader", "the leader changed during the read"),
      );
    pending.index = index;
    this.#maybeRespond(id, pending, nowMs);
  }

  /**
   * Serves the pending reads that are ready, and rejects those that have timed out. Call this
   * method when the commit index advances and at `nextDeadlineMs`.
   */
  processPending(nowMs: MonotonicMs): void {
    this.#noteCommit();
    for (const [id, pending] of this.#pending) {
      if (pending.index !== null) this.#maybeRespond(id, pending, nowMs);
      else if (nowMs >= Math.max(pending.deadlineMs, pending.pollUntilMs)) {
        const text = "the leader could not confirm its leadership with a quorum in time";
        this.#finish(id, pending, rejection("no leader", text));
      }
    }
  }

  /** Returns the earliest time at which a pending read times out or must be retried. */
  nextDeadlineMs(): MonotonicMs {
    let earliestMs = Infinity;
    const { commitIndex } = this.#deps.core;
    for (const { index, deadlineMs, pollUntilMs } of this.#pending.values()) {
      const awaitsCommit = index === null || index > commitIndex;
      earliestMs = Math.min(
        earliestMs,
        awaitsCommit ? Math.max(deadlineMs, pollUntilMs) : pollUntilMs,
      );
    }
    return earliestMs;
  }

  /** Serves or rejects a read whose read index is known, unless the read has to wait longer. */
  #maybeRespond(id: number, pending: PendingRead, nowMs: MonotonicMs): void {
    const { core } = this.#deps;
    // The node may have found the difference while the read was waiting.
    if (this.#mustRefuse(pending.request))
      return this.#finish(id, pending, rejection("busy", DIVERGED_REASON));
    const index = pending.index ?? Infinity;
    if (core.commitIndex < index) {
      if (nowMs < Math.max(pending.deadlineMs, pending.pollUntilMs)) return;
      const text =
        "the node that received the read lags behind the leader and did not catch up in time";
      return this.#finish(id, pending, rejection("busy", text));
    }
    const { request } = pending;
    const isAtEnd = request !== null && request.from > this.#readableIndex(request);
    if (isAtEnd && nowMs < pending.pollUntilMs) return;
    if (this.#slice.isUsedUp) pending.pollUntilMs = nowMs + RETRY_DELAY_MS;
    else this.#slice.run(() => this.#respond(id, pending, index, nowMs));
  }

  /** Returns the index of the last entry that a read may return. */
  #readableIndex({ consistency }: ReadRequest): LogIndex {
    const { core, log } = this.#deps;
    return Math.max(core.commitIndex, consistency === "stale" ? log.storedCommitIndex : 0);
  }

  /** Reports whether a stale read would make the node's whole log look uncommitted. */
  #isCommitUnknown(): boolean {
    const { core, log } = this.#deps;
    this.#noteCommit();
    return !this.#knowsCommit && log.lastIndex > core.commitIndex;
  }

  #noteCommit(): void {
    const { role, commitIndex } = this.#deps.core;
    const hasHadLeader = role === "leader" || this.lastLeaderContactMs !== null;
    this.#knowsCommit ||= hasHadLeader && commitIndex > 0;
  }

  #mustRefuse(request: ReadRequest | null): boolean {
    return this.isDiverged && request?.consistency !== "stale";
  }

  /** Serves a read whose read index is committed, or postpones it if its records are not ready. */
  #respond(id: number, pending: PendingRead, index: LogIndex, nowMs: MonotonicMs): void {
    assert(index <= this.#deps.core.commitIndex, "a read was served before its read index");
    const isOverBudget = this.#iterationBytes >= MAX_BYTES_PER_ITERATION;
    if (!isOverBudget) this.#lastReader = pending.reader;
    if (pending.request === null)
      return this.#finish(id, pending, { type: "readIndex", index, term: this.#deps.core.term });
    const { from } = pending.request;
    const response = isOverBudget ? null : this.#readRecords(pending.request, nowMs);
    if (isOverBudget || (response === null && nowMs < pending.deadlineMs))
      pending.pollUntilMs = nowMs + RETRY_DELAY_MS;
    else
      this.#finish(
        id,
        pending,
        response ?? rejection("busy", `the node is still locating entry ${from} on its disk`),
      );
  }

  #finish(id: number, pending: PendingRead, response: Response): void {
    const wasPending = this.#pending.delete(id);
    assert(wasPending, "a read got two responses");
    const count = this.#pendingCounts.get(pending.reader)! - 1;
    if (count === 0) this.#pendingCounts.delete(pending.reader);
    else this.#pendingCounts.set(pending.reader, count);
    pending.respond(response);
  }

  /**
   * Builds the response to a read. Returns null if the log is still locating the records on disk.
   */
  #readRecords(request: ReadRequest, nowMs: MonotonicMs): Response | null {
    const { log } = this.#deps;
    const { from, maxBytes } = request;
    const commitIndex = this.#readableIndex(request);
    if (from < log.firstReadableIndex && from < log.firstRetainedIndex)
      return this.#rejectOld(from);
    const isEmpty = from > commitIndex;
    const read = isEmpty ? null : log.readRetained(from, Math.min(maxBytes, MAX_RESPONSE_BYTES));
    if (!isEmpty && read === null) {
      if (log.isRetainedReadPending(from)) return null;
      return rejection(
        "corrupt",
        `entry ${from} is corrupt on the node that received the read, and has not been repaired yet`,
      );
    }
    const committed =
      read === null
        ? { bytes: new Uint8Array(0), lastIndex: from - 1 }
        : committedPrefix(read, commitIndex);
    assert(
      committed.bytes.length === 0 || committed.lastIndex <= commitIndex,
      "a read has returned an entry that is not committed",
    );
    this.#iterationBytes += committed.bytes.length;
    return {
      type: "records",
      bytes: committed.bytes,
      firstIndex: read?.firstIndex ?? from,
      lastIndex: committed.lastIndex,
      prevChecksum: read?.prevChecksum ?? 0,
      commitIndex,
      staleMs: this.#staleMs(nowMs),
      cleanedBefore: from < log.firstReadableIndex ? log.firstReadableIndex : 0,
    };
  }

  /**
   * Rejects a read of an entry that this node does not have. A node that catches up deletes the old
   * part of its log before it has the copies, and must not claim that their entries are gone.
   */
  #rejectOld(from: LogIndex): Response {
    // A reader of the oldest entries continues at this index, so it must not be too high.
    const firstIndex = this.#deps.log.firstUntrimmedIndex;
    return from >= firstIndex
      ? rejection(
          "busy",
          `entry ${from} is missing on this node until it has caught up with a leader`,
        )
      : rejection("trimmed", "", firstIndex);
  }

  /**
   * Returns the time since this node last received a message from a leader. Returns 0 on the
   * leader, and null if no such message has arrived or the log differs from the leader's log.
   */
  #staleMs(nowMs: MonotonicMs): number | null {
    if (this.#deps.core.role === "leader") return 0;
    if (this.lastLeaderContactMs === null || this.isDiverged) return null;
    return nowMs - this.lastLeaderContactMs;
  }
}

/**
 * Returns the payloads for the leading `indexes` that `record` contains, or `[null]` if the record
 * has no client entry at the first index.
 */
function userPayloadsAt(record: Uint8Array, indexes: readonly LogIndex[]): (Uint8Array | null)[] {
  const header = readRecordHeader(record, 0);
  if (typeof header === "string" || header.kind !== RECORD_KIND.client) return [null];
  const payloads: Uint8Array[] = [];
  let index = header.firstIndex;
  forEachPayload(record, 0, (from, to) => {
    if (index++ === indexes[payloads.length]) payloads.push(record.subarray(from, to));
  });
  return payloads.length > 0 ? payloads : [null];
}

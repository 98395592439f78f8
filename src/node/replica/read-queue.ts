/** Linearizable reads and long polls (thesis §6.4).
 *
 *      asked ──linearizable──> index known ──commitIndex >= index──> answered
 *        └──────stale─────────────────────────────────────────────────^
 *      answered empty and willing to wait ──something committed or time over──> answered
 *
 *  At the leader the index comes from a ReadIndex round sent after the read arrived; elsewhere this
 *  node asks the leader for one. Nothing at or below an index is shown before it is committed
 *  here. */

import { buggify } from "../../base/buggify.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { forEachPayload, readRecordHeader, RECORD_KIND } from "../../protocol/record.ts";
import type { ReadRequest } from "../../protocol/requests.ts";
import type { Response } from "../../protocol/responses.ts";
import type { Core } from "../../raft/core.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { LogRead } from "../../storage/types.ts";
import type { ResponseHandler, OutgoingRequests } from "../outgoing-requests.ts";
import type { Peers } from "../peers.ts";
import { type Respond, rejection } from "../responses.ts";

/** Reads waiting at once; more are refused as "busy". */
const MAX_PENDING_READS = 10_000;
/** One answer; longer ranges are asked for again. */
const MAX_RESPONSE_BYTES = 1 << 20;
/** A long poll is held no longer, whatever was asked. */
const MAX_LONG_POLL_MS = 30_000;
/** A read that waits for its index is given up after this and asked again by the client. */
const READ_TIMEOUT_MS = 2_000;
/** ... and sooner where the leader does not answer. */
const LEADER_TIMEOUT_MS = 1_000;
/** Answered in one turn: many readers that ask at once would hold the loop for longer than an
 *  election timeout. */
const MAX_BYTES_PER_ITERATION = 1 << 20;
/** Finding a small record on disk costs about as much as reading this many bytes. */
const SEEK_COST_BYTES = 16 << 10;
/** What waits for a later turn, or for an old record that the log still looks for, is tried again
 *  after this. */
const RETRY_DELAY_MS = 1;

interface PendingRead {
  readonly respond: Respond;
  /** null: the asker wants the read index itself. */
  readonly request: ReadRequest | null;
  /** Unknown until the round (or the leader) has answered. */
  index: LogIndex | null;
  readonly deadlineMs: MonotonicMs;
  /** When a long poll answers empty, or what waits for a later turn is tried again. */
  pollUntilMs: MonotonicMs;
}

/** The dependencies of `ReadQueue`. */
export interface ReadQueueDependencies {
  readonly core: Pick<Core, "role" | "term" | "leader" | "commitIndex" | "readIndex">;
  readonly log: Pick<LogStore, "firstEntry" | "read" | "isReadPending" | "state">;
  readonly peers: Pick<Peers, "leaderConnection">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
}

export class ReadQueue {
  /** When this node last heard from a leader of its term; null: never in this process. */
  lastLeaderContactMs: MonotonicMs | null = null;
  readonly #deps: ReadQueueDependencies;
  readonly #pending = new Map<number, PendingRead>();
  #nextId = 1;
  #iterationBytes = 0;

  constructor(deps: ReadQueueDependencies) {
    this.#deps = deps;
  }

  /** Call at the beginning of every turn. */
  beginIteration(): void {
    this.#iterationBytes = 0;
  }

  /** Takes a read, or (request null) another node's wish for a read index. Answers now or later,
   *  once. */
  handleRequest(request: ReadRequest | null, respond: Respond, nowMs: MonotonicMs): void {
    if (this.#pending.size >= MAX_PENDING_READS || buggify("busy read"))
      return respond(rejection("busy", "the node has too many pending reads"));
    const { core } = this.#deps;
    const id = this.#nextId++;
    const pending: PendingRead = {
      respond,
      request,
      index: request?.consistency === "stale" ? core.commitIndex : null,
      deadlineMs: nowMs + READ_TIMEOUT_MS,
      pollUntilMs: nowMs + Math.min(request?.waitMs ?? 0, MAX_LONG_POLL_MS),
    };
    if (pending.index === null && !this.#requestReadIndex(id, request, nowMs))
      return respond(rejection(core.leader === null ? "no leader" : "not leader"));
    this.#pending.set(id, pending);
    if (pending.index !== null) this.#maybeRespond(id, pending, nowMs);
  }

  /** Accepts a linearizable read of single entries. It waits and fails like a read of the first
   *  one; of the others, the response has as many as this turn allows. */
  handleEntriesRequest(indexes: readonly LogIndex[], respond: Respond, nowMs: MonotonicMs): void {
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
    );
  }

  /** Accepts a read of the session table. Like a linearizable read of the log, it waits until this
   *  node has every entry that was committed before the request. */
  handleSessionsRequest(respond: Respond, nowMs: MonotonicMs): void {
    const onResponse: Respond = (response) =>
      respond(
        response.type === "records"
          ? { type: "sessions", rows: this.#deps.log.state.sessions.encode() }
          : response,
      );
    const from = Number.MAX_SAFE_INTEGER;
    const consistency = "linearizable";
    this.handleRequest(
      { type: "read", from, maxBytes: 0, consistency, waitMs: 0 },
      onResponse,
      nowMs,
    );
  }

  /** Returns the payloads for a prefix of `indexes`, given the record that holds the first. */
  #readPayloads(indexes: readonly LogIndex[], firstRecord: Uint8Array): (Uint8Array | null)[] {
    const { core, log } = this.#deps;
    const payloads = userPayloadsAt(firstRecord, indexes);
    while (payloads.length < indexes.length && this.#iterationBytes < MAX_BYTES_PER_ITERATION) {
      const index = indexes[payloads.length]!;
      if (index > core.commitIndex) payloads.push(null);
      else {
        const read = index < log.firstEntry ? null : log.read(index, 0);
        if (read === null) break;
        this.#iterationBytes += Math.max(read.bytes.length, SEEK_COST_BYTES);
        const { bytes } = committedPrefix(read, core.commitIndex);
        payloads.push(...userPayloadsAt(bytes, indexes.slice(payloads.length)));
      }
    }
    return payloads;
  }

  /** Another node leads. What waits for an index from the one before, which may be dead, asks
   *  again. */
  handleLeaderChange(nowMs: MonotonicMs): void {
    for (const [id, { index, request }] of this.#pending)
      if (index === null) this.#requestReadIndex(id, request, nowMs);
  }

  #requestReadIndex(id: number, request: ReadRequest | null, nowMs: MonotonicMs): boolean {
    const { core, peers, outgoing } = this.#deps;
    if (core.role === "leader") return core.readIndex(id, nowMs);
    const leader = peers.leaderConnection();
    if (request === null || leader === undefined) return false;
    const onResponse: ResponseHandler = (response, atMs) =>
      this.handleReadIndex(id, response?.type === "readIndex" ? response.index : null, atMs);
    return outgoing.send(leader, { type: "readIndex" }, onResponse, nowMs + LEADER_TIMEOUT_MS);
  }

  /** The round or the leader has answered; null: it could not. */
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

  /** Call when commitIndex rose and at nextDeadlineMs. */
  processPending(nowMs: MonotonicMs): void {
    for (const [id, pending] of this.#pending) {
      if (pending.index !== null) this.#maybeRespond(id, pending, nowMs);
      else if (nowMs >= Math.max(pending.deadlineMs, pending.pollUntilMs)) {
        const text = "the leader could not confirm its leadership with a quorum in time";
        this.#finish(id, pending, rejection("no leader", text));
      }
    }
  }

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

  #maybeRespond(id: number, pending: PendingRead, nowMs: MonotonicMs): void {
    const { core } = this.#deps;
    const index = pending.index ?? Infinity;
    if (core.commitIndex < index) {
      if (nowMs < Math.max(pending.deadlineMs, pending.pollUntilMs)) return;
      const text =
        "the node that received the read lags behind the leader and did not catch up in time";
      return this.#finish(id, pending, rejection("busy", text));
    }
    if (pending.request === null) {
      return this.#finish(id, pending, { type: "readIndex", index, term: core.term });
    }
    const { from } = pending.request;
    if (from > core.commitIndex && nowMs < pending.pollUntilMs) return;
    const isOverBudget = this.#iterationBytes >= MAX_BYTES_PER_ITERATION;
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
    this.#pending.delete(id);
    pending.respond(response);
  }

  /** Null: the log still looks for them. */
  #readRecords({ from, maxBytes }: ReadRequest, nowMs: MonotonicMs): Response | null {
    const { core, log } = this.#deps;
    const commitIndex = core.commitIndex;
    if (from < log.firstEntry) return rejection("trimmed", "", log.firstEntry);
    const isEmpty = from > commitIndex;
    const read = isEmpty ? null : log.read(from, Math.min(maxBytes, MAX_RESPONSE_BYTES));
    if (!isEmpty && read === null) {
      if (log.isReadPending(from)) return null;
      return rejection(
        "corrupt",
        `entry ${from} is corrupt on the node that received the read, and has not been repaired yet`,
      );
    }
    const committed =
      read === null
        ? { bytes: new Uint8Array(0), lastIndex: from - 1 }
        : committedPrefix(read, commitIndex);
    this.#iterationBytes += committed.bytes.length;
    return {
      type: "records",
      bytes: committed.bytes,
      firstIndex: read?.firstIndex ?? from,
      lastIndex: committed.lastIndex,
      prevChecksum: read?.prevChecksum ?? 0,
      commitIndex,
      staleMs: this.#staleMs(nowMs),
    };
  }

  /** Since this node last heard from a leader, ms; 0 on the leader; null: never. */
  #staleMs(nowMs: MonotonicMs): number | null {
    if (this.#deps.core.role === "leader") return 0;
    return this.lastLeaderContactMs === null ? null : nowMs - this.lastLeaderContactMs;
  }
}

/** Returns the payloads for the leading `indexes` that `record` holds, or `[null]` if it has no
 *  user entry at the first one. */
function userPayloadsAt(record: Uint8Array, indexes: readonly LogIndex[]): (Uint8Array | null)[] {
  const header = readRecordHeader(record, 0);
  if (typeof header === "string" || header.kind !== RECORD_KIND.user) return [null];
  const payloads: Uint8Array[] = [];
  let index = header.firstIndex;
  forEachPayload(record, 0, (from, to) => {
    if (index++ === indexes[payloads.length]) payloads.push(record.subarray(from, to));
  });
  return payloads.length > 0 ? payloads : [null];
}

/** The leading records that are committed as a whole; mostly all are. */
function committedPrefix(
  read: LogRead,
  commitIndex: LogIndex,
): Pick<LogRead, "bytes" | "lastIndex"> {
  if (read.lastIndex <= commitIndex) return read;
  const { bytes } = read;
  let offset = 0;
  let lastIndex = read.firstIndex - 1;
  while (offset < bytes.length) {
    const header = readRecordHeader(bytes, offset);
    if (typeof header === "string" || header.lastIndex > commitIndex) break;
    lastIndex = header.lastIndex;
    offset += header.bytes;
  }
  return { bytes: bytes.subarray(0, offset), lastIndex };
}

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
const READS_MAX = 10_000;
/** One answer; longer ranges are asked for again. */
const ANSWER_BYTES_MAX = 1 << 20;
/** A long poll is held no longer, whatever was asked. */
const WAIT_MS_MAX = 30_000;
/** A read that waits for its index is given up after this and asked again by the client. */
const INDEX_WAIT_MS = 2_000;
/** ... and sooner where the leader does not answer. */
const LEADER_WAIT_MS = 1_000;
/** Answered in one turn: many readers that ask at once would hold the loop for longer than an
 *  election timeout. */
const TURN_BYTES_MAX = 1 << 20;
/** Finding a small record on disk costs about as much as reading this many bytes. */
const SEEK_COST_BYTES = 16 << 10;
/** What waits for a later turn, or for an old record that the log still looks for, is tried again
 *  after this. */
const NEXT_TURN_MS = 1;

interface Waiting {
  readonly answer: Respond;
  /** null: the asker wants the read index itself. */
  readonly request: ReadRequest | null;
  /** Unknown until the round (or the leader) has answered. */
  index: LogIndex | null;
  readonly giveUpMs: MonotonicMs;
  /** When a long poll answers empty, or what waits for a later turn is tried again. */
  pollUntilMs: MonotonicMs;
}

/** The dependencies of `Reads`. */
export interface ReadsDependencies {
  readonly core: Pick<Core, "role" | "term" | "leader" | "commitIndex" | "readIndex">;
  readonly log: Pick<LogStore, "firstEntry" | "read" | "isReadPending" | "state">;
  readonly peers: Pick<Peers, "leaderConnection">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
}

export class Reads {
  /** When this node last heard from a leader of its term; null: never in this process. */
  leaderHeardMs: MonotonicMs | null = null;
  readonly #deps: ReadsDependencies;
  readonly #waiting = new Map<number, Waiting>();
  #nextId = 1;
  #turnBytes = 0;

  constructor(deps: ReadsDependencies) {
    this.#deps = deps;
  }

  /** Call at the beginning of every turn. */
  beginTurn(): void {
    this.#turnBytes = 0;
  }

  /** Takes a read, or (request null) another node's wish for a read index. Answers now or later,
   *  once. */
  offer(request: ReadRequest | null, answer: Respond, nowMs: MonotonicMs): void {
    if (this.#waiting.size >= READS_MAX || buggify("busy read"))
      return answer(rejection("busy", "the node has too many pending reads"));
    const { core } = this.#deps;
    const id = this.#nextId++;
    const waiting: Waiting = {
      answer,
      request,
      index: request?.consistency === "stale" ? core.commitIndex : null,
      giveUpMs: nowMs + INDEX_WAIT_MS,
      pollUntilMs: nowMs + Math.min(request?.waitMs ?? 0, WAIT_MS_MAX),
    };
    if (waiting.index === null && !this.#askIndex(id, request, nowMs))
      return answer(rejection(core.leader === null ? "no leader" : "not leader"));
    this.#waiting.set(id, waiting);
    if (waiting.index !== null) this.#settle(id, waiting, nowMs);
  }

  /** Accepts a linearizable read of single entries. It waits and fails like a read of the first
   *  one; of the others, the response has as many as this turn allows. */
  offerEntries(indexes: readonly LogIndex[], answer: Respond, nowMs: MonotonicMs): void {
    const [from] = indexes;
    if (from === undefined)
      return answer(rejection("bad request", "the read request contains no index"));
    const respond: Respond = (response) =>
      answer(
        response.type === "records"
          ? { type: "entries", payloads: this.#payloads(indexes, response.bytes) }
          : response,
      );
    const consistency = "linearizable";
    this.offer({ type: "read", from, maxBytes: 0, consistency, waitMs: 0 }, respond, nowMs);
  }

  /** Accepts a read of the session table. Like a linearizable read of the log, it waits until this
   *  node has every entry that was committed before the request. */
  offerSessions(answer: Respond, nowMs: MonotonicMs): void {
    const respond: Respond = (response) =>
      answer(
        response.type === "records"
          ? { type: "sessions", rows: this.#deps.log.state.sessions.encode() }
          : response,
      );
    const from = Number.MAX_SAFE_INTEGER;
    const consistency = "linearizable";
    this.offer({ type: "read", from, maxBytes: 0, consistency, waitMs: 0 }, respond, nowMs);
  }

  /** Returns the payloads for a prefix of `indexes`, given the record that holds the first. */
  #payloads(indexes: readonly LogIndex[], first: Uint8Array): (Uint8Array | null)[] {
    const { core, log } = this.#deps;
    const payloads = userPayloadsAt(first, indexes);
    while (payloads.length < indexes.length && this.#turnBytes < TURN_BYTES_MAX) {
      const index = indexes[payloads.length]!;
      if (index > core.commitIndex) payloads.push(null);
      else {
        const read = index < log.firstEntry ? null : log.read(index, 0);
        if (read === null) break;
        this.#turnBytes += Math.max(read.bytes.length, SEEK_COST_BYTES);
        const { bytes } = upTo(read, core.commitIndex);
        payloads.push(...userPayloadsAt(bytes, indexes.slice(payloads.length)));
      }
    }
    return payloads;
  }

  /** Another node leads. What waits for an index from the one before, which may be dead, asks
   *  again. */
  leaderChanged(nowMs: MonotonicMs): void {
    for (const [id, { index, request }] of this.#waiting)
      if (index === null) this.#askIndex(id, request, nowMs);
  }

  #askIndex(id: number, request: ReadRequest | null, nowMs: MonotonicMs): boolean {
    const { core, peers, outgoing } = this.#deps;
    if (core.role === "leader") return core.readIndex(id, nowMs);
    const leader = peers.leaderConnection();
    if (request === null || leader === undefined) return false;
    const asker: ResponseHandler = (response, atMs) =>
      this.indexKnown(id, response?.type === "readIndex" ? response.index : null, atMs);
    return outgoing.send(leader, { type: "readIndex" }, asker, nowMs + LEADER_WAIT_MS);
  }

  /** The round or the leader has answered; null: it could not. */
  indexKnown(id: number, index: LogIndex | null, nowMs: MonotonicMs): void {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined || waiting.index !== null) return;
    if (index === null)
      return this.#finish(
        id,
        waiting,
        rejection("no leader", "the leader changed during the read"),
      );
    waiting.index = index;
    this.#settle(id, waiting, nowMs);
  }

  /** Call when commitIndex rose and at nextDeadlineMs. */
  sweep(nowMs: MonotonicMs): void {
    for (const [id, waiting] of this.#waiting) {
      if (waiting.index !== null) this.#settle(id, waiting, nowMs);
      else if (nowMs >= Math.max(waiting.giveUpMs, waiting.pollUntilMs)) {
        const text = "the leader could not confirm its leadership with a quorum in time";
        this.#finish(id, waiting, rejection("no leader", text));
      }
    }
  }

  nextDeadlineMs(): MonotonicMs {
    let deadlineMs = Infinity;
    const { commitIndex } = this.#deps.core;
    for (const { index, giveUpMs, pollUntilMs } of this.#waiting.values()) {
      const behind = index === null || index > commitIndex;
      deadlineMs = Math.min(deadlineMs, behind ? Math.max(giveUpMs, pollUntilMs) : pollUntilMs);
    }
    return deadlineMs;
  }

  #settle(id: number, waiting: Waiting, nowMs: MonotonicMs): void {
    const { core } = this.#deps;
    const index = waiting.index ?? Infinity;
    if (core.commitIndex < index) {
      if (nowMs < Math.max(waiting.giveUpMs, waiting.pollUntilMs)) return;
      const text =
        "the node that received the read lags behind the leader and did not catch up in time";
      return this.#finish(id, waiting, rejection("busy", text));
    }
    if (waiting.request === null) {
      return this.#finish(id, waiting, { type: "readIndex", index, term: core.term });
    }
    const { from } = waiting.request;
    if (from > core.commitIndex && nowMs < waiting.pollUntilMs) return;
    const isLater = this.#turnBytes >= TURN_BYTES_MAX;
    const answer = isLater ? null : this.#records(waiting.request, nowMs);
    if (isLater || (answer === null && nowMs < waiting.giveUpMs))
      waiting.pollUntilMs = nowMs + NEXT_TURN_MS;
    else
      this.#finish(
        id,
        waiting,
        answer ?? rejection("busy", `the node is still locating entry ${from} on its disk`),
      );
  }

  #finish(id: number, waiting: Waiting, response: Response): void {
    this.#waiting.delete(id);
    waiting.answer(response);
  }

  /** Null: the log still looks for them. */
  #records({ from, maxBytes: bytesMax }: ReadRequest, nowMs: MonotonicMs): Response | null {
    const { core, log } = this.#deps;
    const commitIndex = core.commitIndex;
    if (from < log.firstEntry) return rejection("trimmed", "", log.firstEntry);
    const empty = from > commitIndex;
    const read = empty ? null : log.read(from, Math.min(bytesMax, ANSWER_BYTES_MAX));
    if (!empty && read === null) {
      if (log.isReadPending(from)) return null;
      return rejection(
        "corrupt",
        `entry ${from} is corrupt on the node that received the read, and has not been repaired yet`,
      );
    }
    const whole =
      read === null ? { bytes: new Uint8Array(0), lastIndex: from - 1 } : upTo(read, commitIndex);
    this.#turnBytes += whole.bytes.length;
    return {
      type: "records",
      bytes: whole.bytes,
      firstIndex: read?.firstIndex ?? from,
      lastIndex: whole.lastIndex,
      prevChecksum: read?.prevChecksum ?? 0,
      commitIndex,
      staleMs: this.#staleMs(nowMs),
    };
  }

  /** Since this node last heard from a leader, ms; 0 on the leader; null: never. */
  #staleMs(nowMs: MonotonicMs): number | null {
    if (this.#deps.core.role === "leader") return 0;
    return this.leaderHeardMs === null ? null : nowMs - this.leaderHeardMs;
  }
}

/** Returns the payloads for the leading `indexes` that `record` holds, or `[null]` if it has no
 *  user entry at the first one. */
function userPayloadsAt(record: Uint8Array, indexes: readonly LogIndex[]): (Uint8Array | null)[] {
  const head = readRecordHeader(record, 0);
  if (typeof head === "string" || head.kind !== RECORD_KIND.user) return [null];
  const payloads: Uint8Array[] = [];
  let index = head.firstIndex;
  forEachPayload(record, 0, (from, to) => {
    if (index++ === indexes[payloads.length]) payloads.push(record.subarray(from, to));
  });
  return payloads.length > 0 ? payloads : [null];
}

/** The leading records that are committed as a whole; mostly all are. */
function upTo(read: LogRead, commitIndex: LogIndex): Pick<LogRead, "bytes" | "lastIndex"> {
  if (read.lastIndex <= commitIndex) return read;
  const { bytes } = read;
  let offset = 0;
  let lastIndex = read.firstIndex - 1;
  while (offset < bytes.length) {
    const head = readRecordHeader(bytes, offset);
    if (typeof head === "string" || head.lastIndex > commitIndex) break;
    lastIndex = head.lastIndex;
    offset += head.bytes;
  }
  return { bytes: bytes.subarray(0, offset), lastIndex };
}

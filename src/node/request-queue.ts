/**
 * Keeps requests from delaying heartbeats and votes, however many arrive and whatever they cost.
 *
 * A node serves each request as soon as it arrives, until requests have used up a time slice.
 * Further requests then wait until the node has read its socket and run its timers. Raft messages
 * never wait here. The limit applies to requests and not to datagrams, because one datagram can
 * contain thousands of requests.
 */

import { assert } from "../base/assert.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Frame } from "../formats/frames.ts";
import type { Connection } from "../network/transport/types.ts";
import { TimeSlice } from "./time-slice.ts";

/** The number of waiting requests of one connection above which its requests are dropped. */
export const MAX_QUEUED_PER_CONNECTION = 4_096;
/** The total size of the waiting requests above which all further requests are dropped. */
export const MAX_QUEUED_REQUEST_BYTES = 64 * 1_048_576;
/** The wait after which a request is dropped, because its client has sent it again by then. */
export const MAX_REQUEST_DELAY_MS = 1_000;
/** The memory that a waiting request uses in addition to its body. */
const REQUEST_OVERHEAD_BYTES = 256;

type RequestFrame = Extract<Frame, { type: "request" }>;

/** Serves a request. The body of `frame` is valid only during the call. */
type Serve = (from: Connection, frame: RequestFrame, nowMs: MonotonicMs) => void;

interface QueuedRequest {
  readonly frame: RequestFrame;
  readonly receivedMs: MonotonicMs;
}

/**
 * Serves the requests of each connection in order, and the connections round-robin, so that one
 * client cannot starve the others. To its client, a dropped request looks like a lost datagram.
 */
export class RequestQueue {
  /** The total size of the waiting requests. */
  queuedBytes = 0;
  /** The number of requests that were dropped because they exceeded a limit of this queue. */
  dropCount = 0;
  readonly #clock: Pick<Clock, "monotonicMs" | "defer">;
  readonly #serve: Serve;
  readonly #slice: TimeSlice;
  /** The waiting requests by connection, starting with the connection that is served next. */
  readonly #queues = new Map<Connection, QueuedRequest[]>();

  constructor(clock: Pick<Clock, "monotonicMs" | "defer">, serve: Serve) {
    this.#clock = clock;
    this.#serve = serve;
    this.#slice = new TimeSlice(clock);
  }

  /** Serves a request now if the time slice allows it, and otherwise queues a copy of it. */
  handleRequest(from: Connection, frame: RequestFrame, nowMs: MonotonicMs): void {
    if (!this.#slice.isUsedUp) return this.#serveInSlice(from, frame, nowMs);
    const queue = this.#queues.get(from) ?? [];
    if (queue.length >= MAX_QUEUED_PER_CONNECTION || this.queuedBytes >= MAX_QUEUED_REQUEST_BYTES) {
      this.dropCount += 1;
      return;
    }
    queue.push({ frame: { ...frame, body: new Uint8Array(frame.body) }, receivedMs: nowMs });
    this.#queues.set(from, queue);
    this.queuedBytes += frame.body.length + REQUEST_OVERHEAD_BYTES;
  }

  #serveInSlice(from: Connection, frame: RequestFrame, nowMs: MonotonicMs): void {
    this.#slice.run(() => this.#serve(from, frame, nowMs));
    if (this.#slice.isUsedUp) this.#clock.defer(() => this.#startNextSlice());
  }

  #startNextSlice(): void {
    this.#slice.reset();
    // A connection that is inserted again moves to the end of the map, where this loop revisits it.
    for (const [from, queue] of this.#queues) {
      if (this.#slice.isUsedUp) return;
      const { frame, receivedMs } = queue.shift()!;
      this.queuedBytes -= frame.body.length + REQUEST_OVERHEAD_BYTES;
      this.#queues.delete(from);
      if (queue.length > 0) this.#queues.set(from, queue);
      assert(
        this.#queues.size > 0 || this.queuedBytes === 0,
        "an empty request queue still counts bytes",
      );
      const nowMs = this.#clock.monotonicMs();
      if (nowMs - receivedMs > MAX_REQUEST_DELAY_MS) this.dropCount += 1;
      else this.#serveInSlice(from, frame, nowMs);
    }
  }
}

/**
 * Decides which large frames may be received now, and how many bytes each sender may have in
 * flight.
 *
 * All senders share one kernel receive buffer, so the receiver controls the flow, as in Homa
 * (SIGCOMM 2018). It grants each admitted stream a window. For clients, the windows together fit
 * into the receive window. A client's stream waits in a FIFO queue if the window or the node's
 * memory budget is exhausted, and its bytes stay with the client until it is admitted.
 */

import { assert } from "../../base/assert.ts";
import type { MonotonicMs } from "../../base/types.ts";

/**
 * The most that a client sends of a frame before the node has granted it a window. A frame of at
 * most this size is never queued, because the client may already have sent all of it.
 */
export const MAX_INITIAL_WINDOW_BYTES = 131_072;
/** The memory budget for client requests, both those being received and those being processed. */
const CLIENT_BUDGET_BYTES = 8 * 1_048_576;
/** The smallest window for an admitted stream, in chunks. A stream waits until that many fit. */
const MIN_WINDOW_CHUNKS = 4;
/**
 * The time without a chunk after which an admitted stream no longer counts against the window and
 * the budget. The chunks that it has already delivered are retained.
 */
const GRANT_IDLE_TIMEOUT_MS = 500;
/**
 * The slowest expected transfer rate. A slower stream eventually stops counting against the window
 * and the budget, so that it cannot block other streams.
 */
const MIN_RATE_BYTES_PER_MS = 2_000;
/**
 * The time after which the first stream in the queue is admitted even if the memory budget is
 * exhausted. Without this limit, small requests, which skip the queue, could starve large ones.
 */
const MAX_QUEUE_HEAD_WAIT_MS = 250;
/**
 * The time without a chunk after which a queued stream is removed. A live sender repeats one chunk
 * much more often than this.
 */
const WAITING_STREAM_TIMEOUT_MS = 1_500;

/** The properties of a partly received frame that flow control needs. */
export interface InboundStream {
  readonly totalBytes: number;
  readonly chunkBytes: number;
  /** The arrival time of the stream's latest chunk. */
  lastChunkMs: MonotonicMs;
  /** Called when the stream leaves the queue and may start sending. */
  readonly onAdmitted: () => void;
  /** Called when the stream is removed from the queue because its sender has stopped responding. */
  readonly onExpired: () => void;
}

/** The permission of an admitted stream to send. */
interface Grant {
  /**
   * Whether the stream counts against the window and the memory budget. An idle or slow stream
   * stops counting when another stream needs the capacity.
   */
  isActive: boolean;
  /** The time after which the stream is considered too slow. */
  readonly expiresMs: MonotonicMs;
}

interface FlowControlOptions {
  /** The maximum number of bytes in flight to this process, to be shared among the streams. */
  readonly windowBytes: number;
  /** The memory limit for all partly received frames. */
  readonly maxBytes: number;
  /**
   * Returns the total size of the requests that the node is still processing. Null if streams are
   * admitted without queuing, as streams from nodes are.
   */
  readonly pendingRequestBytes: (() => number) | null;
}

/**
 * Admits inbound streams and sizes their windows. An endpoint has one instance for all nodes and
 * one for all clients.
 */
export class FlowControl {
  readonly #options: FlowControlOptions;
  readonly #admitted = new Map<InboundStream, Grant>();
  /** The streams that are waiting to be admitted, in order of arrival. */
  readonly #waiting = new Set<InboundStream>();
  /** The total size of all admitted streams. */
  #bytes = 0;
  /** The number of admitted streams that count against the window and the memory budget. */
  #activeStreams = 0;
  #activeBytes = 0;
  /** The sum of the minimum windows of all active streams. */
  #reservedWindowBytes = 0;
  /** The time since which the first stream in the queue has been waiting at the front. */
  #queueHeadSinceMs: MonotonicMs = 0;

  constructor(options: FlowControlOptions) {
    this.#options = options;
  }

  /** The total size of the frames that are being received. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Whether streams may have to wait for admission. This is true for clients and false for nodes.
   */
  get queuesStreams(): boolean {
    return this.#options.pendingRequestBytes !== null;
  }

  /**
   * Registers a stream when its first chunk arrives.
   *
   * @returns "admitted" if the stream may send now; "queued" if it must wait for its `onAdmitted`
   *   callback; "rejected" if it exceeds the memory limit and was not registered.
   */
  register(stream: InboundStream, nowMs: MonotonicMs): "admitted" | "queued" | "rejected" {
    const skipsQueue =
      this.#options.pendingRequestBytes === null || stream.totalBytes <= MAX_INITIAL_WINDOW_BYTES;
    if (skipsQueue && !this.#fitsInMemory(stream)) return "rejected";
    if (skipsQueue || (this.#waiting.size === 0 && this.#canAdmit(stream, nowMs))) {
      this.#admit(stream, nowMs);
      return "admitted";
    }
    if (this.#waiting.size === 0) this.#queueHeadSinceMs = nowMs;
    this.#waiting.add(stream);
    return "queued";
  }

  /** Records that a chunk of `stream` has arrived, which shows that its sender is not idle. */
  handleChunk(stream: InboundStream, nowMs: MonotonicMs): void {
    stream.lastChunkMs = nowMs;
    const grant = this.#admitted.get(stream);
    if (grant !== undefined && nowMs < grant.expiresMs) this.#setActive(stream, grant, true);
  }

  /** Removes a stream that has finished or was abandoned, and releases its capacity. */
  unregister(stream: InboundStream): void {
    this.#waiting.delete(stream);
    const grant = this.#admitted.get(stream);
    if (grant === undefined) return;
    this.#setActive(stream, grant, false);
    this.#admitted.delete(stream);
    this.#bytes -= stream.totalBytes;
    if (this.#admitted.size > 0) return;
    assert(
      this.#bytes === 0 && this.#activeBytes === 0 && this.#reservedWindowBytes === 0,
      "flow control has no admitted stream, but still reserves capacity",
    );
  }

  /** Returns the number of bytes of `stream` that may be in flight, or 0 if it is not admitted. */
  windowBytes(stream: InboundStream): number {
    if (!this.#admitted.has(stream)) return 0;
    if (this.#options.pendingRequestBytes === null) return this.#options.windowBytes;
    const share = Math.floor(this.#options.windowBytes / Math.max(1, this.#activeStreams));
    return Math.max(share, minWindowBytes(stream));
  }

  /**
   * Admits queued streams in order while there is capacity, and removes those that have timed out.
   */
  admitWaiting(nowMs: MonotonicMs): void {
    for (const stream of this.#waiting) {
      if (nowMs - stream.lastChunkMs >= WAITING_STREAM_TIMEOUT_MS) {
        this.#waiting.delete(stream);
        stream.onExpired();
      } else if (this.#canAdmit(stream, nowMs)) {
        this.#waiting.delete(stream);
        // Restart the idle timer, because the sender cannot send until it learns of its admission.
        stream.lastChunkMs = nowMs;
        this.#admit(stream, nowMs);
        stream.onAdmitted();
      } else return;
    }
  }

  #admit(stream: InboundStream, nowMs: MonotonicMs): void {
    assert(!this.#admitted.has(stream), "a stream was admitted twice");
    assert(this.#fitsInMemory(stream), "a stream was admitted beyond the memory limit");
    const expiresMs = nowMs + GRANT_IDLE_TIMEOUT_MS + stream.totalBytes / MIN_RATE_BYTES_PER_MS;
    const grant = { isActive: false, expiresMs };
    this.#queueHeadSinceMs = nowMs;
    this.#bytes += stream.totalBytes;
    this.#admitted.set(stream, grant);
    this.#setActive(stream, grant, true);
  }

  #setActive(stream: InboundStream, grant: Grant, isActive: boolean): void {
    if (grant.isActive === isActive) return;
    grant.isActive = isActive;
    const sign = isActive ? 1 : -1;
    this.#activeStreams += sign;
    this.#activeBytes += sign * stream.totalBytes;
    this.#reservedWindowBytes += sign * minWindowBytes(stream);
  }

  #fitsInMemory({ totalBytes }: InboundStream): boolean {
    return this.#bytes + totalBytes <= this.#options.maxBytes;
  }

  /**
   * Reports whether `stream` can be admitted, after reclaiming capacity from idle and slow streams
   * if necessary.
   */
  #canAdmit(stream: InboundStream, nowMs: MonotonicMs): boolean {
    if (!this.#fitsInMemory(stream)) return false;
    if (this.#hasCapacity(stream, nowMs)) return true;
    for (const [other, grant] of this.#admitted) {
      const isIdle = nowMs - other.lastChunkMs >= GRANT_IDLE_TIMEOUT_MS;
      if (isIdle || nowMs >= grant.expiresMs) this.#setActive(other, grant, false);
    }
    return this.#hasCapacity(stream, nowMs);
  }

  /**
   * Reports whether the window and the memory budget have space for `stream`. If nothing else uses
   * them, any stream fits, because a single frame can be larger than the window.
   */
  #hasCapacity(stream: InboundStream, nowMs: MonotonicMs): boolean {
    const { windowBytes, pendingRequestBytes } = this.#options;
    if (this.#activeStreams > 0 && this.#reservedWindowBytes + minWindowBytes(stream) > windowBytes)
      return false;
    const usedBytes = this.#activeBytes + (pendingRequestBytes?.() ?? 0);
    if (usedBytes === 0 || usedBytes + stream.totalBytes <= CLIENT_BUDGET_BYTES) return true;
    return this.#waiting.has(stream) && nowMs - this.#queueHeadSinceMs >= MAX_QUEUE_HEAD_WAIT_MS;
  }
}

function minWindowBytes({ totalBytes, chunkBytes }: InboundStream): number {
  return Math.min(totalBytes, MIN_WINDOW_CHUNKS * chunkBytes);
}

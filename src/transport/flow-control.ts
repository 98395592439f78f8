/** Which large frames may come in now, over all connections of a kind.
 *
 *  All who send share one receive buffer of the kernel, so what is in flight is the receiver's to
 *  say (as in Homa, SIGCOMM 2018): a stream that was let in is told how much of it may be under
 *  way, and the sum stays within a window. Frames of clients take turns besides: one that finds the
 *  window or the owner's room taken waits, in order of arrival, and its bytes stay with the
 *  sender. */

import type { MonotonicMs } from "../base/types.ts";

/** What a client sends of a frame before it was let in: one part, or these bytes. A frame that is
 *  not larger is never made to wait, for all of it is here. */
export const MAX_INITIAL_WINDOW_BYTES = 131_072;
/** Clients' frames that come in, and those that the owner has not finished with, bytes. */
const CLIENT_BUDGET_BYTES = 8 * 1_048_576;
/** A stream is let in where so many of its parts find room in the window. */
const MIN_WINDOW_CHUNKS = 4;
/** A stream that was not heard for so long gives up its turn, and keeps its bytes; so does one that
 *  takes so much longer than it would at a slow rate. */
const GRANT_IDLE_TIMEOUT_MS = 500;
const MIN_RATE_BYTES_PER_MS = 2_000;
/** Whoever has been the first of those that wait for so long is let in, however much the owner
 *  holds: small requests, which need no turn, may keep it full for ever. */
const MAX_QUEUE_HEAD_WAIT_MS = 250;
/** One that waits asks again more often than this. */
const WAITING_STREAM_TIMEOUT_MS = 1_500;

/** A stream as flow control sees it. */
export interface InboundStream {
  readonly totalBytes: number;
  readonly chunkBytes: number;
  lastChunkMs: MonotonicMs;
  /** Its turn has come. */
  readonly onAdmitted: () => void;
  /** It waited, and its sender fell silent. */
  readonly onExpired: () => void;
}

/** One that was let in. */
interface Grant {
  /** In the window and the room; not while its sender is silent, nor once it is late. */
  isActive: boolean;
  /** Late from then on. */
  readonly expiresMs: MonotonicMs;
}

interface FlowControlOptions {
  /** What may be in flight to here, over all streams. */
  readonly windowBytes: number;
  /** What unfinished frames may take in memory. */
  readonly maxBytes: number;
  /** Bytes that the owner has taken in and not finished with; null: streams need no turn. */
  readonly pendingRequestBytes: (() => number) | null;
}

export class FlowControl {
  readonly #options: FlowControlOptions;
  readonly #admitted = new Map<InboundStream, Grant>();
  /** In order of arrival. */
  readonly #waiting = new Set<InboundStream>();
  /** Of all that have begun. */
  #bytes = 0;
  /** Of those that count. */
  #activeStreams = 0;
  #activeBytes = 0;
  /** The least that those need of the window. */
  #reservedWindowBytes = 0;
  /** When the last one was let in, or began to wait alone. */
  #queueHeadSinceMs: MonotonicMs = 0;

  constructor(options: FlowControlOptions) {
    this.#options = options;
  }

  /** Unfinished bytes in memory. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Streams of clients wait for their turn; those of nodes do not. */
  get queuesStreams(): boolean {
    return this.#options.pendingRequestBytes !== null;
  }

  /** A stream's first part is here. "queued": `onAdmitted` is called when its turn has come, which `turn`
   *  finds out. "rejected": it is not known here. */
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

  /** Something of it arrived. */
  handleChunk(stream: InboundStream, nowMs: MonotonicMs): void {
    stream.lastChunkMs = nowMs;
    const turn = this.#admitted.get(stream);
    if (turn !== undefined && nowMs < turn.expiresMs) this.#setActive(stream, turn, true);
  }

  /** Finished or given up. */
  unregister(stream: InboundStream): void {
    this.#waiting.delete(stream);
    const turn = this.#admitted.get(stream);
    if (turn === undefined) return;
    this.#setActive(stream, turn, false);
    this.#admitted.delete(stream);
    this.#bytes -= stream.totalBytes;
  }

  /** What of a stream may be in flight now. */
  windowBytes(stream: InboundStream): number {
    if (!this.#admitted.has(stream)) return 0;
    if (this.#options.pendingRequestBytes === null) return this.#options.windowBytes;
    const share = Math.floor(this.#options.windowBytes / Math.max(1, this.#activeStreams));
    return Math.max(share, minWindowBytes(stream));
  }

  /** Lets in whose turn has come. */
  turn(nowMs: MonotonicMs): void {
    for (const stream of this.#waiting) {
      if (nowMs - stream.lastChunkMs >= WAITING_STREAM_TIMEOUT_MS) {
        this.#waiting.delete(stream);
        stream.onExpired();
      } else if (this.#canAdmit(stream, nowMs)) {
        this.#waiting.delete(stream);
        // It counts from now on: the sender has to be told first.
        stream.lastChunkMs = nowMs;
        this.#admit(stream, nowMs);
        stream.onAdmitted();
      } else return;
    }
  }

  #admit(stream: InboundStream, nowMs: MonotonicMs): void {
    const expiresMs = nowMs + GRANT_IDLE_TIMEOUT_MS + stream.totalBytes / MIN_RATE_BYTES_PER_MS;
    const turn = { isActive: false, expiresMs };
    this.#queueHeadSinceMs = nowMs;
    this.#bytes += stream.totalBytes;
    this.#admitted.set(stream, turn);
    this.#setActive(stream, turn, true);
  }

  #setActive(stream: InboundStream, turn: Grant, isActive: boolean): void {
    if (turn.isActive === isActive) return;
    turn.isActive = isActive;
    const sign = isActive ? 1 : -1;
    this.#activeStreams += sign;
    this.#activeBytes += sign * stream.totalBytes;
    this.#reservedWindowBytes += sign * minWindowBytes(stream);
  }

  #fitsInMemory({ totalBytes }: InboundStream): boolean {
    return this.#bytes + totalBytes <= this.#options.maxBytes;
  }

  #canAdmit(stream: InboundStream, nowMs: MonotonicMs): boolean {
    if (!this.#fitsInMemory(stream)) return false;
    if (this.#hasCapacity(stream, nowMs)) return true;
    for (const [other, turn] of this.#admitted) {
      const isIdle = nowMs - other.lastChunkMs >= GRANT_IDLE_TIMEOUT_MS;
      if (isIdle || nowMs >= turn.expiresMs) this.#setActive(other, turn, false);
    }
    return this.#hasCapacity(stream, nowMs);
  }

  /** One always has: there are frames that are larger than the window. */
  #hasCapacity(stream: InboundStream, nowMs: MonotonicMs): boolean {
    const { windowBytes, pendingRequestBytes } = this.#options;
    if (this.#activeStreams > 0 && this.#reservedWindowBytes + minWindowBytes(stream) > windowBytes)
      return false;
    const usedBytes = this.#activeBytes + (pendingRequestBytes?.() ?? 0);
    if (usedBytes === 0 || usedBytes + stream.totalBytes <= CLIENT_BUDGET_BYTES) return true;
    return this.#waiting.has(stream) && nowMs - this.#queueHeadSinceMs >= MAX_QUEUE_HEAD_WAIT_MS;
  }
}

function minWindowBytes({ totalBytes, chunkBytes: partBytes }: InboundStream): number {
  return Math.min(totalBytes, MIN_WINDOW_CHUNKS * partBytes);
}

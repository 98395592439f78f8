/** Split from a larger file. */

import type { MonotonicMs } from "../base/types.ts";
import { releaseBuffer } from "./buffer-pool.ts";
import {
  type Chunk,
  type ChunkAck,
  FINISHED_STREAM_WINDOW,
  hasBit,
  MIN_PROBE_WINDOW_BYTES,
  STREAM_TIMEOUT_MS,
  MAX_UNFINISHED_BYTES,
  MAX_UNFINISHED_STREAMS,
} from "./chunks.ts";

/** A part that others have overtaken is lost after the round trip of the newest one and this share
 *  of it. */
const REORDER_WINDOW_RTT_FRACTION = 0.25;
const MIN_REORDER_WINDOW_MS = 0.5;
/** A lost part goes out in two copies: on a bad network the last parts of a stream would cost a
 *  retry time each. So do the next parts that leave after one was overtaken, where the frame is
 *  small: all of it waits for one lost part, and the sender for the frame. Silence alone shows no
 *  bad network: the other side may have waited for a processor. */
const DUPLICATED_CHUNKS_AFTER_LOSS = 64;
const MAX_DUPLICATED_FRAME_BYTES = 32_768;
/** The ceiling of the retry time, however long nothing comes back. */
const MAX_BACKOFF_MS = 250;
/** What is in flight at first, and at least however much is lost: two parts or these bytes; and
 *  while nothing comes back. */
const INITIAL_CONGESTION_WINDOW_BYTES = 524_288;
const MIN_CONGESTION_WINDOW_BYTES = 32_768;
/** What a loss leaves of what may be in flight, once a round trip. */
const LOSS_REDUCTION_FACTOR = 0.7;
/** What the first retry of a stream sends. */
const TAIL_PROBE_CHUNKS = 2;
/** A stream that was told to wait asks again after this: the answer may be lost that says go. */
const WINDOW_PROBE_INTERVAL_MS = 250;

const UNSENT = 0;
/** To be sent again. */
const LOST = 1;
const IN_FLIGHT = 2;
const ACKED = 3;

interface OutboundStream {
  readonly id: number;
  readonly bytes: Uint8Array;
  /** The same text: the same frame; a repeat is not sent beside it. null: never the same. */
  readonly dedupKey: string | null;
  /** Nobody waits for it: few of its parts leave at once. */
  readonly isBackground: boolean;
  readonly chunkBytes: number;
  readonly chunkCount: number;
  readonly states: Uint8Array;
  readonly sentAtMs: Float64Array;
  /** Which sending of this connection it was, counted from 1. */
  readonly sendNumbers: Float64Array;
  /** The last sending of a part that has arrived. */
  latestAckedSend: number;
  ackedCount: number;
  /** No part below is unsent. */
  nextUnsent: number;
  /** The first part that has not arrived. */
  base: number;
  lastAckMs: MonotonicMs;
  /** What may be in flight of it, and what is. */
  windowBytes: number;
  inFlightBytes: number;
  /** Told to wait: when it asks again. */
  blockedUntilMs: MonotonicMs;
}

/** The sending side of one connection. */
export class ChunkSender {
  readonly #initialWindowBytes: number;
  readonly #streams = new Map<number, OutboundStream>();
  #lastStream: number;
  #queuedBytes = 0;
  #inFlightBytes = 0;
  /** What may be in flight now: at most the peer's window, less after losses, for others send to
   *  the same buffer, and less while nothing comes back. */
  #congestionWindowBytes = INITIAL_CONGESTION_WINDOW_BYTES;
  /** Up to here it grows by what arrives, beyond by a part in a round trip. */
  #slowStartThresholdBytes = Number.MAX_SAFE_INTEGER;
  #lastLossMs: MonotonicMs = Number.NEGATIVE_INFINITY;
  /** Retry times that passed since something came back. */
  #consecutiveTimeouts = 0;
  #retransmitAtMs: MonotonicMs = Number.POSITIVE_INFINITY;
  /** When parts that others have overtaken are lost. */
  #reorderDeadlineMs: MonotonicMs = Number.POSITIVE_INFINITY;
  /** When the stream asks again that was told to wait. */
  #windowProbeAtMs: MonotonicMs = Number.POSITIVE_INFINITY;
  #hasBackground = false;
  #sendCount = 0;
  /** Up to this sending small frames go out in copies. */
  #duplicateUntilSend = 0;
  /** Of the newest part that has arrived. */
  #rttMs = 0;

  /** `initialWindowBytes`: what may be in flight of a stream that was not answered yet. Streams are
   *  numbered from above `lastStream`. */
  constructor(initialWindowBytes = Number.POSITIVE_INFINITY, lastStream = 0) {
    this.#initialWindowBytes = initialWindowBytes;
    this.#lastStream = lastStream;
  }

  /** The highest number of a stream so far. */
  get lastStream(): number {
    return this.#lastStream;
  }

  get isBusy(): boolean {
    return this.#streams.size > 0;
  }

  /** More of background streams may leave. */
  get hasBackground(): boolean {
    return this.#hasBackground;
  }

  /** When `emitChunks` has something to send again. */
  nextDeadlineMs(): MonotonicMs {
    return Math.min(this.#retransmitAtMs, this.#reorderDeadlineMs, this.#windowProbeAtMs);
  }

  /** Whether a frame of that name has not arrived whole, as far as is known. */
  has(dedupKey: string): boolean {
    for (const stream of this.#streams.values()) if (stream.dedupKey === dedupKey) return true;
    return false;
  }

  /** Takes a packed frame; the bytes are not copied, must not change, and are given back in the
   *  end. False: refused, the queue is full. */
  add(
    bytes: Uint8Array,
    dedupKey: string | null,
    chunkBytes: number,
    nowMs: MonotonicMs,
    isBackground = false,
  ): boolean {
    for (const other of this.#streams.values()) {
      if (dedupKey === null || other.dedupKey !== dedupKey || other.bytes.length !== bytes.length)
        continue;
      releaseBuffer(bytes);
      return true;
    }
    if (this.#queuedBytes + bytes.length > MAX_UNFINISHED_BYTES) {
      releaseBuffer(bytes);
      return false;
    }
    const chunkCount = Math.ceil(bytes.length / chunkBytes);
    const stream = ++this.#lastStream;
    this.#streams.set(stream, {
      id: stream,
      bytes,
      dedupKey,
      isBackground,
      chunkBytes,
      chunkCount,
      states: new Uint8Array(chunkCount),
      sentAtMs: new Float64Array(chunkCount),
      sendNumbers: new Float64Array(chunkCount),
      latestAckedSend: 0,
      ackedCount: 0,
      nextUnsent: 0,
      base: 0,
      lastAckMs: nowMs,
      windowBytes: this.#initialWindowBytes,
      inFlightBytes: 0,
      blockedUntilMs: Number.NEGATIVE_INFINITY,
    });
    this.#queuedBytes += bytes.length;
    return true;
  }

  /** Gives the parts that may leave now to `emit`, at most `backgroundChunks` of background streams.
   *  `baseTimeoutMs`: after so long without an acknowledgement a part counts as lost. Returns how many
   *  streams were given up. */
  emitChunks(
    nowMs: MonotonicMs,
    baseTimeoutMs: number,
    windowBytes: number,
    emit: (chunk: Chunk) => void,
    backgroundChunks = 0,
  ): number {
    const abandoned = this.#abandonStalled(nowMs);
    if (nowMs >= this.#reorderDeadlineMs) {
      this.#reorderDeadlineMs = Number.POSITIVE_INFINITY;
      for (const stream of this.#streams.values()) this.#detectLosses(stream, nowMs);
    }
    if (nowMs >= this.#retransmitAtMs)
      this.#handleTimeouts(nowMs, this.#backedOffTimeoutMs(baseTimeoutMs));
    const timeoutMs = this.#backedOffTimeoutMs(baseTimeoutMs);
    this.#congestionWindowBytes = Math.min(this.#congestionWindowBytes, windowBytes);
    const duplicates: Chunk[] = [];
    this.#emitUnsent(nowMs, timeoutMs, emit, duplicates, backgroundChunks);
    // Behind everything else, so that what takes the first copy does not take the second.
    for (const chunk of duplicates) emit(chunk);
    return abandoned;
  }

  #emitUnsent(
    nowMs: MonotonicMs,
    timeoutMs: number,
    emit: (chunk: Chunk) => void,
    duplicates: Chunk[],
    backgroundChunks: number,
  ): void {
    this.#windowProbeAtMs = Number.POSITIVE_INFINITY;
    this.#hasBackground = false;
    let unfinished = 0;
    let background = 0;
    let first: OutboundStream | null = null;
    for (const stream of this.#streams.values()) {
      first ??= stream;
      if (++unfinished > MAX_UNFINISHED_STREAMS || stream.id - first.id >= FINISHED_STREAM_WINDOW)
        return;
      if (nowMs < stream.blockedUntilMs) {
        this.#windowProbeAtMs = stream.blockedUntilMs;
        return;
      }
      while (stream.nextUnsent < stream.chunkCount) {
        const index = stream.nextUnsent;
        const state = stream.states[index]!;
        if (state < IN_FLIGHT) {
          const bytes = chunkAt(stream, index);
          if (!fitsWindow(bytes, this.#inFlightBytes, this.#congestionWindowBytes)) return;
          if (!fitsWindow(bytes, stream.inFlightBytes, stream.windowBytes)) return;
          // Those behind it wait with it: a follower needs old records before new ones.
          if (stream.isBackground && background++ === backgroundChunks) {
            this.#hasBackground = true;
            return;
          }
          this.#setState(stream, index, IN_FLIGHT);
          stream.sentAtMs[index] = nowMs;
          stream.sendNumbers[index] = ++this.#sendCount;
          this.#retransmitAtMs = Math.min(this.#retransmitAtMs, nowMs + timeoutMs);
          const { id, chunkBytes } = stream;
          const totalBytes = stream.bytes.length;
          const chunk = {
            type: "chunk",
            stream: id,
            totalBytes,
            chunkBytes,
            index,
            bytes,
          } as const;
          emit(chunk);
          const isDuplicated =
            totalBytes <= MAX_DUPLICATED_FRAME_BYTES && this.#sendCount <= this.#duplicateUntilSend;
          if (isDuplicated || state === LOST) duplicates.push(chunk);
        }
        stream.nextUnsent++;
      }
    }
  }

  handleAck(ack: ChunkAck, nowMs: MonotonicMs, rttMs: number): void {
    const stream = this.#streams.get(ack.stream);
    if (stream === undefined) return;
    let newlyAcked = 0;
    const bitsEnd = Math.min(stream.chunkCount, ack.base + ack.bits.length * 8);
    for (let index = stream.base; index < bitsEnd; index++) {
      if (index >= ack.base && !hasBit(ack.bits, index - ack.base)) continue;
      if (stream.states[index] === ACKED) continue;
      this.#growWindow(chunkLength(stream, index), stream.chunkBytes);
      const elapsedMs = nowMs - stream.sentAtMs[index]!;
      // Acknowledged faster than the network can: it was an earlier copy that arrived.
      if (stream.sendNumbers[index]! > stream.latestAckedSend && elapsedMs >= rttMs / 2) {
        stream.latestAckedSend = stream.sendNumbers[index]!;
        this.#rttMs = Math.max(rttMs, elapsedMs);
      }
      this.#setState(stream, index, ACKED);
      newlyAcked++;
    }
    stream.lastAckMs = nowMs;
    stream.blockedUntilMs = Number.NEGATIVE_INFINITY;
    if (ack.windowBytes > 0) stream.windowBytes = ack.windowBytes;
    else if (stream.ackedCount + newlyAcked === 0) this.#block(stream, nowMs);
    if (newlyAcked === 0) return;
    stream.ackedCount += newlyAcked;
    this.#consecutiveTimeouts = 0;
    if (stream.ackedCount === stream.chunkCount) return this.#remove(stream);
    while (stream.states[stream.base] === ACKED) stream.base++;
    this.#detectLosses(stream, nowMs);
  }

  /** It is heard and has to wait; what was sent of it was not kept. */
  #block(stream: OutboundStream, nowMs: MonotonicMs): void {
    for (let index = 0; index < stream.nextUnsent; index++) this.#setState(stream, index, UNSENT);
    stream.nextUnsent = 0;
    // One part is enough to ask with.
    stream.windowBytes = 1;
    stream.blockedUntilMs = nowMs + WINDOW_PROBE_INTERVAL_MS;
    this.#windowProbeAtMs = stream.blockedUntilMs;
    this.#consecutiveTimeouts = 0;
  }

  /** Notes a part's fate, and with it what is in flight. */
  #setState(stream: OutboundStream, index: number, state: number): void {
    const before = stream.states[index] === IN_FLIGHT ? 1 : 0;
    const bytes = ((state === IN_FLIGHT ? 1 : 0) - before) * chunkLength(stream, index);
    stream.states[index] = state;
    stream.inFlightBytes += bytes;
    this.#inFlightBytes += bytes;
  }

  #growWindow(bytes: number, chunkBytes: number): void {
    const isCongestionAvoidance = this.#congestionWindowBytes >= this.#slowStartThresholdBytes;
    this.#congestionWindowBytes += isCongestionAvoidance
      ? (bytes * chunkBytes) / this.#congestionWindowBytes
      : bytes;
  }

  /** Many that send to one buffer find their shares of it, as in TCP. */
  #shrinkWindow(chunkBytes: number, nowMs: MonotonicMs): void {
    if (nowMs < this.#lastLossMs + this.#rttMs) return;
    this.#lastLossMs = nowMs;
    const minBytes = Math.max(MIN_CONGESTION_WINDOW_BYTES, 2 * chunkBytes);
    this.#congestionWindowBytes = Math.max(
      minBytes,
      this.#congestionWindowBytes * LOSS_REDUCTION_FACTOR,
    );
    this.#slowStartThresholdBytes = this.#congestionWindowBytes;
  }

  /** Parts that were sent before one that has arrived are lost, or will be. */
  #detectLosses(stream: OutboundStream, nowMs: MonotonicMs): void {
    const timeoutMs =
      this.#rttMs + Math.max(MIN_REORDER_WINDOW_MS, this.#rttMs * REORDER_WINDOW_RTT_FRACTION);
    const lost = this.#markLost(stream, (index) => {
      if (stream.sendNumbers[index]! > stream.latestAckedSend) return false;
      const lostMs = stream.sentAtMs[index]! + timeoutMs;
      if (lostMs > nowMs) this.#reorderDeadlineMs = Math.min(this.#reorderDeadlineMs, lostMs);
      return lostMs <= nowMs;
    });
    if (lost === 0) return;
    this.#shrinkWindow(stream.chunkBytes, nowMs);
    this.#duplicateUntilSend = this.#sendCount + DUPLICATED_CHUNKS_AFTER_LOSS;
  }

  #handleTimeouts(nowMs: MonotonicMs, timeoutMs: number): void {
    let lost = 0;
    for (const stream of this.#streams.values()) {
      // An acknowledgement may be all that was lost: the answer to the last parts tells.
      let remaining = this.#consecutiveTimeouts === 0 ? TAIL_PROBE_CHUNKS : stream.chunkCount;
      const isLost = (index: number) =>
        stream.sentAtMs[index]! + timeoutMs <= nowMs && remaining-- > 0;
      lost += this.#markLost(stream, isLost);
    }
    if (lost > 0 && this.#consecutiveTimeouts++ > 0)
      this.#congestionWindowBytes = Math.max(
        MIN_PROBE_WINDOW_BYTES,
        this.#congestionWindowBytes / 2,
      );
    this.#retransmitAtMs = this.#inFlightBytes > 0 ? nowMs + timeoutMs : Number.POSITIVE_INFINITY;
  }

  #backedOffTimeoutMs(baseTimeoutMs: number): number {
    return Math.min(
      MAX_BACKOFF_MS,
      baseTimeoutMs * 2 ** Math.max(0, this.#consecutiveTimeouts - 1),
    );
  }

  /** Parts in flight that are lost may be sent again; asked from the last on. */
  #markLost(stream: OutboundStream, isLost: (index: number) => boolean): number {
    let lost = 0;
    for (let part = stream.chunkCount - 1; part >= stream.base; part--) {
      if (stream.states[part] !== IN_FLIGHT || !isLost(part)) continue;
      this.#setState(stream, part, LOST);
      stream.nextUnsent = Math.min(stream.nextUnsent, part);
      lost++;
    }
    return lost;
  }

  #abandonStalled(nowMs: MonotonicMs): number {
    let abandoned = 0;
    for (const stream of this.#streams.values()) {
      if (nowMs - stream.lastAckMs < STREAM_TIMEOUT_MS) continue;
      this.#remove(stream);
      abandoned++;
    }
    return abandoned;
  }

  #remove(stream: OutboundStream): void {
    this.#inFlightBytes -= stream.inFlightBytes;
    this.#streams.delete(stream.id);
    this.#queuedBytes -= stream.bytes.length;
    // Parts of it were sealed in the flush that emitted them.
    releaseBuffer(stream.bytes);
    if (this.isBusy) return;
    this.#hasBackground = false;
    this.#retransmitAtMs = Number.POSITIVE_INFINITY;
    this.#reorderDeadlineMs = Number.POSITIVE_INFINITY;
    this.#windowProbeAtMs = Number.POSITIVE_INFINITY;
  }
}

/** One part always does. */
function fitsWindow(bytes: Uint8Array, inFlightBytes: number, windowBytes: number): boolean {
  return inFlightBytes === 0 || inFlightBytes + bytes.length <= windowBytes;
}

function chunkLength(stream: OutboundStream, index: number): number {
  return Math.min(stream.chunkBytes, stream.bytes.length - index * stream.chunkBytes);
}

function chunkAt(stream: OutboundStream, index: number): Uint8Array {
  const offset = index * stream.chunkBytes;
  return stream.bytes.subarray(offset, offset + chunkLength(stream, index));
}

/** Reassembles large frames from their chunks, and produces the acknowledgments for them. */

import { assert } from "../../base/assert.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { MAX_FRAME_BYTES } from "../../formats/frames.ts";
import { acquireBuffer } from "./buffer-pool.ts";
import {
  ALL_CHUNKS,
  type Chunk,
  type ChunkAck,
  FINISHED_STREAM_WINDOW,
  hasBit,
  isRun,
  MIN_CONGESTION_WINDOW_BYTES,
  STREAM_TIMEOUT_MS,
  MAX_UNFINISHED_BYTES,
  MAX_UNFINISHED_STREAMS,
} from "./chunks.ts";
import type { FlowControl, InboundStream } from "./flow-control.ts";

/** The longest expected pause within a frame, which allows for two retransmission timeouts. */
const MAX_CHUNK_PAUSE_MS = 500;
/** The longest expected pause within a run. A fragment takes this long at about 200 kbit/s. */
const MAX_FRAGMENT_PAUSE_MS = 50;

const EMPTY = new Uint8Array(0);

/** The state of a frame whose chunks are still arriving. */
interface Reassembly extends InboundStream {
  /** The buffer for the frame. It is empty until flow control admits the stream. */
  bytes: Uint8Array;
  readonly chunkCount: number;
  /** A bitmap of the chunks that have arrived. */
  readonly received: Uint8Array;
  receivedCount: number;
  /** The index of the first chunk that has not arrived. */
  base: number;
  /** The highest index of any chunk that has arrived, plus one. */
  end: number;
}

/**
 * Receives the chunk streams of one connection. Its memory use is bounded, and it discards streams
 * that stall. Its acknowledgments tell the sender the window that flow control has granted.
 */
export class ChunkReceiver {
  readonly #streams = new Map<number, Reassembly>();
  readonly #finished = new Set<number>();
  readonly #toAcknowledge = new Set<number>();
  /** The flow control that this receiver shares with the endpoint's other connections. */
  readonly #flowControl: FlowControl;
  readonly #onAckPending: () => void;
  #unfinishedBytes = 0;
  #highestFinished = 0;
  /** Whether the latest message with chunks contained all chunks of its frame. */
  #wasWholeRun = false;
  #lastChunkMs: MonotonicMs = -Infinity;
  #lastFragmentMs: MonotonicMs = -Infinity;

  /**
   * Creates the receiver for one connection.
   *
   * @param onAckPending - Called when a queued stream is admitted, so that the caller sends the
   *   acknowledgment that carries the new window.
   */
  constructor(flowControl: FlowControl, onAckPending: () => void) {
    this.#flowControl = flowControl;
    this.#onAckPending = onAckPending;
  }

  /** Whether `takeAcks` has acknowledgments to emit. */
  get hasPendingAcks(): boolean {
    return this.#toAcknowledge.size > 0;
  }

  /**
   * Whether the pending acknowledgment may wait to share a datagram with other data. That is
   * allowed if it covers only one frame, whose chunks all arrived in one message. As in TCP (RFC
   * 1122 §4.2.3.2), a second frame ends the wait, because the sender may be blocked until it gets
   * the acknowledgment.
   */
  get canDelayAck(): boolean {
    return this.#wasWholeRun && this.#toAcknowledge.size === 1;
  }

  /**
   * Reports whether large frames are arriving. That includes two round trips after the end of a
   * frame, because the next one may be waiting for our acknowledgment.
   */
  isReceiving(nowMs: MonotonicMs, rttMs: number): boolean {
    const fragmentPauseMs = this.#lastFragmentMs > this.#lastChunkMs ? MAX_FRAGMENT_PAUSE_MS : 0;
    const pauseMs = this.#streams.size > 0 ? MAX_CHUNK_PAUSE_MS : fragmentPauseMs;
    return nowMs - Math.max(this.#lastChunkMs, this.#lastFragmentMs) < pauseMs + 2 * rttMs;
  }

  /** Records that a fragment of an incomplete run has arrived. It is not authenticated yet. */
  handleFragment(nowMs: MonotonicMs): void {
    this.#lastFragmentMs = nowMs;
  }

  /**
   * Stores a received chunk, or a run of chunks.
   *
   * @returns The complete frame if this was its last missing chunk, null if there is nothing to
   *   deliver, or the reason for dropping the chunk. The caller may pass a complete frame to
   *   `releaseBuffer` after use.
   */
  handleChunk(chunk: Chunk, nowMs: MonotonicMs): Uint8Array | null | string {
    this.#lastChunkMs = nowMs;
    this.#wasWholeRun = isRun(chunk) && chunk.bytes.length === chunk.totalBytes;
    if (this.#isFinished(chunk.stream)) {
      this.#toAcknowledge.add(chunk.stream);
      return null;
    }
    const stream = this.#streams.get(chunk.stream) ?? this.#openStream(chunk, nowMs);
    if (typeof stream === "string") return stream;
    const offset = chunk.index * stream.chunkBytes;
    const count = Math.max(1, Math.ceil(chunk.bytes.length / stream.chunkBytes));
    if (
      chunk.totalBytes !== stream.totalBytes ||
      chunk.chunkBytes !== stream.chunkBytes ||
      chunk.index >= stream.chunkCount ||
      chunk.bytes.length !== Math.min(count * stream.chunkBytes, stream.totalBytes - offset)
    ) {
      return "chunk inconsistent with its stream";
    }
    if (isRun(chunk) || !this.#canSkipAck(chunk, stream)) this.#toAcknowledge.add(chunk.stream);
    this.#flowControl.handleChunk(stream, nowMs);
    if (stream.bytes.length === 0) return "stream not admitted yet";
    if (!markReceived(stream, chunk.index, count)) return null;
    stream.bytes.set(chunk.bytes, offset);
    if (stream.receivedCount < stream.chunkCount) return null;
    // A missing chunk would expose the previous content of the pooled buffer.
    assert(stream.base === stream.chunkCount, "a reassembled frame lacks a chunk");
    this.#remove(chunk.stream, stream);
    this.#markFinished(chunk.stream);
    return stream.bytes;
  }

  /**
   * Reports whether a chunk needs no acknowledgment because the one for the last chunk will cover
   * it. This applies to in-order chunks of a small frame from a node, which the node sends without
   * waiting for acknowledgments.
   */
  #canSkipAck({ index }: Chunk, { totalBytes, chunkCount, base, end }: Reassembly): boolean {
    const isNext = index === base && index === end && index + 1 < chunkCount;
    return isNext && totalBytes <= MIN_CONGESTION_WINDOW_BYTES && !this.#flowControl.queuesStreams;
  }

  /** Emits one acknowledgment for each stream that has needed one since the last call. */
  takeAcks(emit: (ack: ChunkAck) => void): void {
    for (const id of this.#toAcknowledge) {
      const stream = this.#streams.get(id);
      if (stream !== undefined)
        emit({
          type: "chunkAck",
          stream: id,
          base: stream.base,
          windowBytes: this.#flowControl.windowBytes(stream),
          bits: ackBitmap(stream),
        });
      else if (this.#isFinished(id))
        emit({
          type: "chunkAck",
          stream: id,
          base: ALL_CHUNKS,
          windowBytes: 0,
          bits: EMPTY,
        });
    }
    this.#toAcknowledge.clear();
    this.#wasWholeRun = false;
  }

  /**
   * Discards the streams that have timed out, and returns their number. Pass Infinity to discard
   * all streams and release their share of the flow control budget.
   */
  expireStalled(nowMs: MonotonicMs): number {
    let expired = 0;
    for (const [id, stream] of this.#streams) {
      if (nowMs - stream.lastChunkMs < STREAM_TIMEOUT_MS) continue;
      this.#remove(id, stream);
      expired++;
    }
    return expired;
  }

  #openStream(chunk: Chunk, nowMs: MonotonicMs): Reassembly | string {
    const { totalBytes, chunkBytes } = chunk;
    const chunkCount = Math.ceil(totalBytes / chunkBytes);
    if (totalBytes > MAX_FRAME_BYTES || chunkCount > totalBytes / 64 + 1) return "chunks too small";
    if (
      this.#streams.size >= MAX_UNFINISHED_STREAMS ||
      this.#unfinishedBytes + totalBytes > MAX_UNFINISHED_BYTES
    ) {
      return "connection reassembly limit exceeded";
    }
    const id = chunk.stream;
    const stream: Reassembly = {
      bytes: EMPTY,
      totalBytes,
      chunkBytes,
      chunkCount,
      received: new Uint8Array(Math.ceil(chunkCount / 8)),
      receivedCount: 0,
      base: 0,
      end: 0,
      lastChunkMs: nowMs,
      onAdmitted: () => {
        stream.bytes = acquireBuffer(totalBytes);
        this.#toAcknowledge.add(id);
        this.#onAckPending();
      },
      onExpired: () => this.#remove(id, stream),
    };
    const admission = this.#flowControl.register(stream, nowMs);
    if (admission === "rejected") return "total reassembly limit exceeded";
    if (admission === "admitted") stream.bytes = acquireBuffer(totalBytes);
    this.#unfinishedBytes += totalBytes;
    this.#streams.set(id, stream);
    return stream;
  }

  #remove(id: number, stream: Reassembly): void {
    assert(this.#streams.get(id) === stream, "an inbound stream was removed twice");
    this.#streams.delete(id);
    this.#unfinishedBytes -= stream.totalBytes;
    assert(
      this.#streams.size > 0 || this.#unfinishedBytes === 0,
      "a receiver without streams still counts bytes",
    );
    this.#flowControl.unregister(stream);
  }

  /**
   * Reports whether a stream has already ended. Stream numbers increase, so an unknown stream far
   * below the newest finished stream has either finished or been abandoned.
   */
  #isFinished(id: number): boolean {
    return (
      this.#finished.has(id) ||
      (id <= this.#highestFinished - FINISHED_STREAM_WINDOW && !this.#streams.has(id))
    );
  }

  #markFinished(id: number): void {
    assert(!this.#finished.has(id), "a large frame was delivered twice");
    this.#finished.add(id);
    this.#highestFinished = Math.max(this.#highestFinished, id);
    for (const old of this.#finished)
      if (old <= this.#highestFinished - FINISHED_STREAM_WINDOW) this.#finished.delete(old);
  }
}

/** Records the arrival of `count` chunks from index `first` on. Returns true if any is new. */
function markReceived(stream: Reassembly, first: number, count: number): boolean {
  const previousCount = stream.receivedCount;
  for (let index = first; index < first + count; index++) {
    if (hasBit(stream.received, index)) continue;
    stream.received[index >> 3]! |= 1 << (index & 7);
    stream.receivedCount++;
  }
  stream.end = Math.max(stream.end, first + count);
  while (stream.base < stream.end && hasBit(stream.received, stream.base)) stream.base++;
  return stream.receivedCount > previousCount;
}

/**
 * Builds the bitmap for an acknowledgment, with one bit for each chunk from `base` to the highest
 * chunk received.
 */
function ackBitmap(stream: Reassembly): Uint8Array {
  const bits = new Uint8Array(Math.ceil((stream.end - stream.base) / 8));
  for (let index = stream.base; index < stream.end; index++) {
    if (hasBit(stream.received, index))
      bits[(index - stream.base) >> 3]! |= 1 << ((index - stream.base) & 7);
  }
  return bits;
}

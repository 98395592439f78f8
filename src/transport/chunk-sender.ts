/** Split from a larger file. */

import type { MonotonicMs } from "../base/types.ts";
import { giveBackWireMemory } from "./buffer-pool.ts";
import {
  type Chunk,
  type ChunkAck,
  FINISHED_MAX,
  hasBit,
  PROBE_BYTES,
  STALLED_MS,
  STREAM_BYTES_MAX,
  STREAMS_MAX,
} from "./chunks.ts";

/** A part that others have overtaken is lost after the round trip of the newest one and this share
 *  of it. */
const REORDER_SHARE = 0.25;
const REORDER_MIN_MS = 0.5;
/** A lost part goes out in two copies: on a bad network the last parts of a stream would cost a
 *  retry time each. So do the next parts that leave after one was overtaken, where the frame is
 *  small: all of it waits for one lost part, and the sender for the frame. Silence alone shows no
 *  bad network: the other side may have waited for a processor. */
const COPIED_AFTER_LOSS = 64;
const SMALL_BYTES = 32_768;
/** The ceiling of the retry time, however long nothing comes back. */
const RETRY_MAX_MS = 250;
/** What is in flight at first, and at least however much is lost: two parts or these bytes; and
 *  while nothing comes back. */
const START_BYTES = 524_288;
const LEAST_BYTES = 32_768;
/** What a loss leaves of what may be in flight, once a round trip. */
const SHARE_AFTER_LOSS = 0.7;
/** What the first retry of a stream sends. */
const TAIL_PARTS = 2;
/** A stream that was told to wait asks again after this: the answer may be lost that says go. */
const ASK_AGAIN_MS = 250;

const UNSENT = 0;
/** To be sent again. */
const LOST = 1;
const IN_FLIGHT = 2;
const ARRIVED = 3;

interface Outgoing {
  readonly stream: number;
  readonly bytes: Uint8Array;
  /** The same text: the same frame; a repeat is not sent beside it. null: never the same. */
  readonly sameAs: string | null;
  /** Nobody waits for it: few of its parts leave at once. */
  readonly isBackground: boolean;
  readonly partBytes: number;
  readonly parts: number;
  readonly fate: Uint8Array;
  readonly sentAtMs: Float64Array;
  /** Which sending of this connection it was, counted from 1. */
  readonly sending: Float64Array;
  /** The last sending of a part that has arrived. */
  newest: number;
  arrived: number;
  /** No part below is unsent. */
  nextUnsent: number;
  /** The first part that has not arrived. */
  base: number;
  heardMs: MonotonicMs;
  /** What may be in flight of it, and what is. */
  windowBytes: number;
  inFlightBytes: number;
  /** Told to wait: when it asks again. */
  waitsUntilMs: MonotonicMs;
}

/** The sending side of one connection. */
export class ChunkSender {
  readonly #unaskedBytes: number;
  readonly #streams = new Map<number, Outgoing>();
  #lastStream: number;
  #queuedBytes = 0;
  #inFlightBytes = 0;
  /** What may be in flight now: at most the peer's window, less after losses, for others send to
   *  the same buffer, and less while nothing comes back. */
  #allowedBytes = START_BYTES;
  /** Up to here it grows by what arrives, beyond by a part in a round trip. */
  #slowFromBytes = Number.MAX_SAFE_INTEGER;
  #lostMs: MonotonicMs = Number.NEGATIVE_INFINITY;
  /** Retry times that passed since something came back. */
  #silentRetries = 0;
  #timeoutMs: MonotonicMs = Number.POSITIVE_INFINITY;
  /** When parts that others have overtaken are lost. */
  #overtakenMs: MonotonicMs = Number.POSITIVE_INFINITY;
  /** When the stream asks again that was told to wait. */
  #askAgainMs: MonotonicMs = Number.POSITIVE_INFINITY;
  #hasBackground = false;
  #sendings = 0;
  /** Up to this sending small frames go out in copies. */
  #copiedUntil = 0;
  /** Of the newest part that has arrived. */
  #rttMs = 0;

  /** `unaskedBytes`: what may be in flight of a stream that was not answered yet. Streams are
   *  numbered from above `countedTo`. */
  constructor(unaskedBytes = Number.POSITIVE_INFINITY, countedTo = 0) {
    this.#unaskedBytes = unaskedBytes;
    this.#lastStream = countedTo;
  }

  /** The highest number of a stream so far. */
  get lastStream(): number {
    return this.#lastStream;
  }

  get busy(): boolean {
    return this.#streams.size > 0;
  }

  /** More of background streams may leave. */
  get hasBackground(): boolean {
    return this.#hasBackground;
  }

  /** When `pump` has something to send again. */
  nextDeadlineMs(): MonotonicMs {
    return Math.min(this.#timeoutMs, this.#overtakenMs, this.#askAgainMs);
  }

  /** Whether a frame of that name has not arrived whole, as far as is known. */
  has(sameAs: string): boolean {
    for (const stream of this.#streams.values()) if (stream.sameAs === sameAs) return true;
    return false;
  }

  /** Takes a packed frame; the bytes are not copied, must not change, and are given back in the
   *  end. False: refused, the queue is full. */
  add(
    bytes: Uint8Array,
    sameAs: string | null,
    partBytes: number,
    nowMs: MonotonicMs,
    isBackground = false,
  ): boolean {
    for (const other of this.#streams.values()) {
      if (sameAs === null || other.sameAs !== sameAs || other.bytes.length !== bytes.length)
        continue;
      giveBackWireMemory(bytes);
      return true;
    }
    if (this.#queuedBytes + bytes.length > STREAM_BYTES_MAX) {
      giveBackWireMemory(bytes);
      return false;
    }
    const parts = Math.ceil(bytes.length / partBytes);
    const stream = ++this.#lastStream;
    this.#streams.set(stream, {
      stream,
      bytes,
      sameAs,
      isBackground,
      partBytes,
      parts,
      fate: new Uint8Array(parts),
      sentAtMs: new Float64Array(parts),
      sending: new Float64Array(parts),
      newest: 0,
      arrived: 0,
      nextUnsent: 0,
      base: 0,
      heardMs: nowMs,
      windowBytes: this.#unaskedBytes,
      inFlightBytes: 0,
      waitsUntilMs: Number.NEGATIVE_INFINITY,
    });
    this.#queuedBytes += bytes.length;
    return true;
  }

  /** Gives the parts that may leave now to `emit`, at most `backgroundParts` of background streams.
   *  `retryMs`: after so long without an acknowledgement a part counts as lost. Returns how many
   *  streams were given up. */
  pump(
    nowMs: MonotonicMs,
    retryMs: number,
    windowBytes: number,
    emit: (chunk: Chunk) => void,
    backgroundParts = 0,
  ): number {
    const givenUp = this.#forgetStalled(nowMs);
    if (nowMs >= this.#overtakenMs) {
      this.#overtakenMs = Number.POSITIVE_INFINITY;
      for (const stream of this.#streams.values()) this.#markOvertaken(stream, nowMs);
    }
    if (nowMs >= this.#timeoutMs) this.#handleTimeouts(nowMs, this.#patienceMs(retryMs));
    const patienceMs = this.#patienceMs(retryMs);
    this.#allowedBytes = Math.min(this.#allowedBytes, windowBytes);
    const copies: Chunk[] = [];
    this.#emitUnsent(nowMs, patienceMs, emit, copies, backgroundParts);
    // Behind everything else, so that what takes the first copy does not take the second.
    for (const chunk of copies) emit(chunk);
    return givenUp;
  }

  #emitUnsent(
    nowMs: MonotonicMs,
    patienceMs: number,
    emit: (chunk: Chunk) => void,
    copies: Chunk[],
    backgroundParts: number,
  ): void {
    this.#askAgainMs = Number.POSITIVE_INFINITY;
    this.#hasBackground = false;
    let unfinished = 0;
    let background = 0;
    let first: Outgoing | null = null;
    for (const stream of this.#streams.values()) {
      first ??= stream;
      if (++unfinished > STREAMS_MAX || stream.stream - first.stream >= FINISHED_MAX) return;
      if (nowMs < stream.waitsUntilMs) {
        this.#askAgainMs = stream.waitsUntilMs;
        return;
      }
      while (stream.nextUnsent < stream.parts) {
        const part = stream.nextUnsent;
        const fate = stream.fate[part]!;
        if (fate < IN_FLIGHT) {
          const bytes = partOf(stream, part);
          if (!fits(bytes, this.#inFlightBytes, this.#allowedBytes)) return;
          if (!fits(bytes, stream.inFlightBytes, stream.windowBytes)) return;
          // Those behind it wait with it: a follower needs old records before new ones.
          if (stream.isBackground && background++ === backgroundParts) {
            this.#hasBackground = true;
            return;
          }
          this.#setFate(stream, part, IN_FLIGHT);
          stream.sentAtMs[part] = nowMs;
          stream.sending[part] = ++this.#sendings;
          this.#timeoutMs = Math.min(this.#timeoutMs, nowMs + patienceMs);
          const { stream: id, partBytes } = stream;
          const totalBytes = stream.bytes.length;
          const chunk = { type: "chunk", stream: id, totalBytes, partBytes, part, bytes } as const;
          emit(chunk);
          const isCopied = totalBytes <= SMALL_BYTES && this.#sendings <= this.#copiedUntil;
          if (isCopied || fate === LOST) copies.push(chunk);
        }
        stream.nextUnsent++;
      }
    }
  }

  handleAck(ack: ChunkAck, nowMs: MonotonicMs, rttMs: number): void {
    const stream = this.#streams.get(ack.stream);
    if (stream === undefined) return;
    let arrived = 0;
    const bitsEnd = Math.min(stream.parts, ack.base + ack.bits.length * 8);
    for (let part = stream.base; part < bitsEnd; part++) {
      if (part >= ack.base && !hasBit(ack.bits, part - ack.base)) continue;
      if (stream.fate[part] === ARRIVED) continue;
      this.#grow(partLength(stream, part), stream.partBytes);
      const tookMs = nowMs - stream.sentAtMs[part]!;
      // Acknowledged faster than the network can: it was an earlier copy that arrived.
      if (stream.sending[part]! > stream.newest && tookMs >= rttMs / 2) {
        stream.newest = stream.sending[part]!;
        this.#rttMs = Math.max(rttMs, tookMs);
      }
      this.#setFate(stream, part, ARRIVED);
      arrived++;
    }
    stream.heardMs = nowMs;
    stream.waitsUntilMs = Number.NEGATIVE_INFINITY;
    if (ack.windowBytes > 0) stream.windowBytes = ack.windowBytes;
    else if (stream.arrived + arrived === 0) this.#wait(stream, nowMs);
    if (arrived === 0) return;
    stream.arrived += arrived;
    this.#silentRetries = 0;
    if (stream.arrived === stream.parts) return this.#remove(stream);
    while (stream.fate[stream.base] === ARRIVED) stream.base++;
    this.#markOvertaken(stream, nowMs);
  }

  /** It is heard and has to wait; what was sent of it was not kept. */
  #wait(stream: Outgoing, nowMs: MonotonicMs): void {
    for (let part = 0; part < stream.nextUnsent; part++) this.#setFate(stream, part, UNSENT);
    stream.nextUnsent = 0;
    // One part is enough to ask with.
    stream.windowBytes = 1;
    stream.waitsUntilMs = nowMs + ASK_AGAIN_MS;
    this.#askAgainMs = stream.waitsUntilMs;
    this.#silentRetries = 0;
  }

  /** Notes a part's fate, and with it what is in flight. */
  #setFate(stream: Outgoing, part: number, fate: number): void {
    const before = stream.fate[part] === IN_FLIGHT ? 1 : 0;
    const bytes = ((fate === IN_FLIGHT ? 1 : 0) - before) * partLength(stream, part);
    stream.fate[part] = fate;
    stream.inFlightBytes += bytes;
    this.#inFlightBytes += bytes;
  }

  #grow(bytes: number, partBytes: number): void {
    const isSlow = this.#allowedBytes >= this.#slowFromBytes;
    this.#allowedBytes += isSlow ? (bytes * partBytes) / this.#allowedBytes : bytes;
  }

  /** Many that send to one buffer find their shares of it, as in TCP. */
  #shrink(partBytes: number, nowMs: MonotonicMs): void {
    if (nowMs < this.#lostMs + this.#rttMs) return;
    this.#lostMs = nowMs;
    const least = Math.max(LEAST_BYTES, 2 * partBytes);
    this.#allowedBytes = Math.max(least, this.#allowedBytes * SHARE_AFTER_LOSS);
    this.#slowFromBytes = this.#allowedBytes;
  }

  /** Parts that were sent before one that has arrived are lost, or will be. */
  #markOvertaken(stream: Outgoing, nowMs: MonotonicMs): void {
    const patienceMs = this.#rttMs + Math.max(REORDER_MIN_MS, this.#rttMs * REORDER_SHARE);
    const lost = this.#markLost(stream, (part) => {
      if (stream.sending[part]! > stream.newest) return false;
      const lostMs = stream.sentAtMs[part]! + patienceMs;
      if (lostMs > nowMs) this.#overtakenMs = Math.min(this.#overtakenMs, lostMs);
      return lostMs <= nowMs;
    });
    if (lost === 0) return;
    this.#shrink(stream.partBytes, nowMs);
    this.#copiedUntil = this.#sendings + COPIED_AFTER_LOSS;
  }

  #handleTimeouts(nowMs: MonotonicMs, patienceMs: number): void {
    let lost = 0;
    for (const stream of this.#streams.values()) {
      // An acknowledgement may be all that was lost: the answer to the last parts tells.
      let most = this.#silentRetries === 0 ? TAIL_PARTS : stream.parts;
      const isLost = (part: number) => stream.sentAtMs[part]! + patienceMs <= nowMs && most-- > 0;
      lost += this.#markLost(stream, isLost);
    }
    if (lost > 0 && this.#silentRetries++ > 0)
      this.#allowedBytes = Math.max(PROBE_BYTES, this.#allowedBytes / 2);
    this.#timeoutMs = this.#inFlightBytes > 0 ? nowMs + patienceMs : Number.POSITIVE_INFINITY;
  }

  #patienceMs(retryMs: number): number {
    return Math.min(RETRY_MAX_MS, retryMs * 2 ** Math.max(0, this.#silentRetries - 1));
  }

  /** Parts in flight that are lost may be sent again; asked from the last on. */
  #markLost(stream: Outgoing, isLost: (part: number) => boolean): number {
    let lost = 0;
    for (let part = stream.parts - 1; part >= stream.base; part--) {
      if (stream.fate[part] !== IN_FLIGHT || !isLost(part)) continue;
      this.#setFate(stream, part, LOST);
      stream.nextUnsent = Math.min(stream.nextUnsent, part);
      lost++;
    }
    return lost;
  }

  #forgetStalled(nowMs: MonotonicMs): number {
    let givenUp = 0;
    for (const stream of this.#streams.values()) {
      if (nowMs - stream.heardMs < STALLED_MS) continue;
      this.#remove(stream);
      givenUp++;
    }
    return givenUp;
  }

  #remove(stream: Outgoing): void {
    this.#inFlightBytes -= stream.inFlightBytes;
    this.#streams.delete(stream.stream);
    this.#queuedBytes -= stream.bytes.length;
    // Parts of it were sealed in the flush that emitted them.
    giveBackWireMemory(stream.bytes);
    if (this.busy) return;
    this.#hasBackground = false;
    this.#timeoutMs = Number.POSITIVE_INFINITY;
    this.#overtakenMs = Number.POSITIVE_INFINITY;
    this.#askAgainMs = Number.POSITIVE_INFINITY;
  }
}

/** One part always does. */
function fits(bytes: Uint8Array, inFlightBytes: number, windowBytes: number): boolean {
  return inFlightBytes === 0 || inFlightBytes + bytes.length <= windowBytes;
}

function partLength(stream: Outgoing, part: number): number {
  return Math.min(stream.partBytes, stream.bytes.length - part * stream.partBytes);
}

function partOf(stream: Outgoing, part: number): Uint8Array {
  const at = part * stream.partBytes;
  return stream.bytes.subarray(at, at + partLength(stream, part));
}

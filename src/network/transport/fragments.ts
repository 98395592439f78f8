/**
 * Splits a data message that is larger than a datagram into fragments, and joins them again
 * (WIRE.md, rule 14).
 *
 * Most of the cost of encrypting and decoding is per message, not per byte, so one message of 32
 * fragments is several times cheaper than 32 messages. A fragment cannot be authenticated by
 * itself. It therefore affects nothing outside this file until the whole message has passed
 * decryption.
 */

import type { MonotonicMs } from "../../base/types.ts";
import { acquireBuffer, releaseBuffer } from "./buffer-pool.ts";
import { type DatagramHeader, HEADER_BYTES, MESSAGE_TYPE, TYPE_OFFSET } from "./datagram.ts";
import type { DatagramBatch } from "./types.ts";

/** The most fragments of one message. The receiver tracks them in the bits of a 32-bit integer. */
export const MAX_FRAGMENTS = 32;
/** The offset of the size of the message's ciphertext and tag, which takes two bytes. */
const TOTAL_BYTES_OFFSET = HEADER_BYTES;
const COUNT_OFFSET = HEADER_BYTES + 2;
const INDEX_OFFSET = HEADER_BYTES + 3;
const FRAGMENT_HEADER_BYTES = HEADER_BYTES + 4;
/** The most incomplete messages that a process retains. Each takes at most about 64 KiB. */
const MAX_INCOMPLETE_MESSAGES = 64;
/** The age at which an incomplete message may be discarded. Fragments are never retransmitted. */
const INCOMPLETE_TIMEOUT_MS = 1_000;

/**
 * Splits an encrypted data message into as few fragments as possible, and releases its buffer.
 *
 * @param message - At most {@link MAX_FRAGMENTS} fragments' worth of bytes, and less than 64 KiB.
 */
export function splitMessage(message: Uint8Array, maxDatagramBytes: number): DatagramBatch {
  const totalBytes = message.length - HEADER_BYTES;
  const count = Math.ceil(totalBytes / (maxDatagramBytes - FRAGMENT_HEADER_BYTES));
  const pieceBytes = Math.ceil(totalBytes / count);
  const datagramBytes = FRAGMENT_HEADER_BYTES + pieceBytes;
  const bytes = acquireBuffer(count * FRAGMENT_HEADER_BYTES + totalBytes);
  const header = message.slice(0, FRAGMENT_HEADER_BYTES);
  header[TYPE_OFFSET] = MESSAGE_TYPE.fragment;
  header[TOTAL_BYTES_OFFSET] = totalBytes >>> 8;
  header[TOTAL_BYTES_OFFSET + 1] = totalBytes;
  header[COUNT_OFFSET] = count;
  for (let index = 0; index < count; index++) {
    header[INDEX_OFFSET] = index;
    bytes.set(header, index * datagramBytes);
    const start = HEADER_BYTES + index * pieceBytes;
    const piece = message.subarray(start, start + pieceBytes);
    bytes.set(piece, index * datagramBytes + FRAGMENT_HEADER_BYTES);
  }
  releaseBuffer(message);
  return { bytes, datagramBytes };
}

/** A data message of which some fragments have arrived. */
interface IncompleteMessage {
  readonly header: DatagramHeader;
  readonly bytes: Uint8Array;
  readonly fragmentCount: number;
  readonly startedMs: MonotonicMs;
  /** A bitmap in which bit `i` is set until fragment `i` arrives. */
  missing: number;
}

/** Joins the fragments that arrive on all sessions of a process, in any order. */
export class FragmentAssembler {
  /** The incomplete messages, oldest first. */
  readonly #messages: IncompleteMessage[] = [];

  /**
   * Stores a fragment.
   *
   * @returns The data message if it is now complete, null if it is not, or the reason for dropping
   *   the fragment. The message is still encrypted and may be forged. The caller may pass it to
   *   `releaseBuffer` after use.
   */
  add(
    datagram: Uint8Array,
    header: DatagramHeader,
    nowMs: MonotonicMs,
  ): Uint8Array | null | string {
    const totalBytes = (datagram[TOTAL_BYTES_OFFSET]! << 8) | datagram[TOTAL_BYTES_OFFSET + 1]!;
    const count = datagram[COUNT_OFFSET]!;
    const index = datagram[INDEX_OFFSET]!;
    if (count > MAX_FRAGMENTS || index >= count) return "invalid fragment";
    const pieceBytes = Math.ceil(totalBytes / count);
    const expectedBytes = Math.min(pieceBytes, totalBytes - index * pieceBytes);
    if (datagram.length !== FRAGMENT_HEADER_BYTES + expectedBytes) return "invalid fragment";

    const message = this.#findOrStart(header, HEADER_BYTES + totalBytes, count, nowMs);
    if ((message.missing & (1 << index)) === 0) return "replayed";
    message.missing &= ~(1 << index);
    message.bytes.set(datagram.subarray(FRAGMENT_HEADER_BYTES), HEADER_BYTES + index * pieceBytes);
    if (message.missing !== 0) return null;

    this.#messages.splice(this.#messages.lastIndexOf(message), 1);
    message.bytes.set(datagram.subarray(0, HEADER_BYTES));
    message.bytes[TYPE_OFFSET] = MESSAGE_TYPE.data;
    return message.bytes;
  }

  /** Discards the messages whose missing fragments can no longer be expected. */
  sweep(nowMs: MonotonicMs): void {
    while (nowMs - (this.#messages[0]?.startedMs ?? nowMs) >= INCOMPLETE_TIMEOUT_MS)
      this.#discardOldest();
  }

  #findOrStart(
    header: DatagramHeader,
    messageBytes: number,
    fragmentCount: number,
    nowMs: MonotonicMs,
  ): IncompleteMessage {
    const existing = this.#messages.findLast(
      (message) =>
        message.header.counter === header.counter &&
        message.header.sessionIndex === header.sessionIndex &&
        message.bytes.length === messageBytes &&
        message.fragmentCount === fragmentCount,
    );
    if (existing !== undefined) return existing;
    if (this.#messages.length === MAX_INCOMPLETE_MESSAGES) this.#discardOldest();
    const bytes = acquireBuffer(messageBytes);
    const missing = (2 ** fragmentCount - 1) | 0;
    const message = { header, bytes, fragmentCount, startedMs: nowMs, missing };
    this.#messages.push(message);
    return message;
  }

  #discardOldest(): void {
    releaseBuffer(this.#messages.shift()!.bytes);
  }
}

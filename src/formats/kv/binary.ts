/**
 * Writes and reads the integers and byte arrays of which commands, queries and snapshots consist.
 * kv/store/README.md describes the encoding.
 */

import type { KeyValue, LeaseId } from "./messages.ts";
import { NO_BYTES } from "./keys.ts";

/** The length of the longest integer, which has a sign and 53 bits. */
const MAX_INTEGER_BYTES = 8;
const CONTINUES = 0x80;
const NEGATIVE = 0x40;

const TEXT_ENCODER = new TextEncoder();
const TEXT_DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/** Appends values to a buffer that grows as needed. */
export class BinaryWriter {
  #buffer = new Uint8Array(256);
  #length = 0;

  /** The number of bytes that have been written since the last `take`. */
  get length(): number {
    return this.#length;
  }

  /** Writes a safe integer. */
  integer(value: number): void {
    this.#reserve(MAX_INTEGER_BYTES);
    const magnitude = Math.abs(value);
    // The operator & uses the low 32 bits, which are exact for every safe integer.
    let byte = (magnitude & 0x3f) | (value < 0 ? NEGATIVE : 0);
    for (let rest = Math.floor(magnitude / 0x40); rest > 0; rest = Math.floor(rest / 0x80)) {
      this.#buffer[this.#length++] = byte | CONTINUES;
      byte = rest & 0x7f;
    }
    this.#buffer[this.#length++] = byte;
  }

  /** Writes 1 for true and 0 for false. */
  boolean(value: boolean): void {
    this.integer(value ? 1 : 0);
  }

  /** Writes a signed 64-bit integer. */
  leaseId(id: LeaseId): void {
    this.integer(id === 0n ? 0 : Number(id >> 32n));
    this.integer(id === 0n ? 0 : Number(id & 0xffff_ffffn));
  }

  /** Writes a byte array and its length. */
  bytes(bytes: Uint8Array): void {
    this.integer(bytes.length);
    this.#reserve(bytes.length);
    this.#buffer.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  /** Writes a text as a byte array in UTF-8. */
  text(text: string): void {
    this.bytes(text === "" ? NO_BYTES : TEXT_ENCODER.encode(text));
  }

  /** Writes a version of a key, or a tombstone. */
  keyValue(kv: KeyValue): void {
    this.bytes(kv.key);
    this.integer(kv.createRevision);
    this.integer(kv.modRevision);
    this.integer(kv.version);
    this.bytes(kv.value);
    this.leaseId(kv.lease);
  }

  /** Returns a copy of the written bytes, and empties the writer. */
  take(): Uint8Array {
    const bytes = this.#buffer.slice(0, this.#length);
    this.clear();
    return bytes;
  }

  /** Empties the writer. It keeps its buffer. */
  clear(): void {
    this.#length = 0;
  }

  #reserve(count: number): void {
    if (this.#length + count <= this.#buffer.length) return;
    const larger = new Uint8Array(2 * this.#length + count + 256);
    larger.set(this.#buffer);
    this.#buffer = larger;
  }
}

/** Reads what a `BinaryWriter` has written. Each method throws a `RangeError` for invalid bytes. */
export class BinaryReader {
  readonly #bytes: Uint8Array;
  readonly #maxArrayBytes: number;
  #offset = 0;
  #remainingIntegers: number;

  /**
   * @param maxIntegers - The limit on integers and lengths, which bounds the time of decoding.
   * @param maxArrayBytes - The length at which byte arrays are cut, if they are only displayed.
   */
  constructor(bytes: Uint8Array, maxIntegers = Infinity, maxArrayBytes = Infinity) {
    this.#maxArrayBytes = maxArrayBytes;
    this.#remainingIntegers = maxIntegers;
    // The `slice` of a subclass such as `Buffer` may return a view instead of a copy.
    this.#bytes =
      bytes.constructor === Uint8Array
        ? bytes
        : new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /** True if all bytes have been read. */
  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  /** True if a read has failed because of `maxIntegers`. */
  get hasTooManyIntegers(): boolean {
    return this.#remainingIntegers < 0;
  }

  /** Reads a safe integer. */
  integer(): number {
    if (this.#remainingIntegers-- === 0) throw new RangeError("there are too many values");
    const first = this.#byte();
    let magnitude = first & 0x3f;
    for (let byte = first, weight = 0x40; byte & CONTINUES; weight *= 0x80) {
      if (weight === Infinity) throw new RangeError("an integer is too large");
      byte = this.#byte();
      magnitude += (byte & 0x7f) * weight;
    }
    if (!Number.isSafeInteger(magnitude)) throw new RangeError("an integer is too large");
    return first & NEGATIVE ? -magnitude : magnitude;
  }

  /** Reads a safe integer that must not be negative. */
  unsigned(): number {
    const value = this.integer();
    if (value < 0) throw new RangeError("an integer is negative");
    return value;
  }

  /** Reads an integer, and reports whether it differs from 0. */
  boolean(): boolean {
    return this.integer() !== 0;
  }

  /** Reads a count, and then that many items. */
  list<Item>(readItem: (reader: BinaryReader) => Item): Item[] {
    const items: Item[] = [];
    for (let count = this.integer(); count > 0; count--) items.push(readItem(this));
    return items;
  }

  /** Reads a signed 64-bit integer. */
  leaseId(): LeaseId {
    const high = this.integer();
    const low = this.integer();
    if ((high | 0) !== high || low >>> 0 !== low)
      throw new RangeError("an ID has more than 64 bits");
    return high === 0 && low === 0 ? 0n : (BigInt(high) << 32n) | BigInt(low);
  }

  /** Reads a byte array. It is a copy, so retaining it does not keep the input alive. */
  bytes(): Uint8Array {
    const start = this.#skipBytes();
    if (start === this.#offset) return NO_BYTES;
    return this.#bytes.slice(start, Math.min(this.#offset, start + this.#maxArrayBytes));
  }

  /** Reads a byte array as a view of the input. */
  borrowBytes(): Uint8Array {
    const start = this.#skipBytes();
    if (start === this.#offset) return NO_BYTES;
    return this.#bytes.subarray(start, Math.min(this.#offset, start + this.#maxArrayBytes));
  }

  /** Reads a byte array as UTF-8. */
  text(): string {
    const bytes = this.borrowBytes();
    return bytes.length === 0 ? "" : TEXT_DECODER.decode(bytes);
  }

  /** Reads a version of a key, or a tombstone. */
  keyValue(): KeyValue {
    return {
      key: this.bytes(),
      createRevision: this.integer(),
      modRevision: this.integer(),
      version: this.integer(),
      value: this.bytes(),
      lease: this.leaseId(),
    };
  }

  /** Moves past a byte array, and returns the offset of its first byte. */
  #skipBytes(): number {
    const length = this.integer();
    if (length < 0 || this.#offset + length > this.#bytes.length)
      throw new RangeError("a byte array is truncated");
    this.#offset += length;
    return this.#offset - length;
  }

  #byte(): number {
    if (this.isAtEnd) throw new RangeError("an integer is truncated");
    return this.#bytes[this.#offset++]!;
  }
}

/**
 * Encodes and decodes the subset of MessagePack that raft uses: nested arrays of numbers, strings,
 * booleans, null and byte strings.
 *
 * The msgpackr library does the decoding, but only after `scan` has checked the input. Maps,
 * extension types, 64-bit integers, deep nesting and false lengths therefore never reach it. The
 * encoder is our own, because msgpackr takes 6 to 10 times as long for frames with byte strings.
 */

import { Unpackr } from "msgpackr/unpack";

/**
 * A value that can be encoded as MessagePack. Integers of 2^32 and above are encoded as float64,
 * which is exact up to 2^53.
 */
export type MsgpackValue =
  | number
  | string
  | boolean
  | null
  | Uint8Array
  | Packed
  | readonly MsgpackValue[];

/**
 * A byte string whose content is the MessagePack encoding of `value`. The value is encoded directly
 * into the enclosing message, which saves one copy of a large page of log records.
 */
export class Packed {
  readonly value: MsgpackValue;
  /** The size of the encoded `value`, in bytes. */
  readonly length: number;

  constructor(value: MsgpackValue) {
    this.value = value;
    this.length = packedBytes(value);
  }
}

/** The MessagePack encoding of null. */
export const NULL_BYTE = 0xc0;
/** The MessagePack encoding of false. */
export const FALSE_BYTE = 0xc2;
/** The MessagePack encoding of true. */
export const TRUE_BYTE = 0xc3;

/** The maximum nesting depth of arrays in input. Our deepest message, the hello, needs 7. */
const MAX_DEPTH = 16;
/** The maximum number of values in one message. It exceeds the size of any datagram in bytes. */
const MAX_VALUES = 65_536;

const unpackr = new Unpackr({ useRecords: false });
/** The number of values that `scan` has yet to read in the open array at each nesting depth. */
const remainingValues = new Uint32Array(MAX_DEPTH + 1);

/** The reusable output buffer of `packBody`. It is larger than any datagram. */
const scratch = new Uint8Array(131_072);
const UTF8 = new TextEncoder();
const floatView = new DataView(new ArrayBuffer(8));

/**
 * Encodes a value as MessagePack.
 *
 * @param target - A buffer of `packedBytes(value)` bytes for the result. The default is a new one.
 */
export function pack(
  value: MsgpackValue,
  target: Uint8Array = new Uint8Array(packedBytes(value)),
): Uint8Array {
  writeValue(target, 0, value);
  return target;
}

/**
 * Encodes the body of a datagram as one array of at most 65,535 values and 65,507 bytes.
 *
 * @returns A view of a shared buffer, which is valid only until the next call.
 */
export function packBody(values: readonly MsgpackValue[]): Uint8Array {
  scratch[0] = 0xdc;
  scratch[1] = values.length >>> 8;
  scratch[2] = values.length;
  let offset = 3;
  for (let i = 0; i < values.length; i++) offset = writeValue(scratch, offset, values[i]!);
  return scratch.subarray(0, offset);
}

/** Encodes a value in its shortest form at `offset`, and returns the offset after the value. */
export function writeValue(target: Uint8Array, offset: number, value: MsgpackValue): number {
  if (typeof value === "number") return writeNumber(target, offset, value);
  if (value instanceof Uint8Array) {
    const start = writeHeader(target, offset, 0xc4, value.length);
    target.set(value, start);
    return start + value.length;
  }
  if (value instanceof Packed)
    return writeValue(target, writeHeader(target, offset, 0xc4, value.length), value.value);
  if (value === null || typeof value === "boolean") {
    target[offset] = value === null ? NULL_BYTE : value ? TRUE_BYTE : FALSE_BYTE;
    return offset + 1;
  }
  if (typeof value === "string") return writeString(target, offset, UTF8.encode(value));
  const { length } = value;
  let end = offset + 1;
  if (length < 16) target[offset] = 0x90 | length;
  else {
    target[offset] = 0xdc;
    end = writeBigEndian(target, end, length, 2);
  }
  for (let i = 0; i < length; i++) end = writeValue(target, end, value[i]!);
  return end;
}

/** Encodes a number in its shortest form at `offset`, and returns the offset after the number. */
export function writeNumber(target: Uint8Array, offset: number, value: number): number {
  if (value >>> 0 !== value) {
    target[offset] = 0xcb;
    floatView.setFloat64(0, value);
    for (let i = 0; i < 8; i++) target[offset + 1 + i] = floatView.getUint8(i);
    return offset + 9;
  }
  if (value < 0x80) {
    target[offset] = value;
    return offset + 1;
  }
  if (value < 0x100) {
    target[offset] = 0xcc;
    target[offset + 1] = value;
    return offset + 2;
  }
  const isShort = value < 0x1_0000;
  target[offset] = isShort ? 0xcd : 0xce;
  return writeBigEndian(target, offset + 1, value, isShort ? 2 : 4);
}

function writeString(target: Uint8Array, offset: number, text: Uint8Array): number {
  let start = offset + 1;
  if (text.length < 32) target[offset] = 0xa0 | text.length;
  else start = writeHeader(target, offset, 0xd9, text.length);
  target.set(text, start);
  return start + text.length;
}

/**
 * Writes the type byte and the length field of a string or byte string, and returns the next
 * offset.
 *
 * @param type - The MessagePack type for a 1-byte length field. A 2-byte length field has the type
 *   `type + 1`, and a 4-byte length field has `type + 2`.
 */
function writeHeader(target: Uint8Array, offset: number, type: number, value: number): number {
  const width = headerBytes(value) - 1;
  target[offset] = type + (width >>> 1);
  return writeBigEndian(target, offset + 1, value, width);
}

function writeBigEndian(target: Uint8Array, offset: number, value: number, width: number): number {
  for (let i = 0; i < width; i++) target[offset + i] = value >>> (8 * (width - 1 - i));
  return offset + width;
}

/** Returns the size in bytes that `pack` would produce for a value, without encoding the value. */
export function packedBytes(value: MsgpackValue): number {
  if (typeof value === "number") return numberBytes(value);
  if (value instanceof Uint8Array || value instanceof Packed)
    return headerBytes(value.length) + value.length;
  if (typeof value === "string") {
    const { length } = UTF8.encode(value);
    return length < 32 ? 1 + length : headerBytes(length) + length;
  }
  if (value === null || typeof value === "boolean") return 1;
  let bytes = value.length < 16 ? 1 : 3;
  for (const item of value) bytes += packedBytes(item);
  return bytes;
}

/** Returns the size in bytes of the MessagePack encoding of a number. */
export function numberBytes(value: number): number {
  if (value >>> 0 !== value) return 9;
  return value < 0x80 ? 1 : headerBytes(value);
}

/** Returns the size of a type byte plus the 1, 2 or 4 bytes that are needed to store `value`. */
function headerBytes(value: number): number {
  if (value < 0x100) return 2;
  return value < 0x1_0000 ? 3 : 5;
}

/**
 * Decodes an untrusted MessagePack array. Byte strings in the result share memory with `bytes`.
 *
 * @returns The array, or a string with the reason why the input is invalid.
 */
export function unpack(bytes: Uint8Array): readonly unknown[] | string {
  const problem = scan(bytes);
  if (problem !== null) return problem;
  const value: unknown = unpackr.unpack(bytes);
  return Array.isArray(value) ? value : "not an array";
}

/** Checks the structure of untrusted input. Returns the defect, or null if it is safe to decode. */
function scan(bytes: Uint8Array): string | null {
  let offset = 0;
  let depth = 0;
  remainingValues[0] = 1;
  for (let values = 0; values < MAX_VALUES; values++) {
    remainingValues[depth]!--;
    const typeByte = bytes[offset]!;
    if (typeByte === 0xdc || (typeByte >= 0x90 && typeByte <= 0x9f)) {
      if (++depth > MAX_DEPTH) return "nested too deeply";
      remainingValues[depth] =
        typeByte === 0xdc ? readBigEndian(bytes, offset + 1, 2) : typeByte & 0x0f;
      offset += typeByte === 0xdc ? 3 : 1;
    } else offset = scalarEnd(bytes, offset);
    if (!(offset <= bytes.length)) return "unreadable";
    while (remainingValues[depth] === 0)
      if (depth-- === 0) return offset === bytes.length ? null : "unexpected trailing bytes";
  }
  return "too many values";
}

/**
 * Returns the offset after the non-array value that starts at `offset`, trusting the value's length
 * field. Returns NaN if the value has a type that raft does not use.
 */
function scalarEnd(bytes: Uint8Array, offset: number): number {
  const typeByte = bytes[offset]!;
  if (
    typeByte < 0x80 ||
    typeByte === NULL_BYTE ||
    typeByte === FALSE_BYTE ||
    typeByte === TRUE_BYTE
  )
    return offset + 1;
  if (typeByte >= 0xa0 && typeByte <= 0xbf) return offset + 1 + (typeByte & 0x1f);
  if (typeByte >= 0xcc && typeByte <= 0xce) return offset + 1 + (1 << (typeByte - 0xcc));
  if (typeByte === 0xcb) return offset + 9;
  const isString = typeByte === 0xd9 || typeByte === 0xda;
  if (!isString && !(typeByte >= 0xc4 && typeByte <= 0xc6)) return Number.NaN;
  const width = 1 << (typeByte - (isString ? 0xd9 : 0xc4));
  return offset + 1 + width + readBigEndian(bytes, offset + 1, width);
}

/** Reads an unsigned integer of `width` bytes. Returns NaN if the input is too short. */
function readBigEndian(bytes: Uint8Array, offset: number, width: number): number {
  let value = 0;
  for (let i = offset; i < offset + width; i++) value = value * 256 + bytes[i]!;
  return value;
}

/**
 * Reads MessagePack values one at a time, for messages that are too frequent for `unpack`.
 *
 * The methods do not check bounds, so their results are valid only if `isAtEnd` is true after the
 * last read.
 */
export class MsgpackReader {
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, offset: number) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  /** True if the reader has consumed the entire input and has not read past its end. */
  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  /** Reads an array header and returns the array's length, or -1 if the next value is no array. */
  array(): number {
    const typeByte = this.#bytes[this.#offset++]!;
    if (typeByte === 0xdc) return this.#readBigEndian(2);
    return typeByte >= 0x90 && typeByte <= 0x9f ? typeByte & 0x0f : -1;
  }

  /** Reads a non-negative safe integer. Returns -1 if the next value is anything else. */
  uint(): number {
    const typeByte = this.#bytes[this.#offset++]!;
    if (typeByte < 0x80) return typeByte;
    if (typeByte >= 0xcc && typeByte <= 0xce) return this.#readBigEndian(1 << (typeByte - 0xcc));
    if (typeByte !== 0xcb) return -1;
    for (let i = 0; i < 8; i++) floatView.setUint8(i, this.#bytes[this.#offset++]!);
    const value = floatView.getFloat64(0);
    return Number.isSafeInteger(value) && value >= 0 ? value : -1;
  }

  /**
   * Reads a byte string as a view of the input. Returns null if the next value has another type.
   */
  bytes(): Uint8Array | null {
    const typeByte = this.#bytes[this.#offset++]!;
    if (!(typeByte >= 0xc4 && typeByte <= 0xc6)) return null;
    const length = this.#readBigEndian(1 << (typeByte - 0xc4));
    const start = this.#offset;
    this.#offset += length;
    return this.#bytes.subarray(start, this.#offset);
  }

  /** Consumes the next byte if it equals `byte`, and reports whether it did. */
  skipByte(byte: number): boolean {
    if (this.#bytes[this.#offset] !== byte) return false;
    this.#offset++;
    return true;
  }

  #readBigEndian(width: number): number {
    const value = readBigEndian(this.#bytes, this.#offset, width);
    this.#offset += width;
    return value;
  }
}

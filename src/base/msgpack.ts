/**
 * Encodes and decodes the subset of MessagePack that raft uses: nested arrays of numbers, strings,
 * booleans, null and byte strings.
 *
 * The msgpackr library does the decoding, but only after `scan` has checked the input. Maps,
 * extension types, 64-bit integers, deep nesting and false lengths therefore never reach it. The
 * encoder is our own, because msgpackr takes 6 to 10 times as long for frames with byte strings.
 */

import { Unpackr } from "msgpackr/unpack";

/** What a positional array holds. Integers from 2^32 travel as float64 and stay exact up to
 *  2^53. */
export type MsgpackValue =
  | number
  | string
  | boolean
  | null
  | Uint8Array
  | Packed
  | readonly MsgpackValue[];

/** A byte string that holds a value, which is packed where the string is to lie: a page of the log
 *  is not copied once more. */
export class Packed {
  readonly value: MsgpackValue;
  readonly length: number;

  constructor(value: MsgpackValue) {
    this.value = value;
    this.length = packedBytes(value);
  }
}

export const NULL_BYTE = 0xc0;
export const FALSE_BYTE = 0xc2;
export const TRUE_BYTE = 0xc3;

/** An introduction with the founders of its cluster needs 7. */
const MAX_DEPTH = 16;
/** More than the largest datagram has bytes. */
const MAX_VALUES = 65_536;

const unpackr = new Unpackr({ useRecords: false });
/** Values to come in each array that the scanner is in. */
const remainingValues = new Uint32Array(MAX_DEPTH + 1);

/** Of a datagram in the making; larger than any. */
const scratch = new Uint8Array(131_072);
const UTF8 = new TextEncoder();
const floatView = new DataView(new ArrayBuffer(8));

/** The packed bytes, in memory of their own unless some is given: packedBytes(value) bytes. */
export function pack(
  value: MsgpackValue,
  target: Uint8Array = new Uint8Array(packedBytes(value)),
): Uint8Array {
  writeValue(target, 0, value);
  return target;
}

/** Packs up to 65,535 values as one array of at most 65,507 bytes. The bytes stand until the next
 *  call. */
export function packBody(values: readonly MsgpackValue[]): Uint8Array {
  scratch[0] = 0xdc;
  scratch[1] = values.length >>> 8;
  scratch[2] = values.length;
  let offset = 3;
  for (let i = 0; i < values.length; i++) offset = writeValue(scratch, offset, values[i]!);
  return scratch.subarray(0, offset);
}

/** Each value in its shortest form, where it is to lie; returns where it ends. */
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

/** `type` for one byte, the next ones for two and four, and the number in so many. */
function writeHeader(target: Uint8Array, offset: number, type: number, value: number): number {
  const width = headerBytes(value) - 1;
  target[offset] = type + (width >>> 1);
  return writeBigEndian(target, offset + 1, value, width);
}

function writeBigEndian(target: Uint8Array, offset: number, value: number, width: number): number {
  for (let i = 0; i < width; i++) target[offset + i] = value >>> (8 * (width - 1 - i));
  return offset + width;
}

/** pack(value).length, without packing. */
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

export function numberBytes(value: number): number {
  if (value >>> 0 !== value) return 9;
  return value < 0x80 ? 1 : headerBytes(value);
}

/** A type byte and the shortest of 1, 2 or 4 bytes. */
function headerBytes(value: number): number {
  if (value < 0x100) return 2;
  return value < 0x1_0000 ? 3 : 5;
}

/** The array in these bytes, or why there is none. Byte strings in it alias them. */
export function unpack(bytes: Uint8Array): readonly unknown[] | string {
  const problem = scan(bytes);
  if (problem !== null) return problem;
  const value: unknown = unpackr.unpack(bytes);
  return Array.isArray(value) ? value : "not an array";
}

/** What keeps these bytes from the unpacker, or null. */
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

/** Where the scalar ends that begins at `offset`, by its own word; NaN: this wire has no such type. */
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

/** NaN beyond the end. */
function readBigEndian(bytes: Uint8Array, offset: number, width: number): number {
  let value = 0;
  for (let i = offset; i < offset + width; i++) value = value * 256 + bytes[i]!;
  return value;
}

/** Reads in place what is too frequent for unpack(): counts, byte strings, and arrays of them. What
 *  it gave is to be believed once `isAtEnd` holds, for beyond the end there is anything. */
export class MsgpackReader {
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, offset: number) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  /** All was read, and nothing beyond it. */
  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  /** How many values the array has that begins here; -1: something else is there. */
  array(): number {
    const typeByte = this.#bytes[this.#offset++]!;
    if (typeByte === 0xdc) return this.#readBigEndian(2);
    return typeByte >= 0x90 && typeByte <= 0x9f ? typeByte & 0x0f : -1;
  }

  /** A safe integer of at least 0; -1: something else is there. */
  uint(): number {
    const typeByte = this.#bytes[this.#offset++]!;
    if (typeByte < 0x80) return typeByte;
    if (typeByte >= 0xcc && typeByte <= 0xce) return this.#readBigEndian(1 << (typeByte - 0xcc));
    if (typeByte !== 0xcb) return -1;
    for (let i = 0; i < 8; i++) floatView.setUint8(i, this.#bytes[this.#offset++]!);
    const value = floatView.getFloat64(0);
    return Number.isSafeInteger(value) && value >= 0 ? value : -1;
  }

  /** Aliases what is read; null: something else is there. */
  bytes(): Uint8Array | null {
    const typeByte = this.#bytes[this.#offset++]!;
    if (!(typeByte >= 0xc4 && typeByte <= 0xc6)) return null;
    const length = this.#readBigEndian(1 << (typeByte - 0xc4));
    const start = this.#offset;
    this.#offset += length;
    return this.#bytes.subarray(start, this.#offset);
  }

  /** True, and passes over it, where this byte is the next value. */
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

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
const DEPTH_MAX = 16;
/** More than the largest datagram has bytes. */
const VALUES_MAX = 65_536;

const unpackr = new Unpackr({ useRecords: false });
/** Values to come in each array that the scanner is in. */
const left = new Uint32Array(DEPTH_MAX + 1);

/** Of a datagram in the making; larger than any. */
const scratch = new Uint8Array(131_072);
const UTF8 = new TextEncoder();
const float = new DataView(new ArrayBuffer(8));

/** The packed bytes, in memory of their own unless some is given: packedBytes(value) bytes. */
export function pack(
  value: MsgpackValue,
  into: Uint8Array = new Uint8Array(packedBytes(value)),
): Uint8Array {
  write(into, 0, value);
  return into;
}

/** Packs up to 65,535 values as one array of at most 65,507 bytes. The bytes stand until the next
 *  call. */
export function packBody(values: readonly MsgpackValue[]): Uint8Array {
  scratch[0] = 0xdc;
  scratch[1] = values.length >>> 8;
  scratch[2] = values.length;
  let at = 3;
  for (let i = 0; i < values.length; i++) at = write(scratch, at, values[i]!);
  return scratch.subarray(0, at);
}

/** Each value in its shortest form, where it is to lie; returns where it ends. */
export function write(target: Uint8Array, at: number, value: MsgpackValue): number {
  if (typeof value === "number") return writeNumber(target, at, value);
  if (value instanceof Uint8Array) {
    const from = writeHead(target, at, 0xc4, value.length);
    target.set(value, from);
    return from + value.length;
  }
  if (value instanceof Packed)
    return write(target, writeHead(target, at, 0xc4, value.length), value.value);
  if (value === null || typeof value === "boolean") {
    target[at] = value === null ? NULL_BYTE : value ? TRUE_BYTE : FALSE_BYTE;
    return at + 1;
  }
  if (typeof value === "string") return writeText(target, at, UTF8.encode(value));
  const { length } = value;
  let end = at + 1;
  if (length < 16) target[at] = 0x90 | length;
  else {
    target[at] = 0xdc;
    end = writeBig(target, end, length, 2);
  }
  for (let i = 0; i < length; i++) end = write(target, end, value[i]!);
  return end;
}

export function writeNumber(target: Uint8Array, at: number, value: number): number {
  if (value >>> 0 !== value) {
    target[at] = 0xcb;
    float.setFloat64(0, value);
    for (let i = 0; i < 8; i++) target[at + 1 + i] = float.getUint8(i);
    return at + 9;
  }
  if (value < 0x80) {
    target[at] = value;
    return at + 1;
  }
  if (value < 0x100) {
    target[at] = 0xcc;
    target[at + 1] = value;
    return at + 2;
  }
  const isShort = value < 0x1_0000;
  target[at] = isShort ? 0xcd : 0xce;
  return writeBig(target, at + 1, value, isShort ? 2 : 4);
}

function writeText(target: Uint8Array, at: number, text: Uint8Array): number {
  let from = at + 1;
  if (text.length < 32) target[at] = 0xa0 | text.length;
  else from = writeHead(target, at, 0xd9, text.length);
  target.set(text, from);
  return from + text.length;
}

/** `type` for one byte, the next ones for two and four, and the number in so many. */
function writeHead(target: Uint8Array, at: number, type: number, value: number): number {
  const width = headBytes(value) - 1;
  target[at] = type + (width >>> 1);
  return writeBig(target, at + 1, value, width);
}

function writeBig(target: Uint8Array, at: number, value: number, width: number): number {
  for (let i = 0; i < width; i++) target[at + i] = value >>> (8 * (width - 1 - i));
  return at + width;
}

/** pack(value).length, without packing. */
export function packedBytes(value: MsgpackValue): number {
  if (typeof value === "number") return numberBytes(value);
  if (value instanceof Uint8Array || value instanceof Packed)
    return headBytes(value.length) + value.length;
  if (typeof value === "string") {
    const { length } = UTF8.encode(value);
    return length < 32 ? 1 + length : headBytes(length) + length;
  }
  if (value === null || typeof value === "boolean") return 1;
  let bytes = value.length < 16 ? 1 : 3;
  for (const item of value) bytes += packedBytes(item);
  return bytes;
}

export function numberBytes(value: number): number {
  if (value >>> 0 !== value) return 9;
  return value < 0x80 ? 1 : headBytes(value);
}

/** A type byte and the shortest of 1, 2 or 4 bytes. */
function headBytes(value: number): number {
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
  let at = 0;
  let depth = 0;
  left[0] = 1;
  for (let values = 0; values < VALUES_MAX; values++) {
    left[depth]!--;
    const head = bytes[at]!;
    if (head === 0xdc || (head >= 0x90 && head <= 0x9f)) {
      if (++depth > DEPTH_MAX) return "nested too deeply";
      left[depth] = head === 0xdc ? bigAt(bytes, at + 1, 2) : head & 0x0f;
      at += head === 0xdc ? 3 : 1;
    } else at = scalarEnd(bytes, at);
    if (!(at <= bytes.length)) return "unreadable";
    while (left[depth] === 0)
      if (depth-- === 0) return at === bytes.length ? null : "unexpected trailing bytes";
  }
  return "too many values";
}

/** Where the scalar ends that begins at `at`, by its own word; NaN: this wire has no such type. */
function scalarEnd(bytes: Uint8Array, at: number): number {
  const head = bytes[at]!;
  if (head < 0x80 || head === NULL_BYTE || head === FALSE_BYTE || head === TRUE_BYTE) return at + 1;
  if (head >= 0xa0 && head <= 0xbf) return at + 1 + (head & 0x1f);
  if (head >= 0xcc && head <= 0xce) return at + 1 + (1 << (head - 0xcc));
  if (head === 0xcb) return at + 9;
  const isText = head === 0xd9 || head === 0xda;
  if (!isText && !(head >= 0xc4 && head <= 0xc6)) return Number.NaN;
  const width = 1 << (head - (isText ? 0xd9 : 0xc4));
  return at + 1 + width + bigAt(bytes, at + 1, width);
}

/** NaN beyond the end. */
function bigAt(bytes: Uint8Array, at: number, width: number): number {
  let value = 0;
  for (let i = at; i < at + width; i++) value = value * 256 + bytes[i]!;
  return value;
}

/** Reads in place what is too frequent for unpack(): counts, byte strings, and arrays of them. What
 *  it gave is to be believed once `isAtEnd` holds, for beyond the end there is anything. */
export class MsgpackReader {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes;
    this.#at = at;
  }

  /** All was read, and nothing beyond it. */
  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** How many values the array has that begins here; -1: something else is there. */
  array(): number {
    const head = this.#bytes[this.#at++]!;
    if (head === 0xdc) return this.#big(2);
    return head >= 0x90 && head <= 0x9f ? head & 0x0f : -1;
  }

  /** A safe integer of at least 0; -1: something else is there. */
  uint(): number {
    const head = this.#bytes[this.#at++]!;
    if (head < 0x80) return head;
    if (head >= 0xcc && head <= 0xce) return this.#big(1 << (head - 0xcc));
    if (head !== 0xcb) return -1;
    for (let i = 0; i < 8; i++) float.setUint8(i, this.#bytes[this.#at++]!);
    const value = float.getFloat64(0);
    return Number.isSafeInteger(value) && value >= 0 ? value : -1;
  }

  /** Aliases what is read; null: something else is there. */
  bytes(): Uint8Array | null {
    const head = this.#bytes[this.#at++]!;
    if (!(head >= 0xc4 && head <= 0xc6)) return null;
    const length = this.#big(1 << (head - 0xc4));
    const from = this.#at;
    this.#at += length;
    return this.#bytes.subarray(from, this.#at);
  }

  /** True, and passes over it, where this byte is the next value. */
  skipByte(byte: number): boolean {
    if (this.#bytes[this.#at] !== byte) return false;
    this.#at++;
    return true;
  }

  #big(width: number): number {
    const value = bigAt(this.#bytes, this.#at, width);
    this.#at += width;
    return value;
  }
}

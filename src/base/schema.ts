/** What a frame, a beacon or a file holds, written down once. A *kind* says what one field may be,
 *  with its limit; a table of fields and kinds is a schema. Reader, writer and type follow from it.
 *
 *  Reading takes what MessagePack or JSON gave, which anybody may have made: it gives a value, or
 *  the reason to drop all of it, and never throws. */

import { Unpackr } from "msgpackr/unpack";
import { isIpv4 } from "./hosts.ts";
import { ID_BYTES, readId, idToBytes } from "./ids.ts";
import { isClusterName, MAX_MEMBERS, MAX_NODE_ID } from "./limits.ts";
import { printable } from "./text.ts";

export interface Schema<T> {
  write(value: T): MsgpackValue;
  /** Takes the form of MessagePack and that of JSON wherever the value comes from. */
  read(given: unknown): T | DecodeError;
}

/** Why a value is not taken. */
export class DecodeError {
  readonly reason: string;

  constructor(why: string) {
    this.reason = why;
  }
}

export type ValueOf<K> = K extends Schema<infer T> ? T : never;

/** Fields in the order of the wire. */
type Fields = Readonly<Record<string, Schema<unknown>>>;
type Values<F extends Fields> = { readonly [N in keyof F]: ValueOf<F[N]> };

/** The bytes of a value, owned by the caller. */
export function encode<T>(kind: Schema<T>, value: T): Uint8Array {
  return pack(kind.write(value));
}

/** The value, or the reason to drop these bytes. Byte strings in it alias them. */
export function decode<T>(kind: Schema<T>, bytes: Uint8Array): T | string {
  const given = unpack(bytes);
  if (typeof given === "string") return given;
  const value = kind.read(given);
  return value instanceof DecodeError ? value.reason : value;
}

/** The value in these bytes of JSON text; undefined: there is none. */
export function fromJson<T>(kind: Schema<T>, text: Uint8Array): T | undefined {
  try {
    const given: unknown = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(text));
    const value = kind.read(given);
    return value instanceof DecodeError ? undefined : value;
  } catch {
    return undefined;
  }
}

// ---------------------------------------------------------------------------------------------
// Single values.

/** Looks the same in MessagePack and in JSON. */
function plain<T extends MsgpackValue>(
  why: string,
  isOne: (given: unknown) => given is T,
): Schema<T> {
  const refusal = new DecodeError(why);
  return { write: (value) => value, read: (given) => (isOne(given) ? given : refusal) };
}

/** Both bounds are included. */
export function integer(min: number, max: number): Schema<number> {
  return plain(
    "integer out of range",
    (given): given is number =>
      typeof given === "number" && Number.isSafeInteger(given) && given >= min && given <= max,
  );
}

/** A term, an index, a round, an id of a request. */
export const uint = integer(0, Number.MAX_SAFE_INTEGER);
export const u32 = integer(0, 0xffff_ffff);
export const nodeId = integer(1, MAX_NODE_ID);
const port = integer(1, 65_535);

export const finiteNumber = plain("not a number", (given): given is number =>
  Number.isFinite(given),
);
export const bool = plain("not a boolean", (given): given is boolean => typeof given === "boolean");
export const clusterName = plain("not a valid cluster name", isClusterName);
export const ipv4 = plain(
  "not an IPv4 address",
  (given): given is string => typeof given === "string" && isIpv4(given),
);

/** As it was sent. */
export function rawText(charactersMax: number): Schema<string> {
  const isOne = (given: unknown): given is string =>
    typeof given === "string" && given.length <= charactersMax;
  return plain("not a string of the allowed length", isOne);
}

/** Harmless for a terminal, whoever wrote it. What is too long is cut by the writer. */
export function text(charactersMax: number): Schema<string> {
  return transform(rawText(charactersMax), printable, (value) => value.slice(0, charactersMax));
}

/** Not in JSON. */
export function bytes(bytesMax: number): Schema<Uint8Array> {
  return plain(
    "not a byte string of the allowed length",
    (given): given is Uint8Array => given instanceof Uint8Array && given.length <= bytesMax,
  );
}

/** 16 bytes, known to the program and to JSON as 32 hex digits. */
export const id16: Schema<string> = {
  write: idToBytes,
  read(given) {
    if (given instanceof Uint8Array && given.length === ID_BYTES) return readId(given, 0);
    const isText = typeof given === "string" && /^[0-9a-f]{32}$/.test(given);
    return isText ? given : new DecodeError("not 16 bytes");
  },
};

/** One of a fixed list of words, in MessagePack its place there: new ones go to the end. */
export function choice<const W extends readonly string[]>(...words: W): Schema<W[number]> {
  return {
    write: (value) => words.indexOf(value),
    read(given) {
      const word = typeof given === "number" ? words[given] : words.find((one) => one === given);
      return word ?? new DecodeError("not one of the allowed values");
    },
  };
}

// ---------------------------------------------------------------------------------------------
// Made of others.

export function nullable<T>(kind: Schema<T>): Schema<T | null> {
  return {
    write: (value) => (value === null ? null : kind.write(value)),
    read: (given) => (given === null ? null : kind.read(given)),
  };
}

/** Bytes and JSON are those of `kind`; here the value looks different. `read` may give undefined to
 *  refuse it. */
export function transform<A, B>(
  kind: Schema<A>,
  read: (value: A) => B | undefined,
  write: (value: B) => A,
): Schema<B> {
  return {
    write: (value) => kind.write(write(value)),
    read(given) {
      const value = kind.read(given);
      if (value instanceof DecodeError) return value;
      const made = read(value);
      return made === undefined ? new DecodeError("invalid value") : made;
    },
  };
}

/** Of a longer one the writer leaves out the end. */
export function list<T>(kind: Schema<T>, itemsMax: number): Schema<readonly T[]> {
  return {
    write: (values) => values.slice(0, itemsMax).map((value) => kind.write(value)),
    read(given) {
      if (!Array.isArray(given) || given.length > itemsMax)
        return new DecodeError("not a list of the allowed length");
      const values: T[] = [];
      for (const item of given) {
        const value = kind.read(item);
        if (value instanceof DecodeError) return value;
        values.push(value);
      }
      return values;
    },
  };
}

/** In JSON, where older versions do not say it. */
export function withDefault<T>(kind: Schema<T>, otherwise: T): Schema<T> {
  return { ...kind, read: (given) => (given === undefined ? otherwise : kind.read(given)) };
}

/** A kind whose values are arrays in MessagePack. */
interface Row<T> extends Schema<T> {
  write(value: T): readonly MsgpackValue[];
}

/** An array by place, in JSON an object by name, whose unknown names are left out. `isOpen`: later
 *  versions say more behind these fields, which is passed over. */
export function struct<F extends Fields>(fields: F, isOpen = false): Row<Values<F>> {
  const names = Object.keys(fields);
  const kinds = Object.values(fields);
  return {
    write: (value) => kinds.map((kind, i) => kind.write(value[names[i]!])),
    read(given) {
      if (typeof given !== "object" || given === null) return new DecodeError("not an array");
      const row: readonly unknown[] = Array.isArray(given)
        ? given
        : names.map((name) => (given as Readonly<Record<string, unknown>>)[name]);
      if (row.length < names.length || (row.length > names.length && !isOpen))
        return new DecodeError("wrong length");
      const values: Record<string, unknown> = {};
      for (let i = 0; i < names.length; i++) {
        const value = kinds[i]!.read(row[i]);
        if (value instanceof DecodeError) return new DecodeError(`${names[i]}: ${value.reason}`);
        values[names[i]!] = value;
      }
      return values as Values<F>;
    },
  };
}

/** The name of each, its number on the wire, and its fields. */
type Table = Readonly<Record<string, readonly [code: number, fields: Fields]>>;
type Variant<T extends Table> = {
  [N in keyof T]: { readonly type: N } & Values<T[N][1]>;
}[keyof T];

/** One of several records, told apart by `type`: an array of its number and its fields. Not in
 *  JSON. */
export function variants<T extends Table>(table: T): Row<Variant<T>> {
  const byType = new Map<unknown, Row<unknown>>();
  const byCode = new Map<unknown, Row<unknown>>();
  for (const [name, [code, fields]] of Object.entries(table)) {
    const row = struct({ type: { write: () => code, read: () => name }, ...fields });
    byType.set(name, row);
    byCode.set(code, row);
  }
  return {
    write: (value) => byType.get(value.type)!.write(value),
    read(given) {
      if (!Array.isArray(given)) return new DecodeError("not an array");
      const row = byCode.get(given[0]);
      return row === undefined ? new DecodeError("unknown type") : (row.read(given) as Variant<T>);
    },
  };
}

/** JSON text in a byte string. */
export function json<T>(kind: Schema<T>, bytesMax: number): Schema<T> {
  return transform(
    bytes(bytesMax),
    (text) => fromJson(kind, text),
    (value) => new TextEncoder().encode(JSON.stringify(value)),
  );
}

// ---------------------------------------------------------------------------------------------
// What several schemas hold.

export const address = struct({ host: ipv4, port });

/** One running directory, by its id and by what was born with it. */
export const memberFields = { id: nodeId, incarnation: id16 };

export const members = list(
  struct({ ...memberFields, role: choice("voter", "learner", "joining") }),
  MAX_MEMBERS,
);

export const configuration = struct({ index: uint, members });

/** A KeepRule. */
export const retentionPolicy = struct({ bytes: nullable(uint), ageMs: nullable(uint) });

/** A cluster that was restored or recovered from this one's log. `outlived` is set if this cluster
 *  has had a leader since, or the user has run `raft resume`. */
export const successorCluster = struct({ clusterId: id16, outlived: bool });
export const MAX_SUCCESSOR_CLUSTERS = 8;

/** How many foundings on one log are remembered, for counting its entries. */
export const MAX_EARLIER_INDEXES = 64;

export const predecessor = struct({
  clusterId: id16,
  index: uint,
  term: uint,
  chain: u32,
  earlier: list(uint, MAX_EARLIER_INDEXES),
});

export const bootstrapRecord = struct({
  cluster: clusterName,
  founders: list(struct(memberFields), MAX_MEMBERS),
  parent: nullable(predecessor),
});

// ---------------------------------------------------------------------------------------------
// MessagePack as this wire uses it: nested positional arrays of small integers, strings, booleans,
// null and byte strings, and nothing else. What comes in is scanned before msgpackr reads it, so
// maps, extension types, 64-bit integers, deep nesting and false lengths never reach it. Its
// packer takes 6 to 10 times as long as this one where byte strings are in a frame.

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

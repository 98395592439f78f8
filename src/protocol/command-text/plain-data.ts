/**
 * Formats the beginning of a value that the library has encoded, in the notation of JavaScript.
 *
 * The encoding is MessagePack (https://msgpack.org) with msgpackr's extensions. msgpackr itself
 * only gets single numbers and dates, because it cannot stop early, and because a few hundred bytes
 * of nested references can keep it busy for an exponential time.
 */

import { Unpackr } from "msgpackr/unpack";
import { formatExcerpt, MAX_EXCERPT_BYTES } from "./excerpt.ts";

/** The types of msgpackr's extensions. */
const EXTENSION = {
  undefined: 0x00,
  bigint: 0x42,
  /** Precedes an object that occurs again. Each further occurrence is a reference. */
  anchor: 0x69,
  reference: 0x70,
  /** Precedes the keys and values of an object, and assigns a type byte to that list of keys. */
  shape: 0x72,
  set: 0x73,
  typedArray: 0x74,
  date: 0xff,
} as const;

/** The sizes of the numbers with the type bytes 0xca to 0xd3. */
const NUMBER_BYTES = [4, 8, 1, 2, 4, 8, 1, 2, 4, 8];
const IDENTIFIER = /^[a-z_$][\w$]*$/i;

const unpackr = new Unpackr({ useRecords: false });

/**
 * Formats an encoded value, and stops as soon as the text is longer than `maxLength`. Returns null
 * if the bytes up to that point are malformed.
 */
export function formatPlainData(bytes: Uint8Array, maxLength: number): string | null {
  try {
    return new ValuePrinter(bytes, maxLength).print();
  } catch {
    return null;
  }
}

/** Converts bytes to text in one pass. Its methods throw if the bytes are malformed. */
class ValuePrinter {
  readonly #bytes: Uint8Array;
  readonly #maxLength: number;
  /** The keys of objects, by the type byte that stands for them. */
  readonly #shapes = new Map<number, readonly Uint8Array[]>();
  /** The number of keys that may still be read. All keys of an object precede its first value. */
  #remainingKeys: number;
  #offset = 0;
  #text = "";

  constructor(bytes: Uint8Array, maxLength: number) {
    this.#bytes = bytes;
    this.#maxLength = maxLength;
    this.#remainingKeys = maxLength;
  }

  print(): string | null {
    this.#printValue();
    return this.#isStopped || this.#offset === this.#bytes.length ? this.#text : null;
  }

  get #isStopped(): boolean {
    return this.#text.length > this.#maxLength || this.#remainingKeys < 0;
  }

  #printValue(): void {
    if (this.#isStopped) return;
    if (this.#bytes[this.#offset] === 0xd6 && this.#bytes[this.#offset + 1] === EXTENSION.anchor)
      this.#read(6);
    const start = this.#offset;
    const type = this.#readUint(1);
    const keys = this.#shapes.get(type);
    if (keys !== undefined) return this.#printObject(keys);
    const string = this.#maybeReadString(type);
    if (string !== null) return this.#write(formatExcerpt(string));
    const items = this.#maybeReadCount(type, 0x90, 0xdc);
    if (items !== null) return this.#printList("[", items, "]", () => this.#printValue());
    const pairs = this.#maybeReadCount(type, 0x80, 0xde);
    if (pairs !== null) return this.#printList("Map {", pairs, "}", () => this.#printPair());
    if (type >= 0xc4 && type <= 0xc6)
      return this.#printBytes(this.#read(this.#readUint(1 << (type - 0xc4))));
    if (type >= 0xc7 && type <= 0xc9)
      return this.#printExtension(start, this.#readUint(1 << (type - 0xc7)));
    if (type >= 0xd4 && type <= 0xd8) return this.#printExtension(start, 1 << (type - 0xd4));
    if (type === 0xc1) throw new RangeError("the type is unknown");
    this.#read(NUMBER_BYTES[type - 0xca] ?? 0);
    this.#printScalar(start);
  }

  #printExtension(start: number, size: number): void {
    const type = this.#readUint(1);
    const data = this.#read(size);
    switch (type) {
      case EXTENSION.shape:
        return this.#printNewShape(data[0]!);
      case EXTENSION.set:
        this.#write("Set ");
        return this.#printValue();
      case EXTENSION.typedArray:
        return this.#printBytes(data.subarray(1));
      case EXTENSION.reference:
        return this.#write("<repeated>");
      case EXTENSION.undefined:
        return this.#write("undefined");
      case EXTENSION.bigint:
      case EXTENSION.date:
        return size > MAX_EXCERPT_BYTES ? this.#printBytes(data) : this.#printScalar(start);
      default:
        throw new RangeError("the extension is unknown");
    }
  }

  #printNewShape(type: number): void {
    const length = this.#maybeReadCount(this.#readUint(1), 0x90, 0xdc);
    if (length === null) throw new RangeError("the keys are missing");
    if (length > this.#remainingKeys) this.#write("{ …");
    this.#remainingKeys -= length;
    if (this.#isStopped) return;
    const keys = Array.from({ length }, () => {
      const key = this.#maybeReadString(this.#readUint(1));
      if (key === null) throw new RangeError("a key is not a string");
      return key;
    });
    this.#shapes.set(type, keys);
    this.#printObject(keys);
  }

  #printObject(keys: readonly Uint8Array[]): void {
    this.#printList("{", keys.length, "}", (at) => {
      this.#write(`${formatExcerpt(keys[at]!, IDENTIFIER)}: `);
      this.#printValue();
    });
  }

  #printPair(): void {
    this.#printValue();
    this.#write(" => ");
    this.#printValue();
  }

  #printList(open: string, count: number, close: string, printItem: (at: number) => void): void {
    const padding = close === "}" && count > 0 ? " " : "";
    this.#write(open + padding);
    for (let at = 0; at < count && !this.#isStopped; at++) {
      if (at > 0) this.#write(", ");
      printItem(at);
    }
    this.#write(padding + close);
  }

  #printBytes(bytes: Uint8Array): void {
    this.#write(`bytes ${formatExcerpt(bytes)}`);
  }

  /** Prints the number, date, boolean or null that has just been read from the offset `start`. */
  #printScalar(start: number): void {
    const value: unknown = unpackr.unpack(this.#bytes.subarray(start, this.#offset));
    if (value instanceof Date) this.#write(value.toJSON() ?? "Invalid Date");
    else this.#write(typeof value === "bigint" ? `${value}n` : String(value));
  }

  #write(text: string): void {
    if (!this.#isStopped) this.#text += text;
  }

  #maybeReadString(type: number): Uint8Array | null {
    if (type >= 0xa0 && type <= 0xbf) return this.#read(type - 0xa0);
    return type >= 0xd9 && type <= 0xdb ? this.#read(this.#readUint(1 << (type - 0xd9))) : null;
  }

  /**
   * Reads the size of an array or map. Returns null if `type` is not of that kind.
   *
   * @param shortType - The first of the 16 type bytes that include the size.
   * @param longType - The type byte before a size of 2 bytes. The next one precedes 4 bytes.
   */
  #maybeReadCount(type: number, shortType: number, longType: number): number | null {
    if (type >= shortType && type < shortType + 16) return type - shortType;
    if (type === longType) return this.#readUint(2);
    return type === longType + 1 ? this.#readUint(4) : null;
  }

  #readUint(size: number): number {
    return this.#read(size).reduce((value, byte) => value * 256 + byte, 0);
  }

  #read(size: number): Uint8Array {
    this.#offset += size;
    if (this.#offset > this.#bytes.length) throw new RangeError("a value is truncated");
    return this.#bytes.subarray(this.#offset - size, this.#offset);
  }
}

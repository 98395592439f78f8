/**
 * Encodes commands and states with msgpackr, in its `structuredClone` mode.
 *
 * A replica that starts from a snapshot must have the same state as one that applied every command.
 * msgpackr silently changes some values, for example by turning a class instance into a plain
 * object, so this module rejects those values instead. The TSDoc of `StateMachine` lists the few
 * changes that it does not detect.
 */

import { Packr } from "msgpackr/pack";
import { Unpackr } from "msgpackr/unpack";
import { printableJson } from "../../base/text.ts";

// These options determine the bytes in the log, so they must not change.
const OPTIONS = { structuredClone: true, useBigIntExtension: true, useToJSON: false };
const packr = new Packr(OPTIONS);
// Copy byte strings, because the buffers of a page are reused.
const unpackr = new Unpackr({ ...OPTIONS, copyBuffers: true });

/** The deepest nesting of objects that is allowed. It keeps decoders within their stack limits. */
const MAX_DEPTH = 256;
/** The longest array that is checked for named properties. Listing the keys of an array is slow. */
const MAX_LISTED_ARRAY_LENGTH = 8;
const MAX_RETAINED_BUFFER_BYTES = 1 << 20;
const BYTE_ORDER_MARK = 0xfeff;

/** The classes whose instances survive the encoding. */
const PLAIN_CLASSES = [
  ...[Object, Array, Map, Set, Date],
  ...[Uint8Array, Uint8ClampedArray, Buffer, Uint16Array, Uint32Array, BigUint64Array],
  ...[Int8Array, Int16Array, Int32Array, BigInt64Array, Float32Array, Float64Array],
];
/** The prototype of `Date` when this module was loaded. Fake timers may replace `Date` later. */
const DATE_PROTOTYPE = Date.prototype;
const PLAIN_PROTOTYPES = new Set<unknown>(PLAIN_CLASSES.map(({ prototype }) => prototype));
/** The prototypes of plain classes by source text, such as "function Map() { [native code] }". */
const PROTOTYPES_BY_SOURCE = new Map<string, unknown>(
  PLAIN_CLASSES.map((plainClass) => [String(plainClass), plainClass.prototype]),
);
/**
 * The base class by which msgpackr recognizes a typed array. Under Jest, `Uint8Array` and this
 * class belong to the main realm, but the other typed arrays do not.
 */
const TypedArray = Object.getPrototypeOf(Uint8Array) as new () => Uint8Array;

/** The progress of checking that one command or state is plain data. */
interface Traversal {
  /** The containers that enclose the current value, outermost first. */
  readonly ancestors: object[];
  /** The objects that have no defect. Many paths may lead to the same object. */
  readonly checked: Set<object>;
  /** Whether an object is from another realm (see realm.ts), so that msgpackr would misread it. */
  hasForeignObject: boolean;
}

/** A value that cannot be encoded. The message says where the value is and what is wrong. */
export class NotPlainDataError extends Error {
  override readonly name = "NotPlainDataError";
}

/**
 * Encodes plain data. The result may be a view of a larger buffer, and later calls do not change
 * it.
 *
 * @param name - The name of the value for the error message, such as "command".
 * @throws {NotPlainDataError} If decoding the result would not produce an equal value.
 */
export function encodeValue(name: string, value: unknown): Uint8Array {
  const traversal: Traversal = { ancestors: [], checked: new Set(), hasForeignObject: false };
  const defect = findDefect(value, traversal);
  if (defect !== null) throw new NotPlainDataError(`${name}${defect}`);
  const bytes = packr.pack(traversal.hasForeignObject ? copyForEncoder(value, new Map()) : value);
  if (bytes.length > MAX_RETAINED_BUFFER_BYTES) releaseEncoderMemory();
  return bytes;
}

/**
 * Frees what the encoder still holds after a large state: a buffer of that size, which it would
 * keep forever, and a table of all objects in the state, which it keeps until its next call.
 */
function releaseEncoderMemory(): void {
  packr.useBuffer(Buffer.allocUnsafeSlow(8_192));
  packr.pack(null);
}

/**
 * Decodes the result of `encodeValue`. A `Buffer` becomes a `Uint8Array`, unless `bytes` is itself
 * a `Buffer`.
 *
 * @param start - The offset of the value in `bytes`. Passing offsets is faster than passing a new
 *   view for each command.
 * @param end - The offset after the value.
 * @throws {Error} If the bytes are malformed.
 */
export function decodeValue(bytes: Uint8Array, start = 0, end = bytes.length): unknown {
  return unpackr.unpack(bytes, { start, end });
}

/**
 * Returns the path and description of the first part of `value` that is not plain data, such as
 * ".owner is a function", or null if there is no such part.
 */
function findDefect(value: unknown, traversal: Traversal): string | null {
  if (typeof value === "string") return findStringDefect(value);
  if (typeof value === "function" || typeof value === "symbol") return ` is a ${typeof value}`;
  const { ancestors, checked } = traversal;
  if (typeof value !== "object" || value === null || checked.has(value)) return null;
  if (ancestors.includes(value)) return " contains itself";
  if (ancestors.length === MAX_DEPTH) return ` is nested more than ${MAX_DEPTH} levels deep`;
  ancestors.push(value);
  const defect = findObjectDefect(value, traversal);
  ancestors.pop();
  checked.add(value);
  return defect;
}

function findStringDefect(text: string): string | null {
  if (!text.isWellFormed()) return " is a string with half of a surrogate pair";
  return text.charCodeAt(0) === BYTE_ORDER_MARK
    ? " is a string that starts with a byte order mark"
    : null;
}

function findObjectDefect(value: object, traversal: Traversal): string | null {
  const prototype = localPrototypeOf(value);
  traversal.hasForeignObject ||= ArrayBuffer.isView(value)
    ? !(value instanceof TypedArray)
    : !(value instanceof Object);
  if (prototype === Object.prototype) {
    for (const key of Object.keys(value)) {
      // The decoder renames "__proto__". The encoder stores "__keys__" in its cache of object
      // shapes, so an object with that key would corrupt the encoding of later, valid objects.
      if (key === "__proto__" || key === "__keys__") return ` has a property named "${key}"`;
      const property = Object.getOwnPropertyDescriptor(value, key)!;
      if (!("value" in property)) return `${formatKey(key)} is a getter or setter`;
      const defect = findStringDefect(key) ?? findDefect(property.value, traversal);
      if (defect !== null) return formatKey(key) + defect;
    }
    return null;
  }
  if (prototype === Map.prototype) {
    for (const [key, item] of value as ReadonlyMap<unknown, unknown>) {
      const defect = findDefect(key, traversal) ?? findDefect(item, traversal);
      if (defect !== null) return formatKey(key) + defect;
    }
    return findExtraProperty(value, "a Map");
  }
  if (prototype === Array.prototype || prototype === Set.prototype) {
    const isArray = prototype === Array.prototype;
    let position = 0;
    for (const item of value as Iterable<unknown>) {
      if (item === undefined && isArray && !(position in value))
        return `[${position}] is a hole in an array`;
      const defect = findDefect(item, traversal);
      if (defect !== null) return `[${position}]${defect}`;
      position++;
    }
    if (!isArray) return findExtraProperty(value, "a Set");
    return position > MAX_LISTED_ARRAY_LENGTH
      ? null
      : findExtraProperty(value, "an array", position);
  }
  if (PLAIN_PROTOTYPES.has(prototype)) return null;
  if (prototype === null) return " is an object without a prototype";
  return ` is an instance of ${value.constructor.name}`;
}

/** Returns the prototype of `value`. For a plain class of another realm, returns this realm's. */
function localPrototypeOf(value: object): unknown {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null || PLAIN_PROTOTYPES.has(prototype)) return prototype;
  const { constructor } = prototype;
  if (constructor?.prototype !== prototype) return prototype;
  return PROTOTYPES_BY_SOURCE.get(String(constructor)) ?? prototype;
}

/**
 * Copies plain data from any realm into objects of the classes that msgpackr recognizes.
 *
 * @param copies - The copy of each object so far, so that a shared object stays shared.
 */
function copyForEncoder(value: unknown, copies: Map<object, unknown>): unknown {
  if (typeof value !== "object" || value === null || value instanceof TypedArray) return value;
  if (!copies.has(value))
    copies.set(
      value,
      copyObject(value, (item) => copyForEncoder(item, copies)),
    );
  return copies.get(value);
}

function copyObject(value: object, copy: (item: unknown) => unknown): unknown {
  const copyEntry = ([key, item]: [unknown, unknown]) => [copy(key), copy(item)] as const;
  switch (localPrototypeOf(value)) {
    case Object.prototype:
      return Object.fromEntries(Object.entries(value).map(copyEntry));
    case Array.prototype:
      return Array.from(value as unknown[], copy);
    case Map.prototype:
      return new Map(Array.from(value as Map<unknown, unknown>, copyEntry));
    case Set.prototype:
      return new Set(Array.from(value as Set<unknown>, copy));
    case DATE_PROTOTYPE:
      return new Date(value as Date);
    default:
      // This is a typed array. Its clone belongs to the main realm, as `TypedArray` does.
      return structuredClone(value);
  }
}

/**
 * Describes a property that the encoding of a collection would drop, as after `map[key] = 1`.
 *
 * @param indexCount - The number of properties that are the elements of an array.
 */
function findExtraProperty(collection: object, kind: string, indexCount = 0): string | null {
  const key = Object.keys(collection)[indexCount];
  return key === undefined ? null : `${formatKey(key)} is a property of ${kind}`;
}

/** Formats a key as one step of a path in a message, such as ".owner" or "[3]". */
export function formatKey(key: unknown): string {
  if (typeof key !== "string") return typeof key === "number" ? `[${key}]` : "[...]";
  return /^[a-z_]\w{0,39}$/i.test(key) ? `.${key}` : `[${printableJson(key.slice(0, 40))}]`;
}

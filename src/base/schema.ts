/**
 * Schemas for the messages and files that are encoded as MessagePack or JSON. One schema definition
 * yields the encoder, the validating decoder and the TypeScript type.
 *
 * In MessagePack, fields and choices are identified by position, so their names can change but
 * their order cannot. In JSON they are identified by name, so a new name changes the format.
 *
 * Decoding treats all input as untrusted. It returns either a valid value or the reason to drop the
 * entire input, and it never throws.
 */

import { isIp, isIpv4 } from "./hosts.ts";
import { ID_BYTES, idToBytes, readId } from "./ids.ts";
import { isClusterName, MAX_NODE_ID } from "./limits.ts";
import { type MsgpackValue, pack, packBorrowed, unpack } from "./msgpack.ts";
import { printable } from "./text.ts";

/** Describes how values of type `T` are encoded, and which values are valid. */
export interface Schema<T> {
  /** Converts a value to its MessagePack form. */
  write(value: T): MsgpackValue;
  /** Converts a value to its JSON form. Omitted if every value is its own JSON form. */
  writeJson?(value: T): unknown;
  /** Validates parsed input, in either the MessagePack or the JSON form, and returns its value. */
  read(input: unknown): T | DecodeError;
}

/** The result of reading invalid input. It is returned, not thrown. */
export class DecodeError {
  /** A short description of the defect, such as "term: integer out of range". */
  readonly reason: string;

  constructor(reason: string) {
    this.reason = reason;
  }
}

/** The TypeScript type of the values that the schema `S` describes. */
export type ValueOf<S> = S extends Schema<infer T> ? T : never;

/** Encodes a value as MessagePack in a new buffer. */
export function encode<T>(schema: Schema<T>, value: T): Uint8Array {
  return pack(schema.write(value));
}

/** Encodes a value as MessagePack in a view that is valid only until the next value is encoded. */
export function encodeBorrowed<T>(schema: Schema<T>, value: T): Uint8Array {
  return packBorrowed(schema.write(value));
}

/**
 * Decodes and validates MessagePack. Byte strings in the result share memory with `bytes`.
 *
 * @returns The value, or a string with the reason why the input is invalid.
 */
export function decode<T>(schema: Schema<T>, bytes: Uint8Array): T | string {
  const input = unpack(bytes);
  if (typeof input === "string") return input;
  const value = schema.read(input);
  return value instanceof DecodeError ? value.reason : value;
}

/**
 * Converts a value to the form that `JSON.stringify` must receive. Never pass the value itself to
 * `JSON.stringify`, because it may have properties that are not part of the schema.
 */
export function toJsonValue<T>(schema: Schema<T>, value: T): unknown {
  return schema.writeJson === undefined ? value : schema.writeJson(value);
}

/** Decodes and validates JSON text in UTF-8. Returns undefined if the input is invalid. */
export function fromJson<T>(schema: Schema<T>, utf8: Uint8Array): T | undefined {
  try {
    const input: unknown = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(utf8));
    const value = schema.read(input);
    return value instanceof DecodeError ? undefined : value;
  } catch {
    return undefined;
  }
}

/** Creates the schema for a value that has the same form in TypeScript, MessagePack and JSON. */
function scalar<T extends MsgpackValue>(
  reason: string,
  isValid: (input: unknown) => input is T,
): Schema<T> {
  const error = new DecodeError(reason);
  return { write: (value) => value, read: (input) => (isValid(input) ? input : error) };
}

/** Creates the schema for an integer from `min` to `max`, both inclusive. */
export function integer(min: number, max: number): Schema<number> {
  return scalar(
    "integer out of range",
    (input): input is number =>
      typeof input === "number" && Number.isSafeInteger(input) && input >= min && input <= max,
  );
}

/** An integer from 0 to 2^53 - 1, such as a term, a log index or a request ID. */
export const uint = integer(0, Number.MAX_SAFE_INTEGER);
/** An unsigned 32-bit integer, such as a checksum. */
export const u32 = integer(0, 0xffff_ffff);
/** A node ID, from 1 to 999. */
export const nodeId = integer(1, MAX_NODE_ID);
/** Any number except NaN and the infinities. */
export const finiteNumber = scalar("not a number", (input): input is number =>
  Number.isFinite(input),
);
/** The value true or false. */
export const bool = scalar(
  "not a boolean",
  (input): input is boolean => typeof input === "boolean",
);
/** A string that {@link isClusterName} accepts. */
export const clusterName = scalar("not a valid cluster name", isClusterName);
/** An IPv4 address as text, such as "10.0.0.7". */
export const ipv4 = scalar(
  "not an IPv4 address",
  (input): input is string => typeof input === "string" && isIpv4(input),
);
/** An IPv4 or IPv6 address as text in its canonical spelling, such as "2001:db8::7". */
export const ipAddress = scalar(
  "not an IP address",
  (input): input is string => typeof input === "string" && isIp(input),
);

/** Creates the schema for a string that is read unchanged. Use {@link text} for display. */
export function rawText(maxCharacters: number): Schema<string> {
  const isValid = (input: unknown): input is string =>
    typeof input === "string" && input.length <= maxCharacters;
  return {
    ...scalar("not a string of the allowed length", isValid),
    // msgpackr would write half of a surrogate pair, which truncation can leave, as invalid UTF-8.
    write: (value) => value.toWellFormed(),
  };
}

/**
 * Creates the schema for a string that is safe to print on a terminal. The decoder escapes control
 * characters, and the MessagePack encoder truncates a string that is too long.
 */
export function text(maxCharacters: number): Schema<string> {
  return transform(rawText(maxCharacters), printable, (value) => value.slice(0, maxCharacters));
}

/** Creates the schema for a byte string. Byte strings have no JSON form. */
export function bytes(maxBytes: number): Schema<Uint8Array> {
  return scalar(
    "not a byte string of the allowed length",
    (input): input is Uint8Array => input instanceof Uint8Array && input.length <= maxBytes,
  );
}

/** An ID that is 16 bytes in MessagePack, and 32 lowercase hex digits in TypeScript and JSON. */
export const id16: Schema<string> = {
  write: idToBytes,
  read(input) {
    if (input instanceof Uint8Array && input.length === ID_BYTES) return readId(input, 0);
    const isHex = typeof input === "string" && /^[0-9a-f]{32}$/.test(input);
    return isHex ? input : new DecodeError("not 16 bytes");
  },
};

/**
 * Creates the schema for one of a fixed list of strings. MessagePack stores the position in the
 * list, so add new options only at the end. JSON stores the string.
 */
export function choice<const O extends readonly string[]>(...options: O): Schema<O[number]> {
  return {
    write: (value) => options.indexOf(value),
    read(input) {
      const option =
        typeof input === "number" ? options[input] : options.find((name) => name === input);
      return option ?? new DecodeError("not one of the allowed values");
    },
  };
}

/** Creates the schema for a value that is either null or described by `schema`. */
export function nullable<T>(schema: Schema<T>): Schema<T | null> {
  return {
    write: (value) => (value === null ? null : schema.write(value)),
    writeJson: (value) => (value === null ? null : toJsonValue(schema, value)),
    read: (input) => (input === null ? null : schema.read(input)),
  };
}

/**
 * Creates the schema for a value that is encoded with `schema` but has a different form in
 * TypeScript. If `schema` is a scalar and is used in JSON, the JSON encoder skips `toEncoded`.
 *
 * @param fromEncoded - Converts a decoded value, or returns undefined to reject the input.
 * @param toEncoded - Converts a value before it is encoded.
 */
export function transform<Encoded, T>(
  schema: Schema<Encoded>,
  fromEncoded: (encoded: Encoded) => T | undefined,
  toEncoded: (value: T) => Encoded,
): Schema<T> {
  return {
    write: (value) => schema.write(toEncoded(value)),
    writeJson: (value) =>
      schema.writeJson === undefined ? value : schema.writeJson(toEncoded(value)),
    read(input) {
      const encoded = schema.read(input);
      if (encoded instanceof DecodeError) return encoded;
      const value = fromEncoded(encoded);
      return value === undefined ? new DecodeError("invalid value") : value;
    },
  };
}

/** Creates the schema for an array. The MessagePack encoder drops the items after `maxItems`. */
export function list<T>(item: Schema<T>, maxItems: number): Schema<readonly T[]> {
  return {
    write: (values) => values.slice(0, maxItems).map((value) => item.write(value)),
    writeJson: (values) => values.map((value) => toJsonValue(item, value)),
    read(input) {
      if (!Array.isArray(input) || input.length > maxItems)
        return new DecodeError("not a list of the allowed length");
      const values: T[] = [];
      for (const element of input) {
        const value = item.read(element);
        if (value instanceof DecodeError) return value;
        values.push(value);
      }
      return values;
    },
  };
}

/** Makes a field optional in JSON. The key is omitted if the value is undefined. */
export function optional<T>(schema: Schema<T>): Schema<T | undefined> {
  return { ...schema, read: (input) => (input === undefined ? undefined : schema.read(input)) };
}

/** The fields of a struct by property name, in the order in which MessagePack stores them. */
type Fields = Readonly<Record<string, Schema<unknown>>>;
type Values<F extends Fields> = { readonly [N in keyof F]: ValueOf<F[N]> };

/** A schema whose MessagePack form is an array. */
export interface ArraySchema<T> extends Schema<T> {
  write(value: T): readonly MsgpackValue[];
}

/**
 * Creates the schema for an object with fixed fields. MessagePack stores the object as an array in
 * the order of `fields`. JSON stores it as an object, whose unknown keys the decoder ignores.
 *
 * @param isExtensible - If true, the decoder ignores extra values at the end of the array, so that
 *   later releases can add fields.
 */
export function struct<F extends Fields>(fields: F, isExtensible = false): ArraySchema<Values<F>> {
  const names = Object.keys(fields);
  const schemas = Object.values(fields);
  return {
    write: (value) => schemas.map((schema, i) => schema.write(value[names[i]!])),
    writeJson(value) {
      const object: Record<string, unknown> = {};
      for (const [name, fieldValue] of Object.entries(value)) {
        const i = names.indexOf(name);
        if (i >= 0 && fieldValue !== undefined) object[name] = toJsonValue(schemas[i]!, fieldValue);
      }
      return object;
    },
    read(input) {
      if (typeof input !== "object" || input === null) return new DecodeError("not an array");
      const row: readonly unknown[] = Array.isArray(input)
        ? input
        : names.map((key) => (input as Readonly<Record<string, unknown>>)[key]);
      if (row.length < names.length || (row.length > names.length && !isExtensible))
        return new DecodeError("wrong length");
      const values: Record<string, unknown> = {};
      for (let i = 0; i < names.length; i++) {
        const value = schemas[i]!.read(row[i]);
        if (value instanceof DecodeError) return new DecodeError(`${names[i]}: ${value.reason}`);
        values[names[i]!] = value;
      }
      return values as Values<F>;
    },
  };
}

/** The numeric code and the fields of each variant of a union, by the name in its `type` field. */
type VariantTable = Readonly<Record<string, readonly [code: number, fields: Fields]>>;
type Variant<T extends VariantTable> = {
  [N in keyof T]: { readonly type: N } & Values<T[N][1]>;
}[keyof T];

/**
 * Creates the schema for a union of structs that are distinguished by their `type` property.
 * MessagePack stores an array of the variant's code and then its fields. There is no JSON form.
 */
export function variants<T extends VariantTable>(table: T): ArraySchema<Variant<T>> {
  const byType = new Map<unknown, ArraySchema<unknown>>();
  const byCode = new Map<unknown, ArraySchema<unknown>>();
  for (const [name, [code, fields]] of Object.entries(table)) {
    const variant = struct({ type: { write: () => code, read: () => name }, ...fields });
    byType.set(name, variant);
    byCode.set(code, variant);
  }
  return {
    write: (value) => byType.get(value.type)!.write(value),
    read(input) {
      if (!Array.isArray(input)) return new DecodeError("not an array");
      const variant = byCode.get(input[0]);
      if (variant === undefined) return new DecodeError("unknown type");
      return variant.read(input) as Variant<T>;
    },
  };
}

/** Creates the schema for a value that is embedded in MessagePack as a byte string of JSON text. */
export function json<T>(schema: Schema<T>, maxBytes: number): Schema<T> {
  return transform(
    bytes(maxBytes),
    (utf8) => fromJson(schema, utf8),
    (value) => new TextEncoder().encode(JSON.stringify(toJsonValue(schema, value))),
  );
}

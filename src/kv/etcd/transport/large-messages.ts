/**
 * Divides a large response into parts that the codecs encode one by one, so that the server neither
 * pauses for the whole message nor holds all of its bytes.
 *
 * A part is the message with only one field, or with a slice of one list. In Protocol Buffers, the
 * parts need only be concatenated, but the size of a message must be sent before its first part.
 */

import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import type { Steps } from "../../../base/steps.ts";
import { encodeJson, encodeProtobuf } from "./codecs.ts";
import { type AnyMessage, type FieldMapping, isUnset, type MessageMapping } from "./conversion.ts";

/**
 * The target size of the parts in which a large response is encoded, so that other requests can run
 * in between. A single key with its value is never divided.
 */
export const PART_BYTES = 64 << 10;

/** A message that has been divided into parts. */
export interface DividedMessage {
  readonly mapping: MessageMapping;
  /** The size of the message in Protocol Buffers. */
  readonly bytes: number;
  /** The fields that are set. Each part is an array of values, or one value that is divided too. */
  readonly fields: ReadonlyMap<FieldMapping, readonly (unknown[] | DividedMessage)[]>;
}

/**
 * Returns the exact size of a response in Protocol Buffers, or Infinity as soon as it finds a list
 * that continues beyond `PART_BYTES`.
 */
export function measure({ fields }: MessageMapping, message: object): number {
  let bytes = 0;
  for (const field of fields) {
    const value = (message as AnyMessage)[field.property];
    if (isUnset(value)) continue;
    if (!field.isList) bytes += measureField(field, value);
    else
      for (const item of value as unknown[]) {
        if (bytes > PART_BYTES) return Infinity;
        bytes += measureField(field, item);
      }
  }
  return bytes;
}

/** Divides a response into parts, and computes its size. */
export function* divide(mapping: MessageMapping, message: object): Steps<DividedMessage> {
  const fields = new Map<FieldMapping, (unknown[] | DividedMessage)[]>();
  let bytes = 0;
  for (const field of mapping.fields) {
    const value = (message as AnyMessage)[field.property];
    if (isUnset(value)) continue;
    const parts: (unknown[] | DividedMessage)[] = [];
    let part: unknown[] | null = null;
    let partEnd = 0;
    for (const item of field.isList ? (value as unknown[]) : [value]) {
      const itemBytes = measureField(field, item);
      if (itemBytes === Infinity) {
        yield;
        const child = yield* divide(field.child!, item as object);
        parts.push(child);
        part = null;
        bytes += sizeOfTag(field) + withLength(child.bytes);
        continue;
      }
      if (part === null || bytes >= partEnd) {
        if (part !== null) yield;
        parts.push((part = []));
        partEnd = bytes + PART_BYTES;
      }
      part.push(item);
      bytes += itemBytes;
    }
    fields.set(field, parts);
  }
  return { mapping, bytes, fields };
}

/** Encodes the parts of a message as Protocol Buffers. */
export function* encodeProtobufParts({ mapping, fields }: DividedMessage): Generator<Uint8Array> {
  for (const [field, parts] of fields)
    for (const part of parts) {
      if (Array.isArray(part)) yield encodeProtobuf(mapping.schema, withOnly(field, part));
      else {
        const writer = new BinaryWriter().tag(field.field.number, WireType.LengthDelimited);
        yield writer.uint32(part.bytes).finish();
        yield* encodeProtobufParts(part);
      }
    }
}

/** Encodes the parts of a message as JSON. */
export function* encodeJsonParts({ mapping, fields }: DividedMessage): Generator<string> {
  yield "{";
  let separator = "";
  for (const [field, parts] of fields) {
    const { name } = field.field;
    yield `${separator}"${name}":${field.isList ? "[" : ""}`;
    separator = ",";
    for (const part of parts) {
      if (part !== parts[0]) yield ",";
      if (Array.isArray(part)) {
        const text = JSON.stringify(encodeJson(mapping.schema, withOnly(field, part))[name]);
        yield field.isList ? text.slice(1, -1) : text;
      } else yield* encodeJsonParts(part);
    }
    if (field.isList) yield "]";
  }
  yield "}";
}

function withOnly({ property, isList }: FieldMapping, values: unknown[]): object {
  return { [property]: isList ? values : values[0] };
}

/**
 * Returns the encoded size of a value and its tag, in bytes. It does not support packed lists or
 * fixed-size numbers, because no response has them.
 */
function measureField(field: FieldMapping, value: unknown): number {
  const tagBytes = sizeOfTag(field);
  if (field.child !== null) return tagBytes + withLength(measure(field.child, value as object));
  if (typeof value === "object") return tagBytes + withLength((value as Uint8Array).length);
  if (typeof value === "string") return tagBytes + withLength(Buffer.byteLength(value));
  return tagBytes + (value === true ? 1 : sizeOfVarint(value as number | bigint));
}

function sizeOfTag({ field }: FieldMapping): number {
  return sizeOfVarint(field.number << 3);
}

function withLength(bytes: number): number {
  return sizeOfVarint(bytes) + bytes;
}

/** Returns the size of an integer, which has seven bits per byte, and all 64 if it is negative. */
function sizeOfVarint(value: number | bigint): number {
  let bytes = value < 0 ? 10 : 1;
  for (let limit = 128; bytes < 10 && value >= limit; limit *= 128) bytes++;
  return bytes;
}

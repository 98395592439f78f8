/**
 * Converts messages to and from Protocol Buffers
 * (https://protobuf.dev/programming-guides/encoding).
 *
 * protobufjs reads and writes the wire format. Its reflection layer is not used, because it returns
 * its own message and integer classes, which would need a second conversion for every call.
 */

import protobuf from "protobufjs/minimal.js";
import { EtcdError, GRPC_STATUS } from "../../protocol/kv/errors.ts";
import {
  type AnyMessage,
  checkDepth,
  clampToSafeInteger,
  type Field,
  isOmitted,
  type MessageSchema,
} from "./schema.ts";

const WIRE_TYPE = { varint: 0, lengthDelimited: 2 } as const;

/** Converts between a bigint and its two halves. */
const scratch = new DataView(new ArrayBuffer(8));

/**
 * Decodes a message, and skips unknown fields. The byte arrays of the result are views of `bytes`.
 *
 * @throws {EtcdError} If the bytes are malformed or nested too deeply.
 */
export function decodeProtobuf<Message>(
  schema: MessageSchema<Message>,
  bytes: Uint8Array,
): Message {
  try {
    return readMessage(schema, new protobuf.Reader(bytes), 0) as Message;
  } catch (error) {
    if (error instanceof EtcdError) throw error;
    const reason = (error as Error).message;
    throw new EtcdError(GRPC_STATUS.internal, `grpc: error unmarshalling request: ${reason}`);
  }
}

/**
 * Encodes a message.
 *
 * @param prefixBytes - The number of zero bytes to put before the message, for the caller to fill.
 */
export function encodeProtobuf<Message>(
  schema: MessageSchema<Message>,
  message: Message,
  prefixBytes = 0,
): Uint8Array {
  const writer = protobuf.Writer.create();
  for (let count = 0; count < prefixBytes; count++) writer.uint32(0);
  writeMessage(schema, message as AnyMessage, writer);
  return writer.finish();
}

/** Reads fields up to `reader.len`. */
function readMessage(schema: MessageSchema, reader: protobuf.Reader, depth: number): AnyMessage {
  checkDepth(depth);
  const empty = schema.empty as AnyMessage;
  const message = { ...empty };
  let oneof: string | null = null;
  while (reader.pos < reader.len) {
    const tag = reader.tag();
    const number = tag >>> 3;
    const wireType = tag & 7;
    if (number === 0) throw new Error("0 is not a valid field number");
    const field = schema.fieldsByNumber[number];
    if (field === undefined) {
      reader.skipType(wireType, 0, number);
      continue;
    }
    const { property } = field;
    const isPacked =
      field.isRepeated && field.type === "enum" && wireType === WIRE_TYPE.lengthDelimited;
    if (!isPacked && wireType !== wireTypeOf(field))
      throw new Error(`the field ${field.name} cannot have the wire type ${wireType}`);
    if (field.isRepeated) {
      if (message[property] === empty[property]) message[property] = [];
      const values = message[property] as unknown[];
      if (isPacked) reader.int32s(values as number[]);
      else values.push(readValue(field, reader, depth));
      continue;
    }
    if (field.isOneof) {
      // The last of the alternatives wins.
      if (oneof !== null) message[oneof] = empty[oneof];
      oneof = property;
    }
    message[property] = readValue(field, reader, depth);
  }
  return message;
}

function readValue(field: Field, reader: protobuf.Reader, depth: number): unknown {
  switch (field.type) {
    case "bool":
      return reader.bool();
    case "bytes":
      return reader.bytes();
    case "string":
      return reader.string();
    case "enum":
      return reader.int32();
    case "int64": {
      const { low, high } = reader.int64();
      return clampToSafeInteger(high * 2 ** 32 + (low >>> 0));
    }
    case "signedId":
    case "unsignedId": {
      const { low, high } = reader.int64();
      scratch.setInt32(0, high);
      scratch.setInt32(4, low);
      return field.type === "signedId" ? scratch.getBigInt64(0) : scratch.getBigUint64(0);
    }
    case "message": {
      const outerEnd = reader.len;
      const end = reader.size() + reader.pos;
      if (end > outerEnd) throw new Error(`the field ${field.name} is truncated`);
      reader.len = end;
      const message = readMessage(field.schema!(), reader, depth + 1);
      reader.len = outerEnd;
      return message;
    }
  }
}

function writeMessage(schema: MessageSchema, message: AnyMessage, writer: protobuf.Writer): void {
  for (const field of schema.fields) {
    const value = message[field.property];
    if (isOmitted(value)) continue;
    if (field.isRepeated) for (const item of value as unknown[]) writeField(field, item, writer);
    else writeField(field, value, writer);
  }
}

function writeField(field: Field, value: unknown, writer: protobuf.Writer): void {
  writer.uint32((field.number << 3) | wireTypeOf(field));
  switch (field.type) {
    case "bool":
      writer.bool(value as boolean);
      break;
    case "bytes":
      writer.bytes(value as Uint8Array);
      break;
    case "string":
      writer.string(value as string);
      break;
    case "enum":
      writer.int32(value as number);
      break;
    case "int64":
      writer.int64(value as number);
      break;
    case "signedId":
    case "unsignedId":
      scratch.setBigUint64(0, value as bigint);
      writer.int64({ high: scratch.getInt32(0), low: scratch.getInt32(4), unsigned: false });
      break;
    case "message":
      writeMessage(field.schema!(), value as AnyMessage, writer.fork());
      writer.ldelim();
  }
}

function wireTypeOf({ type }: Field): number {
  const hasLength = type === "bytes" || type === "message" || type === "string";
  return hasLength ? WIRE_TYPE.lengthDelimited : WIRE_TYPE.varint;
}

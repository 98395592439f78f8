/**
 * Converts messages to and from the JSON of etcd's gateway, which follows
 * https://protobuf.dev/programming-guides/json with the original field names.
 */

import { EtcdError, GRPC_STATUS } from "../../protocol/kv/errors.ts";
import {
  type AnyMessage,
  checkDepth,
  clampToSafeInteger,
  type Field,
  isOmitted,
  type MessageSchema,
} from "./schema.ts";

/** Matches a field whose value is a number that `JSON.parse` might round. */
const LONG_NUMBER = /:\s*-?\d{16}/;
const INTEGER = /^-?(0|[1-9]\d{0,19})$/;
const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i;
/** Matches a character that is in neither the standard nor the URL-safe base64 alphabet. */
const NOT_BASE64 = /[^\w+/-]/;

/** Converts a message to a value for `JSON.stringify`. Fields with zero values are omitted. */
export function toJson<Message>(schema: MessageSchema<Message>, message: Message): AnyMessage {
  const json: AnyMessage = {};
  for (const field of schema.fields) {
    const value = (message as AnyMessage)[field.property];
    if (isOmitted(value)) continue;
    json[field.name] = field.isRepeated
      ? (value as unknown[]).map((item) => formatValue(field, item))
      : formatValue(field, value);
  }
  return json;
}

/**
 * Parses JSON, and returns integers that a number cannot hold exactly as strings. Python's clients
 * send 64-bit lease IDs as JSON numbers.
 *
 * @throws {EtcdError} If the text is not valid JSON.
 */
export function parseJson(text: string): unknown {
  try {
    // A reviver makes the parser several times slower, so it is used only if it is needed.
    return LONG_NUMBER.test(text) ? JSON.parse(text, preserveDigits) : JSON.parse(text);
  } catch (error) {
    throw invalidJson((error as Error).message);
  }
}

/**
 * Converts the result of {@link parseJson} to a message. Like etcd, it ignores unknown fields and
 * unknown names in enumerations, and treats null as an omitted field.
 *
 * @throws {EtcdError} If a value has the wrong type, or if the message is nested too deeply.
 */
export function fromJson<Message>(
  schema: MessageSchema<Message>,
  json: unknown,
  depth = 0,
): Message {
  checkDepth(depth);
  if (typeof json !== "object" || json === null || Array.isArray(json))
    throw invalidJson("a message must be an object");
  const message = { ...(schema.empty as AnyMessage) };
  let oneof: Field | null = null;
  for (const field of schema.fields) {
    const value = (json as AnyMessage)[field.camelCaseName] ?? (json as AnyMessage)[field.name];
    if (value === undefined || value === null) continue;
    if (field.isOneof) {
      if (oneof !== null) throw invalidJson(`${oneof.name} and ${field.name} cannot both be set`);
      oneof = field;
    }
    if (field.isRepeated) {
      if (!Array.isArray(value)) throw invalidValue(field, "an array");
      message[field.property] = value
        .map((item) => parseValue(field, item, depth))
        .filter((item) => item !== undefined);
    } else message[field.property] = parseValue(field, value, depth) ?? message[field.property];
  }
  return message as Message;
}

/** Returns the error for a request whose JSON cannot be decoded. */
export function invalidJson(reason: string): EtcdError {
  return new EtcdError(GRPC_STATUS.invalidArgument, `invalid JSON: ${reason}`);
}

function formatValue(field: Field, value: unknown): unknown {
  switch (field.type) {
    case "bool":
    case "string":
      return value;
    case "bytes":
      return (value as Uint8Array).toBase64();
    case "enum":
      return field.enumNames[value as number] ?? value;
    case "int64":
    case "signedId":
    case "unsignedId":
      return (value as number | bigint).toString();
    case "message":
      return toJson(field.schema!(), value);
  }
}

function preserveDigits(_key: string, value: unknown, context?: { source?: string }): unknown {
  return typeof value === "number" && !Number.isSafeInteger(value) ? context?.source : value;
}

/** Returns undefined for an unknown name in an enumeration. */
function parseValue(field: Field, value: unknown, depth: number): unknown {
  switch (field.type) {
    case "bool":
      if (typeof value !== "boolean") throw invalidValue(field, "true or false");
      return value;
    case "string":
      if (typeof value !== "string") throw invalidValue(field, "a string");
      return value;
    case "bytes":
      return parseBytes(field, value);
    case "enum":
      return parseEnum(field, value);
    case "int64":
      return clampToSafeInteger(Number(parseInteger(field, value)));
    case "signedId":
    case "unsignedId":
      return parseInteger(field, value);
    case "message":
      return fromJson(field.schema!(), value, depth + 1);
  }
}

/** Decodes standard or URL-safe base64. The padding is optional, and line breaks are ignored. */
function parseBytes(field: Field, value: unknown): Uint8Array {
  if (typeof value === "string") {
    const text = value.replace(/[\r\n]/g, "");
    const padding =
      text.length % 4 !== 0 ? 0 : text.endsWith("==") ? 2 : text.endsWith("=") ? 1 : 0;
    const digits = text.slice(0, text.length - padding);
    if (digits.length % 4 !== 1 && !NOT_BASE64.test(digits)) return Buffer.from(digits, "base64");
  }
  throw invalidValue(field, "a string in base64");
}

function parseEnum(field: Field, value: unknown): number | undefined {
  if (typeof value === "number" && value === (value | 0)) return value;
  if (typeof value !== "string") throw invalidValue(field, `one of ${field.enumNames.join(", ")}`);
  const index = field.enumNames.indexOf(value);
  return index === -1 ? undefined : index;
}

function parseInteger(field: Field, value: unknown): bigint {
  if (typeof value === "string" && INTEGER.test(value)) {
    const integer = BigInt(value);
    const truncated =
      field.type === "unsignedId" ? BigInt.asUintN(64, integer) : BigInt.asIntN(64, integer);
    if (integer === truncated) return integer;
  } else {
    // A fraction or an exponent is accepted only if the result cannot have been rounded.
    const number = typeof value === "string" && NUMBER.test(value) ? Number(value) : value;
    if (Number.isSafeInteger(number)) return BigInt(number as number);
  }
  throw invalidValue(field, "a 64-bit integer");
}

function invalidValue(field: Field, expected: string): EtcdError {
  return invalidJson(`the field ${field.name} must be ${expected}`);
}

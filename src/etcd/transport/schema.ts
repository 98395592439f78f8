/**
 * Describes the fields of a message. One description drives both the Protocol Buffers codec and the
 * JSON codec, so the two cannot disagree.
 */

import { etcdError } from "../../protocol/kv/errors.ts";

/**
 * The type of a field. `int64` is a number that is clamped to ±(2^53 - 1), while `signedId` and
 * `unsignedId` are bigints with all 64 bits.
 */
export type FieldType =
  | "bool"
  | "bytes"
  | "string"
  | "int64"
  | "signedId"
  | "unsignedId"
  | "enum"
  | "message";

/** The properties of a field that most fields do not need. */
export interface FieldOptions {
  /** The name in etcd's API reference. The default is the property's name in snake case. */
  readonly name?: string;
  readonly repeated?: boolean;
  /** True if at most one of the message's fields with this option can be set. */
  readonly oneof?: boolean;
}

/**
 * The number, type and options of a field. An enumeration is given as its names in numeric order,
 * and a message as a function that returns its schema, because messages can be recursive.
 */
export type FieldDefinition = readonly [
  number: number,
  type: Exclude<FieldType, "enum" | "message"> | readonly string[] | (() => MessageSchema),
  options?: FieldOptions,
];

/** One field of a message. */
export interface Field {
  /** The name of the property in messages.ts. */
  readonly property: string;
  /** The name in JSON. */
  readonly name: string;
  /** The other name that JSON input may use. */
  readonly camelCaseName: string;
  readonly number: number;
  readonly type: FieldType;
  readonly isRepeated: boolean;
  readonly isOneof: boolean;
  /** The names of the values of an enumeration. */
  readonly enumNames: readonly string[];
  /** Returns the schema of a field of the type `message`. It is null for the other types. */
  readonly schema: (() => MessageSchema) | null;
}

/** A message of any type, as the codecs see it. */
export type AnyMessage = Record<string, unknown>;

/** The description of the message type `Message`. */
export interface MessageSchema<Message = unknown> {
  readonly fields: readonly Field[];
  /** The fields, indexed by their numbers. */
  readonly fieldsByNumber: readonly (Field | undefined)[];
  /** The message in which every field has its zero value. */
  readonly empty: Message;
}

/**
 * The maximum depth of nested messages, which protects the stack. Each nested transaction adds two
 * levels and counts as an operation, so no request within the limit of 128 operations is deeper.
 */
const MAX_DEPTH = 300;

const ZERO_VALUES: Readonly<Record<FieldType, unknown>> = {
  bool: false,
  bytes: new Uint8Array(0),
  string: "",
  int64: 0,
  signedId: 0n,
  unsignedId: 0n,
  enum: 0,
  message: null,
};

/** Creates a schema. The compiler checks that every property of `Message` has a definition. */
export function defineMessage<Message>(definitions: {
  readonly [Property in keyof Message]-?: FieldDefinition;
}): MessageSchema<Message> {
  const fields = Object.entries<FieldDefinition>(definitions).map(([property, definition]) =>
    createField(property, definition),
  );
  const fieldsByNumber: Field[] = [];
  const empty: AnyMessage = {};
  for (const field of fields) {
    fieldsByNumber[field.number] = field;
    if (field.isRepeated) empty[field.property] = Object.freeze([]);
    else if (!field.isOneof || field.type !== "message")
      empty[field.property] = ZERO_VALUES[field.type];
  }
  return { fields, fieldsByNumber, empty: empty as Message };
}

function createField(property: string, [number, type, options = {}]: FieldDefinition): Field {
  const name = options.name ?? property.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return {
    property,
    name,
    camelCaseName: name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
    number,
    type: typeof type === "string" ? type : typeof type === "function" ? "message" : "enum",
    isRepeated: options.repeated ?? false,
    isOneof: options.oneof ?? false,
    enumNames: typeof type === "object" ? type : [],
    schema: typeof type === "function" ? type : null,
  };
}

/** Reports whether an encoder omits a field, because it is absent or has its zero value. */
export function isOmitted(value: unknown): boolean {
  return !value || (value as { length?: number }).length === 0;
}

/** Limits an integer to ±(2^53 - 1). */
export function clampToSafeInteger(value: number): number {
  return Math.max(Number.MIN_SAFE_INTEGER, Math.min(value, Number.MAX_SAFE_INTEGER));
}

/**
 * Checks the depth at which a decoder has found a message.
 *
 * @throws {EtcdError} "too many operations" if it is too deep. Only transactions can be nested.
 */
export function checkDepth(depth: number): void {
  if (depth > MAX_DEPTH) throw etcdError("tooManyOperations");
}

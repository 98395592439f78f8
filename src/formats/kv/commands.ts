/**
 * Defines the commands of the key-value store, and their encoding.
 *
 * Commands stay in users' logs, so the codes and the order of the fields in this file must never
 * change. kv/store/README.md describes the format.
 */

import type { LogIndex, WallMs } from "../../base/types.ts";
import type { EtcdErrorName } from "./errors.ts";
import type {
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  EmptyResponse,
  LeaseId,
  LeaseTtlResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RequestOp,
  Revision,
  TxnRequest,
  TxnResponse,
} from "./messages.ts";
import { BinaryReader, BinaryWriter } from "./binary.ts";
import { EMPTY_IMPORT, type ImportRequest } from "./import.ts";
import { fromKeyString, type KeyString, NO_BYTES, toKeyString } from "./keys.ts";
import { MAX_TXN_OPERATIONS } from "./limits.ts";
import { type MemberRegistration, readRegistration, writeRegistration } from "./members.ts";

/** A leader's report of the time for which it has waited for renewals. */
export interface LeaseCheckpoint {
  /** The index at which the leader took over. A later grant or renewal exempts a lease. */
  readonly sinceIndex: LogIndex;
  /** The time in which leases could be renewed, since the leader's takeover or last checkpoint. */
  readonly elapsedMs: number;
  /** A time at which the cluster was known to be available, or 0. No outage began before it. */
  readonly availableAtMs: WallMs;
}

/** The client for which a server proposes a command, as its certificate describes it. */
export interface StoreCaller {
  /** The owner of the lease that the command grants. It must own every lease that it uses. */
  readonly name: string;
  /** The prefixes of the keys that a `revoke` command may delete. Other commands need none. */
  readonly prefixes: readonly KeyString[];
}

/**
 * A change to the store. A request must have passed the checks in validation.ts. Without a
 * `caller`, a command may use all leases, and the lease that it grants has no owner.
 */
export type StoreCommand = StoreChangeRequest & { readonly caller?: StoreCaller };

type StoreChangeRequest =
  | { readonly type: "put"; readonly request: PutRequest }
  | { readonly type: "deleteRange"; readonly request: DeleteRangeRequest }
  | { readonly type: "txn"; readonly request: TxnRequest }
  | { readonly type: "compact"; readonly revision: Revision }
  /** Applies one step of an import. If the store refuses it, `succeeded` is false. */
  | { readonly type: "import"; readonly request: ImportRequest }
  /**
   * Creates a lease with a TTL in seconds. If `id` is 0, the store chooses the ID. With `noGrace`,
   * the lease gets no grace period after an outage.
   */
  | {
      readonly type: "grant";
      readonly id: LeaseId;
      readonly ttl: number;
      readonly noGrace?: boolean;
    }
  /**
   * Renews a lease, if a change of the leader's timer is not enough. If the lease does not exist,
   * the response has a TTL of 0.
   */
  | { readonly type: "renew"; readonly id: LeaseId }
  | { readonly type: "revoke"; readonly id: LeaseId }
  /** Revokes a lease if it exists and still has this `renewalIndex`, and otherwise does nothing. */
  | { readonly type: "expire"; readonly id: LeaseId; readonly renewalIndex: LogIndex }
  /** Adds to the recorded ages of the leases that a leader has inherited. */
  | ({ readonly type: "checkpoint" } & LeaseCheckpoint)
  /** Adds a server to the member list, or replaces the registration that has the same ID. */
  | { readonly type: "register"; readonly member: MemberRegistration }
  /** Removes the server whose latest registration has this index, if there is one. */
  | { readonly type: "unregister"; readonly registrationIndex: LogIndex }
  /** Changes the quota. Fails with "noSpace" if the store holds more than the new quota. */
  | { readonly type: "setQuota"; readonly quotaBytes: number };

/** The response to each type of command. Of each header, the store sets only the revision. */
export interface StoreResponses {
  readonly put: PutResponse;
  readonly deleteRange: DeleteRangeResponse;
  readonly txn: TxnResponse;
  readonly compact: EmptyResponse;
  readonly import: EmptyResponse & { readonly succeeded: boolean };
  readonly grant: LeaseTtlResponse;
  readonly renew: LeaseTtlResponse;
  readonly revoke: EmptyResponse;
  readonly expire: EmptyResponse;
  readonly checkpoint: EmptyResponse;
  readonly register: EmptyResponse;
  readonly unregister: EmptyResponse;
  readonly setQuota: EmptyResponse;
}

/** The result of a command: its response, or the name of an error if it has had no effect. */
export type StoreResult<Type extends StoreCommand["type"] = StoreCommand["type"]> =
  | StoreResponses[Type]
  | EtcdErrorName;

const CODE = {
  put: 1,
  deleteRange: 2,
  txn: 3,
  compact: 4,
  grant: 5,
  renew: 6,
  revoke: 7,
  expire: 8,
  checkpoint: 9,
  register: 10,
  unregister: 11,
  setQuota: 12,
  import: 13,
} as const;

/** The codes of the commands with which the nodes maintain the store. They change no key. */
const INTERNAL_CODES: ReadonlySet<number | undefined> = new Set([
  CODE.checkpoint,
  CODE.renew,
  CODE.compact,
  CODE.register,
  CODE.unregister,
]);

/** The code of a {@link StoreCaller}, which precedes the code of its command. */
const CALLER_CODE = 14;

/** The codes of the operations inside a transaction. */
const OPERATION_CODE = { put: 1, deleteRange: 2, txn: 3, range: 4 } as const;

/**
 * The limit on the integers that `tryDecodeCommand` decodes. It allows 16 for each item in the
 * three lists of a transaction: the comparisons, and the operations on success and on failure.
 */
const MAX_COMMAND_INTEGERS = 3 * MAX_TXN_OPERATIONS * 16;

type FieldValue = Uint8Array | number | bigint | boolean;

/** Encodes a message as a bit mask of the fields that are set, followed by those fields. */
class MessageCodec<Message extends Record<keyof Message, FieldValue>> {
  readonly #zero: Message;
  readonly #names: (keyof Message)[];

  /** @param zero - The message in which no field is set. Its order is the order of the encoding. */
  constructor(zero: Message) {
    this.#zero = zero;
    this.#names = Object.keys(zero) as (keyof Message)[];
  }

  write(writer: BinaryWriter, message: Message): void {
    let mask = 0;
    for (let bit = 0; bit < this.#names.length; bit++)
      if (isSet(message[this.#names[bit]!])) mask |= 1 << bit;
    writer.integer(mask);
    for (let bit = 0; 1 << bit <= mask; bit++) {
      if ((mask & (1 << bit)) === 0) continue;
      const value: FieldValue = message[this.#names[bit]!];
      if (typeof value === "object") writer.bytes(value);
      else if (typeof value === "number") writer.integer(value);
      else if (typeof value === "bigint") writer.leaseId(value);
    }
  }

  read(reader: BinaryReader): Message {
    const mask = reader.integer();
    if (mask < 0 || mask >= 1 << this.#names.length) throw new RangeError("a field is unknown");
    const message: Record<keyof Message, FieldValue> = { ...this.#zero };
    for (let bit = 0; 1 << bit <= mask; bit++) {
      if ((mask & (1 << bit)) === 0) continue;
      const name = this.#names[bit]!;
      const zero = message[name];
      if (typeof zero === "object") message[name] = reader.borrowBytes();
      else if (typeof zero === "number") message[name] = reader.integer();
      else message[name] = typeof zero === "bigint" ? reader.leaseId() : true;
    }
    return message as Message;
  }
}

function isSet(value: FieldValue): boolean {
  return typeof value === "object" ? value.length > 0 : Boolean(value);
}

const PUT = new MessageCodec<PutRequest>({
  key: NO_BYTES,
  value: NO_BYTES,
  lease: 0n,
  prevKv: false,
  ignoreValue: false,
  ignoreLease: false,
});

const DELETE_RANGE = new MessageCodec<DeleteRangeRequest>({
  key: NO_BYTES,
  rangeEnd: NO_BYTES,
  prevKv: false,
});

/** The range in which no field is set. */
export const EMPTY_RANGE: RangeRequest = {
  key: NO_BYTES,
  rangeEnd: NO_BYTES,
  limit: 0,
  revision: 0,
  sortOrder: 0,
  sortTarget: 0,
  serializable: false,
  keysOnly: false,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
};
const RANGE = new MessageCodec(EMPTY_RANGE);

/** The condition in which no field is set. */
export const EMPTY_COMPARE: Compare = {
  key: NO_BYTES,
  rangeEnd: NO_BYTES,
  result: 0,
  target: 0,
  version: 0,
  createRevision: 0,
  modRevision: 0,
  value: NO_BYTES,
  lease: 0n,
};
const COMPARE = new MessageCodec(EMPTY_COMPARE);

const IMPORT = new MessageCodec(EMPTY_IMPORT);

/** The writer of all commands. A new one would cost more than encoding a put. */
const commandWriter = new BinaryWriter();

/** Encodes a command for `propose`. The result shares no memory with the command. */
export function encodeCommand(command: StoreCommand): Uint8Array {
  const writer = commandWriter;
  // An invalid command may have made the previous call throw.
  writer.clear();
  if (command.caller !== undefined) writeCaller(writer, command.caller);
  writer.integer(CODE[command.type]);
  switch (command.type) {
    case "put":
      PUT.write(writer, command.request);
      break;
    case "deleteRange":
      DELETE_RANGE.write(writer, command.request);
      break;
    case "txn":
      writeTxn(writer, command.request);
      break;
    case "import":
      IMPORT.write(writer, command.request);
      break;
    case "compact":
      writer.integer(command.revision);
      break;
    case "grant":
      writer.leaseId(command.id);
      writer.integer(command.ttl);
      writer.boolean(command.noGrace ?? false);
      break;
    case "renew":
    case "revoke":
      writer.leaseId(command.id);
      break;
    case "expire":
      writer.leaseId(command.id);
      writer.integer(command.renewalIndex);
      break;
    case "checkpoint":
      writer.integer(command.sinceIndex);
      writer.integer(command.elapsedMs);
      writer.integer(command.availableAtMs);
      break;
    case "register":
      writeRegistration(writer, command.member);
      break;
    case "unregister":
      writer.integer(command.registrationIndex);
      break;
    case "setQuota":
      writer.integer(command.quotaBytes);
      break;
  }
  return writer.take();
}

/**
 * Decodes the result of `encodeCommand`. The byte arrays in the command are views of `encoded`.
 *
 * @throws {Error} If the value is not a command. The message is the reason.
 */
export function decodeCommand(encoded: Uint8Array): StoreCommand {
  if (!(encoded instanceof Uint8Array)) throw new TypeError("it is not a byte array");
  const reader = new BinaryReader(encoded);
  const command = readCommand(reader);
  if (!reader.isAtEnd) throw new RangeError("it has extra bytes");
  return command;
}

/**
 * Decodes untrusted bytes in bounded time. Returns null if they are not exactly one command, or if
 * they have more integers than a valid transaction can have. The result has views of them.
 */
export function tryDecodeCommand(encoded: Uint8Array): StoreCommand | null {
  try {
    const reader = new BinaryReader(encoded, MAX_COMMAND_INTEGERS);
    const command = readCommand(reader);
    return reader.isAtEnd ? command : null;
  } catch {
    return null;
  }
}

/** Recognizes, without decoding it, a put that has no caller and keeps neither value nor lease. */
export function isPlainPut(encoded: Uint8Array): boolean {
  // The second byte is the mask of the fields, in which `ignoreValue` has the fifth bit.
  return encoded[0] === CODE.put && encoded[1]! < 1 << 4;
}

/**
 * Reads one command.
 *
 * @throws {RangeError} If the bytes are invalid, or exceed the limit of `reader`.
 */
export function readCommand(reader: BinaryReader): StoreCommand {
  const code = reader.integer();
  if (code !== CALLER_CODE) return readArguments(code, reader);
  const caller = { name: reader.text(), prefixes: reader.list(() => toKeyString(reader.bytes())) };
  return { ...readArguments(reader.integer(), reader), caller };
}

/** Reports whether the result of `encodeCommand` only maintains the store. Reads one byte. */
export function isInternalCommand(encoded: Uint8Array): boolean {
  return INTERNAL_CODES.has(encoded[0]);
}

function writeCaller(writer: BinaryWriter, { name, prefixes }: StoreCaller): void {
  writer.integer(CALLER_CODE);
  writer.text(name);
  writer.integer(prefixes.length);
  for (const prefix of prefixes) writer.bytes(fromKeyString(prefix));
}

function readArguments(code: number, reader: BinaryReader): StoreCommand {
  switch (code) {
    case CODE.put:
      return { type: "put", request: PUT.read(reader) };
    case CODE.deleteRange:
      return { type: "deleteRange", request: DELETE_RANGE.read(reader) };
    case CODE.txn:
      return { type: "txn", request: readTxn(reader) };
    case CODE.import:
      return { type: "import", request: IMPORT.read(reader) };
    case CODE.compact:
      return { type: "compact", revision: reader.integer() };
    case CODE.grant: {
      const grant = { type: "grant", id: reader.leaseId(), ttl: reader.integer() } as const;
      return reader.boolean() ? { ...grant, noGrace: true } : grant;
    }
    case CODE.renew:
      return { type: "renew", id: reader.leaseId() };
    case CODE.revoke:
      return { type: "revoke", id: reader.leaseId() };
    case CODE.expire:
      return { type: "expire", id: reader.leaseId(), renewalIndex: reader.unsigned() };
    case CODE.checkpoint:
      return {
        type: "checkpoint",
        sinceIndex: reader.unsigned(),
        elapsedMs: reader.unsigned(),
        availableAtMs: reader.unsigned(),
      };
    case CODE.register:
      return { type: "register", member: readRegistration(reader) };
    case CODE.unregister:
      return { type: "unregister", registrationIndex: reader.integer() };
    case CODE.setQuota:
      return { type: "setQuota", quotaBytes: reader.integer() };
    default:
      throw new RangeError(`the command code ${code} is unknown`);
  }
}

function writeTxn(writer: BinaryWriter, { compare, success, failure }: TxnRequest): void {
  writer.integer(compare.length);
  for (const condition of compare) COMPARE.write(writer, condition);
  for (const operations of [success, failure]) {
    writer.integer(operations.length);
    for (const operation of operations) writeOperation(writer, operation);
  }
}

function readTxn(reader: BinaryReader): TxnRequest {
  return {
    compare: reader.list(() => COMPARE.read(reader)),
    success: reader.list(readOperation),
    failure: reader.list(readOperation),
  };
}

function writeOperation(writer: BinaryWriter, operation: RequestOp): void {
  if (operation.requestRange) {
    writer.integer(OPERATION_CODE.range);
    RANGE.write(writer, operation.requestRange);
  } else if (operation.requestPut) {
    writer.integer(OPERATION_CODE.put);
    PUT.write(writer, operation.requestPut);
  } else if (operation.requestDeleteRange) {
    writer.integer(OPERATION_CODE.deleteRange);
    DELETE_RANGE.write(writer, operation.requestDeleteRange);
  } else {
    writer.integer(OPERATION_CODE.txn);
    writeTxn(writer, operation.requestTxn!);
  }
}

function readOperation(reader: BinaryReader): RequestOp {
  const code = reader.integer();
  switch (code) {
    case OPERATION_CODE.range:
      return { requestRange: RANGE.read(reader) };
    case OPERATION_CODE.put:
      return { requestPut: PUT.read(reader) };
    case OPERATION_CODE.deleteRange:
      return { requestDeleteRange: DELETE_RANGE.read(reader) };
    case OPERATION_CODE.txn:
      return { requestTxn: readTxn(reader) };
    default:
      throw new RangeError(`the operation code ${code} is unknown`);
  }
}

/**
 * Checks the arguments of `client.kv`, and converts between them and the store's messages. No
 * server sees a command before it is in the log, so the client makes the checks that need no state.
 */

import { assert } from "../../base/assert.ts";
import { quoted } from "../../base/text.ts";
import {
  EMPTY_COMPARE,
  EMPTY_RANGE,
  encodeCommand,
  type StoreCommand,
} from "../../formats/kv/commands.ts";
import { compareBytes, isUnbounded, NO_BYTES, withSuffix } from "../../formats/kv/keys.ts";
import { MAX_REQUEST_BYTES } from "../../formats/kv/limits.ts";
import {
  type Compare,
  COMPARE_RESULT,
  COMPARE_TARGET,
  type KeyRange,
  type KeyValue,
  type LeaseId,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from "../../formats/kv/messages.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { validateTxn } from "../../formats/kv/validation.ts";
import { RaftError } from "../errors.ts";
import {
  arrayOf,
  checkArgument,
  checkOptions,
  integerBetween,
  objectWith,
  orValue,
  required,
  type Rule,
  RULES,
  type Rules,
  stringWhere,
} from "../validation.ts";
import {
  ambiguousSelectorError,
  barePrefixError,
  extraSelectorPropertyError,
  invalidOptionsError,
  prefixOptionError,
  requestTooLargeError,
  transactionTooLargeError,
  ttlOptionError,
} from "./errors.ts";
import type {
  KvCallOptions,
  KvCondition,
  KvData,
  KvEntry,
  KvEvent,
  KvListOptions,
  KvOperation,
  KvPrefix,
  KvPutOptions,
  KvRawEntry,
  KvSelector,
  KvTransaction,
  KvTransactionResult,
} from "./types.ts";

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
/** The smallest key. As the end of a range, it stands for no upper bound. */
const ZERO_BYTE = Uint8Array.of(0);

const OPERATORS = {
  "=": COMPARE_RESULT.equal,
  "!=": COMPARE_RESULT.notEqual,
  "<": COMPARE_RESULT.less,
  ">": COMPARE_RESULT.greater,
} as const;

/** The rule for a value or a prefix. */
export const DATA: Rule = {
  expected: "a string or a Uint8Array",
  accepts: (value) => typeof value === "string" || value instanceof Uint8Array,
};
const KEY: Rule = {
  expected: "a string or a Uint8Array that is not empty",
  accepts: (value) => DATA.accepts(value) && (value as KvData).length > 0,
};
const PREFIX = objectWithOnly("prefix", DATA);
const EXACT_KEY = objectWithOnly("key", KEY);
const SELECTOR: Rule = {
  expected: `${KEY.expected}, ${EXACT_KEY.expected} or ${PREFIX.expected}`,
  accepts: (value) => KEY.accepts(value) || EXACT_KEY.accepts(value) || PREFIX.accepts(value),
};
const LEASE_ID = stringWhere(
  "the ID of a lease, which is a string of decimal digits",
  (text) => /^-?[1-9]\d{0,18}$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text),
);
/** The rule for the lease of a put. */
export const LEASE_OPTION = orValue(LEASE_ID, null);
/** The rule for the lock of a write. */
export const LOCK = objectWith("an object with the name and the fencing token of a lock", {
  name: RULES.lockName,
  token: integerBetween(1),
});
const OBJECTS = arrayOf(objectWith("an object", {}));
const NUMBER = required(integerBetween(0));
const CONDITION_RULES = {
  key: required(KEY),
  operator: stringWhere('"=", "!=", "<" or ">"', (text) => Object.hasOwn(OPERATORS, text)),
};

function objectWithOnly(name: string, rule: Rule): Rule {
  const { expected, accepts } = objectWith(`{ ${name} }`, { [name]: rule });
  return {
    expected,
    accepts: (value) => accepts(value) && Object.keys(value as object).length === 1,
  };
}

/** The query that reads nothing but the ID and the current revision of the store. */
export const REVISION_QUERY = toRangeQuery({ key: ZERO_BYTE, rangeEnd: NO_BYTES }, 0, 0);

/** Returns the query for the first page of a range. */
export function toRangeQuery(
  { key, rangeEnd }: KeyRange,
  revision: number,
  limit: number,
  keysOnly = false,
): StoreQuery<"range"> {
  return { type: "range", key, rangeEnd, revision, limit, keysOnly };
}

/** The query for the quota and the size of the store. */
export const QUOTA_QUERY: StoreQuery<"quota"> = { type: "quota" };

/** Encodes a command, and throws `TOO_LARGE` if it exceeds the limit of a request. */
export function toCommand(command: StoreCommand): Uint8Array {
  return withinLimit(encodeCommand(command));
}

function withinLimit(bytes: Uint8Array): Uint8Array {
  if (bytes.length > MAX_REQUEST_BYTES) throw requestTooLargeError(bytes.length);
  return bytes;
}

/** Returns a copy, so that the caller may reuse its buffer while the call is pending. */
function toBytes(name: string, data: KvData, rule: Rule): Uint8Array {
  checkArgument(name, data, rule);
  return withinLimit(Buffer.from(data));
}

/** Returns the range of one key. */
export function toKeyRange(key: KvData): KeyRange {
  return { key: toBytes("key", key, KEY), rangeEnd: NO_BYTES };
}

/** Returns the range of the keys that start with `prefix`. */
export function toPrefixRange(prefix: KvData): KeyRange {
  const key = toBytes("prefix", prefix, DATA);
  const last = key.findLastIndex((byte) => byte < 0xff);
  if (last < 0) return { key: key.length === 0 ? ZERO_BYTE : key, rangeEnd: ZERO_BYTE };
  const rangeEnd = new Uint8Array(key.subarray(0, last + 1));
  rangeEnd[last]!++;
  return { key, rangeEnd };
}

/** Checks the options of a call, with advice for the forms of the command line and of etcd. */
export function checkCallOptions(options: KvCallOptions, rules: Rules<KvCallOptions>): void {
  const { prefix, ttl } = (options ?? {}) as Readonly<Record<string, unknown>>;
  if (prefix !== undefined) throw prefixOptionError();
  if (ttl !== undefined && "ttlMs" in rules) throw ttlOptionError();
  checkOptions(options, rules);
}

function checkSelector(keys: KvSelector, rule: Rule): void {
  if (rule.accepts(keys)) return;
  const properties = Object.entries(keys ?? {});
  const [form] = properties.find(([name, value]) => rule.accepts({ [name]: value })) ?? [];
  const [extra] = properties.find(([name]) => name !== form) ?? [];
  if (form !== undefined && extra !== undefined) throw extraSelectorPropertyError(form, extra);
  checkArgument("keys", keys, rule);
}

/** Returns the query for a whole list. The caller has checked the options. */
export function toListQuery(keys: KvPrefix, options: KvListOptions): StoreQuery<"range"> {
  // A JavaScript program can pass anything.
  const argument: unknown = keys;
  if (typeof argument === "string") throw barePrefixError(argument);
  checkSelector(keys, PREFIX);
  const { limit = Number.MAX_SAFE_INTEGER, revision = 0, keysOnly } = options;
  return toRangeQuery(narrowRange(toPrefixRange(keys.prefix), options), revision, limit, keysOnly);
}

/**
 * Checks that a user's bounds are whole keys. One without the prefix would silently select all keys
 * or none. An empty `start` is allowed, because a loop over pages can begin with it.
 *
 * @returns What is wrong, as a clause that starts with "start" or "end", or null.
 */
export function findBoundMistake(
  prefix: KvData,
  { start = "", end }: KvListOptions,
): string | null {
  if (end?.length === 0) return "end is empty, so no key is before it";
  const prefixBytes = Buffer.from(prefix);
  for (const [name, bound = ""] of [["start", start] as const, ["end", end] as const]) {
    const bytes = Buffer.from(bound);
    if (bytes.length === 0 || prefixBytes.equals(bytes.subarray(0, prefixBytes.length))) continue;
    const example = quoted(UTF8.decode(Buffer.concat([prefixBytes, bytes])));
    return `${name} must be a whole key that starts with the prefix, such as ${example}`;
  }
  return null;
}

/** Returns the part of the range of a prefix that lies from `start` on and before `end`. */
function narrowRange(range: KeyRange, { start = "", end }: KvListOptions): KeyRange {
  const lower = toBytes("start", start, DATA);
  const key = compareBytes(lower, range.key) > 0 ? lower : range.key;
  if (end === undefined) return { ...range, key };
  const upper = toBytes("end", end, DATA);
  // An empty `rangeEnd` and a single zero byte have special meanings, so use neither as a bound.
  if (compareBytes(upper, key) <= 0)
    return { key: withSuffix(key, "\0"), rangeEnd: withSuffix(key, "\0") };
  const endsEarlier = isUnbounded(range.rangeEnd) || compareBytes(upper, range.rangeEnd) < 0;
  return { key, rangeEnd: endsEarlier ? upper : range.rangeEnd };
}

/** Returns the range of a key or a prefix. */
export function toRange(keys: KvSelector): KeyRange {
  if (typeof keys === "string" && (keys === "" || keys.endsWith("/")))
    throw ambiguousSelectorError(keys);
  checkSelector(keys, SELECTOR);
  if (typeof keys === "string" || keys instanceof Uint8Array) return toKeyRange(keys);
  return "key" in keys ? toKeyRange(keys.key) : toPrefixRange(keys.prefix);
}

/**
 * Returns the condition that the options of a put or a deletion set, or null if they set none.
 *
 * @param range - The keys that the call writes.
 */
export function toCondition(
  { key, rangeEnd }: KeyRange,
  options: KvPutOptions,
): KvCondition | null {
  const conditions: KvCondition[] = [];
  for (const name of ["ifValue", "ifRevision"] as const)
    if (name in options && options[name] === undefined)
      throw invalidOptionsError(
        `options.${name} is undefined`,
        "To write without a condition, omit the option. To put a key only if it does not exist, use ifAbsent.",
      );
  if (options.ifAbsent === true) conditions.push({ key, version: 0 });
  if (options.ifValue !== undefined) conditions.push({ key, value: options.ifValue });
  if (options.ifRevision !== undefined) conditions.push({ key, revision: options.ifRevision });
  if (conditions.length > 1)
    throw invalidOptionsError(
      "options has more than one of ifAbsent, ifValue and ifRevision",
      "To combine conditions, use transaction().",
    );
  if (conditions.length > 0 && rangeEnd.length > 0)
    throw invalidOptionsError(
      "a condition applies to one key, but keys is a prefix",
      "To delete a prefix on a condition, use transaction().",
    );
  return conditions[0] ?? null;
}

/** Parses the ID of a lease. */
export function toLeaseId(id: string): LeaseId {
  checkArgument("id", id, LEASE_ID);
  return BigInt(id);
}

/** Returns the request of a put. `lease` must satisfy {@link LEASE_OPTION}. */
export function toPut(
  key: KvData,
  value: KvData,
  lease?: string | null,
  prevKv = false,
): PutRequest {
  return {
    key: toBytes("key", key, KEY),
    value: toBytes("value", value, DATA),
    lease: BigInt(lease ?? 0),
    prevKv,
    ignoreValue: false,
    ignoreLease: false,
  };
}

/** Returns the request of a transaction, which has passed `validateTxn`. */
export function toTxn(transaction: KvTransaction): TxnRequest {
  const rules = { conditions: OBJECTS, success: OBJECTS, failure: OBJECTS };
  checkOptions(transaction, rules, "transaction");
  const { conditions = [], success = [], failure = [] } = transaction;
  const request = {
    compare: conditions.map(toCompare),
    success: success.map(toOperation),
    failure: failure.map(toOperation),
  };
  const defect = validateTxn(request);
  if (defect === null) return request;
  if (defect === "tooManyOperations") throw transactionTooLargeError();
  assert(defect === "duplicateKey", "the checks of the arguments have missed a defect");
  const summary = "invalid argument: a branch of the transaction writes the same key twice";
  const advice = "Nothing was changed. Do not put a key that the branch also puts or deletes.";
  throw new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the transaction that runs `write` unless `condition` fails, and then reads its key. */
export function toWriteTxn(condition: KvCondition | null, write: RequestOp): TxnRequest {
  if (condition === null) return { compare: [], success: [write], failure: [] };
  const read = toOperation({ get: { key: condition.key } });
  return { compare: [toCompare(condition)], success: [write], failure: [read] };
}

function toCompare(condition: KvCondition): Compare {
  const check = (rules: Readonly<Record<string, Rule>>): Compare => {
    checkOptions(condition, { ...CONDITION_RULES, ...rules }, "condition");
    const result = OPERATORS[condition.operator ?? "="];
    return { ...EMPTY_COMPARE, ...toKeyRange(condition.key), result };
  };
  const { mod, create, version, value } = COMPARE_TARGET;
  if ("revision" in condition)
    return { ...check({ revision: NUMBER }), target: mod, modRevision: condition.revision };
  if ("version" in condition)
    return { ...check({ version: NUMBER }), target: version, version: condition.version };
  if ("createRevision" in condition) {
    const { createRevision } = condition;
    return { ...check({ createRevision: NUMBER }), target: create, createRevision };
  }
  // The rules name every property, so that the message for a misspelled one lists them all.
  const others = { revision: RULES.index, version: RULES.index, createRevision: RULES.index };
  const compare = check({ value: required(DATA), ...others });
  return { ...compare, target: value, value: toBytes("value", condition.value, DATA) };
}

function toOperation(operation: KvOperation): RequestOp {
  const previous = RULES.boolean;
  if ("put" in operation) {
    checkOptions(operation, { put: KEY, value: DATA, lease: LEASE_OPTION, previous }, "operation");
    return {
      requestPut: toPut(operation.put, operation.value, operation.lease, operation.previous),
    };
  }
  if ("delete" in operation) {
    checkOptions(operation, { delete: SELECTOR, previous }, "operation");
    const prevKv = operation.previous ?? false;
    return { requestDeleteRange: { ...toRange(operation.delete), prevKv } };
  }
  checkOptions(operation, { get: required(SELECTOR), put: KEY, delete: SELECTOR }, "operation");
  return { requestRange: { ...EMPTY_RANGE, ...toRange(operation.get) } };
}

/** Converts a version of a key. */
export function toEntry(kv: KeyValue): KvEntry {
  return decodeValue(toRawEntry(kv));
}

/** Adds the text of an entry's value. */
export function decodeValue(entry: KvRawEntry): KvEntry {
  const { key, keyBytes, valueBytes, revision, createRevision, version, lease } = entry;
  const value = UTF8.decode(valueBytes);
  return { key, value, keyBytes, valueBytes, revision, createRevision, version, lease };
}

/** Converts a version of a key, but leaves its value as bytes. */
export function toRawEntry(kv: KeyValue): KvRawEntry {
  return {
    key: UTF8.decode(kv.key),
    keyBytes: kv.key,
    valueBytes: kv.value,
    revision: kv.modRevision,
    createRevision: kv.createRevision,
    version: kv.version,
    lease: kv.lease === 0n ? null : String(kv.lease),
  };
}

/** Converts a version or a tombstone. */
export function toEvent(kv: KeyValue): KvEvent {
  if (kv.version > 0) return { type: "put", ...toEntry(kv) };
  return { type: "delete", key: UTF8.decode(kv.key), keyBytes: kv.key, revision: kv.modRevision };
}

/** Converts the complete result of a transaction. */
export function toTransactionResult(reply: StoreReply<"result">): KvTransactionResult {
  let end = 0;
  const results = reply.operations.map(({ count, kvCount }) => {
    end += kvCount;
    return { count, entries: reply.kvs.slice(end - kvCount, end).map(toEntry) };
  });
  return { revision: reply.revision, succeeded: reply.succeeded, results };
}

/** Returns the result of a transaction without writes in an unused store at `revision`. */
export function resultInUnusedStore(
  { compare, success, failure }: TxnRequest,
  revision: number,
): KvTransactionResult {
  const succeeded = compare.every(({ target, result, version, createRevision, modRevision }) => {
    // Every key is missing. A condition on its value is then false. Its version
    // and revisions count as 0, which is never greater than the constant in a condition.
    if (target === COMPARE_TARGET.value || result === COMPARE_RESULT.greater) return false;
    const isEqual = version + createRevision + modRevision === 0;
    return result === COMPARE_RESULT.equal ? isEqual : !isEqual;
  });
  const results = (succeeded ? success : failure).map(() => ({ count: 0, entries: [] }));
  return { revision, succeeded, results };
}

/**
 * Reads the output of `raft kv list --json` for `raft kv import`, and divides it into transactions.
 * People edit such a file, so each error names the item. Performs no I/O.
 */

import { type JSONPath, visit } from "jsonc-parser";
import { messageOf, quoted } from "../../base/text.ts";
import { toTxn } from "../../client/kv/conversions.ts";
import { fence } from "../../client/kv/fencing.ts";
import type { HeldLock } from "../../client/lock/keys.ts";
import { formatSize } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import { encodeCommand } from "../../formats/kv/commands.ts";
import { type KeyString, toKeyString } from "../../formats/kv/keys.ts";
import { MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS } from "../../formats/kv/limits.ts";
import { SNAPSHOTS_PREFIX } from "../../formats/snapshot-head.ts";
import { formatBytes } from "../../cli/output/entries.ts";

/** The size of the largest list, in bytes. The command holds all of it in memory to check it. */
export const MAX_LIST_BYTES = 100_000_000;

/** The number of terminal columns of a key that an error message repeats. */
const MAX_SHOWN_KEY_COLUMNS = 60;
/** The deepest nesting of objects and arrays, which bounds the recursion. A list needs three. */
const MAX_DEPTH = 100;
/** The fields that `kv list --json` prints for a key. */
const ITEM_FIELDS: ReadonlySet<string> = new Set([
  ...["key", "keyBase64", "value", "valueBase64"],
  ...["revision", "createRevision", "version", "lease"],
]);
const LIST_FORM = 'A list has the form {"keys": [{"key": "color", "value": "blue"}]}.';

type JsonObject = Readonly<Record<string, unknown>>;

/** One key to write, as an operation of a transaction. */
export interface Put {
  readonly put: Buffer;
  readonly value: Buffer;
}

/** The checked contents of a list. */
export interface CheckedList {
  /** The keys to write, in the order of the list. No key occurs twice. */
  readonly puts: readonly Put[];
  /** The numbers of keys that are left out. */
  readonly skipped: {
    /** Keys with a lease. A lock's key without its lease would be held forever. */
    readonly leased: number;
    /** Keys below `snapshots/`, which describe the log of the cluster that they came from. */
    readonly snapshots: number;
  };
  /** True if a limit has cut the list, so that it is only one page of its prefix. */
  readonly isCut: boolean;
}

/** The reason why a list cannot be imported. */
export class KeyListError extends Error {
  readonly code: "INVALID_LIST" | "TOO_LARGE";
  /** What the user can do about it, as a sentence. */
  readonly remedy: string;

  constructor(message: string, remedy: string, code: KeyListError["code"] = "INVALID_LIST") {
    super(message);
    this.remedy = remedy;
    this.code = code;
  }
}

/**
 * Parses and checks a whole list.
 *
 * @throws {KeyListError} At the first mistake.
 */
export function parseKeyList(text: string): CheckedList {
  const puts: Put[] = [];
  const skipped = { leased: 0, snapshots: 0 };
  const { items, isCut } = parseItems(text);
  const values = new Map<KeyString, Buffer>();
  for (const [position, item] of items.entries()) {
    const name = `item ${position + 1}`;
    if (!isObject(item)) throw new KeyListError(`${name} is not an object`, LIST_FORM);
    const key = readBytes(item, "key", () => name);
    const describe = (): string => `${name} (${formatKey(key)})`;
    if (key.length === 0) throw new KeyListError(`the key of ${name} is empty`, LIST_FORM);
    const unknown = Object.keys(item).find((field) => !ITEM_FIELDS.has(field));
    if (unknown !== undefined)
      throw new KeyListError(`${describe()} has the unknown field ${quoted(unknown)}`, LIST_FORM);
    const value = readBytes(item, "value", describe);
    const keyString = toKeyString(key);
    const earlier = values.get(keyString);
    if (keyString.startsWith(SNAPSHOTS_PREFIX)) skipped.snapshots++;
    else if ((item["lease"] ?? null) !== null) skipped.leased++;
    else if (earlier === undefined) {
      values.set(keyString, value);
      puts.push({ put: key, value });
    } else if (!earlier.equals(value))
      throw new KeyListError(
        `${describe()} repeats an earlier key with another value`,
        "Remove one of the two items.",
      );
  }
  return { puts, skipped, isCut };
}

/**
 * Divides `puts` into transactions that the store accepts. Returns one if all of them fit into it.
 *
 * @param lock - The lock under which each transaction will run, which adds to its size.
 * @throws {KeyListError} If a single key and its value exceed the limit of a request.
 */
export function toTransactions(puts: readonly Put[], lock: HeldLock | undefined): Put[][] {
  const divide = (success: Put[]): Put[][] => {
    const bytes = success.reduce((sum, { put, value }) => sum + put.length + value.length, 0);
    // The encoding adds far less than the size of a request, so small transactions need no trial.
    if (bytes <= MAX_REQUEST_BYTES / 2 || (bytes <= MAX_REQUEST_BYTES && fits(success, lock)))
      return [success];
    if (success.length === 1)
      throw new KeyListError(
        `the key ${formatKey(success[0]!.put)} and its value have ${formatSize(bytes)}, but a request is limited to ${MAX_REQUEST_BYTES} bytes, including a few bytes of encoding`,
        "Split the value among several keys.",
        "TOO_LARGE",
      );
    const half = Math.ceil(success.length / 2);
    return [success.slice(0, half), success.slice(half)].flatMap(divide);
  };
  const transactions: Put[][] = [];
  for (let start = 0; start < puts.length; start += MAX_TXN_OPERATIONS)
    transactions.push(...divide(puts.slice(start, start + MAX_TXN_OPERATIONS)));
  return transactions;
}

function fits(success: readonly Put[], lock: HeldLock | undefined): boolean {
  const request = fence(toTxn({ success }), lock);
  return encodeCommand({ type: "txn", request }).length <= MAX_REQUEST_BYTES;
}

function parseItems(text: string): { items: readonly unknown[]; isCut: boolean } {
  let list: unknown;
  try {
    list = JSON.parse(text);
  } catch (error) {
    throw new KeyListError(
      `the list is not valid JSON (${messageOf(error).replace("JSON Parse error: ", "")})`,
      "If 'kv list' failed while it wrote the list, run it again. If you have edited the list, check its commas, quotes and backslashes. 'jq . FILE' names the line.",
    );
  }
  checkRepeatedFields(text);
  const { keys, error, next, nextBase64 } = isObject(list) ? list : ({} as JsonObject);
  if (Array.isArray(keys)) return { items: keys, isCut: (next ?? nextBase64 ?? null) !== null };
  if (typeof error === "string")
    throw new KeyListError(
      `the input is not a list, but the error of a command: ${quoted(error.split("\n")[0]!)}`,
      "Run 'kv list --json' again.",
    );
  throw new KeyListError('the JSON has no list named "keys"', LIST_FORM);
}

/**
 * Throws if an object in valid JSON has a field twice, because `JSON.parse` drops the first.
 * As for a repeated key, the same text or number twice is no mistake.
 */
function checkRepeatedFields(text: string): void {
  /** The fields so far of each open object, innermost last. An open array is null. */
  const open: (Map<string, unknown> | null)[] = [];
  let field = "";
  const handleValue = (value: unknown, line: number, getPath: () => JSONPath): void => {
    const fields = open.at(-1);
    if (fields?.has(field) === true && fields.get(field) !== value) {
      const [list, position] = getPath();
      const name =
        list === "keys" && typeof position === "number" ? `item ${position + 1}` : "the JSON";
      throw new KeyListError(
        `${name} repeats the field ${quoted(truncateToWidth(field, MAX_SHOWN_KEY_COLUMNS))} in line ${line + 1}`,
        `Remove one of the two fields, or give each key an item of its own. ${LIST_FORM}`,
      );
    }
    fields?.set(field, value);
  };
  const begin = (
    fields: Map<string, unknown> | null,
    line: number,
    getPath: () => JSONPath,
  ): void => {
    // An object or an array equals no other value.
    handleValue({}, line, getPath);
    if (open.push(fields) > MAX_DEPTH)
      throw new KeyListError(`the JSON is nested more than ${MAX_DEPTH} levels deep`, LIST_FORM);
  };
  visit(text, {
    onObjectBegin: (_offset, _length, line, _column, getPath) => begin(new Map(), line, getPath),
    onArrayBegin: (_offset, _length, line, _column, getPath) => begin(null, line, getPath),
    onObjectProperty: (name) => void (field = name),
    onLiteralValue: (value, _offset, _length, line, _column, getPath) =>
      handleValue(value, line, getPath),
    onObjectEnd: () => void open.pop(),
    onArrayEnd: () => void open.pop(),
  });
}

/** Returns the bytes of the field `field`, or of its counterpart in base64. */
function readBytes(item: JsonObject, field: "key" | "value", describe: () => string): Buffer {
  const binaryField = `${field}Base64`;
  const isBinary = binaryField in item;
  if (isBinary && field in item)
    throw new KeyListError(
      `${describe()} has both "${field}" and "${binaryField}"`,
      "Remove one of them.",
    );
  const text = item[isBinary ? binaryField : field] ?? null;
  if (text === null)
    throw new KeyListError(
      `${describe()} has no ${field}`,
      field === "key" ? LIST_FORM : 'An empty value is "". A list from --keys-only has no values.',
    );
  if (typeof text !== "string")
    throw new KeyListError(
      `the ${field} of ${describe()} is not a string`,
      `The store holds text or bytes. Put quotes around a number, as in "8080", and escape the quotes of nested JSON.`,
    );
  // `Buffer` skips or replaces what it cannot convert, so only the way back shows a mistake.
  const encoding = isBinary ? "base64" : "utf8";
  const bytes = Buffer.from(text, encoding);
  if (isBinary ? bytes.toString(encoding) === text : text.isWellFormed()) return bytes;
  throw new KeyListError(
    `the ${field} of ${describe()} is not valid ${isBinary ? "base64" : "Unicode"}`,
    `Text belongs into "${field}", and other bytes into "${binaryField}", in one line and with padding.`,
  );
}

function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function formatKey(key: Uint8Array): string {
  return `"${truncateToWidth(formatBytes(key.subarray(0, 4 * MAX_SHOWN_KEY_COLUMNS)), MAX_SHOWN_KEY_COLUMNS)}"`;
}

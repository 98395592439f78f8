/**
 * Checks the items of a list for `raft kv import`, and decodes their keys and values. People edit
 * such a file, so each error names the item. Performs no I/O.
 */

import { quoted } from "../../../base/text.ts";
import { LOCKS_PREFIX } from "../../../client/lock/keys.ts";
import type { KeyString } from "../../../formats/kv/keys.ts";
import { SNAPSHOTS_PREFIX } from "../../../formats/snapshot-head.ts";
import { formatKey, KeyListError, LIST_FORM } from "./list-errors.ts";
import {
  has,
  isObject,
  type JsonObject,
  type ListFormat,
  type Omissions,
  parseListJson,
} from "./list-json.ts";

/** The size of the largest list, in bytes. The command holds all of it in memory to check it. */
export const MAX_LIST_BYTES = 100_000_000;

/**
 * A value as a string with one character per byte, like a {@link KeyString}. ASCII text already has
 * that form, and a short string needs far less memory than a byte array.
 */
export type ValueString = string;

/** The reason why an import leaves a key out. */
export type SkipReason =
  /** The key has a lease, without which it would never expire. */
  | "leased"
  /** The key is below `locks/`. Even if the list omits its lease, it would hold a lock forever. */
  | "locks"
  /** The key is below `snapshots/`, and describes the log of the cluster that it came from. */
  | "snapshots";

/** The checked contents of a list. */
export interface CheckedList {
  /** The program whose format the list has. */
  readonly format: ListFormat;
  /** The keys to write and their values, in the order of the list. */
  readonly values: ReadonlyMap<KeyString, ValueString>;
  /** The numbers of keys that are left out. */
  readonly skipped: Readonly<Record<SkipReason, number>>;
  /** The number of keys in `values` with nonzero flags of Consul, which the store cannot hold. */
  readonly droppedFlags: number;
  readonly omissions: Omissions;
  /** The prefix that the list states in its field "prefix", or null. Only `--sync` uses it. */
  readonly prefix: string | null;
}

/** One checked item of a list. */
interface Item {
  readonly key: KeyString;
  readonly value: ValueString;
  readonly isLeased: boolean;
  readonly hasNonzeroFlags: boolean;
}

/** How the items of one format are written. */
interface ItemRules {
  /** All fields that an item may have. */
  readonly fields: readonly string[];
  /** Those among "key" and "value" that hold base64 instead of text. */
  readonly base64Fields: readonly string[];
  /** True if an item without a value stands for an empty value. */
  readonly omitsEmptyValues: boolean;
}

const ITEM_RULES: Readonly<Record<ListFormat, ItemRules>> = {
  raft: {
    fields: [
      ...["key", "keyBase64", "value", "valueBase64"],
      ...["revision", "createRevision", "version", "lease"],
    ],
    base64Fields: [],
    omitsEmptyValues: false,
  },
  consul: { fields: ["key", "flags", "value"], base64Fields: ["value"], omitsEmptyValues: true },
  etcd: {
    fields: ["key", "value", "create_revision", "mod_revision", "version", "lease"],
    base64Fields: ["key", "value"],
    omitsEmptyValues: true,
  },
};

/**
 * Parses and checks a whole list.
 *
 * @throws {KeyListError} At the first mistake.
 */
export function parseKeyList(text: string): CheckedList {
  const { format, items, omissions, prefix } = parseListJson(text);
  const values = new Map<KeyString, ValueString>();
  const skipped = { leased: 0, locks: 0, snapshots: 0 };
  let droppedFlags = 0;
  for (const [position, item] of items.entries()) {
    const name = `item ${position + 1}`;
    const { key, value, isLeased, hasNonzeroFlags } = readItem(item, format, name);
    const reason = skipReasonOf(key, isLeased);
    const earlier = values.get(key);
    if (reason !== null) skipped[reason]++;
    else if (earlier === undefined) {
      values.set(key, value);
      if (hasNonzeroFlags) droppedFlags++;
    } else if (earlier !== value)
      throw new KeyListError(
        `${name} (${formatKey(key)}) repeats an earlier key with another value`,
        "Remove one of the two items.",
      );
  }
  return { format, values, skipped, droppedFlags, omissions, prefix };
}

/** Returns the reason why an import leaves a key out, or null if it writes the key. */
export function skipReasonOf(key: KeyString, isLeased: boolean): SkipReason | null {
  if (key.startsWith(SNAPSHOTS_PREFIX)) return "snapshots";
  if (isLeased) return "leased";
  return key.startsWith(LOCKS_PREFIX) ? "locks" : null;
}

function readItem(item: unknown, format: ListFormat, name: string): Item {
  if (!isObject(item)) throw new KeyListError(`${name} is not an object`, LIST_FORM);
  const rules = ITEM_RULES[format];
  const key = readBytes(item, "key", rules, () => name);
  if (key === null) throw new KeyListError(`${name} has no key`, LIST_FORM);
  if (key === "") throw new KeyListError(`the key of ${name} is empty`, LIST_FORM);
  const describe = (): string => `${name} (${formatKey(key)})`;
  if (format === "consul" && typeof item["flags"] !== "number")
    throw new KeyListError(
      `the list has Consul's field "flags", but ${describe()} has no number there, so its value could be text or base64`,
      "Import Consul's export unchanged, and any other keys from a list of their own.",
    );
  for (const field in item)
    if (!rules.fields.includes(field) && has(item, field))
      throw new KeyListError(`${describe()} has the unknown field ${quoted(field)}`, LIST_FORM);
  const value = readBytes(item, "value", rules, describe);
  if (value === null && !rules.omitsEmptyValues)
    throw new KeyListError(
      `${describe()} has no value`,
      'An empty value is "". A list from --keys-only has no values.',
    );
  const hasNonzeroFlags = (item["flags"] ?? 0) !== 0;
  return { key, value: value ?? "", isLeased: hasLease(item, describe), hasNonzeroFlags };
}

/** Reports whether an item names a lease. As in etcd, the ID 0 stands for none. */
function hasLease(item: JsonObject, describe: () => string): boolean {
  const id = item["lease"] ?? 0;
  // `JSON.parse` rounds an ID of 64 bits, but never to 0.
  if (typeof id === "number" || (typeof id === "string" && id !== "")) return Number(id) !== 0;
  throw new KeyListError(
    `the lease of ${describe()} is not an ID`,
    'For a key without a lease, remove the field "lease".',
  );
}

/**
 * Returns the bytes of `field` or of its counterpart in base64, with one character per byte.
 * Returns null if the item has neither.
 */
function readBytes(
  item: JsonObject,
  field: "key" | "value",
  { base64Fields }: ItemRules,
  describe: () => string,
): string | null {
  const binaryField = field === "key" ? "keyBase64" : "valueBase64";
  const isBinary = has(item, binaryField);
  if (isBinary && has(item, field))
    throw new KeyListError(
      `${describe()} has both "${field}" and "${binaryField}"`,
      "Remove one of them.",
    );
  const text = item[isBinary ? binaryField : field] ?? null;
  if (text === null) return null;
  const isForeignBase64 = base64Fields.includes(field);
  if (typeof text !== "string")
    throw new KeyListError(
      `the ${field} of ${describe()} is not a string`,
      isForeignBase64
        ? LIST_FORM
        : `The store holds text or bytes. Put quotes around a number, as in "8080", and escape the quotes of nested JSON.`,
    );
  const isBase64 = isBinary || isForeignBase64;
  const bytes = isBase64 ? decodeBase64(text) : encodeText(text);
  if (bytes !== null) return bytes;
  throw new KeyListError(
    `the ${field} of ${describe()} is not valid ${isBase64 ? "base64" : "Unicode"}`,
    isForeignBase64
      ? LIST_FORM
      : `Put text in "${field}". Put binary data in "${binaryField}", as padded base64 on one line.`,
  );
}

/** Returns the bytes that `text` encodes, or null if it is not base64 in one line with padding. */
function decodeBase64(text: string): string | null {
  const bytes = Buffer.from(text, "base64");
  // `Buffer` skips what it cannot convert, so only the way back shows a mistake.
  return bytes.toString("base64") === text ? bytes.toString("latin1") : null;
}

/** Returns the UTF-8 of `text`, or null if it has a lone surrogate. ASCII needs no copy. */
function encodeText(text: string): string | null {
  if (!text.isWellFormed()) return null;
  return Buffer.byteLength(text) === text.length ? text : Buffer.from(text).toString("latin1");
}

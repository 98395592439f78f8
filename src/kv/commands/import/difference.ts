/** Compares the keys of a prefix with a list, for `raft kv import --sync`. Performs no I/O. */

import { printableJson, quoted } from "../../../base/text.ts";
import type { KvPage } from "../../../client/kv/types.ts";
import { truncateToWidth } from "../../../diagnostics/terminal-width.ts";
import { type KeyString, toKeyString } from "../../../formats/kv/keys.ts";
import { isExported, lacksSeparator } from "../export-keys.ts";
import type { CheckedList, ValueString } from "./list-items.ts";
import { formatKey, KeyListError, MAX_SHOWN_COLUMNS } from "./list-errors.ts";
import type { Write } from "./list-transactions.ts";

/** A write that brings one key in line with the list, unless that key changes in the meantime. */
export interface Change extends Required<Write> {
  readonly type: "create" | "update" | "delete";
  /** The value in the store, or null if the key does not exist. */
  readonly previous: ValueString | null;
}

/**
 * Checks that a list can stand for a whole prefix.
 *
 * @throws {KeyListError} If the list may lack keys, if it has a key outside the prefix, or if the
 *   prefix lacks a separator and the list does not state that prefix.
 */
export function checkListForPrefix(list: CheckedList, prefix: string): void {
  const { isCut, isPartial, unreadField } = list.omissions;
  if (isCut)
    throw new KeyListError(
      "the list is only one page, so --sync would delete the keys that a limit has cut off",
      "Create the list again, without a limit.",
    );
  if (isPartial)
    throw new KeyListError(
      "the list was made with a start or an end, so --sync would delete the keys outside that range",
      "Create the list again, from the whole prefix.",
    );
  if (unreadField !== null)
    throw new KeyListError(
      `the unknown field ${quoted(truncateToWidth(unreadField, MAX_SHOWN_COLUMNS))} holds a list or an object, and --sync would delete any keys that are only there`,
      "Move its items to the list of keys, or remove the field. A comment must be a string.",
    );
  // Refuse this even if the prefix has no neighbor yet. A script then has to write "prod/$APP/",
  // which no key of the list starts with if the variable is unset.
  if (lacksSeparator(prefix) && list.prefix !== prefix)
    throw new KeyListError(
      `the prefix ${quoted(prefix)} does not end with a separator, so --sync would also delete keys such as ${quoted(`${prefix}2/a`)}`,
      `End the prefix with its separator, as in ${quoted(`${prefix}/`)}.\nOnly if such keys belong to this list too, give it the field "prefix": ${printableJson(prefix)}.`,
    );
  const start = toKeyString(Buffer.from(prefix));
  const outside = list.values.keys().find((key) => !key.startsWith(start));
  if (outside !== undefined)
    throw new KeyListError(
      `the key ${formatKey(outside)} does not start with the prefix ${formatKey(start)}`,
      "Correct the key, or the prefix after --sync.",
    );
}

/**
 * Checks that no change deletes a key outside the prefix that the list states. That prefix does not
 * count if a key of the list is outside it, as after a program has renamed or added keys.
 *
 * @param prefix - The prefix after `--sync`.
 * @throws {KeyListError} If `prefix` selects such a key, for example because a variable is unset.
 */
export function checkDeletions(
  list: CheckedList,
  prefix: string,
  changes: readonly Change[],
): void {
  if (list.prefix === null) return;
  const stated = toKeyString(Buffer.from(list.prefix));
  if (!list.values.keys().every((key) => key.startsWith(stated))) return;
  const outside = changes.find(({ key }) => !key.startsWith(stated));
  if (outside !== undefined)
    throw new KeyListError(
      `the list is for the prefix ${formatKey(stated)}, but --sync ${quoted(prefix)} would delete ${formatKey(outside.key)}`,
      `If the prefix comes from a variable, check that the variable is set.\nOnly if the list stands for all of ${quoted(prefix)}, change its field "prefix" to that.`,
    );
}

/**
 * Returns the changes that make the keys in `pages` equal to `values`, sorted by key. Keys that an
 * export leaves out are not deleted.
 *
 * @throws {KeyListError} If a key of `values` has a lease in the store.
 */
export async function findChanges(
  values: CheckedList["values"],
  pages: AsyncIterable<KvPage>,
): Promise<Change[]> {
  const changes: Change[] = [];
  const missing = new Map<KeyString, ValueString>(values);
  for await (const { entries } of pages)
    for (const entry of entries) {
      const key = toKeyString(entry.keyBytes);
      const value = values.get(key) ?? null;
      missing.delete(key);
      if (value !== null && entry.lease !== null)
        throw new KeyListError(
          `the key ${formatKey(key)} has a lease in the store, so it belongs to a running program`,
          "Remove the key from the list, or delete it from the store first.",
          "KEY_LEASED",
        );
      const previous = Buffer.from(entry.valueBytes).toString("latin1");
      if (previous === value || !isExported(entry)) continue;
      const type = value === null ? "delete" : "update";
      changes.push({ type, key, value, previous, ifRevision: entry.revision });
    }
  for (const [key, value] of missing)
    changes.push({ type: "create", key, value, previous: null, ifRevision: 0 });
  return changes.sort((a, b) => (a.key < b.key ? -1 : 1));
}

/** Reports whether two results of {@link findChanges} for one list are the same. */
export function isSameDifference(a: readonly Change[], b: readonly Change[]): boolean {
  return (
    a.length === b.length &&
    a.every(({ key, ifRevision }, i) => key === b[i]!.key && ifRevision === b[i]!.ifRevision)
  );
}

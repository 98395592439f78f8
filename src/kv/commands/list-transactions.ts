/**
 * Divides the keys of a list into transactions. It makes the bytes of only one transaction at a
 * time, because millions of byte arrays would take gigabytes. Performs no I/O.
 */

import { toTxn } from "../../client/kv/conversions.ts";
import { fence } from "../../client/kv/fencing.ts";
import type { HeldLock } from "../../client/lock/keys.ts";
import { formatSize } from "../../diagnostics/format.ts";
import { encodeCommand } from "../../formats/kv/commands.ts";
import type { KeyString } from "../../formats/kv/keys.ts";
import { MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS } from "../../formats/kv/limits.ts";
import type { ValueString } from "./key-list.ts";
import { formatKey, KeyListError } from "./list-errors.ts";

/** One key to write, as an operation of a transaction. */
export interface Put {
  readonly put: Buffer;
  readonly value: Buffer;
}

/** The transactions of an import. */
export interface Transactions {
  readonly count: number;
  /** The operations of each transaction that has not been taken yet. */
  readonly remaining: Iterator<Put[], void>;
}

type Pair = readonly [KeyString, ValueString];

/**
 * Divides keys into transactions that the store accepts, or into one if all of them fit into it.
 *
 * @param lock - The lock under which each transaction will run, which adds to its size.
 * @throws {KeyListError} If a single key and its value exceed the limit of a request. Taking the
 *   transactions never throws, so an import finds this mistake before its first write.
 */
export function toTransactions(
  values: ReadonlyMap<KeyString, ValueString>,
  lock: HeldLock | undefined,
): Transactions {
  let count = 0;
  for (const _ of group(values, lock)) count++;
  return { count, remaining: group(values, lock).map((pairs) => pairs.map(toPut)) };
}

/** Yields the keys and values of each transaction. */
function* group(all: Iterable<Pair>, lock: HeldLock | undefined): Generator<Pair[], void> {
  let pairs: Pair[] = [];
  for (const pair of all) {
    if (pairs.push(pair) < MAX_TXN_OPERATIONS) continue;
    yield* divide(pairs, lock);
    pairs = [];
  }
  if (pairs.length > 0) yield* divide(pairs, lock);
}

/** Halves a transaction until each part fits into a request. */
function divide(pairs: Pair[], lock: HeldLock | undefined): Pair[][] {
  const bytes = pairs.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  // The encoding adds far less than the size of a request, so small transactions need no trial.
  if (bytes <= MAX_REQUEST_BYTES / 2 || (bytes <= MAX_REQUEST_BYTES && fits(pairs, lock)))
    return [pairs];
  if (pairs.length === 1)
    throw new KeyListError(
      `the key ${formatKey(pairs[0]![0])} and its value have ${formatSize(bytes)}, but a request is limited to ${MAX_REQUEST_BYTES} bytes, including a few bytes of encoding`,
      "Split the value among several keys.",
      "TOO_LARGE",
    );
  const half = Math.ceil(pairs.length / 2);
  return [pairs.slice(0, half), pairs.slice(half)].flatMap((part) => divide(part, lock));
}

function fits(pairs: readonly Pair[], lock: HeldLock | undefined): boolean {
  const request = fence(toTxn({ success: pairs.map(toPut) }), lock);
  return encodeCommand({ type: "txn", request }).length <= MAX_REQUEST_BYTES;
}

function toPut([key, value]: Pair): Put {
  return { put: Buffer.from(key, "latin1"), value: Buffer.from(value, "latin1") };
}

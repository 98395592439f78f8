/**
 * Divides the keys of a list into transactions. It makes the bytes of only one transaction at a
 * time, because millions of byte arrays would take gigabytes. Performs no I/O.
 */

import { toTxn } from "../../../client/kv/conversions.ts";
import { fence } from "../../../client/kv/fencing.ts";
import type { KvTransaction } from "../../../client/kv/types.ts";
import type { HeldLock } from "../../../client/lock/keys.ts";
import { formatSize } from "../../../diagnostics/format.ts";
import { encodeCommand } from "../../../formats/kv/commands.ts";
import type { KeyString } from "../../../formats/kv/keys.ts";
import { MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS } from "../../../formats/kv/limits.ts";
import type { ValueString } from "./list-items.ts";
import { formatKey, KeyListError } from "./list-errors.ts";

/** One key to put or delete. */
export interface Write {
  readonly key: KeyString;
  /** The new value, or null to delete the key. */
  readonly value: ValueString | null;
  /** The revision that the key must still have, or 0 if it must be absent. Omit it for any. */
  readonly ifRevision?: number;
}

/** A transaction that either makes all of its writes or does nothing. */
export type WriteTransaction = Required<Pick<KvTransaction, "conditions" | "success">>;

/** The transactions of an import. */
export interface Transactions {
  readonly count: number;
  /** The number of writes in all transactions. */
  readonly writeCount: number;
  /** The transactions that have not been taken yet. */
  readonly remaining: Iterator<WriteTransaction, void>;
}

/**
 * Divides writes into transactions that the store accepts, or into one if all of them fit into it.
 *
 * @param listWrites - Returns the writes. It is called twice, so that they need not be in memory.
 * @param lock - The lock under which each transaction will run, which adds to its size.
 * @throws {KeyListError} If a single key and its value exceed the limit of a request. Taking the
 *   transactions never throws, so an import finds this mistake before its first write.
 */
export function toTransactions(
  listWrites: () => Iterable<Write>,
  lock: HeldLock | undefined,
): Transactions {
  let count = 0;
  let writeCount = 0;
  for (const writes of group(listWrites(), lock)) {
    count++;
    writeCount += writes.length;
  }
  return { count, writeCount, remaining: group(listWrites(), lock).map(toTransaction) };
}

/** Yields the writes of each transaction. */
function* group(all: Iterable<Write>, lock: HeldLock | undefined): Generator<Write[], void> {
  let writes: Write[] = [];
  for (const write of all) {
    // A lock nests a conditional transaction in another one, which counts as one operation.
    const isNested = lock !== undefined && write.ifRevision !== undefined;
    if (writes.push(write) < MAX_TXN_OPERATIONS - (isNested ? 1 : 0)) continue;
    yield* divide(writes, lock);
    writes = [];
  }
  if (writes.length > 0) yield* divide(writes, lock);
}

/** Halves a transaction until each part fits into a request. */
function divide(writes: Write[], lock: HeldLock | undefined): Write[][] {
  const bytes = writes.reduce((sum, write) => sum + sizeOf(write), 0);
  // The encoding adds far less than the size of a request, so small transactions need no trial.
  if (bytes <= MAX_REQUEST_BYTES / 2 || (bytes <= MAX_REQUEST_BYTES && fits(writes, lock)))
    return [writes];
  if (writes.length === 1)
    throw new KeyListError(
      `the key ${formatKey(writes[0]!.key)} and its value have ${formatSize(bytes)}, but a request is limited to ${MAX_REQUEST_BYTES} bytes, including a few bytes of encoding`,
      "Split the value among several keys.",
      "TOO_LARGE",
    );
  const half = Math.ceil(writes.length / 2);
  return [writes.slice(0, half), writes.slice(half)].flatMap((part) => divide(part, lock));
}

/** Returns the bytes of keys and values that a write needs. A condition repeats the key. */
function sizeOf({ key, value, ifRevision }: Write): number {
  return key.length * (ifRevision === undefined ? 1 : 2) + (value?.length ?? 0);
}

function fits(writes: readonly Write[], lock: HeldLock | undefined): boolean {
  const request = fence(toTxn(toTransaction(writes)), lock);
  return encodeCommand({ type: "txn", request }).length <= MAX_REQUEST_BYTES;
}

function toTransaction(writes: readonly Write[]): WriteTransaction {
  const toBytes = (text: string): Buffer => Buffer.from(text, "latin1");
  return {
    conditions: writes.flatMap(({ key, ifRevision }) =>
      ifRevision === undefined ? [] : { key: toBytes(key), revision: ifRevision },
    ),
    success: writes.map(({ key, value }) =>
      value === null
        ? { delete: { key: toBytes(key) } }
        : { put: toBytes(key), value: toBytes(value) },
    ),
  };
}

/**
 * Decides which operations of a transaction run, and whether they can succeed, without changing the
 * store. All conditions, including nested ones, see the store as it was before the transaction.
 */

import { compareBytesNatively } from "../../formats/bytes.ts";
import type { EtcdErrorName } from "../../formats/kv/errors.ts";
import {
  type Compare,
  COMPARE_RESULT,
  COMPARE_TARGET,
  type KeyValue,
  type RequestOp,
  type TxnRequest,
} from "../../formats/kv/messages.ts";
import { type KeySpace, MISSING_KEY, sizeOf } from "./key-space.ts";
import {
  fromKeyString,
  type KeyString,
  rangeContains,
  toKeyString,
} from "../../formats/kv/keys.ts";
import type { LeaseRegistry } from "./lease-registry.ts";
import { conditionCost } from "./txn-cost.ts";

/** The outcome of the conditions of a transaction. */
export interface TxnPlan {
  /** The transaction and the nested transactions that run, if their conditions hold. */
  readonly succeeded: ReadonlySet<TxnRequest>;
  /** The ranges, puts and deletions that run, in order. */
  readonly operations: readonly RequestOp[];
  /** An upper bound on the work of the conditions that were evaluated, as a number of keys. */
  readonly cost: number;
}

/** Evaluates the conditions of a transaction, and of the nested transactions that they select. */
export function planTxn(keys: KeySpace, request: TxnRequest): TxnPlan {
  const succeeded = new Set<TxnRequest>();
  const operations: RequestOp[] = [];
  let cost = 0;
  const holds = (compare: Compare): boolean => {
    cost += conditionCost(keys, compare);
    return holdsForRange(keys, compare);
  };
  const visit = (txn: TxnRequest): void => {
    if (txn.compare.every(holds)) succeeded.add(txn);
    for (const operation of succeeded.has(txn) ? txn.success : txn.failure) {
      if (operation.requestTxn) visit(operation.requestTxn);
      else operations.push(operation);
    }
  };
  visit(request);
  return { succeeded, operations, cost };
}

/** Returns the error of the first put that would fail, or else of the first such range, or null. */
export function checkOperations(
  keys: KeySpace,
  leases: LeaseRegistry,
  operations: readonly RequestOp[],
): EtcdErrorName | null {
  for (const { requestPut: put } of operations) {
    if (!put) continue;
    if ((put.ignoreValue || put.ignoreLease) && keys.get(put.key) === null) return "keyNotFound";
    if (put.lease !== 0n && leases.get(put.lease) === null) return "leaseNotFound";
  }
  for (const { requestRange: range } of operations) {
    if (!range || range.revision === 0) continue;
    if (range.revision > keys.revision) return "futureRevision";
    // As in etcd, this includes negative revisions, which are valid outside a transaction.
    if (range.revision < keys.compactRevision) return "compacted";
  }
  return updatesDeletedKey(operations) ? "keyNotFound" : null;
}

/** Returns true if the operations would increase the size of the current data by over `bytes`. */
export function growsByMoreThan(
  keys: KeySpace,
  operations: readonly RequestOp[],
  bytes: number,
): boolean {
  // Unless the store is nearly full, the sizes of the puts alone decide.
  let putBytes = 0;
  for (const { requestPut } of operations) if (requestPut) putBytes += sizeOf(requestPut);
  if (putBytes <= bytes) return false;

  const written = new Map<KeyString, Pick<KeyValue, "key" | "value"> | null>();
  let freedBytes = 0;
  for (const { requestPut: put, requestDeleteRange: deletion } of operations) {
    if (put && !put.ignoreValue) written.set(toKeyString(put.key), put);
    if (!deletion) continue;
    for (const [name, kv] of written)
      if (kv !== null && rangeContains(deletion, kv.key)) written.set(name, null);
    for (const kv of keys.scan(deletion)) {
      const name = toKeyString(kv.key);
      if (!written.has(name)) freedBytes += sizeOf(kv);
      // Stop once the puts are sure to fit, so that the map stays small for any deletion.
      if (putBytes - freedBytes <= bytes) return false;
      written.set(name, null);
    }
  }
  let growth = 0;
  for (const [name, after] of written) {
    const before = keys.get(fromKeyString(name));
    growth += (after === null ? 0 : sizeOf(after)) - (before === null ? 0 : sizeOf(before));
  }
  return growth > bytes;
}

/**
 * Returns true if a put needs the previous version of a key that an earlier operation deletes.
 * Validation accepts such a transaction if the deletion has no upper bound.
 */
function updatesDeletedKey(operations: readonly RequestOp[]): boolean {
  const deletions = [];
  for (const { requestPut: put, requestDeleteRange: deletion } of operations) {
    if (deletion) deletions.push(deletion);
    if (!put || !(put.ignoreValue || put.ignoreLease)) continue;
    if (deletions.some((range) => rangeContains(range, put.key))) return true;
  }
  return false;
}

function holdsForRange(keys: KeySpace, compare: Compare): boolean {
  let isEmpty = true;
  for (const kv of keys.scan(compare)) {
    if (!holdsForKey(compare, kv)) return false;
    isEmpty = false;
  }
  // A missing key has no value, not even an empty one, so every condition on its value fails.
  return !isEmpty || (compare.target !== COMPARE_TARGET.value && holdsForKey(compare, MISSING_KEY));
}

function holdsForKey(compare: Compare, kv: KeyValue): boolean {
  const order = compareTarget(compare, kv);
  switch (compare.result) {
    case COMPARE_RESULT.equal:
      return order === 0;
    case COMPARE_RESULT.notEqual:
      return order !== 0;
    case COMPARE_RESULT.greater:
      return order > 0;
    case COMPARE_RESULT.less:
      return order < 0;
    default:
      // etcd accepts an unknown operator, and treats it as true.
      return true;
  }
}

function compareTarget(compare: Compare, kv: KeyValue): number {
  switch (compare.target) {
    case COMPARE_TARGET.version:
      return kv.version - compare.version;
    case COMPARE_TARGET.create:
      return kv.createRevision - compare.createRevision;
    case COMPARE_TARGET.mod:
      return kv.modRevision - compare.modRevision;
    case COMPARE_TARGET.value:
      return compareBytesNatively(kv.value, compare.value);
    case COMPARE_TARGET.lease:
      return Number(kv.lease - compare.lease);
    default:
      // etcd accepts an unknown target, and treats it as equal.
      return 0;
  }
}

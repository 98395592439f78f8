/**
 * Makes the checks that do not depend on the state of the store. The server calls them before it
 * reads or proposes. If a request has several defects, they report the same one as etcd 3.5.
 */

import type { EtcdErrorName } from "./errors.ts";
import {
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  SORT_TARGET,
  type TxnRequest,
} from "./messages.ts";
import { isUnbounded, type KeyInterval, type KeyString, toInterval, toKeyString } from "./keys.ts";
import { MAX_TXN_OPERATIONS } from "./limits.ts";

const SORT_TARGETS: readonly number[] = Object.values(SORT_TARGET);

/** Returns the error for an invalid Range request, or null if it is valid. */
export function validateRange(request: RangeRequest): EtcdErrorName | null {
  if (request.key.length === 0) return "emptyKey";
  // etcd 3.5 ignores an unknown sort order. An unknown target crashes it, and 3.6 rejects that.
  return SORT_TARGETS.includes(request.sortTarget) ? null : "invalidSortOption";
}

/** Returns the error for an invalid Put request, or null if it is valid. */
export function validatePut(request: PutRequest): EtcdErrorName | null {
  if (request.key.length === 0) return "emptyKey";
  if (request.ignoreValue && request.value.length > 0) return "valueProvided";
  return request.ignoreLease && request.lease !== 0n ? "leaseProvided" : null;
}

/** Returns the error for an invalid DeleteRange request, or null if it is valid. */
export function validateDeleteRange(request: DeleteRangeRequest): EtcdErrorName | null {
  return request.key.length === 0 ? "emptyKey" : null;
}

/** Returns the error for an invalid Txn request, or null if it is valid. */
export function validateTxn(request: TxnRequest): EtcdErrorName | null {
  const error = validateTxnParts(request, { remaining: MAX_TXN_OPERATIONS });
  if (error !== null) return error;
  return collectWrites(request.success) && collectWrites(request.failure) ? null : "duplicateKey";
}

/** Returns true if no branch of a transaction, at any depth, has a put or a deletion. */
export function isReadOnlyTxn({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].every(({ requestRange, requestTxn }) =>
    requestTxn ? isReadOnlyTxn(requestTxn) : Boolean(requestRange),
  );
}

/**
 * Returns true if a transaction has only serializable ranges, and so may read a stale store. Unlike
 * in etcd, it needs at least one, because conditions alone do not ask for a stale read.
 */
export function isSerializableTxn({ success, failure }: TxnRequest): boolean {
  const operations = [...success, ...failure];
  return operations.length > 0 && operations.every((each) => each.requestRange?.serializable);
}

/** The number of operations that a transaction and all of its nested ones may still use. */
interface OperationBudget {
  remaining: number;
}

function validateTxnParts(request: TxnRequest, budget: OperationBudget): EtcdErrorName | null {
  const { compare, success, failure } = request;
  budget.remaining -= Math.max(compare.length, success.length, failure.length);
  if (budget.remaining < 0) return "tooManyOperations";
  if (compare.some(({ key }) => key.length === 0)) return "emptyKey";
  for (const operation of [...success, ...failure]) {
    const error = validateOperation(operation, budget);
    if (error !== null) return error;
  }
  return null;
}

function validateOperation(operation: RequestOp, budget: OperationBudget): EtcdErrorName | null {
  if (operation.requestRange) return validateRange(operation.requestRange);
  if (operation.requestPut) return validatePut(operation.requestPut);
  if (operation.requestDeleteRange) return validateDeleteRange(operation.requestDeleteRange);
  if (operation.requestTxn) return validateTxnParts(operation.requestTxn, budget);
  // This is etcd's error for an empty operation.
  return "keyNotFound";
}

/** The keys that a list of operations may write, in any of its nested branches. */
interface Writes {
  readonly puts: Set<KeyString>;
  readonly deletions: KeyInterval[];
}

/**
 * Returns the writes of a branch, or null if it may put a key twice, or both put and delete it.
 *
 * Like etcd, this accepts two kinds of overlap: a deletion that has no upper bound, and a deletion
 * in a nested transaction that follows the nested transaction with the put.
 */
function collectWrites(operations: readonly RequestOp[]): Writes | null {
  const writes: Writes = { puts: new Set(), deletions: [] };
  for (const { requestDeleteRange: deletion } of operations)
    if (deletion && !isUnbounded(deletion.rangeEnd)) writes.deletions.push(toInterval(deletion));
  for (const { requestTxn } of operations) {
    if (!requestTxn) continue;
    const success = collectWrites(requestTxn.success);
    const failure = collectWrites(requestTxn.failure);
    if (success === null || failure === null) return null;
    // Only one of the two branches runs, so they may put the same key.
    if (!addPuts(writes, new Set([...success.puts, ...failure.puts]))) return null;
    for (const deletion of [...success.deletions, ...failure.deletions])
      writes.deletions.push(deletion);
  }
  const keys = operations.flatMap(({ requestPut: put }) => (put ? [toKeyString(put.key)] : []));
  return addPuts(writes, keys) ? writes : null;
}

/** Adds puts to `writes`. Returns false if one of them conflicts with another write. */
function addPuts({ puts, deletions }: Writes, keys: Iterable<KeyString>): boolean {
  for (const key of keys) {
    if (puts.has(key) || deletions.some(({ start, end }) => start <= key && key < end))
      return false;
    puts.add(key);
  }
  return true;
}

/**
 * Estimates the work of applying a command, from the command alone. The unit is the work of one
 * small put, which is a few microseconds. No result of a command depends on these estimates.
 */

import { isPlainPut, type StoreCommand, tryDecodeCommand } from "./commands.ts";
import { MAX_TXN_OPERATIONS } from "./limits.ts";
import type { Compare, KeyRange, PutRequest, RequestOp, TxnRequest } from "./messages.ts";

/** The number of keys that a condition examines in one unit of work. */
export const KEYS_PER_WORK = 10;
/** The number of bytes that are copied in one unit of work. */
export const BYTES_PER_WORK = 500;

/** The work of passing over the leaves of the index, as a range and a compaction do. */
const RANGE_WORK = 64;
/**
 * The work of a condition on a range, and of a put that keeps its value. Both depend on what the
 * store holds when they are applied. The figure covers copying a value of 1 MB. A condition can
 * take much longer, but the figure keeps the number of unapplied conditions small.
 */
const OPEN_ENDED_WORK = 2_000;

/** The most work of a *small* command or request, which never waits behind larger ones. */
export const MAX_SMALL_WORK = 16;
/** The work of the largest transaction on single keys. A command with more work is *costly*. */
export const MAX_ORDINARY_WORK = 3 * MAX_TXN_OPERATIONS;
/** The most work in a request of `client.kv` that has several commands. */
export const MAX_REQUEST_WORK = 33_000;
/** The unapplied work of one kind at which the leader, or a service, lets further commands wait. */
export const MAX_UNAPPLIED_WORK = 16_000;

/** Returns the work of a condition on a range, given the keys that a store has now. */
type ConditionPrice = (condition: Compare) => number;

/**
 * Returns the work of an encoded command, apart from copying its own bytes. Deleted keys count
 * nothing, because each of them has needed a put.
 *
 * @param price - Raises the estimate of conditions on ranges, if the caller has a store.
 */
export function workOf(payload: Uint8Array, price?: ConditionPrice): number {
  const command = isPlainPut(payload) ? null : tryDecodeCommand(payload);
  return command === null ? 1 : Math.max(1, commandWork(command, price));
}

function commandWork(command: StoreCommand, price?: ConditionPrice): number {
  if (command.type === "put") return putWork(command.request);
  if (command.type === "txn") return txnWork(command.request, price);
  if (command.type === "deleteRange") return rangeWork(command.request);
  return command.type === "compact" ? RANGE_WORK : 1;
}

function txnWork({ compare, success, failure }: TxnRequest, price?: ConditionPrice): number {
  let work = 0;
  for (const condition of compare) {
    const isRange = condition.rangeEnd.length > 0;
    work += isRange ? Math.max(OPEN_ENDED_WORK, price?.(condition) ?? 0) : 1;
  }
  for (const operation of success) work += operationWork(operation, price);
  for (const operation of failure) work += operationWork(operation, price);
  return work;
}

function operationWork(operation: RequestOp, price?: ConditionPrice): number {
  const { requestPut, requestTxn, requestRange, requestDeleteRange } = operation;
  if (requestPut) return putWork(requestPut);
  if (requestTxn) return 1 + txnWork(requestTxn, price);
  return rangeWork(requestRange ?? requestDeleteRange!);
}

function putWork({ ignoreValue }: PutRequest): number {
  return ignoreValue ? OPEN_ENDED_WORK : 1;
}

function rangeWork({ rangeEnd }: KeyRange): number {
  return rangeEnd.length > 0 ? RANGE_WORK : 1;
}

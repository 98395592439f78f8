/**
 * Makes a write depend on a lock, with an outer transaction that any etcd client could send too:
 *
 *     if no key of the lock was created at the token, then nothing, else the write
 *
 * A holder's key stays the oldest for as long as it exists, so its existence proves the lock. The
 * condition is negated because a comparison of a range must hold for all of its keys.
 */

import { EMPTY_COMPARE, EMPTY_RANGE } from "../../formats/kv/commands.ts";
import { COMPARE_RESULT, COMPARE_TARGET, type TxnRequest } from "../../formats/kv/messages.ts";
import type { StoreReply } from "../../formats/kv/queries.ts";
import { validateTxn } from "../../formats/kv/validation.ts";
import { type HeldLock, lockPrefix } from "../lock/keys.ts";
import { toPrefixRange } from "./conversions.ts";
import { lockLostError, transactionTooLargeError } from "./errors.ts";

/** Returns the transaction that runs `request` only while `lock` is held, or always without one. */
export function fence(request: TxnRequest, lock: HeldLock | undefined): TxnRequest {
  if (lock === undefined) return request;
  const range = toPrefixRange(lockPrefix(lock.name));
  const comparison = { target: COMPARE_TARGET.create, result: COMPARE_RESULT.notEqual };
  const isLost = { ...EMPTY_COMPARE, ...range, ...comparison, createRevision: lock.token };
  // The reply does not say which branch of the nested transaction ran. If both have the same
  // length, pad the failure branch, so that `unfence` can tell from the number of operations.
  const { compare, success, failure } = request;
  const padding = { requestRange: { ...EMPTY_RANGE, key: range.key, countOnly: true } };
  const padded = failure.length === success.length ? [...failure, padding] : failure;
  const write = compare.length === 0 ? success : [{ requestTxn: { ...request, failure: padded } }];
  const fenced = { compare: [isLost], success: [], failure: write };
  if (validateTxn(fenced) !== null) throw transactionTooLargeError();
  return fenced;
}

/**
 * Converts the reply to `fence(request, lock)` to the reply to `request`.
 *
 * @throws {RaftError} `LEASE_LOST` if the lock was not held.
 */
export function unfence(
  reply: StoreReply<"result">,
  { success, failure }: TxnRequest,
  lock: HeldLock | undefined,
): StoreReply<"result"> {
  if (lock === undefined) return reply;
  if (reply.succeeded) throw lockLostError(lock);
  const succeeded = reply.operations.length === success.length;
  const operations = succeeded ? reply.operations : reply.operations.slice(0, failure.length);
  return { ...reply, succeeded, operations };
}

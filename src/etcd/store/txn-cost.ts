/**
 * Bounds the time and memory of a transaction before it runs. Every replica evaluates a command,
 * also after a restart, so one that exhausted the memory would stop all servers permanently.
 */

import {
  type KeyRange,
  type RangeRequest,
  type RequestOp,
  SORT_ORDER,
  SORT_TARGET,
  type TxnRequest,
} from "../../protocol/kv/messages.ts";
import { type KeySpace, sizeOf } from "./key-space.ts";
import { OVERHEAD_BYTES } from "../../protocol/kv/limits.ts";
import { hasFilter } from "./range.ts";

/**
 * Returns true if the conditions, ranges and deletions in all branches of a transaction together
 * cover versions of more than `maxBytes`. Those that name a single key count nothing.
 */
export function readsMoreThan(keys: KeySpace, request: TxnRequest, maxBytes: number): boolean {
  const operations = operationsOf(request);
  const hasDeletion = operations.some(({ requestDeleteRange }) => requestDeleteRange);
  let bytes = 0;

  const addRange = (
    range: KeyRange,
    revision = keys.revision,
    limit = Infinity,
    isDescending = false,
  ): void => {
    if (range.rangeEnd.length === 0) return;
    let count = 0;
    for (const kv of keys.scan(range, revision, isDescending)) {
      if (bytes > maxBytes || count++ >= limit) return;
      bytes += sizeOf(kv);
    }
  };

  for (const { requestTxn, requestDeleteRange, requestRange: range } of operations) {
    if (requestTxn) for (const condition of requestTxn.compare) addRange(condition);
    if (requestDeleteRange) addRange(requestDeleteRange);
    if (range && range.rangeEnd.length > 0) {
      const isPast = range.revision > 0;
      // A range at an old revision also passes the keys that did not exist then.
      if (isPast) bytes += keys.countRetained(range) * OVERHEAD_BYTES;
      const revision = isPast ? range.revision : keys.revision;
      const isDescending = range.sortOrder === SORT_ORDER.descend;
      addRange(range, revision, maxKeysOf(range, hasDeletion), isDescending);
    }
    if (bytes > maxBytes) return true;
  }
  return false;
}

/** Returns a transaction as an operation, followed by the operations in all of its branches. */
function operationsOf(requestTxn: TxnRequest): RequestOp[] {
  const nested = [...requestTxn.success, ...requestTxn.failure].flatMap((operation) =>
    operation.requestTxn ? operationsOf(operation.requestTxn) : operation,
  );
  return [{ requestTxn }, ...nested];
}

/** Returns the number of keys, from the start of its scan, that a range can examine or return. */
function maxKeysOf(range: RangeRequest, hasDeletion: boolean): number {
  if (range.countOnly) return 0;
  // After a deletion, any of the keys may be among the first.
  const needsAllKeys = hasDeletion || hasFilter(range) || range.sortTarget !== SORT_TARGET.key;
  return range.limit > 0 && !needsAllKeys ? range.limit : Infinity;
}

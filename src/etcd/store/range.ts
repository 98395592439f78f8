/** Evaluates Range requests: filters, order, limit and count. */

import {
  type KeyValue,
  type RangeRequest,
  type RangeResponse,
  SORT_ORDER,
  SORT_TARGET,
} from "../../protocol/kv/messages.ts";
import type { KeySpace } from "./key-space.ts";
import { compareBytes, NO_BYTES } from "../../protocol/kv/keys.ts";

const SORT_ORDERS: readonly number[] = Object.values(SORT_ORDER);

/** The ascending order for each sort target other than the key. */
const COMPARATORS: Readonly<Record<number, (a: KeyValue, b: KeyValue) => number>> = {
  [SORT_TARGET.version]: (a, b) => a.version - b.version,
  [SORT_TARGET.create]: (a, b) => a.createRevision - b.createRevision,
  [SORT_TARGET.mod]: (a, b) => a.modRevision - b.modRevision,
  [SORT_TARGET.value]: (a, b) => compareBytes(a.value, b.value),
};

/**
 * Reads a range at a revision that the caller has checked. Keys that are equal in the sort target
 * are returned in ascending key order.
 */
export function readRange(keys: KeySpace, request: RangeRequest): Omit<RangeResponse, "header"> {
  const revision = request.revision > 0 ? request.revision : keys.revision;
  if (request.countOnly) return { kvs: [], more: false, count: keys.count(request, revision) };

  const limit = request.limit > 0 ? request.limit : Infinity;
  // As in etcd, an unknown sort order leaves the keys in ascending key order.
  const comparator = SORT_ORDERS.includes(request.sortOrder)
    ? COMPARATORS[request.sortTarget]
    : undefined;
  const isDescending = request.sortOrder === SORT_ORDER.descend;
  // Given a sort target but no order and no filter, etcd sorts only the first `limit + 1` keys.
  const needsAllKeys =
    comparator !== undefined && (request.sortOrder !== SORT_ORDER.none || hasFilter(request));

  let kvs: KeyValue[] = [];
  let count = 0;
  for (const kv of keys.scan(request, revision, isDescending && comparator === undefined)) {
    count++;
    if (passesFilters(request, kv)) kvs.push(kv);
    if (kvs.length > limit && !needsAllKeys) {
      count = keys.count(request, revision);
      break;
    }
  }
  if (comparator !== undefined) kvs.sort(isDescending ? (a, b) => comparator(b, a) : comparator);
  const more = kvs.length > limit;
  if (more) kvs.length = limit;
  if (request.keysOnly) kvs = kvs.map((kv) => ({ ...kv, value: NO_BYTES }));
  return { kvs, more, count };
}

/** Returns true if a range selects keys by their create or mod revision. */
export function hasFilter(request: RangeRequest): boolean {
  return (
    request.minModRevision !== 0 ||
    request.maxModRevision !== 0 ||
    request.minCreateRevision !== 0 ||
    request.maxCreateRevision !== 0
  );
}

function passesFilters(request: RangeRequest, kv: KeyValue): boolean {
  return (
    isWithin(kv.modRevision, request.minModRevision, request.maxModRevision) &&
    isWithin(kv.createRevision, request.minCreateRevision, request.maxCreateRevision)
  );
}

function isWithin(revision: number, min: number, max: number): boolean {
  return revision >= min && (max === 0 || revision <= max);
}

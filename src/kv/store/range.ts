/** Evaluates Range requests: filters, order, limit and count. */

import { runToCompletion, sortInSteps, type Steps } from "../../base/steps.ts";
import {
  type KeyRange,
  type KeyValue,
  type RangeRequest,
  type RangeResponse,
  SORT_ORDER,
  SORT_TARGET,
} from "../../formats/kv/messages.ts";
import type { KeySpace } from "./key-space.ts";
import { compareBytesNatively } from "../../formats/bytes.ts";
import {
  COMPARED_BYTES_PER_KEY,
  MAX_REQUEST_BYTES,
  MAX_TXN_OPERATIONS,
} from "../../formats/kv/limits.ts";
import type { StoredVersion } from "../../formats/kv/stored-version.ts";
import { unpinAll } from "./unpin.ts";

/** The number of keys that a Range request examines before it pauses for other requests. */
const STEP_KEYS = 2_048;
/**
 * The cost, as a number of keys, up to which the reads of a request or a command are evaluated at
 * once. A transaction can read as many single keys.
 */
export const SMALL_READ_KEYS = MAX_TXN_OPERATIONS;

/** The keys that a range returns. */
export type SelectedKeys = Pick<RangeResponse, "kvs" | "more">;

const SORT_ORDERS: readonly number[] = Object.values(SORT_ORDER);

/** The ascending order for each sort target other than the key. */
const COMPARATORS: Readonly<Record<number, (a: KeyValue, b: KeyValue) => number>> = {
  [SORT_TARGET.version]: (a, b) => a.version - b.version,
  [SORT_TARGET.create]: (a, b) => a.createRevision - b.createRevision,
  [SORT_TARGET.mod]: (a, b) => a.modRevision - b.modRevision,
  [SORT_TARGET.value]: (a, b) => compareBytesNatively(a.value, b.value),
};

/**
 * Reads a range at a revision that the caller has checked. Keys that are equal in the sort target
 * are returned in ascending key order.
 */
export function readRange(keys: KeySpace, request: RangeRequest): Omit<RangeResponse, "header"> {
  const revision = request.revision > 0 ? request.revision : keys.revision;
  if (request.countOnly) return { kvs: [], more: false, count: keys.count(request, revision) };
  // Most requests read one key, which needs no order, no limit and no steps.
  if (request.rangeEnd.length === 0 && !request.keysOnly && !hasFilter(request)) {
    const kv = keys.get(request.key, revision);
    return { kvs: kv === null ? [] : [kv], more: false, count: kv === null ? 0 : 1 };
  }
  const { kvs, more } = runToCompletion(selectKeys(keys, request, revision))!;
  return {
    kvs,
    more,
    count: more || hasFilter(request) ? keys.count(request, revision) : kvs.length,
  };
}

/** Estimates the cost of a range as a number of keys, without examining them. */
export function estimateKeys(keys: KeySpace, request: RangeRequest): number {
  if (request.rangeEnd.length === 0) return 1;
  const hasLimit =
    request.limit > 0 && request.sortTarget === SORT_TARGET.key && !hasFilter(request);
  const selected = request.countOnly ? 0 : hasLimit ? request.limit : Infinity;
  // A count at a past revision also examines the later writes.
  const examined = selected + (request.revision > 0 ? keys.revision - request.revision : 0);
  if (examined <= SMALL_READ_KEYS) return Math.max(0, examined);
  return scanCost(
    keys,
    Math.min(
      examined,
      keys.maxScanned(request, request.revision > 0 ? request.revision : keys.revision),
    ),
    sortedBytesOf(request),
    request.revision > 0,
  );
}

/**
 * Returns the cost, as a number of keys, of examining `count` keys and comparing up to
 * `comparedBytes` of each value.
 *
 * @param isPast - Whether the values may be those of an old revision.
 */
export function scanCost(
  keys: KeySpace,
  count: number,
  comparedBytes: number,
  isPast = false,
): number {
  const bytes = Math.min(
    count * comparedBytes,
    keys.currentBytes + (isPast ? keys.historyBytes : 0),
  );
  return count + Math.floor(bytes / COMPARED_BYTES_PER_KEY);
}

/** Returns the most bytes of each value that the order of a range can depend on. */
export function sortedBytesOf({ sortTarget, countOnly }: RangeRequest): number {
  return sortTarget === SORT_TARGET.value && !countOnly ? MAX_REQUEST_BYTES : 0;
}

/**
 * Selects and orders the keys of a range at a revision that is not in the future. Commands may run
 * between the steps. Returns null if the revision is compacted before all keys have been found.
 */
export function* selectKeys(
  keys: Pick<KeySpace, "scan" | "compactRevision">,
  request: RangeRequest,
  revision: number,
): Steps<SelectedKeys | null> {
  const limit = request.limit > 0 ? request.limit : Infinity;
  // As in etcd, an unknown sort order leaves the keys in ascending key order.
  const comparator = SORT_ORDERS.includes(request.sortOrder)
    ? COMPARATORS[request.sortTarget]
    : undefined;
  const isDescending = request.sortOrder === SORT_ORDER.descend;
  // Given a sort target but no order and no filter, etcd sorts only the first `limit + 1` keys.
  const needsAllKeys =
    comparator !== undefined && (request.sortOrder !== SORT_ORDER.none || hasFilter(request));
  const compare: typeof comparator =
    comparator && isDescending ? (a, b) => comparator(b, a) : comparator;
  // A lock's contender needs only the best key. Values can be too long to compare during the scan.
  const keepsOnlyBest =
    compare !== undefined && limit === 1 && request.sortTarget !== SORT_TARGET.value;

  let kvs: StoredVersion[] = [];
  let matched = 0;
  const isFiltered = hasFilter(request);
  const isReversed = isDescending && comparator === undefined;
  for (let rest: KeyRange | null = request; rest !== null;) {
    if (revision < keys.compactRevision) return null;
    // A command invalidates the iterator, so each step starts a new one.
    const scan: Iterable<StoredVersion> = keys.scan(rest, revision, isReversed);
    let examined = 0;
    rest = null;
    for (const kv of scan) {
      if (++examined > STEP_KEYS) {
        rest = remainderOf(request, kv.key, isReversed);
        break;
      }
      if (isFiltered && !passesFilters(request, kv)) continue;
      if (++matched === 1 || !keepsOnlyBest) kvs.push(kv);
      else if (compare(kv, kvs[0]!) < 0) kvs[0] = kv;
      if (matched > limit && !needsAllKeys) break;
    }
    if (rest !== null) yield;
  }
  if (compare !== undefined)
    kvs = yield* sortInSteps<StoredVersion>(kvs, compare, sortStepOf(request, kvs));
  const more = matched > limit;
  if (more) kvs.length = limit;
  if (request.keysOnly)
    for (const [position, kv] of kvs.entries()) {
      if (position % STEP_KEYS === 0) yield;
      kvs[position] = kv.withoutValue();
    }
  return { kvs: yield* unpinAll(kvs), more };
}

/** Returns the number of keys that one step can sort, which is lower if it compares long values. */
function sortStepOf(request: RangeRequest, kvs: readonly StoredVersion[]): number {
  if (request.sortTarget !== SORT_TARGET.value) return STEP_KEYS;
  const longest = kvs.reduce((length, { valueLength }) => Math.max(length, valueLength), 0);
  return Math.ceil(STEP_KEYS / (1 + longest / COMPARED_BYTES_PER_KEY));
}

/** Returns the part of a range that a scan has yet to visit, given the next key that it visits. */
function remainderOf({ key, rangeEnd }: KeyRange, next: Uint8Array, isReversed: boolean): KeyRange {
  if (!isReversed) return { key: next, rangeEnd };
  const afterNext = new Uint8Array(next.length + 1);
  afterNext.set(next);
  return { key, rangeEnd: afterNext };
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

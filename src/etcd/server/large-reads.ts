/**
 * Evaluates a range or a read-only transaction in steps, while the store applies further commands.
 *
 * The first step evaluates the request with `countOnly` in every range. That fixes the revision,
 * the errors, the branches and the counts. The other steps collect the keys at that revision. If a
 * compaction overtakes them, the request is evaluated again in one step.
 */

import type { Steps } from "../../base/steps.ts";
import type { EtcdErrorName } from "../../protocol/kv/errors.ts";
import type {
  RangeRequest,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResponse,
} from "../../protocol/kv/messages.ts";
import { EMPTY_RANGE } from "../../protocol/kv/commands.ts";
import type { Store } from "../store/store.ts";

/** The estimated memory of a read for each key. A response shares its values with the store. */
export const READ_BYTES_PER_KEY = 100;

/**
 * The size limit of a read-only transaction that is evaluated in the background, in full scans of
 * the store. A larger one is passed to `Store.readTxn`, which blocks other requests while it runs,
 * but rejects a transaction that could exhaust the memory.
 */
const MAX_STORE_SCANS = 3;

/** Estimates the number of keys that the conditions and all branches of a transaction examine. */
export function estimateTxnKeys(store: Store, { compare, success, failure }: TxnRequest): number {
  let keys = 0;
  for (const { key, rangeEnd } of compare)
    keys += store.estimateKeys({ ...EMPTY_RANGE, key, rangeEnd });
  for (const { requestRange, requestTxn } of [...success, ...failure])
    keys += requestRange ? store.estimateKeys(requestRange) : estimateTxnKeys(store, requestTxn!);
  return keys;
}

/**
 * Evaluates a large Range request with pauses, in which other requests can run. Writes during the
 * pauses do not affect the result. If a compaction discards the revision that is being read, the
 * request is evaluated again without pauses.
 */
export function* rangeInSteps(
  store: Store,
  request: RangeRequest,
): Steps<RangeResponse | EtcdErrorName> {
  const counted = store.range({ ...request, countOnly: true });
  if (typeof counted === "string") return counted;
  return (yield* completeRange(store, request, counted)) ?? store.range(request);
}

/** Evaluates a read-only transaction at one revision, in the same way as {@link rangeInSteps}. */
export function* txnInSteps(store: Store, request: TxnRequest): Steps<TxnResponse | EtcdErrorName> {
  if (estimateTxnKeys(store, request) > MAX_STORE_SCANS * store.usage().keys)
    return store.readTxn(request);
  const counted = store.readTxn(toCounting(request));
  if (typeof counted === "string") return counted;
  return (yield* completeTxn(store, request, counted)) ?? store.readTxn(request);
}

function toCounting({ compare, success, failure }: TxnRequest): TxnRequest {
  const convert = ({ requestRange, requestTxn }: RequestOp): RequestOp =>
    requestRange
      ? { requestRange: { ...requestRange, countOnly: true } }
      : { requestTxn: toCounting(requestTxn!) };
  return { compare, success: success.map(convert), failure: failure.map(convert) };
}

/** Adds the keys to a response that has only their count. Returns null after a compaction. */
function* completeRange(
  store: Store,
  request: RangeRequest,
  counted: RangeResponse,
): Steps<RangeResponse | null> {
  if (request.countOnly) return counted;
  const revision = request.revision > 0 ? request.revision : counted.header.revision;
  yield;
  const selected = yield* store.selectKeys(request, revision);
  return selected && { ...counted, ...selected };
}

function* completeTxn(
  store: Store,
  request: TxnRequest,
  counted: TxnResponse,
): Steps<TxnResponse | null> {
  const responses: ResponseOp[] = [];
  for (const { requestRange, requestTxn } of counted.succeeded
    ? request.success
    : request.failure) {
    const partial = counted.responses[responses.length]!;
    if (requestRange) {
      const responseRange = yield* completeRange(store, requestRange, partial.responseRange!);
      if (responseRange === null) return null;
      responses.push({ responseRange });
    } else {
      const responseTxn = yield* completeTxn(store, requestTxn!, partial.responseTxn!);
      if (responseTxn === null) return null;
      responses.push({ responseTxn });
    }
  }
  return { ...counted, responses };
}

/**
 * Evaluates a range or a read-only transaction in steps, while the store applies further commands.
 *
 * The first step fixes the revision, the errors and the branches. The other steps collect the keys
 * at that revision. If a compaction overtakes them, the request is evaluated again in one step.
 */

import type { Steps } from "../../../base/steps.ts";
import type { EtcdErrorName } from "../../../formats/kv/errors.ts";
import type {
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "../../../formats/kv/messages.ts";
import { DeferredResult } from "../../store/deferred-result.ts";
import type { Store } from "../../store/store.ts";

/** The estimated memory of a read for each key. Responses share their long values. */
export const READ_BYTES_PER_KEY = 300;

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
  if (typeof counted === "string" || request.countOnly) return counted;
  const revision = request.revision > 0 ? request.revision : counted.header.revision;
  yield;
  const selected = yield* store.selectKeys(request, revision);
  return selected === null ? store.range(request) : { ...counted, ...selected };
}

/** Evaluates a read-only transaction at one revision, in the same way as {@link rangeInSteps}. */
export function* txnInSteps(store: Store, request: TxnRequest): Steps<TxnResponse | EtcdErrorName> {
  const result = store.beginReadTxn(request);
  if (!(result instanceof DeferredResult)) return result;
  return (yield* result.evaluate()) ?? store.readTxn(request);
}

/** Orders records by revision, for etcd's snapshot files. */

import type { Steps } from "../../base/steps.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import type { RecordAddress, RecordReader } from "./records.ts";

/** The number of records that are examined or moved in one step. */
const STEP_RECORDS = 32_768;
/** The number of records that are prefetched at a time. It divides `STEP_RECORDS`. */
const PREFETCHED_RECORDS = 512;
/** The number of values of the digit by which one pass sorts. */
const RADIX = 2_048;

/** Some records, and the mod revision of each. */
interface RecordList {
  readonly addresses: Uint32Array;
  readonly revisions: Float64Array;
}

/**
 * Returns those records that were written before a revision, oldest first. Those of one revision
 * keep their order. It uses a radix sort, because comparing the records would take several times as
 * long as writing them to a file.
 */
export function* sortWrittenBefore(
  records: RecordReader,
  candidates: Uint32Array,
  before: Revision,
): Steps<Uint32Array> {
  const { addresses, revisions } = createList(candidates.length);
  let count = 0;
  let newest = 0;
  for (let at = 0; at < candidates.length; at++) {
    if (at % STEP_RECORDS === 0) yield;
    if (at % PREFETCHED_RECORDS === 0)
      records.prefetch(candidates, at, Math.min(at + PREFETCHED_RECORDS, candidates.length));
    const address: RecordAddress = candidates[at]!;
    const revision = records.modRevision(address);
    if (revision >= before) continue;
    addresses[count] = address;
    revisions[count++] = revision;
    newest = Math.max(newest, revision);
  }
  let list: RecordList = {
    addresses: addresses.subarray(0, count),
    revisions: revisions.subarray(0, count),
  };
  let spare = createList(count);
  for (let unit = 1; unit <= newest; unit *= RADIX) {
    yield* sortByDigit(list, spare, unit);
    [list, spare] = [spare, list];
  }
  return list.addresses;
}

function createList(length: number): RecordList {
  return { addresses: new Uint32Array(length), revisions: new Float64Array(length) };
}

/** Copies a list to `target`, in the order of the digit whose place value is `unit`. */
function* sortByDigit(
  { addresses, revisions }: RecordList,
  target: RecordList,
  unit: number,
): Steps<void> {
  const digitAt = (at: number): number => Math.floor(revisions[at]! / unit) & (RADIX - 1);
  // After the second loop, this has the next position in `target` for each digit.
  const positions = new Uint32Array(RADIX + 1);
  for (let at = 0; at < revisions.length; at++) {
    if (at % STEP_RECORDS === 0) yield;
    positions[digitAt(at) + 1]!++;
  }
  for (let digit = 1; digit < RADIX; digit++) positions[digit]! += positions[digit - 1]!;
  for (let at = 0; at < revisions.length; at++) {
    if (at % STEP_RECORDS === 0) yield;
    const position = positions[digitAt(at)]!++;
    target.addresses[position] = addresses[at]!;
    target.revisions[position] = revisions[at]!;
  }
}

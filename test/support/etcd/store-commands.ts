/** Generates random commands for the store. They use few keys and leases, so that they interact. */

import * as fc from "fast-check";
import type { RequestOp, TxnRequest } from "../../../src/formats/kv/messages.ts";
import type { StoreInput } from "../../../src/kv/store/store.ts";
import { validateTxn } from "../../../src/formats/kv/validation.ts";
import { bytes } from "./store-fixture.ts";

/** Returns `usual` four times out of five. */
function mostly<Value>(usual: Value, other: fc.Arbitrary<Value>): fc.Arbitrary<Value> {
  return fc.oneof({ weight: 4, arbitrary: fc.constant(usual) }, { weight: 1, arbitrary: other });
}

const key = fc.constantFrom("\0", "a", "a\0", "ab", "b", "c", "\x80", "\xff").map(bytes);
const rangeEnd = fc.oneof(fc.constantFrom("", "\0").map(bytes), key);
const value = fc.constantFrom("", "x", "y", "\xff", "z".repeat(150)).map(bytes);
const leaseId = fc.constantFrom(1n, -2n, 2n ** 63n - 1n);
const revision = fc.integer({ min: -2, max: 25 });
const rarely = mostly(false, fc.boolean());
const plain = { noNullPrototype: true };

const put = fc
  .record({ key, value, lease: mostly(0n, leaseId), prevKv: fc.boolean() }, plain)
  .chain((request) =>
    fc.tuple(rarely, rarely).map(([ignoreValue, ignoreLease]) => ({
      ...{ ...request, ignoreValue, ignoreLease },
      value: ignoreValue ? bytes("") : request.value,
      lease: ignoreLease ? 0n : request.lease,
    })),
  );

const deleteRange = fc.record(
  { key, rangeEnd: mostly(bytes(""), rangeEnd), prevKv: fc.boolean() },
  plain,
);

const bound = mostly(0, mostly(3, revision));

/** A valid Range request. */
export const randomRange = fc.record(
  {
    ...{ key, rangeEnd, limit: fc.integer({ min: -1, max: 3 }) },
    revision: fc.oneof(fc.constant(0), revision),
    ...{ sortOrder: fc.nat(3), sortTarget: fc.nat(4) },
    ...{ serializable: rarely, keysOnly: rarely, countOnly: rarely },
    ...{ minModRevision: bound, maxModRevision: mostly(0, revision) },
    ...{ minCreateRevision: bound, maxCreateRevision: mostly(0, revision) },
  },
  plain,
);

const compare = fc.record(
  {
    ...{ key, rangeEnd, result: fc.nat(4), target: fc.nat(5), version: fc.nat(2), value },
    ...{ createRevision: revision, modRevision: revision, lease: mostly(0n, leaseId) },
  },
  plain,
);

function txn(depth: number): fc.Arbitrary<TxnRequest> {
  const operation = fc.oneof<fc.Arbitrary<RequestOp>[]>(
    put.map((requestPut) => ({ requestPut })),
    randomRange.map((requestRange) => ({ requestRange })),
    fc.record({ key, rangeEnd, prevKv: fc.boolean() }, plain).map((requestDeleteRange) => ({
      requestDeleteRange,
    })),
    ...(depth > 0 ? [txn(depth - 1).map((requestTxn) => ({ requestTxn }))] : []),
  );
  const branch = fc.array(operation, { maxLength: 3 });
  return fc.record(
    { compare: fc.array(compare, { maxLength: 2 }), success: branch, failure: branch },
    plain,
  );
}

/** A command of any type. Its request is valid. */
export const randomCommand = fc.oneof<fc.MaybeWeightedArbitrary<StoreInput>[]>(
  { weight: 16, arbitrary: put.map((request) => ({ type: "put", request })) },
  { weight: 3, arbitrary: deleteRange.map((request) => ({ type: "deleteRange", request })) },
  {
    weight: 10,
    arbitrary: txn(2)
      .filter((request) => validateTxn(request) === null)
      .map((request) => ({ type: "txn", request })),
  },
  { weight: 2, arbitrary: revision.map((at) => ({ type: "compact", revision: at })) },
  {
    weight: 4,
    arbitrary: fc.tuple(leaseId, fc.nat(500)).map(([id, ttl]) => ({ type: "grant", id, ttl })),
  },
  leaseId.map((id) => ({ type: "renew", id })),
  leaseId.map((id) => ({ type: "revoke", id })),
  fc
    .tuple(leaseId, fc.integer({ min: 11, max: 30 }))
    .map(([id, renewalIndex]) => ({ type: "expire", id, renewalIndex })),
  fc.record({
    type: fc.constant("restore"),
    revision: fc.constantFrom(0, 10, 200),
  }),
);

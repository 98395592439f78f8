/** Tests the checks that need no state. */

import { describe, expect, it } from "vitest";
import type { RequestOp } from "../../../../src/formats/kv/messages.ts";
import {
  isReadOnlyTxn,
  isSerializableTxn,
  validateDeleteRange,
  validateRange,
  validateTxn,
} from "../../../../src/formats/kv/validation.ts";
import {
  condition,
  deleteRequest,
  op,
  rangeRequest,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";

const ranges = (length: number) => Array.from({ length }, () => op.range("a"));

describe("validateRange and validateDeleteRange", () => {
  it("reject an empty key", () => {
    expect(validateRange(rangeRequest("", "\0"))).toBe("emptyKey");
    expect(validateDeleteRange(deleteRequest("", "\0"))).toBe("emptyKey");
  });

  it("reject an unknown sort target, but not an unknown sort order", () => {
    expect(validateRange(rangeRequest("a", "", { sortTarget: 5 }))).toBe("invalidSortOption");
    expect(validateRange(rangeRequest("a", "", { sortOrder: 3 }))).toBeNull();
  });
});

describe("validateTxn", () => {
  const cases: [title: string, operations: RequestOp[], error: string | null][] = [
    ["an empty operation", [{}], "keyNotFound"],
    ["a put without a key", [op.put("", "v", { ignoreValue: true })], "emptyKey"],
    ["an ignored value", [op.put("a", "v", { ignoreValue: true })], "valueProvided"],
    ["an ignored lease", [op.put("a", "", { ignoreLease: true, lease: 1n })], "leaseProvided"],
    ["a nested condition without a key", [op.txn([], [], [condition("")])], "emptyKey"],
    ["128 operations", ranges(128), null],
    ["129 operations", ranges(129), "tooManyOperations"],
    ["1 operation and 127 nested ones", [op.txn(ranges(127))], null],
    ["1 operation and 128 nested ones", [op.txn([], ranges(128))], "tooManyOperations"],
    ["siblings with 128 operations in all", [op.txn(ranges(63)), op.txn(ranges(63))], null],
    ["two puts of a key", [op.put("a"), op.put("a")], "duplicateKey"],
    ["two puts of a key and an empty key", [op.put("a"), op.put("a"), op.range("")], "emptyKey"],
    ["a put in a deleted range", [op.put("b"), op.delete("a", "c")], "duplicateKey"],
    ["a put at the end of a deleted range", [op.put("c"), op.delete("a", "c")], null],
    ["a put in an unbounded deleted range", [op.delete("a", "\0"), op.put("b")], null],
    ["overlapping deletions", [op.delete("a", "c"), op.delete("b")], null],
    ["a put in both nested branches", [op.txn([op.put("a")], [op.put("a")])], null],
    ["a put at two levels", [op.put("a"), op.txn([], [op.put("a")])], "duplicateKey"],
    ["a put in two siblings", [op.txn([op.put("a")]), op.txn([op.put("a")])], "duplicateKey"],
    ["a nested deletion of a put key", [op.put("a"), op.txn([op.delete("a")])], "duplicateKey"],
    [
      "siblings that delete and put",
      [op.txn([op.delete("a")]), op.txn([op.put("a")])],
      "duplicateKey",
    ],
    ["siblings that put and delete", [op.txn([op.put("a")]), op.txn([op.delete("a")])], null],
  ];

  it.each(cases)("decides as etcd does on %s", (_, operations, error) => {
    expect(validateTxn(txnRequest(operations))).toBe(error);
    expect(validateTxn(txnRequest([], operations))).toBe(error);
  });

  it("adds up the nested transactions of both branches, unlike etcd", () => {
    const nested = op.txn(ranges(64));
    expect(validateTxn(txnRequest([nested, nested]))).toBe("tooManyOperations");
    expect(validateTxn(txnRequest([nested], [nested]))).toBe("tooManyOperations");
  });

  it("rejects very deep nesting without overflowing the stack", () => {
    let request = txnRequest([]);
    for (let depth = 0; depth < 100_000; depth++) request = txnRequest([{ requestTxn: request }]);
    expect(validateTxn(request)).toBe("tooManyOperations");
  });
});

describe("isReadOnlyTxn", () => {
  it("finds a write in any nested branch", () => {
    expect(isReadOnlyTxn(txnRequest([op.range("a")], [op.txn([op.range("b")])]))).toBe(true);
    expect(isReadOnlyTxn(txnRequest([], [op.txn([], [op.delete("b")])]))).toBe(false);
  });
});

describe("isSerializableTxn", () => {
  it("requires every range to be serializable", () => {
    const stale = op.range("a", "", { serializable: true });
    expect(isSerializableTxn(txnRequest([stale], [stale]))).toBe(true);
    expect(isSerializableTxn(txnRequest([stale], [op.range("a")]))).toBe(false);
  });

  it("is false for conditions alone, with which a client checks that it still holds a lock", () => {
    expect(isSerializableTxn(txnRequest([], [], [condition("lock")]))).toBe(false);
  });
});

/** Tests the checker for key-value histories on one valid history and its corruptions. */
import { describe, expect, it } from "vitest";
import {
  checkKvHistory,
  type KeyVersion,
  type KvHistory,
  type KvOperation,
  type KvStep,
} from "../chaos/kv-history.ts";

function version(
  key: string,
  value: string,
  modRevision: number,
  previous?: KeyVersion,
): KeyVersion {
  const createRevision = previous?.createRevision ?? modRevision;
  return { key, value, createRevision, modRevision, version: (previous?.version ?? 0) + 1 };
}

const deletion = (key: string, modRevision: number) => ({
  ...version(key, "", modRevision),
  createRevision: 0,
  version: 0,
});
const put = (key: string, value: string): KvStep => ({ type: "put", key, value });

/** Returns an operation that takes 5 ns, or has no response if `revision` is null. */
function call(
  callNs: number,
  steps: KvStep[],
  revision: number | null,
  ...results: KeyVersion[][]
): KvOperation {
  const response = revision === null ? null : { returnNs: callNs + 5, revision, results };
  return { conditions: [], steps, callNs, response };
}

function message(returnNs: number, ...events: KeyVersion[]) {
  return { returnNs, revision: events.at(-1)!.modRevision, events };
}

const progress = (returnNs: number, revision: number) => ({ returnNs, revision, events: [] });

const A2 = version("a", "1", 2);
const A3 = version("a", "2", 3, A2);
const B3 = version("b", "3", 3);
const B4 = deletion("b", 4);
const LEASED5 = version("leased", "4", 5);
const LEASED6 = deletion("leased", 6);
const GET_A: KvStep = { type: "get", key: "a" };
const DELETE_B: KvStep = { type: "delete", key: "b" };
const IF_A2 = [{ key: "a", modRevision: 2 }];

const FIRST_PUT = call(0, [put("a", "1")], 2, []);
const SWAP = { ...call(10, [put("a", "2"), put("b", "3")], 3, [A2], []), conditions: IF_A2 };
const OPEN_DELETE = call(20, [DELETE_B], null);
const LEASED_PUT = call(30, [put("leased", "4")], 5, []);
const LEASE = { key: "leased", validUntilNs: 100, missingNs: 101 };

const VALID: KvHistory = {
  operations: [
    FIRST_PUT,
    SWAP,
    OPEN_DELETE,
    LEASED_PUT,
    call(12, [GET_A], 2, [A2]),
    call(25, [{ type: "get", key: "" }], 3, [A3, B3]),
    { ...call(40, [put("a", "rejected")], 5), conditions: IF_A2 },
    call(40, [DELETE_B], 5, []),
    call(0, [put("a", "never applied")], null),
  ],
  watches: [
    {
      prefix: "",
      messages: [message(50, A2, A3, B3), progress(51, 3), message(101, B4, LEASED5, LEASED6)],
    },
    {
      prefix: "b",
      messages: [progress(50, 2), message(51, B3), message(52, B4), progress(101, 6)],
    },
  ],
  leases: [LEASE],
  changes: [A2, A3, B3, B4, LEASED5, LEASED6],
};

const adding = (operation: KvOperation) => ({ operations: [...VALID.operations, operation] });
const replacing = (old: KvOperation, ...others: KvOperation[]) => ({
  operations: VALID.operations.flatMap((each) => (each === old ? others : [each])),
});
const watching = (...messages: KvHistory["watches"][0]["messages"]) => ({
  watches: [{ prefix: "", messages }],
});

describe("checkKvHistory", () => {
  it("accepts concurrent operations, operations without a response, and lagging watches", () => {
    expect(checkKvHistory(VALID)).toEqual([]);
  });

  it("attributes a revision to the first of two equal operations without a response", () => {
    const operations = replacing(OPEN_DELETE, call(99, [DELETE_B], null), OPEN_DELETE);
    expect(checkKvHistory({ ...VALID, ...operations })).toEqual([]);
  });

  it.each<[string, Partial<KvHistory>, RegExp]>([
    ["a stale get", adding(call(16, [GET_A], 2, [A2])), /read revision 2, although operation 2/],
    [
      "an old value with a new revision",
      adding(call(16, [GET_A], 3, [A2])),
      /has .*"1".* instead of .*"2"/,
    ],
    ["a get from the future", adding(call(1, [GET_A], 3, [A3])), /wrote revision 3, although/],
    [
      "half of a transaction",
      adding(call(12, [{ type: "get", key: "" }], 3, [A3])),
      /has .* instead of .*"b"/,
    ],
    ["a lost put", adding(call(200, [put("c", "5")], 7, [])), /revision 7, which is lost/],
    ["two puts with one revision", adding(call(0, [put("a", "5")], 2, [])), /belongs to another/],
    [
      "a put that stored another value",
      replacing(FIRST_PUT, call(0, [put("a", "5")], 2, [])),
      /has other changes/,
    ],
    [
      "a swap whose condition did not hold",
      replacing(SWAP, { ...SWAP, conditions: [{ key: "a", modRevision: 0 }] }),
      /operation 2 wrote revision 3 and has .* instead of nothing/,
    ],
    [
      "a rejected swap whose condition held",
      adding({ ...call(6, [put("a", "5")], 2), conditions: IF_A2 }),
      /read revision 2 and has nothing/,
    ],
    [
      "a change that no client requested",
      replacing(OPEN_DELETE),
      /no operation explains revision 4/,
    ],
    [
      "an operation without a response that is applied twice",
      {
        ...replacing(LEASED_PUT, { ...LEASED_PUT, response: null }),
        changes: [...VALID.changes, version("leased", "4", 7)],
      },
      /no operation explains revision 7/,
    ],
    [
      "an operation without a response that is applied before its call",
      replacing(OPEN_DELETE, call(36, [DELETE_B], null)),
      /operation 3 wrote revision 4, although/,
    ],
    ["a gap in the revisions", { changes: [A2, B4] }, /lacks revision 3/],
    ["a lost event", watching(message(50, A3, B3)), /message 1 of watch 1 .* instead of/],
    [
      "a repeated event",
      watching(message(50, A2), message(51, A2)),
      /message 2 .* instead of nothing/,
    ],
    ["reordered events", watching(message(50, A2, B3, A3)), /message 1 .* instead of/],
    [
      "a split revision",
      watching(message(50, A2, A3), message(51, B3)),
      /message 1 .* has nothing/,
    ],
    [
      "progress before an event",
      watching(progress(50, 2), message(51, A2)),
      /message 1 .* has nothing/,
    ],
    [
      "progress that moves back",
      watching(message(50, A2, A3, B3), progress(51, 2)),
      /after revision 3/,
    ],
    [
      "an event that is lost later",
      { watches: [{ prefix: "c", messages: [message(200, version("c", "5", 7))] }] },
      /which is lost/,
    ],
    [
      "an early expiry",
      { leases: [{ ...LEASE, validUntilNs: 102, missingNs: null }] },
      /the expiry of leased wrote revision 6, although/,
    ],
    [
      "a lease that is missing early",
      { leases: [{ ...LEASE, missingNs: 99 }] },
      /missing within its TTL/,
    ],
  ])("reports %s", (_, corruption, violation) => {
    expect(checkKvHistory({ ...VALID, ...corruption })).toContainEqual(
      expect.stringMatching(violation),
    );
  });
});

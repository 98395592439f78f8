/** Tests how records change what a node knows about the key-value store. */

import { describe, expect, it } from "vitest";
import { RECORD_KIND, type RecordHeader } from "../../../src/formats/record.ts";
import {
  applyStoreRecord,
  incompleteReasonOf,
  lastIncludedIndexOf,
  loadedIndexOf,
  type StoreControl,
  type StoreState,
  UNUSED_STORE,
} from "../../../src/formats/store-log.ts";
import { gapEndFromClock, gapEndWithoutClock } from "../../../src/formats/successor.ts";
import { stub } from "../../support/stub.ts";

type Step = readonly [keyof typeof RECORD_KIND, StoreControl?];

/** Applies records that are given by their indexes. */
function stateAfter(records: Readonly<Record<number, Step>>, start = UNUSED_STORE): StoreState {
  return Object.entries(records).reduce((store, [index, [kind, control = {}]]) => {
    const indexes = { firstIndex: Number(index), lastIndex: Number(index) };
    const header = stub<RecordHeader>({ kind: RECORD_KIND[kind], timeMs: 1_000, ...indexes });
    return applyStoreRecord(store, header, control);
  }, start);
}

const COMMAND: Step = ["command"];
const CLEAR: Step = ["clear", { clear: { revision: 900 } }];

function snapshot(lastIncludedIndex: number): Step {
  return ["snapshot", { snapshot: { attemptId: 7, lastIncludedIndex, bytes: 99, revision: 5 } }];
}

describe("applyStoreRecord", () => {
  it("lets the store start at its first command", () => {
    const store = stateAfter({ 10: COMMAND, 11: COMMAND });
    expect([lastIncludedIndexOf(store), loadedIndexOf(store)]).toEqual([9, 9]);
    expect(incompleteReasonOf(store, 10)).toBeNull();
    expect(incompleteReasonOf(store, 11)).toContain("the log begins at index 11");
  });

  it("leaves the store unused, and complete in any log, until it has a command", () => {
    const store = stateAfter({ 9: ["client"], 10: ["chunk"], 11: snapshot(9), 12: CLEAR });
    expect(store).toBe(UNUSED_STORE);
    expect(incompleteReasonOf(store, 5_000)).toBeNull();
  });

  it("records a snapshot together with the index and time of its record", () => {
    expect(stateAfter({ 10: COMMAND, 30: snapshot(29) }).snapshot).toEqual({
      lastIncludedIndex: 29,
      recordIndex: 30,
      attemptId: 7,
      bytes: 99,
      revision: 5,
      timeMs: 1_000,
    });
  });

  it.each([
    ["is older than the current one", 19],
    ["is as old as the current one", 20],
    ["includes its own record", 40],
  ])("ignores a snapshot that %s", (_, lastIncludedIndex) => {
    const store = stateAfter({ 10: COMMAND, 30: snapshot(20) });
    expect(stateAfter({ 40: snapshot(lastIncludedIndex) }, store)).toBe(store);
  });

  it("starts again at a clear record, and ignores a late snapshot of the old contents", () => {
    const store = stateAfter({ 10: COMMAND, 30: snapshot(20), 40: CLEAR, 41: snapshot(39) });
    expect([store.snapshot, lastIncludedIndexOf(store)]).toEqual([null, 40]);
  });

  it("raises the first revision of an unused store at each restore, even without a clock", () => {
    const first = gapEndWithoutClock(5);
    const revisions = [
      [first, null],
      [gapEndWithoutClock(first), null],
      [gapEndFromClock(5, Date.UTC(2030, 0))!, Date.UTC(2030, 0)],
    ].map(([gapEnd, clockMs = null]) => {
      return stateAfter({ [gapEnd!]: ["successor", { jump: { clockMs } }] }).firstRevision;
    });
    expect(revisions).toEqual([1_012_500_000, 1_025_000_000, 15_780_960_000_000]);
  });
});

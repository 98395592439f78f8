/** Tests the rules for changing the table of state machines. */

import { describe, expect, it } from "vitest";
import {
  applyStateMachineChange,
  lastIncludedIndexOf,
  loadedIndexOf,
  NO_STATE_MACHINES,
  type StateMachineChange,
  type StateMachineTable,
} from "../../../src/protocol/state-machines.ts";

/** Applies changes that are given by the indexes of their records. */
function tableAfter(changes: Readonly<Record<number, StateMachineChange>>): StateMachineTable {
  return Object.entries(changes).reduce(
    (table, [index, change]) => applyStateMachineChange(table, change, Number(index), 1_000),
    NO_STATE_MACHINES,
  );
}

const CREATE = { type: "create", name: "bank" } as const;

function snapshot(lastIncludedIndex: number, id = 10): StateMachineChange {
  return { type: "snapshot", id, attemptId: 7, lastIncludedIndex, bytes: 99, version: 1 };
}

describe("applyStateMachineChange", () => {
  it("lets a new state machine start at the index of its create record", () => {
    const row = tableAfter({ 10: CREATE }).rows[0]!;
    expect([row.id, lastIncludedIndexOf(row), loadedIndexOf(row)]).toEqual([10, 10, 10]);
  });

  it("ignores a create record for a name that exists, or for a seventeenth name", () => {
    expect(tableAfter({ 10: CREATE, 11: CREATE })).toEqual(tableAfter({ 10: CREATE }));
    const creates = Array.from({ length: 17 }, (_, at) => ({ ...CREATE, name: `m${at}` }));
    expect(tableAfter(creates).rows.at(-1)?.name).toBe("m15");
  });

  it("records a snapshot together with the index and time of its record", () => {
    expect(tableAfter({ 10: CREATE, 30: snapshot(29) }).rows[0]?.snapshot).toEqual({
      lastIncludedIndex: 29,
      recordIndex: 30,
      attemptId: 7,
      bytes: 99,
      timeMs: 1_000,
    });
  });

  it.each([
    ["is older than the current one", snapshot(19)],
    ["is as old as the current one", snapshot(20)],
    ["includes its own record", snapshot(40)],
    ["has an unknown ID", snapshot(35, 11)],
  ])("ignores a snapshot that %s", (_, change) => {
    const table = tableAfter({ 10: CREATE, 30: snapshot(20) });
    expect(applyStateMachineChange(table, change, 40, 2_000)).toBe(table);
  });

  it("does not let a repeated delete record remove a later state machine of the same name", () => {
    const remove = { type: "delete", id: 10 } as const;
    expect(tableAfter({ 10: CREATE, 11: remove, 12: CREATE, 13: remove })).toEqual({
      rows: [{ name: "bank", id: 12, snapshot: null, version: 1 }],
      lastDeleteIndex: 11,
    });
  });
});

/** Tests which keys of the store count as the oldest head of a state machine. */

import { describe, expect, it } from "vitest";
import { SnapshotHeads } from "../../../../src/kv/server/snapshot-heads.ts";
import { StoreFixture } from "../../../support/etcd/store-fixture.ts";

const QUERY = { logId: "c".repeat(32), gaps: [{ from: 20, to: 29 }], minIndex: 10 };

function headAt(index: unknown, logId = QUERY.logId): string {
  return JSON.stringify({ logId, index, slot: 0, bytes: 1, sha256: "", isText: true });
}

describe("SnapshotHeads", () => {
  it.each(["a", "a-1", "a.1", "a0", "head", "z"])("finds %s among similar names", (oldest) => {
    const fixture = new StoreFixture();
    for (const name of ["a", "a-1", "a.1", "a0", "head", "z"]) {
      fixture.put(`snapshots/${name}/0/00000`, headAt(10));
      fixture.put(`snapshots/${name}/head`, headAt(name === oldest ? 11 : 12));
    }
    expect(new SnapshotHeads(fixture.store).findOldest(QUERY)).toEqual({
      name: oldest,
      index: 11,
      isLocked: false,
    });
  });

  it.each([
    ["from another log", "snapshots/a/head", headAt(10, "d".repeat(32))],
    ["in the gap of a restore", "snapshots/a/head", headAt(20)],
    ["before the lowest usable index", "snapshots/a/head", headAt(9)],
    ["with a fractional index", "snapshots/a/head", headAt(10.5)],
    ["with a string as its index", "snapshots/a/head", headAt("10")],
    ["that is null", "snapshots/a/head", "null"],
    ["that is no JSON", "snapshots/a/head", "{"],
    ["under an invalid name", "snapshots/a/b/head", headAt(10)],
  ])("ignores a head %s, and finds the next", (_, key, value) => {
    const fixture = new StoreFixture();
    fixture.put(key, value);
    fixture.put("snapshots/b/head", headAt(30));
    expect(new SnapshotHeads(fixture.store).findOldest(QUERY)).toEqual({
      name: "b",
      index: 30,
      isLocked: false,
    });
  });
});

/** Tests the proof that a watch from a compacted revision has missed nothing. */

import { beforeEach, describe, expect, it } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import { MAX_ADDED_RANGES, MAX_DELETED_RANGES } from "../../../../src/kv/store/deleted-ranges.ts";
import { rangeContains } from "../../../../src/formats/kv/keys.ts";
import type { KeyValue } from "../../../../src/formats/kv/messages.ts";
import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { op, rangeRequest, StoreFixture } from "../../../support/etcd/store-fixture.ts";

let fixture: StoreFixture;

beforeEach(() => {
  fixture = new StoreFixture();
});

function compactAndReload(): void {
  fixture.put("unrelated");
  fixture.apply({ type: "compact", revision: fixture.store.revision });
  fixture.reload();
}

const eventsOf = (from: number, key: string, rangeEnd = "") =>
  fixture.store.compactedEvents(rangeRequest(key, rangeEnd), from);

describe("compactedEvents", () => {
  it("returns either null or exactly the events that compactions have discarded", () => {
    const random = seededRandom(1);
    const keys = ["a", "a\0", "b", "c", `${"d".repeat(200)}1`, `${"d".repeat(200)}2`, "e"];
    const written: KeyValue[] = [];
    const lengths = new Set<number | undefined>();
    for (let step = 0; step < 500; step++) {
      const [key, end] = [pick(random, keys), pick(random, ["", pick(random, keys)])];
      fixture.txn(
        pick(random, [[op.put(key)], [op.put("c2"), op.put(key)], [op.delete(key, end)]]),
      );
      for (const { kv } of fixture.change.events) written.push(kv);
      fixture.apply({
        type: "compact",
        revision: fixture.store.revision - pick(random, [0, 2, 9]),
      });
      if (step % 7 === 0) fixture.reload();
      const { compactRevision } = fixture.store;
      for (const start of keys) {
        const range = rangeRequest(start, pick(random, ["", "c", "f"]));
        const from = compactRevision - pick(random, [1, 2, 5]);
        const events = fixture.store.compactedEvents(range, from)?.map(({ kv }) => kv);
        const isDiscarded = (kv: KeyValue) =>
          kv.modRevision >= from &&
          kv.modRevision < compactRevision &&
          rangeContains(range, kv.key);
        if (events !== undefined) expect(events).toEqual(written.filter(isDiscarded));
        lengths.add(events?.length);
      }
    }
    expect(lengths).toEqual(new Set([undefined, 0, 1]));
  });

  it("forgets none of many deletions, and keeps them apart from a prefix between them", () => {
    const keys = Array.from({ length: 3 * MAX_DELETED_RANGES }, (_, i) => `${"ac"[i % 2]}/${i}`);
    fixture.put("a/1-held");
    const revisions = keys.map((key) => (fixture.put(key), fixture.delete(key).header.revision));
    compactAndReload();
    expect(keys.filter((key, i) => eventsOf(revisions[i]!, key) !== null)).toEqual([]);
    expect([eventsOf(1, "b/", "b0"), eventsOf(3, "a/1-held")]).toEqual([[], []]);
    expect(fixture.store.contents().deletedRanges.ranges.length).toBeLessThan(MAX_DELETED_RANGES);
  });

  it("forgets no key of one large deletion", () => {
    const keys = Array.from({ length: 300 }, (_, i) => `a/${i}`);
    for (const key of keys) fixture.put(key);
    fixture.delete("a/5");
    const { revision } = fixture.delete("a/", "a0").header;
    compactAndReload();
    expect(keys.filter((key) => eventsOf(revision - 1, key) !== null)).toEqual([]);
    expect(eventsOf(1, "b")).toEqual([]);
  });

  it("forgets no deletion beyond the number that one compaction records separately", () => {
    const puts = Array.from({ length: 100 }, (_, i) => op.put(`a/${i}`));
    for (let count = 0; count < MAX_ADDED_RANGES; count += puts.length) {
      fixture.txn(puts);
      fixture.delete("a/", "a0");
    }
    const revisions = ["x", "z"].map(
      (key) => (fixture.put(key), fixture.delete(key).header.revision),
    );
    compactAndReload();
    for (const key of "xyz") expect(eventsOf(revisions[1]!, key)).toBeNull();
    expect(eventsOf(1, "b")).toEqual([]);
  });

  it("proves nothing across a restore, which may have lost any event", () => {
    fixture.put("a");
    fixture.apply({ type: "restore", revision: 100 });
    compactAndReload();
    expect([eventsOf(3, "a"), eventsOf(3, "b")]).toEqual([null, null]);
  });
});

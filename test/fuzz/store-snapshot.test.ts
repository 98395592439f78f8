/** Loads snapshots of the key-value store that are truncated, rearranged or have changed bytes. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { encodeSnapshot, InvalidSnapshotError } from "../../src/kv/store/snapshot.ts";
import { EMPTY_IMPORT, encodeRecords, IMPORT_STEP } from "../../src/formats/kv/import.ts";
import { observe, versionOf } from "../support/etcd/snapshot-files.ts";
import { StoreFixture, TINY_LAYOUT } from "../support/etcd/store-fixture.ts";

const RUNS = Number(process.env["RAFT_TEST_FUZZ_RUNS"] ?? 2_000);

/** Returns a store with leases, old versions, a history and an import in progress. */
function createStore(): StoreFixture {
  const fixture = new StoreFixture();
  fixture.apply({ type: "grant", id: 7n, ttl: 60 });
  for (const key of "abcdeab") fixture.put(key, "1", { lease: key < "c" ? 7n : 0n });
  fixture.delete("a", "c");
  fixture.put("a", "2");
  fixture.apply({ type: "compact", revision: 6 });
  fixture.delete("\0", "\0");
  const request = { ...EMPTY_IMPORT, id: 1, step: IMPORT_STEP.begin, revision: 50 };
  fixture.apply({ type: "import", request });
  const [data] = encodeRecords([versionOf("x", "1", 40), versionOf("y", "2", 41)]);
  fixture.apply({ type: "import", request: { ...request, step: IMPORT_STEP.chunk, data: data! } });
  return fixture;
}

function changesOf(length: number): fc.Arbitrary<[position: number, byte: number][]> {
  const change = fc.tuple(fc.noBias(fc.nat(length - 1)), fc.oneof(fc.nat(12), fc.nat(255)));
  return fc.array(change, { minLength: 1, maxLength: 3 });
}

describe("a snapshot of the store", () => {
  const source = createStore();
  const blocks = source.snapshot();
  const parts = [...encodeSnapshot(source.store.contents())];
  const whole = new Uint8Array(Buffer.concat(parts));
  const load = (changed: readonly Uint8Array[]) => () => new StoreFixture().load(changed);

  it("gives the same store wherever its bytes are cut, even if their memory is reused", () => {
    function* cutInto(size: number): Generator<Uint8Array> {
      for (let offset = 0; offset < whole.length; offset += size) {
        const part = whole.slice(offset, offset + size);
        yield part;
        part.fill(0xff);
      }
    }
    for (let size = 1; size <= whole.length; size++) {
      const fixture = new StoreFixture();
      fixture.load(cutInto(size));
      expect(fixture.snapshot()).toEqual(blocks);
    }
  });

  it("is rejected if any block is missing, repeated or out of place", () => {
    // Each block but the last consists of two parts.
    const framed = blocks.map((_, i) => Buffer.concat(parts.slice(2 * i, 2 * i + 2)));
    expect(framed).toHaveLength(6);
    expect(load(framed)).not.toThrow();
    for (const [position, block] of framed.entries()) {
      expect(load(framed.toSpliced(position, 1))).toThrow(InvalidSnapshotError);
      expect(load(framed.toSpliced(position, 0, block))).toThrow(InvalidSnapshotError);
      if (position > 0)
        expect(load(framed.toSpliced(position - 1, 2, block, framed[position - 1]!))).toThrow(
          InvalidSnapshotError,
        );
    }
  });

  it("is rejected if it is cut off after any byte, or has an extra byte", () => {
    for (let length = 0; length < whole.length; length++)
      expect(load([whole.subarray(0, length)])).toThrow(/it is truncated/);
    expect(load([whole, Uint8Array.of(0)])).toThrow(/it continues after its end/);
  });

  it("is rejected if any bytes change", async () => {
    const property = fc.property(changesOf(whole.length), (changes) => {
      const changed = whole.slice();
      for (const [position, byte] of changes) changed[position] = byte;
      fc.pre(Buffer.compare(changed, whole) !== 0);
      expect(load([changed])).toThrow(InvalidSnapshotError);
    });
    await fc.assert(property, { numRuns: RUNS });
  });

  it("is rejected by name, or gives a store that works, if its checksum fits the changes", async () => {
    const outcomes = new Set<string>();
    const targets = fc.integer({ min: 1, max: blocks.length - 2 });
    const property = fc.property(targets, changesOf(1_000), (target, changes) => {
      const changed = structuredClone(blocks);
      const [, content] = changed[target]!;
      for (const [position, byte] of changes) content[position % content.length] = byte;
      const fixture = new StoreFixture({}, TINY_LAYOUT);
      try {
        fixture.restore(changed);
      } catch (error) {
        if (!(error instanceof InvalidSnapshotError)) throw error;
        return void outcomes.add("rejected");
      }
      outcomes.add("loaded");
      const before = observe(fixture.store);
      fixture.reload();
      expect(observe(fixture.store)).toEqual(before);
      for (const { id } of fixture.store.leases()) fixture.apply({ type: "revoke", id });
      fixture.delete("\0", "\0");
      fixture.apply({ type: "compact", revision: fixture.store.revision });
      expect([fixture.store.dataBytes, fixture.store.historyBytes]).toEqual([0, 0]);
    });
    await fc.assert(property, { numRuns: RUNS });
    expect(outcomes.size).toBe(2);
  });
});

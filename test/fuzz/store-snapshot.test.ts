/** Loads snapshots of the key-value store that are truncated, rearranged or have changed bytes. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { captureSnapshot } from "../../src/client/state-machine/snapshot-format.ts";
import { InvalidSnapshotError } from "../../src/kv/store/snapshot.ts";
import { crc32 } from "../../src/protocol/bytes.ts";
import { EMPTY_IMPORT, encodeRecords, IMPORT_STEP } from "../../src/protocol/kv/import.ts";
import { observe, versionOf } from "../support/etcd/snapshot-files.ts";
import { StoreFixture, TINY_LAYOUT } from "../support/etcd/store-fixture.ts";
import { restoreSnapshot } from "../support/restore-snapshot.ts";

const RUNS = Number(process.env["RAFT_TEST_FUZZ_RUNS"] ?? 2_000);

type Block = [kind: string, records: Uint8Array];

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
  const values = source.snapshot();
  const [chunk] = captureSnapshot(source.definition, source.store, 1 << 20);
  const load = (changed: readonly unknown[]) => () => new StoreFixture().restore(changed);

  it("is rejected if any value is missing, repeated or out of place", () => {
    expect(values).toHaveLength(5);
    for (const [position, value] of values.entries()) {
      expect(load(values.slice(0, position))).toThrow(InvalidSnapshotError);
      expect(load(values.toSpliced(position, 1))).toThrow(InvalidSnapshotError);
      expect(load(values.toSpliced(position, 0, value))).toThrow(InvalidSnapshotError);
      if (position > 0)
        expect(load(values.toSpliced(position - 1, 2, value, values[position - 1]))).toThrow(
          InvalidSnapshotError,
        );
    }
  });

  it("is rejected if it is cut off after any byte", () => {
    for (let length = 0; length < chunk!.length; length++)
      expect(() => restoreSnapshot(source.definition, [chunk!.subarray(0, length)])).toThrow(
        /it is empty|truncated/,
      );
  });

  it("is rejected, or gives the original store, if any bytes change", () => {
    const property = fc.property(changesOf(chunk!.length), (changes) => {
      const changed = chunk!.slice();
      for (const [position, byte] of changes) changed[position] = byte;
      const fixture = new StoreFixture();
      try {
        fixture.store = restoreSnapshot(fixture.definition, [changed]);
      } catch {
        // The library rejects some changes before the store's loader sees them.
        return;
      }
      expect(fixture.snapshot()).toEqual(values);
    });
    fc.assert(property, { numRuns: RUNS });
  });

  it("is rejected by name, or gives a store that works, if its checksum fits the changes", () => {
    const [header, ...blocks] = values.slice(0, -1) as [object, ...Block[]];
    const outcomes = new Set<string>();
    const property = fc.property(fc.nat(blocks.length - 1), changesOf(1_000), (target, changes) => {
      const changed = structuredClone(blocks);
      const [, records] = changed[target]!;
      for (const [position, byte] of changes) records[position % records.length] = byte;
      let checksum = crc32(JSON.stringify(header));
      for (const [kind, bytes] of changed) checksum = crc32(bytes, crc32(kind, checksum));
      const fixture = new StoreFixture({}, TINY_LAYOUT);
      try {
        fixture.restore([header, ...changed, ["end", checksum]]);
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
    fc.assert(property, { numRuns: RUNS });
    expect(outcomes.size).toBe(2);
  });
});

/** Imports snapshot files with changed bytes and a correct checksum. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { META, metaChecksum } from "../../src/kv/etcd/snapshot-file/bbolt.ts";
import { ImportError } from "../../src/kv/etcd/snapshot-file/errors.ts";
import {
  clientOf,
  edited,
  fileOf,
  importFile,
  observe,
  PAGE_BYTES,
} from "../support/etcd/snapshot-files.ts";
import { StoreFixture } from "../support/etcd/store-fixture.ts";

const RUNS = Number(process.env["RAFT_TEST_FUZZ_RUNS"] ?? 500);

function createFile(): Buffer {
  const source = new StoreFixture();
  source.apply({ type: "grant", id: 7n, ttl: 60 });
  for (const key of "abcab") source.put(key, "1", { lease: 7n });
  source.delete("a", "c");
  source.put("a", "2");
  source.apply({ type: "compact", revision: 5 });
  // This value needs a leaf of its own, so the tree has a branch.
  source.put("large", "\0".repeat(33_000));
  return fileOf(source.store.contents());
}

describe("a snapshot file with changed bytes", () => {
  it("is either rejected before any command, or gives a store that works", async () => {
    const file = createFile();
    // Most of the file is padding, so change only the bytes that are not zero or follow one.
    const positions = [...file.keys()].filter(
      (at) => at < file.length - 32 && file.subarray(Math.max(0, at - 7), at + 1).some(Boolean),
    );
    const change = fc.tuple(
      fc.noBias(fc.constantFrom(...positions)),
      fc.oneof(fc.nat(20), fc.nat(255)),
    );
    const outcomes = new Set<string>();
    const property = fc.property(
      fc.array(change, { minLength: 1, maxLength: 3 }),
      async (changes) => {
        const changed = edited(file, (database) => {
          for (const [at, byte] of changes) database[at] = byte;
          for (const meta of [database, database.subarray(PAGE_BYTES)])
            meta.writeBigUInt64LE(metaChecksum(meta), META.checksum);
        });
        const fixture = new StoreFixture();
        const client = clientOf(fixture);
        const { index } = fixture;
        try {
          await importFile(changed, client);
        } catch (error) {
          if (!(error instanceof ImportError) || fixture.index !== index) throw error;
          return void outcomes.add("rejected");
        }
        outcomes.add("imported");
        fixture.reload();
        observe(fixture.store);
        for (const { id } of fixture.store.leases()) fixture.apply({ type: "revoke", id });
        fixture.delete("\0", "\0");
        fixture.apply({ type: "compact", revision: fixture.store.revision });
        expect([fixture.store.dataBytes, fixture.store.historyBytes]).toEqual([0, 0]);
      },
    );
    await fc.assert(property, { numRuns: RUNS });
    expect(outcomes.size).toBe(2);
  });
});

/** Tests the checksum of HashKV. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../../../src/base/random.ts";
import { runToCompletion } from "../../../../../src/base/steps.ts";
import { hashHistory } from "../../../../../src/kv/etcd/server/hash.ts";
import { pick } from "../../../../../src/teaching/simulator/random-streams.ts";
import { op, StoreFixture, succeeded } from "../../../../support/etcd/store-fixture.ts";

function hashOf({ store }: StoreFixture, revision = 0): number {
  return succeeded(runToCompletion(hashHistory(store, revision))).hash;
}

describe("hashHistory", () => {
  it("is equal on a replica that replays the log and one that keeps loading snapshots", () => {
    const random = seededRandom(1);
    const [replaying, loading] = [new StoreFixture(), new StoreFixture()];
    for (let i = 0; i < 300; i++) {
      const key = pick(random, ["a", "b", "c", "d"]);
      const revision = replaying.store.revision - pick(random, [0, 1, 3]);
      const change = pick<(fixture: StoreFixture) => unknown>(random, [
        (fixture) => fixture.put(key, String(i)),
        (fixture) => fixture.txn([op.put("e"), op.put(key)]),
        (fixture) => fixture.delete(key, "e"),
        (fixture) => fixture.apply({ type: "compact", revision }),
      ]);
      [replaying, loading].forEach(change);
      loading.reload();
      expect(hashOf(loading)).toBe(hashOf(replaying));
    }
  });

  it.each([2, 3])("detects one flipped bit in a replica's version of revision %d", (revision) => {
    const [intact, diverged] = [new StoreFixture(), new StoreFixture()];
    for (const fixture of [intact, diverged]) for (const value of "12") fixture.put("a", value);
    // The versions of a snapshot are views of the store's own bytes.
    [...diverged.store.contents().versions][revision - 2]!.value[0]! ^= 1;
    expect(hashOf(diverged)).not.toBe(hashOf(intact));
    expect(hashOf(diverged, revision - 1)).toBe(hashOf(intact, revision - 1));
  });

  it("works in steps, and ignores the commands between them", () => {
    const fixture = new StoreFixture();
    for (const key of "abcd") fixture.put(key, key.repeat(100_000));
    const hash = hashOf(fixture);
    const steps = hashHistory(fixture.store, 0);
    expect(steps.next().done).toBe(false);
    fixture.apply({ type: "compact", revision: fixture.delete("a", "z").header.revision });
    expect(runToCompletion(steps)).toMatchObject({
      hash,
      header: { revision: 5 },
      compactRevision: -1,
    });
  });
});

/** Compares the order of the versions in a snapshot file with that of a plain sort. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import { runToCompletion } from "../../../../src/base/steps.ts";
import { MISSING_KEY } from "../../../../src/kv/store/key-space.ts";
import { MAX_BUFFER_BYTES, Records } from "../../../../src/kv/store/records.ts";
import { sortWrittenBefore } from "../../../../src/kv/store/revision-order.ts";

function recordsAt(revisions: readonly number[]) {
  const records = new Records(MAX_BUFFER_BYTES);
  const add = (modRevision: number) => records.addVersion({ ...MISSING_KEY, modRevision }, 0);
  return { records, addresses: Uint32Array.from(revisions, add) };
}

describe("sortWrittenBefore", () => {
  it.each([3, 2_049, 5_000_000, 2 ** 40, 2 ** 53 - 1])(
    "orders the records before revision %d like a stable sort",
    (before) => {
      const random = seededRandom(1);
      const drawn = Array.from({ length: 3_000 }, () => Math.floor(random() * before));
      const { records, addresses } = recordsAt([before - 1, ...drawn, before, ...drawn]);
      const expected = [...addresses]
        .filter((address) => records.modRevision(address) < before)
        .sort((a, b) => records.modRevision(a) - records.modRevision(b));
      expect([...runToCompletion(sortWrittenBefore(records, addresses, before))]).toEqual(expected);
    },
  );

  it("pauses while it examines many records, even if none is old enough", () => {
    const { records, addresses } = recordsAt(Array.from({ length: 100_000 }, () => 9));
    expect([...sortWrittenBefore(records, addresses, 9)].length).toBeGreaterThan(3);
  });
});

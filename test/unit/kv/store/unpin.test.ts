/** Tests the copies with which a result releases the store's buffers. */

import { describe, expect, it } from "vitest";
import { runToCompletion } from "../../../../src/base/steps.ts";
import { StoredVersion } from "../../../../src/formats/kv/stored-version.ts";
import { MIN_SHARED_BYTES, unpin, unpinAll } from "../../../../src/kv/store/unpin.ts";

const source = Buffer.alloc(4 << 20);
for (let at = 0; at < source.length; at++) source[at] = at % 251;

function versionAt(start: number, keyLength: number, valueLength: number): StoredVersion {
  return new StoredVersion(source, start, keyLength, valueLength, 2, 3, 1, 7n);
}

describe("unpinAll", () => {
  it("copies many small versions into a few buffers that have little more than their bytes", () => {
    const originals = Array.from({ length: 1_000 }, (_, i) => versionAt(i * 1_000, 9, i % 400));
    const copies = runToCompletion(unpinAll([...originals]));
    expect(copies).toEqual(originals);
    const buffers = [...new Set(copies.map(({ key }) => key.buffer))];
    const used = originals.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    expect(buffers).toHaveLength(3);
    expect(buffers.reduce((sum, { byteLength }) => sum + byteLength, 0)).toBeLessThan(1.01 * used);
  });
});

describe("unpin", () => {
  it("shares the copy of a long version, but not with a result that omits its value", () => {
    const original = versionAt(8, MIN_SHARED_BYTES, 2_000);
    const keyOnly = unpin(original.withoutValue());
    const first = unpin(original);
    expect(first).toEqual(original);
    expect(unpin(original).source).toBe(first.source);
    expect([keyOnly.source.length, first.source.length]).toEqual([512, 2_512]);
  });
});

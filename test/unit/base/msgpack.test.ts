/** Tests the properties of msgpackr on which the frozen formats and the transport rely. */

import { describe, expect, it } from "vitest";
import { pack, packBorrowed, packedBytes, unpack } from "../../../src/base/msgpack.ts";
import { decode, encode, struct, text } from "../../../src/base/schema.ts";

describe("pack", () => {
  it.each([
    [127, "7f"],
    [2 ** 32 - 1, "ceffffffff"],
    [2 ** 32, "cb41f0000000000000"],
    [2 ** 53 - 1, "cb433fffffffffffff"],
    [1.5, "cb3ff8000000000000"],
  ])("encodes %d as %s, which every release accepts", (value, hex) => {
    expect(Buffer.from(pack(value)).toString("hex")).toBe(hex);
    expect(unpack(pack([value]))).toEqual([value]);
  });

  it("returns a plain array that later calls do not overwrite", () => {
    const first = pack([1, 2]);
    pack([3, 4]);
    packBorrowed([5, 6]);
    expect(first).toStrictEqual(Uint8Array.of(0x92, 1, 2));
  });
});

describe("packedBytes", () => {
  it("predicts the size on both sides of each change of a header", () => {
    for (const size of [0, 15, 16, 31, 32, 127, 128, 255, 256, 65_535, 65_536]) {
      const items = Array.from({ length: Math.min(size, 256) }, () => null);
      for (const value of [size, "x".repeat(size), "é".repeat(size), new Uint8Array(size), items])
        expect(packedBytes(value)).toBe(pack(value).length);
    }
  });
});

describe("text", () => {
  it("stays valid if truncation splits a surrogate pair", () => {
    const schema = struct({ name: text(32) });
    const start = "€".repeat(31);
    const encoded = encode(schema, { name: `${start}\u{1f600}` });
    expect(decode(schema, encoded)).toEqual({ name: `${start}\ufffd` });
  });
});

/** Tests the conversion of binary IDs to hex strings, and its cache. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { readId } from "../../../src/base/ids.ts";

describe("readId", () => {
  it("returns the 16-byte ID at any offset of a buffer as a hex string", async () => {
    // With only four possible values per byte, many IDs repeat or collide in the cache of `readId`.
    const byte = fc.constantFrom(0, 1, 0x80, 0xff);
    const bytes = fc.uint8Array({ minLength: 16, maxLength: 60 });
    const narrow = fc.array(byte, { minLength: 16, maxLength: 60 });
    const buffers = fc.oneof(
      bytes,
      narrow.map((list) => Uint8Array.from(list)),
    );
    await fc.assert(
      fc.property(fc.array(fc.tuple(buffers, fc.nat(44)), { maxLength: 60 }), (reads) => {
        for (const [list, requestedOffset] of reads) {
          const offset = Math.min(requestedOffset, list.length - 16);
          const expected = Buffer.from(list.slice(offset, offset + 16)).toString("hex");
          expect(readId(list, offset)).toBe(expected);
        }
      }),
      { numRuns: 300 },
    );
  });

  it("does not confuse two IDs that map to the same cache slot", () => {
    const id = Uint8Array.from({ length: 16 }, (_, index) => (index < 8 ? 7 : index));
    for (let byte = 8; byte < 16; byte++) {
      const other = id.with(byte, 0xee);
      for (const current of [id, other, id, other])
        expect(readId(current, 0)).toBe(Buffer.from(current).toString("hex"));
    }
  });
});

/** Tests the helpers for byte arrays. */

import { describe, expect, it } from "vitest";
import { endOfNonZeroBytes } from "../../../src/formats/bytes.ts";

describe("endOfNonZeroBytes", () => {
  it("returns the offset after the last nonzero byte, or the start offset if there is none", () => {
    const bytes = new Uint8Array(300_000);
    expect(endOfNonZeroBytes(bytes, 100)).toBe(100);
    for (const last of [100, 65_535, 65_536, 131_071, 168_928, 299_999]) {
      bytes.fill(0);
      bytes[last] = 1;
      expect(endOfNonZeroBytes(bytes, 100)).toBe(last + 1);
    }
  });
});

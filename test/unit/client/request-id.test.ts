/** Tests how request IDs are formatted and parsed. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  generateClientId,
  parseRequestId,
  formatRequestId,
} from "../../../src/client/request-id.ts";
import { systemEntropy } from "../../../src/base/os/entropy.ts";
import { SIMILAR_NAMES } from "../../support/similar-names.ts";

describe("parseRequestId", () => {
  it("is the inverse of formatRequestId for every request ID", async () => {
    const position = fc.oneof(
      fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
      fc.constantFrom(1, 35, 36, 2 ** 32, 36 ** 10 - 1, 36 ** 10, Number.MAX_SAFE_INTEGER),
    );
    await fc.assert(
      fc.property(position, position, (firstSequence, sessionStartIndex) => {
        const id = { clientId: generateClientId(systemEntropy), firstSequence, sessionStartIndex };
        expect(parseRequestId(formatRequestId(id))).toEqual(id);
      }),
    );
  });

  it("distinguishes request IDs that differ only in case, spacing or Unicode form", () => {
    const ids = SIMILAR_NAMES.map((text) => parseRequestId(text).clientId);
    expect(new Set(ids).size).toBe(SIMILAR_NAMES.length);
  });

  it("accepts arbitrary text as a request ID, and always maps the same text to the same client session", () => {
    expect(parseRequestId("order 66")).toEqual({
      clientId: parseRequestId("order 66").clientId,
      firstSequence: 1,
      sessionStartIndex: 0,
    });
    expect(parseRequestId("order 66").clientId).toMatch(/^[0-9a-f]{32}$/);
    expect(parseRequestId("order 67").clientId).not.toBe(parseRequestId("order 66").clientId);
    for (const text of [
      "",
      "9f2c81d0",
      "9f2c81d07a6b5c4d-0-1",
      "9f2c81d07a6b5c4d-1-0",
      "9F2C81D07A6B5C4D-1-1",
      "9f2c81d07a6b5c4d-zzzzzzzzzzz-1",
    ]) {
      expect(parseRequestId(text)).toMatchObject({ firstSequence: 1, sessionStartIndex: 0 });
    }
  });
});

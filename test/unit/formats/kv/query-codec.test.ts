/** Tests the limits of the bodies of `store` requests and responses. golden.txt pins the bytes. */

import { describe, expect, it } from "vitest";
import { REVISION_QUERY } from "../../../../src/client/kv/conversions.ts";
import { MISSING_KEY } from "../../../../src/kv/store/key-space.ts";
import { BATCH_BYTES, MAX_BATCH_QUERIES } from "../../../../src/formats/kv/queries.ts";
import {
  decodeQueries,
  decodeReplies,
  encodeQueries,
  encodeReplies,
} from "../../../../src/formats/kv/query-codec.ts";

describe("decodeQueries", () => {
  it("rejects a query that is cut at any byte", () => {
    const body = encodeQueries([REVISION_QUERY]);
    for (let end = 1; end < body.length; end++)
      expect(decodeQueries(body.subarray(0, end))).toMatch(/truncated/);
  });

  it.each(["revision", "limit"])("rejects a negative %s", (field) => {
    expect(decodeQueries(encodeQueries([{ ...REVISION_QUERY, [field]: -1 }]))).toMatch(/negative/);
  });

  it("accepts a full batch, but no further query", () => {
    const full = Array.from({ length: MAX_BATCH_QUERIES }, () => REVISION_QUERY);
    expect(decodeQueries(encodeQueries(full))).toHaveLength(MAX_BATCH_QUERIES);
    expect(decodeQueries(encodeQueries([...full, REVISION_QUERY]))).toMatch(/too long/);
  });
});

describe("encodeReplies", () => {
  it("ends with the reply that fills the batch", () => {
    const kvs = [{ ...MISSING_KEY, value: new Uint8Array(BATCH_BYTES / 2) }];
    const body = encodeReplies([1, 2, 3], (count) => ({
      type: "range",
      revision: 1,
      count,
      kvs,
    }));
    expect(decodeReplies(body!)).toMatchObject([{ count: 1 }, { count: 2 }]);
  });

  it("returns null if no query has a reply", () => {
    expect(encodeReplies([1, 2], () => null)).toBeNull();
  });
});

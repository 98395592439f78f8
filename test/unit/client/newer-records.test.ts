/** Tests how the client reads a log that contains a record from a later release. */

import { describe, expect, it } from "vitest";
import type { LogOptions } from "../../../src/client/options.ts";
import { entriesOf, readLog } from "../../../src/client/reader.ts";
import type { ReadRequest } from "../../../src/formats/requests.ts";
import { pageOfKinds } from "../../support/client/record-page.ts";

/** The kinds of the records at the indexes 1 to 4. No release uses kind 200 yet. */
const KINDS = [0, 0, 200, 0];
const TOO_OLD = { code: "CLIENT_TOO_OLD", details: { index: 3 }, isRetryable: false };

const fetchPage = ({ from }: ReadRequest) => Promise.resolve(pageOfKinds(KINDS, Math.min(from, 5)));

/** Returns the indexes that a read yields, and the error that ends it or null. */
async function read(options: LogOptions, waitMs = 0, fetch = fetchPage) {
  const indexes: number[] = [];
  try {
    for await (const { index } of entriesOf(readLog(fetch, options, waitMs))) indexes.push(index);
    return { indexes, error: null };
  } catch (error) {
    return { indexes, error };
  }
}

describe("a read that meets an intact record of an unknown kind", () => {
  it.each([
    ["log", 0],
    ["follow", 1_000],
  ])("yields the entries before it, and then fails with CLIENT_TOO_OLD: %s", async (_, waitMs) => {
    expect(await read({}, waitMs)).toMatchObject({ indexes: [1, 2], error: TOO_OLD });
  });

  it("fails if the record is the first one, or is among the last entries", async () => {
    expect(await read({ from: 3 })).toMatchObject({ indexes: [], error: TOO_OLD });
    expect(await read({ last: 2 })).toMatchObject({ indexes: [], error: TOO_OLD });
  });

  it("succeeds if the requested range does not include the record", async () => {
    expect(await read({ to: 2 })).toEqual({ indexes: [1, 2], error: null });
    expect(await read({ from: 4 })).toEqual({ indexes: [4], error: null });
  });

  it("reports corruption instead if the checksum of the record is wrong", async () => {
    const page = pageOfKinds([0, 200]);
    page.bytes[page.bytes.length - 1]! ^= 1;
    const { error } = await read({}, 0, () => Promise.resolve(page));
    expect(error).toMatchObject({ code: "CORRUPT_RESPONSE" });
  });
});

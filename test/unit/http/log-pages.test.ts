/** Tests the ranges of the log that the gateway requests from the client. */

import { describe, expect, it } from "vitest";
import { READ_OPTION_RULES } from "../../../src/client/options.ts";
import { checkOptions } from "../../../src/client/validation.ts";
import { type PageSource, readPage } from "../../../src/http/log-pages.ts";
import { MAX_INDEX } from "../../../src/http/query.ts";

/** A client of an empty log, which validates its options as `RaftClient` does. */
const emptyLog: PageSource = {
  async *pages(options) {
    checkOptions(options, READ_OPTION_RULES);
    yield* [];
  },
};

describe("readPage", () => {
  it("returns no entries, instead of failing, if a client reads from the largest allowed index", async () => {
    const page = await readPage(emptyLog, MAX_INDEX, new AbortController().signal);
    expect(page).toEqual({ lines: new Uint8Array(0), next: MAX_INDEX });
  });
});

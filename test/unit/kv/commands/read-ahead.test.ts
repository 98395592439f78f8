/** Tests the pages that a slow reader of a list gets. */

import { setImmediate } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import type { KvPage } from "../../../../src/client/kv/types.ts";
import { readAhead } from "../../../../src/kv/commands/read-ahead.ts";

describe("readAhead", () => {
  it("delivers the pages that it has fetched before the error of a later one", async () => {
    async function* pages(): AsyncIterable<KvPage> {
      for (const count of [1, 2, 3]) yield { revision: 1, count, entries: [] };
      throw new Error("compacted");
    }
    const counts: number[] = [];
    const read = async (): Promise<void> => {
      for await (const { count } of readAhead(pages())) counts.push(await setImmediate(count));
    };
    await expect(read()).rejects.toThrow("compacted");
    expect(counts).toEqual([1, 2, 3]);
  });
});

/** Tests the output of `raft kv export` for lists of several pages. */

import { describe, expect, it } from "vitest";
import type { Terminal } from "../../../../src/cli/output/terminal.ts";
import type { KvEntry, KvPage } from "../../../../src/client/kv/types.ts";
import { exportKeys } from "../../../../src/kv/commands/export.ts";
import { parseKeyList } from "../../../../src/kv/commands/key-list.ts";

function entryOf(key: string): KvEntry {
  const bytes = Buffer.from(key);
  const numbers = { revision: 1, createRevision: 1, version: 1 };
  return { key, value: key, keyBytes: bytes, valueBytes: bytes, lease: null, ...numbers };
}

/** Exports pages with the given keys, after which the list fails if there is a `failure`. */
async function run(pages: string[][], failure?: Error) {
  const result = { output: "", messages: "", error: null as unknown };
  async function* listPages(): AsyncGenerator<KvPage, void> {
    for (const keys of pages) yield { revision: 1, count: 0, entries: keys.map(entryOf) };
    if (failure) throw failure;
  }
  const terminal = {
    writeOutput: async (text: string) => void (result.output += text),
    printMessage: (text: string) => void (result.messages += text),
  } as Terminal;
  await exportKeys({ key: "" }, { listPages }, { terminal }).catch((e) => (result.error = e));
  return result;
}

describe("exportKeys", () => {
  it.each([
    [[[]], []],
    [
      [["locks/a"], ["m", "n"], ["snapshots/a"], ["z"]],
      ["m", "n", "z"],
    ],
  ])("prints the pages %j as one indented list", async (pages, keys) => {
    const list = { keys: keys.map((key) => ({ key, value: key })) };
    expect((await run(pages)).output).toBe(`${JSON.stringify(list, null, 2)}\n`);
  });

  it("leaves a list that no import accepts if a later page fails", async () => {
    const failure = new Error("compacted");
    const { output, messages, error } = await run([["a", "b"]], failure);
    expect(error).toBe(failure);
    expect(messages).toContain("incomplete, and ends after 2 keys");
    expect(() => parseKeyList(output)).toThrow("not valid JSON");
  });
});

/** What `send` and `log` print, as golden text. */

import { describe, expect, it } from "vitest";
import { entryLine, receiptText, summaryLine } from "../../src/cli/receipts.ts";
import { entryJson } from "../../src/client/json.ts";
import type { LogEntry } from "../../src/client/types.ts";
import { receipt } from "./context.ts";

function entry(bytes: Uint8Array | string, changes: Partial<LogEntry> = {}): LogEntry {
  const payload = typeof bytes === "string" ? new TextEncoder().encode(bytes) : bytes;
  return { index: 7, term: 2, timeMs: 5, kind: "entry", bytes: payload, ...changes };
}

describe("a receipt", () => {
  it("says disk of node when one is the majority", () => {
    expect(receiptText({ ...receipt, holders: [1], tookMs: 12.6 }, false, ["x"])).toBe(
      "42  term 2, on the disk of node 1, 13ms\n",
    );
  });
});

describe("a long input", () => {
  it.each([
    [100_000, 45, 100_044, "100000 entries, 45 to 100044, 3.0ms"],
    [2, 45, 50, "2 entries, 45 to 50 with others between, 3.0ms"],
    [1, 45, 45, "1 entry, 45, 3.0ms"],
    [0, 0, 0, "0 entries: the input was empty"],
  ])("of %i entries, %i to %i", (entries, firstIndex, lastIndex, text) =>
    expect(summaryLine({ entries, firstIndex, lastIndex }, 3)).toBe(text),
  );
});

describe("an entry of raft log", () => {
  it.each([
    [entry("hello"), "7  hello"],
    [entry(""), "7  "],
    [entry("two\nlines\tand \u001b[31mred"), "7  two\\nlines\\tand \\x1b[31mred"],
    [entry(Uint8Array.of(0x61, 0xff, 0x62)), "7  a\\xffb"],
    [entry("", { kind: "noop" }), "7  (no-op: term 2 begins)"],
  ])("%#", (value, line) => expect(entryLine(value)).toBe(line));

  it("lists the members of a configuration", () => {
    const members = [
      { id: 1, incarnation: "", role: "voter" },
      { id: 4, incarnation: "", role: "learner" },
    ] as const;
    const configuration = { index: 7, members };
    expect(entryLine(entry("", { kind: "configuration", configuration }))).toBe(
      "7  (members: 1, 4 learner)",
    );
  });

  it("says what becomes of a name", () => {
    const change = { type: "done", name: "job", token: 4, exit: 3, tookMs: 5 } as const;
    const value = entry("", { kind: "done", change });
    expect(entryLine(value)).toBe("7  (done of job)");
    expect(entryJson(value, true)).toMatchObject({ kind: "done", change });
  });

  it("keeps a byte order mark, which belongs to the entry", () => {
    expect(entryJson(entry("\uFEFFx"), false)["entry"]).toBe("\uFEFFx");
  });
});

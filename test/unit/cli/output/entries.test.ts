/** Tests the exact text that `raft send` and `raft log` print for entries. */

import { describe, expect, it } from "vitest";
import {
  formatEntryLine,
  formatAppendResult,
  formatAppendSummary,
  formatVerboseEntryLine,
} from "../../../../src/cli/output/entries.ts";
import { entryJson } from "../../../../src/client/json.ts";
import type { LogEntry } from "../../../../src/client/types.ts";
import { APPEND_RESULT } from "../../../support/cli/sample-data.ts";

function entry(bytes: Uint8Array | string, changes: Partial<LogEntry> = {}): LogEntry {
  const payload = typeof bytes === "string" ? new TextEncoder().encode(bytes) : bytes;
  return { index: 7, term: 2, timeMs: 5, kind: "entry", bytes: payload, ...changes };
}

describe("formatAppendResult", () => {
  it("names the node that stored the entry if only one node did", () => {
    expect(
      formatAppendResult({ ...APPEND_RESULT, persistedOn: [1], tookMs: 12.6 }, false, ["x"]),
    ).toBe("42  term 2, committed in 13ms, stored on node 1\n");
  });
});

describe("formatVerboseEntryLine", () => {
  it("shows the term and the local time between the index and the entry", () => {
    const timeMs = new Date(2026, 11, 31, 12, 45, 49, 149).getTime();
    expect(formatVerboseEntryLine(entry("hello", { timeMs }))).toMatch(
      /^7  term 2  2026-12-31T12:45:49\.149\S+  hello$/,
    );
  });

  it("shows a time that no date can represent as a number", () => {
    expect(formatVerboseEntryLine(entry("a\nb", { timeMs: 9e15 }))).toBe(
      "7  term 2  9000000000000000ms  a\\nb",
    );
  });
});

describe("formatEntryLine for a format entry", () => {
  it("names the release that the later entries require", () => {
    const format = { index: 9, term: 3, timeMs: 0, kind: "format", format: 4_001_000 } as const;
    expect(formatEntryLine({ ...format, bytes: new Uint8Array(0) })).toBe(
      "9  (log format: later entries require raft 4.1.0 or newer)",
    );
  });
});

describe("formatEntryLine for an entry of the key-value store", () => {
  it("shows the revision at which an emptied store begins", () => {
    const cleared = entry("", { kind: "clear", clear: { revision: 900 } });
    expect(formatEntryLine(cleared)).toBe("7  (key-value store emptied, now at revision 900)");
  });
});

describe("formatAppendSummary", () => {
  it.each([
    [100_000, 45, 100_044, "Appended 100000 entries at indexes 45 to 100044 in 3 ms."],
    [2, 45, 50, "Appended 2 entries at indexes 45 to 50 in 3 ms. Other entries lie between them."],
    [1, 45, 45, "Appended 1 entry at index 45 in 3 ms."],
    [0, 0, 0, "Appended nothing, because the input was empty."],
  ])(
    "reports how many entries were appended and at which indexes (count: %i, first: %i, last: %i)",
    (entries, firstIndex, lastIndex, text) =>
      expect(formatAppendSummary({ entries, firstIndex, lastIndex }, 3)).toBe(text),
  );
});

describe("raft log output", () => {
  it.each([
    [entry("hello"), "7  hello"],
    [entry(""), "7  "],
    [entry("two\nlines\tand \u001b[31mred"), "7  two\\nlines\\tand \\x1b[31mred"],
    [entry(Uint8Array.of(0x61, 0xff, 0x62)), "7  a\\xffb"],
    [entry("", { kind: "noop" }), "7  (no-op: a new leader started term 2)"],
  ])("prints an entry on one line, with unprintable bytes escaped (case %#)", (value, line) =>
    expect(formatEntryLine(value)).toBe(line),
  );

  it("lists the members of a configuration", () => {
    const members = [
      { id: 1, incarnation: "", role: "voter" },
      { id: 4, incarnation: "", role: "learner" },
    ] as const;
    const configuration = { index: 7, members };
    expect(formatEntryLine(entry("", { kind: "configuration", configuration }))).toBe(
      "7  (membership: node 1 voter, node 4 learner)",
    );
  });

  it("shows the limits of a retention policy", () => {
    const policy = { bytes: 30e9, ageMs: null };
    const value = entry("", { kind: "retention", retention: policy });
    expect(formatEntryLine(value)).toBe("7  (retention policy: maximum size 30 GB)");
    expect(entryJson(value, true)).toMatchObject({ kind: "retention", retention: policy });
  });

  it("preserves a byte order mark at the start of an entry in JSON", () => {
    expect(entryJson(entry("\uFEFFx"), false)["entry"]).toBe("\uFEFFx");
  });
});

/**
 * Tests how `raft retention` parses limits, and how it describes the policy and the retained log.
 */

import { describe, expect, it } from "vitest";
import { formatAfterChange } from "../../../../src/cli/cluster/trimming.ts";
import { formatPolicy, parseRetentionLimit } from "../../../../src/cli/commands/retention.ts";
import { formatRetained } from "../../../../src/cli/output/retained-log.ts";
import { RaftError, SAFE_TO_RETRY } from "../../../../src/client/errors.ts";
import type { LogEntry } from "../../../../src/client/types.ts";
import { localTime } from "../../../support/cli/sample-data.ts";

const DAY_MS = 86_400_000;
const UNLIMITED = { bytes: null, ageMs: null };
const NO_LIMITS = {
  policy: UNLIMITED,
  defaultLimitBytes: null,
  cleanedBefore: 1,
  store: null,
};

describe("parseRetentionLimit", () => {
  it.each([
    ["30GB", { bytes: 30e9 }],
    ["1.5gb", { bytes: 1.5e9 }],
    ["500MB", { bytes: 500e6 }],
    ["2TB", { bytes: 2e12 }],
    ["30d", { ageMs: 30 * DAY_MS }],
    ["12h", { ageMs: DAY_MS / 2 }],
    ["unlimited", {}],
  ])('parses a size limit, an age limit or "unlimited": %s', (text, value) => {
    expect(parseRetentionLimit(text)).toEqual({ ok: true, value });
  });

  it.each(["", "0", "30", "0GB", "-1GB", "30 GB", "30m", "30GiB", "GB", "all", "1e3MB"])(
    "rejects an invalid limit and lists the accepted formats: %j",
    (text) => {
      const rule: unknown = expect.stringMatching(/30GB.*30d.*unlimited/);
      expect(parseRetentionLimit(text)).toEqual({ ok: false, rule });
    },
  );
});

function entryAt(index: number): LogEntry {
  const timeMs = localTime(14, 5) + index * DAY_MS;
  return { index, term: 1, timeMs, kind: "entry", bytes: new Uint8Array(1) };
}

describe("raft retention output", () => {
  it.each([
    [UNLIMITED, "unlimited (user entries are never deleted)."],
    [{ bytes: null, ageMs: DAY_MS }, "keep up to 1 day."],
    [
      { bytes: 30e9, ageMs: 30 * DAY_MS },
      "keep up to 30 GB or 30 days, whichever limit is reached first.",
    ],
  ])("prints a retention policy's size and age limits in one sentence: %o", (rule, text) => {
    expect(formatPolicy(rule)).toBe(`Retention policy: ${text}`);
  });

  it("shows which indexes the log contains and whether older entries were trimmed", () => {
    const log = { ...NO_LIMITS, firstIndex: 1, lastIndex: 9, gaps: [], bytes: 41e9 };
    expect(formatRetained(log, entryAt(2))).toBe(
      "The log covers indexes 1 to 9 (41 GB on each node). The oldest entry was written on 16 Nov.",
    );
    expect(formatRetained({ ...log, cleanedBefore: 7 }, entryAt(2))).toMatch(
      /\nBefore index 7, it has only user entries\.$/,
    );
    expect(formatRetained(log, null)).toMatch(/^The log covers .*41 GB.* only internal entries/);
    expect(formatRetained({ ...log, firstIndex: 9, bytes: null }, { index: 9, timeMs: null })).toBe(
      "Entries before index 9 have been trimmed.\nThe log covers index 9. The oldest entry is corrupt.",
    );
  });

  it("reports a completed trim as successful even if the cluster then becomes unavailable", async () => {
    const log = (): never => {
      throw new RaftError("NO_RESPONSE", "the cluster has no leader", { advice: SAFE_TO_RETRY });
    };
    const after = { ...NO_LIMITS, firstIndex: 5, lastIndex: 9, gaps: [], bytes: null };
    expect(await formatAfterChange({ log }, after)).toBe(
      "Entries before index 5 have been trimmed.\nThe command succeeded, but the oldest entry could not be read afterward: the cluster has no leader",
    );
  });

  it("tells the user that a restore skipped some log indexes, as long as the log still contains the gap", () => {
    const gaps = [
      { from: 13, to: 1e9 },
      { from: 1e9 + 6, to: 2e9 },
    ];
    const log = { ...NO_LIMITS, firstIndex: 1e9 + 1, lastIndex: 2e9 + 3, gaps, bytes: null };
    expect(formatRetained(log, entryAt(2)).match(/.*gap.*/g)).toEqual([
      "A restore or recovery left a gap: there are no entries at indexes 1000000006 to 2000000000.",
    ]);
  });
});

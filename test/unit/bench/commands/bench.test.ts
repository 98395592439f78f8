/** Tests the text and JSON reports of `raft bench`. */
import { describe, expect, it } from "vitest";
import { trimmedError } from "../../../../src/client/failures.ts";
import type { LogOptions } from "../../../../src/client/options.ts";
import type { LogEntry } from "../../../../src/client/types.ts";
import { stub } from "../../../support/stub.ts";
import type { LoadStats } from "../../../../src/bench/types.ts";
import {
  benchJson,
  readPastTrims,
  type BenchResult,
  formatBenchReport,
} from "../../../../src/bench/commands/bench.ts";

const CLOSED_LOOP = { outstanding: 64, rate: null, size: 100, seconds: 5, clients: 1 };
const OPEN_LOOP = { ...CLOSED_LOOP, outstanding: null, rate: 5_000, clients: 3 };

function benchResult(changes: Partial<LoadStats> = {}, problems: string[] = []): BenchResult {
  return {
    cluster: "raft",
    stats: {
      seconds: 5,
      entries: 156_021,
      entriesPerSecond: 31_204.2,
      bytesPerSecond: 3_120_420,
      latencySamples: 156_021,
      unsent: 0,
      sendDelayP50Us: 410,
      failure: null,
      ...{ leaderChanges: 0, longestPauseMs: 12.4, longestPauseAtMs: 3_104 },
      ...{ p50Us: 1_720.4, p90Us: 4_440, p99Us: 10_900, p999Us: 161_300, maxUs: 1_900_000 },
      ...changes,
    },
    verification: {
      verified: 187_224 - problems.length,
      trimmed: 0,
      problems,
      problemCount: problems.length,
    },
    acknowledged: 187_224,
    span: { firstIndex: 43, lastIndex: 187_266 },
  };
}

describe("raft bench report", () => {
  it("warns if the benchmark did not reach the requested rate", () => {
    const text = formatBenchReport(
      OPEN_LOOP,
      benchResult({ entries: 20_000, latencySamples: 25_000, unsent: 300 }),
    );
    expect(text).toContain("3 clients, 5000 entries per second, 100 bytes per entry");
    expect(text).toContain("from the time at which each entry was scheduled");
    expect(text).toContain(
      "Only 80% of the requested rate was reached. Scheduled entries that were never sent: 300.",
    );
    const atFullRate = formatBenchReport(OPEN_LOOP, benchResult({ entries: 25_000 }));
    expect(atFullRate).not.toContain("of the requested rate");
  });

  it("reports a failed verification if acknowledged entries are missing from the log", () => {
    const withMissingEntry = benchResult({}, [
      "entry 4 was acknowledged at 7 and is not in the log",
    ]);
    expect(formatBenchReport(CLOSED_LOOP, withMissingEntry)).not.toContain("Verified");
    expect(formatBenchReport(CLOSED_LOOP, withMissingEntry)).toContain(
      "NOT verified: 187223 of 187224 acknowledged",
    );
    expect(benchJson(CLOSED_LOOP, withMissingEntry, false)).toMatchObject({ verified: false });
    const partlyVerified = {
      ...benchResult(),
      verification: { verified: 1, trimmed: 0, problems: [], problemCount: 0 },
    };
    expect(benchJson(CLOSED_LOOP, partlyVerified, false)).toMatchObject({ verified: false });
  });

  it("shows the statistics but marks them as not verified if the log could not be read back", () => {
    const unread = { ...benchResult({ seconds: 2.2 }), verification: null };
    const text = formatBenchReport(CLOSED_LOOP, unread);
    expect(text).toContain("Measured for 2.2 s of the requested 5 s.\n");
    expect(text).toMatch(/^ENTRIES\/S /m);
    expect(text).toMatch(
      /: \d+ entries, between index \d+ and \d+\.\nNOT verified, because the log could not be read\.\nThe entries remain/,
    );
    expect(benchJson(CLOSED_LOOP, unread, false)).toMatchObject({ verified: false, seconds: 2.2 });
  });

  it("shows no statistics if nothing was measured", () => {
    const empty = { ...benchResult({ latencySamples: 0 }), acknowledged: 0, span: null };
    expect(formatBenchReport(CLOSED_LOOP, empty)).toBe(
      [
        `Cluster "raft": 1 client, 64 entries in flight, 100 bytes per entry. Nothing was measured.`,
        "",
        "No entries were acknowledged.",
      ].join("\n"),
    );
    expect(benchJson(CLOSED_LOOP, empty, false)).toMatchObject({ p50Us: null, maxUs: null });
  });
});

describe("readPastTrims", () => {
  it("keeps what it has read if a trim overtakes it, and continues at the reported index", async () => {
    const client = {
      async *log({ from }: LogOptions = {}) {
        yield stub<LogEntry>({ index: Number(from) });
        if (from === 2) throw trimmedError(3, 7);
      },
    };
    const read = await Array.fromAsync(readPastTrims(client, 2));
    expect(read).toEqual([{ index: 2 }, { from: 3, before: 7 }, { index: 7 }]);
  });
});

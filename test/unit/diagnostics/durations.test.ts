/** Tests the duration formats of messages and tables. */

import { describe, expect, it } from "vitest";
import { formatDuration, formatLatency } from "../../../src/diagnostics/durations.ts";

describe("formatDuration", () => {
  it.each([
    [-5, "0 ms", "0ms", "0ms"],
    [12.4, "12 ms", "12ms", "12ms"],
    [41_900, "41 s", "41s", "41s"],
    [130_000, "2 min", "2m", "2m10s"],
    [11_100_000, "3 h", "3h", "3h05m"],
    [86_400_000, "1 day", "1d", "1d00h"],
    [198_000_000, "2 days", "2d", "2d07h"],
  ])(
    "formats a duration in the sentence, short and compact styles (%d ms: %s, %s, %s)",
    (ms, sentence, short, compact) => {
      expect(formatDuration(ms)).toBe(sentence);
      expect(formatDuration(ms, "short")).toBe(short);
      expect(formatDuration(ms, "compact")).toBe(compact);
    },
  );
});

describe("formatLatency", () => {
  it.each([
    [0.31, "0 ms", "0.3ms"],
    [9.96, "10 ms", "10ms"],
    [1_940, "1.9 s", "1.9s"],
  ])(
    "formats a latency in the sentence and compact styles (%d ms: %s, %s)",
    (ms, sentence, compact) => {
      expect(formatLatency(ms)).toBe(sentence);
      expect(formatLatency(ms, "compact")).toBe(compact);
    },
  );
});

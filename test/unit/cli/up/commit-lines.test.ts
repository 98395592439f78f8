/** Tests how often a node on a terminal reports committed entries. */

import { describe, expect, it } from "vitest";
import { type Clock, systemClock } from "../../../../src/base/os/clock.ts";
import { logCommits } from "../../../../src/cli/up/commit-lines.ts";

/** Runs for 30 virtual seconds, and returns the time and the index of each line. */
async function linesOf(indexAt: (seconds: number) => number | undefined): Promise<string[]> {
  const end = new AbortController();
  const lines: string[] = [];
  let seconds = 0;
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => seconds * 1_000,
    after(delayMs, run) {
      seconds += delayMs / 1_000;
      queueMicrotask(seconds < 30 ? run : () => end.abort());
      return () => {};
    },
  };
  await logCommits(
    { lastClientIndex: () => indexAt(seconds) },
    ({ message }) => void lines.push(`${seconds} s: ${message.split(" ").at(-1)}`),
    clock,
    end.signal,
  );
  return lines;
}

describe("logCommits", () => {
  it("logs nothing if the log has no user entry", async () => {
    expect(await linesOf(() => 0)).toEqual([]);
  });

  it("logs an entry only once, even if the index is unknown in between", async () => {
    expect(await linesOf((seconds) => (seconds % 2 === 0 ? 7 : undefined))).toEqual(["0 s: 7"]);
  });

  it("logs every entry without a delay if a person sends one every two seconds", async () => {
    expect(await linesOf((seconds) => 1 + Math.floor(seconds / 2))).toEqual(
      Array.from({ length: 15 }, (_, count) => `${2 * count} s: ${count + 1}`),
    );
  });

  it("slows down under lasting load, and logs the last entry when the load ends", async () => {
    expect(await linesOf((seconds) => 100 * Math.min(seconds, 12))).toEqual([
      ...["0.5 s: 50", "1 s: 100", "1.5 s: 150"],
      ...["6.5 s: 650", "11.5 s: 1150", "13.5 s: 1200"],
    ]);
  });
});

/** Tests how the election timeout grows and shrinks. */

import { describe, expect, it } from "vitest";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import { AdaptiveTimeout, DELAY_MEMORY_MS } from "../../../src/raft/adaptive-timeout.ts";

describe("AdaptiveTimeout", () => {
  it.each([
    [249, [250, 250, 250]],
    [250, [500, 500, 500]],
    [600, [1_000, 1_000, 1_000]],
    [2_000, [1_000, 4_000, 4_000]],
    [5_000, [1_000, 4_000, 5_000]],
    [5_001, [250, 250, 250]],
  ])("responds to three delays of %i ms with the timeouts %j", (delayMs, expected) => {
    const timeout = new AdaptiveTimeout(DEFAULT_TIMINGS);
    const timeouts = [0, 10_000, 20_000].map((startedMs) => {
      timeout.recordDelay("it took", startedMs, startedMs + delayMs);
      return timeout.timings.electionMinMs;
    });
    expect(timeouts).toEqual(expected);
  });

  it("grows only once if one stall delays several things", () => {
    const timeout = new AdaptiveTimeout(DEFAULT_TIMINGS);
    timeout.recordDelay("a reply took", 0, 3_000);
    timeout.recordDelay("a commit took", 10, 3_001);
    expect(timeout.timings).toEqual({
      heartbeatMs: 50,
      electionMinMs: 1_000,
      electionMaxMs: 1_600,
    });
  });

  it("shrinks to the timeout that the remaining delays require", () => {
    const timeout = new AdaptiveTimeout(DEFAULT_TIMINGS);
    timeout.cover("a sync took", 2_000, 0);
    timeout.cover("a sync took", 300, 1_000);
    const states = [-1, 0, 1_000].map((offsetMs) => {
      timeout.expireDelays(DELAY_MEMORY_MS + offsetMs);
      return [timeout.timings.electionMinMs, timeout.reason];
    });
    expect(states).toEqual([
      [4_000, "a sync took 2000 ms"],
      [500, "a sync took 300 ms"],
      [250, null],
    ]);
  });

  it("keeps a configured timeout that exceeds the cap", () => {
    const timings = { heartbeatMs: 50, electionMinMs: 10_000, electionMaxMs: 16_000 };
    const timeout = new AdaptiveTimeout(timings);
    timeout.cover("a sync took", 20_000, 0);
    expect([timeout.timings, timeout.reason]).toEqual([timings, null]);
  });
});

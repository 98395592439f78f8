/**
 * Tests how the leader chooses the timestamps of new records from the wall clocks of the voters.
 */

import { describe, expect, it } from "vitest";
import {
  ClusterClock,
  type ClusterClockDependencies,
} from "../../../../src/node/replica/cluster-clock.ts";
import { stub } from "../../../support/stub.ts";

const HOUR_MS = 3_600_000;
const YEAR_MS = 8_766 * HOUR_MS;

/** Creates the `ClusterClock` of node 1, which leads the cluster. All clocks start at 0. */
function createLeader(voterCount: number) {
  const members = Array.from({ length: voterCount }, (_, i) => {
    return { id: i + 1, role: "voter" as const, incarnation: String(i + 1) };
  });
  const log = { state: { summary: { newestTimeMs: 0 } } };
  const time = { nowMs: 0, wallMs: 0 };
  const deps = stub<ClusterClockDependencies>({
    core: { configuration: { index: 1, members } },
    log,
    clock: { monotonicMs: () => time.nowMs, wallMs: () => time.wallMs },
    self: { incarnation: "1" },
  });
  const clocks = new ClusterClock(deps);
  const receiveReport = (id: number, wallMs: number): void =>
    clocks.handleReport(String(id), wallMs, 0);
  return { clocks, log, receiveReport, time };
}

describe("ClusterClock", () => {
  it("reports a clock that was set back behind the log, for a week", () => {
    const { clocks, log, time } = createLeader(1);
    time.wallMs = -YEAR_MS;
    clocks.update(0);
    expect(clocks.report().laterLogTimeMs).toBe(log.state.summary.newestTimeMs);
    time.nowMs = 7 * 24 * HOUR_MS;
    expect(clocks.report().laterLogTimeMs).toBeNull();
  });

  it("does not report a clock that was set forward and then corrected", () => {
    const { clocks, log } = createLeader(1);
    log.state.summary.newestTimeMs = YEAR_MS;
    expect(clocks.report().laterLogTimeMs).toBeNull();
  });

  it("timestamps entries with the leader's clock, unless that clock is far from the clocks of most voters", () => {
    const { clocks, receiveReport, time } = createLeader(3);
    time.wallMs = YEAR_MS;
    // A jump of the wall clock has no effect until the next call of `update`.
    expect(clocks.timeMs()).toBe(0);
    clocks.update(0);
    expect([clocks.timeMs(), clocks.agreedTimeMs()]).toEqual([YEAR_MS, null]);
    receiveReport(2, 0);
    expect([clocks.timeMs(), clocks.agreedTimeMs()]).toEqual([0, null]);
    receiveReport(3, 0);
    expect([clocks.timeMs(), clocks.agreedTimeMs()]).toEqual([0, 0]);
    time.wallMs = 60_000;
    clocks.update(0);
    expect(clocks.timeMs()).toBe(60_000);
  });

  it.each([
    ["the follower's clock", YEAR_MS, 0],
    ["the leader's clock", 0, YEAR_MS],
  ])(
    "chooses between two disagreeing clocks by ignoring the one that is months behind the log's timestamps (wrong: %s)",
    (_, localMs, otherMs) => {
      const { clocks, log, time } = createLeader(3);
      log.state.summary.newestTimeMs = YEAR_MS - 30 * 24 * HOUR_MS;
      time.wallMs = localMs;
      clocks.handleReport("2", otherMs, 0);
      expect(clocks.timeMs()).toBe(YEAR_MS);
    },
  );

  it("does not let old entries expire right after startup, because the clocks of all voters may be wrong", () => {
    const { clocks, receiveReport } = createLeader(3);
    receiveReport(2, 0);
    expect(clocks.agreedTimeMs()).toBe(0);
    expect(clocks.steadyTimeMs(0, YEAR_MS)).toBeNull();
  });

  it("lets a one-node cluster expire old entries once it has been running for the whole retention period", () => {
    const { clocks } = createLeader(1);
    expect(clocks.steadyTimeMs(59_999, 60_000)).toBeNull();
    expect(clocks.steadyTimeMs(60_000, 60_000)).not.toBeNull();
  });

  it("delays age-based retention in a one-node cluster for an hour after a start or a clock jump", () => {
    const { clocks, time } = createLeader(1);
    const advance = (ms: number): number | null => {
      time.nowMs += ms;
      time.wallMs += ms;
      clocks.update(time.nowMs);
      return clocks.steadyTimeMs(time.nowMs, YEAR_MS);
    };
    expect([advance(HOUR_MS - 1), advance(1)]).toEqual([null, HOUR_MS]);
    time.wallMs += YEAR_MS;
    expect([advance(1), advance(HOUR_MS - 1)]).toEqual([null, null]);
    expect(advance(1)).toBe(time.wallMs);
  });
});

/** What a leader makes of what members say of their disks. */

import { expect, it } from "vitest";
import {
  ClusterClock,
  type ClusterClockDependencies,
} from "../../../src/node/replica/cluster-clock.ts";
import { DiskQuorum, type DiskQuorumDependencies } from "../../../src/node/replica/disk-quorum.ts";
import { stub } from "../../support/stub.ts";

const HOUR_MS = 3_600_000;
const YEAR_MS = 8_766 * HOUR_MS;

/** Node 1 leads `count` voters. Its log has 1,000 bytes. */
function leader(count: number, roomBytes = Infinity) {
  const members = Array.from({ length: count }, (_, at) => {
    return { id: at + 1, role: "voter" as const, incarnation: String(at + 1) };
  });
  const log = { state: { summary: { recordBytes: 1_000, newestTimeMs: 0 } } };
  const time = { nowMs: 0, wallMs: 0 };
  const deps = stub<DiskQuorumDependencies & ClusterClockDependencies>({
    core: { configuration: { index: 1, members } },
    log,
    directory: { availableBytes: roomBytes },
    clock: { monotonicMs: () => time.nowMs, wallMs: () => time.wallMs },
    self: { id: 1, incarnation: "1" },
  });
  const disks = new DiskQuorum(deps);
  const clocks = new ClusterClock(deps);
  const hear = (id: number, fullAtBytes: number, nowMs = 0): void => {
    clocks.handleReport(String(id), 0, nowMs);
    disks.handleReport(String(id), fullAtBytes, nowMs);
  };
  return { disks, clocks, log, hear, time };
}

it("entries are taken while a majority has room for them, what it still lacks counted", () => {
  const { disks, log, hear } = leader(3);
  disks.update(0);
  expect(disks.isFull()).toBe(false);
  hear(2, 1_500);
  hear(3, 2_000);
  expect([disks.isFull(), disks.votersWithSpace(0)]).toEqual([false, [2, 3]]);
  log.state.summary.recordBytes = 1_999;
  expect([disks.isFull(), disks.votersWithSpace(0)]).toEqual([false, [3]]);
  log.state.summary.recordBytes = 2_000;
  expect([disks.isFull(), disks.votersWithSpace(0)]).toEqual([true, []]);
  hear(2, 9_000);
  expect(disks.isFull()).toBe(false);
});

it("one that is silent has no room, and where too few answer disks are not the trouble", () => {
  const { disks, hear } = leader(3);
  hear(2, 0);
  hear(3, 5_000);
  expect(disks.isFull()).toBe(false);
  hear(2, 0, 4_000);
  expect([disks.isFull(), disks.votersWithSpace(4_000)]).toEqual([true, []]);
  disks.update(9_000);
  expect(disks.isFull()).toBe(false);
});

it("the leader's own disk need not be among those with room", () => {
  const { disks, hear } = leader(3, 0);
  hear(2, 5_000);
  expect(disks.isFull()).toBe(true);
  hear(3, 5_000);
  expect(disks.isFull()).toBe(false);
});

it("the log has the leader's time, unless most voters' is far from that: one may be years ahead", () => {
  const { clocks, hear, time } = leader(3);
  time.wallMs = YEAR_MS;
  // Nobody sees a jump before the clocks are compared.
  expect(clocks.timeMs()).toBe(0);
  clocks.update(0);
  expect([clocks.timeMs(), clocks.agreedTimeMs()]).toEqual([YEAR_MS, null]);
  hear(2, 0);
  expect([clocks.timeMs(), clocks.agreedTimeMs()]).toEqual([0, null]);
  hear(3, 0);
  expect([clocks.timeMs(), clocks.agreedTimeMs()]).toEqual([0, 0]);
  time.wallMs = 60_000;
  clocks.update(0);
  expect(clocks.timeMs()).toBe(60_000);
});

it.each([
  ["the other one's is years behind", YEAR_MS, 0],
  ["its own is", 0, YEAR_MS],
])("where only two are known and %s, the log has the time that goes on", (_, ownMs, otherMs) => {
  const { clocks, log, time } = leader(3);
  log.state.summary.newestTimeMs = YEAR_MS - 30 * 24 * HOUR_MS;
  time.wallMs = ownMs;
  clocks.handleReport("2", otherMs, 0);
  expect(clocks.timeMs()).toBe(YEAR_MS);
});

it("delays deletion after a start even if the voters agree, because they may share a wrong clock", () => {
  const { clocks, hear } = leader(3);
  hear(2, 0);
  expect(clocks.agreedTimeMs()).toBe(0);
  expect(clocks.steadyTimeMs(0, YEAR_MS)).toBeNull();
});

it("delays deletion by a single voter no longer than the age limit", () => {
  const { clocks } = leader(1);
  expect(clocks.steadyTimeMs(59_999, 60_000)).toBeNull();
  expect(clocks.steadyTimeMs(60_000, 60_000)).not.toBeNull();
});

it("a single voter's clock that jumps lets nothing go for an hour, nor does that of a start", () => {
  const { clocks, time } = leader(1);
  const pass = (ms: number): number | null => {
    time.nowMs += ms;
    time.wallMs += ms;
    clocks.update(time.nowMs);
    return clocks.steadyTimeMs(time.nowMs, YEAR_MS);
  };
  expect([pass(HOUR_MS - 1), pass(1)]).toEqual([null, HOUR_MS]);
  time.wallMs += YEAR_MS;
  expect([pass(1), pass(HOUR_MS - 1)]).toEqual([null, null]);
  expect(pass(1)).toBe(time.wallMs);
});

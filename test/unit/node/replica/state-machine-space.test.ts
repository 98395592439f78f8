/** Tests the headroom for snapshots, and what the leader does about a state machine's large log. */

import { describe, expect, it, vi } from "vitest";
import type { RetentionPolicy } from "../../../../src/base/types.ts";
import { LogCleaner } from "../../../../src/node/replica/log-cleaner.ts";
import {
  LogTrimmer,
  type LogTrimmerDependencies,
} from "../../../../src/node/replica/log-trimmer.ts";
import {
  isWorthCleaning,
  snapshotGraceMs,
  snapshotHeadroomBytes,
} from "../../../../src/node/replica/state-machine-space.ts";
import type { StateMachineRow } from "../../../../src/protocol/state-machines.ts";
import { NO_CLEANING } from "../../../../src/state/retention.ts";
import { stub } from "../../../support/stub.ts";

const SEGMENT_BYTES = 10e6;

/** Returns the row of a state machine with a snapshot of the log up to `lastIncludedIndex`. */
function rowOf(id: number, lastIncludedIndex: number, bytes = 0): StateMachineRow {
  const snapshot = {
    lastIncludedIndex,
    recordIndex: lastIncludedIndex + 2,
    attemptId: 1,
    bytes,
    timeMs: 0,
  };
  return { name: `machine-${id}`, version: 1, id, snapshot };
}

/** Creates a leader whose committed log has `segments` closed segments of ten entries and 10 MB. */
function createLeader(segments: number, rows: readonly StateMachineRow[], limitBytes?: number) {
  const policy: RetentionPolicy = { bytes: limitBytes ?? null, ageMs: null };
  const summary = {
    lastClientIndex: 0,
    trim: { index: 0, firstEntry: 1 },
    cleaning: NO_CLEANING,
    retention: { index: limitBytes === undefined ? 0 : 1, policy },
    stateMachines: { rows, lastDeleteIndex: 0 },
  };
  const log = {
    closedSegments: Array.from({ length: segments }, (_, i) => {
      const indexes = { firstIndex: i * 10 + 1, lastIndex: i * 10 + 10, lastClientIndex: 0 };
      return { ...indexes, recordBytes: SEGMENT_BYTES, clientBytes: 0, newestTimeMs: 0 };
    }),
    recordBytes: segments * SEGMENT_BYTES,
    firstReadableIndex: 1,
    copiedBytes: 0,
    get firstRetainedIndex(): number {
      return this.firstReadableIndex;
    },
    state: { summary },
  };
  const core = { commitIndex: segments * 10 + 1, term: 3, termAt: () => 3 };
  const disk = { availableBytes: Infinity };
  const appended: Uint8Array[] = [];
  const deps = stub<LogTrimmerDependencies>({
    core,
    log,
    clusterClock: { agreedTimeMs: () => 0, steadyTimeMs: () => 0 },
    diskQuorum: { availableBytes: () => disk.availableBytes },
    append: (_: number, payload: Uint8Array) => core.commitIndex + appended.push(payload),
  });
  return { trimmer: new LogTrimmer(deps), deps, core, log, summary, disk, appended };
}

describe("snapshotHeadroomBytes", () => {
  it.each([
    ["is 0 without a state machine", 500, [], 0],
    ["is the size of a small log, so that it takes half of a small disk", 4, [0], 40e6],
    ["is 128 MB for a large log without snapshots", 500, [0], 128e6],
    ["lets every state grow fivefold", 500, [200e6, 20e6], 1_228e6],
  ])("%s", (_, segments, sizes, expected) => {
    const { deps } = createLeader(
      segments,
      sizes.map((bytes, i) => rowOf(i + 1, 5, bytes)),
    );
    expect(snapshotHeadroomBytes(deps.log)).toBe(expected);
  });
});

describe("LogTrimmer without a size limit", () => {
  /** Returns the end and the size of the copies of each cleaning that one check starts. */
  function plannedCleanings({ trimmer }: ReturnType<typeof createLeader>): unknown[] {
    const start = vi.spyOn(LogCleaner.prototype, "maybeStart").mockImplementation(() => {});
    trimmer.applyRetentionPolicy(0);
    const { calls } = start.mock;
    start.mockRestore();
    return calls;
  }

  it("cleans a log of commands down to 256 MB, also after its last state machine was deleted", () => {
    const leader = createLeader(30, [rowOf(1, 290)]);
    expect(plannedCleanings(leader)).toEqual([[41, 0]]);
    leader.summary.stateMachines = { rows: [], lastDeleteIndex: 295 };
    expect(plannedCleanings(leader)).toEqual([[41, 0]]);
    expect([leader.appended, leader.trimmer.diagnostics]).toEqual([[], []]);
  });

  it("stops at the last segment that no state machine needs", () => {
    expect(plannedCleanings(createLeader(30, [rowOf(1, 25)]))).toEqual([[21, 0]]);
  });

  it.each([
    ["cleans a log with some user entries", 4e6, [[41, 16e6]], 1],
    ["leaves a log alone that is mostly user entries, and asks for no snapshot", 6e6, [], null],
  ])("%s", (_, clientBytes, expected, snapshotNeededId) => {
    const leader = createLeader(30, [rowOf(1, 290)]);
    for (const segment of leader.log.closedSegments)
      Object.assign(segment, { clientBytes, lastClientIndex: segment.lastIndex });
    expect(plannedCleanings(leader)).toEqual(expected);
    leader.summary.stateMachines = { rows: [rowOf(1, 2)], lastDeleteIndex: 0 };
    expect(plannedCleanings(leader)).toEqual([]);
    expect(leader.trimmer.snapshotNeededId).toBe(snapshotNeededId);
  });
});

describe("isWorthCleaning", () => {
  it("accepts a smaller gain while the copies still fit on a disk that is filling up", () => {
    expect([isWorthCleaning(15, 10, 100), isWorthCleaning(15, 10, 19)]).toEqual([false, true]);
    expect(isWorthCleaning(12, 10, 19)).toBe(false);
  });
});

describe("LogTrimmer with a state machine that keeps the log above its policy", () => {
  it("waits for the regular snapshot, unless the disks are nearly full", () => {
    const { trimmer, disk } = createLeader(9, [rowOf(1, 10, 20e6)], 1e6);
    trimmer.applyRetentionPolicy(0);
    expect(trimmer.snapshotNeededId).toBeNull();
    disk.availableBytes = 150e6;
    trimmer.applyRetentionPolicy(1_000);
    expect(trimmer.snapshotNeededId).toBe(1);
  });

  it("asks for no snapshot on full disks if the log holds only the latest snapshots", () => {
    const { trimmer, disk } = createLeader(9, [rowOf(1, 10, 40e6), rowOf(2, 50, 40e6)], 1e6);
    disk.availableBytes = 50e6;
    trimmer.applyRetentionPolicy(0);
    expect(trimmer.snapshotNeededId).toBeNull();
  });

  it("asks the oldest state machine, and warns only if no snapshot arrives in time", () => {
    const { trimmer, summary } = createLeader(50, [rowOf(1, 20), rowOf(2, 10)], 1e6);
    const check = (nowMs: number) => {
      trimmer.applyRetentionPolicy(nowMs);
      return [trimmer.snapshotNeededId, trimmer.diagnostics.map(({ type }) => type)];
    };
    expect(check(0)).toEqual([2, []]);
    summary.stateMachines = { rows: [rowOf(1, 20), rowOf(2, 15)], lastDeleteIndex: 0 };
    expect(trimmer.snapshotNeededId).toBeNull();
    expect(check(50_000)).toEqual([2, []]);
    expect(check(140_000)).toEqual([2, []]);
    expect(check(150_000)).toEqual([2, ["retention blocked"]]);
  });

  it("trims nothing and warns immediately if the state machine is incomplete", () => {
    const { trimmer, log, appended } = createLeader(3, [rowOf(1, 2)], 1e6);
    log.firstReadableIndex = 5;
    trimmer.applyRetentionPolicy(0);
    expect(trimmer.diagnostics).toMatchObject([
      { type: "retention blocked", stateMachine: { name: "machine-1", isIncomplete: true } },
    ]);
    expect(trimmer.handleRequest({ type: "trim", firstEntry: 6 }).response).toMatchObject({
      text: expect.stringContaining("cannot be trimmed until the state machine is deleted"),
    });
    expect(appended).toEqual([]);
  });
});

describe("snapshotGraceMs", () => {
  it("allows for the time that a large snapshot takes, but for no more than ten minutes", () => {
    expect([256e6, 2e9, 1e12].map(snapshotGraceMs)).toEqual([60_000, 400_000, 600_000]);
  });
});

/** Tests the headroom for snapshots, and what the leader does about the store's large log. */

import { describe, expect, it, vi } from "vitest";
import type { RetentionPolicy } from "../../../../src/base/types.ts";
import { LogCleaner } from "../../../../src/node/disk-space/log-cleaner.ts";
import {
  LogTrimmer,
  type LogTrimmerDependencies,
} from "../../../../src/node/disk-space/log-trimmer.ts";
import {
  isWorthCleaning,
  snapshotTimeoutMs,
  snapshotHeadroomBytes,
} from "../../../../src/node/disk-space/store-space.ts";
import { type StoreState, UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { NO_CLEANING } from "../../../../src/storage/state/retention.ts";
import { stub } from "../../../support/stub.ts";

const SEGMENT_BYTES = 10e6;

/** Returns the state of a store with a snapshot of the log up to `lastIncludedIndex`. */
function storeAt(lastIncludedIndex: number, bytes = 0): StoreState {
  const snapshot = {
    lastIncludedIndex,
    recordIndex: lastIncludedIndex + 2,
    attemptId: 1,
    bytes,
    revision: 1,
    timeMs: 0,
  };
  return { ...UNUSED_STORE, firstCommandIndex: 1, snapshot };
}

/** Creates a leader whose committed log has `segments` closed segments of ten entries and 10 MB. */
function createLeader(segments: number, store: StoreState, limitBytes?: number) {
  const policy: RetentionPolicy = { bytes: limitBytes ?? null, ageMs: null };
  const summary = {
    lastClientIndex: 0,
    trim: { index: 0, firstEntry: 1 },
    cleaning: NO_CLEANING,
    retention: { index: limitBytes === undefined ? 0 : 1, policy },
    store,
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
    oldestHead: { retention: null },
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
    ["is 0 for an unused store", 500, UNUSED_STORE, 0],
    ["is the size of a small log, so that it takes half of a small disk", 4, storeAt(5), 40e6],
    ["is 128 MB for a large log without snapshots", 500, storeAt(5), 128e6],
    ["lets the store grow fivefold", 500, storeAt(5, 220e6), 1_228e6],
  ])("%s", (_, segments, store, expected) => {
    const { deps } = createLeader(segments, store);
    expect(snapshotHeadroomBytes(deps.log)).toBe(expected);
  });
});

describe("LogTrimmer without a size limit", () => {
  /** Returns the end and the size of the copies of each cleaning that one check starts. */
  function plannedCleanings({ trimmer }: ReturnType<typeof createLeader>): unknown[] {
    const start = vi.spyOn(LogCleaner.prototype, "maybeStart").mockImplementation(() => {});
    trimmer.applyRetentionPolicy(0, Infinity);
    const { calls } = start.mock;
    start.mockRestore();
    return calls;
  }

  it("cleans a log of commands down to 256 MB, also after the store was emptied", () => {
    const leader = createLeader(30, storeAt(290));
    expect(plannedCleanings(leader)).toEqual([[41, 0]]);
    leader.summary.store = {
      ...storeAt(0),
      snapshot: null,
      clear: { index: 295, timeMs: 0, revision: 9 },
    };
    expect(plannedCleanings(leader)).toEqual([[41, 0]]);
    expect([leader.appended, leader.trimmer.diagnostics]).toEqual([[], []]);
  });

  it("stops at the last segment that the store does not need", () => {
    expect(plannedCleanings(createLeader(30, storeAt(25)))).toEqual([[21, 0]]);
  });

  it.each([
    ["cleans a log with some user entries", 4e6, [[41, 16e6]], true],
    ["leaves a log alone that is mostly user entries, and asks for no snapshot", 6e6, [], false],
  ])("%s", (_, clientBytes, expected, isSnapshotNeeded) => {
    const leader = createLeader(30, storeAt(290));
    for (const segment of leader.log.closedSegments)
      Object.assign(segment, { clientBytes, lastClientIndex: segment.lastIndex });
    expect(plannedCleanings(leader)).toEqual(expected);
    leader.summary.store = storeAt(2);
    expect(plannedCleanings(leader)).toEqual([]);
    expect(leader.trimmer.isSnapshotNeeded).toBe(isSnapshotNeeded);
  });
});

describe("isWorthCleaning", () => {
  it("accepts a smaller gain while the copies still fit on a disk that is filling up", () => {
    expect([isWorthCleaning(15, 10, 100), isWorthCleaning(15, 10, 19)]).toEqual([false, true]);
    expect(isWorthCleaning(12, 10, 19)).toBe(false);
  });
});

describe("LogTrimmer with a store that keeps the log above its policy", () => {
  it("waits for the regular snapshot, unless the disks are nearly full", () => {
    const { trimmer, disk } = createLeader(9, storeAt(10, 20e6), 1e6);
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(trimmer.isSnapshotNeeded).toBe(false);
    disk.availableBytes = 150e6;
    trimmer.applyRetentionPolicy(1_000, Infinity);
    expect(trimmer.isSnapshotNeeded).toBe(true);
  });

  it("asks for no snapshot on full disks if the log holds only the latest snapshot", () => {
    const { trimmer, disk } = createLeader(9, storeAt(10, 80e6), 1e6);
    disk.availableBytes = 50e6;
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(trimmer.isSnapshotNeeded).toBe(false);
  });

  it("asks for a snapshot, and warns only if none arrives in time", () => {
    const { trimmer, summary } = createLeader(50, storeAt(10), 1e6);
    const check = (nowMs: number) => {
      trimmer.applyRetentionPolicy(nowMs, Infinity);
      return [trimmer.isSnapshotNeeded, trimmer.diagnostics.map(({ type }) => type)];
    };
    expect(check(0)).toEqual([true, []]);
    summary.store = storeAt(15);
    expect(trimmer.isSnapshotNeeded).toBe(false);
    expect(check(50_000)).toEqual([true, []]);
    expect(check(140_000)).toEqual([true, []]);
    expect(check(150_000)).toEqual([true, ["retention blocked"]]);
  });

  it("trims nothing and warns immediately if the store is incomplete", () => {
    const { trimmer, log, appended } = createLeader(3, storeAt(2), 1e6);
    log.firstReadableIndex = 5;
    trimmer.applyRetentionPolicy(0, Infinity);
    expect(trimmer.diagnostics).toMatchObject([
      { type: "retention blocked", store: { isIncomplete: true } },
    ]);
    expect(trimmer.handleRequest({ type: "trim", firstEntry: 6 }, Infinity).response).toMatchObject(
      {
        text: expect.stringContaining("lacks a part of the store"),
      },
    );
    expect(appended).toEqual([]);
  });
});

describe("snapshotTimeoutMs", () => {
  it("allows for the time that a large snapshot takes, but for no more than ten minutes", () => {
    expect([256e6, 2e9, 1e12].map(snapshotTimeoutMs)).toEqual([60_000, 400_000, 600_000]);
  });
});

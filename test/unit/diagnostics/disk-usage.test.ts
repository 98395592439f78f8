/** Tests the diagnostics for full and filling disks, and the size limit that they suggest. */

import { describe, expect, it } from "vitest";
import {
  diagnoseFillingDisk,
  diagnoseFullDisks,
  estimateTimeUntilFull,
} from "../../../src/diagnostics/disk-usage.ts";
import { LAB_NODES } from "../../support/cli/sample-data.ts";

const DAY_MS = 86_400_000;
const RETAIN_ALL = { bytes: null, ageMs: null };

describe("diagnoseFullDisks", () => {
  it.each([
    ["suggests a limit that leaves room for snapshots", 90e6, 5e6, 20e6, false],
    ["also names a store that would keep the log above that limit", 90e6, 30e6, 20e6, true],
    ["suggests no limit while a store retains nearly all the log", 90e6, 44e6, null, true],
    ["names only the store if the current limit is low enough", 10e6, 45e6, null, true],
  ])("%s", (_, limitBytes, retainedBytes, suggestedLimitBytes, isNamed) => {
    const retention = { firstIndex: 7, retainedBytes, isIncomplete: false };
    const store = { headroomBytes: 45e6, limitBytes, retention };
    const sizes = { logBytes: 45e6, freeBytes: 37e6, diskBytes: 100e6, fullInMs: null };
    const [diagnostic] = diagnoseFullDisks([{ peer: LAB_NODES[3], ...sizes, store }]);
    expect(diagnostic).toMatchObject({ suggestedLimitBytes, headroomBytes: 45e6 });
    expect("store" in diagnostic!).toBe(isNamed);
  });

  it.each([
    [
      "suggests limiting a large log to three quarters of its current size",
      41e9,
      300e6,
      250e9,
      30e9,
    ],
    [
      "suggests a lower size limit if trimming a quarter of the log would not free enough space",
      2e9,
      10e6,
      250e9,
      900e6,
    ],
    [
      "suggests no size limit if the log is only a small part of the disk's contents",
      16e6,
      300e6,
      250e9,
      null,
    ],
    ["suggests a size limit for the log even if the disk is very small", 28e6, 8.3e6, 42e6, 20e6],
    ["suggests no size limit if the disk's capacity is unknown", 28e6, 0, 0, null],
  ])("%s", (_, logBytes, freeBytes, diskBytes, suggestedLimitBytes) => {
    const usage = { peer: LAB_NODES[3], logBytes, freeBytes, diskBytes, fullInMs: null };
    expect(diagnoseFullDisks([usage])).toMatchObject([
      { peers: [LAB_NODES[3]], logBytes, diskBytes, suggestedLimitBytes },
    ]);
  });

  it("suspects a quota only on the nodes that have more free space than they need", () => {
    const full = { logBytes: 1e6, fullInMs: null };
    const diagnostics = diagnoseFullDisks([
      { ...full, peer: LAB_NODES[1], freeBytes: 0, diskBytes: 100e6 },
      { ...full, peer: LAB_NODES[2], freeBytes: 400e6, diskBytes: 250e9 },
      { ...full, peer: LAB_NODES[3], freeBytes: 241e9, diskBytes: 250e9 },
    ]);
    expect(diagnostics).toMatchObject([
      { peers: [LAB_NODES[1], LAB_NODES[2]] },
      { peers: [LAB_NODES[3]], isQuotaLikely: true },
    ]);
    expect(diagnostics[0]).not.toHaveProperty("isQuotaLikely");
  });

  it("suggests the lowest of the log size limits if several nodes need to trim their logs", () => {
    const full = { freeBytes: 0, diskBytes: 250e9, fullInMs: null };
    const usages = [
      { ...full, peer: LAB_NODES[1], logBytes: 41e9 },
      { ...full, peer: LAB_NODES[2], logBytes: 1e6 },
      { ...full, peer: LAB_NODES[3], logBytes: 12e9 },
    ];
    expect(diagnoseFullDisks(usages)).toMatchObject([
      { peers: [LAB_NODES[1], LAB_NODES[3]], suggestedLimitBytes: 9e9 },
      { peers: [LAB_NODES[2]], suggestedLimitBytes: null },
    ]);
    expect(diagnoseFullDisks([])).toEqual([]);
  });
});

describe("estimateTimeUntilFull", () => {
  /** The segments of a log that has grown by one 1 GB segment per day for ten days. */
  const closedSegments = Array.from({ length: 10 }, (_, day) => {
    const firstIndex = day * 100 + 1;
    const range = { firstIndex, lastIndex: firstIndex + 99 };
    return {
      ...range,
      recordBytes: 1e9,
      lastClientIndex: range.lastIndex,
      newestTimeMs: (day + 1) * DAY_MS,
    };
  });
  const nowMs = 10 * DAY_MS + 1;

  it.each([
    ["extrapolates the log's growth during the last week", 12e9, RETAIN_ALL, 12],
    [
      "returns null if a size limit on the log keeps the disk from filling up",
      12e9,
      { bytes: 20e9, ageMs: null },
      null,
    ],
    [
      "returns null if an age limit on the log keeps the disk from filling up",
      12e9,
      { bytes: null, ageMs: 20 * DAY_MS },
      null,
    ],
    [
      "returns an estimate if the retention size limit is too large for the disk",
      12e9,
      { bytes: 30e9, ageMs: null },
      12,
    ],
  ])("%s", (_, availableBytes, policy, days) => {
    const fullInMs = estimateTimeUntilFull(availableBytes, 10e9, policy, closedSegments, nowMs);
    expect(fullInMs === null ? null : Math.round(fullInMs / DAY_MS)).toBe(days);
  });

  it("returns null for a log that has too little history or has stopped growing", () => {
    expect(estimateTimeUntilFull(1, 0, RETAIN_ALL, [], nowMs)).toBe(null);
    expect(
      estimateTimeUntilFull(1, 1e9, RETAIN_ALL, closedSegments.slice(0, 2), DAY_MS + 60_000),
    ).toBe(null);
    expect(estimateTimeUntilFull(1, 1e9, RETAIN_ALL, closedSegments, 99 * DAY_MS)).toBe(null);
  });
});

describe("diagnoseFillingDisk", () => {
  it("warns about the first disk that is expected to fill up within 30 days", () => {
    const usage = { freeBytes: 9e9, diskBytes: 250e9, logBytes: 41e9 };
    const later = { ...usage, peer: LAB_NODES[1], fullInMs: 20 * DAY_MS };
    const first = { ...usage, peer: LAB_NODES[3], fullInMs: 12 * DAY_MS };
    expect(diagnoseFillingDisk([later, first])).toMatchObject([
      { peer: LAB_NODES[3], suggestedLimitBytes: 30e9 },
    ]);
    expect(diagnoseFillingDisk([{ ...later, fullInMs: 31 * DAY_MS }])).toEqual([]);
    expect(diagnoseFillingDisk([{ ...later, fullInMs: null }])).toEqual([]);
  });
});

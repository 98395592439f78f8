/** When a disk is said to be full or to fill up, and how much of the log to keep then. */

import { describe, expect, it } from "vitest";
import {
  diagnoseFillingDisk,
  diagnoseFullDisks,
  estimateTimeUntilFull,
} from "../../../src/diagnostics/disk-usage.ts";
import { lab } from "../../support/cli/cli-fixture.ts";

const DAY_MS = 86_400_000;
const RETAIN_ALL = { bytes: null, ageMs: null };

describe("a full disk", () => {
  it.each([
    ["a large log goes to three quarters", 41e9, 300e6, 250e9, 30e9],
    ["... or further, where that is not enough", 2e9, 10e6, 250e9, 900e6],
    ["a small log is not what fills it", 16e6, 300e6, 250e9, null],
    ["a small disk has little to spare", 28e6, 8.3e6, 42e6, 20e6],
    ["one of which nobody can tell", 28e6, 0, 0, null],
  ])("%s", (_, logBytes, freeBytes, diskBytes, suggestedLimitBytes) => {
    const usage = { peer: lab[3], logBytes, freeBytes, diskBytes, fullInMs: null };
    expect(diagnoseFullDisks([usage])).toMatchObject([
      { peers: [lab[3]], logBytes, diskBytes, suggestedLimitBytes },
    ]);
  });

  it("is told with others that the same helps, and then of the most that all can keep", () => {
    const full = { freeBytes: 0, diskBytes: 250e9, fullInMs: null };
    const usages = [
      { ...full, peer: lab[1], logBytes: 41e9 },
      { ...full, peer: lab[2], logBytes: 1e6 },
      { ...full, peer: lab[3], logBytes: 12e9 },
    ];
    expect(diagnoseFullDisks(usages)).toMatchObject([
      { peers: [lab[1], lab[3]], suggestedLimitBytes: 9e9 },
      { peers: [lab[2]], suggestedLimitBytes: null },
    ]);
    expect(diagnoseFullDisks([])).toEqual([]);
  });
});

describe("the time until a disk is full", () => {
  /** A gigabyte a day for ten days, a segment each. */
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
    ["goes by the last week", 12e9, RETAIN_ALL, 12],
    ["does not end where the rule ends the log before", 12e9, { bytes: 20e9, ageMs: null }, null],
    ["or the age of its entries", 12e9, { bytes: null, ageMs: 20 * DAY_MS }, null],
    ["ends all the same if the rule is too large", 12e9, { bytes: 30e9, ageMs: null }, 12],
  ])("%s", (_, availableBytes, policy, days) => {
    const fullInMs = estimateTimeUntilFull(availableBytes, 10e9, policy, closedSegments, nowMs);
    expect(fullInMs === null ? null : Math.round(fullInMs / DAY_MS)).toBe(days);
  });

  it("is not foreseen in a young log, nor in one that does not grow", () => {
    expect(estimateTimeUntilFull(1, 0, RETAIN_ALL, [], nowMs)).toBe(null);
    expect(
      estimateTimeUntilFull(1, 1e9, RETAIN_ALL, closedSegments.slice(0, 2), DAY_MS + 60_000),
    ).toBe(null);
    expect(estimateTimeUntilFull(1, 1e9, RETAIN_ALL, closedSegments, 99 * DAY_MS)).toBe(null);
  });

  it("is told of the first disk, if it is soon", () => {
    const usage = { freeBytes: 9e9, diskBytes: 250e9, logBytes: 41e9 };
    const later = { ...usage, peer: lab[1], fullInMs: 20 * DAY_MS };
    const first = { ...usage, peer: lab[3], fullInMs: 12 * DAY_MS };
    expect(diagnoseFillingDisk([later, first])).toMatchObject([
      { peer: lab[3], suggestedLimitBytes: 30e9 },
    ]);
    expect(diagnoseFillingDisk([{ ...later, fullInMs: 31 * DAY_MS }])).toEqual([]);
    expect(diagnoseFillingDisk([{ ...later, fullInMs: null }])).toEqual([]);
  });
});

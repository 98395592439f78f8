/** Tests the automatic compaction of a store, at a thousandth of the real sizes. */

import { describe, expect, it } from "vitest";
import { HistoryRetention } from "../../../../src/kv/store/history-retention.ts";
import { SIZE_LIMITS } from "../../../../src/formats/kv/limits.ts";
import { StoreFixture } from "../../../support/etcd/store-fixture.ts";

const LIMITS = { defaultQuotaBytes: 512_000, maxHistoryBytes: 16_000 };
const YEAR_MS = 365 * 86_400_000;

/** Overwrites a key with versions of `size` bytes, and returns the number of retained revisions. */
function overwrite(fixture: StoreFixture, count: number, intervalMs: number, size = 101): number {
  for (let written = 0; written < count; written++) {
    fixture.timeMs += intervalMs;
    fixture.put("k", ".".repeat(size - 101));
  }
  return fixture.store.revision - Math.max(1, fixture.store.compactRevision);
}

describe("the history of a store", () => {
  it.each([
    ["runs evenly", 0],
    ["jumps forward by a year", YEAR_MS],
    ["jumps back by a year", -YEAR_MS],
  ])("covers ten to twelve minutes if the clock %s", (_, jumpMs) => {
    const fixture = new StoreFixture(LIMITS);
    overwrite(fixture, 800, 1_000);
    fixture.timeMs += jumpMs;
    const seconds = Array.from({ length: 800 }, () => overwrite(fixture, 1, 1_000));
    expect(Math.min(...seconds)).toBeGreaterThanOrEqual(600);
    expect(Math.max(...seconds)).toBeLessThanOrEqual(720);
  });

  it("is the same on a replica that starts from snapshots", () => {
    const [running, restarted] = [new StoreFixture(LIMITS), new StoreFixture(LIMITS)];
    for (let round = 0; round < 30; round++) {
      restarted.reload();
      expect(overwrite(restarted, 13, 3_000)).toBe(overwrite(running, 13, 3_000));
    }
    expect(running.store.compactRevision).toBeGreaterThan(0);
  });

  it("is compacted only beyond 16 kB, however old it is", () => {
    const fixture = new StoreFixture(LIMITS);
    // Each version counts 100 bytes and its one-byte key.
    expect(overwrite(fixture, 158, YEAR_MS)).toBe(158);
    const retained = Array.from({ length: 300 }, () => overwrite(fixture, 1, YEAR_MS));
    expect([Math.min(...retained), Math.max(...retained)]).toEqual([159, 180]);
  });

  it("stays within a quarter of the quota, and follows a lower quota in small steps", () => {
    const fixture = new StoreFixture(LIMITS);
    // The newest revision and up to 2 kB are retained in addition to the budget.
    expect(overwrite(fixture, 300, 1, 1_000)).toBe(131);
    fixture.apply({ type: "setQuota", quotaBytes: 100_000 });
    expect(overwrite(fixture, 1, 1, 1_000)).toBe(128);
    expect(overwrite(fixture, 50, 1, 1_000)).toBe(27);
  });

  it("stays near the budget if each write supersedes far more than one step frees", () => {
    const fixture = new StoreFixture(LIMITS);
    fixture.put("large", ".".repeat(100_000));
    overwrite(fixture, 300, 1, 1_000);
    for (let count = 0; count < 40; count++) fixture.put("large", "", { ignoreValue: true });
    expect(fixture.store.historyBytes).toBeLessThan(128_000 + 101_000);
  });
});

describe("HistoryRetention", () => {
  it("retains an imported history beyond the budget until it is old", () => {
    const retention = new HistoryRetention(SIZE_LIMITS);
    const keys = { compactRevision: -1, historyBytes: 300e6, revisionThatFrees: () => 7 };
    retention.handleImport(300e6);
    const targets = Array.from({ length: 720 }, (_, second) => {
      retention.handleWrite(100 + second, YEAR_MS + second * 1_000);
      return retention.nextCompaction(keys, 300e6, 512e6);
    });
    expect(targets.indexOf(7)).toBeGreaterThanOrEqual(600);
  });
});

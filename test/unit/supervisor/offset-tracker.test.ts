/** Tests when a consumer saves its offset, and when it must pause until the offset is saved. */

import { describe, expect, it } from "vitest";
import { OffsetTracker } from "../../../src/supervisor/offset-tracker.ts";

describe("a reader", () => {
  it("begins nothing while an entry that ended 2 s ago is in no position (schedule 25)", () => {
    const tracker = new OffsetTracker(10);
    tracker.markProcessed(11, 0);
    // A position that went out since says nothing before it is written.
    expect([
      tracker.offsetToSave,
      tracker.canStartEntry(1_999),
      tracker.canStartEntry(2_000),
    ]).toEqual([11, true, false]);
    tracker.markProcessed(12, 1_500);
    tracker.markSaved(11);
    expect([tracker.canStartEntry(3_400), tracker.canStartEntry(3_500)]).toEqual([true, false]);
    tracker.markSaved(12);
    expect([tracker.offsetToSave, tracker.canStartEntry(1e9)]).toEqual([null, true]);
  });

  it("does not wait for an entry that took an hour and has just ended", () => {
    const tracker = new OffsetTracker(0);
    tracker.markProcessed(1, 3_600_000);
    expect(tracker.canStartEntry(3_600_001)).toBe(true);
  });

  it("writes no position for the cluster's own entries alone, unless they are many", () => {
    const tracker = new OffsetTracker(10);
    tracker.skipTo(1_000);
    expect(tracker.offsetToSave).toBe(null);
    tracker.skipTo(1_011);
    expect(tracker.offsetToSave).toBe(1_011);
  });
});

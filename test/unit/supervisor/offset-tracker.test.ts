/** Tests when a consumer saves its offset, and when it must pause until the offset is saved. */

import { describe, expect, it } from "vitest";
import { OffsetTracker } from "../../../src/supervisor/offset-tracker.ts";

describe("OffsetTracker (a consumer's position in the log)", () => {
  it("pauses the consumer if its progress has not been saved for 2 s", () => {
    const tracker = new OffsetTracker(10);
    tracker.markProcessed(11, 0);
    // The 2 s limit counts from the end of the oldest unsaved entry. Sending an offset must not
    // restart the limit, because the cluster may never commit that offset.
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

  it("lets the consumer continue even if a single entry took an hour to process", () => {
    const tracker = new OffsetTracker(0);
    tracker.markProcessed(1, 3_600_000);
    expect(tracker.canStartEntry(3_600_001)).toBe(true);
  });

  it("saves the position after skipping many internal entries, but not after skipping only a few", () => {
    const tracker = new OffsetTracker(10);
    tracker.skipTo(1_000);
    expect(tracker.offsetToSave).toBe(null);
    tracker.skipTo(1_011);
    expect(tracker.offsetToSave).toBe(1_011);
  });

  it("saves the position after skipping a few large internal entries, such as snapshot chunks", () => {
    const tracker = new OffsetTracker(10);
    tracker.skipTo(11, 600_000);
    expect(tracker.offsetToSave).toBe(null);
    tracker.skipTo(12, 600_000);
    expect(tracker.offsetToSave).toBe(12);
    tracker.markSaved(12);
    tracker.skipTo(13, 100);
    expect(tracker.offsetToSave).toBe(null);
  });
});

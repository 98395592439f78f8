/** Tests the file in which a node with a corrupt log records how far the log had reached. */

import { describe, expect, it } from "vitest";
import {
  CORRUPTION_MARKER_FILE,
  CorruptionMarker,
} from "../../../../src/storage/directory/corruption-marker.ts";
import { wipeDisk } from "../../../../src/storage/directory/wipe.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";

/** A replacement for random numbers that makes a power cut discard all unsynced data. */
const discardUnsynced = (): number => 1;

describe("CorruptionMarker (a file that stops a node with a corrupt log from voting)", () => {
  it("stays on disk until the log is repaired to its former length", () => {
    const disk = new FakeDisk();
    expect(CorruptionMarker.open(disk, false, 9).index).toBe(0);
    expect(disk.exists(CORRUPTION_MARKER_FILE)).toBe(false);
    expect(CorruptionMarker.open(disk, true, 8).index).toBe(8);
    disk.powerCut(discardUnsynced);
    expect(CorruptionMarker.open(disk, false, 5).index).toBe(8);
    expect(CorruptionMarker.open(disk, true, 6).index).toBe(8);
    expect(CorruptionMarker.open(disk, true, 12).index).toBe(12);
    disk.powerCut(discardUnsynced);
    expect(CorruptionMarker.open(disk, false, 11).index).toBe(12);
    expect(CorruptionMarker.open(disk, false, 12).index).toBe(0);
    expect(disk.exists(CORRUPTION_MARKER_FILE)).toBe(false);
  });

  it("still blocks voting if the marker file itself is corrupt", () => {
    const disk = new FakeDisk();
    CorruptionMarker.open(disk, true, 8);
    disk.flipBit(CORRUPTION_MARKER_FILE, 3);
    expect(CorruptionMarker.open(disk, false, 5).index).toBe(5);
  });

  it("throws if the marker file cannot be synced", () => {
    const disk = new FakeDisk();
    disk.faults.push({ operation: "sync", path: CORRUPTION_MARKER_FILE, code: "EIO", after: 0 });
    expect(() => CorruptionMarker.open(disk, true, 8)).toThrow(
      expect.objectContaining({ code: "EIO" }),
    );
  });

  it("is deleted when the data directory is wiped", () => {
    const disk = new FakeDisk();
    CorruptionMarker.open(disk, true, 8);
    wipeDisk(disk);
    expect(disk.list()).toEqual([]);
  });
});

/**
 * Tests the durability rules and the fault injection of `FakeDisk`, on which storage tests rely.
 */

import { describe, expect, it } from "vitest";
import type { DiskError, DiskFile } from "../../../src/os/disk.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import { drainMicrotasks } from "../../support/storage/log-fixture.ts";

describe("FakeDisk truncation", () => {
  it("discards unsynced data beyond the new end of the file", async () => {
    const disk = new FakeDisk();
    const file = disk.open("a", true);
    disk.syncDirectory();
    for (const position of [0, 6]) file.writeSync(position, new Uint8Array(4).fill(7));
    file.truncateAsync(3);
    await drainMicrotasks();
    file.fsyncSync();
    disk.powerCut(() => 0);
    expect(disk.open("a", false).readSync(0, 10)).toEqual(new Uint8Array(3).fill(7));
  });
});

describe("FakeDisk writeDurablyAsync", () => {
  const writeDurably = (file: DiskFile, bytes: Uint8Array): Promise<DiskError | null> =>
    new Promise((resolve) => file.writeDurablyAsync(2, bytes, resolve));

  it("makes the data survive a power cut once the callback has run", async () => {
    const disk = new FakeDisk();
    const file = disk.open("a", true);
    disk.syncDirectory();
    expect(await writeDurably(file, new Uint8Array([7]))).toBeNull();
    disk.powerCut(() => 0.99, 0);
    expect(disk.open("a", false).readSync(0, 9)).toEqual(new Uint8Array([0, 0, 7]));
  });

  it.each(["write", "sync"] as const)(
    "passes an I/O error to the callback (failing step: %s)",
    async (operation) => {
      const disk = new FakeDisk();
      disk.faults.push({ operation, path: "a", code: "EIO", after: 0 });
      expect(await writeDurably(disk.open("a", true), new Uint8Array([7]))).toMatchObject({
        code: "EIO",
      });
    },
  );
});

describe("FakeDisk asynchronous sync", () => {
  /** Returns a disk whose syncs complete only when the test calls the queued functions. */
  function createManualDisk(): { disk: FakeDisk; completions: (() => void)[] } {
    const completions: (() => void)[] = [];
    return { disk: new FakeDisk({ schedule: (run) => completions.push(run) }), completions };
  }
  const byte = (value: number): Uint8Array => new Uint8Array([value]);

  it("persists only the writes that preceded the sync, even if two syncs finish out of order", () => {
    for (const order of [
      [0, 1],
      [1, 0],
    ]) {
      const { disk, completions } = createManualDisk();
      const file = disk.open("a", true);
      disk.syncDirectory();
      file.writeSync(0, byte(1));
      file.fsyncAsync(() => {});
      file.writeSync(0, byte(2));
      file.fsyncAsync(() => {});
      file.writeSync(0, byte(3));
      for (const i of order) completions[i]?.();
      expect(disk.durableBytes("a")).toEqual(byte(2));
    }
  });

  it("persists only the file names that existed when the directory sync began", () => {
    const { disk, completions } = createManualDisk();
    disk.open("a", true);
    disk.syncDirectoryAsync(() => {});
    disk.rename("a", "b");
    disk.open("c", true);
    completions[0]?.();
    expect(disk.durableList()).toEqual(["a"]);
  });
});

describe("FakeDisk writeSync", () => {
  it("writes only part of the data if the disk is full or the write fails", () => {
    const disk = new FakeDisk({ capacityBytes: 100 });
    const file = disk.open("a", true);
    expect(() => file.writeSync(0, new Uint8Array(150))).toThrow("ENOSPC");
    expect(file.size()).toBe(100);
    disk.remove("a");
    expect(disk.usedBytes()).toBe(100);
    file.close();
    expect(disk.usedBytes()).toBe(0);
    disk.faults.push({ operation: "write", path: "b", code: "EIO", after: 0 });
    const other = disk.open("b", true);
    expect(() => other.writeSync(0, new Uint8Array(50))).toThrow("EIO");
    expect(other.size()).toBe(25);
  });
});

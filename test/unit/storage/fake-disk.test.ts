/** What the in-memory disk owes those who look at it from outside. */

import { describe, expect, it } from "vitest";
import type { DiskError, DiskFile } from "../../../src/os/disk.ts";
import { drainMicrotasks } from "../../support/storage/log-fixture.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";

describe("a cut", () => {
  it("takes what was written behind it and not yet synced", async () => {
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

describe("a write off the loop", () => {
  const told = (file: DiskFile, bytes: Uint8Array): Promise<DiskError | null> =>
    new Promise((resolve) => file.writeDurablyAsync(2, bytes, resolve));

  it("survives a power cut once it was told", async () => {
    const disk = new FakeDisk();
    const file = disk.open("a", true);
    disk.syncDirectory();
    expect(await told(file, new Uint8Array([7]))).toBeNull();
    disk.powerCut(() => 0.99, 0);
    expect(disk.open("a", false).readSync(0, 9)).toEqual(new Uint8Array([0, 0, 7]));
  });

  it.each(["write", "sync"] as const)("that fails at its %s says so, once", async (operation) => {
    const disk = new FakeDisk();
    disk.faults.push({ operation, path: "a", code: "EIO", after: 0 });
    expect(await told(disk.open("a", true), new Uint8Array([7]))).toMatchObject({ code: "EIO" });
  });
});

describe("a sync that is under way", () => {
  /** A disk whose syncs end when the test says so. */
  function slow(): { disk: FakeDisk; ends: (() => void)[] } {
    const ends: (() => void)[] = [];
    return { disk: new FakeDisk({ schedule: (run) => ends.push(run) }), ends };
  }
  const byte = (value: number): Uint8Array => new Uint8Array([value]);

  it("covers what was written when it began, in whatever order several end", () => {
    for (const order of [
      [0, 1],
      [1, 0],
    ]) {
      const { disk, ends } = slow();
      const file = disk.open("a", true);
      disk.syncDirectory();
      file.writeSync(0, byte(1));
      file.fsyncAsync(() => {});
      file.writeSync(0, byte(2));
      file.fsyncAsync(() => {});
      file.writeSync(0, byte(3));
      for (const at of order) ends[at]?.();
      expect(disk.durableBytes("a")).toEqual(byte(2));
    }
  });

  it("covers the names that were there when it began", () => {
    const { disk, ends } = slow();
    disk.open("a", true);
    disk.syncDirectoryAsync(() => {});
    disk.rename("a", "b");
    disk.open("c", true);
    ends[0]?.();
    expect(disk.durableList()).toEqual(["a"]);
  });
});

it("a write that fails has written a part, as far as there was room", () => {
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

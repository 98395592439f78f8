/**
 * Tests the log on a full disk, where it must stay readable, repair corruption once there is space,
 * and reopen after a crash. Also checks how much disk space a log uses.
 */

import { describe, expect, it } from "vitest";
import { MAX_ENTRY_BYTES } from "../../../../src/base/limits.ts";
import { encodeBackup, encodeRetention } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import type { StorageOptions } from "../../../../src/storage/open.ts";
import { LOG_LIMITS } from "../../../../src/storage/types.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createLogFixture,
  createTestStorage,
  corruptRecord,
  startFlush,
  readWithSeek,
  offerRepair,
  nextRecord,
  openTestStorage,
  createCorruptLog,
  drainMicrotasks,
  SMALL_LIMITS,
  readTexts,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

/** Storage options for a disk on which only the reserve is free. Client entries may not use it. */
const ONLY_RESERVE_FREE: Partial<StorageOptions> = {
  canAllocate: (_, purpose) => purpose !== "entries",
};

describe("log repair on a full disk", () => {
  it("waits until there is free space, and then succeeds", async () => {
    const { disk, intactRecord } = await createCorruptLog();
    const { log } = openTestStorage(disk);
    for (let tick = 0; tick < 50; tick += 1) {
      log.tick(tick * 10);
      await drainMicrotasks();
    }
    const files = disk.list();
    disk.capacityBytes = disk.usedBytes() + 100;
    for (let attempt = 0; attempt < 2; attempt += 1)
      expect(await offerRepair(log, intactRecord)).toBe(false);
    expect(log.repair.corruptRanges).toMatchObject([{ from: 2, to: 2 }]);
    expect(disk.list()).toEqual(files);
    disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    expect(await offerRepair(log, intactRecord)).toBe(true);
    expect(readTexts(log)).toEqual(["one", "x".repeat(200)]);
    log.close();
  });

  it("may use the emergency reserve of disk space, because the node cannot vote until the repair is done", async () => {
    const { disk, intactRecord } = await createCorruptLog();
    const { log } = openTestStorage(disk, SMALL_LIMITS, ONLY_RESERVE_FREE);
    expect([log.isStateKnown, log.acceptsEntries]).toEqual([false, false]);
    expect(await offerRepair(log, intactRecord)).toBe(true);
    expect([log.isStateKnown, log.acceptsEntries]).toEqual([true, false]);
    log.close();
  });

  it("lets appends to the active segment continue while the repair waits for space", async () => {
    const { disk, log } = createLogFixture();
    disk.capacityBytes = disk.usedBytes();
    const intactRecord = await appendAndFlush(log, 1, ["x".repeat(200)]);
    // Append enough entries to evict the first entry from the cache.
    for (let i = 0; i < 6; i += 1) await appendAndFlush(log, 1, ["x".repeat(1_000)]);
    corruptRecord(disk, intactRecord);
    expect([readWithSeek(log, 1), log.acceptsEntries]).toEqual([null, false]);
    expect(await offerRepair(log, intactRecord)).toBe(false);
    appendText(log, 1, ["more"]);
    startFlush(log);
    await drainMicrotasks();
    expect([log.isFlushing, log.unflushedBytes]).toEqual([false, 0]);
    log.close();
  });

  it("leaves the disk space that is reserved for log compaction untouched", async () => {
    const { disk, log } = createLogFixture(SMALL_LIMITS, {
      canAllocate: (_, purpose) => purpose === "deletion",
    });
    const intactRecord = await appendAndFlush(log, 1, ["x".repeat(200)]);
    for (let i = 0; i < 6; i += 1) await appendAndFlush(log, 1, ["x".repeat(1_000)]);
    corruptRecord(disk, intactRecord);
    const files = disk.list();
    expect(readWithSeek(log, 1)).toBe(null);
    for (let tick = 0; tick < 30; tick += 1) {
      log.repair.handleData(intactRecord, () => {});
      log.tick(tick * 100);
      await drainMicrotasks();
    }
    expect([disk.list(), log.repair.corruptRanges.length]).toEqual([files, 1]);
    log.close();
  });
});

describe("DiskLog on a full disk", () => {
  it("leaves no partial file if the preallocation of the next segment fails", async () => {
    const { disk, log } = createLogFixture();
    const before = disk.usedBytes();
    disk.capacityBytes = before + 5_000;
    await drainMicrotasks();
    expect(log.acceptsEntries).toBe(false);
    expect(disk.usedBytes()).toBe(before);
    log.close();
  });

  it("reopens after a crash with all acknowledged entries", async () => {
    const { disk, ...first } = createLogFixture();
    let { log } = first;
    let nowMs = 0;
    const advance = async (ms: number): Promise<void> => {
      for (const endMs = nowMs + ms; nowMs < endMs; nowMs += 10) {
        log.tick(nowMs);
        await drainMicrotasks();
      }
    };
    await advance(500);
    disk.capacityBytes = disk.usedBytes() + 100;
    let acknowledged = 0;
    // Keep appending, as a leader keeps sending entries to a follower whose disk is full.
    for (let i = 1; !log.isFlushing; i += 1) {
      appendText(log, 1, [`${i} ${"x".repeat(1_000)}`]);
      startFlush(log, (id) => (acknowledged = id), i);
      await advance(20);
    }
    expect(log.acceptsEntries).toBe(false);
    await advance(200);
    disk.crash();
    ({ log } = openTestStorage(disk));
    expect(readTexts(log)).toHaveLength(acknowledged);
    log.close();
  });

  it("uses its emergency disk space for a retention policy change, but not for ordinary entries", async () => {
    const { log } = createLogFixture(SMALL_LIMITS, ONLY_RESERVE_FREE);
    let nowMs = 0;
    const flushedIndexes: number[] = [];
    const advance = async (): Promise<void> => {
      for (let tick = 0; tick < 30; tick += 1) {
        startFlush(log, (index) => flushedIndexes.push(index), log.lastIndex);
        nowMs += 100;
        log.tick(nowMs);
        await drainMicrotasks();
      }
    };
    // Append more data than the existing segment can hold.
    for (let i = 1; i <= 20; i += 1) {
      appendText(log, 1, ["x".repeat(1_000)]);
      await advance();
    }
    // The report of a backup may not use the reserve either.
    log.append(nextRecord(log, 1, [encodeBackup(20)], { kind: RECORD_KIND.backup }));
    await advance();
    expect([log.acceptsEntries, log.isFlushing]).toEqual([false, true]);
    const policy = encodeRetention({ bytes: 5, ageMs: null });
    log.append(nextRecord(log, 1, [policy], { kind: RECORD_KIND.retention }));
    await advance();
    expect([log.isFlushing, flushedIndexes.at(-1)]).toEqual([false, 22]);
    log.close();
  });
});

const MIB = 1_048_576;
const ENTRY = "x".repeat(MIB / 2);

describe("the disk usage of a log", () => {
  it("stays below 9 MiB after 20 crashes that each force a new segment", async () => {
    const disk = new FakeDisk();
    createTestStorage(disk, LOG_LIMITS);
    for (let crashes = 0; crashes < 20; crashes++) {
      const { log } = openTestStorage(disk, LOG_LIMITS);
      // Crash after two batches without a sync marker, so that the next start begins a new segment.
      for (const text of ["one", "two"]) await appendAndFlush(log, 1, [text]);
      disk.crash();
    }
    openTestStorage(disk, LOG_LIMITS).log.close();
    expect(disk.usedBytes() / MIB).toBeLessThan(9);
  });

  it("stays below 60 files for 6 MiB of entries, because segments get larger as the log grows", async () => {
    const limits = { ...LOG_LIMITS, minSegmentBytes: 16_384 };
    const { disk, log } = createLogFixture(limits);
    for (let entries = 0; entries < 6 * MIB; entries += 40_000) {
      await appendAndFlush(log, 1, ["x".repeat(40_000)]);
    }
    expect(disk.list().length).toBeLessThan(60);
  });

  it("never exceeds 9 MiB plus four thirds of the size of the entries", async () => {
    const { disk, log } = createLogFixture(LOG_LIMITS);
    let nowMs = 0;
    for (let entries = 0; entries < 100 * MIB; entries += ENTRY.length) {
      await appendAndFlush(log, 1, [ENTRY]);
      log.markCommitted(log.lastIndex);
      for (let tick = 0; tick < 10; tick++) log.tick((nowMs += 10));
      expect(disk.usedBytes() / MIB).toBeLessThan(9 + (entries / MIB) * (4 / 3));
    }
  });

  it("wastes half of each segment on the largest entries, but only while the log is short", async () => {
    const { disk, log } = createLogFixture(LOG_LIMITS);
    const largest = "x".repeat(MAX_ENTRY_BYTES);
    let nowMs = 0;
    for (let entries = 0; entries < 120 * MIB; entries += largest.length) {
      await appendAndFlush(log, 1, [largest]);
      log.markCommitted(log.lastIndex);
      for (let tick = 0; tick < 10; tick++) log.tick((nowMs += 10));
      const [early, late] = [Math.min(entries / MIB, 64), Math.max(0, entries / MIB - 64)];
      expect(disk.usedBytes() / MIB).toBeLessThan(17 + early * 2 + late * (4 / 3));
    }
  });
});

/**
 * Tests reads of entries that are not in the cache, such as those that an earlier process wrote.
 */

import { describe, expect, it } from "vitest";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { LOG_LIMITS, type LogRead } from "../../../../src/storage/types.ts";
import type { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createLogFixture,
  contentsOf,
  CountingDisk,
  corruptRecord,
  startFlush,
  flushAll,
  readWithSeek,
  openTestStorage,
  drainMicrotasks,
  readTexts,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const BATCH_MAGIC = "RFB2";

const LIMITS = {
  minSegmentBytes: 1_048_576,
  maxSegmentBytes: 1_048_576,
  maxCacheBytes: 65_536,
  cachePageBytes: 16_384,
  maxSessions: 8,
};
const READ_BYTES = 57_000;

/**
 * Returns a closed log of three full segments and part of a fourth. `middle` is a record in the
 * second segment, and `bytes` is the total size of the records.
 */
async function fullSegments(): Promise<{ disk: FakeDisk; middle: Uint8Array; bytes: number }> {
  const { disk, log, hardStateFile } = createLogFixture(LIMITS);
  let middle: Uint8Array = new Uint8Array(0);
  let bytes = 0;
  for (let i = 0; bytes < 3.2 * LIMITS.maxSegmentBytes; i++) {
    const record = appendText(log, 1, [`entry ${i} `.padEnd(9_000, ".")]);
    if (i === 150) middle = record;
    bytes += record.length;
    if (i % 7 === 0) await flushAll(log);
  }
  await flushAll(log);
  log.close();
  hardStateFile.close();
  return { disk, middle, bytes };
}

describe("reading old log segments from disk", () => {
  it("reads less than 1.6 bytes from disk per byte of records during a sequential scan", async () => {
    const { disk, bytes } = await fullSegments();
    const counted = new CountingDisk(disk);
    const { log } = openTestStorage(counted.disk, LIMITS);
    const before = counted.readBytes;
    for (let next = 1; next <= log.lastIndex;) {
      const page = log.read(next, READ_BYTES);
      expect(page?.firstIndex).toBe(next);
      next = (page?.lastIndex ?? log.lastIndex) + 1;
    }
    expect((counted.readBytes - before) / bytes).toBeLessThan(1.6);
    log.close();
  });

  it("keeps the returned data valid until the caller releases the read buffers", async () => {
    const { log } = openTestStorage((await fullSegments()).disk, LIMITS);
    const first = log.read(1, READ_BYTES)?.bytes ?? new Uint8Array(0);
    const copy = new Uint8Array(first);
    const second = log.read(100, READ_BYTES)?.bytes;
    expect(second?.buffer).not.toBe(first.buffer);
    expect(first).toEqual(copy);
    log.releaseReadBuffers();
    const again = [1, 50].map((index) => log.read(index, READ_BYTES)?.bytes.buffer);
    expect(new Set(again)).toEqual(new Set([first.buffer, second?.buffer]));
    log.close();
  });

  it("retains at most 4 MiB of read buffers for reuse", async () => {
    const { log } = openTestStorage((await fullSegments()).disk, LIMITS);
    const readAll = (): Set<ArrayBufferLike | undefined> =>
      new Set(Array.from({ length: 100 }, (_, i) => log.read(1 + i, READ_BYTES)?.bytes.buffer));
    const before = readAll();
    expect(before.size).toBe(100);
    log.releaseReadBuffers();
    const again = [...readAll()].filter((buffer) => before.has(buffer)).length;
    expect(again).toBeGreaterThan(0);
    expect(again).toBeLessThanOrEqual((4 << 20) / 65_536);
    log.close();
  });

  it("reports a corrupt record's index range, and can still read the entries after that range", async () => {
    const { disk, middle } = await fullSegments();
    corruptRecord(disk, middle);
    const { log } = openTestStorage(disk, LIMITS);
    // The corrupt range extends to the end of the batch, because later checksums depend on the
    // corrupt record.
    expect(readWithSeek(log, 156, READ_BYTES)?.firstIndex).toBe(156);
    expect(log.repair.corruptRanges.map(({ from, to }) => [from, to])).toEqual([[151, 155]]);
    expect(log.read(151, READ_BYTES)).toBeNull();
    expect(log.read(150, READ_BYTES)?.lastIndex).toBe(150);
    expect(readTexts(log).length).toBe(150);
    log.close();
  });

  it("ignores corruption in a batch that holds no entries", async () => {
    const { disk, log: original } = createLogFixture(LIMITS);
    const appendTen = async (prefix: string): Promise<void> => {
      for (let i = 0; i < 10; i++) await appendAndFlush(original, 1, [`${prefix} ${i}`]);
    };
    await appendTen("before");
    for (const nowMs of [200, 400]) original.tick(nowMs);
    await appendTen("after");
    disk.crash();
    corruptFirstSyncMarker(disk);
    const { log } = openTestStorage(disk, LIMITS);
    expect(log.repair.corruptRanges).toEqual([]);
    // Read as a leader does for a follower: a page of entries, then the checksum that precedes the
    // next page.
    expect(log.read(1, READ_BYTES)?.lastIndex).toBe(10);
    expect(log.checksumAt(10)?.lastIndex).toBe(10);
    expect(readWithSeek(log, 11, READ_BYTES)?.firstIndex).toBe(11);
    log.close();
  });
});

/** Limits with which every segment has the maximum size, as in a busy log. */
const MAX_SEGMENT_LIMITS = { ...LOG_LIMITS, minSegmentBytes: LOG_LIMITS.maxSegmentBytes };

/**
 * Returns a closed log of one full segment and part of another. `middle` is a record near the
 * middle of the full segment, and `index` is its last index.
 */
async function fullSegment(): Promise<{ disk: FakeDisk; middle: Uint8Array; index: number }> {
  const { disk, log } = createLogFixture(MAX_SEGMENT_LIMITS);
  const entries = Array.from({ length: 64 }, (_, i) => `${i} ${"x".repeat(1_000)}`);
  let middle: Uint8Array = new Uint8Array(0);
  let index = 0;
  for (let bytes = 0; bytes < 1.05 * MAX_SEGMENT_LIMITS.maxSegmentBytes; bytes += middle.length) {
    const record = appendText(log, 1, entries);
    if (bytes < 0.6 * MAX_SEGMENT_LIMITS.maxSegmentBytes) [middle, index] = [record, log.lastIndex];
    await flushAll(log);
  }
  log.close();
  return { disk, middle, index };
}

describe("searching for an entry in a log segment of 32 MiB", () => {
  /** Seeks to `index`, and returns the largest number of bytes read in one loop iteration. */
  function maxBytesPerIteration(
    disk: FakeDisk,
    index: number,
    expected: Uint8Array | null,
  ): number {
    const counted = new CountingDisk(disk);
    const { log } = openTestStorage(counted.disk, MAX_SEGMENT_LIMITS);
    let maxBytes = 0;
    let read: LogRead | null = null;
    for (let iteration = 1; iteration === 1 || log.isReadPending(index); iteration += 1) {
      const before = counted.readBytes;
      log.tick(iteration);
      read = log.read(index, 1);
      log.releaseReadBuffers();
      maxBytes = Math.max(maxBytes, counted.readBytes - before);
    }
    expect(read?.bytes ?? null).toEqual(expected);
    log.close();
    return maxBytes;
  }

  it("reads less than 2 MiB at a time, so that the event loop is not blocked", async () => {
    const { disk, middle, index } = await fullSegment();
    expect(maxBytesPerIteration(disk, index, middle)).toBeLessThan(1 << 20);
    corruptRecord(disk, middle);
    expect(maxBytesPerIteration(disk, index, null)).toBeLessThan(2 << 20);
  });
});

describe("reading from more log segments than can be open at once", () => {
  const TEN_SEGMENT_LIMITS = { ...LIMITS, minSegmentBytes: 2_500_000, maxSegmentBytes: 2_500_000 };
  /** The number of records per segment. */
  const RECORDS_PER_SEGMENT = 41;

  async function tenSegments(): Promise<DiskLog> {
    const { log } = createLogFixture(TEN_SEGMENT_LIMITS);
    for (let i = 0; i < 10.5 * RECORDS_PER_SEGMENT; i++)
      await appendAndFlush(log, 1, ["x".repeat(60_000)]);
    return log;
  }

  function readEach(log: DiskLog): void {
    for (let index = RECORDS_PER_SEGMENT - 1; index < log.lastIndex; index += RECORDS_PER_SEGMENT)
      readWithSeek(log, index);
  }

  it("remembers an entry's file offset even after the segment file was closed", async () => {
    const log = await tenSegments();
    readEach(log);
    for (const index of [15, RECORDS_PER_SEGMENT - 1]) readWithSeek(log, index);
    expect(log.read(15, 1)).not.toBeNull();
    log.close();
  });

  it("keeps the active segment's file open during a write", async () => {
    const log = await tenSegments();
    appendText(log, 1, ["another"]);
    let isDurable = false;
    startFlush(log, () => (isDurable = true));
    readWithSeek(log, 10 * RECORDS_PER_SEGMENT + 1);
    readEach(log);
    await drainMicrotasks();
    expect(isDurable).toBe(true);
    log.close();
  });
});

/** Corrupts the first sync marker, which is a batch without records. */
function corruptFirstSyncMarker(disk: FakeDisk): void {
  const name = disk.list().find((path) => path.endsWith(".log")) ?? "";
  const bytes = contentsOf(disk, name);
  for (
    let offset = bytes.indexOf(BATCH_MAGIC);
    offset >= 0;
    offset = bytes.indexOf(BATCH_MAGIC, offset + 1)
  ) {
    if (bytes.readUInt32BE(offset + 4) === 0) return disk.flipBit(name, (offset + 20) * 8);
  }
  throw new Error("the segment has no sync marker");
}

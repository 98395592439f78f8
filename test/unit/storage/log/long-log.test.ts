/**
 * Checks that a long log needs no more open files than a short one, and only a little memory and
 * one page of reading at startup for each segment.
 */

import { describe, expect, it } from "vitest";
import type { Disk } from "../../../../src/base/os/disk.ts";
import { listSegmentNames } from "../../../../src/storage/log/file-names.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { LOG_LIMITS } from "../../../../src/storage/types.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  withFileOverrides,
  appendText,
  createLogFixture,
  CountingDisk,
  createTestStorage,
  flushAll,
  openTestStorage,
  SMALL_LIMITS,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const SESSIONS = 1_000;
const LIMITS = { ...SMALL_LIMITS, minSegmentBytes: 65_536, maxSessions: SESSIONS };
/** The maximum number of bytes that a start may read from each closed segment. */
const PAGE_BYTES = 4_096;
/** The maximum memory per segment, in bytes. The sessions in a header alone take 32,000 bytes. */
const MAX_MEMORY_PER_SEGMENT_BYTES = 2_048;

/** Estimates the bytes of memory reachable from `log`, without its disk. An object counts as 50. */
function heldBytes(log: DiskLog, disk: Disk): number {
  const seen = new Set<unknown>([disk, Object.getPrototypeOf(disk)]);
  const unvisited: unknown[] = [log];
  let sum = 0;
  while (unvisited.length > 0) {
    const value = unvisited.pop();
    if (typeof value === "string") sum += value.length;
    if (typeof value !== "object" || value === null || seen.has(value)) continue;
    seen.add(value);
    if (ArrayBuffer.isView(value)) unvisited.push(value.buffer);
    else if (value instanceof ArrayBuffer) sum += value.byteLength;
    else if (value instanceof Map) unvisited.push(...value.keys(), ...value.values());
    else unvisited.push(...Object.values(value));
    sum += 50;
  }
  return sum;
}

/** Appends entries until the log has `count` more segments. */
async function grow(log: DiskLog, disk: FakeDisk, count: number): Promise<void> {
  const targetCount = listSegmentNames(disk).length + count;
  while (listSegmentNames(disk).length < targetCount) {
    for (let i = 0; i < 15; i++) appendText(log, 1, ["x".repeat(900)]);
    await flushAll(log);
    log.markCommitted(log.lastIndex);
  }
}

/** Opens a copy of the log, and returns the bytes read, the open files and the memory used. */
function measureStart(disk: FakeDisk) {
  const copy = new CountingDisk(disk.copy());
  const { log } = openTestStorage(copy.disk, LIMITS);
  const { readBytes, maxOpenFiles } = copy;
  return { readBytes, maxOpenFiles, heldBytes: heldBytes(log, copy.disk) };
}

describe("DiskLog with a long log", () => {
  it("needs at most 4 KiB of startup reads and 2 KiB of memory per additional segment", async () => {
    const disk = new FakeDisk();
    createTestStorage(disk, LIMITS);
    const counted = new CountingDisk(disk);
    const { log } = openTestStorage(counted.disk, LIMITS);
    for (let client = 0; client < SESSIONS; client++)
      appendText(log, 1, ["x"], { clientId: client.toString(16).padStart(32, "0") });
    await grow(log, disk, 10);
    const short = measureStart(disk);
    const memoryBefore = heldBytes(log, counted.disk);
    await grow(log, disk, 90);
    const long = measureStart(disk);
    // A start reads the whole last segment, which can be fuller in one log than in the other.
    expect(long.readBytes - short.readBytes).toBeLessThanOrEqual(
      90 * PAGE_BYTES + LIMITS.minSegmentBytes,
    );
    expect(long.maxOpenFiles).toBe(short.maxOpenFiles);
    expect(long.heldBytes - short.heldBytes).toBeLessThan(90 * MAX_MEMORY_PER_SEGMENT_BYTES);
    expect(heldBytes(log, counted.disk) - memoryBefore).toBeLessThan(
      90 * MAX_MEMORY_PER_SEGMENT_BYTES,
    );
    expect(counted.maxOpenFiles).toBeLessThan(20);
  });

  it("reopens a log whose segment header is unusually large because it lists 300 terms", async () => {
    const { disk, log } = createLogFixture(LIMITS);
    for (let term = 1; term <= 300; term++) appendText(log, term, ["x"]);
    for (
      const targetCount = listSegmentNames(disk).length + 3;
      listSegmentNames(disk).length < targetCount;
    ) {
      await appendAndFlush(log, 300, ["x".repeat(15_000)]);
      log.markCommitted(log.lastIndex);
    }
    log.close();
    expect(openTestStorage(disk, LIMITS).log.state.termRuns).toEqual(log.state.termRuns);
    expect(log.state.termRuns).toHaveLength(300);
  });

  it("writes a backlog of 12 MB in batches of less than 5 MiB", async () => {
    const memory = new FakeDisk();
    createTestStorage(memory, LOG_LIMITS);
    let [written, largestBatchBytes] = [0, 0];
    const disk = withFileOverrides(memory, (file) => ({
      writeSync: (position, bytes) => {
        written += bytes.length;
        file.writeSync(position, bytes);
      },
      fsyncAsync: (done) => {
        largestBatchBytes = Math.max(largestBatchBytes, written);
        written = 0;
        file.fsyncAsync(done);
      },
    }));
    const { log } = openTestStorage(disk, {
      ...LOG_LIMITS,
      minSegmentBytes: LOG_LIMITS.maxSegmentBytes,
    });
    const entries = Array.from({ length: 10 }, () => "x".repeat(100_000));
    for (let i = 0; i < 12; i += 1) appendText(log, 1, entries);
    await flushAll(log);
    expect(log.unflushedBytes).toBe(0);
    expect(largestBatchBytes).toBeGreaterThan(2 << 20);
    expect(largestBatchBytes).toBeLessThan(5 << 20);
    log.close();
  });
});

/**
 * Checks that a long log needs no more open files than a short one, and only a little memory and
 * one page of reading at startup for each segment.
 */

import { describe, expect, it } from "vitest";
import type { Disk } from "../../../src/os/disk.ts";
import { listSegmentNames } from "../../../src/storage/log/file-names.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import {
  withFileOverrides,
  appendText,
  createLogFixture,
  CountingDisk,
  createTestStore,
  flushAll,
  openTestStore,
  SMALL_LIMITS,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";

const SESSIONS = 1_000;
const LIMITS = { ...SMALL_LIMITS, minSegmentBytes: 65_536, maxSessions: SESSIONS };
/** The maximum number of bytes that a start may read from each closed segment. */
const PAGE_BYTES = 4_096;
/** The maximum memory per segment, in bytes. The sessions in a header alone take 32,000 bytes. */
const SEGMENT_BYTES_HELD = 2_048;

/** Estimates the bytes of memory reachable from `log`, without its disk. An object counts as 50. */
function heldBytes(log: LogStore, disk: Disk): number {
  const seen = new Set<unknown>([disk, Object.getPrototypeOf(disk)]);
  const left: unknown[] = [log];
  let sum = 0;
  while (left.length > 0) {
    const value = left.pop();
    if (typeof value === "string") sum += value.length;
    if (typeof value !== "object" || value === null || seen.has(value)) continue;
    seen.add(value);
    if (ArrayBuffer.isView(value)) left.push(value.buffer);
    else if (value instanceof ArrayBuffer) sum += value.byteLength;
    else if (value instanceof Map) left.push(...value.keys(), ...value.values());
    else left.push(...Object.values(value));
    sum += 50;
  }
  return sum;
}

/** Appends entries until the log has `count` more segments. */
async function grow(log: LogStore, disk: FakeDisk, count: number): Promise<void> {
  const wanted = listSegmentNames(disk).length + count;
  while (listSegmentNames(disk).length < wanted) {
    for (let at = 0; at < 15; at++) appendText(log, 1, ["x".repeat(900)]);
    await flushAll(log);
    log.markCommitted(log.lastIndex);
  }
}

/** Opens a copy of the log, and returns the bytes read, the open files and the memory used. */
function started(disk: FakeDisk) {
  const copy = new CountingDisk(disk.copy());
  const { log } = openTestStore(copy.disk, LIMITS);
  const { readBytes, maxOpenFiles: openFilesMax } = copy;
  return { readBytes, openFilesMax, heldBytes: heldBytes(log, copy.disk) };
}

describe("LogStore with a long log", () => {
  it("needs at most one page of reads and 2 KiB of memory per segment, and no more open files", async () => {
    const disk = new FakeDisk();
    createTestStore(disk, LIMITS);
    const counted = new CountingDisk(disk);
    const { log } = openTestStore(counted.disk, LIMITS);
    for (let client = 0; client < SESSIONS; client++)
      appendText(log, 1, ["x"], { clientId: client.toString(16).padStart(32, "0") });
    await grow(log, disk, 10);
    const short = started(disk);
    const heldBefore = heldBytes(log, counted.disk);
    await grow(log, disk, 90);
    const long = started(disk);
    expect(long.readBytes - short.readBytes).toBeLessThanOrEqual(90 * PAGE_BYTES);
    expect(long.openFilesMax).toBe(short.openFilesMax);
    expect(long.heldBytes - short.heldBytes).toBeLessThan(90 * SEGMENT_BYTES_HELD);
    expect(heldBytes(log, counted.disk) - heldBefore).toBeLessThan(90 * SEGMENT_BYTES_HELD);
    expect(counted.maxOpenFiles).toBeLessThan(20);
  });

  it("reads a segment header that exceeds one page because it lists 300 terms", async () => {
    const { disk, log } = createLogFixture(LIMITS);
    for (let term = 1; term <= 300; term++) appendText(log, term, ["x"]);
    for (
      const wanted = listSegmentNames(disk).length + 3;
      listSegmentNames(disk).length < wanted;
    ) {
      await appendAndFlush(log, 300, ["x".repeat(15_000)]);
      log.markCommitted(log.lastIndex);
    }
    log.close();
    expect(openTestStore(disk, LIMITS).log.state.termRuns).toEqual(log.state.termRuns);
    expect(log.state.termRuns).toHaveLength(300);
  });

  it("writes a backlog of 12 MB in batches of less than 5 MiB", async () => {
    const memory = new FakeDisk();
    createTestStore(memory, LOG_LIMITS);
    let [written, most] = [0, 0];
    const disk = withFileOverrides(memory, (file) => ({
      writeSync: (position, bytes) => {
        written += bytes.length;
        file.writeSync(position, bytes);
      },
      fsyncAsync: (done) => {
        most = Math.max(most, written);
        written = 0;
        file.fsyncAsync(done);
      },
    }));
    const { log } = openTestStore(disk, {
      ...LOG_LIMITS,
      minSegmentBytes: LOG_LIMITS.maxSegmentBytes,
    });
    const entries = Array.from({ length: 10 }, () => "x".repeat(100_000));
    for (let at = 0; at < 12; at += 1) appendText(log, 1, entries);
    await flushAll(log);
    expect(log.unflushedBytes).toBe(0);
    expect(most).toBeGreaterThan(2 << 20);
    expect(most).toBeLessThan(5 << 20);
    log.close();
  });
});

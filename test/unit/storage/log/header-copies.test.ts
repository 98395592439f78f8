/**
 * Tests the repair of corrupt segment headers from their copies, in a running node and at startup.
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import { wipeDisk } from "../../../../src/storage/directory/wipe.ts";
import {
  listSegmentNames,
  parseSegmentName,
  headerCopyName,
} from "../../../../src/storage/log/file-names.ts";
import { segmentHeaderBytes } from "../../../../src/storage/log/segment-header.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { type FakeDisk, withCrashPoints } from "../../../support/storage/fake-disk.ts";
import {
  createLogFixture,
  contentsOf,
  openTestStorage,
  drainMicrotasks,
  readTexts,
  tryOpenTestStorage,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const ENTRIES = Array.from({ length: 20 }, (_, i) => `entry ${i}`.padEnd(2_000, "."));
const POSITIONS = [
  ["first", 0],
  ["middle", 1],
  ["active", -1],
] as const;

/** Runs the scrubber over every segment at least once. */
function scrub(log: DiskLog): void {
  for (let step = 0; step < 10; step += 1) log.headerScrubber.tick(step);
}

/** Returns an open log of three segments whose headers have copies. */
async function scrubbedLog() {
  const storage = createLogFixture();
  for (const entry of ENTRIES) await appendAndFlush(storage.log, 1, [entry]);
  scrub(storage.log);
  const names = listSegmentNames(storage.disk).filter(
    (name) => name <= storage.log.activeSegmentName,
  );
  expect(names).toHaveLength(3);
  return { ...storage, names };
}

function headerOf(disk: FakeDisk, name: string): Buffer {
  const bytes = contentsOf(disk, name);
  return bytes.subarray(0, segmentHeaderBytes(bytes));
}

function copyOf(name: string): string {
  return headerCopyName(parseSegmentName(name)!);
}

describe("a corrupt segment header", () => {
  it.each(POSITIONS)(
    "is repaired from its backup copy while the node is running (%s segment)",
    async (_, position) => {
      const { disk, log, names } = await scrubbedLog();
      const name = names.at(position)!;
      const header = headerOf(disk, name);
      for (let byte = 0; byte < header.length; byte += 1) {
        disk.flipBit(name, byte * 8 + (byte % 8));
        scrub(log);
        expect(headerOf(disk, name).equals(header), `byte ${byte}`).toBe(true);
      }
      expect(log.headerScrubber.repaired).toBe(header.length);
    },
  );

  it.each(POSITIONS)(
    "does not prevent the node from starting, because the header has a backup copy (%s segment)",
    async (_, position) => {
      const { disk, log, names } = await scrubbedLog();
      log.close();
      const name = names.at(position)!;
      const header = headerOf(disk, name);
      for (let byte = 0; byte < header.length; byte += 1) {
        const copy = disk.copy();
        copy.flipBit(name, byte * 8 + (byte % 8));
        const started = openTestStorage(copy);
        scrub(started.log);
        expect(headerOf(copy, name).equals(header), `byte ${byte}`).toBe(true);
        expect([started.log.lastIndex, started.minCommitIndexToVote]).toEqual([ENTRIES.length, 0]);
      }
    },
  );

  it("does not shorten the log, even if nearby entries are corrupt too", async () => {
    const { disk, log, names } = await scrubbedLog();
    log.close();
    disk.overwrite(names.at(-1)!, 0, new Uint8Array(512));
    const started = openTestStorage(disk).log;
    expect(started.lastIndex).toBe(ENTRIES.length);
    expect(started.repair.corruptRanges).toHaveLength(1);
  });

  it("loses no entries if the power fails during the header's repair", async () => {
    const { disk, log, names } = await scrubbedLog();
    log.close();
    const corrupt = disk.copy();
    for (const name of names) corrupt.overwrite(name, 10, new Uint8Array(100).fill(0xaa));
    const interrupted: FakeDisk[] = [];
    scrub(
      openTestStorage(withCrashPoints(corrupt, (crashedDisk) => interrupted.push(crashedDisk))).log,
    );
    expect(interrupted.length).toBeGreaterThan(names.length * 2);
    for (const [i, crashedDisk] of interrupted.entries()) {
      for (let seed = 0; seed < 5; seed += 1) {
        const after = crashedDisk.fork();
        after.powerCut(seededRandom(i * 5 + seed));
        expect(readTexts(openTestStorage(after).log)).toEqual(ENTRIES);
      }
    }
  });

  it("is repaired before it is sent to a follower as a snapshot", async () => {
    const { disk, log, names } = await scrubbedLog();
    const header = headerOf(disk, names[0]!);
    disk.flipBit(names[0]!, 800);
    expect(header.equals(log.readSnapshot()!)).toBe(true);
  });

  it("is never sent to a follower as a snapshot if its backup copy is corrupt too", async () => {
    const { disk, log, names } = await scrubbedLog();
    for (const name of [names[0]!, copyOf(names[0]!)]) disk.flipBit(name, 800);
    expect(log.readSnapshot()).toBeNull();
    expect(log.isSnapshotCorrupt).toBe(true);
    log.close();
    expect(tryOpenTestStorage(disk)).toMatchObject({ problem: "corrupt", file: names[0] });
  });

  it("is not overwritten with a backup copy that belongs to another segment", async () => {
    const { disk, log, names } = await scrubbedLog();
    log.close();
    disk.rename(copyOf(names[2]!), copyOf(names[1]!));
    disk.flipBit(names[1]!, 800);
    const before = contentsOf(disk, names[1]!);
    expect(tryOpenTestStorage(disk)).toMatchObject({ problem: "corrupt", file: names[1] });
    expect(contentsOf(disk, names[1]!).equals(before)).toBe(true);
  });
});

describe("the backup copy of a segment header", () => {
  it("is written again if it is corrupt or missing", async () => {
    const { disk, log, names } = await scrubbedLog();
    const copies = names.map(copyOf);
    const before = copies.map((name) => contentsOf(disk, name));
    disk.flipBit(copies[0]!, 800);
    disk.remove(copies[1]!);
    disk.truncateFile(copies[2]!, 10);
    scrub(log);
    expect(copies.map((name) => contentsOf(disk, name))).toEqual(before);
  });

  it("is written again after a read error, without stopping the log", async () => {
    const { disk, log, names } = await scrubbedLog();
    const copy = copyOf(names[0]!);
    const before = contentsOf(disk, copy);
    disk.faults.push({ operation: "read", path: copy, code: "EIO", after: 0 });
    scrub(log);
    expect(log.acceptsEntries).toBe(true);
    expect(contentsOf(disk, copy)).toEqual(before);
  });

  it("is written later if the disk is full at first", async () => {
    const { disk, log, names } = await scrubbedLog();
    const copy = copyOf(names[0]!);
    const before = contentsOf(disk, copy);
    disk.remove(copy);
    disk.capacityBytes = disk.usedBytes();
    scrub(log);
    disk.capacityBytes += before.length;
    scrub(log);
    expect(contentsOf(disk, copy)).toEqual(before);
  });

  it("is deleted when its segment is deleted or the data directory is wiped", async () => {
    const { disk, log, names } = await scrubbedLog();
    log.markCommitted(log.lastIndex);
    log.trimBefore(log.lastIndex);
    for (let step = 0; step < 50 && disk.exists(names[0]!); step += 1) await drainMicrotasks();
    expect(names.map((name) => disk.exists(copyOf(name)))).toEqual([false, false, true]);
    log.close();
    wipeDisk(disk);
    expect(disk.list()).toEqual([]);
  });
});

/**
 * Checks that `verify`, `restore`, `recover` and `log --offline` agree on whether a directory is
 * intact.
 */

import { describe, expect, it } from "vitest";
import { CorruptionError } from "../../src/base/os/disk.ts";
import { endOfNonZeroBytes } from "../../src/formats/bytes.ts";
import {
  CORRUPTION_MARKER_FILE,
  CorruptionMarker,
} from "../../src/storage/directory/corruption-marker.ts";
import { openIdentity, writeIdentity } from "../../src/storage/directory/identity.ts";
import { listSegmentNames } from "../../src/storage/log/file-names.ts";
import { runToCompletion } from "../../src/base/steps.ts";
import { BackupWriter } from "../../src/storage/recovery/backup.ts";
import { OfflineLog } from "../../src/storage/offline/offline-log.ts";
import { recover, restore } from "../../src/storage/recovery/restore.ts";
import { verifyDisk } from "../../src/storage/offline/verify.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";
import {
  createLogFixture,
  contentsOf,
  BOOTSTRAP_RECORD,
  MEMBER_IDENTITY,
  drainMicrotasks,
  SMALL_LIMITS,
  textsIn,
  appendAndFlush,
} from "../support/storage/log-fixture.ts";

const LIMITS = { ...SMALL_LIMITS, minSegmentBytes: 1_024, maxSegmentBytes: 1_024 };
const ENTRIES = Array.from({ length: 14 }, (_, i) => `entry ${i + 1}`);
const NEW_MEMBER = {
  cluster: "raft",
  id: 7,
  incarnation: "7".repeat(32),
  nowMs: 5,
  requiresKey: false,
};

/** Returns the directory of a stopped member with several segments. */
async function stoppedNode(): Promise<FakeDisk> {
  const { disk, log, hardStateFile } = createLogFixture(LIMITS);
  writeIdentity(disk, MEMBER_IDENTITY);
  for (const entry of ENTRIES) await appendAndFlush(log, 1, [entry]);
  log.close();
  hardStateFile.close();
  expect(listSegmentNames(disk).length).toBeGreaterThanOrEqual(3);
  return disk;
}

/** Returns a backup with the given number of entries in each file. */
async function backup(entriesPerFile: number): Promise<FakeDisk> {
  const source = OfflineLog.open(await stoppedNode(), undefined, LIMITS)!;
  const disk = new FakeDisk();
  const writer = BackupWriter.open(disk, BOOTSTRAP_RECORD) as BackupWriter;
  for (let index = 1; index <= source.lastIndex; index += 1) {
    writer.add(source.read(index, 0));
    if (index % entriesPerFile === 0) writer.close();
  }
  writer.close();
  return disk;
}

/** Reads all entries of a directory, as `raft log --offline` does. */
function readAll(disk: FakeDisk): readonly string[] {
  const log = OfflineLog.open(disk, undefined, LIMITS)!;
  const entries: string[] = [];
  for (let index = log.firstIndex; index <= log.lastIndex; index += 1)
    entries.push(...textsIn(log.read(index, 0).bytes));
  if (log.corruption !== null) throw log.corruption;
  return entries;
}

function restoreFrom(disk: FakeDisk): FakeDisk {
  const target = new FakeDisk();
  runToCompletion(restore(OfflineLog.open(disk, undefined, LIMITS)!, target, NEW_MEMBER));
  return target;
}

/**
 * Returns the entries that `read` yields, joined by commas, or "corrupt" if `read` finds
 * corruption.
 */
function outcomeOf(read: () => readonly string[]): string {
  try {
    return read().join();
  } catch (thrown) {
    if (thrown instanceof CorruptionError) return "corrupt";
    throw thrown;
  }
}

/**
 * Checks that verify, restore and an offline read agree on whether the disk is corrupt.
 *
 * @returns True if the disk is intact.
 */
function expectAgreement(disk: FakeDisk, label: string): boolean {
  const { ok } = verifyDisk(disk, LIMITS);
  const expected = ok ? ENTRIES.join() : "corrupt";
  const read = outcomeOf(() => readAll(disk));
  const restored = outcomeOf(() => readAll(restoreFrom(disk)));
  expect({ read, restored }, label).toEqual({ read: expected, restored: expected });
  // `raft recover` runs the same check as `raft verify` before it changes anything.
  if (ok && disk.exists("identity")) {
    const copy = disk.copy();
    expect(recover(copy, MEMBER_IDENTITY, NEW_MEMBER, LIMITS), label).toHaveProperty(
      "bootstrapRecord",
    );
    expect(readAll(copy), label).toEqual(ENTRIES);
  }
  return ok;
}

/** Checks agreement after a bit flip in each used byte, and in a sample of the unused bytes. */
function expectAgreementOnEveryByte(disk: FakeDisk): void {
  let corrupt = 0;
  for (const name of disk.list()) {
    const bytes = contentsOf(disk, name);
    for (let byte = 0; byte < bytes.length; byte += 1) {
      const isUnused =
        name === "hardstate" ? byte % 4_096 >= 60 : byte >= endOfNonZeroBytes(bytes, 0);
      if (isUnused && byte % 251 !== 0) continue;
      const bit = byte * 8 + (byte % 8);
      disk.flipBit(name, bit);
      if (!expectAgreement(disk, `${name}, byte ${byte}`)) corrupt += 1;
      disk.flipBit(name, bit);
    }
  }
  expect(corrupt).toBeGreaterThan(1_000);
}

describe("the verify, restore, recover and offline read operations", { timeout: 120_000 }, () => {
  it("agree on whether a data directory is corrupt, whichever byte has a flipped bit", async () => {
    expectAgreementOnEveryByte(await stoppedNode());
  });

  it.each([5, 14])(
    "agree on whether a backup is corrupt after a bit flip (%d entries per file)",
    async (count) => {
      expectAgreementOnEveryByte(await backup(count));
    },
  );

  it("all treat a node's log as corrupt until its lost entries have been repaired", async () => {
    const disk = await stoppedNode();
    CorruptionMarker.open(disk, true, 5_000);
    expect(expectAgreement(disk, "an intact marker")).toBe(false);
    disk.flipBit(CORRUPTION_MARKER_FILE, 3);
    expect(expectAgreement(disk, "a corrupt marker")).toBe(false);
    disk.remove(CORRUPTION_MARKER_FILE);
    CorruptionMarker.open(disk, true, ENTRIES.length);
    expect(expectAgreement(disk, "a marker whose entries have been repaired")).toBe(true);
  });

  it("all treat a data directory with a missing log segment as corrupt, even if the directory was moved", async () => {
    const moved = (await stoppedNode()).copy();
    openIdentity(moved, { ...MEMBER_IDENTITY, nowMs: 1, freshIncarnation: "9".repeat(32) });
    moved.remove(listSegmentNames(moved)[1]!);
    expect(expectAgreement(moved, "a missing segment")).toBe(false);
  });
});

describe("backup and restore of a trimmed log", () => {
  it("do not bring back trimmed entries, even if the trim split a batch", async () => {
    const { disk, log } = createLogFixture(LIMITS);
    writeIdentity(disk, MEMBER_IDENTITY);
    await appendAndFlush(log, 1, ["deleted", "deleted too", "retained"]);
    log.markCommitted(3);
    log.trimBefore(3);
    for (let step = 0; step < 50 && log.firstReadableIndex < 3; step += 1) await drainMicrotasks();
    log.close();
    expect(OfflineLog.open(restoreFrom(disk))?.firstIndex).toBe(3);
    const copied = new FakeDisk();
    const writer = BackupWriter.open(copied, BOOTSTRAP_RECORD) as BackupWriter;
    writer.add(OfflineLog.open(disk, undefined, LIMITS)!.read(3, 0), true, 3);
    writer.close();
    expect([writer.firstIndex, OfflineLog.open(copied)?.firstIndex]).toEqual([3, 3]);
    expect(BackupWriter.open(copied, BOOTSTRAP_RECORD)).toHaveProperty("firstIndex", 3);
  });
});

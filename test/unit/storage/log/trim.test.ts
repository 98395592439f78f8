/**
 * Tests trimming. A committed trim entry deletes old entries, one segment at a time, and a restart
 * never makes them visible to clients again.
 */

import { describe, expect, it } from "vitest";
import { encodeMembers, encodeTrim } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { listSegmentNames } from "../../../../src/storage/log/file-names.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import type { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  createLogFixture,
  appendText,
  CLIENT_ID,
  corruptRecord,
  startFlush,
  flushAll,
  readWithSeek,
  INCARNATION,
  unclosedFiles,
  nextRecord,
  openTestStorage,
  drainMicrotasks,
  SMALL_LIMITS,
  readTexts,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const LARGE_ENTRY = "x".repeat(6_000);

/** Appends the entries `from` to `to`, which are identical in every log, with `batch` per flush. */
async function fill(log: DiskLog, from: number, to: number, batch = 1): Promise<void> {
  for (let i = from; i <= to; i++) {
    const timeMs = i === 5 ? 9_000 : 1_000 + i;
    appendText(log, 1, [`${i} ${LARGE_ENTRY}`], { timeMs, sequence: i });
    if (i % batch === 0) await flushAll(log);
  }
}

/** Returns a log of ten committed entries, two in each segment. */
async function tenEntries(batch = 1): Promise<{ disk: FakeDisk; log: DiskLog }> {
  const { disk, log } = createLogFixture();
  await fill(log, 1, 10, batch);
  log.markCommitted(10);
  return { disk, log };
}

/** Appends and flushes a trim entry that deletes the entries before `firstEntry`. */
async function trim(log: DiskLog, firstEntry: number): Promise<void> {
  const kind = RECORD_KIND.trim;
  log.append(nextRecord(log, log.lastTerm, [encodeTrim(firstEntry)], { kind }));
  await flushAll(log);
}

async function commit(log: DiskLog): Promise<void> {
  log.markCommitted(log.lastIndex);
  await runBackgroundWork(log);
}

/** Ticks the log often enough for it to start a new segment and preallocate the next one. */
async function runBackgroundWork(log: DiskLog): Promise<void> {
  for (let tick = 0; tick < 20; tick++) {
    await drainMicrotasks();
    log.tick(tick);
  }
}

describe("a trim entry (a command to delete old log entries)", () => {
  it("deletes the segments that a pin has kept only once the restarted log knows that they are committed", async () => {
    const { disk, log: pinned } = await tenEntries();
    pinned.pin(1);
    await trim(pinned, 6);
    await commit(pinned);
    pinned.close();
    const { log } = openTestStorage(disk);
    await fill(log, 12, 16);
    expect([log.firstReadableIndex, log.baseIndex, log.commitIndex]).toEqual([6, 0, 0]);
    log.markCommitted(16);
    await fill(log, 17, 20);
    expect(log.baseIndex).toBe(4);
  });

  it("deletes those segments without another append, which a full disk would reject", async () => {
    const { disk, log: pinned } = await tenEntries();
    pinned.pin(1);
    await trim(pinned, 6);
    await commit(pinned);
    pinned.close();
    const { log } = openTestStorage(disk);
    await commit(log);
    expect(log.baseIndex).toBe(4);
    log.close();
  });

  it("deletes old segments as soon as it is committed, without waiting for another append", async () => {
    const { disk, log } = await tenEntries();
    const before = listSegmentNames(disk).length;
    await trim(log, 6);
    await runBackgroundWork(log);
    expect([log.firstReadableIndex, log.baseIndex, listSegmentNames(disk).length]).toEqual([
      1,
      0,
      before,
    ]);
    await commit(log);
    // Entries 5 and 6 share a segment.
    expect([log.firstReadableIndex, log.baseIndex]).toEqual([6, 4]);
    expect(listSegmentNames(disk).length).toBeLessThan(before);
    expect([log.read(4, 1), log.isReadPending(4)]).toEqual([null, false]);
    expect(log.read(5, 1)?.firstIndex).toBe(5);
    log.close();
  });

  it("does not make every restart create a new segment file after a crash during the trim", async () => {
    const { disk, log } = await tenEntries();
    await trim(log, 6);
    log.markCommitted(11);
    await drainMicrotasks();
    const activeSegments: string[] = [];
    for (let start = 0; start < 3; start++) {
      disk.crash();
      const reopened = openTestStorage(disk).log;
      activeSegments.push(reopened.activeSegmentName);
      reopened.tick(200);
      await drainMicrotasks();
    }
    expect(activeSegments[2]).toBe(activeSegments[1]);
  });

  it("takes effect after a restart only once the node knows that the entry is committed", async () => {
    const { disk, log } = await tenEntries();
    await trim(log, 6);
    for (let i = 0; i < 3; i++) appendText(log, 1, [LARGE_ENTRY]);
    await flushAll(log);
    disk.crash();
    const reopened = openTestStorage(disk).log;
    reopened.markCommitted(10);
    await runBackgroundWork(reopened);
    expect(reopened.firstReadableIndex).toBe(1);
    await commit(reopened);
    expect(reopened.firstReadableIndex).toBe(6);
    reopened.close();
  });

  it("never deletes itself or later entries", async () => {
    const { log } = await tenEntries();
    await trim(log, 1_000);
    await commit(log);
    expect(log.firstReadableIndex).toBe(11);
    expect(log.read(11, 1)?.firstIndex).toBe(11);
    log.close();
  });

  it("also removes the deleted entries' terms and memberships from memory", async () => {
    const { disk, log } = createLogFixture();
    for (let term = 1; term <= 6; term++) {
      const members = encodeMembers([{ id: term, incarnation: INCARNATION, role: "voter" }]);
      log.append(nextRecord(log, term, [members], { kind: RECORD_KIND.configuration }));
      appendText(log, term, ["x"]);
      await trim(log, log.lastIndex);
      await commit(log);
      const { baseIndex, state } = openTestStorage(disk.copy()).log;
      const { termRuns: runs, configurations } = state;
      expect([log.baseIndex, log.state.termRuns, log.state.configurations]).toEqual([
        baseIndex,
        runs,
        configurations,
      ]);
    }
    expect(log.baseIndex).toBeGreaterThan(10);
    log.close();
  });

  it("never deletes uncommitted or unsynced entries", async () => {
    const { log } = await tenEntries();
    appendText(log, 1, ["eleven"]);
    log.markCommitted(11);
    log.trimBefore(100);
    await runBackgroundWork(log);
    expect(log.firstReadableIndex).toBe(10);
    await appendAndFlush(log, 1, ["twelve"]);
    log.trimBefore(100);
    await runBackgroundWork(log);
    expect(log.firstReadableIndex).toBe(11);
    log.close();
  });

  it("may use the emergency reserve of disk space, unlike a client's entry", async () => {
    const { disk, log: filled } = await tenEntries();
    filled.close();
    const { log } = openTestStorage(disk, SMALL_LIMITS, {
      canAllocate: (_, purpose) => purpose !== "entries",
    });
    log.markCommitted(10);
    for (const firstEntry of [5, 7, 9]) {
      await trim(log, firstEntry);
      await commit(log);
      log.tick(firstEntry * 1_000);
      await runBackgroundWork(log);
      expect(log.firstReadableIndex).toBe(firstEntry);
    }
    log.close();
  });

  it("can free space on a completely full disk, because the next segment is already preallocated", async () => {
    const { disk, log } = await tenEntries();
    await runBackgroundWork(log);
    disk.capacityBytes = disk.usedBytes();
    await trim(log, 9);
    await commit(log);
    expect(log.firstReadableIndex).toBe(9);
    expect(disk.usedBytes()).toBeLessThan(disk.capacityBytes);
    log.close();
  });
});

describe("repair of corrupt entries that a peer has already compacted", () => {
  /** Returns another member's log, with five entries per segment, trimmed before `firstEntry`. */
  async function donor(count: number, firstEntry: number): Promise<DiskLog> {
    const limits = { ...SMALL_LIMITS, minSegmentBytes: 32_768 };
    const { log } = createLogFixture(limits);
    await fill(log, 1, count);
    await trim(log, firstEntry);
    await commit(log);
    return log;
  }

  /**
   * Repairs `log` with the records or the snapshot of `other`, and checks that no corruption
   * remains.
   */
  async function repairFrom(log: DiskLog, other: DiskLog): Promise<void> {
    for (let tick = 1; tick < 50 && log.repair.corruptRanges.length > 0; tick++) {
      const from = log.repair.corruptRanges[0]?.from ?? 0;
      const response = from <= other.baseIndex ? null : readWithSeek(other, from);
      log.repair.handleData((response?.bytes ?? other.readSnapshot()!).slice(), () => {});
      await runBackgroundWork(log);
      log.releaseReadBuffers();
    }
    expect(log.repair.corruptRanges).toEqual([]);
  }

  /** Returns a disk with a log of ten entries in which the entry at `index` is corrupt. */
  async function createLogCorruptAt(index: number, batch = 1): Promise<FakeDisk> {
    const { disk, log } = await tenEntries(batch);
    const record = log.read(index, 1)?.bytes.slice() ?? new Uint8Array();
    log.close();
    corruptRecord(disk, record);
    return disk;
  }

  it.each([
    { where: "ends before the snapshot's last index", corruptIndex: 3, to: 3, batch: 1 },
    { where: "ends at the snapshot's last index", corruptIndex: 5, to: 5, batch: 1 },
    { where: "extends past the snapshot's last index", corruptIndex: 5, to: 6, batch: 2 },
  ])(
    "installs the peer's snapshot in place of the corrupt entries (the corrupt range $where)",
    async ({ corruptIndex, to, batch }) => {
      const disk = await createLogCorruptAt(corruptIndex, batch);
      const { log } = openTestStorage(disk);
      readWithSeek(log, corruptIndex);
      expect(log.repair.corruptRanges).toMatchObject([{ from: corruptIndex, to }]);
      const other = await donor(10, 7);
      expect(other.baseIndex).toBe(5);
      // The snapshot must be ignored, because the entries that it replaces are not known to be
      // committed.
      log.repair.handleData(other.readSnapshot()!, () => {});
      await runBackgroundWork(log);
      expect([log.baseIndex, log.repair.corruptRanges.length]).toEqual([0, 1]);
      log.markCommitted(10);
      await repairFrom(log, other);
      const intact = readTexts(other).slice(0, 5);
      expect([log.baseIndex, log.firstReadableIndex, readTexts(log)]).toEqual([5, 6, intact]);
      log.close();
      expect(unclosedFiles(disk)).toEqual([]);
      disk.crash();
      const reopened = openTestStorage(disk).log;
      expect([reopened.baseIndex, reopened.firstReadableIndex, readTexts(reopened)]).toEqual([
        5,
        6,
        intact,
      ]);
      reopened.close();
    },
  );

  it("keeps the cluster membership across a restart after installing the peer's snapshot", async () => {
    const large = { ...SMALL_LIMITS, minSegmentBytes: 65_536 };
    const [{ disk, log }, other] = [createLogFixture(large), createLogFixture().log];
    const members = [{ id: 9, incarnation: INCARNATION, role: "voter" }] as const;
    for (const eachLog of [log, other]) {
      eachLog.append(
        nextRecord(eachLog, 1, [encodeMembers(members)], { kind: RECORD_KIND.configuration }),
      );
      await fill(eachLog, 2, 16);
      eachLog.markCommitted(16);
    }
    other.trimBefore(6);
    await runBackgroundWork(other);
    corruptRecord(disk, readWithSeek(log, 3)!.bytes.slice());
    expect(readWithSeek(log, 3)).toBeNull();
    await repairFrom(log, other);
    log.close();
    expect(openTestStorage(disk, large).log.state.configurations).toEqual([{ index: 1, members }]);
  });

  it("leaves a usable log if a leader overwrites the newest entries during the repair and the node then crashes", async () => {
    const large = { ...SMALL_LIMITS, minSegmentBytes: 65_536 };
    const { disk, log: first } = createLogFixture(large);
    await fill(first, 1, 8);
    corruptRecord(disk, readWithSeek(first, 3)!.bytes.slice());
    first.close();
    const { log } = openTestStorage(disk, large);
    await runBackgroundWork(log);
    log.markCommitted(5);
    log.repair.handleData((await donor(10, 7)).readSnapshot()!, () => {});
    // Let the repair start to write the new segment, but do not let the write complete.
    for (let tick = 0; tick < 20; tick++) log.tick(0);
    log.truncate(6);
    await drainMicrotasks();
    disk.crash();
    expect(openTestStorage(disk, large).log.lastIndex).toBeGreaterThanOrEqual(5);
  });

  it("does not replace possibly uncommitted entries with the peer's snapshot, but fetches them from another peer", async () => {
    const { log } = openTestStorage(await createLogCorruptAt(3));
    readWithSeek(log, 3);
    log.repair.handleData((await donor(10, 7)).readSnapshot()!, () => {});
    await repairFrom(log, (await tenEntries()).log);
  });

  it("completes even if the log is truncated during the check of the repaired segment", async () => {
    const large = { ...SMALL_LIMITS, minSegmentBytes: 262_144 };
    const [{ disk, log }, intact] = [createLogFixture(large), createLogFixture().log];
    for (const eachLog of [log, intact]) await fill(eachLog, 1, 50);
    log.markCommitted(49);
    corruptRecord(disk, readWithSeek(log, 3)!.bytes.slice());
    expect(readWithSeek(log, 3)).toBeNull();
    log.repair.handleData((await donor(10, 7)).readSnapshot()!, () => {});
    for (let tick = 0; tick < 60; tick++) log.tick(0);
    await drainMicrotasks();
    log.truncate(50);
    await appendAndFlush(log, 2, ["fifty"]);
    await repairFrom(log, intact);
  });

  it("restores the client sessions and terms from the peer's snapshot", async () => {
    const disk = await createLogCorruptAt(9);
    const { log } = openTestStorage(disk);
    expect([log.isStateKnown, log.repair.corruptRanges.length]).toEqual([false, 1]);
    await fill(log, 11, 14);
    log.markCommitted(14);
    const other = await donor(14, 12);
    expect(other.baseIndex).toBe(10);
    await repairFrom(log, other);
    expect([log.isStateKnown, log.baseIndex]).toEqual([true, 10]);
    expect(log.state.sessions.get(CLIENT_ID)).toEqual({ lastSequence: 14, lastIndex: 14 });
    expect(log.state.termRuns).toEqual([{ firstIndex: 11, term: 1 }]);
    log.close();
    expect(openTestStorage(disk).log.isStateKnown).toBe(true);
  });
});

describe("DiskLog.closedSegments", () => {
  it("reports the same index range, size and timestamp for each full segment before and after a restart", async () => {
    const { disk, log } = await tenEntries();
    const segments = log.closedSegments;
    expect(segments.map(({ firstIndex, lastIndex }) => [firstIndex, lastIndex])).toEqual([
      [1, 2],
      [3, 4],
      [5, 6],
      [7, 8],
    ]);
    const times = segments.map(({ newestTimeMs }) => newestTimeMs);
    expect(times).toEqual([1_002, 1_004, 9_000, 9_000]);
    const bytes = log.read(1, 1)?.bytes.length ?? 0;
    expect(segments.map(({ recordBytes }) => recordBytes)).toEqual(
      [1, 2, 3, 4].map(() => 2 * bytes),
    );
    disk.crash();
    expect(openTestStorage(disk).log.closedSegments.slice(0, 4)).toEqual(segments);
  });
});

describe("DiskLog.installSnapshot", () => {
  it("reports the second of two snapshots as durable only after its own write has finished", async () => {
    const { log: donor } = await tenEntries();
    const snapshots: Uint8Array[] = [];
    for (const firstEntry of [5, 9]) {
      await trim(donor, firstEntry);
      await commit(donor);
      snapshots.push(donor.readSnapshot()!.slice());
    }
    donor.close();
    const { log } = createLogFixture();
    const done: number[] = [];
    const begin = (id: number): boolean => startFlush(log, (flushId) => done.push(flushId), id);
    log.installSnapshot(snapshots[0]!);
    expect(begin(1)).toBe(true);
    log.installSnapshot(snapshots[1]!);
    await runBackgroundWork(log);
    expect(done).toEqual([1]);
    expect(begin(2)).toBe(true);
    await runBackgroundWork(log);
    expect([done, begin(3), log.baseIndex]).toEqual([[1, 2], false, 8]);
    log.close();
  });
});

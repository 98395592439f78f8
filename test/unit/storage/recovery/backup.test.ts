/**
 * Tests `BackupWriter`, which only ever adds closed segments to a backup, and `OfflineLog`, which
 * reads a log without a running node.
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import { type Disk, CorruptionError } from "../../../../src/base/os/disk.ts";
import { RECORD_KIND, type RecordKind } from "../../../../src/formats/record.ts";
import { listSegmentNames } from "../../../../src/storage/log/file-names.ts";
import { readSegmentHeader } from "../../../../src/storage/log/segment-file.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { BackupWriter } from "../../../../src/storage/recovery/backup.ts";
import { ConcurrentBackupError } from "../../../../src/storage/recovery/pending-segment.ts";
import { OfflineLog } from "../../../../src/storage/offline/offline-log.ts";
import { verifyDisk } from "../../../../src/storage/offline/verify.ts";
import { LOG_LIMITS } from "../../../../src/storage/types.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createLogFixture,
  createMemberLogFixture,
  contentsOf,
  createTestStorage,
  corruptRecord,
  flushAll,
  readWithSeek,
  BOOTSTRAP_RECORD,
  unclosedFiles,
  nextRecord,
  SMALL_LIMITS,
  readTexts,
  textsIn,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

/** The maximum number of bytes per read. */
const PAGE_BYTES = 700;

/** Returns an open log with the given number of client entries and a no-op for each new term. */
async function createLog(entries: number, limits = SMALL_LIMITS): Promise<DiskLog> {
  const { log } = createLogFixture(limits);
  await grow(log, entries);
  return log;
}

async function grow(log: DiskLog, entries: number): Promise<void> {
  for (let i = 0; i < entries; i++) {
    const term = 1 + Math.floor(log.lastIndex / 10);
    if (term > log.lastTerm) appendText(log, term, [""], { kind: RECORD_KIND.noop });
    const clientId = String(1 + (i % 3)).repeat(32);
    await appendAndFlush(log, term, [`entry ${log.lastIndex + 1}`], { clientId });
  }
}

function openWriter(disk: Disk, runId?: string): BackupWriter {
  const writer = BackupWriter.open(disk, BOOTSTRAP_RECORD, runId);
  if (typeof writer === "string") throw new Error(writer);
  return writer;
}

/** Adds the entries that the backup lacks, up to index `to`. Does not close the backup. */
function add(log: DiskLog, writer: BackupWriter, to = log.lastIndex): void {
  const isNew = writer.lastIndex < writer.firstIndex;
  for (let next = isNew ? log.baseIndex + 1 : writer.lastIndex + 1; next <= to;) {
    const page = readWithSeek(log, next, PAGE_BYTES);
    if (page === null) throw new Error(`entry ${next} cannot be read`);
    expect(writer.add(page)).toBeNull();
    next = page.lastIndex + 1;
  }
}

function backUp(log: DiskLog, disk: Disk): void {
  const writer = openWriter(disk);
  add(log, writer);
  writer.close();
}

/** Returns the text of every entry on `disk`, read through `OfflineLog`. */
function readOfflineTexts(disk: Disk, from?: number): readonly string[] {
  const log = OfflineLog.open(disk, from, SMALL_LIMITS);
  if (log === null) return [];
  const entries: string[] = [];
  for (let next = log.firstIndex; next <= log.lastIndex;) {
    const { bytes, lastIndex } = log.read(next, PAGE_BYTES);
    entries.push(...textsIn(bytes));
    next = lastIndex + 1;
  }
  log.close();
  return entries;
}

/** Returns the contents of every file in hexadecimal, keyed by file name. */
function filesOf(disk: Disk): ReadonlyMap<string, string> {
  return new Map(disk.list().map((name) => [name, contentsOf(disk, name).toString("hex")]));
}

describe("BackupWriter", () => {
  it("backs up the log incrementally by adding one new file per run", async () => {
    const log = await createLog(25);
    const disk = new FakeDisk();
    for (let run = 1; run <= 3; run++) {
      const before = filesOf(disk);
      backUp(log, disk);
      expect(readOfflineTexts(disk)).toEqual(readTexts(log));
      expect(verifyDisk(disk)).toMatchObject({ ok: true, isBackup: true });
      expect([...filesOf(disk)].slice(0, before.size)).toEqual([...before]);
      expect(disk.list()).toHaveLength(run);
      expect(unclosedFiles(disk)).toEqual([]);
      await grow(log, 15);
    }
    // A segment header must not repeat the terms that earlier headers list.
    const terms = disk.list().flatMap((name) => {
      const header = readSegmentHeader(disk.open(name, false), true);
      return typeof header === "string"
        ? []
        : (header.snapshot?.termRuns.map(({ term }) => term) ?? []);
    });
    expect(terms).toEqual([...new Set(terms)]);
    const before = filesOf(disk);
    openWriter(disk).close();
    expect(filesOf(disk)).toEqual(before);
  });

  it("keeps all finished backup files after a power cut, and continues from them in the next run", async () => {
    const log = await createLog(40);
    for (let seed = 1; seed <= 30; seed++) {
      const random = seededRandom(seed);
      const disk = new FakeDisk();
      // The targets do not always increase, because an interrupted run may have written more than
      // the next run writes.
      for (const to of [10, 25, 20, 30]) {
        const writer = openWriter(disk);
        add(log, writer, to);
        if (random() < 0.5) writer.close();
        const closed = readOfflineTexts(disk);
        disk.powerCut(random);
        expect(readOfflineTexts(disk), `seed ${seed}`).toEqual(closed);
        expect(verifyDisk(disk).ok).toBe(true);
      }
      backUp(log, disk);
      expect(readOfflineTexts(disk)).toEqual(readTexts(log));
    }
  });

  it("deletes its unfinished file if the disk is full, and continues once there is space", async () => {
    const log = await createLog(40);
    const disk = new FakeDisk();
    const first = openWriter(disk);
    add(log, first, 10);
    first.close();
    const used = disk.usedBytes();
    disk.capacityBytes = used + 1_500;
    const writer = openWriter(disk);
    expect(() => add(log, writer)).toThrow(/ENOSPC/);
    writer.discard();
    expect(disk.usedBytes()).toBe(used);
    disk.capacityBytes = Infinity;
    backUp(log, disk);
    expect(readOfflineTexts(disk)).toEqual(readTexts(log));
  });

  it("can still read and extend a backup after its oldest file is moved away and put back", async () => {
    const log = await createLog(30, { ...SMALL_LIMITS, firstIndex: 100 });
    const disk = new FakeDisk();
    backUp(log, disk);
    expect(openWriter(disk).firstIndex).toBe(100);
    const old = readTexts(log).length;
    await grow(log, 10);
    backUp(log, disk);
    expect(readOfflineTexts(disk)).toEqual(readTexts(log));
    disk.rename("0000000001.log", "on tape");
    expect(verifyDisk(disk).ok).toBe(true);
    expect(readOfflineTexts(disk)).toEqual(readTexts(log).slice(old));
    await grow(log, 10);
    backUp(log, disk);
    expect(readOfflineTexts(disk)).toEqual(readTexts(log).slice(old));
    disk.rename("on tape", "0000000001.log");
    expect(readOfflineTexts(disk)).toEqual(readTexts(log));
    expect(openWriter(disk).firstIndex).toBe(100);
  });

  it("splits a log of 35 MB into two files", async () => {
    const log = await createLog(0, LOG_LIMITS);
    for (let i = 0; i < 35; i++) appendText(log, 1, ["x".repeat(1_000_000)]);
    const disk = new FakeDisk();
    const writer = openWriter(disk);
    for (let next = 1; next <= log.lastIndex; next = writer.lastIndex + 1)
      expect(writer.add(readWithSeek(log, next)!)).toBeNull();
    writer.close();
    expect(disk.list()).toHaveLength(2);
  });

  it("rejects records with a wrong index, a wrong checksum or an invalid internal entry", async () => {
    const log = await createLog(10);
    const other = await createLog(12);
    const disk = new FakeDisk();
    backUp(log, disk);
    const writer = openWriter(disk);
    const next = readWithSeek(other, log.lastIndex + 1, PAGE_BYTES);
    if (next === null) throw new Error("expected the other log to be longer");
    expect(writer.add(next)).toBeNull();
    expect(writer.add(next)).toMatch(/^expected index \d+, but found \d+$/);
    const bytes = new Uint8Array(next.bytes);
    bytes[75] = (bytes[75] ?? 0) ^ 1;
    expect(openWriter(disk).add({ ...next, bytes })).toBe("checksum mismatch");
    const trim = nextRecord(log, 9, [Uint8Array.of(1)], { kind: RECORD_KIND.trim });
    expect(openWriter(disk).add({ ...next, bytes: trim })).toMatch(
      /internal entry cannot be decoded/,
    );
    const newer = nextRecord(log, 9, [Uint8Array.of(1)], { kind: 200 as RecordKind });
    expect(String(openWriter(disk).add({ ...next, bytes: newer }))).toContain(
      "the data requires a newer version of raft (unknown record kind 200)",
    );
  });

  it("rejects a target directory that is already used for something else", async () => {
    const log = await createLog(5);
    const tryOpenWriter = (disk: Disk, bootstrapRecord = BOOTSTRAP_RECORD): unknown =>
      BackupWriter.open(disk, bootstrapRecord);
    const disk = new FakeDisk();
    disk.open("lost+found", true).close();
    backUp(log, disk);
    expect(tryOpenWriter(disk, { ...BOOTSTRAP_RECORD, cluster: "other" })).toBe(
      "the directory contains a backup of another cluster",
    );
    disk.open("notes.txt", true).close();
    expect(tryOpenWriter(disk)).toBeInstanceOf(BackupWriter);
    const homeDirectory = new FakeDisk();
    homeDirectory.open("notes.txt", true).close();
    expect(tryOpenWriter(homeDirectory)).toBe(
      'the directory contains unrelated files, such as "notes.txt"',
    );
    const node = new FakeDisk();
    createTestStorage(node);
    expect(tryOpenWriter(node)).toBe("it is the data directory of a node");
  });
});

describe("two concurrent backup runs", () => {
  // Each run opens the directory, adds records, and closes its segment.
  const orders = "aaabbb aababb aabbab aabbba abaabb ababab ababba abbaab abbaba abbbaa".split(" ");

  it.each(orders)("leave an intact backup in any interleaving (order: %s)", async (order) => {
    const log = await createLog(20);
    for (const ids of [
      { a: "1", b: "2" },
      { a: "2", b: "1" },
    ]) {
      const disk = new FakeDisk();
      const finishedAt: number[] = [];
      function* run(runId: string, to: number): Generator<void> {
        const writer = openWriter(disk, runId);
        try {
          yield;
          add(log, writer, to);
          yield;
          writer.close();
          finishedAt.push(writer.lastIndex);
        } catch (error) {
          expect(error).toBeInstanceOf(ConcurrentBackupError);
          writer.discard();
        }
      }
      const runs = { a: run(ids.a, 20), b: run(ids.b, 5) };
      for (const name of order) runs[name as "a" | "b"].next();
      expect(finishedAt).not.toEqual([]);
      expect(openWriter(disk).lastIndex).toBe(Math.max(...finishedAt));
      expect(disk.list()).toEqual(listSegmentNames(disk));
      expect(verifyDisk(disk).ok).toBe(true);
    }
  });
});

describe("BackupWriter.open", () => {
  it.each([0, 1])(
    "succeeds even if a concurrent backup run finishes a file at the same moment (existing files: %i)",
    async (count) => {
      const log = await createLog(10);
      for (let listings = 1; listings <= 6; listings++) {
        const disk = new FakeDisk();
        if (count > 0) backUp(log, disk);
        await grow(log, 1);
        const other = openWriter(disk, "1");
        add(log, other);
        const list = disk.list.bind(disk);
        let calls = 0;
        disk.list = () => {
          const names = list();
          if (++calls === listings) other.close();
          return names;
        };
        expect(BackupWriter.open(disk, BOOTSTRAP_RECORD, "2")).toBeInstanceOf(BackupWriter);
      }
    },
  );
});

describe("a corrupt backup", () => {
  async function createThreeFileBackup(): Promise<{ disk: FakeDisk; names: readonly string[] }> {
    const log = await createLog(8);
    const disk = new FakeDisk();
    for (let run = 1; run <= 3; run++) {
      backUp(log, disk);
      await grow(log, 5);
    }
    return { disk, names: listSegmentNames(disk) };
  }

  it("fails verification if any bit is flipped, and the report names the corrupt file", async () => {
    const { disk, names } = await createThreeFileBackup();
    for (const name of names) {
      // The 32-byte sync marker at the end of a file matters only in the newest file.
      const end = (disk.durableBytes(name)?.length ?? 0) - (name === names.at(-1) ? 0 : 32);
      for (let i = 0; i < end; i += 3) {
        disk.flipBit(name, i * 8 + (i % 8));
        const report = verifyDisk(disk).files.find(({ file }) => file === name);
        expect(report, `${name} ${i}`).toMatchObject({ state: "corrupt" });
        disk.flipBit(name, i * 8 + (i % 8));
      }
    }
    expect(verifyDisk(disk).ok).toBe(true);
  });

  it("fails verification and cannot be extended if a file is truncated or missing", async () => {
    const { disk, names } = await createThreeFileBackup();
    const [, middle = "", last = ""] = names;
    const bytes = disk.durableBytes(last)?.length ?? 0;
    for (let size = 0; size < bytes; size += 7) {
      const truncated = disk.copy();
      truncated.truncateFile(last, size);
      expect(verifyDisk(truncated).ok, `${size} of ${bytes}`).toBe(false);
      expect(() => openWriter(truncated)).toThrow();
      expect(OfflineLog.open(truncated)?.corruption, `${size} of ${bytes}`).toMatchObject({
        file: last,
      });
      // Simulate an interrupted copy by a tool that allocates the whole file first.
      truncated.overwrite(last, size, new Uint8Array(bytes - size));
      expect(OfflineLog.open(truncated)?.corruption, `zeros from ${size}`).toMatchObject({
        file: last,
      });
    }
    disk.remove(middle);
    const corruptFiles = verifyDisk(disk).files.filter(({ state }) => state === "corrupt");
    expect(corruptFiles).toMatchObject([{ file: middle }]);
    expect(() => openWriter(disk)).toThrow(/the file is missing/);
  });
});

describe("OfflineLog", () => {
  /**
   * Returns a stopped member's disk with several segments, the text of all entries, and the record
   * of entry 20.
   */
  async function createStoppedNode(): Promise<{
    disk: FakeDisk;
    all: readonly string[];
    old: Uint8Array;
  }> {
    const { disk, log, hardStateFile } = createMemberLogFixture();
    let old: Uint8Array = new Uint8Array(0);
    for (let i = 1; i <= 60; i++) {
      const record = appendText(log, 1, [`entry ${i} `.padEnd(1_000, ".")]);
      if (i === 20) old = record.slice();
      await flushAll(log);
    }
    const all = readTexts(log);
    log.close();
    hardStateFile.close();
    return { disk, all, old };
  }

  it("reads a stopped node's log, or a copy of it, without changing any file", async () => {
    const { disk, all } = await createStoppedNode();
    expect(listSegmentNames(disk).length).toBeGreaterThan(3);
    const before = filesOf(disk);
    expect(readOfflineTexts(disk)).toEqual(all);
    expect(readOfflineTexts(disk.copy())).toEqual(all);
    expect(filesOf(disk)).toEqual(before);
  });

  it("reports the index of a corrupt entry, and reads the entries before and after it", async () => {
    const { disk, all, old } = await createStoppedNode();
    corruptRecord(disk, old);
    const log = OfflineLog.open(disk, undefined, SMALL_LIMITS);
    expect(log?.read(19, 0).lastIndex).toBe(19);
    expect(() => log?.read(20, 0)).toThrow(/^entry 20 is corrupt \(checksum mismatch/);
    expect(log?.read(21, 0).firstIndex).toBe(21);
    log?.close();
    // A segment with a corrupt header is unusable, but a read that starts in a later segment still
    // works.
    disk.overwrite(listSegmentNames(disk)[0] ?? "", 20, new Uint8Array(8));
    expect(() => readOfflineTexts(disk)).toThrow(CorruptionError);
    const rest = readOfflineTexts(disk, 50);
    expect(rest.length).toBeGreaterThan(10);
    expect(all.slice(-rest.length)).toEqual(rest);
  });

  it("reads all earlier segments if the header of the last segment is corrupt", async () => {
    const { disk, all } = await createStoppedNode();
    const isUsed = (name: string): boolean => /[1-9a-f]/.test(filesOf(disk).get(name) ?? "");
    const newest = listSegmentNames(disk).findLast(isUsed) ?? "";
    disk.overwrite(newest, 20, new Uint8Array(8));
    expect(OfflineLog.open(disk, undefined, SMALL_LIMITS)?.corruption).toMatchObject({
      file: newest,
    });
    const rest = readOfflineTexts(disk);
    expect(rest.length).toBeGreaterThan(30);
    expect(all.slice(0, rest.length)).toEqual(rest);
  });
});

/**
 * Tests the two ways to create a successor cluster from an existing log. `restore` copies the log
 * to a new directory, and `recover` continues the log in place.
 */

import { describe, expect, it } from "vitest";
import type { BootstrapRecord } from "../../../../src/base/types.ts";
import { type Disk, CorruptionError } from "../../../../src/base/os/disk.ts";
import { encodeRetention, encodeTrim } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { logIdOf } from "../../../../src/formats/cluster-id.ts";
import { CorruptionMarker } from "../../../../src/storage/directory/corruption-marker.ts";
import type { Identity } from "../../../../src/storage/directory/identity-file.ts";
import {
  openIdentity,
  readIdentity,
  writeIdentity,
} from "../../../../src/storage/directory/identity.ts";
import { MAX_EARLIER_GAPS } from "../../../../src/formats/schemas.ts";
import {
  countEntriesBetween,
  gapEndFromClock,
  gapEndWithoutClock,
  indexGaps,
  isSuccessorOf,
  successorRevision,
  whichIsSuccessor,
} from "../../../../src/formats/successor.ts";
import { runToCompletion } from "../../../../src/base/steps.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { BackupWriter, PREDECESSOR_REASON } from "../../../../src/storage/recovery/backup.ts";
import { inspectDisk } from "../../../../src/storage/offline/inspect.ts";
import { OfflineLog } from "../../../../src/storage/offline/offline-log.ts";
import { recover, restore } from "../../../../src/storage/recovery/restore.ts";
import { createStorage, openStorage, type StorageOptions } from "../../../../src/storage/open.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createMemberLogFixture,
  createTestStorage,
  flushAll,
  readWithSeek,
  BOOTSTRAP_RECORD,
  MEMBER_IDENTITY,
  nextRecord,
  openTestStorage,
  storageOptions,
  SMALL_LIMITS,
  readTexts,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const NEW_MEMBER = {
  cluster: "raft",
  id: 7,
  incarnation: "7".repeat(32),
  nowMs: 5,
  requiresKey: false,
};
/** The end of a successor's gap if the clock is unusable, as that of `NEW_MEMBER` is. */
const GAP_END = 1_000_000_000;
const START = { cluster: "raft", nowMs: 9, freshIncarnation: "9".repeat(32) };

/**
 * Returns a stopped member with 31 entries. The last two are a trim before index 10 and a retention
 * policy of one byte.
 */
async function createPredecessor(): Promise<{ disk: FakeDisk; entries: readonly string[] }> {
  const { disk, log, hardStateFile } = createMemberLogFixture();
  appendText(log, 3, [""], { kind: RECORD_KIND.noop });
  for (let i = 2; i <= 29; i++) appendText(log, 3, [`entry ${i}`]);
  log.append(nextRecord(log, 3, [encodeTrim(10)], { kind: RECORD_KIND.trim }));
  const policy = encodeRetention({ bytes: 1, ageMs: null });
  log.append(nextRecord(log, 3, [policy], { kind: RECORD_KIND.retention }));
  await flushAll(log);
  const entries = readTexts(log);
  log.close();
  hardStateFile.close();
  return { disk, entries };
}

/** Returns a backup of the predecessor's log, as a disk and as an open `OfflineLog`. */
async function backup(): Promise<{
  copied: FakeDisk;
  offlineLog: OfflineLog;
  entries: readonly string[];
}> {
  const { disk, entries } = await createPredecessor();
  const source = openOffline(disk);
  const copied = new FakeDisk();
  const writer = BackupWriter.open(copied, BOOTSTRAP_RECORD);
  if (typeof writer === "string") throw new Error(writer);
  for (let next = 1; next <= source.lastIndex; next = writer.lastIndex + 1)
    writer.add(source.read(next, 1_000));
  writer.close();
  return { copied, offlineLog: openOffline(copied), entries };
}

function openOffline(disk: Disk): OfflineLog {
  const offlineLog = OfflineLog.open(disk, undefined, SMALL_LIMITS);
  if (offlineLog === null) throw new Error("the disk has no log");
  return offlineLog;
}

function mustRecover(disk: Disk, before: Identity, digit = "7", nowMs = 5): Identity {
  const result = recover(disk, before, { incarnation: digit.repeat(32), nowMs }, SMALL_LIMITS);
  if ("ok" in result) throw new Error(result.reason);
  return result;
}

function bootstrapRecordOf({ bootstrapRecord }: Identity): BootstrapRecord {
  if (bootstrapRecord === null) throw new Error("the identity has no bootstrap record");
  return bootstrapRecord;
}

/** Returns the storage options that a node with the given identity would use. */
function optionsOf(disk: Disk, identity: Identity): StorageOptions {
  const bootstrapRecord = bootstrapRecordOf(identity);
  return {
    ...storageOptions(disk),
    logId: logIdOf(bootstrapRecord),
    incarnation: identity.logIncarnation,
    bootstrapRecord,
    isInitialMember: bootstrapRecord.initialMembers.some(
      ({ incarnation }) => incarnation === identity.incarnation,
    ),
  };
}

const openLog = (options: StorageOptions): DiskLog =>
  openTestStorage(options.disk, SMALL_LIMITS, options).log;

describe.each([
  [
    "restored",
    async () => {
      const { offlineLog, entries } = await backup();
      const disk = new FakeDisk();
      return { disk, entries, identity: runToCompletion(restore(offlineLog, disk, NEW_MEMBER)) };
    },
  ],
  [
    "recovered",
    async () => {
      const { disk, entries } = await createPredecessor();
      return { disk, entries, identity: mustRecover(disk, MEMBER_IDENTITY) };
    },
  ],
] as const)("the log of a new cluster built from an old cluster's data (%s)", (_label, make) => {
  it("keeps the old entries and continues at a much higher index", async () => {
    const { disk, entries, identity } = await make();
    expect(identity).toMatchObject({
      member: true,
      bootstrapRecord: { predecessor: { index: 31 } },
    });
    expect(inspectDisk(disk)).toMatchObject({ entries: 31, lastIndex: 31, lastTerm: 3 });
    const started = openIdentity(disk, { ...START, id: identity.id });
    expect(started).toMatchObject({ ok: true, fresh: false });
    for (let start = 1; start <= 3; start++) {
      const log = openLog(optionsOf(disk, identity));
      expect(log.state.configurations.at(-1)).toEqual({
        index: 32,
        members: [{ id: identity.id, incarnation: "7".repeat(32), role: "voter" }],
      });
      expect(log.state.termRuns[1]).toEqual({ firstIndex: 32, term: 1_003 });
      expect(readTexts(log).slice(0, 31)).toEqual(entries);
      expect(log.lastIndex).toBe(GAP_END + start - 1);
      expect(readWithSeek(log, GAP_END / 2)).toMatchObject({ firstIndex: 32, lastIndex: GAP_END });
      await appendAndFlush(log, 1_003 + start, [`new ${start}`]);
      // The predecessor's trim entry and retention policy must not apply to the successor.
      for (const index of [20, 31, log.lastIndex]) log.markCommitted(index);
      await flushAll(log);
      expect(log.firstReadableIndex).toBe(1);
      expect(log.state.summary.retention).toEqual({
        index: 0,
        policy: { bytes: null, ageMs: null },
      });
      expect(readTexts(log).at(-1)).toBe(`new ${start}`);
      log.close();
      expect(inspectDisk(disk)).toMatchObject({ entries: 31 + start });
    }
  });

  it("can be replicated to a new member from the first entry", async () => {
    const { disk, identity } = await make();
    const log = openLog(optionsOf(disk, identity));
    const fresh = { incarnation: "8".repeat(32), logIncarnation: "8".repeat(32) };
    const other = optionsOf(new FakeDisk(), { ...identity, ...fresh });
    expect(createStorage(other)).toEqual({ ok: true });
    const newMember = openLog(other);
    for (let next = 1; next <= log.lastIndex; next = newMember.lastIndex + 1) {
      const page = readWithSeek(log, next, 1_000);
      expect(page?.prevChecksum).toBe(newMember.lastChecksum);
      newMember.append(page?.bytes ?? new Uint8Array(0));
      newMember.markCommitted(newMember.lastIndex);
      await flushAll(newMember);
    }
    newMember.close();
    const again = openLog(other);
    expect(readTexts(again)).toEqual(readTexts(log));
    expect([again.lastIndex, again.firstReadableIndex]).toEqual([GAP_END, 1]);
    again.close();
  });
});

describe("restore (creates a new cluster from a backup or a stopped node's log)", () => {
  it("writes nothing if the end of the source log is corrupt", async () => {
    const corruption = new CorruptionError("the file is incomplete", "0000000002.log", 7);
    const disk = new FakeDisk();
    const { offlineLog } = await backup();
    Object.defineProperty(offlineLog, "corruption", { value: corruption });
    expect(() => runToCompletion(restore(offlineLog, disk, NEW_MEMBER))).toThrow(corruption);
    expect(disk.list()).toEqual([]);
  });

  it("finds nothing to restore if the source node never received an entry", () => {
    const disk = new FakeDisk();
    createTestStorage(disk);
    writeIdentity(disk, MEMBER_IDENTITY);
    expect(OfflineLog.open(disk)).toBeNull();
  });

  it("preserves client sessions even if the source log was compacted", async () => {
    const { disk } = await createPredecessor();
    const { log } = openTestStorage(disk);
    await appendAndFlush(log, 3, ["trimmed"]);
    await appendAndFlush(log, 3, ["another client's"], { clientId: "5".repeat(32) });
    await appendAndFlush(log, 3, ["stays"], { clientId: "6".repeat(32) });
    log.markCommitted(34);
    log.trimBefore(34);
    await appendAndFlush(log, 3, ["stays too"]);
    const target = new FakeDisk();
    const successor = openLog(
      optionsOf(target, runToCompletion(restore(openOffline(disk), target, NEW_MEMBER))),
    );
    expect(successor.firstReadableIndex).toBe(34);
    expect(successor.state.sessions.get("5".repeat(32))).toMatchObject({ lastIndex: 33 });
  });

  it("rejects a source log that has lost entries to corruption", async () => {
    const { disk } = await createPredecessor();
    CorruptionMarker.open(disk, true, 40);
    const missing = "the log has lost its end to corruption: entries 32 to 40 are missing";
    expect(() => runToCompletion(restore(openOffline(disk), new FakeDisk(), NEW_MEMBER))).toThrow(
      missing,
    );
    expect(() => mustRecover(disk, MEMBER_IDENTITY)).toThrow(missing);
  });

  it("leaves the target as an empty new node if the restore is interrupted", async () => {
    const { offlineLog } = await backup();
    const disk = new FakeDisk();
    const steps = restore(offlineLog, disk, NEW_MEMBER);
    steps.next();
    disk.crash();
    expect(openIdentity(disk, { ...START, id: 7 })).toMatchObject({ ok: true, fresh: true });
    expect(disk.list()).toEqual(["identity"]);
  });
});

describe("recover (creates a new cluster from a surviving node's log)", () => {
  it("leaves the entries of the old log unchanged", async () => {
    const { disk, entries } = await createPredecessor();
    mustRecover(disk, MEMBER_IDENTITY);
    const { log } = openTestStorage(disk);
    expect([log.lastIndex, readTexts(log)]).toEqual([31, entries]);
    log.close();
  });

  it("switches the node to the new cluster only after every file has been synced", async () => {
    const { disk } = await createPredecessor();
    for (const path of disk.list()) {
      const writer = disk.copy();
      writer.faults.push({ operation: "sync", path, code: "EIO", after: 0 });
      expect(() => mustRecover(writer, MEMBER_IDENTITY)).toThrow("EIO");
      expect(readIdentity(writer)).toMatchObject({
        identity: { bootstrapRecord: BOOTSTRAP_RECORD },
      });
    }
  });

  it("prevents the new cluster from appending to a backup of the old cluster", async () => {
    const { copied } = await backup();
    const identity = mustRecover((await createPredecessor()).disk, MEMBER_IDENTITY);
    expect(BackupWriter.open(copied, bootstrapRecordOf(identity))).toBe(PREDECESSOR_REASON);
    expect(BackupWriter.open(copied, BOOTSTRAP_RECORD)).toBeInstanceOf(BackupWriter);
  });

  it("lets an incremental backup of the new cluster include the old cluster's entries", async () => {
    const { disk } = await createPredecessor();
    const identity = mustRecover(disk, MEMBER_IDENTITY);
    const log = openLog(optionsOf(disk, identity));
    const copied = new FakeDisk();
    for (let next = 1; next <= log.lastIndex;) {
      const writer = BackupWriter.open(copied, bootstrapRecordOf(identity)) as BackupWriter;
      expect(writer.add(readWithSeek(log, next, 0)!)).toBeNull();
      writer.close();
      next = writer.lastIndex + 1;
    }
    log.close();
  });

  it("makes the node report corruption at startup if entries from the old cluster are missing", async () => {
    const { disk } = await createPredecessor();
    const identity = mustRecover(disk, MEMBER_IDENTITY);
    const bootstrapRecord = bootstrapRecordOf(identity);
    const longer = {
      ...bootstrapRecord,
      predecessor: { ...bootstrapRecord.predecessor!, index: 32, checksum: 1 },
    };
    expect(openStorage({ ...optionsOf(disk, identity), bootstrapRecord: longer })).toMatchObject({
      problem: "corrupt",
      reason: "the log ends at index 31, but entries up to 32 had been synced to disk",
    });
  });

  it("can be run several times in a row without losing entries", async () => {
    const { disk, entries } = await createPredecessor();
    const first = mustRecover(disk, MEMBER_IDENTITY);
    const second = mustRecover(disk, first, "8");
    expect(bootstrapRecordOf(second).predecessor).toMatchObject({ index: 31, earlierGaps: [] });
    const log = openLog(optionsOf(disk, second));
    await appendAndFlush(log, 2_000, ["one more"]);
    log.close();
    const third = mustRecover(disk, second, "9");
    expect(bootstrapRecordOf(third).predecessor).toMatchObject({
      index: GAP_END + 1,
      earlierGaps: [{ from: 32, to: GAP_END }],
    });
    const again = openLog(optionsOf(disk, third));
    expect(again.lastIndex).toBe(2 * GAP_END);
    expect(readTexts(again).filter((text) => text.startsWith("entry "))).toEqual(
      entries.slice(1, 29),
    );
    await flushAll(again);
    again.close();
    expect(inspectDisk(disk)?.entries).toBe(32);
    const copied = runToCompletion(restore(openOffline(disk), new FakeDisk(), NEW_MEMBER));
    expect(bootstrapRecordOf(copied).predecessor?.earlierGaps).toEqual([
      { from: 32, to: GAP_END },
      { from: GAP_END + 2, to: 2 * GAP_END },
    ]);

    const [one, two, three] = [first, second, third].map(bootstrapRecordOf);
    expect([one, two, three].map((record) => isSuccessorOf(record!, BOOTSTRAP_RECORD))).toEqual([
      true,
      true,
      true,
    ]);
    expect([
      isSuccessorOf(three!, two!),
      isSuccessorOf(two!, three!),
      isSuccessorOf(one!, two!),
    ]).toEqual([true, false, false]);
    expect([
      whichIsSuccessor(three!, two!),
      whichIsSuccessor(two!, three!),
      whichIsSuccessor(one!, two!),
    ]).toEqual([0, 1, null]);
  });
});

describe("the gap before a successor's entries", () => {
  const NOW_MS = Date.UTC(2026, 0);
  const END = 757_555_200_000_000;

  /** Starts a successor, appends one entry, and returns the index of that entry. */
  async function appendOne(disk: Disk, identity: Identity): Promise<number> {
    const log = openLog(optionsOf(disk, identity));
    await appendAndFlush(log, log.lastTerm + 1, ["new"]);
    log.close();
    return log.lastIndex;
  }

  it.each([0, 1, 60])("is longer if the same log is used %i s later", async (seconds) => {
    const nowMs = NOW_MS + seconds * 1_000;
    const [{ disk }, target] = [await createPredecessor(), new FakeDisk()];
    const restored = runToCompletion(restore(openOffline(disk), target, { ...NEW_MEMBER, nowMs }));
    const recovered = mustRecover(disk, MEMBER_IDENTITY, "7", nowMs);
    expect(await appendOne(target, restored)).toBe(END + seconds * 4e6 + 1);
    expect(await appendOne(disk, recovered)).toBe(END + seconds * 4e6 + 1);
  });

  it("stays known through later successors, beside a gap that was chosen without a clock", async () => {
    const [{ disk }, target] = [await createPredecessor(), new FakeDisk()];
    const first = mustRecover(disk, MEMBER_IDENTITY);
    await appendOne(disk, first);
    const second = mustRecover(disk, first, "8", NOW_MS);
    await appendOne(disk, second);
    const nowMs = NOW_MS + 1;
    const restored = runToCompletion(restore(openOffline(disk), target, { ...NEW_MEMBER, nowMs }));
    for (const third of [restored, mustRecover(disk, second, "9", nowMs)].map(bootstrapRecordOf)) {
      expect(indexGaps(third.predecessor)).toEqual([
        { from: 32, to: GAP_END },
        { from: GAP_END + 2, to: END },
        { from: END + 2, to: END + 4_000 },
      ]);
      expect(whichIsSuccessor(bootstrapRecordOf(second), third)).toBe(1);
    }
    await appendOne(target, restored);
    expect(inspectDisk(target)?.entries).toBe(34);
  });

  it("is forgotten if the bootstrap record has too many newer gaps", async () => {
    const { disk } = await createPredecessor();
    let identity: Identity = MEMBER_IDENTITY;
    for (let i = 0; i < MAX_EARLIER_GAPS + 2; i++) {
      identity = mustRecover(disk, identity, "7", NOW_MS + i);
      await appendOne(disk, identity);
    }
    const gaps = indexGaps(bootstrapRecordOf(identity).predecessor);
    expect(gaps).toHaveLength(MAX_EARLIER_GAPS + 1);
    expect(gaps[0]).toEqual({ from: END + 2, to: END + 4_000 });
  });

  it("comes from the clock only between the end of the log and 2^53", () => {
    expect(gapEndFromClock(END - 2, NOW_MS)).toBe(END);
    expect(gapEndFromClock(END - 1, NOW_MS)).toBeNull();
    expect(gapEndFromClock(1, Date.UTC(2090, 0))).toBeNull();
    const to = gapEndFromClock(1, Date.UTC(2090, 0) - 1)!;
    expect(to).toBeLessThan(2 ** 53 - 1e14);
  });

  it("gives a revision that grows by 50,000 per second, and has 14 digits until 2083", () => {
    const revisionAt = (nowMs: number) => successorRevision({ clockMs: nowMs });
    expect(revisionAt(NOW_MS + 1_000) - revisionAt(NOW_MS)).toBe(50_000);
    expect(revisionAt(Date.UTC(2083, 0))).toBeLessThan(1e14);
  });

  it("gives no revision without a clock", () => {
    expect(successorRevision({ clockMs: null })).toBe(0);
  });

  it("follows the clock exactly, even at a time whose index is a round number", () => {
    expect(gapEndFromClock(1, Date.UTC(2020, 0) + 25e10)).toBe(1e15);
  });

  it.each([1, 499_999_999, 999_999_999, END + 7])(
    "is long after index %i without a clock",
    (last) => {
      expect(gapEndWithoutClock(last) - last).toBeGreaterThanOrEqual(5e8);
    },
  );
});

describe("countEntriesBetween", () => {
  it.each([
    [0, 31, 31],
    [20, GAP_END + 1, 12],
    [31, GAP_END, 0],
    [GAP_END, GAP_END + 5, 1],
    [0, 2 * GAP_END + 3, 31 + 1 + 3],
    [GAP_END + 1, 2 * GAP_END + 3, 3],
  ])(
    "excludes the log indexes that a restore skipped (after index %i up to %i: %i entries)",
    (after, to, entries) => {
      const fields = { clusterId: "", term: 0, checksum: 0 };
      const twice = {
        ...fields,
        index: GAP_END + 1,
        gapEnd: 2 * GAP_END,
        clockMs: null,
        firstIndex: 1,
        earlierGaps: [{ from: 32, to: GAP_END }],
      };
      expect(countEntriesBetween(twice, after, to)).toBe(entries);
    },
  );
});

/** Tests the file that lets a node notice that its log has lost entries at the end. */

import { describe, expect, it } from "vitest";
import { STORED_COMMIT_FILE } from "../../../../src/storage/directory/files.ts";
import type { Identity } from "../../../../src/storage/directory/identity-file.ts";
import { openIdentity, writeIdentity } from "../../../../src/storage/directory/identity.ts";
import { wipeDisk } from "../../../../src/storage/directory/wipe.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { listSegmentNames } from "../../../../src/storage/log/file-names.ts";
import { inspectDisk } from "../../../../src/storage/offline/inspect.ts";
import { OfflineLog } from "../../../../src/storage/offline/offline-log.ts";
import { verifyDisk } from "../../../../src/storage/offline/verify.ts";
import { recover } from "../../../../src/storage/recovery/restore.ts";
import { isJustRecovered } from "../../../../src/backup/rules/checks.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendAndFlush,
  appendText,
  contentsOf,
  createTestStorage,
  MEMBER_IDENTITY,
  openTestStorage,
  SMALL_LIMITS,
} from "../../../support/storage/log-fixture.ts";

const MISSING = "the log has lost its end to corruption: entries 2 to 3 are missing";

/** Returns the open log of a member, whose only entry is durable. */
async function createMember(): Promise<{ disk: FakeDisk; log: DiskLog }> {
  const disk = new FakeDisk();
  writeIdentity(disk, MEMBER_IDENTITY);
  createTestStorage(disk);
  const { log } = openTestStorage(disk);
  await appendAndFlush(log, 1, ["first"]);
  return { disk, log };
}

function commitAll(log: DiskLog): void {
  log.markCommitted(log.lastIndex);
  log.storeCommitIndex();
}

/** Overwrites a segment with zeros from `record` to its end, which includes any sync marker. */
function destroyFrom(disk: FakeDisk, record: Uint8Array): void {
  const name = listSegmentNames(disk).findLast((each) =>
    contentsOf(disk, each).includes(Buffer.from(record)),
  )!;
  const bytes = contentsOf(disk, name);
  const offset = bytes.indexOf(record);
  disk.overwrite(name, offset, new Uint8Array(bytes.length - offset));
}

/** Returns the disk of a stopped member that has committed three entries, and lost the last two. */
async function createShortLog(): Promise<FakeDisk> {
  const { disk, log } = await createMember();
  const record = await appendAndFlush(log, 1, ["second", "third"]);
  commitAll(log);
  log.close();
  destroyFrom(disk, record);
  return disk;
}

function minCommitIndexToVote(disk: FakeDisk): number {
  const storage = openTestStorage(disk);
  storage.log.close();
  return storage.minCommitIndexToVote;
}

describe("StoredCommit", () => {
  it("bars a node from voting if its log ends before a committed entry", async () => {
    const { log, minCommitIndexToVote: index, notes } = openTestStorage(await createShortLog());
    expect([log.lastIndex, log.commitIndex, index]).toEqual([1, 0, 3]);
    expect(notes.join("\n")).toContain(MISSING);
    expect(notes.join("\n")).not.toContain("never acknowledged");
  });

  it("keeps the bar across restarts, until the log has the entries again", async () => {
    const disk = await createShortLog();
    const first = openTestStorage(disk).log;
    commitAll(first);
    first.close();
    const { log, minCommitIndexToVote: index } = openTestStorage(disk);
    expect(index).toBe(3);
    await appendAndFlush(log, 1, ["second", "third"]);
    log.close();
    expect(minCommitIndexToVote(disk)).toBe(0);
  });

  it("bars a node whose lost segment lets a longer tail of an earlier term count again", async () => {
    const { disk, log } = await createMember();
    for (const text of ["old 2", "old 3", "old 4"]) await appendAndFlush(log, 1, [text]);
    const replaced = log.activeSegmentName;
    const oldBytes = contentsOf(disk, replaced);
    log.truncate(2);
    const record = await appendAndFlush(log, 2, ["committed"]);
    commitAll(log);
    const active = log.activeSegmentName;
    log.close();
    for (const name of listSegmentNames(disk)) if (name > active) disk.remove(name);
    destroyFrom(disk, record);
    // The release of the old segment's unused space is not synced, so a power failure can undo it.
    disk.open(replaced, false).writeSync(0, oldBytes);
    expect(verifyDisk(disk, SMALL_LIMITS).ok).toBe(false);
    const reopened = openTestStorage(disk);
    expect([reopened.log.lastIndex, reopened.minCommitIndexToVote]).toEqual([4, 5]);
  });

  it("stores neither an uncommitted entry nor one that is only in memory", async () => {
    const { disk, log } = await createMember();
    log.markCommitted(1);
    const uncommitted = await appendAndFlush(log, 1, ["durable"]);
    log.storeCommitIndex();
    const afterTornWrite = disk.fork();
    destroyFrom(afterTornWrite, uncommitted);
    expect(minCommitIndexToVote(afterTornWrite)).toBe(0);

    appendText(log, 1, ["in memory"]);
    commitAll(log);
    log.close();
    expect(minCommitIndexToVote(disk)).toBe(0);
  });

  it("does not go back to the lower commit index of a restarted node", async () => {
    const { disk, log } = await createMember();
    const record = await appendAndFlush(log, 1, ["second", "third"]);
    commitAll(log);
    log.close();
    const restarted = openTestStorage(disk).log;
    restarted.markCommitted(1);
    restarted.storeCommitIndex();
    restarted.close();
    destroyFrom(disk, record);
    expect(minCommitIndexToVote(disk)).toBe(3);
  });

  it("gives up an entry that the log no longer has, once the marker has taken over", async () => {
    const disk = await createShortLog();
    const { log } = openTestStorage(disk);
    commitAll(log);
    log.clearCorruptionMarker();
    log.close();
    expect(minCommitIndexToVote(disk)).toBe(0);
  });

  it("accepts a shorter log that a later leader has continued, under an outdated commit index", async () => {
    const disk = await createShortLog();
    const stored = contentsOf(disk, STORED_COMMIT_FILE);
    disk.overwrite(STORED_COMMIT_FILE, 0, new Uint8Array(stored.length));
    const { log } = openTestStorage(disk);
    await appendAndFlush(log, 2, ["of a later term"]);
    log.close();
    disk.overwrite(STORED_COMMIT_FILE, 0, stored);
    expect(minCommitIndexToVote(disk)).toBe(0);
  });

  it("is written only if the commit index has advanced, and again after a failure", async () => {
    const { disk, log } = await createMember();
    const failNextWrite = () =>
      disk.faults.push({ operation: "write", path: STORED_COMMIT_FILE, code: "EIO", after: 0 });
    failNextWrite();
    commitAll(log);
    expect(disk.faults).toHaveLength(0);
    commitAll(log);
    expect(contentsOf(disk, STORED_COMMIT_FILE)).toHaveLength(20);
    failNextWrite();
    commitAll(log);
    expect(disk.faults).toHaveLength(1);
  });

  it.each<[string, (disk: FakeDisk) => void]>([
    ["missing", (disk) => disk.remove(STORED_COMMIT_FILE)],
    ["corrupt", (disk) => disk.flipBit(STORED_COMMIT_FILE, 70)],
    ["truncated", (disk) => disk.truncateFile(STORED_COMMIT_FILE, 12)],
    [
      "unreadable",
      (disk) =>
        disk.faults.push({ operation: "read", path: STORED_COMMIT_FILE, code: "EIO", after: 0 }),
    ],
    [
      "of another incarnation",
      (disk) => writeIdentity(disk, { ...MEMBER_IDENTITY, incarnation: "7".repeat(32) }),
    ],
  ])("is ignored if it is %s", async (_, spoil) => {
    const disk = await createShortLog();
    spoil(disk);
    expect(minCommitIndexToVote(disk)).toBe(0);
  });

  it("is ignored in a copy of the directory, before and after a node has started there", async () => {
    const copy = (await createShortLog()).copy();
    expect(verifyDisk(copy, SMALL_LIMITS).ok).toBe(true);
    openIdentity(copy, { cluster: "raft", id: 1, nowMs: 9, freshIncarnation: "9".repeat(32) });
    expect(minCommitIndexToVote(copy)).toBe(0);
  });

  it("is deleted by a wipe", async () => {
    const disk = await createShortLog();
    wipeDisk(disk);
    expect(disk.list()).toEqual([]);
  });
});

describe("a short log", () => {
  it.each([false, true])("is reported without a change (node running: %s)", async (isRunning) => {
    const disk = await createShortLog();
    if (isRunning) commitAll(openTestStorage(disk).log);
    const names = disk.list();
    const corrupt = verifyDisk(disk, SMALL_LIMITS, isRunning).files.filter(
      ({ state }) => state === "corrupt",
    );
    expect(corrupt).toMatchObject([{ isShort: true, reason: expect.stringContaining(MISSING) }]);
    expect(OfflineLog.open(disk, undefined, SMALL_LIMITS)?.corruption?.message).toContain(MISSING);
    expect(disk.list()).toEqual(names);
  });

  it("is recovered only if the user has given up the missing entries", async () => {
    const disk = await createShortLog();
    const fresh = { incarnation: "7".repeat(32), nowMs: 5 };
    expect(() => recover(disk, MEMBER_IDENTITY, fresh, SMALL_LIMITS)).toThrow(MISSING);
    expect(recover(disk, MEMBER_IDENTITY, fresh, SMALL_LIMITS, true)).toMatchObject({
      bootstrapRecord: { predecessor: { index: 1 } },
    });
    expect(verifyDisk(disk, SMALL_LIMITS).ok).toBe(true);
  });

  it("does not pass for a fresh recovery if it has lost all entries since that", async () => {
    const { disk, log } = await createMember();
    log.close();
    const fresh = { incarnation: "7".repeat(32), nowMs: 5 };
    const identity = recover(disk, MEMBER_IDENTITY, fresh, SMALL_LIMITS) as Identity;
    const survivor = { node: 1, identity, data: inspectDisk(disk)!, disk, isRunning: false };
    expect(isJustRecovered(survivor, SMALL_LIMITS)).toBe(true);
    const successor = openTestStorage(disk).log;
    const record = await appendAndFlush(successor, 2, ["lost"]);
    commitAll(successor);
    successor.close();
    destroyFrom(disk, record);
    expect(isJustRecovered(survivor, SMALL_LIMITS)).toBe(false);
  });
});

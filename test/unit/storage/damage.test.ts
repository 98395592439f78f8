/**
 * Tests how the log handles corrupt records, missing files and unreadable blocks. The log must be
 * repaired, refuse to open, or report the corruption. It must never lose entries silently.
 *
 * test/simulation/storage-corruption.test.ts combines corruption with other operations at random.
 */

import { afterEach, describe, expect, it } from "vitest";
import { setBuggify } from "../../../src/base/buggify.ts";
import { type Disk, type DiskError, DiskFailure } from "../../../src/os/disk.ts";
import { listSegmentNames } from "../../../src/storage/log/file-names.ts";
import { BLOCK_BYTES } from "../../../src/storage/log/segment-file.ts";
import { LOG_LIMITS } from "../../../src/storage/types.ts";
import {
  withFileOverrides,
  appendText,
  createLogFixture,
  CLIENT_ID,
  corruptRecord,
  flushAll,
  readWithSeek,
  offerRepair,
  openTestStore,
  createClosedLog,
  drainMicrotasks,
  SMALL_LIMITS,
  readTexts,
  tryOpenTestStore,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";
import type { FakeDisk } from "../../support/storage/fake-disk.ts";

const ENTRIES = Array.from({ length: 40 }, (_, at) => `${at} ${"x".repeat(1_000)}`);

describe("openStore with a missing segment", () => {
  it("reports corruption and leaves the other files in place", async () => {
    const entries = Array.from({ length: 30 }, (_, at) => `${at} ${"x".repeat(2_000)}`);
    const origin = await createClosedLog(entries);
    const used = listSegmentNames(origin);
    expect(used.length).toBeGreaterThan(3);
    for (const name of used.slice(0, -1)) {
      const disk = origin.copy();
      disk.remove(name);
      const files = disk.list();
      expect(tryOpenTestStore(disk)).toMatchObject({ problem: "corrupt" });
      expect(disk.list()).toEqual(files);
    }
  });
});

describe("a log with unrepaired corruption", () => {
  it("accepts appends across restarts, and blocks voting until its last index is committed", async () => {
    const disk = await createClosedLog(ENTRIES);
    const last = listSegmentNames(disk).at(-2) ?? "";
    disk.flipBit(last, 1_000 * 8);
    for (let start = 0; start < 3; start += 1) {
      const store = openTestStore(disk);
      expect(store.minCommitIndexToVote).toBe(40 + start);
      await appendAndFlush(store.log, 1, [`more ${start}`], { sequence: 41 + start });
      store.log.close();
      store.hardStateStore.close();
    }
  });
});

describe("a log on a failed disk", () => {
  it("reports a fatal error, not corruption, if every read from the disk fails", async () => {
    const disk = await createClosedLog(Array.from({ length: 40 }, () => "x".repeat(1_000)));
    const failed: DiskError[] = [];
    const { log } = openTestStore(disk, SMALL_LIMITS, {
      onFatal: (error) => void failed.push(error),
    });
    for (let again = 0; again < 99; again++)
      disk.faults.push({ operation: "read", path: ".log", code: "EIO", after: 0 });
    expect(log.read(1, 1)).toBeNull();
    expect(failed.map(({ code }) => code)).toEqual(["EIO"]);
    expect(log.isReadPending(1)).toBe(true);
    expect(log.repair.corruptRanges).toEqual([]);
  });
});

describe("a log that restarts after a crash", () => {
  it("starts no further segments on later restarts if nothing was appended", async () => {
    const { disk, ...first } = createLogFixture();
    await appendAndFlush(first.log, 1, ["x"]);
    disk.crash();
    openTestStore(disk).log.close();
    const files = listSegmentNames(disk);
    for (let start = 0; start < 3; start += 1) openTestStore(disk).log.close();
    expect(listSegmentNames(disk)).toEqual(files);
  });
});

// In the next test, the last acknowledged batch is corrupt and the batch after it is torn. The torn
// batch's header proves that the earlier batch was durable, so recovery must report corruption.

const FILLS_A_SEGMENT = "x".repeat(15_000);

describe("a corrupt batch that is followed by a torn batch", () => {
  it.each([
    ["first segment", ["a"], false],
    ["segment that was started by a restart", ["a", "b"], true],
    ["segment that was started by that batch", [FILLS_A_SEGMENT], false],
  ])("is reported as corrupt and repaired in the %s", async (_, before, restarts) => {
    const { disk, ...made } = createLogFixture();
    let { log } = made;
    for (const text of before) await appendAndFlush(log, 1, [text]);
    if (restarts) {
      disk.crash();
      ({ log } = openTestStore(disk));
    }
    const rotten = await appendAndFlush(log, 1, ["rotten".repeat(300)]);
    const torn = await appendAndFlush(log, 1, ["torn".repeat(300)]);
    disk.crash();
    corruptRecord(disk, rotten);
    corruptRecord(disk, torn);

    const store = openTestStore(disk);
    ({ log } = store);
    const index = before.length + 1;
    expect([log.lastIndex, store.minCommitIndexToVote]).toEqual([index, index]);
    await appendAndFlush(log, 1, ["acknowledged"]);
    disk.crash();
    ({ log } = openTestStore(disk));
    expect(log.lastIndex).toBe(index + 1);
    expect(log.repair.corruptRanges).toMatchObject([{ from: index, to: index }]);
    expect(await offerRepair(log, rotten)).toBe(true);
    expect(readTexts(log)).toEqual([...before, "rotten".repeat(300), "acknowledged"]);
    log.close();
  });
});

/** The name of the oldest segment. */
const OLD = "0000000001.log";

/**
 * Returns a view of `disk` on which one block of the oldest segment fails with EIO, until a repair
 * replaces the file.
 */
function spoilt(disk: FakeDisk, block: number): Disk {
  const from = block * BLOCK_BYTES;
  const to = from + BLOCK_BYTES;
  const error = new DiskFailure("EIO", OLD, "input/output error");
  let isSpoilt = true;
  const rename = (path: string, name: string): void => {
    isSpoilt &&= name !== OLD;
    disk.rename(path, name);
  };
  const other = withFileOverrides(disk, (file) => {
    if (file.path !== OLD) return {};
    return {
      readSync: (position, length, into) => {
        if (isSpoilt && position < to && position + length > from) throw error;
        return file.readSync(position, length, into);
      },
    };
  });
  return Object.assign(other, { rename });
}

describe("log repair", () => {
  it("repairs an unreadable block at any position in an old segment", async () => {
    const whole = openTestStore(await createClosedLog(ENTRIES)).log;
    let healed = 0;
    for (let block = 1; ; block++) {
      const disk = await createClosedLog(ENTRIES);
      if (block * BLOCK_BYTES >= disk.open(OLD, false).size()) break;
      const failed: DiskError[] = [];
      const { log } = openTestStore(spoilt(disk, block), SMALL_LIMITS, {
        onFatal: (error) => void failed.push(error),
      });
      for (let index = 1; index <= ENTRIES.length; index++) readWithSeek(log, index);
      for (; log.repair.corruptRanges.length > 0 && healed < 100; healed++) {
        const copy = whole.readFromDisk(log.repair.corruptRanges[0]!.from, 1 << 20)!.bytes.slice();
        await offerRepair(log, copy);
      }
      expect(failed, `block ${block}`).toEqual([]);
      expect(readTexts(log)).toEqual(ENTRIES);
      log.close();
    }
    expect(healed).toBeGreaterThan(2);
    expect(healed).toBeLessThan(100);
  });

  it("repairs an unreadable block from several responses, even if each is duplicated late", async () => {
    const { log: whole } = openTestStore(await createClosedLog(ENTRIES));
    const { log } = openTestStore(spoilt(await createClosedLog(ENTRIES), 1));
    for (let index = 1; index <= ENTRIES.length; index++) readWithSeek(log, index);
    let late: Uint8Array | null = null;
    for (let answers = 0; answers < 10 && log.repair.corruptRanges.length > 0; answers++) {
      const next = whole.readFromDisk(log.repair.corruptRanges[0]!.from, 1)!.bytes.slice();
      await offerRepair(log, next);
      if (late !== null) await offerRepair(log, late);
      late = next;
    }
    expect(readTexts(log)).toEqual(ENTRIES);
  });

  it("repairs a record in the active segment even if nothing more is appended", async () => {
    const { disk, log } = createLogFixture();
    const right = await appendAndFlush(log, 1, ["x".repeat(200)]);
    await appendAndFlush(log, 1, ["two"]);
    corruptRecord(disk, right);
    expect(log.readFromDisk(1, 1)).toBeNull();
    // The first response only makes the log close the active segment.
    await offerRepair(log, right);
    expect(await offerRepair(log, right)).toBe(true);
    disk.powerCut(() => 1);
    expect(readTexts(openTestStore(disk).log)).toEqual(["x".repeat(200), "two"]);
  });

  it("does not restore a segment that was trimmed while it was being rewritten", async () => {
    const disk = await createClosedLog(ENTRIES);
    let goOn = (): void => {};
    const slow = withFileOverrides(disk, (file) => {
      if (!file.path.endsWith(".healing")) return {};
      return {
        writeDurablyAsync: (...what) => void (goOn = () => file.writeDurablyAsync(...what)),
      };
    });
    const { log } = openTestStore(slow);
    const right = readWithSeek(log, 2)!.bytes.slice();
    corruptRecord(disk, right);
    expect(readWithSeek(log, 2)).toBeNull();
    await offerRepair(log, right);
    log.markCommitted(ENTRIES.length);
    log.trimBefore(ENTRIES.length);
    await drainMicrotasks();
    const left = (): readonly string[] => disk.list().filter((name) => name.startsWith(OLD));
    expect(left()).toEqual([`${OLD}.healing`]);
    goOn();
    await drainMicrotasks();
    expect(left()).toEqual([]);
  });

  it("rejects a record that was never committed, even if the next record is corrupt too", async () => {
    const padded = (text: string): string[] => [text.padEnd(200, ".")];
    const [deposed, { disk, log: first }] = [createLogFixture().log, createLogFixture()];
    for (const log of [deposed, first]) await appendAndFlush(log, 1, ["one"]);
    const wrong = await appendAndFlush(deposed, 1, padded("never committed"));
    const right = [
      await appendAndFlush(first, 2, padded("two")),
      await appendAndFlush(first, 2, padded("three")),
    ];
    await appendAndFlush(first, 2, ["four"]);
    first.close();
    for (const record of right) corruptRecord(disk, record);
    const { log } = openTestStore(disk);
    expect(log.repair.corruptRanges.map(({ from }) => from)).toEqual([2, 3]);
    expect(await offerRepair(log, wrong)).toBe(false);
    for (const record of right) await offerRepair(log, record);
    expect(readTexts(log)).toEqual(["one", ...padded("two"), ...padded("three"), "four"]);
  });
});

describe("LogStore.truncate", () => {
  afterEach(() => setBuggify(null));

  it("corrupts no other entries if it interrupts a repair and the power then fails", async () => {
    const { disk, log } = createLogFixture();
    for (let at = 0; at < 40; at++) await appendAndFlush(log, 1, ["x".repeat(1_000)]);
    const right = readWithSeek(log, 2)!.bytes.slice();
    corruptRecord(disk, right);
    expect(readWithSeek(log, 2)).toBeNull();
    log.repair.handleData(right, () => {});
    log.truncate(8);
    for (let turn = 0; turn < 50; turn++) {
      log.tick(0);
      await drainMicrotasks();
    }
    disk.powerCut(() => 1);
    const { log: after } = openTestStore(disk);
    for (let index = 1; index <= after.lastIndex; index++) readWithSeek(after, index);
    expect(after.repair.corruptRanges.filter(({ from }) => from !== 2)).toEqual([]);
  });

  it("leaves the state unknown until a repair if rebuilding the state finds a corrupt entry", async () => {
    const long = "x".repeat(200);
    const { disk, log: first } = createLogFixture();
    for (let at = 1; at <= 6; at += 1) await appendAndFlush(first, 1, [`${at} ${long}`]);
    const right = first.read(3, 1)?.bytes.slice() ?? new Uint8Array();
    disk.crash();
    // This restart begins a new segment with a copy of entry 6.
    openTestStore(disk).log.close();
    corruptRecord(disk, right);
    const { log, minCommitIndexToVote } = openTestStore(disk);
    expect([log.isStateKnown, minCommitIndexToVote, log.repair.corruptRanges]).toEqual([
      true,
      0,
      [],
    ]);
    log.truncate(5);
    expect([log.isStateKnown, log.lostUpTo]).toEqual([false, 4]);
    await appendAndFlush(log, 2, ["new"], { sequence: 5 });
    expect(log.isStateKnown).toBe(false);
    expect(log.repair.corruptRanges).toMatchObject([{ from: 3 }]);
    expect(await offerRepair(log, right)).toBe(true);
    expect([log.isStateKnown, log.lostUpTo]).toEqual([true, 0]);
    expect(log.state.sessions.get(CLIENT_ID)).toMatchObject({ lastSequence: 5, lastIndex: 5 });
    log.close();
  });

  it("finishes rebuilding the state even if each tick appends more than one step reads", async () => {
    const entries = Array.from({ length: 60 }, () => "x".repeat(1_000));
    const { disk, log: first } = createLogFixture(LOG_LIMITS);
    let keptBytes = 0;
    for (let at = 1; at <= 20; at += 1) {
      const record = appendText(first, 1, entries);
      if (at <= 17) keptBytes += record.length;
      await flushAll(first);
    }
    disk.crash();
    // This restart begins a new segment with a copy of the last batch.
    openTestStore(disk, LOG_LIMITS).log.close();
    const { log } = openTestStore(disk, LOG_LIMITS);
    const chain = readWithSeek(log, 18 * 60)?.prevChecksum;
    log.truncate(17 * 60 + 1, chain);
    expect(log.isStateKnown).toBe(false);
    for (let turn = 1; turn <= 30; turn += 1) {
      log.tick(turn);
      for (let at = 0; at < 2; at += 1) keptBytes += appendText(log, 2, entries).length;
      await flushAll(log);
      log.releaseReadBuffers();
    }
    expect([log.isStateKnown, log.state.summary.recordBytes]).toEqual([true, keptBytes]);
    log.close();
  });

  it("stops rebuilding the state when a snapshot replaces the log", async () => {
    const limits = { ...SMALL_LIMITS, minSegmentBytes: 65_536 };
    const entries = Array.from({ length: 40 }, (_, at) => `${at} ${"x".repeat(3_000)}`);
    const { log } = openTestStore(await createClosedLog(entries, limits), limits);
    const empty = openTestStore(await createClosedLog([])).log.readSnapshot()!;
    const chain = readWithSeek(log, 17)?.prevChecksum;
    setBuggify((place) => place === "short step");
    log.truncate(17, chain);
    expect(log.isStateKnown).toBe(false);
    log.installSnapshot(empty);
    setBuggify(null);
    log.tick(1);
    expect([
      log.lastIndex,
      log.state.summary.lastClientIndex,
      log.state.sessions.get(CLIENT_ID),
    ]).toEqual([0, 0, undefined]);
    log.close();
  });

  it("leaves only repairable corruption if it interrupts a corruption scan at any step", async () => {
    const entries = Array.from({ length: 4 }, (_, at) => `${at + 1} ${"x".repeat(200)}`);
    const disk = await createClosedLog(entries);
    for (let rotten = 1; rotten <= 4; rotten += 1)
      for (let from = 2; from <= 4; from += 1)
        for (let steps = 0; steps <= 8; steps += 1) {
          const copy = disk.copy();
          const { log } = openTestStore(copy);
          const turns = (count: number): void => {
            for (let turn = 1; turn <= count; turn += 1) log.tick(turn);
          };
          const right = readWithSeek(log, rotten)?.bytes.slice() ?? new Uint8Array();
          const chain = readWithSeek(log, from)?.prevChecksum;
          corruptRecord(copy, right);
          setBuggify((place) => place === "short step");
          log.read(rotten, 1);
          turns(steps);
          log.truncate(from, chain);
          await appendAndFlush(log, 2, ["new"], { sequence: from });
          turns(20);
          setBuggify(null);
          const when = `${rotten} ${from} ${steps}`;
          const kept = [...entries.slice(0, from - 1), "new"];
          if (rotten < from) {
            expect(readWithSeek(log, rotten), when).toBe(null);
            expect(await offerRepair(log, right), when).toBe(true);
          }
          expect([when, readTexts(log), log.repair.corruptRanges]).toEqual([when, kept, []]);
          log.close();
        }
  });
});

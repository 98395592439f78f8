/** Tests how a starting node handles the files that a crash or corruption has left. */

import { describe, expect, it } from "vitest";
import { HARD_STATE_FILE } from "../../../../src/storage/directory/hard-state.ts";
import { BATCH_HEADER_BYTES } from "../../../../src/storage/log/batch-header.ts";
import { parseSegmentName } from "../../../../src/storage/log/file-names.ts";
import { ONLY_ZEROS_REASON } from "../../../../src/storage/log/find-segments.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
  segmentHeaderBytes,
} from "../../../../src/storage/log/segment-header.ts";
import { createStorage } from "../../../../src/storage/open.ts";
import { FakeDisk, withCrashPoints } from "../../../support/storage/fake-disk.ts";
import {
  appendText,
  createLogFixture,
  contentsOf,
  createTestStorage,
  corruptRecord,
  flushAll,
  nextRecord,
  openTestStorage,
  storageOptions,
  createClosedLog,
  drainMicrotasks,
  SMALL_LIMITS,
  readTexts,
  tryOpenTestStorage,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const LATER_SEGMENT_REASON = "although a later log segment exists";

/**
 * Returns a crashed log with two used segments and a preallocated one. The second segment is active
 * and has one batch of two records. The result also has the name of the active segment, the offset
 * of its first batch, and its number of used bytes.
 */
async function createCrashedLog(): Promise<{
  disk: FakeDisk;
  name: string;
  first: number;
  used: number;
}> {
  const { disk, log } = createLogFixture();
  await drainMicrotasks();
  await appendAndFlush(log, 1, ["a".repeat(SMALL_LIMITS.minSegmentBytes - 2_000)]);
  await drainMicrotasks();
  appendText(log, 1, ["b".repeat(3_000)]);
  await appendAndFlush(log, 1, ["c".repeat(3_000)]);
  for (let step = 0; step < 20; step++) await drainMicrotasks();
  disk.crash();
  const logs = disk.list().filter((file) => parseSegmentName(file) !== null);
  expect(logs).toHaveLength(3);
  const name = logs[1] ?? "";
  const bytes = contentsOf(disk, name);
  const used = bytes.findLastIndex((byte) => byte !== 0) + 1;
  expect(used).toBeGreaterThan(6_000);
  return { disk, name, used, first: segmentHeaderBytes(bytes) };
}

/** The name of the preallocated segment. */
const PREALLOCATED_SEGMENT = "0000000003.log";

type CrashedLog = Awaited<ReturnType<typeof createCrashedLog>>;

const zero = ({ disk, name, used }: CrashedLog): void =>
  disk.overwrite(name, 0, new Uint8Array(used));
const remove = ({ disk, name }: CrashedLog): void => disk.remove(name);
/** Writes one byte to the preallocated segment, as if the log had just started to use it. */
const startNextSegment = ({ disk }: CrashedLog): void =>
  disk.overwrite(PREALLOCATED_SEGMENT, 600, new Uint8Array([1]));
const flip =
  (byte: number) =>
  ({ disk, name, first }: CrashedLog): void =>
    disk.flipBit(name, (first + byte) * 8);

describe("log recovery when a preallocated segment follows the active segment", () => {
  it.each<[string, string, readonly ((log: CrashedLog) => void)[]]>([
    ["contains only zeros", `${ONLY_ZEROS_REASON}, ${LATER_SEGMENT_REASON}`, [zero]],
    [
      "contains only zeros and the next segment is partly written",
      `${ONLY_ZEROS_REASON}, ${LATER_SEGMENT_REASON}`,
      [zero, startNextSegment],
    ],
    ["is missing", `the file is missing, ${LATER_SEGMENT_REASON}`, [remove]],
    [
      "is missing and the next segment is partly written",
      `the file is missing, ${LATER_SEGMENT_REASON}`,
      [remove, startNextSegment],
    ],
    [
      "has zeros in place of its header",
      `the segment header is missing, ${LATER_SEGMENT_REASON}`,
      [(log) => zero({ ...log, used: 4_096 })],
    ],
    [
      "has only one batch, whose header is corrupt",
      "there is no valid data after the segment header",
      [flip(20)],
    ],
    [
      "has only one batch, which contains a corrupt record",
      "there is no valid data after the segment header",
      [flip(BATCH_HEADER_BYTES + 200)],
    ],
  ])("reports corruption if the active segment is damaged (it %s)", async (_, reason, changes) => {
    const log = await createCrashedLog();
    expect(tryOpenTestStorage(log.disk.copy())).toMatchObject({
      ok: true,
      minCommitIndexToVote: 0,
    });
    for (const change of changes) change(log);
    expect(tryOpenTestStorage(log.disk)).toMatchObject({
      problem: "corrupt",
      file: log.name,
      reason,
    });
  });
});

describe("log recovery", () => {
  it("reports corruption if segment headers contradict each other about terms", async () => {
    const { disk, log } = createLogFixture();
    for (const term of [1, 2, 3]) await appendAndFlush(log, term, ["x"]);
    disk.crash();
    openTestStorage(disk).log.close();
    const name = disk.list().findLast((file) => file.endsWith(".log")) ?? "";
    const file = disk.open(name, false);
    const header = decodeSegmentHeader(file.readSync(0, 4_096));
    if (typeof header === "string" || header.snapshot === null)
      throw new Error("the header has no snapshot");
    expect([header.termBefore, header.snapshot.termRuns.length]).toEqual([2, 2]);
    const snapshot = header.snapshot;
    const rewrite = (runs: typeof snapshot.termRuns): void => {
      file.writeSync(
        0,
        encodeSegmentHeader({ ...header, snapshot: { ...snapshot, termRuns: runs } }),
      );
      file.fsyncSync();
    };
    const reasonNow = (): unknown => {
      const opened = tryOpenTestStorage(disk);
      return opened.ok ? "none" : [opened.problem, opened.reason];
    };
    // First make the header claim that entry 2 has term 1, and then that term 1 starts at entry 2.
    rewrite(snapshot.termRuns.map((run, i) => (i === 1 ? { ...run, term: 1 } : run)));
    const contradiction = "entry 2 has term 2 in this header, but term 1 in earlier ones";
    expect(reasonNow()).toEqual([
      "corrupt",
      `segment headers contradict each other: ${contradiction}`,
    ]);
    rewrite(snapshot.termRuns.map((run, i) => (i === 0 ? { ...run, firstIndex: 2 } : run)));
    const none = "none records the term of entry 1";
    expect(reasonNow()).toEqual(["corrupt", `segment headers contradict each other: ${none}`]);
    rewrite(snapshot.termRuns);
    expect(reasonNow()).toBe("none");
  });

  it("does not lose new entries in a power cut if the previous startup failed to sync a segment file", async () => {
    const { disk, ...initial } = createLogFixture();
    let { log } = initial;
    for (const text of ["one", "two"]) await appendAndFlush(log, 1, [text]);
    const first = disk.list().find((name) => name.endsWith(".log")) ?? "";
    log.close();
    disk.crash();
    // Corrupt an early entry, so that the next start begins a new segment with a sync marker.
    disk.flipBit(first, 414 * 8);
    disk.faults.push({ operation: "sync", path: "0000000003", code: "EIO", after: 0 });
    disk.faults.push({ operation: "sync", path: "0000000002", code: "EIO", after: 0 });
    expect(() => openTestStorage(disk)).toThrow(/EIO/);
    disk.faults.length = 0;
    disk.crash();
    ({ log } = openTestStorage(disk));
    await appendAndFlush(log, 1, ["three"]);
    const { lastIndex } = log;
    disk.powerCut(() => 0.5, 0);
    expect(openTestStorage(disk).log.lastIndex).toBe(lastIndex);
  });

  it.each([
    ["torn", false],
    ["corrupt", true],
  ])(
    "does not mistake a damaged entry's payload for a segment header (%s entry)",
    async (_, hasSyncMarker) => {
      const { disk, ...initial } = createLogFixture();
      let { log } = initial;
      const entries = ["one", "two", "three"];
      for (const text of entries) await appendAndFlush(log, 1, [text]);
      const copy = disk.open("0000000001.log", false).readSync(0, 400);
      const record = nextRecord(log, 1, [copy]);
      log.append(record);
      await flushAll(log);
      if (hasSyncMarker) log.close();
      disk.crash();
      corruptRecord(disk, record);
      ({ log } = openTestStorage(disk));
      expect(readTexts(log)).toEqual(entries);
      expect(log.repair.corruptRanges).toMatchObject(hasSyncMarker ? [{ from: 4, to: 4 }] : []);
      log.close();
    },
  );
});

describe("createStorage", () => {
  it("succeeds even if a power cut interrupted an earlier attempt at any point", () => {
    let crashPoints = 0;
    const initial = new FakeDisk();
    const observed = withCrashPoints(initial, (crashedDisk) => {
      for (const survivalProbability of [0, 1]) {
        const disk = crashedDisk.fork();
        disk.powerCut(() => 0.5, survivalProbability);
        expect(createStorage(storageOptions(disk))).toEqual({ ok: true });
        expect(openTestStorage(disk).log.lastIndex).toBe(0);
        crashPoints += 1;
      }
    });
    createTestStorage(observed);
    expect(crashPoints).toBeGreaterThan(10);
  });

  it("reports corruption if the log has entries but the hard state file is missing", async () => {
    const disk = await createClosedLog(["a", "b"]);
    disk.remove(HARD_STATE_FILE);
    expect(createStorage(storageOptions(disk))).toMatchObject({
      ok: false,
      problem: "corrupt",
      reason: "the log has entries, but the file that stores the term and vote is missing",
    });
  });
});

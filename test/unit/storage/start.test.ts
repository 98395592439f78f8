/** What a start makes of the files that a bad end has left. */

import { expect, it, test } from "vitest";
import { HARD_STATE_FILE } from "../../../src/storage/directory/hard-state.ts";
import { BATCH_HEADER_BYTES } from "../../../src/storage/log/batch-header.ts";
import { parseSegmentName } from "../../../src/storage/log/file-names.ts";
import { ONLY_ZEROS_REASON } from "../../../src/storage/log/find-segments.ts";
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
  segmentHeaderBytes,
} from "../../../src/storage/log/segment-header.ts";
import { createStore } from "../../../src/storage/open.ts";
import {
  appendText,
  createLogFixture,
  contentsOf,
  createTestStore,
  corruptRecord,
  flushAll,
  nextRecord,
  openTestStore,
  storeOptions,
  createClosedLog,
  drainMicrotasks,
  SMALL_LIMITS,
  readTexts,
  tryOpenTestStore,
  appendAndFlush,
} from "../../support/storage/log-fixture.ts";
import { FakeDisk, withCrashPoints } from "../../support/storage/fake-disk.ts";

// ---------------------------------------------------------------------------------------------
// The segment in use without its beginning: what is behind it tells that it was begun.

const LATER = "although a later log segment exists";

/** A log of two segments, and one that is prepared; in the second one nothing but its first batch,
 *  of two records. */
async function inUse(): Promise<{ disk: FakeDisk; name: string; first: number; used: number }> {
  const { disk, log } = createLogFixture();
  await drainMicrotasks();
  await appendAndFlush(log, 1, ["a".repeat(SMALL_LIMITS.minSegmentBytes - 2_000)]);
  await drainMicrotasks();
  appendText(log, 1, ["b".repeat(3_000)]);
  await appendAndFlush(log, 1, ["c".repeat(3_000)]);
  for (let turn = 0; turn < 20; turn++) await drainMicrotasks();
  disk.crash();
  const logs = disk.list().filter((file) => parseSegmentName(file) !== null);
  expect(logs).toHaveLength(3);
  const name = logs[1] ?? "";
  const bytes = contentsOf(disk, name);
  const used = bytes.findLastIndex((byte) => byte !== 0) + 1;
  expect(used).toBeGreaterThan(6_000);
  return { disk, name, used, first: segmentHeaderBytes(bytes) };
}

/** The prepared one. */
const BEHIND = "0000000003.log";

type InUse = Awaited<ReturnType<typeof inUse>>;

const zero = ({ disk, name, used }: InUse): void => disk.overwrite(name, 0, new Uint8Array(used));
const remove = ({ disk, name }: InUse): void => disk.remove(name);
/** As if the next segment was just being begun. */
const begin = ({ disk }: InUse): void => disk.overwrite(BEHIND, 600, new Uint8Array([1]));
const flip =
  (byte: number) =>
  ({ disk, name, first }: InUse): void =>
    disk.flipBit(name, (first + byte) * 8);

it.each<[string, string, readonly ((log: InUse) => void)[]]>([
  ["reads as zeros", `${ONLY_ZEROS_REASON}, ${LATER}`, [zero]],
  ["does while the next one is begun", `${ONLY_ZEROS_REASON}, ${LATER}`, [zero, begin]],
  ["is missing", `the file is missing, ${LATER}`, [remove]],
  ["is while the next one is begun", `the file is missing, ${LATER}`, [remove, begin]],
  [
    "has zeros for its head",
    `the segment header is missing, ${LATER}`,
    [(log) => zero({ ...log, used: 4_096 })],
  ],
  ["has a rotten batch only", "there is no valid data after the segment header", [flip(20)]],
  [
    "has a rotten record in it",
    "there is no valid data after the segment header",
    [flip(BATCH_HEADER_BYTES + 200)],
  ],
])(
  "a segment in use that %s is damaged: although a later log segment exists",
  async (_, reason, spoil) => {
    const log = await inUse();
    expect(tryOpenTestStore(log.disk.copy())).toMatchObject({ ok: true, minCommitIndexToVote: 0 });
    for (const change of spoil) change(log);
    expect(tryOpenTestStore(log.disk)).toMatchObject({
      problem: "corrupt",
      file: log.name,
      reason,
    });
  },
);

// ---------------------------------------------------------------------------------------------
// What heads tell together is looked through at a start: only a bug can have made it wrong.

it("heads that contradict each other about terms are damage: no node votes by a wrong last term", async () => {
  const { disk, log } = createLogFixture();
  for (const term of [1, 2, 3]) await appendAndFlush(log, term, ["x"]);
  disk.crash();
  openTestStore(disk).log.close();
  const name = disk.list().findLast((file) => file.endsWith(".log")) ?? "";
  const file = disk.open(name, false);
  const head = decodeSegmentHeader(file.readSync(0, 4_096));
  if (typeof head === "string" || head.snapshot === null) throw new Error("a head that tells");
  expect([head.termBefore, head.snapshot.termRuns.length]).toEqual([2, 2]);
  const told = head.snapshot;
  const rewrite = (runs: typeof told.termRuns): void => {
    file.writeSync(0, encodeSegmentHeader({ ...head, snapshot: { ...told, termRuns: runs } }));
    file.fsyncSync();
  };
  const reasonNow = (): unknown => {
    const opened = tryOpenTestStore(disk);
    return opened.ok ? "none" : [opened.problem, opened.reason];
  };
  // As if the second term had begun behind this head; as if the first had begun with entry 2.
  rewrite(told.termRuns.map((run, at) => (at === 1 ? { ...run, term: 1 } : run)));
  const both = "entry 2 has term 2 in this header, but term 1 in earlier ones";
  expect(reasonNow()).toEqual(["corrupt", `segment headers contradict each other: ${both}`]);
  rewrite(told.termRuns.map((run, at) => (at === 0 ? { ...run, firstIndex: 2 } : run)));
  const none = "none records the term of entry 1";
  expect(reasonNow()).toEqual(["corrupt", `segment headers contradict each other: ${none}`]);
  rewrite(told.termRuns);
  expect(reasonNow()).toBe("none");
});

// ---------------------------------------------------------------------------------------------
// A segment that begins with a seal, of which the only sync failed.

test("is not gone on in: what is acknowledged later survives a power cut", async () => {
  const { disk, ...made } = createLogFixture();
  let { log } = made;
  for (const text of ["one", "two"]) await appendAndFlush(log, 1, [text]);
  const first = disk.list().find((name) => name.endsWith(".log")) ?? "";
  log.close();
  disk.crash();
  // Damage far from the end: the next start begins a segment, with a seal.
  disk.flipBit(first, 350 * 8);
  disk.faults.push({ operation: "sync", path: "0000000003", code: "EIO", after: 0 });
  disk.faults.push({ operation: "sync", path: "0000000002", code: "EIO", after: 0 });
  expect(() => openTestStore(disk)).toThrow(/EIO/);
  disk.faults.length = 0;
  disk.crash();
  ({ log } = openTestStore(disk));
  await appendAndFlush(log, 1, ["three"]);
  const { lastIndex } = log;
  disk.powerCut(() => 0.5, 0);
  expect(openTestStore(disk).log.lastIndex).toBe(lastIndex);
});

// ---------------------------------------------------------------------------------------------
// An entry may be anything, a copy of the log's own file too.

it.each([
  ["cut off", false],
  ["damaged", true],
])(
  "an entry that holds the beginning of its own segment and is %s hides no other",
  async (_, isSealed) => {
    const { disk, ...made } = createLogFixture();
    let { log } = made;
    const entries = ["one", "two", "three"];
    for (const text of entries) await appendAndFlush(log, 1, [text]);
    const copy = disk.open("0000000001.log", false).readSync(0, 400);
    const record = nextRecord(log, 1, [copy]);
    log.append(record);
    await flushAll(log);
    if (isSealed) log.close();
    disk.crash();
    corruptRecord(disk, record);
    ({ log } = openTestStore(disk));
    expect(readTexts(log)).toEqual(entries);
    expect(log.repair.corruptRanges).toMatchObject(isSealed ? [{ from: 4, to: 4 }] : []);
    log.close();
  },
);

// ---------------------------------------------------------------------------------------------
// A log that was being made when the power went.

it("is made anew, wherever that was", () => {
  let ends = 0;
  const made = new FakeDisk();
  const stopped = withCrashPoints(made, (left) => {
    for (const keep of [0, 1]) {
      const disk = left.fork();
      disk.powerCut(() => 0.5, keep);
      expect(createStore(storeOptions(disk))).toEqual({ ok: true });
      expect(openTestStore(disk).log.lastIndex).toBe(0);
      ends += 1;
    }
  });
  createTestStore(stopped);
  expect(ends).toBeGreaterThan(10);
});

it("is refused when it holds entries, for then it was finished once", async () => {
  const disk = await createClosedLog(["a", "b"]);
  disk.remove(HARD_STATE_FILE);
  expect(createStore(storeOptions(disk))).toMatchObject({
    ok: false,
    problem: "corrupt",
    reason: "the log has entries, but the file that stores the term and vote is missing",
  });
});

/** Tests the verification of benchmark entries against correct and incorrect logs. */
import { describe, expect, it } from "vitest";
import { EntryFormat } from "../../../src/bench/entry-format.ts";
import { EntryTracker, type TrimmedRange } from "../../../src/bench/entry-tracker.ts";

const FORMAT = new EntryFormat("k3f9q", 30);
const COUNT = 100;

interface StoredEntry {
  index: number;
  bytes: Uint8Array;
}

/** Returns a tracker with `count` entries acknowledged from index `first`, and the matching log. */
function createAcknowledged(count = COUNT, first = 11): { all: EntryTracker; log: StoredEntry[] } {
  const tracker = new EntryTracker(FORMAT);
  const log = Array.from({ length: count }, (_, i) => {
    const bytes = FORMAT.createEntry();
    tracker.acknowledge(tracker.assignSequence(bytes), first + i);
    return { index: first + i, bytes };
  });
  return { all: tracker, log };
}

async function verify(tracker: EntryTracker, log: readonly (StoredEntry | TrimmedRange)[]) {
  async function* read() {
    yield* log;
  }
  return tracker.verify(read());
}

describe("EntryTracker.verify with a correct log", () => {
  it("verifies every acknowledged entry and reports no problems", async () => {
    const { all: tracker, log } = createAcknowledged();
    expect(await verify(tracker, log)).toEqual({
      verified: COUNT,
      trimmed: 0,
      problems: [],
      problemCount: 0,
    });
  });

  it("ignores entries from other clients and other benchmark runs", async () => {
    const { all: tracker, log } = createAcknowledged();
    const others = [new TextEncoder().encode("hello"), new EntryFormat("zzzzz", 30).createEntry()];
    const more = others.map((bytes, i) => ({ index: 111 + i, bytes }));
    expect(await verify(tracker, [...log, ...more])).toMatchObject({
      verified: COUNT,
      problems: [],
    });
  });

  it("allows an unacknowledged entry to appear in the log at most once", async () => {
    const { all: tracker, log } = createAcknowledged();
    const unacknowledged = { index: 111, bytes: FORMAT.createEntry() };
    tracker.assignSequence(unacknowledged.bytes);
    expect(await verify(tracker, log)).toMatchObject({ verified: COUNT, problems: [] });
    expect(await verify(tracker, [...log, unacknowledged])).toMatchObject({
      verified: COUNT,
      problems: [],
    });
    const twice = await verify(tracker, [
      ...log,
      unacknowledged,
      { ...unacknowledged, index: 112 },
    ]);
    expect(twice.problems).toEqual([
      "Benchmark entry 100 is in the log twice, at index 111 and at index 112.",
    ]);
  });
});

describe("EntryTracker.verify with a trimmed log", () => {
  it("counts the trimmed entries, but reports a missing entry on either side of them", async () => {
    const { all: tracker, log } = createAcknowledged();
    const read = [...log.slice(0, 9), { from: 21, before: 51 }, ...log.slice(41)];
    expect(await verify(tracker, read)).toMatchObject({
      verified: COUNT - 32,
      trimmed: 30,
      problems: [
        "Benchmark entry 9 was acknowledged at index 20, but is not in the log.",
        "Benchmark entry 40 was acknowledged at index 51, but is not in the log.",
      ],
    });
  });
});

describe("EntryTracker.verify with an incorrect log", () => {
  const cases: [title: string, corrupt: (log: StoredEntry[]) => StoredEntry[], problem: string][] =
    [
      [
        "reports an acknowledged entry that is missing",
        (log) => log.toSpliced(40, 1),
        "Benchmark entry 40 was acknowledged at index 51, but is not in the log.",
      ],
      [
        "reports an entry that appears twice",
        (log) => [...log, { index: 111, bytes: FORMAT.createEntry() }],
        "Benchmark entry 0 is in the log twice, at index 11 and at index 111.",
      ],
      [
        "reports an entry that is not at its acknowledged index",
        (log) => log.map((entry, i) => (i === 7 ? { ...entry, index: 118 } : entry)),
        "Benchmark entry 7 is at index 118, but was acknowledged at index 18.",
      ],
      [
        "reports an entry whose content has changed",
        (log) =>
          log.map((entry, i) => (i === 7 ? { ...entry, bytes: flipLastByte(entry.bytes) } : entry)),
        "Benchmark entry 7 at index 18 is corrupt.",
      ],
      [
        "reports a truncated entry",
        (log) =>
          log.map((entry, i) => (i === 7 ? { ...entry, bytes: entry.bytes.slice(0, 29) } : entry)),
        "Benchmark entry 7 at index 18 is corrupt.",
      ],
      [
        "reports an entry that was never sent",
        (log) => {
          const bytes = FORMAT.createEntry();
          FORMAT.writeSequence(bytes, 1_000);
          return [...log, { index: 111, bytes }];
        },
        "Benchmark entry 1000 is at index 111, but was never sent.",
      ],
    ];
  it.each(cases)("%s", async (_title, corrupt, problem) => {
    const { all: tracker, log } = createAcknowledged();
    const { problems, problemCount, verified } = await verify(tracker, corrupt(log));
    expect(problems).toEqual([problem]);
    expect(problemCount).toBe(1);
    expect(verified).toBeGreaterThanOrEqual(COUNT - 1);
  });

  it("counts all problems but lists only the first five", async () => {
    const { all: tracker } = createAcknowledged();
    const { problems, problemCount, verified } = await verify(tracker, []);
    expect([problems.length, problemCount, verified]).toEqual([5, COUNT, 0]);
  });
});

describe("EntryTracker", () => {
  it("detects a single missing entry in a log of 70,000 entries", async () => {
    const { all: tracker, log } = createAcknowledged(70_000, 7);
    expect(await verify(tracker, log)).toMatchObject({ verified: 70_000, problemCount: 0 });
    expect(await verify(tracker, log.toSpliced(69_000, 1))).toMatchObject({ problemCount: 1 });
  });
});

function flipLastByte(bytes: Uint8Array): Uint8Array {
  const other = bytes.slice();
  other[29] = (other[29] ?? 0) ^ 1;
  return other;
}

/**
 * Tests the format of benchmark entries, and their verification against correct and incorrect logs.
 */
import { describe, expect, it } from "vitest";
import { EntryForm, runName, Written } from "../../../src/bench/entries.ts";

const FORM = new EntryForm("k3f9q", 30);
const COUNT = 100;

interface Place {
  index: number;
  bytes: Uint8Array;
}

/** Returns a tracker with `count` entries acknowledged from index `first`, and the matching log. */
function written(count = COUNT, first = 11): { all: Written; log: Place[] } {
  const all = new Written(FORM);
  const log = Array.from({ length: count }, (_, at) => {
    const bytes = FORM.blank();
    all.acknowledge(all.next(bytes), first + at);
    return { index: first + at, bytes };
  });
  return { all, log };
}

async function verdict(all: Written, log: readonly Place[]) {
  async function* read() {
    yield* log;
  }
  return all.verify(read());
}

describe("EntryTracker.verify with a correct log", () => {
  it("verifies every acknowledged entry and reports no problems", async () => {
    const { all, log } = written();
    expect(await verdict(all, log)).toEqual({ verified: COUNT, problems: [], problemCount: 0 });
  });

  it("ignores entries from other clients and other benchmark runs", async () => {
    const { all, log } = written();
    const others = [new TextEncoder().encode("hello"), new EntryForm("zzzzz", 30).blank()];
    const more = others.map((bytes, at) => ({ index: 111 + at, bytes }));
    expect(await verdict(all, [...log, ...more])).toMatchObject({ verified: COUNT, problems: [] });
  });

  it("allows an unacknowledged entry to be absent or present once, but not twice", async () => {
    const { all, log } = written();
    const open = { index: 111, bytes: FORM.blank() };
    all.next(open.bytes);
    expect(await verdict(all, log)).toMatchObject({ verified: COUNT, problems: [] });
    expect(await verdict(all, [...log, open])).toMatchObject({ verified: COUNT, problems: [] });
    const twice = await verdict(all, [...log, open, { ...open, index: 112 }]);
    expect(twice.problems).toEqual([
      "Benchmark entry 100 is in the log twice, at index 111 and at index 112.",
    ]);
  });
});

describe("EntryTracker.verify with an incorrect log", () => {
  const spoilt: [title: string, corrupt: (log: Place[]) => Place[], problem: string][] = [
    [
      "reports an acknowledged entry that is missing",
      (log) => log.toSpliced(40, 1),
      "Benchmark entry 40 was acknowledged at index 51, but is not in the log.",
    ],
    [
      "reports an entry that appears twice",
      (log) => [...log, { index: 111, bytes: FORM.blank() }],
      "Benchmark entry 0 is in the log twice, at index 11 and at index 111.",
    ],
    [
      "reports an entry that is not at its acknowledged index",
      (log) => log.map((place, at) => (at === 7 ? { ...place, index: 118 } : place)),
      "Benchmark entry 7 is at index 118, but was acknowledged at index 18.",
    ],
    [
      "reports an entry whose content has changed",
      (log) =>
        log.map((place, at) => (at === 7 ? { ...place, bytes: changed(place.bytes) } : place)),
      "Benchmark entry 7 at index 18 is corrupt.",
    ],
    [
      "reports a truncated entry",
      (log) =>
        log.map((place, at) => (at === 7 ? { ...place, bytes: place.bytes.slice(0, 29) } : place)),
      "Benchmark entry 7 at index 18 is corrupt.",
    ],
    [
      "reports an entry that was never sent",
      (log) => {
        const bytes = FORM.blank();
        FORM.number(bytes, 1_000);
        return [...log, { index: 111, bytes }];
      },
      "Benchmark entry 1000 is at index 111, but was never sent.",
    ],
  ];
  it.each(spoilt)("%s", async (_what, spoil, problem) => {
    const { all, log } = written();
    const { problems, problemCount, verified } = await verdict(all, spoil(log));
    expect(problems).toEqual([problem]);
    expect(problemCount).toBe(1);
    expect(verified).toBeGreaterThanOrEqual(COUNT - 1);
  });

  it("counts all problems but describes only the first five", async () => {
    const { all } = written();
    const { problems, problemCount, verified } = await verdict(all, []);
    expect([problems.length, problemCount, verified]).toEqual([5, COUNT, 0]);
  });
});

describe("EntryTracker", () => {
  it("tracks more entries than fit in one 65,536-entry chunk of its index table", async () => {
    const { all, log } = written(70_000, 7);
    expect(await verdict(all, log)).toMatchObject({ verified: 70_000, problemCount: 0 });
    expect(await verdict(all, log.toSpliced(69_000, 1))).toMatchObject({ problemCount: 1 });
  });
});

describe("EntryFormat", () => {
  it("writes and reads back sequence numbers of up to ten digits", () => {
    const form = new EntryForm("00000", 16);
    const entry = form.blank();
    for (const number of [0, 1, 9, 10, 4_711, 2 ** 31, 2 ** 32 + 5, 9_999_999_999]) {
      form.number(entry, number);
      expect(form.numberOf(entry)).toBe(number);
      expect(new TextDecoder().decode(entry)).toBe(`b00000${String(number).padStart(10, "0")}`);
    }
  });

  it("does not recognize an entry with a wrong marker, run ID or digit, or a short entry", () => {
    const entry = FORM.blank();
    for (let at = 0; at < 16; at++) {
      const bytes = entry.slice();
      bytes[at] = 0x21;
      expect(FORM.numberOf(bytes)).toBe(null);
    }
    expect(FORM.numberOf(entry.slice(0, 15))).toBe(null);
  });
});

describe("createRunId", () => {
  it("maps arbitrary bytes to five letters and digits", () => {
    expect(runName(Uint8Array.of(0, 31, 32, 255, 7))).toBe("0z0z7");
  });
});

function changed(bytes: Uint8Array): Uint8Array {
  const other = bytes.slice();
  other[29] = (other[29] ?? 0) ^ 1;
  return other;
}

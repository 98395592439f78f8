/**
 * Crashes a log before every disk operation of a random workload, and again before every disk
 * operation of the recovery that follows. The log must always open with all acknowledged entries.
 * Recovery must never report corruption for a state that a crash can produce.
 */

import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import type { Disk } from "../../src/os/disk.ts";
import { naming } from "../support/case-label.ts";
import { openTestStore, SMALL_LIMITS } from "../support/storage/log-fixture.ts";
import { type FakeDisk, withCrashPoints } from "../support/storage/fake-disk.ts";
import {
  expectRecovered,
  LogModel,
  type RecoveryExpectation,
} from "../support/storage/log-model.ts";

const LIMITS = { ...SMALL_LIMITS, minSegmentBytes: 2_048, maxSegmentBytes: 8_192 };
const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 4);
const LIVES = 4;
const STEPS = 30;
/** The number of consecutive recoveries that are interrupted. More than one takes minutes. */
const STARTS = Number(process.env["RAFT_STARTS"] ?? 1);

/** The disk after a crash, and the conditions that the log on that disk must satisfy. */
interface Left {
  readonly disk: FakeDisk;
  readonly promised: RecoveryExpectation;
}

/**
 * Runs a random workload with restarts and occasional periods of a full disk. Returns every point
 * at which the workload could have crashed.
 */
function endsOf(seed: number): readonly Left[] {
  const lefts: Left[] = [];
  const onEnd = (disk: FakeDisk, promised: RecoveryExpectation): void =>
    void lefts.push({ disk, promised });
  const model = new LogModel(seededRandom(seed), LIMITS, onEnd);
  for (let life = 0; life < LIVES; life++) {
    const isFull = model.pick(4) === 0;
    if (isFull) model.disk.capacityBytes = model.disk.usedBytes() + model.pick(4_000);
    for (let step = 0; step < STEPS; step++) model.step();
    if (isFull) model.disk.capacityBytes = Infinity;
    else if (model.pick(3) === 0) model.runAllTasks();
    const isPower = model.pick(2) === 0;
    model.crash(isPower);
    // A process crash leaves the page cache intact, so recovery must find no torn write.
    if (!isPower) expect(model.store.notes).toEqual([]);
  }
  return lefts;
}

/**
 * Returns a scripted replacement for the random numbers of a power cut. The bits of `mask` decide
 * whether the first three unsynced items survive, and `rest` decides for all other items. Directory
 * operations come first.
 */
function draws(kept: number, rest: boolean): () => number {
  let at = 0;
  return () => {
    const isKept = at < 3 ? ((kept >>> at) & 1) === 1 : rest;
    at += 1;
    return isKept ? 0.25 : 0.99;
  };
}

/** A disk after a power cut. `contents` is a hash of its files. */
interface Cut {
  readonly disk: FakeDisk;
  readonly contents: string;
}

const chance = seededRandom(1);

/**
 * Returns several outcomes of a power cut. Of the unsynced data, they preserve nothing, everything,
 * random sectors, only the first items, or everything except the first items.
 */
function powerCuts(left: FakeDisk): readonly Cut[] {
  const cut = (random: () => number): Cut => {
    const disk = left.fork();
    disk.capacityBytes = Infinity;
    disk.powerCut(random, 0.5);
    const hash = createHash("md5");
    for (const name of disk.list()) hash.update(name).update(disk.durableBytes(name) ?? "");
    return { disk, contents: hash.digest("hex") };
  };
  const [nothing, all] = [cut(draws(0, false)), cut(draws(7, true))];
  if (nothing.contents === all.contents) return [all];
  const firsts = STARTS > 1 ? [1, 2, 3, 4, 5, 6, 7] : [1, 3, 7];
  const some = firsts.flatMap((kept) => [draws(kept, false), draws(7 - kept, true)]);
  return [nothing, all, ...[chance, ...some].map(cut)];
}

/** Opens and checks the log, and returns the conditions that it must satisfy from then on. */
function started(disk: Disk, promised: RecoveryExpectation): RecoveryExpectation {
  const store = openTestStore(disk, LIMITS);
  const logs = [expectRecovered(store, promised)];
  const { lastIndex, firstEntry } = store.log;
  return {
    logs,
    ackedIndex: lastIndex,
    firstEntryRange: [firstEntry, promised.firstEntryRange[1]],
  };
}

const looked = new Set<string>();

/**
 * Checks that the log recovers from each kind of power cut at a crash point. Then repeats the check
 * at every crash point of the recovery itself, `starts` levels deep.
 *
 * @returns The number of distinct disk states that were checked.
 */
function checkEnds({ disk: left, promised }: Left, starts: number): number {
  let count = 0;
  for (const { disk, contents } of powerCuts(left)) {
    const ends = promised.logs.map((kept) => kept.at(-1)?.header.checksum);
    const key = [contents, promised.ackedIndex, ...promised.firstEntryRange, ...ends].join(" ");
    if (looked.has(key)) continue;
    looked.add(key);
    started(disk, promised);
    count += 1;
  }
  if (starts === 0) return count;
  const disk = left.fork();
  disk.capacityBytes = Infinity;
  const stopped = withCrashPoints(disk, (again) => {
    count += checkEnds({ disk: again, promised }, starts - 1);
  });
  return count + checkEnds({ disk, promised: started(stopped, promised) }, 0);
}

describe("LogStore under a random workload", () => {
  it(
    "recovers all acknowledged entries after a crash before any disk operation",
    { timeout: 120_000 * 20 ** (STARTS - 1) },
    () => {
      let count = 0;
      for (let seed = 1; seed <= SEEDS; seed++) {
        for (const [at, left] of endsOf(seed).entries()) {
          const where = `seed ${seed}, crash point ${at}, ${left.disk.list().join(" ")}`;
          count += naming(where, () => checkEnds(left, STARTS));
        }
      }
      expect(count).toBeGreaterThan(200 * SEEDS);
    },
  );

  it("matches the model after random operations, and again after a clean shutdown", () => {
    for (let seed = 1; seed <= 15 * SEEDS; seed++) {
      const model = new LogModel(seededRandom(seed));
      for (let life = 0; life < LIVES; life++) {
        for (let steps = model.pick(60); steps > 0; steps--) model.step();
        model.check();
        for (let pass = 0; pass < 2; pass++) {
          model.flush();
          model.runAllTasks();
        }
        const { earlierLogs: older, records: kept } = model;
        model.log.close();
        model.crash(true);
        // A truncation reaches the disk only with the next append, so a restart may undo it.
        if (older.length === 0) expect(model.records).toEqual(kept);
      }
    }
  });
});

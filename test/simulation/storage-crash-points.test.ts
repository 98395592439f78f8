/** The model's log, stopped at every step that it takes on the disk, then started, and stopped at
 *  every step of that start. It always opens, with all that was acknowledged: what its files say of
 *  each other is called damage only where no crash can have made it. */

import { createHash } from "node:crypto";
import { expect, it } from "vitest";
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
/** How many starts are stopped, one in the other. More than one takes minutes. */
const STARTS = Number(process.env["RAFT_STARTS"] ?? 1);

/** What a crash leaves, and what must be in it. */
interface Left {
  readonly disk: FakeDisk;
  readonly promised: RecoveryExpectation;
}

/** Where some lives of a log could have ended. Now and then there is no room for a while. */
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
    // Where the machine lives on, no write is torn.
    if (!isPower) expect(model.store.notes).toEqual([]);
  }
  return lefts;
}

/** Draws for a power cut: the first three unsynced things by the bits of `kept`, all others `rest`.
 *  Directory entries are drawn first. */
function draws(kept: number, rest: boolean): () => number {
  let at = 0;
  return () => {
    const isKept = at < 3 ? ((kept >>> at) & 1) === 1 : rest;
    at += 1;
    return isKept ? 0.25 : 0.99;
  };
}

interface Cut {
  readonly disk: FakeDisk;
  readonly contents: string;
}

const chance = seededRandom(1);

/** Keeps nothing of what is not durable, all of it, any sectors and parts of them, only the first
 *  pieces, or all but these. */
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

/** Starts; gives what the node then says that it holds. */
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

/** Cuts the power, starts, and stops `starts` starts, one in the other, at every step; gives how
 *  many ends were looked at. */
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

it(
  "a log that rolls, truncates, trims, installs, waits for room and starts opens after a crash at any step",
  { timeout: 120_000 * 20 ** (STARTS - 1) },
  () => {
    let count = 0;
    for (let seed = 1; seed <= SEEDS; seed++) {
      for (const [at, left] of endsOf(seed).entries()) {
        const where = `seed ${seed}, end ${at}, ${left.disk.list().join(" ")}`;
        count += naming(where, () => checkEnds(left, STARTS));
      }
    }
    expect(count).toBeGreaterThan(200 * SEEDS);
  },
);

it("a log tells at any time what its records say, and the same after an orderly stop", () => {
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
      // A truncation that nothing followed is not written: nothing depends on it.
      if (older.length === 0) expect(model.records).toEqual(kept);
    }
  }
});

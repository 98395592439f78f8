/**
 * Crashes a log before every disk operation of a random workload, and again before every disk
 * operation of the recovery that follows. The log must always open with all acknowledged entries.
 * Recovery must never report corruption for a state that a crash can produce.
 */

import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import type { Disk } from "../../src/base/os/disk.ts";
import { STORED_COMMIT_FILE } from "../../src/storage/directory/files.ts";
import { withCaseLabel } from "../support/case-label.ts";
import { type FakeDisk, withCrashPoints } from "../support/storage/fake-disk.ts";
import { openTestStorage, SMALL_LIMITS } from "../support/storage/log-fixture.ts";
import {
  expectRecovered,
  LogModel,
  type RecoveryExpectation,
} from "../support/storage/log-model.ts";

const LIMITS = { ...SMALL_LIMITS, minSegmentBytes: 2_048, maxSegmentBytes: 8_192 };
const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 4);
const RESTARTS = 4;
const STEPS = 30;
/** The number of consecutive recoveries that are interrupted. More than one takes minutes. */
const RECOVERY_DEPTH = Number(process.env["RAFT_STARTS"] ?? 1);

/** The disk after a crash, and the conditions that the log on that disk must satisfy. */
interface CrashPoint {
  readonly disk: FakeDisk;
  readonly expectation: RecoveryExpectation;
}

/**
 * Runs a random workload with restarts and occasional periods of a full disk. Returns every point
 * at which the workload could have crashed.
 */
function crashPointsOf(seed: number): readonly CrashPoint[] {
  const crashPoints: CrashPoint[] = [];
  const onCrashPoint = (disk: FakeDisk, expectation: RecoveryExpectation): void =>
    void crashPoints.push({ disk, expectation });
  const model = new LogModel(seededRandom(seed), LIMITS, onCrashPoint);
  for (let restart = 0; restart < RESTARTS; restart++) {
    const isFull = model.pick(4) === 0;
    if (isFull) model.disk.capacityBytes = model.disk.usedBytes() + model.pick(4_000);
    for (let step = 0; step < STEPS; step++) model.step();
    if (isFull) model.disk.capacityBytes = Infinity;
    else if (model.pick(3) === 0) model.runAllTasks();
    const isPowerCut = model.pick(2) === 0;
    model.crash(isPowerCut);
    // A process crash leaves the page cache intact, so recovery must find no torn write.
    if (!isPowerCut) expect(model.storage.notes).toEqual([]);
  }
  return crashPoints;
}

/**
 * Returns a scripted replacement for the random numbers of a power cut. The bits of `mask` decide
 * whether the first three unsynced items survive, and `rest` decides for all other items. Directory
 * operations come first.
 */
function scriptedRandom(mask: number, rest: boolean): () => number {
  let i = 0;
  return () => {
    const survives = i < 3 ? ((mask >>> i) & 1) === 1 : rest;
    i += 1;
    return survives ? 0.25 : 0.99;
  };
}

/** A disk after a power cut. `contents` is a hash of its files. */
interface PowerCutOutcome {
  readonly disk: FakeDisk;
  readonly contents: string;
}

const sharedRandom = seededRandom(1);

/**
 * Returns several outcomes of a power cut. Of the unsynced data, they preserve nothing, everything,
 * random sectors, only the first items, or everything except the first items.
 */
function powerCuts(crashed: FakeDisk): readonly PowerCutOutcome[] {
  const cut = (random: () => number): PowerCutOutcome => {
    const disk = crashed.fork();
    disk.capacityBytes = Infinity;
    disk.powerCut(random, 0.5);
    const hash = createHash("md5");
    for (const name of disk.list()) hash.update(name).update(disk.durableBytes(name) ?? "");
    return { disk, contents: hash.digest("hex") };
  };
  const [nothing, all] = [cut(scriptedRandom(0, false)), cut(scriptedRandom(7, true))];
  if (nothing.contents === all.contents) return [all];
  const masks = RECOVERY_DEPTH > 1 ? [1, 2, 3, 4, 5, 6, 7] : [1, 3, 7];
  const scripts = masks.flatMap((mask) => [
    scriptedRandom(mask, false),
    scriptedRandom(7 - mask, true),
  ]);
  return [nothing, all, ...[sharedRandom, ...scripts].map(cut)];
}

/** Opens and checks the log, and returns the conditions that it must satisfy from then on. */
function openAndCheck(disk: Disk, expectation: RecoveryExpectation): RecoveryExpectation {
  const storage = openTestStorage(disk, LIMITS);
  const logs = [expectRecovered(storage, expectation)];
  const { lastIndex, firstReadableIndex: firstEntry } = storage.log;
  return {
    logs,
    ackedIndex: lastIndex,
    firstEntryRange: [firstEntry, expectation.firstEntryRange[1]],
  };
}

const checkedStates = new Set<string>();

/**
 * Checks that the log recovers from each kind of power cut at a crash point. Then repeats the check
 * at every crash point of the recovery itself, `depth` levels deep.
 *
 * @returns The number of distinct disk states that were checked.
 */
function checkCrashPoint({ disk: crashed, expectation }: CrashPoint, depth: number): number {
  let count = 0;
  for (const { disk, contents } of powerCuts(crashed)) {
    const lastChecksums = expectation.logs.map((records) => records.at(-1)?.header.checksum);
    const key = [
      contents,
      expectation.ackedIndex,
      ...expectation.firstEntryRange,
      ...lastChecksums,
    ].join(" ");
    if (checkedStates.has(key)) continue;
    checkedStates.add(key);
    openAndCheck(disk, expectation);
    count += 1;
  }
  if (depth === 0) return count;
  const disk = crashed.fork();
  disk.capacityBytes = Infinity;
  const observed = withCrashPoints(disk, (crashedAgain) => {
    count += checkCrashPoint({ disk: crashedAgain, expectation }, depth - 1);
  });
  return count + checkCrashPoint({ disk, expectation: openAndCheck(observed, expectation) }, 0);
}

describe("DiskLog while it installs a snapshot", () => {
  /** Stores the commit index, and opens the log after a power cut that only that write survives. */
  function restartAfterStore({ log, disk }: LogModel): { lastIndex: number; lostUpTo: number } {
    log.storeCommitIndex();
    const crashed = disk.fork();
    crashed.open(STORED_COMMIT_FILE, true).fsyncSync();
    crashed.syncDirectory();
    crashed.powerCut(() => 0, 0);
    const { lastIndex, lostUpTo } = openTestStorage(crashed).log;
    return { lastIndex, lostUpTo };
  }

  it("stores the snapshot's index only after the segment header is synced", () => {
    const model = new LogModel(seededRandom(1));
    model.runAllTasks();
    model.append();
    model.installSnapshot();
    const { baseIndex } = model.log;
    const withoutSnapshot = { lastIndex: 0, lostUpTo: 0 };
    expect(restartAfterStore(model), "only in memory").toEqual(withoutSnapshot);
    model.flush();
    while (model.log.isInstalling) model.runTask();
    expect(restartAfterStore(model), "written, but not synced").toEqual(withoutSnapshot);
    model.runAllTasks();
    expect(restartAfterStore(model), "synced").toEqual({ lastIndex: baseIndex, lostUpTo: 0 });
    expect(model.disk.exists(STORED_COMMIT_FILE)).toBe(true);
  });
});

describe("DiskLog under a random workload", () => {
  it(
    "recovers all acknowledged entries, no matter at which disk operation a crash occurs",
    { timeout: 120_000 * 20 ** (RECOVERY_DEPTH - 1) },
    () => {
      let count = 0;
      for (let seed = 1; seed <= SEEDS; seed++) {
        for (const [i, crashed] of crashPointsOf(seed).entries()) {
          const label = `seed ${seed}, crash point ${i}, ${crashed.disk.list().join(" ")}`;
          count += withCaseLabel(label, () => checkCrashPoint(crashed, RECOVERY_DEPTH));
        }
      }
      expect(count).toBeGreaterThan(200 * SEEDS);
    },
  );

  it("matches an in-memory reference model after random operations, and again after a clean restart", () => {
    for (let seed = 1; seed <= 15 * SEEDS; seed++) {
      const model = new LogModel(seededRandom(seed));
      for (let restart = 0; restart < RESTARTS; restart++) {
        for (let steps = model.pick(60); steps > 0; steps--) model.step();
        model.check();
        for (let pass = 0; pass < 2; pass++) {
          model.flush();
          model.runAllTasks();
        }
        const { earlierLogs, records } = model;
        model.log.close();
        model.crash(true);
        // A truncation reaches the disk only with the next append, so a restart may undo it.
        if (earlierLogs.length === 0) expect(model.records).toEqual(records);
      }
    }
  });
});

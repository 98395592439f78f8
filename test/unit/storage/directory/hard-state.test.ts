/** Tests that the hard state (the current term and vote) survives crashes and corruption. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../../src/base/random.ts";
import {
  createHardState,
  HARD_STATE_FILE,
  openHardState,
  loadSlots,
} from "../../../../src/storage/directory/hard-state.ts";
import { FakeDisk, withCrashPoints } from "../../../support/storage/fake-disk.ts";
import {
  createLogFixture,
  createTestStorage,
  openTestStorage,
  tryOpenTestStorage,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const vote = (id: number) => ({ id, incarnation: "a".repeat(32), bootId: "b".repeat(32) });

/**
 * Writes a series of terms and votes across four restarts. At every crash point, checks that the
 * disk has a consistent term and vote that are at least as new as the last acknowledged ones.
 */
function runRandomRestarts(random: () => number): void {
  const tasks: (() => void)[] = [];
  const disk = new FakeDisk({ schedule: (run) => tasks.push(run) });
  createHardState(disk, { term: 0, votedFor: null });
  let acked = 0;
  const expectAcknowledgedState = (crashedDisk: FakeDisk): void => {
    const { term = -1, votedFor } = loadSlots(crashedDisk)[0]?.hardState ?? {};
    expect(term).toBeGreaterThanOrEqual(acked);
    expect(votedFor).toEqual(term === 0 ? null : vote(1 + (term % 3)));
  };
  for (let restart = 0; restart < 4; restart += 1) {
    const observed = withCrashPoints(disk, (crashedDisk) => {
      crashedDisk.powerCut(random);
      expectAcknowledgedState(crashedDisk);
    });
    const storage = openHardState(observed, 0, ({ message }) => expect.unreachable(message));
    if (storage === null) throw new Error("the hard state was lost");
    for (let step = 0, isIdle = true; step < random() * 12; step += 1) {
      if (isIdle && random() < 0.6) {
        isIdle = false;
        const term = storage.current.term + 1;
        storage.write({ term, votedFor: vote(1 + (term % 3)) }, () => {
          acked = term;
          isIdle = true;
        });
      } else tasks.shift()?.();
    }
    if (tasks.length === 0) {
      const corrupt = disk.copy();
      const slot = random() < 0.5 ? 0 : 4_096;
      corrupt.flipBit("hardstate", slot * 8 + Math.floor(random() * 60 * 8));
      expect(loadSlots(corrupt)[0]?.hardState).toEqual(storage.current);
    }
    if (random() < 0.3) disk.crash();
    disk.powerCut(random);
    tasks.length = 0;
  }
}

describe("the hard state", () => {
  it("keeps the acknowledged term and vote after a crash or the corruption of one on-disk copy", () => {
    for (let seed = 0; seed < 150; seed += 1) runRandomRestarts(seededRandom(seed));
  });

  it("is reported as lost if both of its on-disk copies are corrupt", () => {
    const disk = new FakeDisk();
    createTestStorage(disk);
    disk.flipBit("hardstate", 100);
    disk.flipBit("hardstate", 4_096 * 8 + 100);
    expect(tryOpenTestStorage(disk)).toMatchObject({ ok: false, problem: "hard state lost" });
  });

  it("adopts the last log entry's term at startup if the stored term is lower", async () => {
    const { disk, ...storage } = createLogFixture();
    await appendAndFlush(storage.log, 9, ["x"]);
    storage.log.close();
    expect(openTestStorage(disk).hardState).toEqual({ term: 9, votedFor: null });
  });
});

describe("HardStateFile.scrub", () => {
  it.each([[[0]], [[4_096]], [[0, 4_096]]])(
    "repairs corrupt on-disk copies of the term and vote (corrupt at file offsets %j)",
    (offsets) => {
      const { disk, hardStateFile } = createLogFixture();
      const before = loadSlots(disk);
      for (const offset of offsets) disk.flipBit(HARD_STATE_FILE, (offset + 20) * 8);
      hardStateFile.scrub();
      disk.powerCut(seededRandom(1), 0);
      expect(loadSlots(disk)).toEqual(before);
    },
  );
});

/**
 * Scripted scenarios in which the last block of a log goes bad. The block holds acknowledged
 * entries and the sync marker after them, so the log alone looks as if a write had been
 * interrupted.
 */

import { describe, expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const BLOCK_BYTES = 512;
/** The entries are large enough to keep the last block out of the segment header. */
const ENTRIES = numberedEntries(1, 8).map((entry) => entry.padEnd(200, "."));

/** The ways to end a process that leave it a chance to record all its committed entries. */
const STOPS = {
  "a clean stop": async (fixture: ScenarioFixture, machine: FaultyMachine) => {
    machine.stop();
    await fixture.runUntil("the node has stopped", () => !machine.running);
  },
  "an idle second and a crash": async ({ cluster }: ScenarioFixture, machine: FaultyMachine) => {
    await cluster.run(cluster.nowMs + 1_200, () => false);
    machine.kill();
  },
};

describe.each(Object.entries(STOPS))("a node whose last block goes bad after %s", (_name, stop) => {
  it.each([0x00, 0xa5])(
    "elects no leader that lacks its entries (filled with %d)",
    async (byte) => {
      // The invariants are off, because their model of the disk does not know of this fault.
      const fixture = await ScenarioFixture.bootstrapped({}, []);
      const leader = fixture.leader()!;
      const [away, damaged] = fixture.cluster.others(leader) as [FaultyMachine, FaultyMachine];
      fixture.keptDown.add(damaged);
      away.kill();
      await fixture.sendAll(ENTRIES);
      const { lastIndex } = fixture.replica(leader.id).log;
      await fixture.runUntil(
        "the follower knows that all entries are committed",
        () => fixture.replica(damaged.id).core.commitIndex === lastIndex,
      );
      await stop(fixture, damaged);
      leader.kill();
      const { file, offset } = corruptibleRecords(damaged.disk, fixture.cluster.plan.limits).at(
        -1,
      )!;
      const garbage = new Uint8Array(4 * BLOCK_BYTES).fill(byte);
      damaged.disk.overwrite(file, offset - (offset % BLOCK_BYTES), garbage);

      for (const machine of [damaged, away]) machine.start();
      await fixture.runFor(20);
      expect(fixture.replica(damaged.id).log.lastIndex).toBeLessThan(lastIndex);
      expect(fixture.leader()?.id).toBeUndefined();

      leader.start();
      await fixture.runUntil("all nodes have committed all entries", () =>
        [leader, damaged, away].every(
          ({ node }) => (node?.replica?.core.commitIndex ?? 0) > lastIndex,
        ),
      );
      for (const { id } of [leader, damaged, away]) expect(fixture.entries(id)).toEqual(ENTRIES);
      expect(fixture.replica(damaged.id).core.status().votingDisabledReason).toBeNull();
    },
  );
});

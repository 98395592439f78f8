/**
 * Scripted scenarios with corrupt log entries. A node that has lost acknowledged entries must not
 * help to elect a leader that lacks them, no matter how often the node restarts.
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import { FAST_DISK, type FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

/** The roles of the three machines in the second term. */
interface Cast {
  readonly leader: FaultyMachine;
  /** The follower that acknowledges the leader's entries, and whose disk is then corrupted. */
  readonly other: FaultyMachine;
  /** The follower that is partitioned from the other two nodes. */
  readonly away: FaultyMachine;
  /** The last index that all three logs have in common. */
  readonly common: number;
}

async function secondTerm(): Promise<Cast> {
  // With this seed, the corrupt entries are truncated before they can be repaired.
  stage = await ScenarioFixture.bootstrapped({ seed: 2 });
  await stage.sendAll(numberedEntries(1, 3));
  await stage.replaceLeader();
  await stage.runFor(4);
  const leader = stage.leader()!;
  // Partition the follower with the lower ID, because a repair asks that node first.
  const [away, other] = stage.cluster.others(leader) as [FaultyMachine, FaultyMachine];
  for (const machine of [other, away]) stage.keptDown.add(machine);
  return { leader, other, away, common: stage.replica(away.id).log.lastIndex };
}

/**
 * Cuts the follower's power and corrupts all of its records of the second term. After a restart,
 * the follower can only guess the terms of those entries.
 */
function cutAndRot({ other, common }: Cast): void {
  other.cutPower(seededRandom(1), 0);
  for (const place of corruptibleRecords(other.disk, stage.cluster.plan.limits)) {
    if (place.to >= common) other.disk.flipBit(place.file, (place.offset + place.bytes - 1) * 8);
  }
}

// The seed decides which unsynced writes survive the power cut. The test must catch a node that
// removes its corruption marker too early (a bug in test/mutation/bugs.ts). That bug shows only if
// the removal survives and the batch is lost, which is true for more than half of all seeds. Eight
// seeds make it very likely that one does, even if the timing changes.
describe("a node with corrupt log entries", () => {
  it.each([1, 2, 3, 4, 5, 6, 7, 8])(
    "does not vote after a power cut if the replacement entries were committed but not yet synced (seed %d)",
    async (seed) => {
      const cast = await secondTerm();
      const { leader, other, away } = cast;
      const { cluster } = stage;
      cluster.partition([away], [leader, other]);
      const entries = numberedEntries(1, 12).map((entry) => entry.padEnd(900, "."));
      await stage.sendAll(entries);
      await stage.runFor(0.6);
      const held = stage.replica(leader.id).log.lastIndex;
      cutAndRot(cast);
      // The isolated leader steps down, but still knows its commit index. The third node then elects
      // it again, and is cut off before it receives any entries.
      await stage.runUntil(
        "the leader steps down",
        () => stage.replica(leader.id).core.role !== "leader",
      );
      cluster.partition([away], [leader, other], "heal");
      await stage.runUntil(
        "the old leader is elected again",
        () => stage.replica(leader.id).core.role === "leader",
      );
      cluster.network.cut(leader.host, away.host);
      other.diskQuality = { ...FAST_DISK, minSyncMs: 3, maxSyncMs: 4 };
      other.start();
      await stage.runUntil("the follower learns the commit index", () => {
        const core = other.node?.replica?.core;
        return core !== undefined && core.commitIndex >= held - 1;
      });
      // Run to the end of the current event loop iteration.
      await stage.runFor(0.001);
      expect(stage.replica(other.id).core.durableIndex).toBeLessThan(held - 1);
      other.cutPower(seededRandom(seed), 0.5);
      leader.kill();
      cluster.network.healAll();
      other.start();
      await stage.runFor(20);
      expect(stage.replica(other.id).core.status().votingDisabledReason).toMatch(
        /must first learn that index \d+/,
      );
      expect(stage.leader()?.running ?? false).toBe(false);
      leader.start();
      await stage.runUntil("all nodes have committed all entries", () =>
        [leader, other, away].every(({ id }) => stage.replica(id).core.commitIndex > held),
      );
      expect(stage.entries(other.id).slice(3)).toEqual(entries);
      expect(stage.entries(away.id).slice(3)).toEqual(entries);
      expect(stage.violations).toEqual([]);
    },
  );

  it("lets the cluster commit again if it is elected while the only copy of an uncommitted entry is corrupt", async () => {
    stage = await ScenarioFixture.bootstrapped();
    await stage.sendAll(numberedEntries(1, 3));
    const leader = stage.leader()!;
    const [one, two] = stage.cluster.others(leader) as [FaultyMachine, FaultyMachine];
    const client = await stage.connectClient();
    await stage.send(client, "entry 4");
    const common = stage.replica(leader.id).log.lastIndex;
    for (const machine of [one, two]) machine.kill();
    client.send("never acknowledged").catch(() => {});
    await stage.runFor(25);
    leader.kill();
    leader.start();
    await stage.runFor(2);
    expect(stage.replica(leader.id).log.lastIndex).toBe(common + 1);
    for (const place of corruptibleRecords(leader.disk, stage.cluster.plan.limits))
      if (place.to > common) leader.disk.flipBit(place.file, (place.offset + place.bytes - 1) * 8);
    one.start();
    await stage.runUntil(
      "the old leader is elected again",
      () => stage.replica(leader.id).core.role === "leader",
    );
    two.start();
    await stage.runUntil("a leader commits an entry", () => stage.leader() !== null, 1_000);
    await stage.sendAll(["entry 5"]);
    await stage.runFor(4);
    expect(stage.entries(leader.id)).toEqual(numberedEntries(1, 5));
    expect(stage.replica(leader.id).core.status().votingDisabledReason).toBeNull();
  });
});

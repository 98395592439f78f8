/**
 * Scripted scenarios with corrupt log entries. A node that has lost acknowledged entries must not
 * help to elect a leader that lacks them, no matter how often the node restarts.
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import { FAST_DISK, type FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let fixture: ScenarioFixture;

/** The roles of the three machines in the second term. */
interface Roles {
  readonly leader: FaultyMachine;
  /** The follower that acknowledges the leader's entries, and whose disk is then corrupted. */
  readonly other: FaultyMachine;
  /** The follower that is partitioned from the other two nodes. */
  readonly away: FaultyMachine;
  /** The last index that all three logs have in common. */
  readonly common: number;
}

async function startSecondTerm(): Promise<Roles> {
  // With this seed, the corrupt entries are truncated before they can be repaired.
  fixture = await ScenarioFixture.bootstrapped({ seed: 2 });
  await fixture.sendAll(numberedEntries(1, 3));
  await fixture.replaceLeader();
  await fixture.runFor(4);
  const leader = fixture.leader()!;
  // Partition the follower with the lower ID, because a repair asks that node first.
  const [away, other] = fixture.cluster.others(leader) as [FaultyMachine, FaultyMachine];
  for (const machine of [other, away]) fixture.keptDown.add(machine);
  return { leader, other, away, common: fixture.replica(away.id).log.lastIndex };
}

/**
 * Cuts the follower's power and corrupts all of its records of the second term. After a restart,
 * the follower can only guess the terms of those entries.
 */
function cutPowerAndCorrupt({ other, common }: Roles): void {
  other.cutPower(seededRandom(1), 0);
  for (const record of corruptibleRecords(other.disk, fixture.cluster.plan.limits)) {
    if (record.to >= common)
      other.disk.flipBit(record.file, (record.offset + record.bytes - 1) * 8);
  }
}

describe("a node with corrupt log entries", () => {
  // The seed decides which unsynced writes survive the power cut. The test must catch a node that
  // removes its corruption marker too early (a bug in test/mutation/bugs.ts). That bug shows only
  // if the removal survives and the batch is lost, which is true for more than half of all seeds.
  // Using eight seeds keeps the test effective when the timing changes.
  it.each([1, 2, 3, 4, 5, 6, 7, 8])(
    "still refuses to vote after a power cut that interrupts the repair of its log (seed %d)",
    async (seed) => {
      const roles = await startSecondTerm();
      const { leader, other, away } = roles;
      const { cluster } = fixture;
      cluster.partition([away], [leader, other]);
      const entries = numberedEntries(1, 12).map((entry) => entry.padEnd(900, "."));
      await fixture.sendAll(entries);
      await fixture.runFor(0.6);
      const lastIndex = fixture.replica(leader.id).log.lastIndex;
      cutPowerAndCorrupt(roles);
      // The isolated leader steps down, but still knows its commit index. The third node then
      // elects it again, and is cut off before it receives any entries.
      await fixture.runUntil(
        "the leader steps down",
        () => fixture.replica(leader.id).core.role !== "leader",
      );
      cluster.partition([away], [leader, other], "heal");
      await fixture.runUntil(
        "the old leader is elected again",
        () => fixture.replica(leader.id).core.role === "leader",
      );
      cluster.network.cut(leader.host, away.host);
      other.diskQuality = { ...FAST_DISK, minSyncMs: 3, maxSyncMs: 4 };
      other.start();
      await fixture.runUntil("the follower learns the commit index", () => {
        const core = other.node?.replica?.core;
        return core !== undefined && core.commitIndex >= lastIndex - 1;
      });
      // Run to the end of the current event loop iteration.
      await fixture.runFor(0.001);
      expect(fixture.replica(other.id).core.durableIndex).toBeLessThan(lastIndex - 1);
      other.cutPower(seededRandom(seed), 0.5);
      leader.kill();
      cluster.network.healAll();
      other.start();
      await fixture.runFor(20);
      expect(fixture.replica(other.id).core.status().votingDisabledReason).toMatch(
        /must first learn that index \d+/,
      );
      expect(fixture.leader()?.running ?? false).toBe(false);
      leader.start();
      await fixture.runUntil("all nodes have committed all entries", () =>
        [leader, other, away].every(({ id }) => fixture.replica(id).core.commitIndex > lastIndex),
      );
      expect(fixture.entries(other.id).slice(3)).toEqual(entries);
      expect(fixture.entries(away.id).slice(3)).toEqual(entries);
      expect(fixture.violations).toEqual([]);
    },
  );

  it("does not block the cluster forever as leader if an uncommitted entry cannot be repaired", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    await fixture.sendAll(numberedEntries(1, 3));
    const leader = fixture.leader()!;
    const [first, second] = fixture.cluster.others(leader) as [FaultyMachine, FaultyMachine];
    const client = await fixture.connectClient();
    await fixture.send(client, "entry 4");
    const common = fixture.replica(leader.id).log.lastIndex;
    for (const machine of [first, second]) machine.kill();
    client.send("never acknowledged").catch(() => {});
    await fixture.runFor(25);
    leader.kill();
    leader.start();
    await fixture.runFor(2);
    expect(fixture.replica(leader.id).log.lastIndex).toBe(common + 1);
    for (const record of corruptibleRecords(leader.disk, fixture.cluster.plan.limits))
      if (record.to > common)
        leader.disk.flipBit(record.file, (record.offset + record.bytes - 1) * 8);
    first.start();
    await fixture.runUntil(
      "the old leader is elected again",
      () => fixture.replica(leader.id).core.role === "leader",
    );
    second.start();
    await fixture.runUntil("a leader commits an entry", () => fixture.leader() !== null, 1_000);
    await fixture.sendAll(["entry 5"]);
    await fixture.runFor(4);
    expect(fixture.entries(leader.id)).toEqual(numberedEntries(1, 5));
    expect(fixture.replica(leader.id).core.status().votingDisabledReason).toBeNull();
  });
});

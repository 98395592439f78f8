/**
 * Tests two clusters with the same name, key and node IDs on one network, and two machines with the
 * same node ID.
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import type { NodeEvent } from "../../src/node/events.ts";
import { Replica } from "../../src/node/replica/replica.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let fixture: ScenarioFixture;

/**
 * Bootstraps two clusters on opposite sides of a partition, and returns the machines of the second.
 * Without the partition, nodes with the same ID would detect each other as duplicates.
 */
async function startTwinClusters(): Promise<readonly FaultyMachine[]> {
  fixture = new ScenarioFixture();
  const { cluster } = fixture;
  const others = [1, 2, 3].map((id) => cluster.addOutsider(id, `10.1.0.${id}`, cluster.key));
  const machines = [...cluster.machines.values()];
  cluster.partition(machines, others);
  for (const machine of [...machines, ...others]) machine.start();
  await fixture.runUntil("both clusters are bootstrapped", () =>
    [...machines, ...others].every(({ node: process }) => process?.replica instanceof Replica),
  );
  await fixture.runUntil("a leader", () => fixture.leader() !== null);
  return others;
}

describe("a cluster that shares its name, key and node IDs with another cluster", () => {
  it("forwards a client's request to its own leader, not to the other cluster's leader", async () => {
    const others = await startTwinClusters();
    const { cluster } = fixture;
    const leader = fixture.leader()!;
    const twinLeader = others[leader.id - 1]!;
    await fixture.runUntil("both leaders have the same node ID", () => {
      for (const { node: process } of others)
        process?.replica?.core.transferLeadership(leader.id, cluster.nowMs);
      twinLeader.node?.loop.runIteration();
      return twinLeader.node?.replica?.core.role === "leader";
    });
    // Restart the follower so that it connects to the other cluster's leader first.
    const follower = fixture.follower();
    follower.kill();
    cluster.partition([follower], [leader]);
    cluster.partition([follower], [twinLeader], "heal");
    follower.start();
    await fixture.runFor(1);
    cluster.partition([follower], [leader], "heal");
    await fixture.runUntil(
      "the follower recognizes its own leader",
      () => follower.node?.replica?.core.leader === leader.id,
    );
    cluster.partition([{ host: "10.0.1.1" }], [...cluster.others(follower), ...others]);
    const client = await fixture.connectClient();
    await fixture.send(client, "mine");
    expect(fixture.entries(leader.id)).toEqual(["mine"]);
    const { reports } = await fixture.waitFor("the status", client.status());
    expect(reports.length).toBeGreaterThan(1);
    expect(new Set(reports.map(({ clusterId }) => clusterId)).size).toBe(1);
  });

  it("refuses to replace a member with the other cluster's node of the same ID", async () => {
    const others = await startTwinClusters();
    const lost = fixture.follower();
    lost.kill();
    const leader = fixture.leader()!;
    const third = fixture.cluster.others(leader).find((machine) => machine !== lost)!;
    fixture.cluster.partition([leader], [others[lost.id - 1]!], "heal");
    await fixture.runFor(25);
    const client = await fixture.connectClient(third.host);
    const replacing = fixture.waitFor(
      "a response",
      client.replaceMember(lost.id, { timeoutMs: 2_000 }),
    );
    await expect(replacing).rejects.toThrow("belongs to a different cluster");
  });
});

describe("two nodes that start with the same ID before bootstrap", () => {
  it("resolve the conflict: the older node keeps the ID and the newer node exits", async () => {
    fixture = new ScenarioFixture();
    const { cluster } = fixture;
    const events: NodeEvent[] = [];
    const types = ["id in use", "duplicate id"];
    fixture.onEvent = (event) =>
      event.type === "diagnostic" && types.includes(event.diagnostic.type) && events.push(event);
    for (const id of [1, 2]) fixture.machine(id).start();
    await cluster.run(cluster.nowMs + 5_000);
    const duplicate = cluster.addOutsider(2, "10.2.0.2", cluster.key);
    duplicate.start();
    await cluster.run(cluster.nowMs + 500);
    fixture.machine(3).start();
    await fixture.runUntil("the newer node exits", () => duplicate.lastExit !== null);
    await fixture.runUntil("all are members", () => fixture.replicas().length === 3);
    expect(events).toMatchObject([{ diagnostic: { type: "duplicate id" } }]);
  });
});

describe("a duplicate that has exited before the bootstrap", () => {
  /** The time within which the remaining nodes must bootstrap. A connection lasts for 60 s. */
  const LIMIT_MS = 6_000;

  it.each(["its shutdown notice is lost", "it is killed"])(
    "does not stall the other nodes if %s",
    async (cause) => {
      fixture = new ScenarioFixture();
      const { cluster } = fixture;
      for (const id of [1, 2]) fixture.machine(id).start();
      await cluster.run(cluster.nowMs + 5_000);
      const duplicate = cluster.addOutsider(2, "10.2.0.2", cluster.key);
      duplicate.start();
      await cluster.run(cluster.nowMs + 500);
      fixture.machine(3).start();
      cluster.partition([fixture.machine(3)], [fixture.machine(2)]);
      await cluster.run(cluster.nowMs + 300);
      if (cause === "it is killed") duplicate.kill();
      else cluster.partition([duplicate], [fixture.machine(1)]);
      await fixture.runUntil("the duplicate exits", () => !duplicate.running);
      cluster.network.healAll();
      await cluster.run(cluster.nowMs + LIMIT_MS);
      expect(fixture.replicas()).toHaveLength(3);
    },
  );

  const seeds = Array.from({ length: Number(process.env["RAFT_SEEDS"] ?? 3) }, (_, at) => at + 1);
  it.each(seeds)("does not stall three groups on an overloaded machine (seed %i)", async (seed) => {
    fixture = new ScenarioFixture({ seed }, []);
    const { cluster } = fixture;
    const random = seededRandom(seed * 7_919);
    const machines = [1, 2, 3].flatMap((group) =>
      [1, 2, 3].map((id) => cluster.addOutsider(id, `10.${group}.0.${id}`, cluster.key)),
    );
    const overloadEndMs = cluster.nowMs + 6_000;
    for (const machine of machines) {
      let atMs = cluster.nowMs + (machine.id - 1) * 600 + random() * 1_500;
      cluster.scheduler.at(atMs, () => machine.start());
      while (atMs < overloadEndMs) {
        cluster.scheduler.at((atMs += random() * 100), () => machine.process?.pause());
        cluster.scheduler.at((atMs += random() * 900), () => machine.process?.resume());
      }
    }
    const survivors = () => machines.filter(({ running }) => running);
    await cluster.run(overloadEndMs);
    await fixture.runUntil("six duplicates exit", () => survivors().length === 3);
    const isBootstrapped = () => survivors().every(({ node }) => node?.replica instanceof Replica);
    await cluster.run(cluster.nowMs + LIMIT_MS, isBootstrapped);
    expect(survivors().map(({ node }) => node?.report().state)).toEqual(Array(3).fill("member"));
  });
});

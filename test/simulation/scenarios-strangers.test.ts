/**
 * Tests two clusters with the same name, key and node IDs on one network, and two machines with the
 * same node ID.
 */

import { describe, expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { Replica } from "../../src/node/replica/replica.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

/**
 * Bootstraps two clusters on opposite sides of a partition, and returns the machines of the second.
 * Without the partition, nodes with the same ID would detect each other as duplicates.
 */
async function besideNamesakes(): Promise<readonly FaultyMachine[]> {
  stage = new ScenarioFixture();
  const { cluster } = stage;
  const others = [1, 2, 3].map((id) => cluster.addOutsider(id, `10.1.0.${id}`, cluster.key));
  const own = [...cluster.machines.values()];
  cluster.partition(own, others);
  for (const machine of [...own, ...others]) machine.start();
  await stage.runUntil("both clusters are bootstrapped", () =>
    [...own, ...others].every(({ node: process }) => process?.replica instanceof Replica),
  );
  await stage.runUntil("a leader", () => stage.leader() !== null);
  return others;
}

describe("a cluster that shares its name, key and node IDs with another cluster", () => {
  it("forwards a client's request to its own leader, not to the other cluster's leader", async () => {
    const others = await besideNamesakes();
    const { cluster } = stage;
    const leader = stage.leader()!;
    const namesake = others[leader.id - 1]!;
    await stage.runUntil("both leaders have the same node ID", () => {
      for (const { node: process } of others)
        process?.replica?.core.transferLeadership(leader.id, cluster.nowMs);
      namesake.node?.loop.runIteration();
      return namesake.node?.replica?.core.role === "leader";
    });
    // Restart the follower so that it connects to the other cluster's leader first.
    const follower = stage.follower();
    follower.kill();
    cluster.partition([follower], [leader]);
    cluster.partition([follower], [namesake], "heal");
    follower.start();
    await stage.runFor(1);
    cluster.partition([follower], [leader], "heal");
    await stage.runUntil(
      "the follower recognizes its own leader",
      () => follower.node?.replica?.core.leader === leader.id,
    );
    cluster.partition([{ host: "10.0.1.1" }], [...cluster.others(follower), ...others]);
    const client = await stage.connectClient();
    await stage.send(client, "mine");
    expect(stage.entries(leader.id)).toEqual(["mine"]);
    const { reports } = await stage.waitFor("the status", client.status());
    expect(reports.length).toBeGreaterThan(1);
    expect(new Set(reports.map(({ clusterId }) => clusterId)).size).toBe(1);
  });

  it("refuses to replace a member with the other cluster's node of the same ID", async () => {
    const others = await besideNamesakes();
    const lost = stage.follower();
    lost.kill();
    const leader = stage.leader()!;
    const third = stage.cluster.others(leader).find((at) => at !== lost)!;
    stage.cluster.partition([leader], [others[lost.id - 1]!], "heal");
    await stage.runFor(25);
    const client = await stage.connectClient(third.host);
    const replacing = stage.waitFor(
      "a response",
      client.replaceMember(lost.id, { timeoutMs: 2_000 }),
    );
    await expect(replacing).rejects.toThrow("belongs to a different cluster");
  });
});

describe("an initial member whose ID a newer node also uses", () => {
  it("keeps its ID and reports the duplicate once, while the newer node exits", async () => {
    stage = new ScenarioFixture();
    const { cluster } = stage;
    const said: NodeEvent[] = [];
    const types = ["id in use", "duplicate id"];
    stage.onEvent = (event) =>
      event.type === "diagnostic" && types.includes(event.diagnostic.type) && said.push(event);
    for (const id of [1, 2]) stage.machine(id).start();
    await cluster.run(cluster.nowMs + 5_000);
    const double = cluster.addOutsider(2, "10.2.0.2", cluster.key);
    double.start();
    await cluster.run(cluster.nowMs + 500);
    stage.machine(3).start();
    await stage.runUntil("the newer node exits", () => double.lastExit !== null);
    await stage.runUntil("all are members", () => stage.replicas().length === 3);
    expect(said).toMatchObject([{ diagnostic: { type: "duplicate id" } }]);
  });
});

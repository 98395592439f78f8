/** A second cluster of the same name, key and ids on one network, and a second machine of one
 *  id. */

import { expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { Replica } from "../../src/node/replica/replica.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

/** Both are founded where they do not hear each other: two of one id that do would settle whose it
 *  is. The machines of the second one. */
async function besideNamesakes(): Promise<readonly FaultyMachine[]> {
  stage = new ScenarioFixture();
  const { cluster } = stage;
  const others = [1, 2, 3].map((id) => cluster.addOutsider(id, `10.1.0.${id}`, cluster.key));
  const own = [...cluster.machines.values()];
  cluster.partition(own, others);
  for (const machine of [...own, ...others]) machine.start();
  await stage.runUntil("both are founded", () =>
    [...own, ...others].every(({ node: process }) => process?.replica instanceof Replica),
  );
  await stage.runUntil("a leader", () => stage.leader() !== null);
  return others;
}

it("what is passed on for a client goes to the own leader, not to its namesake of a second cluster", async () => {
  const others = await besideNamesakes();
  const { cluster } = stage;
  const leader = stage.leader()!;
  const namesake = others[leader.id - 1]!;
  await stage.runUntil("its namesake leads, too", () => {
    for (const { node: process } of others)
      process?.replica?.core.transferLeadership(leader.id, cluster.nowMs);
    namesake.node?.loop.runIteration();
    return namesake.node?.replica?.core.role === "leader";
  });
  // The follower hears the other cluster first.
  const follower = stage.follower();
  follower.kill();
  cluster.partition([follower], [leader]);
  cluster.partition([follower], [namesake], "heal");
  follower.start();
  await stage.runFor(1);
  cluster.partition([follower], [leader], "heal");
  await stage.runUntil("it follows", () => follower.node?.replica?.core.leader === leader.id);
  cluster.partition([{ host: "10.0.1.1" }], [...cluster.others(follower), ...others]);
  const client = await stage.connectClient();
  await stage.send(client, "mine");
  expect(stage.entries(leader.id)).toEqual(["mine"]);
  const { reports } = await stage.waitFor("the status", client.status());
  expect(reports.length).toBeGreaterThan(1);
  expect(new Set(reports.map(({ clusterId }) => clusterId)).size).toBe(1);
});

it("a member's place is not given to its namesake of a second cluster", async () => {
  const others = await besideNamesakes();
  const lost = stage.follower();
  lost.kill();
  const leader = stage.leader()!;
  const third = stage.cluster.others(leader).find((at) => at !== lost)!;
  stage.cluster.partition([leader], [others[lost.id - 1]!], "heal");
  await stage.runFor(25);
  const client = await stage.connectClient(third.host);
  const replacing = stage.waitFor("an answer", client.replaceMember(lost.id, { timeoutMs: 2_000 }));
  await expect(replacing).rejects.toThrow("belongs to a different cluster");
});

it("a founder keeps its id before a younger machine, and says so once", async () => {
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
  await stage.runUntil("the younger one ends", () => double.lastExit !== null);
  await stage.runUntil("all are members", () => stage.replicas().length === 3);
  expect(said).toMatchObject([{ diagnostic: { type: "duplicate id" } }]);
});

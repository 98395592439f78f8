/** A second cluster of the same name, key and ids on one network, and a second machine of one
 *  id. */

import { expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { Replica } from "../../src/node/replica/replica.ts";
import type { Machine } from "../support/simulator/host.ts";
import { Stage } from "../support/simulator/scenario-fixture.ts";

let stage: Stage;

/** Both are founded where they do not hear each other: two of one id that do would settle whose it
 *  is. The machines of the second one. */
async function besideNamesakes(): Promise<readonly Machine[]> {
  stage = new Stage();
  const { cluster } = stage;
  const others = [1, 2, 3].map((id) => cluster.addStranger(id, `10.1.0.${id}`, cluster.key));
  const own = [...cluster.machines.values()];
  cluster.part(own, others);
  for (const machine of [...own, ...others]) machine.start();
  await stage.until("both are founded", () =>
    [...own, ...others].every(({ process }) => process?.replica instanceof Replica),
  );
  await stage.until("a leader", () => stage.leader() !== null);
  return others;
}

it("what is passed on for a client goes to the own leader, not to its namesake of a second cluster", async () => {
  const others = await besideNamesakes();
  const { cluster } = stage;
  const leader = stage.leader()!;
  const namesake = others[leader.id - 1]!;
  await stage.until("its namesake leads, too", () => {
    for (const { process } of others)
      process?.replica?.core.transferLeadership(leader.id, cluster.nowMs);
    namesake.process?.loop.runIteration();
    return namesake.process?.replica?.core.role === "leader";
  });
  // The follower hears the other cluster first.
  const follower = stage.follower();
  follower.kill();
  cluster.part([follower], [leader]);
  cluster.part([follower], [namesake], "mend");
  follower.start();
  await stage.pass(1);
  cluster.part([follower], [leader], "mend");
  await stage.until("it follows", () => follower.process?.replica?.core.leader === leader.id);
  cluster.part([{ host: "10.0.1.1" }], [...cluster.others(follower), ...others]);
  const client = await stage.client();
  await stage.send(client, "mine");
  expect(stage.entries(leader.id)).toEqual(["mine"]);
  const { reports } = await stage.settled("the status", client.status());
  expect(reports.length).toBeGreaterThan(1);
  expect(new Set(reports.map(({ clusterId }) => clusterId)).size).toBe(1);
});

it("a member's place is not given to its namesake of a second cluster", async () => {
  const others = await besideNamesakes();
  const lost = stage.follower();
  lost.kill();
  const leader = stage.leader()!;
  const third = stage.cluster.others(leader).find((at) => at !== lost)!;
  stage.cluster.part([leader], [others[lost.id - 1]!], "mend");
  await stage.pass(25);
  const client = await stage.client(third.host);
  const replacing = stage.settled("an answer", client.replaceMember(lost.id, { timeoutMs: 2_000 }));
  await expect(replacing).rejects.toThrow("belongs to a different cluster");
});

it("a founder keeps its id before a younger machine, and says so once", async () => {
  stage = new Stage();
  const { cluster } = stage;
  const said: NodeEvent[] = [];
  const types = ["id in use", "duplicate id"];
  stage.onEvent = (event) =>
    event.type === "diagnostic" && types.includes(event.diagnostic.type) && said.push(event);
  for (const id of [1, 2]) stage.machine(id).start();
  await cluster.run(cluster.nowMs + 5_000);
  const double = cluster.addStranger(2, "10.2.0.2", cluster.key);
  double.start();
  await cluster.run(cluster.nowMs + 500);
  stage.machine(3).start();
  await stage.until("the younger one ends", () => double.ended !== null);
  await stage.until("all are members", () => stage.members().length === 3);
  expect(said).toMatchObject([{ diagnostic: { type: "duplicate id" } }]);
});

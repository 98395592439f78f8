/** What others know of a node that was stopped in order. */

import { expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

it("a goodbye is the last contact, also for a follower that seldom hears the other", async () => {
  stage = await ScenarioFixture.bootstrapped();
  const [gone, stays] = stage.cluster.others(stage.leader()!) as [FaultyMachine, FaultyMachine];
  stage.keptDown.add(gone);
  // Followers say nothing to each other but a keep-alive now and then.
  await stage.runFor(10);
  const stoppedMs = stage.cluster.nowMs;
  gone.stop();
  await stage.runFor(4);
  const seen = stays.node?.report().peers.find(({ id }) => id === gone.id);
  const heardMs = stage.cluster.nowMs - (seen?.lastContactMs ?? Infinity);
  expect(seen?.stopped).toBe(true);
  expect(heardMs).toBeGreaterThanOrEqual(stoppedMs);
});

it("a client whose order to stop was taken, and the answer lost, hears the goodbye", async () => {
  stage = await ScenarioFixture.bootstrapped();
  const follower = stage.follower();
  const { host, id } = follower;
  stage.keptDown.add(follower);
  const here = stage.leader()!.host;
  const client = await stage.connectClient(here);
  const { network } = stage.cluster;
  let taken = false;
  stage.onEvent = ({ type }) => {
    if (type !== "stop requested") return;
    taken = true;
    network.cut(host, here);
  };
  const stopping = client.stopNode(id, { timeoutMs: 1_000 });
  await stage.runUntil("it is ordered", () => taken);
  network.healAll();
  await stage.waitFor("it is done", stopping);
});

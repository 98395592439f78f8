/** What others know of a node that was stopped in order. */

import { expect, it } from "vitest";
import type { Machine } from "../support/simulator/host.ts";
import { Stage } from "../support/simulator/scenario-fixture.ts";

let stage: Stage;

it("a goodbye is the last contact, also for a follower that seldom hears the other", async () => {
  stage = await Stage.founded();
  const [gone, stays] = stage.cluster.others(stage.leader()!) as [Machine, Machine];
  stage.heldDown.add(gone);
  // Followers say nothing to each other but a keep-alive now and then.
  await stage.pass(10);
  const stoppedMs = stage.cluster.nowMs;
  gone.stop();
  await stage.pass(4);
  const seen = stays.process?.report().peers.find(({ id }) => id === gone.id);
  const heardMs = stage.cluster.nowMs - (seen?.lastContactMs ?? Infinity);
  expect(seen?.stopped).toBe(true);
  expect(heardMs).toBeGreaterThanOrEqual(stoppedMs);
});

it("a client whose order to stop was taken, and the answer lost, hears the goodbye", async () => {
  stage = await Stage.founded();
  const follower = stage.follower();
  const { host, id } = follower;
  stage.heldDown.add(follower);
  const here = stage.leader()!.host;
  const client = await stage.client(here);
  const { network } = stage.cluster;
  let taken = false;
  stage.onEvent = ({ type }) => {
    if (type !== "stop requested") return;
    taken = true;
    network.cut(host, here);
  };
  const stopping = client.stopNode(id, { timeoutMs: 1_000 });
  await stage.until("it is ordered", () => taken);
  network.mendAll();
  await stage.settled("it is done", stopping);
});

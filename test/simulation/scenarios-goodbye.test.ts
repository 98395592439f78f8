/** Tests what other nodes and clients learn from the notification of a graceful shutdown. */

import { describe, expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let stage: ScenarioFixture;

describe("the shutdown notification of a node", () => {
  it("counts as the last contact, even on a follower that rarely receives messages from that node", async () => {
    stage = await ScenarioFixture.bootstrapped();
    const [gone, stays] = stage.cluster.others(stage.leader()!) as [FaultyMachine, FaultyMachine];
    stage.keptDown.add(gone);
    // Followers exchange only an occasional keep-alive, so their last contact becomes old.
    await stage.runFor(10);
    const stoppedMs = stage.cluster.nowMs;
    gone.stop();
    await stage.runFor(4);
    const seen = stays.node?.report().peers.find(({ id }) => id === gone.id);
    const heardMs = stage.cluster.nowMs - (seen?.lastContactMs ?? Infinity);
    expect(seen?.stopped).toBe(true);
    expect(heardMs).toBeGreaterThanOrEqual(stoppedMs);
  });

  it("completes a client's stop request whose response was lost", async () => {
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
    await stage.runUntil("the node receives the stop request", () => taken);
    network.healAll();
    await stage.waitFor("the stop request completes", stopping);
  });
});

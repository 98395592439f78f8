/** Tests what other nodes and clients learn from the notification of a graceful shutdown. */

import { describe, expect, it } from "vitest";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let fixture: ScenarioFixture;

describe("a node's shutdown notification", () => {
  it("updates the time at which other nodes last heard from the node", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const [stopped, observer] = fixture.cluster.others(fixture.leader()!) as [
      FaultyMachine,
      FaultyMachine,
    ];
    fixture.keptDown.add(stopped);
    // Followers exchange only an occasional keep-alive, so their last contact becomes old.
    await fixture.runFor(10);
    const stoppedMs = fixture.cluster.nowMs;
    stopped.stop();
    await fixture.runFor(4);
    const peer = observer.node?.report().peers.find(({ id }) => id === stopped.id);
    const contactMs = fixture.cluster.nowMs - (peer?.lastContactMs ?? Infinity);
    expect(peer?.stopped).toBe(true);
    expect(contactMs).toBeGreaterThanOrEqual(stoppedMs);
  });

  it("confirms a client's stop request even if the regular response was lost", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const follower = fixture.follower();
    const { host, id } = follower;
    fixture.keptDown.add(follower);
    const clientHost = fixture.leader()!.host;
    const client = await fixture.connectClient(clientHost);
    const { network } = fixture.cluster;
    let isStopRequested = false;
    fixture.onEvent = ({ type }) => {
      if (type !== "stop requested") return;
      isStopRequested = true;
      network.cut(host, clientHost);
    };
    const stopping = client.stopNode(id, { timeoutMs: 1_000 });
    await fixture.runUntil("the node receives the stop request", () => isStopRequested);
    network.healAll();
    await fixture.waitFor("the stop request completes", stopping);
  });
});

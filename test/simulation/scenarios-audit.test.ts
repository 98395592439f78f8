/**
 * The events with which a simulated cluster reports administrative requests, automatic trims and
 * the loss of its quorum.
 */

import { describe, expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

async function startCluster() {
  const fixture = await ScenarioFixture.bootstrapped();
  // A cluster without a key accepts administrative requests only from the machine of a member.
  const { host } = fixture.machine(1);
  const client = await fixture.connectClient(host);
  const events: NodeEvent[] = [];
  fixture.onEvent = (event) => void events.push(event);
  const eventsOf = (...types: readonly NodeEvent["type"][]) =>
    events.filter(({ type }) => types.includes(type));
  return { fixture, host, client, eventsOf };
}

describe("the leader's audit events", () => {
  it("record that the leader removed itself from the cluster, and which client requested it", async () => {
    const { fixture, host, client, eventsOf } = await startCluster();
    const { id } = fixture.leader()!;
    await fixture.waitFor("the removal", client.removeMember(id));
    expect(eventsOf("admin")).toMatchObject([
      {
        action: { change: { type: "remove", id } },
        caller: { address: { host } },
        outcome: { type: "done" },
      },
    ]);
  });

  it("record a rejected membership change only after the client has stopped retrying", async () => {
    const { fixture, client, eventsOf } = await startCluster();
    await expect(fixture.waitFor("the failure", client.addMember(9))).rejects.toThrow("node 9");
    expect(eventsOf("admin")).toEqual([]);
    await fixture.runFor(30);
    expect(eventsOf("admin")).toMatchObject([{ outcome: { type: "rejected" } }]);
  });

  it("record each step of a leadership transfer, from the request to the new leader's election", async () => {
    const { fixture, client, eventsOf } = await startCluster();
    const { id } = fixture.follower();
    await fixture.waitFor("the transfer", client.transferLeadership(id));
    expect(eventsOf("admin", "transfer", "leader changed").slice(0, 3)).toMatchObject([
      { type: "admin", action: { type: "transfer", to: id }, outcome: { type: "done" } },
      { type: "transfer", to: id, outcome: "ordered" },
      { type: "leader changed", leader: id },
    ]);
  });

  it("report each trim that the retention policy causes", async () => {
    const { fixture, client, eventsOf } = await startCluster();
    await fixture.waitFor("the policy", client.setRetention({ bytes: 30_000, ageMs: null }));
    for (let count = 0; count < 40; count++) await fixture.send(client, ".".repeat(2_000));
    await fixture.runFor(30);
    const { firstReadableIndex: firstEntry } = fixture.replica(fixture.leader()!.id).log;
    expect(eventsOf("trimmed").at(-1)).toEqual({ type: "trimmed", firstIndex: firstEntry });
  });
});

describe("a learner", () => {
  it.each([
    ["reports the loss of the quorum, and names only the voters that are down", true],
    ["does not report a loss of the quorum if it is cut off only from the leader", false],
  ])("%s", async (_, isLost) => {
    const { fixture, client } = await startCluster();
    const { cluster } = fixture;
    const [leader, follower] = [fixture.leader()!, fixture.follower()];
    const learner = cluster.addMachine(4);
    learner.start();
    await fixture.waitFor("the addition", client.addMember(4, { learner: true }));
    await fixture.runFor(5);
    const reported: (readonly number[])[] = [];
    fixture.onEvent = (event, machine) => {
      if (
        machine === learner &&
        event.type === "diagnostic" &&
        event.diagnostic.type === "no quorum"
      )
        reported.push(event.diagnostic.peers.map(({ id }) => id));
    };
    if (isLost) for (const machine of [leader, follower]) machine.kill();
    else cluster.network.cut(leader.host, learner.host);
    await cluster.run(cluster.nowMs + 8_000, () => false);
    expect(reported).toEqual(isLost ? [[leader.id, follower.id].toSorted((a, b) => a - b)] : []);
  });
});

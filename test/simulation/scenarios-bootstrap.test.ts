/**
 * Tests bootstrap and joining with the production code. bootstrap-search.test.ts explores all
 * orders of events in the bootstrap protocol alone.
 */

import { describe, expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** The number of events between two tested wipes. 1 tests all; the default keeps the test short. */
const STRIDE = Number(process.env["RAFT_STRIDE"] ?? 23);

describe("bootstrap", () => {
  it("never creates two clusters, no matter when one of the bootstrapping nodes loses its data", async () => {
    const baseline = await ScenarioFixture.bootstrapped();
    const events = baseline.cluster.scheduler.eventCount;
    const outcomes = new Map<string, number>();
    let eventCount = 1;
    for (; eventCount <= events; eventCount += STRIDE) {
      const outcome = await bootstrapWithWipe(eventCount, 1 + (eventCount % 3));
      outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
    }
    expect([...outcomes.keys()].filter((outcome) => outcome.startsWith("split"))).toEqual([]);
    expect(outcomes.get("bootstrapped") ?? 0).toBeGreaterThan(0);
    expect([...outcomes.values()].reduce((sum, count) => sum + count, 0)).toBe(
      Math.ceil(events / STRIDE),
    );
  });
});
describe("a non-member that is added to the cluster", () => {
  it("becomes a member even if it was unreachable when the change committed", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const { cluster } = fixture;
    const others = [...cluster.machines.values()];
    const machine = cluster.addMachine(4);
    machine.start();
    await fixture.runUntil("the node has connected to the members", () => {
      const { peers = [] } = machine.node?.report() ?? {};
      return peers.length > 0 && peers.every(({ lastContactMs }) => lastContactMs !== null);
    });
    const client = await fixture.connectClient(fixture.machine(1).host);
    const addition = client.addMember(4, { learner: true });
    const { core } = fixture.replica(fixture.leader()?.id ?? 0);
    await fixture.runUntil(
      "the leader appends the change",
      () => core.configuration.members.length === 4,
    );
    for (const { host } of others) cluster.network.cut(host, machine.host);
    await fixture.waitFor("the change is committed", addition);
    await fixture.runFor(1);
    cluster.network.healAll();
    await fixture.runUntil("the node is a member", () => fixture.replicas().length === 4);
  });
});
/**
 * Starts a bootstrap, wipes and restarts node `id` after the given number of scheduler events, and
 * returns the outcome. An outcome that starts with "split" is a failure.
 */
async function bootstrapWithWipe(events: number, id: number): Promise<string> {
  const fixture = new ScenarioFixture();
  const { cluster } = fixture;
  for (const machine of cluster.machines.values()) machine.start();
  const goal = events;
  await cluster.run(Infinity, () => cluster.scheduler.eventCount >= goal);
  fixture.machine(id).wipe();
  fixture.machine(id).start();
  await fixture.runFor(20);
  const ids = new Set(fixture.replicas().map(({ log }) => log.logId));
  if (ids.size > 1) return `split after event ${events}`;
  const leader = fixture.leader();
  if (leader === null) {
    return ids.size === 0 ? "waiting" : "stuck";
  }
  const client = await fixture.connectClient();
  await fixture.send(client, "entry 1");
  const holders = fixture.replicas().filter(({ core }) => core.commitIndex >= 2);
  return holders.length >= 1 ? "bootstrapped" : "split: no node has committed the entry";
}

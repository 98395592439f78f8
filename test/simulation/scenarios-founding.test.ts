/**
 * Tests bootstrap and joining with the production code. bootstrap-search.test.ts explores all
 * orders of events in the bootstrap protocol alone.
 */

import { describe, expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** The number of events between two tested wipes. 1 tests all; the default keeps the test short. */
const STRIDE = Number(process.env["RAFT_STRIDE"] ?? 23);

describe("bootstrap", () => {
  it("never creates two clusters if an initial member is wiped at any point", async () => {
    const calm = await ScenarioFixture.bootstrapped();
    const events = calm.cluster.scheduler.eventCount;
    const outcomes = new Map<string, number>();
    let at = 1;
    for (; at <= events; at += STRIDE) {
      const outcome = await wipedAfter(at, 1 + (at % 3));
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
    const stage = await ScenarioFixture.bootstrapped();
    const { cluster } = stage;
    const others = [...cluster.machines.values()];
    const machine = cluster.addMachine(4);
    machine.start();
    await stage.runUntil("the node has connected to the members", () => {
      const { peers = [] } = machine.node?.report() ?? {};
      return peers.length > 0 && peers.every(({ lastContactMs }) => lastContactMs !== null);
    });
    const client = await stage.connectClient(stage.machine(1).host);
    const letIn = client.addMember(4, { learner: true });
    const { core } = stage.replica(stage.leader()?.id ?? 0);
    await stage.runUntil(
      "the leader appends the change",
      () => core.configuration.members.length === 4,
    );
    for (const { host } of others) cluster.network.cut(host, machine.host);
    await stage.waitFor("the change is committed", letIn);
    await stage.runFor(1);
    cluster.network.healAll();
    await stage.runUntil("the node is a member", () => stage.replicas().length === 4);
  });
});
/**
 * Starts a bootstrap, wipes and restarts node `id` after the given number of scheduler events, and
 * returns the outcome. An outcome that starts with "split" is a failure.
 */
async function wipedAfter(events: number, id: number): Promise<string> {
  const stage = new ScenarioFixture();
  const { cluster } = stage;
  for (const machine of cluster.machines.values()) machine.start();
  const goal = events;
  await cluster.run(Infinity, () => cluster.scheduler.eventCount >= goal);
  stage.machine(id).wipe();
  stage.machine(id).start();
  await stage.runFor(20);
  const ids = new Set(stage.replicas().map(({ log }) => log.clusterId));
  if (ids.size > 1) return `split after event ${events}`;
  const leader = stage.leader();
  if (leader === null) {
    return ids.size === 0 ? "waiting" : "stuck";
  }
  const client = await stage.connectClient();
  await stage.send(client, "entry 1");
  const holders = stage.replicas().filter(({ core }) => core.commitIndex >= 2);
  return holders.length >= 1 ? "bootstrapped" : "split: no node has committed the entry";
}

/** Founding, with a founder wiped after each event of it. The whole space of orders is searched
 *  elsewhere; this is the production code. */

import { expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** 1: after every event. The default keeps a test run short. */
const STRIDE = Number(process.env["RAFT_STRIDE"] ?? 23);

it("a founding with a founder wiped after any event never splits, and loses nothing", async () => {
  const calm = await ScenarioFixture.bootstrapped();
  const events = calm.cluster.scheduler.eventCount;
  const outcomes = new Map<string, number>();
  let at = 1;
  for (; at <= events; at += STRIDE) {
    const outcome = await wipedAfter(at, 1 + (at % 3));
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
  }
  expect([...outcomes.keys()].filter((outcome) => outcome.startsWith("split"))).toEqual([]);
  expect(outcomes.get("founded") ?? 0).toBeGreaterThan(0);
  expect([...outcomes.values()].reduce((sum, count) => sum + count, 0)).toBe(
    Math.ceil(events / STRIDE),
  );
});
it("a node that waits outside becomes a member, also when it heard nothing at the moment that it was let in", async () => {
  const stage = await ScenarioFixture.bootstrapped();
  const { cluster } = stage;
  const others = [...cluster.machines.values()];
  const machine = cluster.addMachine(4);
  machine.start();
  await stage.runUntil("it has met the members", () => {
    const { peers = [] } = machine.node?.report() ?? {};
    return peers.length > 0 && peers.every(({ lastContactMs }) => lastContactMs !== null);
  });
  const client = await stage.connectClient(stage.machine(1).host);
  const letIn = client.addMember(4, { learner: true });
  const { core } = stage.replica(stage.leader()?.id ?? 0);
  await stage.runUntil("it is a member", () => core.configuration.members.length === 4);
  for (const { host } of others) cluster.network.cut(host, machine.host);
  await stage.waitFor("that is committed", letIn);
  await stage.runFor(1);
  cluster.network.healAll();
  await stage.runUntil("it is a member", () => stage.replicas().length === 4);
});
/** Wipes founder `id` after so many events, lets things go on, and says how they ended. */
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
  return holders.length >= 1 ? "founded" : "split: acknowledged by nobody";
}

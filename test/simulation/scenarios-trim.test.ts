/** A log that ends in front of what the others have let go. */

import { expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { appendTrim } from "../support/simulator/nemesis/admin.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

it("a node whose entries nobody acknowledged has not diverged from those who let others go there", async () => {
  const stage = await ScenarioFixture.bootstrapped();
  const events: NodeEvent[] = [];
  stage.onEvent = (event) => void events.push(event);
  const { cluster } = stage;
  const alone = stage.leader()!;
  const others = cluster.others(alone);
  cluster.partition([alone], others);
  const member = stage.replica(alone.id);
  for (let count = 0; count < 20; count++) appendTrim(member, 1);
  await stage.runUntil("another leads", () => (stage.leader() ?? alone) !== alone);
  const client = await stage.connectClient();
  for (let count = 0; count < 40; count++)
    await stage.send(client, `entry ${count} ${".".repeat(2_000)}`);
  const next = stage.replica(stage.leader()!.id);
  const firstEntry = next.core.commitIndex;
  expect(appendTrim(next, firstEntry)).toBe(true);
  const areGone = (): boolean => next.log.baseIndex > member.core.lastIndex;
  await stage.runUntil("they are gone from the leader's disk", areGone);
  cluster.network.healAll();
  await stage.runUntil("all begin there", () => member.log.firstEntry === firstEntry);
  expect(stage.entries(alone.id)).toEqual(stage.entries(others[0]!.id));
  expect(events.filter((event) => /diverged|differ/.test(JSON.stringify(event)))).toEqual([]);
  expect(stage.exits).toEqual([]);
});

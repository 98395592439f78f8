/** A log that ends in front of what the others have let go. */

import { expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { letGo } from "../support/simulator/nemesis/orders.ts";
import { Stage } from "../support/simulator/scenario-fixture.ts";

it("a node whose entries nobody acknowledged has not diverged from those who let others go there", async () => {
  const stage = await Stage.founded();
  const events: NodeEvent[] = [];
  stage.onEvent = (event) => void events.push(event);
  const { cluster } = stage;
  const alone = stage.leader()!;
  const others = cluster.others(alone);
  cluster.part([alone], others);
  const member = stage.member(alone.id);
  for (let count = 0; count < 20; count++) letGo(member, 1);
  await stage.until("another leads", () => (stage.leader() ?? alone) !== alone);
  const client = await stage.client();
  for (let count = 0; count < 40; count++)
    await stage.send(client, `entry ${count} ${".".repeat(2_000)}`);
  const next = stage.member(stage.leader()!.id);
  const firstEntry = next.core.commitIndex;
  expect(letGo(next, firstEntry)).toBe(true);
  const areGone = (): boolean => next.log.baseIndex > member.core.lastIndex;
  await stage.until("they are gone from the leader's disk", areGone);
  cluster.network.mendAll();
  await stage.until("all begin there", () => member.log.firstEntry === firstEntry);
  expect(stage.entries(alone.id)).toEqual(stage.entries(others[0]!.id));
  expect(events.filter((event) => /diverged|differ/.test(JSON.stringify(event)))).toEqual([]);
  expect(stage.ends).toEqual([]);
});

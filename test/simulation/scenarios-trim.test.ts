/** Tests a node whose log ends before the first entry that the other nodes still have. */

import { describe, expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { appendTrim } from "../support/simulator/nemesis/admin.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("a former leader whose uncommitted entries are at indexes that the cluster has trimmed", () => {
  it("catches up without reporting that the logs have diverged", async () => {
    const stage = await ScenarioFixture.bootstrapped();
    const events: NodeEvent[] = [];
    stage.onEvent = (event) => void events.push(event);
    const { cluster } = stage;
    const alone = stage.leader()!;
    const others = cluster.others(alone);
    cluster.partition([alone], others);
    const member = stage.replica(alone.id);
    for (let count = 0; count < 20; count++) appendTrim(member, 1);
    await stage.runUntil("another node is the leader", () => (stage.leader() ?? alone) !== alone);
    const client = await stage.connectClient();
    for (let count = 0; count < 40; count++)
      await stage.send(client, `entry ${count} ${".".repeat(2_000)}`);
    const next = stage.replica(stage.leader()!.id);
    const firstEntry = next.core.commitIndex;
    expect(appendTrim(next, firstEntry)).toBe(true);
    const areGone = (): boolean => next.log.baseIndex > member.core.lastIndex;
    await stage.runUntil("the new leader has deleted the old segments", areGone);
    cluster.network.healAll();
    await stage.runUntil(
      "the former leader has applied the trim",
      () => member.log.firstEntry === firstEntry,
    );
    expect(stage.entries(alone.id)).toEqual(stage.entries(others[0]!.id));
    expect(events.filter((event) => /diverged|differ/.test(JSON.stringify(event)))).toEqual([]);
    expect(stage.exits).toEqual([]);
  });
});

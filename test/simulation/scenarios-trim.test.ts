/** Tests a node whose log ends before the first entry that the other nodes still have. */

import { describe, expect, it } from "vitest";
import type { NodeEvent } from "../../src/node/events.ts";
import { appendTrim } from "../support/simulator/nemesis/admin.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("a former leader with uncommitted entries", () => {
  it("catches up without a divergence error after the cluster has trimmed past those entries", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const events: NodeEvent[] = [];
    fixture.onEvent = (event) => void events.push(event);
    const { cluster } = fixture;
    const oldLeader = fixture.leader()!;
    const others = cluster.others(oldLeader);
    cluster.partition([oldLeader], others);
    const oldReplica = fixture.replica(oldLeader.id);
    for (let count = 0; count < 20; count++) appendTrim(oldReplica, 1);
    await fixture.runUntil(
      "another node is the leader",
      () => (fixture.leader() ?? oldLeader) !== oldLeader,
    );
    const client = await fixture.connectClient();
    for (let count = 0; count < 40; count++)
      await fixture.send(client, `entry ${count} ${".".repeat(2_000)}`);
    const newReplica = fixture.replica(fixture.leader()!.id);
    const firstEntry = newReplica.core.commitIndex;
    expect(appendTrim(newReplica, firstEntry)).toBe(true);
    const areSegmentsDeleted = (): boolean => newReplica.log.baseIndex > oldReplica.core.lastIndex;
    await fixture.runUntil("the new leader has deleted the old segments", areSegmentsDeleted);
    cluster.network.healAll();
    await fixture.runUntil(
      "the former leader has applied the trim",
      () => oldReplica.log.firstReadableIndex === firstEntry,
    );
    expect(fixture.entries(oldLeader.id)).toEqual(fixture.entries(others[0]!.id));
    expect(events.filter((event) => /diverged|differ/.test(JSON.stringify(event)))).toEqual([]);
    expect(fixture.exits).toEqual([]);
  });
});

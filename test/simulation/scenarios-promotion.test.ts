/** Tests elections in which a voter has not learned that another member was promoted. */

import { describe, expect, it } from "vitest";
import { votersOf } from "../../src/raft/membership.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("a voter that has missed the promotion of a new member", () => {
  it("votes for that member if all other voters that it knows of are lost", async () => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes: 2 });
    const leader = fixture.leader()!;
    const follower = fixture.follower();
    const { core } = fixture.replica(leader.id);
    fixture.cluster.addMachine(3).start();
    const client = await fixture.connectClient(leader.host);
    client.addMember(3).catch(() => {});
    await fixture.runUntil("the promotion", () => votersOf(core.configuration).length === 3);
    follower.kill();
    await fixture.runUntil("its commit", () => core.commitIndex >= core.configuration.index);
    leader.kill();
    follower.start();
    await fixture.runUntil("the restart", () => fixture.replicas().length === 2);
    expect(votersOf(fixture.replica(follower.id).core.configuration)).toHaveLength(2);

    await fixture.runUntil("a new leader", () => fixture.leader() !== null);
    expect(fixture.leader()?.id).toBe(3);
  });
});

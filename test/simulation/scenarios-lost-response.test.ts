/** Tests what a client reports if its request was applied but the response was lost. */

import { describe, expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("RaftClient.removeMember", () => {
  it("reports an unknown outcome if the response is lost after a client removes its own machine from the cluster", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const { network } = fixture.cluster;
    const [leader, follower] = [fixture.leader()!, fixture.follower()];
    // A cluster without a key accepts administrative requests only from the machine of a member.
    const client = await fixture.connectClient(follower.host);
    const removal = client.removeMember(follower.id).catch((error: unknown) => error);
    const { core } = fixture.replica(leader.id);
    await fixture.runUntil(
      "the leader appends the removal",
      () => core.configuration.members.length === 2,
    );
    network.cut(leader.host, follower.host);
    await fixture.runUntil(
      "the removal is committed",
      () => core.commitIndex >= core.configuration.index,
    );
    await fixture.runFor(0.1);
    network.healAll();
    expect(await fixture.waitFor("the removal", removal)).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      message: expect.stringMatching(/rejected the request: .*\nAn earlier attempt may have been/),
    });
  });
});

/** Tests what a client reports if its request was applied but the response was lost. */

import { describe, expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("RaftClient.removeMember", () => {
  it("reports an unknown outcome if the response is lost and the removal revokes the client's permission", async () => {
    const stage = await ScenarioFixture.bootstrapped();
    const { network } = stage.cluster;
    const [leader, follower] = [stage.leader()!, stage.follower()];
    // A cluster without a key accepts administrative requests only from the machine of a member.
    const client = await stage.connectClient(follower.host);
    const removal = client.removeMember(follower.id).catch((error: unknown) => error);
    const { core } = stage.replica(leader.id);
    await stage.runUntil(
      "the leader appends the removal",
      () => core.configuration.members.length === 2,
    );
    network.cut(leader.host, follower.host);
    await stage.runUntil(
      "the removal is committed",
      () => core.commitIndex >= core.configuration.index,
    );
    await stage.runFor(0.1);
    network.healAll();
    expect(await stage.waitFor("the removal", removal)).toMatchObject({
      code: "OUTCOME_UNKNOWN",
      message: expect.stringMatching(/rejected the request: .*\nAn earlier attempt may have been/),
    });
  });
});

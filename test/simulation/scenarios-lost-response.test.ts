/** What a client reports if its request was applied, but the response was lost. */

import { expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

it("does not deny a removal that took away the client's own permission", async () => {
  const stage = await ScenarioFixture.bootstrapped();
  const { network } = stage.cluster;
  const [leader, follower] = [stage.leader()!, stage.follower()];
  // A cluster without a key accepts administrative requests only from the machine of a member.
  const client = await stage.connectClient(follower.host);
  const removal = client.removeMember(follower.id).catch((error: unknown) => error);
  const { core } = stage.replica(leader.id);
  await stage.runUntil("the leader appends it", () => core.configuration.members.length === 2);
  network.cut(leader.host, follower.host);
  await stage.runUntil("it is committed", () => core.commitIndex >= core.configuration.index);
  await stage.runFor(0.1);
  network.healAll();
  expect(await stage.waitFor("the removal", removal)).toMatchObject({
    code: "OUTCOME_UNKNOWN",
    message: expect.stringMatching(/rejected the request: .*\nAn earlier attempt may have been/),
  });
});

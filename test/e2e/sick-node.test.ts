/**
 * Tests what clients meet while one node of three stays sick. The case of a full follower is in
 * sick-node-full-follower.test.ts, because the gate runs only that one.
 */
import { describe, it } from "vitest";
import { waitForLeader } from "../support/e2e/process-fixture.ts";
import { noSickNodeReason, SickNodeFixture } from "../support/sick-node/sick-node-fixture.ts";

const ROLES = ["follower", "leader"] as const;

describe.skipIf(noSickNodeReason !== null)("clients that know all nodes", () => {
  it.each(ROLES)("keep working after the %s was killed", async (role) => {
    const fixture = await SickNodeFixture.start(role);
    await fixture.startEtcdClients();
    await fixture.startLibraryClients();
    await fixture.sick.node(1).kill();
    await waitForLeader(fixture.healthy);
    await fixture.expectUndisturbedClients();
  });

  // etcd's clients are left out, because they keep using a cut-off server of etcd too.
  it.each(ROLES)("keep working while the %s is cut off from its peers", async (role) => {
    const fixture = await SickNodeFixture.start(role);
    await fixture.startLibraryClients();
    for (const { address } of fixture.healthy) fixture.sick.blockAddress(address);
    await waitForLeader(fixture.healthy);
    await fixture.clientHost.runUntil(["status"], /cannot tolerate a failure/);
    await fixture.expectUndisturbedClients();
  });

  it("keep working after other files have filled the leader's disk", async () => {
    const fixture = await SickNodeFixture.start("leader");
    await fixture.startEtcdClients();
    await fixture.startLibraryClients();
    await fixture.fillDiskAndWrite();
    await fixture.sick.node(1).waitForLine(/kv\.port_released/);
    await fixture.expectUndisturbedClients();
  });
});

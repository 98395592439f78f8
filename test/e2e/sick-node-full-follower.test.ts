/** Tests what clients and operators meet while the disk of one follower stays full. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { noSickNodeReason, SickNodeFixture } from "../support/sick-node/sick-node-fixture.ts";

describe.skipIf(noSickNodeReason !== null)("a follower whose disk other files have filled", () => {
  it("leaves its clients to the other nodes, says why, and serves again with space", async () => {
    const fixture = await SickNodeFixture.start("follower");
    const { sick, clientHost } = fixture;
    await fixture.startEtcdClients();
    await fixture.startLibraryClients();
    await fixture.fillDiskAndWrite();
    await sick.node(1).waitForLine(/kv\.port_released.* closed the etcd port, because a full disk/);
    await fixture.expectUndisturbedClients();

    const status = (await clientHost.run(["status"])).stdout.replaceAll(/\s+/g, " ");
    expect(status).toContain("3 of 3 voters available and cannot tolerate a failure");
    expect(status).toContain("etcd port is closed, because a full disk");

    rmSync(join(fixture.disk, "filling"));
    await clientHost.waitUntilHealthy();
    const url = `http://${sick.address}:2379/health?exclude=NOSPACE`;
    await clientHost.mustRun(["-fsS", url], { program: "curl" });
  });
});

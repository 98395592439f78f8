/** Tests what clients and operators meet while the disk of one follower stays full. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { sleep, until } from "../support/e2e/cluster-fixture.ts";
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

  it("catches up after a restart with space, although the log was trimmed past it", async () => {
    const fixture = await SickNodeFixture.start("follower");
    const { sick, clientHost } = fixture;
    // The node keeps about the first round in memory. The trim must go beyond that.
    for (let round = 0; round < 3; round++) await fixture.fillDiskAndWrite();
    const { index } = JSON.parse(await clientHost.mustRun(["send", "--json", "kept"]));
    const sickLastIndex = async (): Promise<number> =>
      JSON.parse((await clientHost.run(["status", "--json"])).stdout).nodes[0].lastIndex;
    const indexBeforeTrim = await sickLastIndex();
    const member = fixture.healthy[0]!;
    await until("the trim", async () => {
      // The store needs the entries after its last snapshot, so it must write a new one.
      await member.mustRun(["kv", "defrag"]);
      return (await member.run(["trim", "--before", `${index}`, "--yes"])).code === 0;
    });
    await until("the snapshot", async () => (await sickLastIndex()) > indexBeforeTrim);
    // The interrupted flush ends when the node next tries to get disk space, which nothing shows.
    await sleep(2_000);

    await sick.node(1).stop();
    // Only after a silence does the leader check the node's disk before it sends the snapshot
    // again.
    await sleep(3_000);
    rmSync(join(fixture.disk, "filling"));
    sick.restart(1);
    await clientHost.waitUntilHealthy();
    expect(await clientHost.mustRun(["log", "--raw", "--node", "1"])).toBe("kept\n");
  });
});

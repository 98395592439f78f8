/** Tests what a machine may do during the rotation to a first key, on a simulated LAN. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

describe.skipIf(noLanReason !== null)("a cluster that is getting its first key", () => {
  it("gives a connection the rights of the new key, and those of its machine", async () => {
    const [member, outsider] = createLan(2) as [LanHost, LanHost];
    const node = member.up(1, "--size", "1");
    await node.ready();
    await member.mustRun(["kv", "put", "password", "hunter2"]);
    const directory = join(member.directory, "config", "raft");
    await member.mustRun(["-p", directory], { program: "mkdir" });
    const clusterKey = ["--key-file", join(directory, "raft.key")];
    const clientKey = ["--key-file", join(directory, "client.key")];
    await member.mustRun(["key", "rotate", ...clusterKey]);
    await member.mustRun(["key", "client", ...clusterKey]);
    await node.waitForLine(/loaded the new cluster key/);

    const [read, administer] = [
      ["kv", "get", "password"],
      ["retention", "30GB", "--yes"],
    ];
    for (const key of [clusterKey, clientKey])
      expect(await outsider.mustRun([...read, ...key])).toContain("hunter2");
    await outsider.mustRun([...administer, ...clusterKey]);
    await expectFailure(outsider, [...administer, ...clientKey], 8, /requires the cluster key/);
    await member.mustRun([...administer, ...clientKey]);
    for (const args of [read, administer])
      await expectFailure(outsider, args, 8, /or use the cluster's new key/);
  });
});

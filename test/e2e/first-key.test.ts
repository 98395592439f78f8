/**
 * Tests when a cluster gets a first key, and what a machine may do meanwhile, on a simulated LAN.
 */
import { existsSync } from "node:fs";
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

describe.skipIf(noLanReason !== null)("raft key rotate without a key file", () => {
  const keyOf = (host: LanHost, name: string) => ["--key-file", join(host.directory, name)];
  const rotate = (host: LanHost) => ["key", "rotate", ...keyOf(host, "first.key")];
  const expectRefusal = async (host: LanHost, message: RegExp) => {
    await expectFailure(host, rotate(host), 8, message);
    expect(existsSync(join(host.directory, "first.key"))).toBe(false);
  };

  it("creates no first key if a discovered or stopped node has a key", async () => {
    const [member, other] = createLan(2) as [LanHost, LanHost];
    await member.mustRun(["key", "new", ...keyOf(member, "real.key")]);
    const node = member.up(1, "--size", "1", ...keyOf(member, "real.key"));
    await node.ready();
    await expectRefusal(other, /its node 1 at \S+ has a cluster key/);
    await other.mustRun(["key", "rotate", "--cluster", "another", ...keyOf(other, "another.key")]);

    // A node that was started without the key does not speak for the cluster.
    const keyless = other.up(2);
    await keyless.waitForLine(/key/);
    await other.runUntil(["clusters"], 0);
    await expectRefusal(other, /its node 1 at/);
    await keyless.stop();
    await expectRefusal(other, /its node 1 at/);

    await node.stop();
    await expectRefusal(member, /its stopped node 1 has a cluster key/);
  });

  it("creates one for a cluster without a key, unless a local node runs with a key", async () => {
    const [member, other] = createLan(2) as [LanHost, LanHost];
    await member.up(1, "--size", "1").ready();
    await other.mustRun(["key", "new", ...keyOf(other, "wrong.key")]);
    const stray = other.up(2, "--voters", "2", ...keyOf(other, "wrong.key"));
    await stray.ready();
    await expectRefusal(other, /its node 2 has a cluster key/);
    await member.mustRun(rotate(member));
    await stray.stop();
    await other.mustRun(rotate(other));
  });
});

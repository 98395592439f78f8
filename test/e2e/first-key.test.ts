/**
 * Tests when a cluster gets a first key, and what a machine may do meanwhile, on a simulated LAN.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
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
      await expectFailure(outsider, args, 8, /or use the new cluster key/);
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

describe("a node without a key", () => {
  it("needs no key after it has refused the unfinished key file of another cluster", async () => {
    const fixture = createFixture();
    for (const action of ["new", "rotate"])
      await fixture.mustRun(["key", action, "--key-file", "stray.key"]);
    await fixture.bootstrap(1);
    await fixture.node(1).stop();
    const { code, stderr } = await fixture.run(["up", "--id", "1", "--key-file", "stray.key"]);
    expect([code, stderr]).toEqual([8, expect.stringContaining("it last ran with no cluster key")]);
    await fixture.up(1).ready();
  });
});

describe("a cluster that is restored with the unfinished file of its first key", () => {
  const KEY = ["--key-file", "first.key"];

  async function restore() {
    const fixture = createFixture();
    await fixture.bootstrap(1);
    await fixture.mustRun(["backup", "backup"]);
    await fixture.mustRun(["key", "rotate", ...KEY]);
    await fixture.node(1).stop();
    await fixture.mustRun(["wipe", "1", "--yes"]);
    await fixture.mustRun(["restore", "backup", "--id", "1", ...KEY]);
    return fixture;
  }

  it("says that it requires the key, and is healthy as soon as the file is finished", async () => {
    const fixture = await restore();
    await fixture.up(1, ...KEY).ready();
    expect(await fixture.runUntil(["status", "--check", ...KEY], 6)).toMatch(
      /key file is outdated[^]*Authentication: cluster key/,
    );
    await fixture.mustRun(["key", "rotate", "--finish", ...KEY]);
    await fixture.mustRun(["status", "--check", ...KEY]);
  });

  it("continues the rotation after it has run once without the key", async () => {
    const fixture = await restore();
    await fixture.up(1, "--key-file", "off").ready();
    await fixture.node(1).stop();
    await fixture.up(1, ...KEY).ready();
    await fixture.mustRun(["send", "without a key"]);
    expect(await fixture.mustRun(["status", "-v", ...KEY])).toContain(
      "key rotation is in progress",
    );
  });
});

/** Tests the ports on a system that does not tell who owns a socket. */
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { buildWithPatches } from "../support/e2e/patched-build.ts";

const LOOKUP = "src/base/os/posix/socket-owner.ts";

describe("a system that answers no query for a socket, and whose socket tables are empty", () => {
  it("runs a demo, and warns that the plain ports of a cluster with a key are open", async () => {
    const executable = buildWithPatches(
      [LOOKUP, /if \(netlink < 0\) return false;/, "return false;"],
      [LOOKUP, /`\/proc\/net\/\$\{name\}`/, '"/dev/null"'],
    );
    const [http = 0, etcd = 0] = await freePorts(2);
    const ports = ["--http", String(http), "--etcd", String(etcd)];
    const readLog = async () => (await fetch(`http://127.0.0.1:${http}/log`)).text();

    const keyless = createFixture({ executable });
    const demo = keyless.start(["up", "--local", "3", "--cluster", keyless.cluster, ...ports]);
    await demo.ready();
    await demo.waitForLine(/No cluster key: anyone on this machine/);
    await keyless.mustRun(["send", "hello"]);
    expect(await readLog()).toContain("hello");
    await demo.stop();

    const keyed = createFixture({ executable });
    const keyFile = ["--key-file", "raft.key"];
    await keyed.mustRun(["key", "new", ...keyFile]);
    const node = keyed.start(["up", "--id", "1", "--size", "1", ...keyFile, ...ports]);
    await node.ready();
    await node.waitForLine(/WARN {2}\[http\.insecure\] every user .* without the cluster key/);
    await node.waitForLine(/WARN {2}\[kv\.insecure\] every user .* without the cluster key/);
    await keyed.mustRun(["send", "secret", ...keyFile]);
    expect(await readLog()).toContain("secret");
    expect(await keyed.mustRun(["status", "-v", ...keyFile])).toMatch(
      /Every user of the same machine can use the etcd port of node 1 and the HTTP/,
    );
  }, 240_000);
});

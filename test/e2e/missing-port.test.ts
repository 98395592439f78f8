/** Tests that `raft status` notices a member that lacks the etcd or HTTP port of another. */

import { describe, expect, it } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { freePort } from "../support/sockets.ts";

describe("raft status", () => {
  it("says if only some of the running members serve a port, and stays healthy", async () => {
    const fixture = createFixture();
    fixture.up(1, "--etcd", "0", "--http", String(await freePort()));
    fixture.up(2, "--etcd", "0");
    fixture.up(3);
    await fixture.waitUntilHealthy();
    const status = await fixture.runUntil(
      ["status", "--check", "-v"],
      /^(?=[^]*--etcd: it is on for nodes)(?=[^]*--http: it is on)/,
    );
    expect(status).toMatch(/serve --etcd: it is on for nodes 1\D+2, and off for node 3\./);
    expect(status).toMatch(/serve --http: it is on for node 1, and off for nodes 2\D+3\./);
    await fixture.mustRun(["status", "--check"]);

    await fixture.node(3).stop();
    expect(await fixture.runUntil(["status", "-v"], /degraded/)).not.toContain("serve --etcd");
  });

  it("does not count the ports of --local as those of one member", async () => {
    const fixture = createFixture();
    await fixture.start(["up", "--local", "2", "--http", String(await freePort())]).ready();
    expect(await fixture.runUntil(["status", "-v"], /^http /m)).not.toContain("Only some members");
  });
});

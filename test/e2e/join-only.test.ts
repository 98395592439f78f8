/** Tests that empty nodes with `--join-only` wait for their cluster, and say so. */

import { rmSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { createFixture, startCluster } from "../support/e2e/cluster-fixture.ts";

describe("raft up --join-only", () => {
  it("lets a node restart with its data, and replace its old self without it", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "precious"]);
    await fixture.node(1).stop();
    const restarted = fixture.up(1, "--size", "3", "--join-only");
    await restarted.ready();
    expect(restarted.lines.join("\n")).not.toContain("option_ignored");
    await restarted.kill();
    rmSync(fixture.dataDirOf(1), { recursive: true });
    await fixture.up(1, "--size", "1", "--join-only").waitForLine(/members replace 1/);
    await fixture.mustRun(["members", "replace", "1", "--timeout", "30s"]);
    expect(await fixture.mustRun(["log", "--raw", "--node", "1"])).toBe("precious\n");
  });

  it("is advised by members add only for a node that lacks it", async () => {
    const fixture = createFixture();
    await fixture.up(1, "--size", "1").ready();
    for (const node of [fixture.up(4, "--join-only"), fixture.up(5)])
      await node.waitForLine(/members add/);
    const { stderr } = await fixture.run(["members", "add", "4", "5", "--timeout", "30s"]);
    expect(stderr).toContain("start node 5 with --join-only");
  });

  it("is named as the reason why nodes without the option cannot bootstrap", async () => {
    const fixture = createFixture();
    const reason = /node 3 has no data, and --join-only keeps it from bootstrapping/i;
    for (const node of [fixture.up(1), fixture.up(2), fixture.up(3, "--join-only")])
      await node.waitForLine(reason);
    const { stdout } = await fixture.run(["status", "--verbose"]);
    expect(stdout).toMatch(reason);
    expect(stdout).not.toMatch(/--size|initial member/);
  });

  it("still diagnoses a wrong ID", async () => {
    const fixture = await startCluster(1);
    await fixture.node(1).stop();
    const wrongId = /node 2 has no data, but .* has the data of node 1/;
    await fixture.up(2, "--join-only").waitForLine(wrongId);
    expect((await fixture.run(["status"])).stdout).toMatch(wrongId);
  });
});

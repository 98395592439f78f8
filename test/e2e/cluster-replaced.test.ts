/**
 * Tests that long-running clients fail when their cluster is replaced, and that readers cross the
 * index gap of the new cluster.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { isClusterReplaced } from "../../src/client/errors.ts";
import { startCluster, executable, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { startHolder } from "../support/e2e/lock-writer.ts";

const REPLACED = /has been replaced by a new cluster with the same name/;

describe("replacing a cluster with a restored or recovered one", () => {
  it("makes long-running clients of the old cluster, such as raft log --follow, exit with an error", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["send", "kept"]);
    await fixture.mustRun(["backup", backup]);
    const follower = fixture.start(["log", "--follow", "--raw"]);
    const sender = fixture.start(["send", "-"]);
    const holder = await startHolder(fixture, "vip", "--ttl", "60s");
    const waiter = fixture.start(["lock", "vip", "--", "true"]);
    await waiter.waitForLine(/^Waiting for lock "vip"/);
    sender.write("lost\n");
    await follower.waitForLine(/^lost$/);

    // The restored node takes over the address and the ID, as it would on the same machine.
    await fixture.node(1).stop();
    const restored = join(fixture.directory, "restored");
    await fixture.mustRun(["restore", backup, "--id", "1", "--data-dir", restored]);
    await fixture.up(1, "--data-dir", restored).ready();
    await fixture.mustRun(["send", "new"]);
    sender.write("stray\n");

    const commands = [follower, sender, holder, waiter];
    for (const command of commands) await command.waitForLine(REPLACED);
    const codes = await Promise.all(commands.map(async ({ exited }) => (await exited).code));
    // The outcome of "stray" is unknown (code 5) if the sender still sent it to the old node.
    expect(codes).toEqual([8, expect.toBeOneOf([5, 8]), 125, 125]);
    expect(follower.stdoutLines).toEqual(["kept", "lost"]);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("kept\nnew\n");
    expect(sender.lines.join("\n")).toContain("may lack any line, even an acknowledged one");
  });

  it("makes a pending raft send fail, with advice to check the new cluster before retrying", async () => {
    const fixture = await startCluster(2, "--election-timeout", "3s");
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    const [leader, follower = 0] = await fixture.roles();
    await fixture.node(follower).kill();
    const sender = fixture.start(["send", "pending", "--json", "--timeout", "60s"]);
    const segment = join(fixture.dataDirOf(leader), "0000000001.log");
    await until("the leader has the entry", () => readFileSync(segment).includes("pending"));
    await fixture.node(leader).kill();
    await fixture.mustRun(["wipe", "all", "--yes"]);
    await fixture.mustRun(["restore", backup, "--id", "1"]);
    await fixture.up(1).ready();

    expect((await sender.exited).code).toBe(5);
    expect(JSON.parse(sender.stdoutLines.join(""))).toMatchObject({ clusterReplaced: true });
    expect(sender.lines.join("\n")).toContain(
      "Check whether the new cluster has it before you send it again",
    );
  });

  it("prevents a command started by raft lock from writing to the new cluster", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    // The command ignores SIGTERM, so it outlives the loss of the lock, as a paused process would.
    const script = 'trap "" TERM; echo started; read -r line; "$0" send "$line"; echo "exit $?"';
    const command = ["--", "sh", "-c", script, executable];
    const job = fixture.start(["lock", "vip", "--ttl", "600s", ...command]);
    await job.waitForLine(/^started$/);
    // The restored cluster knows the lock and would accept its token.
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();
    job.write("stray\n");
    expect((await job.waitForLine(/^exit (\d+)$/))[1]).toBe("8");
    expect(await fixture.mustRun(["log", "--raw"])).toBe("");
  });

  it("is not falsely detected when a script run by `raft lock` writes to a second, unrelated cluster", async () => {
    const fixture = await startCluster(1);
    const other = createFixture({ sameNetworkAs: fixture });
    await other.bootstrap(1);
    const script = `
    "$0" send --cluster "$1" flag
    RAFT_CLUSTER="$1" "$0" send variable
    "$0" lock job --cluster "$1" -- "$0" send nested`;
    await fixture.mustRun(["lock", "vip", "--", "sh", "-ec", script, executable, other.cluster]);
    expect(await other.mustRun(["log", "--raw"])).toBe("flag\nvariable\nnested\n");
  });

  it("makes calls fail even for a client that connected before the old cluster was bootstrapped", async () => {
    const fixture = createFixture();
    fixture.up(1, "--size", "2");
    const client = await fixture.client({ timeoutMs: 20_000 });
    expect((await client.status()).bootstrapped).toBe(false);
    expect(client.clusterId).toBeNull();
    fixture.up(2, "--size", "2");
    await client.send("before");
    const { clusterId } = client;
    expect((await client.status()).reports.map((report) => report.clusterId)).toContain(clusterId);
    expect(client.bootstrapRecord?.initialMembers).toHaveLength(2);

    await fixture.node(2).kill();
    await fixture.mustRun(["wipe", "2", "--yes"]);
    await fixture.runUntil(["status", "--check"], 4);
    await fixture.mustRun(["recover", "--yes"]);
    await fixture.node(1).exited;
    await fixture.restart(1).ready();
    const stray = client.send("stray", { timeoutMs: 3_000 });
    // The outcome is unknown if the client sent the request before it learned of the replacement.
    await expect(stray).rejects.toSatisfy(isClusterReplaced);
    await expect(client.log().next()).rejects.toMatchObject({ code: "CLUSTER_REPLACED" });
    expect(client.clusterId).toBe(clusterId);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("before\n");
  });

  it("leaves a gap in the log indexes, which readers cross", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["send", "one", "two"]);
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", backup, "--id", "2"]);
    await fixture.up(2).ready();
    const index = Number.parseInt(await fixture.mustRun(["send", "three"]));

    expect(await fixture.mustRun(["log", "--raw", "-n", "2"])).toBe("two\nthree\n");
    const fresh = await fixture.client({ timeoutMs: 20_000 });
    for (const from of [1, 4, 5, index - 2]) {
      const pages = await Array.fromAsync(fresh.pages({ from }), ({ next }) => next);
      expect(pages.at(-1)).toBe(index + 1);
    }
  });
});

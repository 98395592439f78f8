/**
 * A cluster that was restored or recovered by mistake: how the commands prevent that, what they
 * report, and whether their advice works.
 */
import { cpSync, linkSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseLog, expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  until,
  createFixture,
  type ProcessFixture,
} from "../support/e2e/cluster-fixture.ts";
import {
  bootstrapLan,
  createLan,
  type LanHost,
  noLanReason,
  waitForSavedAddresses,
} from "../support/e2e/lan-fixture.ts";

/** Raises the default timeout of commands, because a busy machine can exceed it. */
function allowSlowCommands(...fixtures: ProcessFixture[]): void {
  for (const { env } of fixtures) env["RAFT_TIMEOUT"] = "20s";
}

/**
 * Moves the node of each machine to the cluster of `kept`, as the troubleshooting guide says.
 * Returns the entries of the first node's saved log.
 */
async function moveNodes(machines: readonly LanHost[], kept: LanHost) {
  for (const machine of machines) await machine.node(machine.id).stop();
  for (const machine of machines)
    await machine.mustRun(["wipe", String(machine.id), "--save-old", "old", "--yes"]);
  for (const machine of machines) {
    const [command] = await machine.restart(machine.id).waitForLine(/members (add|replace) \d/);
    await kept.mustRun(command.split(" "));
  }
  await kept.waitUntilHealthy();
  const saved = await machines[0]!.mustRun(["log", "--offline", "old", "--json"]);
  return parseLog(saved).map(({ entry }) => entry);
}

describe("raft resume", () => {
  it("reactivates the original cluster only after the cluster restored from its backup is deleted", async () => {
    const fixture = await startCluster(3);
    allowSlowCommands(fixture);
    const [backup, trial] = [
      join(fixture.directory, "backup"),
      join(fixture.directory, "work", "trial"),
    ];
    await fixture.mustRun(["backup", backup]);
    await fixture.mustRun(["send", "only in the real cluster"]);
    const ids = [1, 2, 3];
    await Promise.all(ids.map((id) => fixture.node(id).stop()));
    await fixture.mustRun(["restore", backup, "--id", "9", "--data-dir", trial]);
    await fixture.up(9, "--data-dir", trial).ready();
    await Promise.all(
      ids.map((id) =>
        fixture.restart(id).waitForLine(/was replaced by the recovered or restored cluster/),
      ),
    );

    await expectFailure(fixture, ["resume", "--yes"], 8, /is still running/);
    expect(await fixture.mustRun(["clusters"])).toMatch(
      /has been replaced, so its nodes do not vote/,
    );
    await fixture.node(9).stop();
    // A second directory needs a copy of its own. The hard link makes it count as an original.
    const second = join(fixture.directory, "work", "second");
    cpSync(trial, second, { recursive: true });
    rmSync(join(second, "identity"));
    linkSync(join(trial, "identity"), join(second, "identity"));
    for (let remaining = 2; remaining > 0; remaining--) {
      const refusal = await expectFailure(fixture, ["resume", "--yes"], 8, /still has data in /);
      const [, wipe = "", copy = ""] = /raft (wipe .* --save-old (\S+))/.exec(refusal) ?? [];
      await fixture.mustRun([...wipe.split(" "), "--yes"]);
      await fixture.mustRun(["verify", copy]);
    }
    const status = await fixture.mustRun(["status"]);
    expect(status).toMatch(/was replaced by another cluster \(3 of 3 voters[^]*^ +\S*raft resume/m);
    await expectFailure(
      fixture,
      ["resume"],
      2,
      /grant the same locks[^]*resume --cluster \S+ --yes/,
    );

    // Node 3 is down during the command, so it must learn the decision from the others.
    await fixture.node(3).stop();
    expect(await fixture.mustRun(["resume", "--yes"])).toMatch(/^Resumed cluster /);
    await fixture
      .node(1)
      .waitForLine(/\[cluster\.resumed\] \S+ \(127\.0\.0\.1\) put this cluster back into service /);
    await fixture.node(1).kill();
    await fixture.node(2).kill();
    for (const id of [2, 3]) fixture.restart(id);
    await fixture.mustRun(["send", "after"]);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("only in the real cluster\nafter\n");
  });
});

describe("raft status, after a restored cluster has reused a member's node ID", () => {
  it("reports that the node now belongs to the restored cluster, even after the other members restart", async () => {
    const fixture = await startCluster(3);
    allowSlowCommands(fixture);
    // Restore on a separate machine, so that `raft status` can learn of it only from the members.
    const elsewhere = createFixture({ sameNetworkAs: fixture, cluster: fixture.cluster });
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await fixture.node(3).stop();
    // Use another multicast port, because `raft restore` refuses to run if it discovers the
    // cluster.
    const otherPort = `${createFixture().multicastPort}`;
    await elsewhere.mustRun(["restore", backup, "--id", "3"], {
      env: { RAFT_MULTICAST_PORT: otherPort },
    });
    await fixture.mustRun(["send", "has a leader"]);
    const stray = elsewhere.up(3);
    for (const id of [1, 2]) {
      const identity = join(fixture.dataDirOf(id), "identity");
      await until("the successor cluster is saved in the identity file", () =>
        readFileSync(identity, "utf8").includes('"successorMembers":[{'),
      );
    }
    await stray.stop();
    for (const id of [1, 2]) await fixture.node(id).stop();
    for (const id of [1, 2]) fixture.restart(id);
    await fixture.runUntil(["status"], /Node 3 .*now belongs to cluster/);

    await fixture.restart(3).ready();
    await fixture.waitUntilHealthy();
    await fixture.node(3).stop();
    expect(await fixture.mustRun(["status"])).not.toMatch(/now belongs to cluster/);
  });
});

describe.skipIf(noLanReason !== null)(
  "raft recover, run by mistake on a disconnected follower",
  () => {
    /** Starts three machines and recovers the node of a disconnected follower. */
    async function recoverStray(whileUnplugged?: (stray: LanHost) => Promise<void>) {
      const machines = createLan(3);
      allowSlowCommands(...machines);
      const { leader, others } = await bootstrapLan(machines);
      const [stray] = others;
      await leader.mustRun(["send", "shared"]);
      await stray.runUntil(["log", "--stale", "--raw", "--node", `${stray.id}`], /shared/);
      await waitForSavedAddresses(stray);
      stray.setLinkUp(false);
      await leader.mustRun(["send", "only in the majority"]);
      await stray.runUntil(["status", "--check"], 4);
      await whileUnplugged?.(stray);
      await stray.mustRun(["recover", "--yes", "--ignore-network"]);
      return { leader, stray, machines };
    }

    /** Starts the recovered node, reconnects it, and returns what `status` reports. */
    async function reconnect(stray: LanHost, leader: LanHost): Promise<string> {
      await stray.restart(stray.id).ready();
      await stray.mustRun(["send", "only in the stray"]);
      stray.setLinkUp(true);
      return until("two clusters are compared", async () => {
        const { code, stderr } = await leader.run(["status"]);
        return code === 8 && stderr.includes("Choose one cluster") && stderr;
      });
    }

    it("interrupts a raft lock --restart service until the recovered node is stopped", async () => {
      const { leader, stray } = await recoverStray();
      const command = ["sh", "-c", "echo started; exec sleep 600"];
      const service = leader.start(["lock", "api", "--restart", "--ttl=5s", "--", ...command]);
      await until("the command runs", () => service.stdoutLines.length === 1);
      await reconnect(stray, leader);
      await service.waitForLine(/two clusters are named/);
      await stray.node(stray.id).stop();
      await until("the command runs again", () => service.stdoutLines.length >= 2);
    });

    it("can be undone with the steps that raft status suggests", async () => {
      const { leader, stray } = await recoverStray(async (machine) => {
        machine.bridge("docker0", "172.17.0.1/16");
        await expectFailure(
          machine,
          ["recover", "--yes"],
          8,
          /no network connection[^]*--ignore-network/,
        );
        expect(await machine.mustRun(["status"])).toMatch(/This machine has no network connection/);
        const leave = machine.joinOtherNetwork("192.168.9.5/24");
        await expectFailure(
          machine,
          ["recover", "--yes"],
          8,
          /192\.168\.9\.5\) is not on the same network/,
        );
        leave();
      });
      // The other members have not seen the recovered node, so only its own machine can warn.
      stray.setLinkUp(true);
      await stray.runUntil(["status"], /now belongs to cluster/);
      stray.setLinkUp(false);
      const comparison = await reconnect(stray, leader);
      expect(comparison).toMatch(/^ *\w{8} +1,2,3 +\d +\d /m);
      expect(comparison).toMatch(
        new RegExp(`^ *\\w{8} +${stray.id} +${stray.id} +\\d{12,13}002 `, "m"),
      );
      const { clusters } = JSON.parse(await leader.mustRun(["clusters", "--json"]));
      expect(clusters).toHaveLength(2);
      expect(clusters).toContainEqual(
        expect.objectContaining({
          voters: [stray.id],
          lastIndex: expect.toSatisfy((index) => index % 4_000 === 2 && index > 1e14),
        }),
      );

      await stray.node(stray.id).stop();
      // A user who has only stopped the stray node must not be told to start it again.
      await leader.runUntil(["status"], /now belongs to cluster/);
      expect(await moveNodes([stray], leader)).toEqual(["shared", "only in the stray"]);
      expect(await stray.mustRun(["log", "--raw"])).toBe("shared\nonly in the majority\n");
    }, 120_000);

    it("creates a second cluster, and raft status explains how to keep that one", async () => {
      const { leader, stray, machines } = await recoverStray();
      await reconnect(stray, leader);
      const others = [leader, ...machines.filter((each) => each !== leader && each !== stray)];
      expect(await moveNodes(others, stray)).toEqual(["shared", "only in the majority"]);
      expect(await leader.mustRun(["log", "--raw"])).toBe("shared\nonly in the stray\n");
    }, 120_000);
  },
);

describe.skipIf(noLanReason !== null)(
  "raft stop, when an old and a restored cluster use the same node ID",
  () => {
    it("stops only the node on the local machine", async () => {
      const [old, restored] = createLan(2) as [LanHost, LanHost];
      allowSlowCommands(old, restored);
      const backup = join(old.directory, "backup");
      await old.bootstrap(2);
      await old.mustRun(["backup", backup]);
      await Promise.all(old.nodes.map((node) => node.stop()));
      await restored.mustRun(["restore", backup, "--id", "2"]);
      await restored.up(2).ready();
      await restored.up(1).waitForLine(/members add 1/);
      await restored.mustRun(["members", "add", "1"]);
      await old.restart(1).waitForLine(/was replaced by the recovered or restored cluster/);

      await old.mustRun(["stop", "1"]);
      expect((await old.node(1).exited).code).toBe(0);
      await restored.mustRun(["send", "still running"]);
    });
  },
);

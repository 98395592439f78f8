/**
 * Tests that only one process, with the data directory that the cluster has on record, can act as a
 * member. A node with copied, outdated or wiped data must not vote, and the commands that raft
 * suggests must fix the problem.
 */
import { cpSync, existsSync, linkSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, waitForText, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput } from "../support/e2e/normalize-output.ts";

/** Runs `raft members replace` for a node, and waits until the cluster is healthy. */
async function replaceMember(fixture: ProcessFixture, id: number): Promise<void> {
  await fixture.mustRun(["members", "replace", String(id)]);
  await fixture.waitUntilHealthy();
}

/** Returns all entries in the log of the given node, one per line. */
function readLogAt(fixture: ProcessFixture, id: number): Promise<string> {
  return fixture.mustRun(["log", "--raw", "--node", String(id)]);
}

describe("a node with a copied data directory", () => {
  /** Starts a cluster, stops a follower, and copies the follower's data directory. */
  async function startClusterWithCopy() {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "before"]);
    const [, id = 0] = await fixture.roles();
    await fixture.node(id).stop();
    const copy = join(fixture.directory, "copy");
    cpSync(fixture.dataDirOf(id), copy, { recursive: true });
    return { fixture, id, copy };
  }

  it("can take the original node's place only after raft members replace", async () => {
    const { fixture, id, copy } = await startClusterWithCopy();
    expect(await fixture.mustRun(["verify", copy])).toMatch(
      /until you add it to the cluster again\n[^]*^No corruption found\.$/m,
    );
    const original = fixture.up(id);
    await original.ready();
    const upWithCopy = ["up", "--id", String(id), "--data-dir", copy];
    await expectFailure(fixture, upWithCopy, 8, /is already running/);
    await original.stop();
    await fixture.mustRun(["send", "meanwhile"]);
    const copyNode = fixture.start(upWithCopy);
    const warning = await waitForText(
      copyNode,
      /its data directory is a copy[^]*members replace.*/,
    );
    expect(normalizeOutput(warning, fixture)).toContain(
      `on the machine of any other member:\n ./raft members replace ${id}`,
    );
    await replaceMember(fixture, id);
    expect(await readLogAt(fixture, id)).toBe("before\nmeanwhile\n");
    // The copy is now the member, so the node with the original directory cannot start.
    await expectFailure(fixture, ["up", "--id", String(id)], 8, /was replaced, and now runs/);
    await fixture.waitUntilHealthy();
  });

  it("exits, and so does the original node, if both run from identical disk clones", async () => {
    const { fixture, id, copy } = await startClusterWithCopy();
    // A hard link gives both identity files the same inode, as a clone of the whole disk would.
    rmSync(join(copy, "identity"));
    linkSync(join(fixture.dataDirOf(id), "identity"), join(copy, "identity"));
    const up = ["up", "--id", String(id)];
    const commands = [up, [...up, "--data-dir", copy]];
    await Promise.all(
      commands.map((args) => expectFailure(fixture, args, 8, /is already running\n.*\(ana@/)),
    );
    await fixture.mustRun(["send", "after"]);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("before\nafter\n");
  });
});

describe("a node that has lost data", () => {
  it("stops voting if its disk is rolled back to an older state", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "one", "two"]);
    const [leader, id = 0, third = 0] = await fixture.roles();
    const olderCopy = join(fixture.directory, "older");
    const isLog = (name: string) => /\.log$|^hardstate$/.test(name);
    // The node is running, so its temporary files can disappear during the copy.
    for (const name of readdirSync(fixture.dataDirOf(id)).filter(isLog))
      cpSync(join(fixture.dataDirOf(id), name), join(olderCopy, name));
    // While the third node is stopped, an entry can commit only if node `id` acknowledges it.
    await fixture.node(third).stop();
    await fixture.mustRun(["send", "three", "four"]);
    await fixture.restart(third).ready();
    await fixture.node(id).kill();
    // A whole disk that is rolled back has no newer note of the commit index either.
    rmSync(join(fixture.dataDirOf(id), ".commit"), { force: true });
    for (const name of readdirSync(olderCopy))
      cpSync(join(olderCopy, name), join(fixture.dataDirOf(id), name));

    const restarted = fixture.restart(id);
    await restarted.waitForLine(/its disk lost entr.*, which it had acknowledged/);
    const votingDisabled = new RegExp(`node ${id} does not vote: its disk lost entries`);
    await fixture.node(leader).waitForLine(votingDisabled);
    const advice = await fixture.runUntil(["status"], /does not vote/);
    const status = normalizeOutput(advice, fixture);
    expect(status).toMatch(/degraded: .*2 of 3 voters.*cannot tolerate a failure/);
    expect(status).toMatch(
      new RegExp(`Node ${id} does not vote: its disk lost entr.*\\n.*stop node ${id} .*raft wipe`),
    );
    await fixture.mustRun(["send", "five"]);
    await restarted.stop();
    await fixture.mustRun([.../raft (wipe [^']*)'/.exec(advice)![1]!.split(" "), "--yes"]);
    await fixture.mustRun(["verify", `old-node-${id}`]);
    await fixture.restart(id).waitForLine(/cannot rejoin cluster/);
    await replaceMember(fixture, id);
    expect(await readLogAt(fixture, id)).toBe("one\ntwo\nthree\nfour\nfive\n");
  });

  it("exits if its data directory is deleted while it runs, and explains how to rejoin", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "one"]);
    const [, id = 0] = await fixture.roles();
    rmSync(fixture.dataDirOf(id), { recursive: true });
    expect((await fixture.node(id).exited).code).toBe(7);
    expect(normalizeOutput(fixture.node(id).lines.join("\n"), fixture)).toMatch(
      new RegExp(
        `was deleted or replaced while the node was running\n.*Start it again as you did before` +
          `.*run this on the machine of any other member:\n \\./raft members replace ${id}$`,
      ),
    );
    await fixture.restart(id).waitForLine(/cannot rejoin cluster/);
    await replaceMember(fixture, id);
    expect(await readLogAt(fixture, id)).toBe("one\n");
  });
});

describe("bootstrap", () => {
  it("does not create a second cluster after two of three nodes are wiped", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "precious"]);
    await Promise.all(fixture.nodes.map((node) => node.stop()));
    for (const id of [2, 3]) await fixture.mustRun(["wipe", String(id), "--yes"]);
    const problem = /ode 1 has data from an earlier run, but nodes 2 and 3 have none/;
    await Promise.all([1, 2, 3].map((id) => fixture.up(id).waitForLine(problem)));
    const status = await fixture.mustRun(["status"]);
    expect(status).toMatch(problem);
    expect(status.match(/permanently delete/g)).toHaveLength(1);
    const output = fixture.nodes.flatMap(({ lines }) => lines).join("\n");
    expect(output).not.toMatch(/cannot rejoin|bootstrapped cluster|is the leader in term/);
    await expectFailure(fixture, ["send", "x", "--timeout", "1s"], 4, /not appended/);

    await fixture.node(1).stop();
    await fixture.mustRun(["wipe", "1", "--yes"]);
    await fixture.restart(1).ready();
  });
});

describe("raft recover after a permanent loss of quorum", () => {
  it("creates a new cluster from the last surviving node", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "one", "two"]);
    await expectFailure(
      fixture,
      ["recover", "--yes"],
      8,
      /there is nothing to recover: cluster .* has a leader/,
    );
    const oldDataDir = join(fixture.directory, "old");
    await fixture.node(2).stop();
    renameSync(fixture.dataDirOf(2), oldDataDir);
    await fixture.node(3).kill();
    rmSync(fixture.dataDirOf(3), { recursive: true });
    await fixture.runUntil(["status", "--check"], 4);
    const recovered =
      /^Recovered .* \(ID (\w{8})\)\. New entries start at index \d{12,13}001\.\n.*:\n.*--id 1\b/;
    const [, successorId = ""] = recovered.exec(await fixture.mustRun(["recover", "--yes"])) ?? [];
    expect((await fixture.node(1).exited).code).toBe(0);
    await fixture.restart(1).ready();
    expect(await fixture.run(["status", "--check"])).toMatchObject({
      code: 6,
      stdout: expect.stringMatching(
        /has only 1 voter, but it was recovered or restored from a cluster that had 3\.\n.*add-the-other-nodes/,
      ),
    });
    expect(await fixture.mustRun(["send", "three"])).toMatch(/^\d{12,13}002 /);

    const restarted = fixture.up(2, "--data-dir", oldDataDir);
    await waitForText(
      restarted,
      new RegExp(`restored cluster ${successorId}\n.* It has no newer entries`),
    );
    // The status must show node 2's own advice, not the advice for a node that has no data.
    const status = await fixture.runUntil(["status"], /Node 2 reports: /);
    expect(status).not.toMatch(/is (not|no longer) a member/);
    await restarted.stop();
    await fixture.mustRun(["wipe", "2", "--data-dir", oldDataDir, "--yes"]);
    expect(existsSync(join(oldDataDir, "identity"))).toBe(false);
    await fixture.up(2).waitForLine(/members add 2/);
    await fixture.mustRun(["members", "add", "2", "--timeout", "20s"]);
    expect(await readLogAt(fixture, 2)).toBe("one\ntwo\nthree\n");
  });
});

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
import { normalizeOutput, normalizeLines } from "../support/e2e/normalize-output.ts";

/** Runs `raft members replace` for a node, and waits until the cluster is healthy. */
async function replace(made: ProcessFixture, id: number): Promise<void> {
  await made.mustRun(["members", "replace", String(id)]);
  await made.waitUntilHealthy();
}

/** Returns all entries in the log of the given node, one per line. */
function logAt(made: ProcessFixture, id: number): Promise<string> {
  return made.mustRun(["log", "--raw", "--node", String(id)]);
}

describe("a node with a copied data directory", () => {
  /** Starts a cluster, stops a follower, and copies the follower's data directory. */
  async function copied() {
    const made = await startCluster(3);
    await made.mustRun(["send", "before"]);
    const [, id = 0] = await made.roles();
    await made.node(id).stop();
    const copy = join(made.directory, "copy");
    cpSync(made.dataDirOf(id), copy, { recursive: true });
    return { made, id, copy };
  }

  it("exits if the original node is running, and otherwise joins after raft members replace", async () => {
    const { made, id, copy } = await copied();
    expect(await made.mustRun(["verify", copy])).toMatch(
      /until you add it to the cluster again\n[^]*^No corruption found\.$/m,
    );
    const original = made.up(id);
    await original.ready();
    const beside = ["up", "--id", String(id), "--data-dir", copy];
    await expectFailure(made, beside, 8, /is already running/);
    await original.stop();
    await made.mustRun(["send", "meanwhile"]);
    const moved = made.start(beside);
    const warning = await waitForText(moved, /its data directory is a copy[^]*members replace.*/);
    expect(normalizeOutput(warning, made)).toContain(
      `on the machine of any other member:\n ./raft members replace ${id}`,
    );
    await replace(made, id);
    expect(await logAt(made, id)).toBe("before\nmeanwhile\n");
    // The copy is now the member, so the node with the original directory cannot start.
    await expectFailure(made, ["up", "--id", String(id)], 8, /is already running/);
    await made.waitUntilHealthy();
  });

  it("exits, as does the original node, if the copy cannot be told from the original", async () => {
    const { made, id, copy } = await copied();
    // A hard link gives both identity files the same inode, as a clone of the whole disk would.
    rmSync(join(copy, "identity"));
    linkSync(join(made.dataDirOf(id), "identity"), join(copy, "identity"));
    const up = ["up", "--id", String(id)];
    const both = [up, [...up, "--data-dir", copy]];
    await Promise.all(
      both.map((words) => expectFailure(made, words, 8, /is already running\n.*\(ana@/)),
    );
    await made.mustRun(["send", "after"]);
    expect(await made.mustRun(["log", "--raw"])).toBe("before\nafter\n");
  });
});

describe("a node that has lost data", () => {
  it("does not vote after its disk reverts to an older state, until it is wiped and replaced", async () => {
    const made = await startCluster(3);
    await made.mustRun(["send", "one", "two"]);
    const [leader, id = 0, third = 0] = await made.roles();
    const older = join(made.directory, "older");
    const isLog = (name: string) => /\.log$|^hardstate$/.test(name);
    cpSync(made.dataDirOf(id), older, { recursive: true });
    // While the third node is stopped, an entry can commit only if node `id` acknowledges it.
    await made.node(third).stop();
    await made.mustRun(["send", "three", "four"]);
    await made.restart(third).ready();
    await made.node(id).kill();
    for (const name of readdirSync(older).filter(isLog))
      cpSync(join(older, name), join(made.dataDirOf(id), name));

    const back = made.restart(id);
    await back.waitForLine(/its disk lost entr.*, which it had acknowledged/);
    const mute = new RegExp(`node ${id} does not vote: its disk lost entries`);
    await made.node(leader).waitForLine(mute);
    const shown = normalizeOutput(await made.runUntil(["status"], /does not vote/), made);
    expect(shown).toMatch(/degraded: .*2 of 3 voters.*cannot tolerate a failure/);
    const advice = `wipe ${id}\\n.*up --id ${id}\\n.*\\n.*members replace ${id}`;
    expect(shown).toMatch(
      new RegExp(`Node ${id} does not vote: its disk lost entr.*\\n.*\\n.*${advice}`),
    );
    await made.mustRun(["send", "five"]);
    await back.stop();
    await made.mustRun(["wipe", String(id), "--yes"]);
    await made.restart(id).waitForLine(/cannot rejoin cluster/);
    await replace(made, id);
    expect(await logAt(made, id)).toBe("one\ntwo\nthree\nfour\nfive\n");
  });

  it("exits if its data directory is deleted while it runs, and explains how to rejoin", async () => {
    const made = await startCluster(3);
    await made.mustRun(["send", "one"]);
    const [, id = 0] = await made.roles();
    rmSync(made.dataDirOf(id), { recursive: true });
    expect((await made.node(id).exited).code).toBe(7);
    expect(normalizeOutput(made.node(id).lines.join("\n"), made)).toMatch(
      new RegExp(
        `was deleted or replaced while the node was running\n.*Start it again:\n \\./raft up --id ${id}\n` +
          `.*run this on the machine of any other member:\n \\./raft members replace ${id}$`,
      ),
    );
    await made.restart(id).waitForLine(/cannot rejoin cluster/);
    await replace(made, id);
    expect(await logAt(made, id)).toBe("one\n");
  });
});

describe("bootstrap", () => {
  it("does not create a second cluster after two of three nodes are wiped, and explains the options", async () => {
    const made = await startCluster(3);
    await made.mustRun(["send", "precious"]);
    await Promise.all(made.nodes.map((each) => each.stop()));
    for (const id of [2, 3]) await made.mustRun(["wipe", String(id), "--yes"]);
    const [one, two] = [made.up(1), made.up(2), made.up(3)];
    const told = await waitForText(two, /node 1 .* belongs to an older cluster[^]*? up --id 1.*/);
    expect(normalizeLines(told.split("\n"), made)).toEqual(
      expect.arrayContaining([
        expect.stringMatching(
          /^node 1 \(ana@HOST\) belongs to an older cluster "raft" \(created D Mon, \d entries\), but node 2 has an empty data directory$/,
        ),
        "To keep the older cluster, start enough of nodes 2 and 3 with their original data to form a quorum.",
        expect.stringMatching(
          /from the log of node 1, .* will be lost. Run the following on HOST:$/,
        ),
        "./raft recover",
        expect.stringMatching(
          /^To discard the older cluster .* stop node 1, delete its data .* on HOST:$/,
        ),
        "./raft wipe 1",
        "./raft up --id 1",
      ]),
    );
    await one?.waitForLine(
      /node 1 belongs to an older cluster .*, but node \d.* has an empty data/,
    );
    const said = made.nodes.flatMap(({ lines }) => lines).join("\n");
    expect(said).not.toMatch(/cannot rejoin|bootstrapped cluster|is the leader in term/);
    await expectFailure(made, ["send", "x", "--timeout", "1s"], 4, /not appended/);
  });
});

describe("raft recover", () => {
  it("creates a new cluster from the last surviving node, which a returning node joins after a wipe", async () => {
    const made = await startCluster(3);
    await made.mustRun(["send", "one", "two"]);
    await expectFailure(
      made,
      ["recover", "--yes"],
      8,
      /there is nothing to recover: cluster .* has a leader/,
    );
    const old = join(made.directory, "old");
    await made.node(2).stop();
    renameSync(made.dataDirOf(2), old);
    await made.node(3).kill();
    rmSync(made.dataDirOf(3), { recursive: true });
    await made.runUntil(["status", "--check"], 4);
    const recovered =
      /^Recovered .* \(ID (\w{8})\)\. New entries start at index 1000000001\.\n.*:\n.*--id 1\b/;
    const [, child = ""] = recovered.exec(await made.mustRun(["recover", "--yes"])) ?? [];
    expect((await made.node(1).exited).code).toBe(0);
    await made.restart(1).ready();
    expect(await made.run(["status", "--check"])).toMatchObject({
      code: 6,
      stdout: expect.stringMatching(
        /has only 1 voter, but it was recovered or restored from a cluster that had 3\.\n.*\n.* members add ID/,
      ),
    });
    expect(await made.mustRun(["send", "three"])).toMatch(/^1000000002 /);

    const back = made.up(2, "--data-dir", old);
    await waitForText(back, new RegExp(`restored cluster ${child}\n.* It has no newer entries`));
    // The status must show node 2's own advice, not the advice for a node that has no data.
    const status = await made.runUntil(["status"], /Node 2 reports: /);
    expect(status).not.toMatch(/is (not|no longer) a member/);
    const [, wipe = ""] = /raft (wipe 2 .*)/.exec(status) ?? [];
    await back.stop();
    await made.mustRun([...wipe.split(" "), "--yes"]);
    expect(existsSync(join(old, "identity"))).toBe(false);
    await made.up(2).waitForLine(/members add 2/);
    await made.mustRun(["members", "add", "2", "--timeout", "20s"]);
    expect(await logAt(made, 2)).toBe("one\ntwo\nthree\n");
  });
});

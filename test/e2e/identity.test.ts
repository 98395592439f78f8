/** Who may speak for a member: one process, with the data that the cluster knows. Copies, older
 *  data, wiped directories and other clusters are noticed, none of them can vote, and what the
 *  screen says to type makes it good. */
import { cpSync, existsSync, linkSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, waitForText, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput, normalizeLines } from "../support/e2e/normalize-output.ts";

/** What an operator types for a member whose data is not the one that the cluster knows. */
async function replace(made: ProcessFixture, id: number): Promise<void> {
  await made.mustRun(["members", "replace", String(id)]);
  await made.waitUntilHealthy();
}

/** Everything, read at that node. */
function logAt(made: ProcessFixture, id: number): Promise<string> {
  return made.mustRun(["log", "--raw", "--node", String(id)]);
}

describe("a copied data directory", () => {
  /** A follower that has stopped, and its copy. */
  async function copied() {
    const made = await startCluster(3);
    await made.mustRun(["send", "before"]);
    const [, id = 0] = await made.roles();
    await made.node(id).stop();
    const copy = join(made.directory, "copy");
    cpSync(made.dataDirOf(id), copy, { recursive: true });
    return { made, id, copy };
  }

  it("ends beside the original; without it, it waits, and takes its place with one command", async () => {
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
    // Whoever has the place keeps it, also when the original comes back.
    await expectFailure(made, ["up", "--id", String(id)], 8, /is already running/);
    await made.waitUntilHealthy();
  });

  it("that the files do not give away, as of a cloned machine, stops that identity on both sides", async () => {
    const { made, id, copy } = await copied();
    // The same file in both directories: what a clone of the whole disk looks like.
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

describe("a disk", () => {
  it("that holds an older copy of itself is noticed: its node does not vote, and is let in again", async () => {
    const made = await startCluster(3);
    await made.mustRun(["send", "one", "two"]);
    const [leader, id = 0, third = 0] = await made.roles();
    const older = join(made.directory, "older");
    const isLog = (name: string) => /\.log$|^hardstate$/.test(name);
    cpSync(made.dataDirOf(id), older, { recursive: true });
    // With the third one away nothing is committed that this node did not acknowledge.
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

  it("from which the data is removed while its node runs ends it; what it says to type brings it back", async () => {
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

it("founders of whom most were wiped do not found a second time: both sides say how to go on", async () => {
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
      expect.stringMatching(/from the log of node 1, .* will be lost. Run the following on HOST:$/),
      "./raft recover",
      expect.stringMatching(
        /^To discard the older cluster .* stop node 1, delete its data .* on HOST:$/,
      ),
      "./raft wipe 1",
      "./raft up --id 1",
    ]),
  );
  await one?.waitForLine(/node 1 belongs to an older cluster .*, but node \d.* has an empty data/);
  const said = made.nodes.flatMap(({ lines }) => lines).join("\n");
  expect(said).not.toMatch(/cannot rejoin|bootstrapped cluster|is the leader in term/);
  await expectFailure(made, ["send", "x", "--timeout", "1s"], 4, /not appended/);
});

it("a cluster whose majority is lost goes on with what one node holds, and tells another that comes back", async () => {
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
  // What it says there helps, and not what helps whoever has no data.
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

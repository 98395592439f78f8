/** Tests what `raft log --stale` says on a node that has restarted without a quorum. */

import { readdirSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { type ProcessFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

const PROBLEM =
  /^error: node 1 has entries up to index \d+,[^]* hears from a leader[^]* stop the node[^]* log --offline (\S+)\n$/;

/** Stops all nodes once node 1 has the entry "hello", and starts only node 1 again. */
async function restartAlone(fixture: ProcessFixture): Promise<void> {
  await fixture.runUntil(["log", "--stale", "--node", "1", "--tail", "1"], /hello/);
  await fixture.mustRun(["stop", "all"]);
  await Promise.all([1, 2, 3].map((id) => fixture.node(id).exited));
  await fixture.up(1).waitForLine(/quorum/);
}

describe("raft log --stale on a node that has restarted without a quorum", () => {
  it("exits with code 4 in every format, and says how to read the node's entries", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "hello"]);
    await restartAlone(fixture);
    const failure = { code: 4, stdout: "", stderr: expect.stringMatching(PROBLEM) };
    const selections = [
      [],
      ["--node", "1"],
      ["--all"],
      ["-n", "5"],
      ["--raw"],
      ["--from", "2", "--raw"],
    ];
    for (const flags of selections)
      expect(await fixture.run(["log", "--stale", ...flags]), flags.join(" ")).toMatchObject(
        failure,
      );
    for (const flags of [[], ["--from", "2"]]) {
      const { code, stdout } = await fixture.run(["log", "--stale", "--json", ...flags]);
      expect([code, stdout]).toEqual([4, expect.stringContaining("which are committed")]);
    }
    for (const flags of [
      ["--from", "1000"],
      ["-n", "0"],
    ])
      expect(await fixture.run(["log", "--stale", ...flags])).toMatchObject({
        code: 0,
        stdout: "",
        stderr: "",
      });

    const [, directory = ""] = PROBLEM.exec((await fixture.run(["log", "--stale"])).stderr) ?? [];
    await fixture.node(1).stop();
    expect(await fixture.mustRun(["log", "--offline", directory, "--raw"])).toBe("hello\n");

    await fixture.up(1).waitForLine(/quorum/);
    const follower = fixture.start(["log", "--stale", "--follow", "--node", "1"]);
    await follower.waitForLine(/^note: node 1 has entries/);
    fixture.up(2);
    await follower.waitForLine(/hello$/);
    const withLeader = await fixture.run(["log", "--stale", "--node", "1", "--raw"]);
    expect(withLeader).toMatchObject({ code: 0, stdout: "hello\n", stderr: "" });
  });

  it("does not blame the store if a trim has left the node a commit index", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client({ timeoutMs: 30_000 });
    const [oldestFile] = readdirSync(fixture.dataDirOf(1))
      .filter((name) => name.endsWith(".log"))
      .toSorted();
    await client.kv.put("color", "blue");
    // These entries fill more than one file.
    let index = 0;
    for (let count = 0; count < 45; count++) ({ index } = await client.send(new Uint8Array(1e6)));
    await client.kv.defragment();
    await client.send("hello");
    await client.trim(index + 1);
    await until("the file is gone", () => !readdirSync(fixture.dataDirOf(1)).includes(oldestFile!));
    await restartAlone(fixture);
    const { nodes } = JSON.parse((await fixture.run(["status", "--json"])).stdout);
    expect(nodes[0].commitIndex).toBeGreaterThan(0);
    const { code, stdout, stderr } = await fixture.run(["log", "--stale"]);
    expect({ code, stdout }).toEqual({ code: 4, stdout: "" });
    expect(stderr).toMatch(PROBLEM);
  });
});

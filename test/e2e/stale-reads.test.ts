/** Tests what `raft log --stale` says on a node that has restarted without a quorum. */

import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { type ProcessFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

/**
 * Stops all nodes once node 1 has the entry "hello", and starts only node 1 again.
 *
 * @param losesCommit - True to delete the node's record of what is committed.
 */
async function restartAlone(fixture: ProcessFixture, losesCommit = false): Promise<void> {
  await fixture.runUntil(["log", "--stale", "--node", "1", "--tail", "1"], /hello/);
  await fixture.mustRun(["stop", "all"]);
  await Promise.all([1, 2, 3].map((id) => fixture.node(id).exited));
  if (losesCommit) rmSync(join(fixture.dataDirOf(1), ".commit"));
  await fixture.up(1).waitForLine(/quorum/);
}

/** Checks that a follower from the end, which starts without a quorum, gets only new entries. */
async function expectOnlyNewEntries(fixture: ProcessFixture): Promise<void> {
  const flags = ["--stale", "--follow", "--tail", "0", "--node", "1"];
  const follower = fixture.start(["log", ...flags]);
  await fixture.run(["status"]);
  fixture.up(2);
  await until("a new entry arrives", async () => {
    await fixture.run(["send", "new"]);
    return follower.lines.some((line) => line.endsWith("new"));
  });
  expect(follower.lines.join()).not.toContain("hello");
}

describe("raft log --stale on a node that has restarted without a quorum", () => {
  it("returns the committed entries, and takes none of them for new", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "hello"]);
    await restartAlone(fixture);
    for (const flags of [[], ["--node", "1"], ["-n", "5"], ["--from", "2"]])
      expect(await fixture.mustRun(["log", "--stale", "--raw", ...flags])).toBe("hello\n");
    for (const flags of [
      ["--from", "1000"],
      ["-n", "0"],
    ])
      expect(await fixture.run(["log", "--stale", ...flags])).toMatchObject({
        code: 0,
        stdout: "",
        stderr: "",
      });
    await expectOnlyNewEntries(fixture);
  });

  it("fails, and lets a follower wait, if the node has no record of what is committed", async () => {
    const fixture = await startCluster(3);
    await fixture.mustRun(["send", "hello"]);
    await restartAlone(fixture, true);
    const client = await fixture.client({ timeoutMs: 2_000 });
    await expect(Array.fromAsync(client.log({ stale: true }))).rejects.toThrow(/are committed/);
    for (const flags of [[], ["-n", "5", "--raw"]])
      expect(await fixture.run(["log", "--stale", "--timeout", "2s", ...flags])).toMatchObject({
        code: 4,
        stdout: "",
        stderr: expect.stringMatching(/are committed[^]*--offline/),
      });
    await expectOnlyNewEntries(fixture);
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
    await restartAlone(fixture, true);
    const { nodes } = JSON.parse((await fixture.run(["status", "--json"])).stdout);
    expect(nodes[0].commitIndex).toBeGreaterThan(0);
    const { code, stdout, stderr } = await fixture.run(["log", "--stale"]);
    expect({ code, stdout }).toEqual({ code: 4, stdout: "" });
    expect(stderr).toContain("which of its entries are committed");
  });
});

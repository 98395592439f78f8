/** Tests nodes with a custom `--data-dir`. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { type ProcessFixture, createFixture, waitForText } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput, normalizeLines } from "../support/e2e/normalize-output.ts";

/** Bootstraps nodes 1 to 3 with the data directories d1 to d3, and appends one entry. */
async function bootstrapWithDataDirs(fixture: ProcessFixture, ...flags: string[]): Promise<void> {
  for (const id of [1, 2, 3]) fixture.up(id, "--data-dir", `d${id}`, ...flags);
  await fixture.ready();
  await fixture.mustRun(["send", "kept"]);
}

describe("a node with a custom --data-dir", () => {
  it("has its directory named if it is not running", async () => {
    const fixture = createFixture();
    await bootstrapWithDataDirs(fixture);
    for (const node of fixture.nodes) await node.stop();
    const message = normalizeLines(
      (await expectFailure(fixture, ["status"], 3, /but not running/)).split("\n"),
      fixture,
    );
    expect(message.join("\n")).toContain(
      "Nodes 1, 2 and 3 are on this machine, but not running.\nThe data of node 1 is in HERE/d1.",
    );
    await expectFailure(fixture, ["up", "--id", "2"], 8, /The node with --id 2 .*\/d2 has /);
    for (const id of [1, 3]) fixture.up(id, "--data-dir", `d${id}`);
    // Until then, the latest leader is the one in the output of the stopped node 2.
    await fixture.ready([1, 3]);
    const { id } = await fixture.leader();
    await waitForText(fixture.node(id), /node 2 has not responded yet[^]*?Start node 2 again/);
    const status = await fixture.mustRun(["status"]);
    expect(status).toMatch(
      /Node 2 has not responded yet\.\n *Start node 2 again .* the command that you used before/,
    );
    expect(await fixture.mustRun(["log", "--raw"])).toBe("kept\n");
  });

  it("keeps a node with another ID from using the same directory", async () => {
    const fixture = createFixture({ cluster: "raft" });
    await bootstrapWithDataDirs(fixture);
    const other = ["up", "--id", "7", "--data-dir", "d2"];
    for (const args of [other, [...other, "-d"]])
      expect(normalizeOutput(await expectFailure(fixture, args, 8, /^/), fixture)).toMatch(
        /^error: data directory HERE\/d2 is in use by node 2 of cluster "raft", which is running on this machine \(PID N, since HH:MM\)\n.*\n \.\/raft stop 2$/,
      );
    await fixture.node(2).stop();
    const stopped = await expectFailure(fixture, other, 8, /^/);
    expect(normalizeOutput(stopped, fixture)).toBe(
      "error: cannot use the data directory HERE/d2: it belongs to node 2\n " +
        "Only the node with --id 2 can use it. Any other node needs a directory of its own.",
    );
  });

  it("can be started with --local, verified and wiped in that directory", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const cwd = join(fixture.directory, "work", "labs");
    mkdirSync(cwd);
    const up = ["up", "--data-dir", "ours", "--local"];
    const nodes = fixture.start([...up, "2"], { cwd });
    // Clients do not search this data directory, so the suggested command must name the cluster.
    const ready = /node\.ready.* \S+ (send --cluster local) "hello"$/;
    const [, send = ""] = await nodes.waitForLine(ready, 60_000);
    await fixture.mustRun([...send.split(" "), "hello"], { cwd });
    await nodes.stop();
    const other = await expectFailure(fixture, [...up, "3"], 8, /^/, { cwd });
    expect(other).toMatch(/with nodes 1 and 2\n.* --cluster NAME, and another directory /);
    expect(await fixture.mustRun(["verify", "--data-dir", "ours"], { cwd })).toMatch(
      /^Node 1 of cluster "local"[^]*No corruption found\.\nNode 2 of cluster "local"[^]*No corruption found\.\n$/,
    );
    await fixture.mustRun(["wipe", "1", "--cluster", "local", "--data-dir", "ours/1", "--yes"], {
      cwd,
    });
  });
});

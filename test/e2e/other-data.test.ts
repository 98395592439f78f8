/** Tests that `raft up` does not hide the data of stopped nodes when it starts an empty node. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";

const WARNING = "storage.other_data_found";

/** Returns a machine that names no cluster, and has a stopped node 1 of "g4" with one entry. */
async function createMachineWithData(): Promise<ProcessFixture> {
  const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
  await fixture.bootstrap(1, "--cluster", "g4");
  await fixture.mustRun(["send", "last week"]);
  await fixture.node(1).stop();
  return fixture;
}

/** Starts a node, and returns what it has logged until it has started. */
async function outputOfStart(fixture: ProcessFixture, command: string, env = {}): Promise<string> {
  const node = fixture.start(command.split(" "), { env });
  await node.waitForLine(/node\.started/);
  await node.stop();
  return node.lines.join("\n");
}

describe("raft up with an empty data directory", () => {
  it.each([
    ["up --id 2", {}],
    ["up --id 2 --cluster g4", {}],
    ["up --id 1 --cluster g5", {}],
    ["up --id 1", { RAFT_CLUSTER: "g5" }],
    ["up --id 1 --data-dir new", {}],
    ["up --local 1", {}],
  ])("names a stopped node that has data, and starts: %s %j", async (command, env) => {
    const output = await outputOfStart(await createMachineWithData(), command, env);
    expect(output.match(/--id 1 --cluster g4 has \d entr.*last used/g)).toHaveLength(1);
  });

  it("shows that warning once if the node starts in the background", async () => {
    const fixture = await createMachineWithData();
    const { stderr } = await fixture.run(["up", "--id", "2", "-d"]);
    await fixture.mustRun(["stop", "2"]);
    expect(stderr.match(/ --id 1 --cluster g4 has /g)).toHaveLength(1);
  });

  it("refuses to choose if a stopped node has the same ID, and prints both choices", async () => {
    const fixture = await createMachineWithData();
    await expectFailure(fixture, ["up", "--id", "1", "-d"], 8, "cannot tell which node 1");
    const refusal = await expectFailure(fixture, ["up", "--id", "1"], 8, "as you did before");
    expect(existsSync(join(fixture.directory, "state", "raft", "raft"))).toBe(false);
    const [, old = "", fresh = ""] = /with (--id .*) has [^]*(up --id .*)/.exec(refusal) ?? [];
    expect(await outputOfStart(fixture, fresh)).toMatch(/starting node 1 of cluster "raft" on/);
    await fixture.start(["up", ...old.split(" ")]).ready();
    expect(await fixture.mustRun(["log"])).toContain("last week");
    expect(fixture.node(1).lines.join("\n")).not.toContain(WARNING);
  });

  it("refuses because of a node of the demo only while the other nodes of the demo run", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const demo = fixture.start(["up", "--local", "3"]);
    await fixture.runUntil(["status", "--check"], 0);
    await fixture.mustRun(["stop", "2"]);
    await expectFailure(fixture, ["up", "--id", "2"], 8, / --id 2 --cluster local has /);
    await demo.stop();
    expect(await outputOfStart(fixture, "up --id 2")).toMatch(/ add --cluster local\.$/m);
  });

  it("names no node that is running", async () => {
    const fixture = await createMachineWithData();
    await fixture.restart(1).ready();
    expect(await outputOfStart(fixture, "up --id 2")).not.toContain(WARNING);
  });
});

describe("raft recover", () => {
  it("does not choose between two clusters that have the same name", async () => {
    const fixture = createFixture();
    for (const id of [1, 2]) {
      await fixture.up(id, "--voters", String(id)).ready();
      await fixture.mustRun(["send", `from node ${id}`]);
      await fixture.node(id).stop();
    }
    const recover = ["recover", "--yes", "--timeout", "1s"];
    await expectFailure(fixture, recover, 8, /different clusters[^]*Node 1 in[^]*Node 2 in/);
    const directory = ["--data-dir", fixture.dataDirOf(1)];
    expect(await fixture.mustRun(["log", "--offline", fixture.dataDirOf(1)])).toContain(
      "from node 1",
    );
    await fixture.mustRun([...recover, ...directory]);
  });
});

describe("a copy from --save-old", () => {
  it("is suggested neither by raft up nor by a command that reaches no node", async () => {
    const fixture = await createMachineWithData();
    await fixture.mustRun(["wipe", "1", "--save-old", "old-node-1", "--yes"]);
    const status = ["status", "--cluster", "g4", "--timeout", "1s"];
    expect(await expectFailure(fixture, status, 3, "cannot reach")).not.toContain("old-node-1");
    expect(await outputOfStart(fixture, "up --id 1 --cluster g4")).not.toContain("old-node-1");
  });
});

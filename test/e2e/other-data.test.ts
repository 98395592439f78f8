/** Tests that `raft up` does not hide the data of stopped nodes when it starts an empty node. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, startCluster, waitForText } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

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
    const [, old = "", fresh = ""] = /raft up (--id .*)[^]*(up --id .*)/.exec(refusal) ?? [];
    expect(await outputOfStart(fixture, fresh)).toMatch(/starting node 1 of cluster "raft" on/);
    await fixture.start(["up", ...old.split(" ")]).ready();
    expect(await fixture.mustRun(["log"])).toContain("last week");
    expect(fixture.node(1).lines.join("\n")).not.toContain(WARNING);
  });

  it("keeps a copy of a member that it advises to wipe in favor of an empty node", async () => {
    const fixture = await startCluster(1, "--data-dir", "disk");
    await fixture.mustRun(["send", "only copy"]);
    await fixture.node(1).stop();
    const refusal = await expectFailure(fixture, ["up", "--id", "1"], 8, "cannot tell which node");
    await fixture.mustRun([.../raft (wipe .*)/.exec(refusal)![1]!.split(" "), "--yes"]);
    expect(await fixture.mustRun(["log", "--raw", "--offline", "old-node-1"])).toBe("only copy\n");
  });

  it("gives each wipe that it advises a directory of its own that does not exist yet", async () => {
    const fixture = createFixture();
    for (const name of ["a", "b"]) {
      await fixture.up(1, "--size", "1", "--data-dir", join(fixture.directory, name)).ready();
      await fixture.node(1).stop();
    }
    const advisedWipes = async (): Promise<string[]> =>
      (await expectFailure(fixture, ["up", "--id", "1"], 8, "cannot tell which node")).match(
        /(?<=raft )wipe .*/g,
      )!;
    const wipes = await advisedWipes();
    expect(wipes.map((wipe) => wipe.split(" ").at(-1))).toEqual(["old-node-1", "old-node-1-2"]);
    await fixture.mustRun([...wipes[0]!.split(" "), "--yes"]);
    expect(await advisedWipes()).toEqual([wipes[1]]);
    await fixture.mustRun([...wipes[1]!.split(" "), "--yes"]);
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

describe("an empty node beside a stopped member of a cluster with its name", () => {
  const START_OLD = /has the data of node 1, which[^]*?raft (up --id .*)[^]*?raft (wipe .*)/;
  const SINGLE = ["--id", "2", "--voters", "2", "--cluster", "g4"];

  it.each([
    ["its default directory", {}],
    ["a directory from a variable", { RAFT_DATA_DIR: "new" }],
  ])("waits in %s, and prints a command that starts the old data", async (_, env) => {
    const fixture = await createMachineWithData();
    const empty = fixture.start(["up", ...SINGLE], { env });
    const [, start = ""] = START_OLD.exec(await waitForText(empty, START_OLD))!;
    expect(empty.lines.join("\n")).not.toMatch(/bootstrap\.|storage\.other_data_found/);
    await empty.stop();
    await fixture.start(start.split(" "), { env }).ready();
    expect(await fixture.mustRun(["log", "--cluster", "g4"])).toContain("last week");
  });

  it("bootstraps as soon as the printed command has wiped the old data", async () => {
    const fixture = await createMachineWithData();
    const empty = fixture.start(["up", ...SINGLE]);
    const [, , wipe = ""] = START_OLD.exec(await waitForText(empty, START_OLD))!;
    await fixture.mustRun([...wipe.split(" "), "--yes"]);
    await empty.ready();
  });

  it("prints a command that wipes the old data although its own directory is recorded", async () => {
    const fixture = await createMachineWithData();
    const empty = fixture.up(1, "--size", "1", "--cluster", "g4", "--data-dir", "new");
    const [, , wipe = ""] = START_OLD.exec(await waitForText(empty, START_OLD))!;
    await fixture.mustRun([...wipe.split(" "), "--yes"]);
    await empty.ready();
  });

  it("shows its warning if it starts in the background", async () => {
    const fixture = await createMachineWithData();
    const { stderr } = await fixture.run(["up", "--id", "2", "--cluster", "g4", "-d"]);
    await fixture.mustRun(["stop", "2", "--cluster", "g4"]);
    expect(stderr).toMatch(START_OLD);
  });

  it.each([
    ["--id 1 --size 1", "--id 1 .*raft-e2e.*/data"],
    ["--local 1", "--local 1 .*raft-e2e.*/data"],
  ])("waits if a relative --data-dir means another directory: %s", async (flags, remedy) => {
    const fixture = createFixture();
    const up = ["up", ...flags.split(" "), "--data-dir", "data"];
    const old = fixture.start(up);
    await old.waitForLine(/bootstrap\.completed/);
    await old.stop();
    const cwd = temporaryDirectory("elsewhere");
    // The second start finds the empty directory of the first.
    for (const _ of [1, 2]) {
      const empty = fixture.start(up, { cwd });
      await waitForText(empty, new RegExp(`raft up ${remedy}|bootstrap\\.`));
      const output = empty.lines.join("\n");
      expect(output).not.toMatch(/bootstrap\./);
      expect(output).toContain("Only an absolute --data-dir");
      await empty.stop();
    }
  });

  it("bootstraps with an absolute --data-dir on the command line, unless that is a service's", async () => {
    const fixture = await createMachineWithData();
    const serviceDirectory = join(fixture.directory, "var", "lib", "raft", "g4", "2");
    const service = fixture.start(["up", ...SINGLE, "--data-dir", serviceDirectory]);
    await waitForText(service, START_OLD);
    await service.stop();
    const node = fixture.start(["up", ...SINGLE, "--data-dir", join(fixture.directory, "new")]);
    await node.ready();
    expect(node.lines.join("\n").match(/--id 1 --cluster g4 has \d entr/g)).toHaveLength(1);
  });

  it("finds a restored directory, and repeats the key file in its command", async () => {
    const fixture = await createMachineWithData();
    await fixture.mustRun(["key", "new", "--cluster", "g5", "--key-file", "g5.key"]);
    const restored = temporaryDirectory("restored");
    const backup = join(fixture.directory, "state", "raft", "g4", "1");
    const target = ["--cluster", "g5", "--key-file", "g5.key"];
    await fixture.mustRun(["restore", backup, "--id", "1", "--data-dir", restored, ...target]);
    const empty = fixture.start(["up", "--id", "2", ...target]);
    const [, start = ""] = START_OLD.exec(await waitForText(empty, START_OLD))!;
    await empty.stop();
    await fixture.start(start.split(" ")).ready();
    expect(await fixture.mustRun(["log", ...target])).toContain("last week");
  });

  it("advises --local for the data of --local", async () => {
    const fixture = createFixture();
    const old = fixture.start(["up", "--local", "1", "--data-dir", "old"]);
    await old.waitForLine(/bootstrap\.completed/);
    await old.stop();
    await fixture
      .start(["up", "--local", "1"])
      .waitForLine(/raft up --local 1 .* --data-dir \S+old$/);
  });

  it("is added to a running cluster", async () => {
    const fixture = await startCluster(3);
    await fixture.node(1).stop();
    const added = fixture.up(4);
    await waitForText(added, /members add 4/);
    await fixture.mustRun(["members", "add", "4", "--learner"]);
    await added.ready();
  });
});

describe("raft up --local", () => {
  it.each([
    ["the name", () => ({ RAFT_CLUSTER: "g4" })],
    ["the directory", (directory: string) => ({ RAFT_DATA_DIR: directory })],
  ])("refuses a real node of which a variable has %s, and prints a way out", async (_, envOf) => {
    const fixture = await createMachineWithData();
    const env = envOf(join(fixture.directory, "state", "raft", "g4", "1"));
    const { code, stderr } = await fixture.run(["up", "--local=1"], { env });
    expect([code, stderr]).toEqual([8, expect.stringContaining("--local did not create")]);
    const separate = fixture.start(/raft (up .*)/.exec(stderr)![1]!.split(" "), { env });
    await separate.waitForLine(/bootstrap\.completed/);
    expect(separate.lines.join("\n")).toContain('cluster "local"');
    expect(stderr).not.toContain("--ui");
  });

  it.each([[[]], [["--http", "off", "--etcd", "off"]]])(
    "switches off the real node's ports in that way out (options: %j)",
    async (flags) => {
      const fixture = await createMachineWithData();
      const env = { RAFT_CLUSTER: "g4", RAFT_HTTP: "8080", RAFT_ETCD: "2379" };
      const { stderr } = await fixture.run(["up", "--local=1", ...flags], { env });
      expect(stderr).toMatch(/raft up --local 1 --cluster local --http off --etcd off\n/);
    },
  );

  it("keeps the --ui of the demo in that way out", async () => {
    const fixture = await createMachineWithData();
    const env = { RAFT_CLUSTER: "g4" };
    const { stderr } = await fixture.run(["up", "--local=1", "--ui"], { env });
    expect(stderr).toMatch(/raft up --local 1 --cluster local --ui\n/);
  });
});

describe("three machines that return in every assignment of their IDs", () => {
  const IDS = [1, 2, 3];
  const ASSIGNMENTS = ["132", "213", "231", "312", "321", "123"];
  const REMEDY = /has the data of node[^]*?raft (up --id .*)/;

  it.each(["separate homes", "a shared home"])("reach the old entries with %s", async (homes) => {
    const first = createFixture();
    const isShared = homes === "a shared home";
    const machines = IDS.map((id) =>
      id === 1 || isShared
        ? first
        : createFixture({ cluster: first.cluster, sameNetworkAs: first }),
    );
    const start = (ids: readonly number[]) => machines.map((machine, at) => machine.up(ids[at]!));
    let nodes = start(IDS);
    await Promise.all(nodes.map((node) => node.ready()));
    await first.mustRun(["send", "last week"]);

    for (const assignment of ASSIGNMENTS) {
      await Promise.all(nodes.map((node) => node.stop()));
      const ids = Array.from(assignment, Number);
      const started = start(ids);
      const isWrong = (at: number): boolean => !isShared && ids[at] !== at + 1;
      const remedies = await Promise.all(
        started.map(async (node, at) =>
          isWrong(at) ? REMEDY.exec(await waitForText(node, REMEDY))![1]! : null,
        ),
      );
      await Promise.all(started.filter((_, at) => isWrong(at)).map((node) => node.stop()));
      nodes = remedies.map((remedy, at) =>
        remedy === null ? started[at]! : machines[at]!.start(remedy.split(" ")),
      );
      await Promise.all(nodes.map((node) => node.ready()));
      expect(await first.mustRun(["log"]), assignment).toContain("last week");
      const output = [...started, ...nodes].flatMap(({ lines }) => lines).join("\n");
      expect(output, assignment).not.toMatch(/bootstrap\.completed|Otherwise, stop/);
    }
  });
});

describe("raft wipe", () => {
  it("does not choose between two members with the same ID and cluster name", async () => {
    const fixture = await createMachineWithData();
    const second = join(fixture.directory, "work", "second");
    await fixture.up(1, "--size", "1", "--cluster", "g4", "--data-dir", second).ready();
    await fixture.node(1).stop();
    const wipe = ["wipe", "1", "--cluster", "g4", "--yes"];
    await expectFailure(fixture, wipe, 2, /--data-dir \S+g4\/1\n.*--data-dir \S+second/);
    await fixture.mustRun([...wipe, "--data-dir", "second"]);
    await fixture.mustRun(wipe);
  });
});

describe("raft recover", () => {
  it("does not choose between two clusters that have the same name", async () => {
    const fixture = createFixture();
    for (const id of [1, 2]) {
      await fixture.up(id, "--voters", String(id), "--data-dir", fixture.dataDirOf(id)).ready();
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

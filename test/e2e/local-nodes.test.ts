/**
 * Tests the commands that act on the nodes of the local machine: with several clusters under one
 * account, with concurrent commands, and with nodes in the background.
 */
import { Database } from "bun:sqlite";
import { mkdirSync, readFileSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { lockHolder } from "../../src/storage/directory/lock.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  startCluster,
  type RunningProcess,
  type RunOptions,
  type ProcessFixture,
  createFixture,
  until,
} from "../support/e2e/cluster-fixture.ts";
import { boundSocket } from "../support/sockets.ts";

/** Starts a single-node cluster with the given name, and waits until it is ready. */
async function startSingleNode(
  fixture: ProcessFixture,
  name: string,
  ...flags: string[]
): Promise<RunningProcess> {
  const node = fixture.up(1, "--size", "1", "--cluster", name, ...flags);
  await node.ready();
  return node;
}

/**
 * Runs `raft up -d`, and returns the background process's ID and the command's stderr. The
 * background process is stopped when the current test ends.
 */
async function startInBackground(
  fixture: ProcessFixture,
  args: readonly string[],
  options: RunOptions = {},
) {
  const { stdout, stderr } = await fixture.run(["up", ...args, "-d"], options);
  const pid = Number(stdout);
  onTestFinished(() => void process.kill(pid, "SIGTERM"));
  return { pid, stderr };
}

describe("a client command on a machine with several clusters", () => {
  it("requires --cluster only if more than one of the clusters is running", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    for (const name of ["old-1", "old-2"]) await (await startSingleNode(fixture, name)).stop();
    await startSingleNode(fixture, "one");
    // A command that probes the lock of a data directory must not be mistaken for a running node.
    await Promise.all(
      Array.from({ length: 12 }, () => fixture.mustRun(["leader", "--wait", "--timeout", "20s"])),
    );
    await startSingleNode(fixture, "two");
    expect(await fixture.mustRun(["clusters"])).toMatch(/^one .*\n.*^two /ms);
    const address = expect.stringMatching(/^127\.0\.0\.1:\d+$/);
    const nodes = [{ id: 1, address, userHost: expect.stringMatching(/^ana@/) }];
    expect(JSON.parse(await fixture.mustRun(["clusters", "--json"]))).toEqual({
      clusters: ["one", "two"].map((cluster) =>
        expect.objectContaining({ cluster, auth: "none", nodes }),
      ),
    });
    await expectFailure(fixture, ["leader"], 2, /Choose one with --cluster one or --cluster two/);
  });

  it("prints an empty list and an error for raft clusters --json if no cluster is running", async () => {
    const { code, stdout, stderr } = await createFixture().run(["clusters", "--json"]);
    expect([code, stderr]).toEqual([3, ""]);
    expect(JSON.parse(stdout)).toEqual({
      error: "no cluster was discovered on this network",
      clusters: [],
    });
  });
});

describe("local node management (raft stop, wipe and status)", () => {
  it("kills a local cluster and an added member, which the earlier commands start again", async () => {
    const fixture = createFixture();
    await fixture.start(["up", "--local", "2"]).ready();
    fixture.up(3);
    await fixture.runUntil(["members", "add", "3"], 0);
    await fixture.runUntil(["status", "--check"], 0);
    const { stderr } = await fixture.run(["stop", "all", "--kill"]);
    expect(stderr).toMatch(/Start nodes 1, 2 and 3 again .*with the command that you used before/);
    fixture.start(["up", "--local", "2"]);
    fixture.restart(3);
    await fixture.runUntil(["status", "--check"], 0);
  });

  it("explains that a long election timeout delays the first election", async () => {
    const fixture = createFixture();
    fixture.start(["up", "--local", "2", "--election-timeout", "60s"]);
    await until("the explanation", async () =>
      /is electing a leader[^]*runs with --election-timeout 60s/.test(
        (await fixture.run(["status"])).stdout,
      ),
    );
  });

  it("stops and wipes all nodes of one cluster, without affecting another cluster", async () => {
    const fixture = createFixture();
    await startSingleNode(fixture, "other");
    const nodes = fixture.start(["up", "--local", "3"]);
    await nodes.ready();
    const advice =
      /^error: cannot wipe: nodes 1, 2 and 3 are running on this machine\n +Stop them first:\n +\S+ stop all --cluster \S+\n$/;
    await expectFailure(fixture, ["wipe", "all", "--yes"], 8, advice);
    const stopped = await fixture.run(["stop", "all"]);
    expect(stopped.stderr).toMatch(
      /^Stopped nodes 1, 2 and 3\.\nnote: the whole cluster is now stopped/,
    );
    // The lock must already be released, so that the node can be started again immediately.
    expect(lockHolder(fixture.dataDirOf(2))).toBe(null);
    expect((await nodes.exited).code).toBe(0);
    const wiped = await fixture.run(["wipe", "all", "--yes"]);
    expect(wiped.stderr.match(/^Wiped node \d of cluster /gm)).toHaveLength(3);
    await fixture.mustRun(["send", "x", "--cluster", "other"]);
  });

  it.each(["1", "leader"])(
    "needs no --cluster option if only one node is running (raft stop %s)",
    async (target) => {
      const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
      const node = await startSingleNode(fixture, fixture.cluster);
      await fixture.mustRun(["stop", target]);
      expect((await node.exited).code).toBe(0);
    },
  );

  it("stops a node even if it uses a different key or a custom data directory", async () => {
    const fixture = createFixture();
    const keylessNode = await startSingleNode(fixture, fixture.cluster);
    const keyFile = ["--key-file", join(fixture.directory, "raft.key")];
    await fixture.mustRun(["key", "new", ...keyFile]);
    const stop = async (...args: string[]) => (await fixture.run(["stop", ...args])).stderr;
    expect(await stop("1", ...keyFile)).toMatch(/^Stopped node 1\.\n/);
    expect((await keylessNode.exited).code).toBe(0);
    await startSingleNode(
      fixture,
      fixture.cluster,
      "--data-dir",
      join(fixture.directory, "far", "away"),
    );
    expect(await stop("all")).toMatch(/^Stopped node 1\.\n/);
    expect(await stop("all")).toMatch(/^No node of cluster \S+ is running on this machine\.\n$/);
  });

  it("reports that raft stop all could not stop a suspended node", async () => {
    const fixture = await startCluster(3);
    // Keep the suspended node from being the leader, because a leaderless cluster has no quorum to
    // lose.
    await fixture.runUntil(["transfer-leader", "1"], 0);
    await fixture.node(2).pause();
    const { code, stderr } = await fixture.run(["stop", "all"]);
    expect(code).toBe(4);
    expect(stderr).toMatch(
      /^Stopped nodes 1 and 3\.\nwarning: the cluster has lost its quorum\n[^]*\nerror: cannot stop node 2 gracefully because it is suspended[^]*kill -9 \d+/,
    );
    const secondStop = await fixture.run(["stop", "all", "--json"]);
    const error = expect.stringContaining("node 2 gracefully because it is suspended");
    expect(JSON.parse(secondStop.stdout)).toMatchObject({ ids: [], error });
    await fixture.mustRun(["stop", "2", "--kill"]);
  });

  it('shows a stopped node\'s last log write as its "last used" time', async () => {
    const fixture = await startCluster(1);
    await fixture.node(1).kill();
    // Simulate a node that last wrote to its log two days after it started.
    const last = new Date(Date.now() + 2 * 86_400_000);
    utimesSync(join(fixture.dataDirOf(1), "0000000001.log"), last, last);
    const day = `[Ll]ast used:? ${last.getDate()} ${last.toLocaleString("en", { month: "short" })} `;
    expect((await fixture.run(["wipe", "1"])).stderr).toMatch(new RegExp(day));
    await fixture.restart(1).waitForLine(new RegExp(`${day}\\d\\d:\\d\\d\\)`));
  });
});

describe("raft up -d (start in the background)", () => {
  it("fails if the node is already running, and leaves the log file of that node unchanged", async () => {
    const fixture = createFixture();
    const upFlags = ["--id", "1", "--size", "1"];
    // Suggested commands must use the path by which the program was called, quoted exactly once.
    const wrapper = ["bash", "-c", 'exec -a "/my lab/raft" "$0" "$@"'];
    const { pid } = await startInBackground(fixture, upFlags, { wrapper });
    await fixture.mustRun(["leader", "--wait", "--timeout", "10s"]);
    const log = () => readFileSync(`${fixture.dataDirOf(1)}.log`, "utf8");
    const before = log();
    expect(before).toContain(' "/my lab/raft" stop 1');
    expect(before).toMatch(/To stop this node:\n.* stop 1\b/);
    await expectFailure(
      fixture,
      ["up", ...upFlags, "-d"],
      8,
      `already running on this machine (PID ${pid}`,
    );
    // A background node has no terminal, so SIGHUP must not stop it.
    process.kill(pid, "SIGHUP");
    await fixture.mustRun(["send", "after"]);
    expect(log()).toBe(before);
  });

  it("returns as soon as the node is ready or is waiting for other nodes", async () => {
    const fixture = createFixture();
    const waiting = await startInBackground(fixture, ["--id", "2"]);
    expect(waiting.stderr).toMatch(/[Ww]aiting for nodes 1 and 3 to start/);
    const routine = waiting.stderr.split("\n").filter((line) => line.includes(" INFO "));
    expect(routine.length).toBeLessThanOrEqual(6);
    expect(waiting.stderr).toMatch(/background.*\n.*No cluster key.*\n.*Log file/);
    const named = ["--cluster", `${fixture.cluster}-3`];
    expect((await startInBackground(fixture, ["--local", "3", ...named])).stderr).toMatch(
      /\bready:/,
    );
    await fixture.mustRun(["leader", ...named]);
  });

  it("reports the exit code and the log file if the node fails during startup", async () => {
    const fixture = createFixture();
    const occupiedSocket = await boundSocket();
    onTestFinished(() => void occupiedSocket.close());
    const directory = join(fixture.directory, "data");
    mkdirSync(directory);
    // Hold a read lock on the lock file, so that the node waits for the lock and then fails.
    const lockReader = new Database(join(directory, "lock"), { create: true });
    onTestFinished(() => lockReader.close());
    lockReader.run("BEGIN");
    lockReader.query("SELECT * FROM sqlite_master").all();
    const exitMessage =
      /\nerror: the background process exited with code 8 during startup\n {2}Log file: /;
    for (const flags of [
      ["--port", String(occupiedSocket.address().port)],
      ["--data-dir", directory],
    ])
      await expectFailure(fixture, ["up", "--id", "2", "-d", ...flags], 8, exitMessage);
  });
});

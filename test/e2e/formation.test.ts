/** Nodes find each other and found a cluster: by addresses alone, in an empty directory with an
 *  empty environment, and in one terminal; later others join and go. */
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { sleep, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput, normalizeLines } from "../support/e2e/normalize-output.ts";

describe("a cluster on one machine", () => {
  it("is found by --peers where no multicast is heard", async () => {
    const made = createFixture();
    const ports = await freePorts(4);
    // Every process has a multicast port of its own, so that none hears another.
    const deaf = async () => ({ env: { RAFT_MULTICAST_PORT: String((await freePorts(1))[0]) } });
    for (const [at, port] of ports.entries()) {
      const others = ports.flatMap((other, i) => (i === at ? [] : [`${i + 1}=127.0.0.1:${other}`]));
      const flags = ["--size", "4", "--port", String(port), "--peers", others.join()];
      made.start(["up", "--id", String(at + 1), ...flags], await deaf());
    }
    await made.ready();
    const peers = ["--peers", `127.0.0.1:${ports[1]}`];
    await made.mustRun(["send", ...peers, "hello"], await deaf());
    expect(await made.mustRun(["log", "--raw", ...peers], await deaf())).toBe("hello\n");
    await made.mustRun(["status", "--check", ...peers], await deaf());
  });

  it("is founded from an empty directory with an empty environment", async () => {
    const made = createFixture();
    const directory = join(made.directory, "empty");
    mkdirSync(directory);
    const name = ["--cluster", made.cluster];
    const bare = { cwd: directory, wrapper: ["env", "-i"] };
    for (const id of ["1", "2", "3"])
      made.start(["up", "--id", id, ...name, "--data-dir", `data-${id}`], bare);
    await made.ready();
    await made.mustRun(["send", ...name, "hello"], bare);
    expect(await made.mustRun(["log", "--raw", ...name], bare)).toBe("hello\n");
    expect(readdirSync(directory).toSorted()).toEqual(["data-1", "data-2", "data-3"]);
  });
});

describe("raft up --local", () => {
  it("is what a client advises that finds its nodes stopped, also one that was told no name", async () => {
    const made = createFixture({ env: { RAFT_CLUSTER: "" } });
    const early = made.start(["leader", "--wait"]);
    const up = made.start(["up", "--local", "3"]);
    await up.waitForLine(
      /\[leader\.(elected|following)\] node \d \| node \d is the leader in term \d/,
    );
    await up.ready();
    await early.waitForLine(/^\d {2}term \d/);
    await up.stop("SIGINT");
    await expectFailure(
      made,
      ["status"],
      3,
      /Node 3 of cluster "local" .* is not running[^]*To start these nodes:\n +\S+ up --local 3\b/,
    );
  });

  it("ends its nodes when its own process is killed, and starts those that are missing", async () => {
    const made = createFixture();
    const up = made.start(["up", "--local", "4"]);
    await up.ready();
    await made.mustRun(["send", "before"]);
    await up.kill();
    await made.runUntil(["status", "--timeout", "500ms"], 3);
    await made.start(["up", "--local", "4"]).ready();
    await made.mustRun(["send", "after"]);
    expect(await made.mustRun(["log", "--raw"])).toBe("before\nafter\n");
    const third = await made.run(["up", "--local", "4"]);
    expect(third).toMatchObject({ code: 0, timedOut: false });
    expect(third.stderr).toMatch(/nodes 1, 2, 3 and 4 .* are already running on this machine/);
  });
});

describe("the members", () => {
  it("are joined by a node that was let in, and left by one that was removed; each is told", async () => {
    const made = createFixture();
    const stranger = made.up(17);
    for (const id of [1, 2, 3])
      made.start(["up", "--id", String(id)], id === 3 ? { env: { USER: "bob" } } : {});
    await made.ready([1, 2, 3]);
    expect(normalizeLines(made.node(1).lines, made)).toContain(
      `bootstrapped cluster "raft" (CLUSTERID) with nodes that were started by different users: node 1 (ana@HOST), node 2 (ana@HOST) and node 3 (bob@HOST)`,
    );
    await stranger.waitForLine(/If it should not join/);
    expect(normalizeLines(stranger.lines, made).join("\n")).toContain(
      [
        'node 17 is not a member of cluster "raft" (member IDs: 1, 2, 3)',
        "It is running and waiting to be added. To add it, run this on the machine of any member:",
        "./raft members add 17",
        "If it should not join, stop it with Ctrl-C.",
      ].join("\n"),
    );
    expect(normalizeOutput(await made.mustRun(["status"]), made)).toMatch(
      /\nNode 17 is not a member of cluster "raft" .*\n.*\n \.\/raft members add 17\n.*\n \.\/raft stop 17$/,
    );
    // Nobody is let in who does not answer.
    const client = await made.client();
    await stranger.pause();
    // What has just spoken is taken for alive.
    await sleep(1_000);
    await expectFailure(
      made,
      ["members", "add", "17"],
      4,
      /node 17 is not connected to the leader; start the node first/,
    );
    stranger.resume();
    // It becomes a voter whatever becomes of the terminal that asked.
    const asking = made.start(["members", "add", "17"]);
    await until("it is let in", async () => {
      const { nodes: rows } = await client.status();
      return rows.some(({ id, member }) => id === 17 && member !== "none");
    });
    await asking.kill();
    await stranger.waitForLine(/this node is now a voter/);
    expect(await made.mustRun(["members", "add", "17"])).toMatch(/^ *17 +follower/m);
    expect(await client.status()).toMatchObject({ voters: 4, failureTolerance: 1 });
    for (const id of [1, 2, 3])
      expect(made.node(id).lines.join("\n")).not.toMatch(/node 17 has not responded/);
    const before = stranger.lines.length;
    const removal = normalizeOutput(await made.mustRun(["members", "remove", "17"]), made);
    expect(removal).toMatch(/Node 17 was removed .* still running\.\s+To stop it:\s+\S+ stop 17/);
    expect(removal).not.toContain("members add");
    await stranger.waitForLine(/node 17 is not a member of cluster/, 20_000, before);
    expect(normalizeOutput(await made.mustRun(["status"]), made)).toMatch(
      /17 +non-member [^]*Node 17 is not a member [^]*\.\/raft stop 17/,
    );
  });
});

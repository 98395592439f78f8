/**
 * Tests bootstrapping a cluster without multicast, without environment variables and with
 * `raft up --local`, and then adding and removing a member.
 */
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { sleep, until, createFixture, waitForText } from "../support/e2e/cluster-fixture.ts";
import { normalizeOutput, normalizeLines } from "../support/e2e/normalize-output.ts";

describe("cluster bootstrap", () => {
  it("succeeds with --peers if multicast does not work", async () => {
    const fixture = createFixture();
    const ports = await freePorts(4);
    // Give every process a different multicast port, so that multicast discovery finds nothing.
    const isolatedOptions = async () => ({
      env: { RAFT_MULTICAST_PORT: String((await freePorts(1))[0]) },
    });
    for (const [position, port] of ports.entries()) {
      const others = ports.flatMap((other, i) =>
        i === position ? [] : [`${i + 1}=127.0.0.1:${other}`],
      );
      const flags = ["--size", "4", "--port", String(port), "--peers", others.join()];
      fixture.start(["up", "--id", String(position + 1), ...flags], await isolatedOptions());
    }
    await fixture.ready();
    const peers = ["--peers", `127.0.0.1:${ports[1]}`];
    await fixture.mustRun(["send", ...peers, "hello"], await isolatedOptions());
    expect(await fixture.mustRun(["log", "--raw", ...peers], await isolatedOptions())).toBe(
      "hello\n",
    );
    await fixture.mustRun(["status", "--check", ...peers], await isolatedOptions());
  });

  it("succeeds in an empty directory with no environment variables", async () => {
    const fixture = createFixture();
    const directory = join(fixture.directory, "empty");
    mkdirSync(directory);
    const name = ["--cluster", fixture.cluster];
    const bare = { cwd: directory, wrapper: ["env", "-i"] };
    for (const id of ["1", "2", "3"])
      fixture.start(["up", "--id", id, ...name, "--data-dir", `data-${id}`], bare);
    await fixture.ready();
    await fixture.mustRun(["send", ...name, "hello"], bare);
    expect(await fixture.mustRun(["log", "--raw", ...name], bare)).toBe("hello\n");
    expect(readdirSync(directory).toSorted()).toEqual(["data-1", "data-2", "data-3"]);
  });
});

describe("raft leader --wait", () => {
  it("reports its whole timeout, and not that of its last attempt", async () => {
    const args = ["leader", "--wait", "--timeout", "5s"];
    await expectFailure(createFixture(), args, 3, /no node responded within ([5-9]|\d\d)\.\d s/);
  });
});

describe("raft up --local (several nodes on one machine)", () => {
  it("starts a cluster that clients can find without the --cluster option", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const early = fixture.start(["leader", "--wait"]);
    const up = fixture.start(["up", "--local", "3"]);
    await up.waitForLine(
      /\[leader\.(elected|following)\] node \d \| node \d is the leader in term \d/,
    );
    await up.ready();
    await early.waitForLine(/^\d {2}term \d/);
    await up.stop("SIGINT");
    await expectFailure(
      fixture,
      ["status"],
      3,
      /Nodes 1, 2 and 3 are on this machine, but not running[^]*Start them again/,
    );
  });

  it("stops all of its nodes when the command itself is killed", async () => {
    const fixture = createFixture();
    const up = fixture.start(["up", "--local", "4"]);
    await up.ready();
    await fixture.mustRun(["send", "before"]);
    await up.kill();
    await fixture.runUntil(["status", "--timeout", "500ms"], 3);
    await fixture.start(["up", "--local", "4"]).ready();
    await fixture.mustRun(["send", "after"]);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("before\nafter\n");
    const third = await fixture.run(["up", "--local", "4"]);
    expect(third).toMatchObject({ code: 0, timedOut: false });
    expect(third.stderr).toMatch(/nodes 1, 2, 3 and 4 .* are already running on this machine/);
  });
});

describe.skipIf(process.platform === "win32")("a node whose user is unknown", () => {
  it("causes no warning about different users", async () => {
    const fixture = createFixture();
    for (const [at, USER] of ["ana", "unknown"].entries())
      fixture.start(["up", "--id", String(at + 1), "--size", "2"], { env: { USER } });
    await fixture.ready();
    for (const { lines } of fixture.nodes)
      expect(lines.join("\n")).not.toContain("different users");
  });
});

describe("raft members add and remove", () => {
  it("adds a running node to the cluster as a voter, and removes it again", async () => {
    const fixture = createFixture();
    const newNode = fixture.up(17);
    for (const id of [1, 2, 3])
      fixture.start(["up", "--id", String(id)], id === 3 ? { env: { USER: "bob" } } : {});
    await fixture.ready([1, 2, 3]);
    expect(normalizeLines(fixture.node(1).lines, fixture)).toContain(
      `bootstrapped cluster "raft" (CLUSTERID) with nodes that were started by different users: node 1 (ana@HOST), node 2 (ana@HOST) and node 3 (bob@HOST)`,
    );
    await waitForText(newNode, /is not a member[^]*members add 17/);
    expect(normalizeLines(newNode.lines, fixture).join("\n")).toContain(
      [
        'node 17 is not a member of cluster "raft" (member IDs: 1, 2, 3)',
        "It is running and waiting to be added. To add it, run this on the machine of node 1, 2 or 3:",
        "./raft members add 17",
      ].join("\n"),
    );
    expect(normalizeOutput(await fixture.mustRun(["status"]), fixture)).toMatch(
      /\nNode 17 is not a member of cluster "raft" .*\n.*\n \.\/raft members add 17$/,
    );
    // The leader must refuse to add a node that does not respond.
    const client = await fixture.client();
    await newNode.pause();
    // Wait, because the leader considers a node reachable for a short time after its last contact.
    await sleep(1_000);
    await expectFailure(
      fixture,
      ["members", "add", "17"],
      4,
      /node 17 is not connected to the leader; start the node first/,
    );
    newNode.resume();
    // The node must become a voter even if the command that added it is killed.
    const addCommand = fixture.start(["members", "add", "17"]);
    await until("node 17 is a member", async () => {
      const { nodes } = await client.status();
      return nodes.some(({ id, member }) => id === 17 && member !== "none");
    });
    await addCommand.kill();
    await newNode.waitForLine(/this node is now a voter/);
    expect(await fixture.mustRun(["members", "add", "17"])).toMatch(/^ *17 +follower/m);
    expect(await client.status()).toMatchObject({ voters: 4, failureTolerance: 1 });
    for (const id of [1, 2, 3])
      expect(fixture.node(id).lines.join("\n")).not.toMatch(/node 17 has not responded/);
    const before = newNode.lines.length;
    const removal = normalizeOutput(await fixture.mustRun(["members", "remove", "17"]), fixture);
    expect(removal).toMatch(/Node 17 was removed .* still running\.\s+To stop it:\s+\S+ stop 17/);
    expect(removal).not.toContain("members add");
    await newNode.waitForLine(/node 17 was removed from cluster/, 20_000, before);
    expect(normalizeOutput(await fixture.mustRun(["status"]), fixture)).toMatch(
      /17 +non-member [^]*Node 17 was removed [^]*\.\/raft stop 17/,
    );
  });
});

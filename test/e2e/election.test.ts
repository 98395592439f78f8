/** Tests which node leads, and is named as the leader, after nodes are stopped or suspended. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, sleep } from "../support/e2e/cluster-fixture.ts";

/** An election timeout so long that a busy machine alone does not cause an election. */
const ELECTION_FLAGS = ["--election-timeout", "1s"];
/**
 * How long the follower is suspended. This exceeds the longest election timeout, which is 1.6 s.
 */
const SUSPENDED_MS = 2_000;

describe("a three-node cluster", () => {
  it("neither names nor tries to stop a leader that has just been killed", async () => {
    const fixture = await startCluster(3, "--election-timeout", "3s");
    const [dead] = await fixture.roles();
    await fixture.node(dead).kill();
    const [plain, waiting] = await Promise.all([
      fixture.run(["leader"]),
      fixture.run(["leader", "--wait"]),
    ]);
    expect(plain.stdout).not.toMatch(new RegExp(`^${dead} `));
    expect(waiting.stdout).toMatch(new RegExp(`^[^${dead}]  term`));

    await fixture.up(dead, "--election-timeout", "3s").ready();
    const second = Number(waiting.stdout[0]);
    await fixture.node(second).kill();
    const { stderr } = await fixture.run(["stop", "leader", "--kill", "--timeout", "30s"]);
    expect(stderr).toMatch(new RegExp(`Killed node [^${second}] `));
  });

  it("keeps its leader when one follower at a time is stopped or killed", async () => {
    const fixture = await startCluster(3, ...ELECTION_FLAGS);
    const before = await fixture.leader();
    const [, first = 0, second = 0] = await fixture.roles();
    await expectFailure(
      fixture,
      ["stop"],
      2,
      /nodes 1, 2 and 3 of cluster \S+ are running on this machine\n +Choose which/,
    );
    expect((await fixture.run(["stop", String(first)])).stderr).toBe(`Stopped node ${first}.\n`);
    expect((await fixture.node(first).exited).code).toBe(0);
    await fixture.restart(first).ready();
    const crashed = await fixture.run(["stop", String(second), "--kill"]);
    expect(crashed).toMatchObject({ code: 0, stderr: `Killed node ${second}.\n` });
    expect((await fixture.node(second).exited).code).toBe(0);
    expect(await fixture.leader()).toEqual(before);
  });

  it("starts no pre-vote when a follower wakes up from a long process pause", async () => {
    const fixture = await startCluster(3, "--verbose", ...ELECTION_FLAGS);
    const before = await fixture.leader();
    const [, id = 0] = await fixture.roles();
    const follower = fixture.node(id);
    for (let round = 0; round < 3; round++) {
      await follower.pause();
      await sleep(SUSPENDED_MS);
      const from = follower.lines.length;
      follower.resume();
      await fixture.mustRun(["send", `entry ${round}`]);
      await follower.waitForLine(/-> \d {2}AppendEntries {2}/, undefined, from);
      expect(follower.lines.slice(from).join("\n")).not.toContain("starts a PreVote");
    }
    expect(await fixture.leader()).toEqual(before);
  });
});

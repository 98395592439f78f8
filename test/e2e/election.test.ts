/** Tests that the leader does not change when followers are stopped, killed or suspended. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, sleep } from "../support/e2e/cluster-fixture.ts";

/** An election timeout so long that a busy machine alone does not cause an election. */
const ELECTION_FLAGS = ["--election-timeout", "1s"];
/**
 * How long the follower is suspended. This exceeds the longest election timeout, which is 1.6 s.
 */
const SUSPENDED_MS = 2_000;

describe("leader stability", () => {
  it("keeps the leader when followers are stopped with raft stop or raft down --kill", async () => {
    const made = await startCluster(3, ...ELECTION_FLAGS);
    const before = await made.leader();
    const [, first = 0, second = 0] = await made.roles();
    await expectFailure(
      made,
      ["stop"],
      2,
      /nodes 1, 2 and 3 of cluster \S+ are running on this machine\n +Choose which/,
    );
    expect((await made.run(["stop", String(first)])).stderr).toBe(`Stopped node ${first}.\n`);
    expect((await made.node(first).exited).code).toBe(0);
    await made.restart(first).ready();
    const crashed = await made.run(["down", String(second), "--kill"]);
    expect(crashed).toMatchObject({ code: 0, stderr: `Killed node ${second}.\n` });
    expect((await made.node(second).exited).code).toBe(0);
    expect(await made.leader()).toEqual(before);
  });

  it("starts no pre-vote when a follower resumes after a suspension longer than its timeout", async () => {
    const made = await startCluster(3, "--verbose", ...ELECTION_FLAGS);
    const before = await made.leader();
    const [, id = 0] = await made.roles();
    const follower = made.node(id);
    for (let again = 0; again < 3; again++) {
      await follower.pause();
      await sleep(SUSPENDED_MS);
      const from = follower.lines.length;
      follower.resume();
      await made.mustRun(["send", `entry ${again}`]);
      await follower.waitForLine(/-> \d {2}AppendEntries {2}/, undefined, from);
      expect(follower.lines.slice(from).join("\n")).not.toContain("starts a PreVote");
    }
    expect(await made.leader()).toEqual(before);
  });
});

/** `raft members` lists the members and confirms each change. */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

describe("raft members", () => {
  it("lists the members, and prints a confirmation after add, promote and remove", async () => {
    const fixture = await startCluster(1);
    const list = async (...args: string[]): Promise<Record<string, unknown>[]> =>
      JSON.parse(await fixture.mustRun(["members", ...args, "--json"])).members;
    expect(await list("list")).toMatchObject([{ id: 1, member: "voter", role: "leader" }]);
    expect(await list()).toEqual(await list("list"));
    for (const args of [["members", "list"], ["members"]])
      expect(await fixture.mustRun(args)).toMatch(/^ID +ROLE .*\n +1 +leader /);
    await expectFailure(fixture, ["members", "list", "1"], 2, "does not take a node ID");

    fixture.start(["up", "--id", "2", "--join-only"]);
    await until("node 2 is discovered", async () => (await list("list")).length === 2);
    expect((await list("list"))[1]).toMatchObject({ id: 2, member: "none", role: "non-member" });
    const change = async (...args: string[]): Promise<string> =>
      (await fixture.run(["members", ...args, "--timeout", "30s"])).stderr;
    expect(await change("add", "2", "--learner")).toBe("Added node 2 as a learner.\n");
    expect((await list("list"))[1]).toMatchObject({ id: 2, member: "learner" });
    expect(await change("promote", "2")).toBe("Promoted node 2 to a voter.\n");
    for (const action of ["add", "promote"])
      expect(await change(action, "2")).toBe("Node 2 is already a voter. Nothing was changed.\n");
    expect(await change("remove", "2")).toBe("Removed node 2 from the cluster.\n");
  });

  it("refuses to remove a follower just after the other one has stopped", async () => {
    // With the long election timeout, the last reply of the stopped node stays recent.
    const fixture = await startCluster(3, "--election-timeout", "3s");
    const { id: leader } = await fixture.leader();
    const [stopped, other] = [1, 2, 3].filter((id) => id !== leader);
    await fixture.runUntil(["status", "--check"], 0);
    await fixture.node(stopped!).stop();
    await expectFailure(fixture, ["members", "remove", `${other}`, "--timeout", "2s"], 4, /unsafe/);
    await fixture.mustRun(["send", "still writable"]);
  });

  it("removes a leader that has just been killed", async () => {
    // The long election timeout makes the followers still name the dead leader.
    const fixture = await startCluster(3, "--election-timeout", "2s");
    const [leader] = await fixture.roles();
    await fixture.node(leader).kill();
    const { stderr } = await fixture.run(["members", "remove", `${leader}`, "--timeout", "20s"]);
    expect(stderr).toBe(`Removed node ${leader} from the cluster.\n`);
  });
});

describe("raft transfer-leader", () => {
  it("does not take a leader that has just been killed for the leader", async () => {
    const fixture = await startCluster(3, "--election-timeout", "2s");
    const [leader] = await fixture.roles();
    await fixture.node(leader).kill();
    const result = await fixture.run(["transfer-leader", `${leader}`, "--timeout", "5s"]);
    expect(result.stderr).not.toContain("already the leader");
    expect(result.code).not.toBe(0);
  });
});

/** Tests the option --stale of `raft kv`. */

import { describe, expect, it } from "vitest";
import { createFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

const PATIENT = { env: { RAFT_TIMEOUT: "20s" } };

describe("raft kv --stale", () => {
  it("reads from the last of three nodes, unless that has restarted", async () => {
    const fixture = await startCluster(3);
    const run = (line: string) => fixture.run(["kv", ...line.split(" ")], PATIENT);
    await run("put app/host one");
    const { id } = await fixture.leader();
    const others = [1, 2, 3].filter((other) => other !== id);
    // A current read through the leader waits until its service has applied the write.
    const current = await run("get app/host --stale --json");
    expect(current.stdout + current.stderr).not.toMatch(/stale|note/);
    for (const other of others) await fixture.node(other).kill();

    await until(
      "the error of a normal read names the option",
      async () => /use\s+--stale/.test((await run("get app/host --timeout 2s")).stderr),
      60_000,
    );
    const watch = fixture.start("kv watch --prefix app/ --list --stale".split(" "), PATIENT);
    const jsonWatch = run("watch --prefix app/ --list --stale --json --count 1");
    const note = expect.stringMatching(/^note: the result may be out of date/);
    const noted = { code: 0, stderr: note };
    expect(await run("get app/host --stale")).toMatchObject({ ...noted, stdout: "one\n" });
    expect(await run("list app/ --stale")).toMatchObject({ ...noted, stdout: "app/host\tone\n" });
    expect(await run("get app/none --stale")).toMatchObject({ code: 9, stderr: note });
    const reads = ["get app/host", "get app/none", "list app/", "list none/"];
    for (const { stdout } of await Promise.all(reads.map((read) => run(`${read} --stale --json`))))
      expect(JSON.parse(stdout)).toMatchObject({ stale: true });
    expect(await jsonWatch).toMatchObject({
      ...noted,
      stdout: expect.not.stringContaining("stale"),
    });
    await watch.waitForLine(/^app\/host\tone$/);
    const { code, stderr } = await run("export app/ --timeout 2s");
    expect({ code, stderr }).toEqual({
      code: 4,
      stderr: expect.not.stringMatching(/--stale|stale:/),
    });

    await fixture.node(id).kill();
    fixture.restart(id);
    await until(
      "the restarted node refuses",
      async () => {
        const result = await run("list app/ --stale --timeout 3s");
        expect(result.code).not.toBe(0);
        return /has\s+restarted/.test(result.stderr);
      },
      60_000,
    );

    for (const other of others) fixture.restart(other);
    await run("put app/host three");
    await watch.waitForLine(/^app\/host\tthree$/);
  });

  it.each([
    ["watch app/host --stale", "--stale needs --list"],
    ["get app/host --stale --offline backup", "--stale cannot be used with --offline"],
    ["export app/ --stale", "--stale can be used only with"],
  ])("refuses kv %s", async (line, problem) => {
    const result = await createFixture().run(["kv", ...line.split(" ")]);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining(problem) });
  });
});

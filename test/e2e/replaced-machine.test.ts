/** Tests what an operator sees on a machine that comes back after its node was replaced. */

import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { bootstrapLan, createLan, noLanReason } from "../support/e2e/lan-fixture.ts";

describe.skipIf(noLanReason !== null)("a machine whose node was replaced", () => {
  it("is told to wipe its data, and cannot stop the replacement until then", async () => {
    const machines = createLan(4);
    const [first, old, spare] = [machines[0]!, machines[2]!, machines[3]!];
    for (const machine of machines) machine.env["RAFT_TIMEOUT"] = "20s";
    await bootstrapLan(machines.slice(0, 3));
    await old.node(3).kill();
    await spare.up(3).waitForLine(/members replace 3/);
    await first.mustRun(["members", "replace", "3"]);
    await first.runUntil(["status", "--check"], 0);

    const { code, stderr } = await old.run(["up", "--id", "3"]);
    expect(stderr).toMatch(/node 3 of cluster "\S+" was replaced, and now runs on /);
    expect(code).toBe(8);
    const refusal = /^error: node 3 of this machine is not running, .* has another node 3\n/;
    await expectFailure(old, ["stop", "3"], 8, refusal);
    await old.mustRun([.../raft (wipe [^']*)'/.exec(stderr)![1]!.split(" "), "--yes"]);
    await old.mustRun(["verify", "old-node-3"]);
    await first.runUntil(["status", "--check"], 0);

    const stop = await first.run(["stop", "3"]);
    expect(stop.stderr).toMatch(/^Stopped node 3 on \S+ \([\d.]+\)\.\n/);
  });
});

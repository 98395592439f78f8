/** Tests a recovery and a restore while a cluster with the same name but another key is running. */

import { rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

/** Creates a cluster key, and makes all commands and nodes of `machines` use it. */
async function shareNewKey(machines: readonly LanHost[], name = "shared.key"): Promise<void> {
  const path = join(machines[0]!.directory, name);
  await machines[0]!.mustRun(["key", "new", "--key-file", path]);
  for (const machine of machines) machine.env["RAFT_KEY_FILE"] = path;
}

describe.skipIf(noLanReason !== null)("a cluster beside a neighbor with the same name", () => {
  it("returns to five voters after losing disks 1 to 3 while nodes 4 and 5 were off", async () => {
    const lan = createLan(6);
    const [machines, lost] = [lan.slice(0, 5), lan.slice(0, 3)];
    const [survivor, fifth, neighbor] = lan.slice(3) as [LanHost, LanHost, LanHost];
    await Promise.all([shareNewKey(machines), shareNewKey([neighbor])]);
    await Promise.all([bootstrapLan(lost), neighbor.bootstrap(1)]);
    for (const machine of machines) machine.env["RAFT_JOIN_ONLY"] = "1";
    for (const machine of [survivor, fifth]) machine.up(machine.id);
    await lost[0]!.mustRun(["members", "add", "4", "5", "--timeout", "30s"]);
    await survivor.mustRun(["send", "precious"]);
    await survivor.runUntil(["log", "--stale", "--node", "4"], /precious/);

    await Promise.all(machines.map((machine) => machine.node(machine.id).kill()));
    for (const machine of lost) rmSync(machine.dataDirOf(machine.id), { recursive: true });
    for (const node of lost.map((machine) => machine.up(machine.id))) {
      const [outcome] = await node.waitForLine(/--join-only keeps it|bootstrap\.completed/);
      expect(outcome).toBe("--join-only keeps it");
    }
    await lost[0]!.runUntil(["status"], /nodes 1, 2 and 3 have no data, and --join-only/i);

    survivor.up(4);
    await lost[0]!.node(1).waitForLine(/node 4 has data from an earlier run/);
    await survivor.mustRun(["recover", "--yes"]);
    await survivor.up(4).ready();
    await fifth.mustRun(["wipe", "5", "--yes"]);
    await survivor.mustRun(["members", "add", "1", "--timeout", "30s"]);
    const tooEarly = await survivor.run(["members", "add", "1", "5", "--timeout", "3s"]);
    expect(tooEarly.stderr).toContain("The cluster now includes node 1.");
    fifth.up(5);
    await survivor.mustRun(["members", "add", "1", "2", "3", "5", "--timeout", "30s"]);
    await survivor.runUntil(["status", "--check"], 0);
    expect(JSON.parse(await survivor.mustRun(["status", "--json"]))).toMatchObject({ voters: 5 });
    expect(await fifth.mustRun(["log", "--raw", "--node", "1"])).toBe("precious\n");
    expect(await neighbor.mustRun(["log", "--raw"])).toBe("");
  });

  it.each([
    { hasKey: true, neighborHasKey: true },
    { hasKey: true, neighborHasKey: false },
    { hasKey: false, neighborHasKey: true },
  ])("can be recovered and restored (%j)", async ({ hasKey, neighborHasKey }) => {
    const [mine, partner, neighbor] = createLan(3) as [LanHost, LanHost, LanHost];
    if (hasKey) await shareNewKey([mine, partner]);
    if (neighborHasKey) await shareNewKey([neighbor]);
    await Promise.all([bootstrapLan([mine, partner]), neighbor.bootstrap(1)]);
    const backup = join(mine.directory, "backup");
    await mine.mustRun(["backup", backup]);
    await Promise.all([mine.node(1).kill(), partner.node(2).kill()]);

    await expectFailure(mine, ["status"], 3, "is on this machine, but not running");
    const warned = { code: 0, stderr: expect.stringContaining("ignoring the running cluster") };
    expect(await mine.run(["recover", "--yes"])).toMatchObject(warned);
    expect(await partner.run(["restore", backup, "--id", "2", "--save-old", "old"])).toMatchObject(
      warned,
    );
  });

  it("does not take its own members for neighbors if the key is wrong or missing", async () => {
    const lan = createLan(4);
    const [members, mine, spare] = [lan.slice(0, 3), lan[0]!, lan[3]!];
    await shareNewKey(members);
    await bootstrapLan(members);
    const backup = join(mine.directory, "backup");
    await mine.mustRun(["backup", backup]);
    await mine.node(1).stop();
    await lan[1]!.mustRun(["send", "still running"]);
    await shareNewKey([mine], "wrong.key");

    await expectFailure(mine, ["status"], 3, "uses a different cluster key");
    await expectFailure(mine, ["recover", "--yes"], 8, /has a leader[^]*the key file/);
    const restore = ["restore", backup, "--id", "4"];
    for (const machine of [mine, spare])
      await expectFailure(machine, restore, 8, /already running[^]*the key file/);
    await shareNewKey([spare], "outdated.key");
    await expectFailure(spare, restore, 8, /already running[^]*the key file/);
  });

  it("tells a restored or recovered cluster from neighbors that have the same log", async () => {
    const lan = createLan(4);
    const [origin, mine, sibling, spare] = lan as [LanHost, LanHost, LanHost, LanHost];
    await Promise.all(lan.map((machine) => shareNewKey([machine])));
    const backUp = async (machine: LanHost, name: string) => {
      const backup = join(machine.directory, name);
      await machine.mustRun(["backup", backup]);
      return ["restore", backup, "--id", "1"];
    };
    await origin.bootstrap(1);
    await origin.mustRun(["send", "trimmed", "retained"]);
    await origin.mustRun(["trim", "--before", "3", "--yes"]);
    const restoreOrigin = await backUp(origin, "backup");
    await origin.node(1).stop();
    for (const machine of [sibling, mine]) {
      await machine.mustRun(restoreOrigin);
      await machine.up(1).ready();
    }
    await expectFailure(spare, await backUp(mine, "restored"), 8, "already running");

    await mine.node(1).stop();
    await mine.mustRun(["recover", "--yes"]);
    await mine.up(1).ready();
    const restoreMine = await backUp(mine, "recovered");
    await expectFailure(spare, restoreMine, 8, "already running");

    await mine.node(1).stop();
    await origin.up(1).ready();
    const { code, stderr } = await spare.run(restoreMine);
    expect(code, stderr).toBe(0);
    expect(stderr.match(/ignoring the running cluster/g)).toHaveLength(2);
  });
});

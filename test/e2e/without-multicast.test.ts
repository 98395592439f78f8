/** Tests that one reachable node is enough on a LAN that delivers no multicast or broadcast. */

import { describe, expect, it, type TestContext } from "vitest";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

function createLanWithoutMulticast(count: number, { onTestFinished }: TestContext): LanHost[] {
  const machines = createLan(count, onTestFinished);
  for (const machine of machines) {
    machine.dropMulticastAndBroadcast();
    machine.env["RAFT_TIMEOUT"] = "20s";
  }
  return machines;
}

describe.skipIf(noLanReason !== null).concurrent("nodes on a LAN without multicast", () => {
  it.for([3, 5])(
    "survive the loss of any node if all %i name the first one",
    async (count, context) => {
      const machines = createLanWithoutMulticast(count, context);
      await bootstrapLan(machines, "--peers", machines[0]!.address);
      for (const [at, lost] of machines.entries()) {
        const next = machines[(at + 1) % count]!;
        await next.runUntil(["status", "--check"], 0);
        await lost.node(lost.id).kill();
        await next.mustRun(["send", `without node ${lost.id}`]);
        lost.up(lost.id, "--peers", machines[0]!.address);
      }
    },
  );

  it("survive the loss of the only follower that a replacement has named", async (context) => {
    const machines = createLanWithoutMulticast(4, context);
    const { leader, others } = await bootstrapLan(
      machines.slice(0, 3),
      "--peers",
      machines[0]!.address,
    );
    const [named, broken, spare] = [others[0], others[1]!, machines[3]!];
    await broken.node(broken.id).kill();
    await spare.up(broken.id, "--peers", named.address).waitForLine(/members replace/);
    await named.mustRun(["members", "replace", String(broken.id)]);
    await spare.runUntil(["status", "--check"], 0);
    await named.node(named.id).kill();
    await spare.mustRun(["send", "from the new machine"]);
    expect(await leader.mustRun(["log", "--raw"])).toBe("from the new machine\n");
  });

  it("form a cluster that can fail over if the user follows the advice of a waiting node", async (context) => {
    const [first, ...others] = createLanWithoutMulticast(3, context) as [LanHost, ...LanHost[]];
    const waiting = first.up(1);
    await waiting.waitForLine(/--peers/, 40_000);
    expect(waiting.lines.filter((line) => line.includes("--peers"))).toHaveLength(1);
    // Each student is told the same, so it is enough if all but one of them follow the advice.
    const nodes = others.map((machine) => machine.up(machine.id, "--peers", first.address));
    await Promise.all(nodes.map((node) => node.ready()));
    await waiting.kill();
    await others[0]!.mustRun(["send", "without node 1"]);
  });

  it("connect through firewalls if the first node also names the others", async (context) => {
    const machines = createLanWithoutMulticast(3, context);
    const [first, ...others] = machines as [LanHost, ...LanHost[]];
    for (const machine of machines) machine.dropUnsolicited();
    first.up(1, "--peers", others.map(({ address }) => address).join(","));
    await Promise.all(
      others.map((machine) => machine.up(machine.id, "--peers", first.address).ready()),
    );
    await first.node(1).kill();
    await others[0]!.mustRun(["send", "without node 1"]);
  });

  it.for([
    { restarted: "both groups", count: 6 },
    { restarted: "the group with the mistake", count: 3 },
  ])(
    "form two clusters if a wrong --peers is corrected, after a restart of $restarted",
    async ({ count }, context) => {
      const machines = createLanWithoutMulticast(6, context);
      const groups = [machines.slice(0, 3), machines.slice(3)] as const;
      const idOf = ({ id }: LanHost): number => ((id - 1) % 3) + 1;
      const up = (machine: LanHost, ...wrong: LanHost[]) => {
        const peers = [...groups.find((group) => group.includes(machine))!, ...wrong];
        return machine.up(idOf(machine), "--peers", peers.map(({ address }) => address).join());
      };
      const [[a1, a2, a3], [b1, b2, b3]] = groups;
      for (const machine of [a1!, b1!, b2!]) up(machine);
      await up(a2!, b1!).waitForLine(/two waiting nodes use the ID 1/);
      for (const machine of [a3!, b3!]) await up(machine).waitForLine(/two waiting nodes/);
      for (const machine of [a1!, b3!])
        expect((await machine.run(["status"])).stdout).toMatch(/two waiting nodes.*--peers/is);

      const restarted = machines.slice(0, count);
      await Promise.all(restarted.map((machine) => machine.node(idOf(machine)).stop()));
      for (const machine of restarted) up(machine);
      await Promise.all(machines.map((machine) => machine.ready()));
      for (const group of groups) await group[0]!.mustRun(["send", `from ${group[0]!.address}`]);
      for (const group of groups)
        expect(await group[2]!.mustRun(["log", "--raw"])).toBe(`from ${group[0]!.address}\n`);
    },
  );
});

/** Tests that one reachable node is enough on a LAN that delivers no multicast or broadcast. */

import { describe, expect, it, type TestContext } from "vitest";
import {
  bootstrapLan,
  createLan,
  type LanHost,
  noLanReason,
  waitForSavedAddresses,
} from "../support/e2e/lan-fixture.ts";

/** Returns the address to which a test may move a host. */
const newAddressOf = ({ id }: LanHost): string => `10.77.0.${100 + id}`;

function createLanWithoutMulticast(count: number, { onTestFinished }: TestContext): LanHost[] {
  const machines = createLan(count, onTestFinished);
  for (const machine of machines) {
    machine.dropMulticastAndBroadcast(newAddressOf(machine));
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

  it.for(["outside their NAT router", "in a container that hides the senders"])(
    "survive the loss of the first node if it is %s",
    async (place, context) => {
      const machines = createLanWithoutMulticast(4, context);
      const [seed, second, third, router] = machines as [LanHost, LanHost, LanHost, LanHost];
      const room = [second, third];
      const isContainer = place.includes("container");
      if (isContainer) seed.moveIntoContainer(router);
      const address = isContainer ? router.address : seed.moveOutside(router, room);
      // Both nodes must dial. Their second addresses are unrelated, but nearer to the router's.
      for (const machine of room) machine.dropUnsolicited();
      second.joinOtherNetwork("192.168.2.2/24");
      third.joinOtherNetwork("172.20.0.3/24");
      seed.up(1);
      await Promise.all(room.map((machine) => machine.up(machine.id, "--peers", address).ready()));
      await seed.ready();
      await seed.mustRun(["transfer-leader", "1"]);
      await seed.node(1).kill();
      await second.mustRun(["send", "without node 1"]);
      for (const machine of room) await machine.node(machine.id).stop();
      for (const machine of room) machine.restart(machine.id);
      expect(await third.mustRun(["log", "--raw"])).toBe("without node 1\n");
    },
  );

  it("can be administered from outside a NAT router while a node behind it leads", async (context) => {
    const machines = createLanWithoutMulticast(4, context);
    const [outside, second, third, router] = machines as [LanHost, LanHost, LanHost, LanHost];
    const room = [second, third];
    const address = outside.moveOutside(router, room);
    for (const machine of room) machine.dropUnsolicited();
    outside.up(1);
    await Promise.all(room.map((machine) => machine.up(machine.id, "--peers", address).ready()));
    await outside.ready();
    await outside.runUntil(["status", "--check"], 0);
    await second.mustRun(["transfer-leader", "2"]);
    await outside.mustRun(["send", "trimmed"]);
    const { index } = JSON.parse(await outside.mustRun(["send", "kept", "--json"]));

    await outside.mustRun(["retention", "30GB"]);
    expect(await outside.mustRun(["retention"])).toContain("keep up to 30");
    await outside.mustRun(["trim", "--before", `${index}`, "--yes"]);
    await outside.mustRun(["members", "remove", "3"]);
    expect(await outside.mustRun(["log", "--raw"])).toBe("kept\n");
    expect(JSON.parse(await outside.mustRun(["leader", "--json"]))).toMatchObject({ id: 2 });
    await outside.mustRun(["transfer-leader", "1"]);
  });

  it("show their cluster on the machine of an empty node, if no ID is from 1 to 3", async (context) => {
    const [member, empty] = createLanWithoutMulticast(2, context) as [LanHost, LanHost];
    await member.up(4, "--voters", "4").ready();
    await empty.up(5, "--peers", member.address).waitForLine(/member IDs: 4/);
    expect(await empty.mustRun(["status"])).toMatch(/^healthy: [^]* members add 5/m);
  });

  it("advise --peers if all are in containers, and can then fail over", async (context) => {
    const hosts = createLanWithoutMulticast(6, context);
    const [containers, machines] = [hosts.slice(0, 3), hosts.slice(3)];
    const [first, second, third] = containers as [LanHost, LanHost, LanHost];
    for (const [at, container] of containers.entries()) container.moveIntoContainer(machines[at]!);
    first.up(1);
    for (const container of [second, third])
      container.up(container.id, "--peers", machines[0]!.address);
    await first.ready();
    expect(await first.runUntil(["status", "--check"], 6)).toContain("--peers");
    await second.node(2).stop();
    await second.up(2, "--peers", machines[2]!.address).ready();
    await first.runUntil(["status", "--check"], 0);
    await first.node(1).kill();
    await third.mustRun(["send", "without node 1"]);
  });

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

  it("reconnect after all addresses have changed, if the others name the first node's new one", async (context) => {
    const machines = createLanWithoutMulticast(3, context);
    const [first, second, third] = machines as [LanHost, LanHost, LanHost];
    await bootstrapLan(machines, "--peers", first.address);
    await first.mustRun(["send", "at the old addresses"]);
    for (const machine of machines) await waitForSavedAddresses(machine);
    for (const machine of machines) await machine.node(machine.id).stop();
    for (const machine of machines) machine.changeAddress(newAddressOf(machine));
    first.up(1);
    for (const machine of [second, third]) machine.up(machine.id, "--peers", newAddressOf(first));
    await first.runUntil(["status", "--check"], 0);
    await first.node(1).kill();
    await second.mustRun(["send", "without node 1"]);
    expect(await third.mustRun(["log", "--raw"])).toBe("at the old addresses\nwithout node 1\n");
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

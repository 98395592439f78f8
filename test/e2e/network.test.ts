/**
 * Tests clusters on a simulated LAN with firewalls, slow links, disconnected cables and partial
 * connectivity.
 */
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { until } from "../support/e2e/cluster-fixture.ts";
import { bootstrapLan, createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";
import { waitForLeader } from "../support/e2e/process-fixture.ts";

/** Asserts that every suggestion to start a node also says what to do if that node is running. */
function expectConditionalStartAdvice(text: string): void {
  expect(text).toMatch(/Start nodes? \d.* again.* still running, check the network|no network/);
}

describe.skipIf(noLanReason !== null)("nodes on a LAN", () => {
  it("discover each other by broadcast if multicast is dropped", async () => {
    const machines = createLan(3);
    for (const machine of machines) machine.dropMulticast();
    const { leader } = await bootstrapLan(machines);
    await leader.mustRun(["send", "hello"]);
  });

  it.each([2, 3])(
    "form a cluster with --peers even if firewalls drop unsolicited packets (%i hosts)",
    async (count) => {
      const machines = createLan(count);
      for (const machine of machines) machine.dropUnsolicited();
      for (const id of [1, 2, 3]) {
        const host = machines[(id - 1) % count] as LanHost;
        const others = machines.filter((machine) => machine !== host);
        host.up(id, "--peers", others.map(({ address }) => address).join(","));
      }
      for (const machine of machines) await machine.ready();
      for (const machine of machines) await machine.mustRun(["send", `from ${machine.id}`]);
      const log = machines.map(({ id }) => `from ${id}\n`).join("");
      for (const machine of machines) expect(await machine.mustRun(["log", "--raw"])).toBe(log);
      // Kill the leader. The other two nodes must reach each other through the firewalls to elect
      // one.
      const { id } = await waitForLeader(machines);
      await machines
        .find((machine) => machine.ids.includes(id))
        ?.node(id)
        .kill();
      await machines[id % count]?.mustRun(["send", "after"]);
    },
  );

  it("keep their leader under load when the leader's link is limited to 1.6 Mbit/s", async ({
    skip,
  }) => {
    const machines = createLan(4);
    const { leader } = await bootstrapLan(machines.slice(0, 3), "--insecure");
    if (!leader.limitBandwidth("1600kbit")) skip("this kernel cannot limit bandwidth (tbf)");
    const load = ["bench", "--outstanding", "60", "--entry-size", "1000", "--seconds", "3"];
    const result = await machines[3]?.mustRun([...load, "--yes", "--json"], { timeoutMs: 60_000 });
    // The leader's link carries only about 100 entries per second to each of the two followers.
    expect(JSON.parse(result ?? "")).toMatchObject({ leaderChanges: 0, verified: true });
  });

  it("elect a new leader when the leader is disconnected, and let the old leader rejoin later", async () => {
    const machines = createLan(3);
    const { leader: disconnected, others } = await bootstrapLan(machines);
    const [other] = others;
    await disconnected.mustRun(["send", "before"]);
    disconnected.setLinkUp(false);
    await other.mustRun(["send", "meanwhile", "--timeout", "20s"]);
    const node = disconnected.node(disconnected.id);
    await node.waitForLine(
      /this node is no longer the leader: no response from .* cannot reach a quorum \(1 of 3 voters reachable\)/,
    );
    await node.waitForLine(/still running, check the network|no network connection/);
    expectConditionalStartAdvice(node.lines.join("\n"));
    await other.runUntil(["status", "--check"], 6);
    expectConditionalStartAdvice(await other.mustRun(["status"]));
    for (const command of [["status"], ["send", "nowhere"], ["log"], ["members", "remove", "3"]]) {
      const result = await disconnected.run([...command, "--timeout", "1s"]);
      expectConditionalStartAdvice(result.stdout + result.stderr);
      if (command[0] === "send") expect([3, 4]).toContain(result.code);
    }
    disconnected.setLinkUp(true);
    await disconnected.runUntil(
      ["log", "--node", String(disconnected.id), "--raw"],
      /^before\nmeanwhile\n$/,
    );
    await other.waitUntilHealthy();
  });
});

// These tests run concurrently, because they mostly wait for a node to be reported unresponsive.
describe.skipIf(noLanReason !== null).concurrent("raft on a LAN with connectivity problems", () => {
  it("suggests the LAN address for --peers, not the address of a Docker bridge", async ({
    onTestFinished,
  }) => {
    const [machine] = createLan(1, onTestFinished) as [LanHost];
    machine.bridge("docker0", "172.17.0.1/16");
    const nodes = [machine.up(1), machine.up(2)];
    for (const node of nodes) await node.waitForLine(/no response from node 3/);
    const { stdout } = await machine.run(["status"]);
    const output = [...nodes.flatMap(({ lines }) => lines), stdout].join("\n");
    expect(output).toContain(`its own is ${machine.address})`);
    expect(output).not.toContain("172.17.0.1");
  });

  it("reports which follower cannot reach the leader, and which node can still reach both", async ({
    onTestFinished,
  }) => {
    const machines = createLan(3, onTestFinished);
    const { leader, others } = await bootstrapLan(machines);
    const [disconnected] = others as [LanHost, LanHost];
    disconnected.blockAddress(leader.address);
    const expected = [
      `Node ${disconnected.id} is running but cannot communicate with the leader, node ${leader.id}.`,
      "  Check the network between them, and allow UDP ports 7400-7499 in both directions.",
      "  If they have never been in contact, as behind NAT or in containers, add the address of one to --peers of the other.",
    ].join("\n");
    for (const machine of machines)
      await until("the status names the broken link", async () => {
        const [, advice] =
          /degraded: .* 2 of 3 voters .* cannot tolerate a failure\n.*\n\n([^]*)\n$/.exec(
            await machine.mustRun(["status"]),
          ) ?? [];
        return advice === expected;
      });
    await disconnected.mustRun(["send", "forwarded by the other follower"]);
    await disconnected
      .node(disconnected.id)
      .waitForLine(new RegExp(`no response from node ${leader.id} for 10 s`));
  });

  it("refuses to replace a running member with a second node that has the same ID", async ({
    onTestFinished,
  }) => {
    const machines = createLan(4, onTestFinished);
    const [one, two, , four] = machines as [LanHost, LanHost, LanHost, LanHost];
    const { leader } = await bootstrapLan(machines.slice(0, 3));
    if (leader === two) await one.runUntil(["transfer-leader", "1"], 0);
    two.blockAddress(four.address);
    await four.up(2).waitForLine(/node 2 cannot rejoin cluster/);
    expect(await one.mustRun(["status"])).toMatch(
      /\d voters .*\n.*\n\nA second node with ID 2 was started on \S+ \(10\.77\.0\.4\)\.\n.*--cluster NAME.*\n$/,
    );
    await expectFailure(one, ["members", "replace", "2"], 4, /nothing to replace/);
    expect(await one.mustRun(["members"])).toMatch(/^ 2 .* 10\.77\.0\.2:/m);
  });

  it("warns that multicast does not work if a firewall blocks discovery", async ({
    onTestFinished,
  }) => {
    const machines = createLan(2, onTestFinished);
    for (const machine of machines) machine.dropUnsolicited();
    const nodes = machines.map((machine) => machine.up(machine.id));
    const expected = (i: number) =>
      new RegExp(
        `this machine does not receive its own multicast packets on 10\\.77\\.0\\.${i + 1}`,
      );
    await Promise.all(nodes.map((node, i) => node.waitForLine(expected(i), 40_000)));
  });

  it("names the client's firewall as a likely cause when it blocks discovery", async ({
    onTestFinished,
  }) => {
    const [one, client] = createLan(2, onTestFinished) as [LanHost, LanHost];
    await bootstrapLan([one], "--insecure");
    client.dropUnsolicited();
    const firewallMessage =
      /does not receive its own multicast packets on 10\.77\.0\.2\.?\n +Its firewall/;
    const commands = [["status"], ["send", "x"], ["log"], ["members"]].map(async (command) => {
      expect(await expectFailure(client, command, 3, firewallMessage)).not.toMatch(/ up --id /);
      await client.mustRun([...command, "--peers", one.address]);
    });
    await Promise.all(commands);
  });

  it("waits for the --listen address to be assigned to the machine, instead of exiting", async ({
    onTestFinished,
  }) => {
    const [one, two] = createLan(2, onTestFinished) as [LanHost, LanHost];
    two.setAddressAssigned(false);
    const late = two.up(2, "--size", "2", "--listen", two.address);
    const first = one.up(1, "--size", "2");
    const missing = /this machine does not have the address 10\.77\.0\.2 \(from --listen\)/;
    await late.waitForLine(missing);
    two.setAddressAssigned(true);
    await Promise.all([first.ready(), late.ready()]);
    await one.mustRun(["send", "before"]);
    const expected = late.lines.length;
    two.setAddressAssigned(false);
    expect((await one.run(["send", "nowhere", "--timeout", "2s"])).code).not.toBe(0);
    await late.waitForLine(missing, 30_000, expected);
    two.setAddressAssigned(true);
    await one.mustRun(["send", "after"]);
    expect(await late.stop()).toBe(0);
  });
});

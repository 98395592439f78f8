/** Tests which UDP port a node chooses, and what the node logs while its network link is down. */
import { describe, expect, it } from "vitest";
import type { RunningProcess } from "../support/e2e/cluster-fixture.ts";
import { createLan, noLanReason } from "../support/e2e/lan-fixture.ts";

async function portOf(node: RunningProcess): Promise<number> {
  const [, port] = await node.waitForLine(/ of cluster \S+ on [\d.]+:(\d+) /);
  await node.ready();
  return Number(port);
}

describe.skipIf(noLanReason !== null)("raft up", () => {
  it("chooses a port in 7401-7499 for a second cluster or a large node ID", async () => {
    const machine = createLan(1)[0]!;
    expect(await portOf(machine.up(1, "--size", "1"))).toBe(7_401);
    const second = await portOf(machine.up(1, "--size", "1", "--cluster", "second"));
    expect(second).toBeGreaterThan(7_409);
    expect(second).toBeLessThanOrEqual(7_499);
    await machine.node(1).stop();
    expect(await portOf(machine.restart(1))).toBe(second);

    const large = await portOf(machine.up(999, "--voters", "999", "--cluster", "large"));
    expect(large).toBe(7_409);
  });

  it("starts without a network connection, and logs when the network comes up", async () => {
    const machine = createLan(1)[0]!;
    machine.setLinkUp(false);
    const node = machine.up(1, "--size", "1");
    await node.ready();
    expect(node.lines.join("\n")).toMatch(/0\.0\.0\.0:7401[^]*anyone on this network can append/);
    await node.waitForLine(/this machine has no network connection/);
    machine.setLinkUp(true);
    await node.waitForLine(/the network is up: other machines can reach this node/);
  });
});

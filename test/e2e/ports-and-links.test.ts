/** Tests which UDP port a node chooses, and what the node logs while its network link is down. */
import { describe, expect, it } from "vitest";
import { openRealDisk } from "../../src/os/real-disk.ts";
import { readIdentity, writeIdentity } from "../../src/storage/directory/identity.ts";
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

  it("keeps the UDP port that an older version of raft chose for a node with a large ID", async () => {
    const machine = createLan(1)[0]!;
    await machine.up(150, "--voters", "150").ready();
    await machine.node(150).stop();
    const disk = openRealDisk(machine.dataDirOf(150), false);
    const stored = readIdentity(disk);
    if (stored?.ok === true) writeIdentity(disk, { ...stored.identity, port: null });
    expect(await portOf(machine.restart(150))).toBe(7_550);
  });

  it("starts without a network connection, and logs when the network comes up", async () => {
    const machine = createLan(1)[0]!;
    machine.setLinkUp(false);
    const node = machine.up(1, "--size", "1");
    await node.ready();
    expect(node.lines.join("\n")).toMatch(/0\.0\.0\.0:7401[^]*anyone on this network can read/);
    await node.waitForLine(/this machine has no network connection/);
    machine.setLinkUp(true);
    await node.waitForLine(/the network is up: other machines can reach this node/);
  });
});

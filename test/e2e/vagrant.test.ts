/** Tests machines that all have the same first address, as those of Vagrant do. */

import { describe, expect, it } from "vitest";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

/** Matches a list that has a node of each machine. Discovery may miss one on a busy machine. */
const BOTH = /10\.77\.0\.1:7401[^]*10\.77\.0\.2:7402/;

/** Returns the distinct IP addresses in a text, sorted. */
function hostsIn(text: string): string[] {
  return [...new Set(text.match(/\b\d+\.\d+\.\d+\.\d+\b/g))].toSorted();
}

describe.skipIf(noLanReason !== null)("machines whose first address is 10.0.2.15", () => {
  it("bootstrap four voters from four numbered peers", async () => {
    const machines = createLan(4);
    const peers = machines.map(({ id, address }) => `${id}=${address}`).join(",");
    for (const machine of machines) {
      machine.addNatInterface();
      machine.dropMulticast();
      const node = machine.up(machine.id, "--peers", peers);
      if (machine.id === 1) await node.waitForLine(/waiting for nodes 2, 3 and 4 to start/);
    }
    await machines[3]!.runUntil(["status"], /4 of 4 voters/);
  });

  it("show and suggest the addresses at which they reach each other", async () => {
    const [first, second] = createLan(2) as [LanHost, LanHost];
    for (const machine of [first, second]) {
      machine.addNatInterface();
      machine.env["RAFT_TIMEOUT"] = "20s";
    }
    // Without a peer, the node cannot know which address is right, so it must name both.
    await first.up(1).waitForLine(/ on 10\.0\.2\.15:7401 and 10\.77\.0\.1:7401 /);
    await first.node(1).waitForLine(/--peers .*its own is 10\.0\.2\.15,10\.77\.0\.1\)/);
    const linesAlone = first.node(1).lines.length;
    await second.up(2).waitForLine(/--peers .*its own is 10\.77\.0\.2\)/);
    second.up(3);
    await first.waitUntilHealthy();

    const expected = [first.address, second.address];
    for (const machine of [first, second])
      for (const command of ["status", "status --json", "members", "clusters --json"])
        expect(hostsIn(await machine.runUntil(command.split(" "), BOTH)), command).toEqual(
          expected,
        );
    expect(await second.mustRun(["leader", "--json"])).toContain("10.77.0.");

    await second.node(3).kill();
    expect(hostsIn(await second.runUntil(["status"], /2 of 3 voters/))).toEqual(expected);
    const log = first.node(1).lines.slice(linesAlone + 1);
    expect(hostsIn(log.join("\n"))).not.toContain("10.0.2.15");
    await second.restart(3).waitForLine(/ on 10\.77\.0\.2:7403 \(/);
  });
});

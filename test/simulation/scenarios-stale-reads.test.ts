/** Tests the stale reads of a node that has crashed, and restarts without a quorum. */

import { describe, expect, it } from "vitest";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

describe("a stale read after a crash of all nodes", () => {
  it("returns the committed entries, but not an entry that only this node has stored", async () => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes: 3 });
    const leader = fixture.leader()!;
    const writer = await fixture.connectClient(leader.host);
    await fixture.send(writer, "committed");
    await fixture.runFor(3_000 / fixture.cluster.electionTimeoutMs);
    for (const machine of fixture.cluster.machines.values()) if (machine !== leader) machine.kill();
    writer.send("uncommitted").catch(() => {});
    await fixture.runFor(3_000 / fixture.cluster.electionTimeoutMs);
    leader.kill();
    leader.start();
    await fixture.runUntil("the restart", () => fixture.replicas().length === 1);
    expect(fixture.entries(leader.id)).toEqual(["committed", "uncommitted"]);

    const reader = await fixture.connectClient(leader.host);
    const entries = await fixture.waitFor("the read", Array.fromAsync(reader.log({ stale: true })));
    expect(entries.map(({ bytes }) => Buffer.from(bytes).toString())).toEqual(["committed"]);
    expect(fixture.replica(leader.id).core.commitIndex).toBe(0);
  });
});

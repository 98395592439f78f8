/** Tests forwarded requests, repairs and the store's snapshots on slow links, in simulated time. */

import { describe, expect, it } from "vitest";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { SlowLinkFixture, slowLink } from "../support/simulator/slow-link-fixture.ts";

const MB = 1e6;

describe("a follower that forwards large requests at 10 Mbit/s", () => {
  it.each([
    { valueBytes: 100_000, writers: [1, 1, 1, 1, 2, 2, 2, 2], durationMs: 2_000 },
    { valueBytes: 200_000, writers: [1, 1, 1, 1], durationMs: 2_000 },
    { valueBytes: MB, writers: [1], durationMs: 0, pauseMs: 2_000 },
  ])("sends each put of $valueBytes bytes once", async (load) => {
    const fixture = await SlowLinkFixture.start();
    fixture.setLinks(slowLink(10));
    const result = await fixture.put(load);
    expect(result).toMatchObject({ elections: 0, failures: 0 });
    // A value travels to the leader, and from there to both followers.
    expect(result.sentBytes).toBeLessThan(1.25 * 3 * result.puts * load.valueBytes);
  });

  it("sends an entry once if its client cannot reach the leader, and retries", async () => {
    const fixture = await SlowLinkFixture.start();
    const { sim, servers } = fixture;
    const { client, simClient } = await sim.connect();
    sim.scenario.cluster.partition([simClient], [servers[0]!.machine, servers[2]!.machine]);
    await sim.wait(client.send("finds the route"));
    fixture.setLinks(slowLink(10), servers[0]!.machine.host);
    let forwardedBytes = 0;
    sim.scenario.cluster.network.recorder = (from, _to, { length }) => {
      if (from.host === servers[1]!.machine.host) forwardedBytes += length;
    };
    await sim.wait(client.send(new Uint8Array(MB / 2)));
    expect(forwardedBytes).toBeLessThan((1.25 * MB) / 2);
  });
});

describe("a follower that repairs a large entry at 2 Mbit/s", () => {
  it("downloads it once", async () => {
    const fixture = await SlowLinkFixture.start();
    const { sim } = fixture;
    const { scenario } = sim;
    const machine = scenario.machine(fixture.servers[1]!.machine.id);
    for (const valueBytes of [MB, 1, 1])
      await fixture.put({ writers: [1], valueBytes, durationMs: 0, pauseMs: 100 });
    machine.kill();
    const records = corruptibleRecords(machine.disk, scenario.cluster.plan.limits);
    const { file, offset } = records.find(({ bytes }) => bytes > MB)!;
    machine.disk.flipBit(file, (offset + MB) * 8);
    fixture.setLinks(slowLink(2), machine.host);
    machine.start();
    const isCorrupt = () => scenario.replicas().some(({ log }) => log.repair.corruptRanges[0]);
    let sentBytes = 0;
    scenario.cluster.network.recorder = (_from, _to, { length }) => void (sentBytes += length);
    await sim.until("the node finds the corruption", isCorrupt);
    await sim.until("the entry is repaired", () => !isCorrupt());
    expect(sentBytes).toBeLessThan(1.4 * MB);
  });
});

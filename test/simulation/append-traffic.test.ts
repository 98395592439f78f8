/** Pins the datagrams and syncs of one append, which src/network/transport/TRAFFIC.md explains. */

import { describe, expect, it } from "vitest";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import { LOG_LIMITS } from "../../src/storage/types.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const APPENDS = 20;

/** Returns the syncs, and the rounded datagrams on each link, of one of many appends. */
async function countTraffic({ syncMs = 0.5, pauseMs = 0, entries = 1 }) {
  const fixture = await ScenarioFixture.bootstrapped({
    maxDatagramBytes: 1_200,
    linkQuality: { ...HEALTHY_LINK, minDelayMs: 0.1, maxDelayMs: 0.1 },
    disk: { minSyncMs: syncMs, maxSyncMs: syncMs, slowProbability: 0, maxSlowSyncMs: 0 },
    limits: { ...LOG_LIMITS, minSegmentBytes: 512 << 10 },
  });
  const client = await fixture.connectClient("10.0.9.9");
  await fixture.send(client, "first");
  // Let the nodes preallocate their next segment, so that its syncs are not counted.
  await fixture.runFor(2);
  const roles = new Map([
    ["10.0.9.9", "client"],
    [fixture.leader()!.host, "leader"],
  ]);
  const totals = new Map<string, number>();
  fixture.cluster.network.recorder = (from, to) => {
    const link = [from, to].map(({ host }) => roles.get(host) ?? "follower").join(" > ");
    totals.set(link, (totals.get(link) ?? 0) + 1);
  };
  let syncs = 0;
  fixture.onSync = () => void syncs++;
  for (let i = 0; i < APPENDS; i++) {
    await fixture.waitFor("the append", client.send(Array(entries).fill("x".repeat(100))));
    if (pauseMs > 0) await fixture.cluster.run(fixture.cluster.nowMs + pauseMs, () => false);
  }
  const counts = [...totals].map(([link, total]) => [link, Math.round(total / APPENDS)] as const);
  const datagrams = Object.fromEntries(counts.filter(([, count]) => count > 0));
  return { datagrams, syncs: syncs / APPENDS };
}

describe("one append to three nodes", () => {
  it.each([
    { what: "6 datagrams", options: {}, counts: [1, 2, 2, 1] },
    {
      what: "a commit notice too if a pause follows",
      options: { pauseMs: 6 },
      counts: [1, 4, 4, 1],
    },
    {
      what: "no extra acknowledgment for 64 entries",
      options: { entries: 64 },
      counts: [6, 12, 2, 1],
    },
  ])("takes $what", async ({ options, counts }) => {
    expect((await countTraffic(options)).datagrams).toEqual({
      "client > leader": counts[0],
      "leader > follower": counts[1],
      "follower > leader": counts[2],
      "leader > client": counts[3],
    });
  });

  it("takes one sync per node while the log is busy", async () => {
    expect((await countTraffic({ syncMs: 8 })).syncs).toBe(3);
  });

  it("is followed by a sync marker on each node if the log is idle for 100 ms", async () => {
    expect((await countTraffic({ pauseMs: 102 })).syncs).toBe(6);
  });
});

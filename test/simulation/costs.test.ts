/**
 * Limits the cost of an entry in datagrams, network bytes, disk syncs and log bytes.
 *
 * The production code runs in simulated time, so the counts are the same on every machine and the
 * limits can be tight. A higher count is a performance regression, which `npm run bench` can
 * measure. If a count falls permanently, lower its limit here.
 */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import { LOG_LIMITS } from "../../src/storage/types.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const ENTRY = "x".repeat(100);

/** The average costs per acknowledged entry. */
interface Costs {
  /** The datagrams sent between nodes, excluding client traffic. */
  readonly datagrams: number;
  readonly wireBytes: number;
  /** The syncs of all files on all nodes. */
  readonly syncs: number;
  /** The size of the records in the log of one node. */
  readonly logBytes: number;
}

/**
 * Measures the costs of a closed-loop workload in which each client keeps `outstanding` entries of
 * 100 bytes in flight. Every datagram takes 0.1 ms, and every disk sync takes 0.5 ms.
 */
async function measureCosts(nodes: number, clients: number, outstanding: number): Promise<Costs> {
  const entries = clients * outstanding * 40 + 200;
  const fixture = await ScenarioFixture.bootstrapped({
    nodes,
    maxDatagramBytes: 60_000,
    linkQuality: { ...HEALTHY_LINK, minDelayMs: 0.1, maxDelayMs: 0.1 },
    disk: { minSyncMs: 0.5, maxSyncMs: 0.5, slowProbability: 0, maxSlowSyncMs: 0 },
    limits: {
      minSegmentBytes: 16 << 20,
      maxSegmentBytes: 32 << 20,
      maxCacheBytes: 16 << 20,
      cachePageBytes: 512 << 10,
      maxSessions: 64,
    },
  });
  const senders: RaftClient[] = [];
  while (senders.length < clients) senders.push(await fixture.connectClient());
  for (const client of senders) await fixture.send(client, ENTRY);
  const leader = fixture.leader();
  if (leader === null) throw new Error("there is no leader");
  const { log } = fixture.replica(leader.id);
  const firstIndex = log.lastIndex + 1;
  // Let the nodes preallocate their next segment first, so that its syncs are not counted.
  await fixture.runFor(20);
  const counts = countFromNow(fixture);
  let started = 0;
  const work = async (client: RaftClient): Promise<void> => {
    while (started++ < entries) await client.send(ENTRY);
  };
  const loops = senders.flatMap((client) =>
    Array.from({ length: outstanding }, () => work(client)),
  );
  await fixture.waitFor("all entries", Promise.all(loops));
  let logBytes = 0;
  for (let index = firstIndex; index <= log.lastIndex;) {
    const read = log.read(index, 1);
    if (read === null) throw new Error(`entry ${index} cannot be read`);
    logBytes += read.bytes.length;
    index = read.lastIndex + 1;
  }
  return {
    datagrams: counts.datagrams / entries,
    wireBytes: counts.wireBytes / entries,
    syncs: counts.syncs / entries,
    logBytes: logBytes / entries,
  };
}

function countFromNow(fixture: ScenarioFixture): {
  datagrams: number;
  wireBytes: number;
  syncs: number;
} {
  const counts = { datagrams: 0, wireBytes: 0, syncs: 0 };
  const hosts = new Set([...fixture.cluster.machines.values()].map(({ host }) => host));
  fixture.cluster.network.recorder = (from, to, datagram) => {
    if (!hosts.has(from.host) || !hosts.has(to.host)) return;
    counts.datagrams++;
    counts.wireBytes += datagram.length;
  };
  fixture.onSync = () => void counts.syncs++;
  return counts;
}

describe("the network and disk cost of appending an entry", () => {
  it.each([
    // With one entry in flight, each entry takes a request and a response per follower, and one
    // sync per node.
    [3, 1, 1, { datagrams: 4.3, wireBytes: 680, syncs: 3.2, logBytes: 173 }],
    [3, 1, 64, { datagrams: 0.075, wireBytes: 235, syncs: 0.055, logBytes: 104 }],
    [3, 1, 1_000, { datagrams: 0.0095, wireBytes: 220, syncs: 0.0035, logBytes: 103 }],
    [5, 1, 64, { datagrams: 0.15, wireBytes: 470, syncs: 0.09, logBytes: 104 }],
    // Each client's entry is a separate record, but many records share a write, a sync and a
    // datagram.
    [3, 50, 1, { datagrams: 0.092, wireBytes: 400, syncs: 0.07, logBytes: 173 }],
  ])(
    "stays below fixed limits on datagrams, bytes and disk syncs (nodes: %i, clients: %i, entries in flight per client: %i)",
    async (nodes, clients, outstanding, maxCosts) => {
      const costs = await measureCosts(nodes, clients, outstanding);
      const exceeded = Object.entries(maxCosts).filter(([name, limit]) => {
        return !(costs[name as keyof Costs] <= limit);
      });
      expect(exceeded, JSON.stringify(costs)).toEqual([]);
    },
  );
});

describe("flow control", () => {
  it("does not overflow the default Linux receive buffer of a paused follower", async () => {
    const fixture = await ScenarioFixture.bootstrapped({ receiveBufferBytes: 212_992 });
    const client = await fixture.connectClient();
    await fixture.send(client, ENTRY);
    const follower = fixture.machine(fixture.leader()?.id === 1 ? 2 : 1);
    const sent = Promise.all(Array.from({ length: 8 }, () => client.send("x".repeat(100_000))));
    follower.process?.pause();
    await fixture.waitFor("all entries", sent);
    follower.process?.resume();
    expect(fixture.cluster.minorFaults.get("queue full") ?? 0).toBe(0);
  });

  it("needs fewer than one acknowledgment per two datagrams when a client reads a large entry", async () => {
    const fixture = await ScenarioFixture.bootstrapped({
      linkQuality: { ...HEALTHY_LINK, minDelayMs: 0.1, maxDelayMs: 0.1 },
    });
    const client = await fixture.connectClient();
    await fixture.send(client, "x".repeat(100_000));
    const reader = await fixture.connectClient("10.0.9.9");
    let [sentCount, receivedCount] = [0, 0];
    fixture.cluster.network.recorder = (from, to) => {
      if (from.host === "10.0.9.9") sentCount += 1;
      if (to.host === "10.0.9.9") receivedCount += 1;
    };
    const read = async (): Promise<number> => {
      let entries = 0;
      for await (const _ of reader.log()) entries += 1;
      return entries;
    };
    expect(await fixture.waitFor("the log is read", read())).toBe(1);
    expect(receivedCount).toBeGreaterThan(80);
    expect(sentCount).toBeLessThan(receivedCount / 2);
  });
});

describe("throughput with 64 entries in flight", () => {
  it("stays above 85% of the loss-free rate at 10% packet loss, and above 40% at 30% loss", async () => {
    const lossFree = await measureThroughput(0);
    const [at10, at30] = [
      (await measureThroughput(0.1)) / lossFree,
      (await measureThroughput(0.3)) / lossFree,
    ];
    expect([at10 > 0.85, at30 > 0.4], `${at10} and ${at30} of ${lossFree}`).toEqual([true, true]);
  });
});

/** Measures entries per simulated second if each link between nodes drops the fraction `loss`. */
async function measureThroughput(loss: number): Promise<number> {
  const entries = 10_000;
  const fixture = await ScenarioFixture.bootstrapped({
    maxDatagramBytes: 1_200,
    disk: { minSyncMs: 0.3, maxSyncMs: 0.6, slowProbability: 0, maxSlowSyncMs: 0 },
    limits: LOG_LIMITS,
  });
  const client = await fixture.connectClient();
  await fixture.send(client, ENTRY);
  const hosts = [...fixture.cluster.machines.values()].map(({ host }) => host);
  for (const from of hosts)
    for (const to of hosts)
      fixture.cluster.network.setQuality(from, to, { ...HEALTHY_LINK, minDelayMs: 0.1, loss });
  const startedMs = fixture.cluster.nowMs;
  let started = 0;
  const work = async (): Promise<void> => {
    while (started++ < entries) await client.send(ENTRY, { timeoutMs: 60_000 });
  };
  await fixture.waitFor("all entries", Promise.all(Array.from({ length: 64 }, work)));
  return (entries * 1_000) / (fixture.cluster.nowMs - startedMs);
}

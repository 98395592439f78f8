/**
 * Tests both sides of one rule on a simulated cluster: an outage costs no live holder its lease,
 * and no series of outages keeps the lease of a dead holder.
 */

import { beforeEach, describe, expect, it } from "vitest";
import type { LeaseId } from "../../src/protocol/kv/messages.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { putRequest } from "../support/etcd/store-fixture.ts";
import {
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";

let etcd: SimulatedEtcdFixture;
let server: SimulatedServer;

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  server = await etcd.startServer();
});

const machines = () => [...etcd.sim.scenario.cluster.machines.values()];
const writeSnapshot = () => etcd.sim.wait(server.api.defragment({}, DEFAULT_CALL));

/** Creates a lease with a TTL in seconds, and attaches a key to it. */
async function hold(key: string, ttl: number): Promise<LeaseId> {
  const lease = await etcd.grant(server, ttl);
  await etcd.put(server, key, "", { lease });
  return lease;
}

/** Renews a lease every half second, on a new stream each time, as if the last one had failed. */
async function renewFor(id: LeaseId, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 500) {
    etcd.keepAlive(server).handler.handleRequest({ id });
    await etcd.sim.runFor(500);
  }
}

/** Stops the two nodes that do not have the server for a while. */
async function loseQuorum(durationMs: number): Promise<void> {
  const { scenario } = etcd.sim;
  const stopped = scenario.cluster.others(scenario.machine(server.machine.id));
  for (const machine of stopped) machine.kill();
  await etcd.sim.runFor(durationMs);
  for (const machine of stopped) machine.start();
  await etcd.sim.until("a leader", () => scenario.leader() !== null);
}

/** Stops the only server during `meanwhile`. */
async function restartServer(meanwhile: () => Promise<void>): Promise<void> {
  server.service.kill();
  await meanwhile();
  server = await etcd.startServer();
}

/** The faults during which no holder can renew, as functions of their duration in milliseconds. */
const OUTAGES: Record<string, (durationMs: number) => Promise<void>> = {
  "a loss of the quorum": loseQuorum,
  "a restart of the only server": (ms) => restartServer(() => etcd.sim.runFor(ms)),
  async "a restart of the nodes, and of the server from a snapshot"(ms) {
    await writeSnapshot();
    await restartServer(() => loseQuorum(ms));
  },
  async "a freeze of the only server"(ms) {
    server.simClient.process.pause();
    await etcd.sim.runFor(ms);
    server.simClient.process.resume();
  },
  async "a partition of the only server"(ms) {
    etcd.isolate(server);
    await etcd.sim.runFor(ms);
    etcd.isolate(server, "heal");
  },
};

describe.each(Object.entries(OUTAGES))("a lease after %s", (_, outage) => {
  it("waits for a holder that backs off as gRPC does, and expires if its holder is dead", async () => {
    const id = await hold("live", 3);
    await hold("dead", 3);
    await renewFor(id, 2_000);
    await outage(15_000);
    await etcd.sim.runFor(15_000);
    await renewFor(id, 12_000);
    expect(await etcd.list(server)).toEqual(["live="]);
  });

  it("expires although the outage recurs more often than its TTL", async () => {
    await hold("dead", 10);
    await hold("long", 100);
    for (let count = 0; count < 10; count++) {
      await outage(2_000);
      await etcd.sim.runFor(3_000);
    }
    expect(await etcd.list(server)).toEqual(["long="]);
  });
});

describe("the lease of a live holder", () => {
  it.each([0, 500, 1_000, 1_500, 2_000])(
    "survives if the quorum is lost for %i ms just before its TTL ends",
    async (outageMs) => {
      // The leader must be among the nodes that stop.
      await etcd.sim.wait(etcd.sim.admin.transferLeadership(etcd.sim.scenario.follower().id));
      await etcd.sim.runFor(1_000);
      const id = await hold("live", 2);
      await etcd.sim.runFor(1_800);
      await loseQuorum(outageMs);
      await etcd.sim.runFor(1_200 + outageMs);
      await renewFor(id, 1_000);
      expect(await etcd.list(server)).toEqual(["live="]);
    },
  );

  it("is not expired by a server that starts some time after the outage", async () => {
    const id = await hold("live", 2);
    await loseQuorum(20_000);
    await etcd.sim.runFor(6_000);
    server = await etcd.startServer();
    await etcd.sim.runFor(12_000);
    await renewFor(id, 1_000);
    expect(await etcd.list(server)).toEqual(["live="]);
  });

  it("survives while full disks reject its renewals", async () => {
    const id = await hold("live", 15);
    for (const { disk } of machines()) disk.capacityBytes = 500_000;
    await renewFor(id, 3_000);
    const fill = () => server.api.put(putRequest("fill", ".".repeat(8_000)), DEFAULT_CALL);
    while ((await etcd.outcome(fill())) === "ok");
    await renewFor(id, 20_000);
    await etcd.sim.runFor(8_000);
    for (const { disk } of machines()) disk.capacityBytes = 1e12;
    await etcd.sim.runFor(5_000);
    await renewFor(id, 1_000);
    expect(await etcd.list(server)).toContain("live=");
  });

  it("survives while every sync takes as long as its TTL", async () => {
    await etcd.startServer();
    const id = await hold("live", 2);
    await hold("dead", 2);
    const fast = machines()[0]!.diskQuality;
    for (const each of machines())
      each.diskQuality = { ...fast, minSyncMs: 2_000, maxSyncMs: 2_000 };
    await renewFor(id, 15_000);
    for (const each of machines()) each.diskQuality = fast;
    await renewFor(id, 30_000);
    expect(await etcd.list(server)).toEqual(["live="]);
  });
});

describe("the checkpoints of leases", () => {
  it("count no time twice if several servers write them", async () => {
    for (let count = 0; count < 2; count++) await etcd.startServer();
    const id = await hold("dead", 100);
    await etcd.sim.runFor(40_000);
    const { api } = await etcd.startServer(server.machine);
    const { ttl } = await etcd.sim.wait(api.leaseTimeToLive({ id, keys: false }, DEFAULT_CALL));
    expect(ttl).toBeGreaterThanOrEqual(60);
    expect(ttl).toBeLessThan(90);
  });

  it("are not written without leases, and become rare", async () => {
    const { lastIndex } = etcd;
    await etcd.sim.runFor(40_000);
    expect(etcd.lastIndex).toBe(lastIndex);
    await etcd.grant(server, 100);
    await etcd.sim.runFor(30_000);
    expect(etcd.lastIndex - lastIndex).toBeLessThan(5);
  });
});

describe("a lease that is renewed through a server with a long queue of writes", () => {
  it("is not expired by another server", async () => {
    const other = server;
    server = await etcd.startServer();
    const id = await etcd.grant(server, 2);
    await renewFor(id, 5_000);
    const { network } = etcd.sim.scenario.cluster;
    for (const { host } of machines())
      network.setQuality(server.simClient.host, host, { ...network.quality, bytesPerMs: 2_500 });
    // These writes take about five seconds.
    const request = putRequest("large", "x".repeat(140_000));
    for (let i = 0; i < 80; i++) server.api.put(request, DEFAULT_CALL).catch(() => {});
    await renewFor(id, 3_500);
    const lease = await etcd.sim.wait(other.api.leaseTimeToLive({ id, keys: false }, DEFAULT_CALL));
    expect(lease.grantedTtl).toBe(2);
  });
});

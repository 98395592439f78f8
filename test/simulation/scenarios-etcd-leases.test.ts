/** Tests the leases of etcd servers, on a simulated cluster. */

import { beforeEach, describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { TICK_MS } from "../../src/kv/leases/lease-timers.ts";
import { MAX_EXPIRY_BATCH } from "../../src/kv/leases/lessor.ts";
import { createWatch } from "../support/etcd/fake-response-stream.ts";
import {
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import { bytes, op, txnRequest } from "../support/etcd/store-fixture.ts";

let etcd: SimulatedEtcdFixture;
let server: SimulatedServer;

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  server = await etcd.startServer();
});

/** A lease of 2 s with one key, which a test renews and observes through `server`. */
async function holdLease() {
  const id = await etcd.grant(server, 2);
  await etcd.put(server, "lock", "mine", { lease: id });
  const { stream: events } = etcd.watch(server, createWatch("lock"));
  const { stream, handler } = etcd.keepAlive(server);
  const isExpired = (): boolean => events.responses.length > 1;
  /** Renews the lease, and returns the time at which the request was sent. */
  const renew = async (): Promise<number> => {
    const sentMs = etcd.nowMs;
    handler.handleRequest({ id });
    await etcd.sim.until("the renewal", () => stream.responses.length > 0);
    expect(stream.take()).toMatchObject([{ id, ttl: 2 }]);
    return sentMs;
  };
  const renewFor = async (durationMs: number): Promise<void> => {
    for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 500) {
      await renew();
      await etcd.sim.runFor(500);
    }
  };
  /** Renews once more, and returns the time from that request to the expiry. */
  const abandon = async (meanwhile = (): void => {}): Promise<number> => {
    const sentMs = await renew();
    meanwhile();
    await etcd.sim.until("the expiry", isExpired);
    return etcd.nowMs - sentMs;
  };
  return { id, isExpired, renew, renewFor, abandon };
}

describe("a lease", () => {
  it("lives while it is renewed, and expires soon after its TTL", async () => {
    const lease = await holdLease();
    await lease.renewFor(5_000);
    const lifetimeMs = await lease.abandon();
    expect(lifetimeMs).toBeGreaterThanOrEqual(2_000);
    expect(lifetimeMs).toBeLessThan(2_100 + TICK_MS);
    const { stream, handler } = etcd.keepAlive(server);
    handler.handleRequest({ id: lease.id });
    handler.handleRequestsEnd();
    await etcd.sim.until("the end of the stream", () => stream.outcome === "ok");
    expect(stream.responses).toMatchObject([{ id: lease.id, ttl: 0 }]);
  });

  it("is renewed through a full follower whose port is open, until that node loses the leader", async () => {
    const { scenario } = etcd.sim;
    const leader = await etcd.startServer(scenario.leader()!);
    const machine = scenario.follower();
    const full = await etcd.startServer(machine);
    const id = await etcd.grant(full, 60);
    const { stream, handler } = etcd.keepAlive(full, { ...DEFAULT_CALL, requiresLeader: true });
    machine.disk.capacityBytes = machine.disk.usedBytes();
    for (let count = 0; count < 15; count++) await etcd.put(leader, "key", ".".repeat(100_000));
    await etcd.sim.until("the follower's store is outdated", () => !full.api.hasLeader);
    handler.handleRequest({ id });
    await etcd.sim.until("the renewal", () => stream.responses.length > 0);
    expect(stream.take()).toMatchObject([{ id, ttl: 60 }]);
    for (const other of scenario.cluster.machines.values()) if (other !== machine) other.kill();
    await etcd.sim.until("the end of the stream", () => /no leader/.test(String(stream.outcome)));
  });

  it("survives while its server writes a snapshot that takes longer than the TTL", async () => {
    for (let batch = 0; batch < 30; batch++) {
      const puts = Array.from({ length: 100 }, (_, at) => op.put(`${batch}/${at}`, ".".repeat(50)));
      await etcd.sim.wait(server.api.txn(txnRequest(puts), DEFAULT_CALL));
    }
    const { network } = etcd.sim.scenario.cluster;
    network.quality = { ...network.quality, minDelayMs: 50, maxDelayMs: 50 };
    const lease = await holdLease();
    const startedMs = etcd.nowMs;
    let isWritten = false;
    void server.api.defragment({}, DEFAULT_CALL).then(() => (isWritten = true));
    const isWriting = (): boolean => !isWritten;
    while (isWriting()) await lease.renewFor(500);
    expect(etcd.nowMs - startedMs).toBeGreaterThan(3_000);
    expect(lease.isExpired()).toBe(false);
  });

  it.each(["cut off", "frozen"])(
    "is not expired by a server that was %s and has missed its renewals",
    async (fault) => {
      const other = await etcd.startServer();
      const lease = await holdLease();
      await etcd.list(other);
      const { process } = other.simClient;
      if (fault === "frozen") process.pause();
      else etcd.isolate(other);
      await lease.renewFor(4_000);
      const lifetimeMs = await lease.abandon(() => {
        process.resume();
        etcd.isolate(other, "heal");
      });
      expect(lifetimeMs).toBeGreaterThanOrEqual(2_000);
    },
  );

  it("gets its full TTL from a server that has loaded it from a snapshot, and then expires", async () => {
    const lease = await holdLease();
    await etcd.sim.wait(server.api.defragment({}, DEFAULT_CALL));
    await lease.renewFor(3_000);
    await etcd.sim.wait(server.api.defragment({}, DEFAULT_CALL));
    server.service.kill();
    const startedMs = etcd.nowMs;
    const { stream } = etcd.watch(await etcd.startServer(), createWatch("lock"));
    await etcd.sim.until("the expiry", () => stream.responses.length > 1);
    expect(etcd.nowMs - startedMs).toBeGreaterThanOrEqual(2_000);
  });

  it("is reported with its remaining TTL and keys by a server that lagged", async () => {
    const other = await etcd.startServer();
    const late = await etcd.grant(server, 60);
    etcd.isolate(other);
    const id = await etcd.grant(server, 10);
    await etcd.put(server, "a", "", { lease: id });
    const timeToLive = (lease: bigint, keys: boolean) =>
      etcd.sim.wait(other.api.leaseTimeToLive({ id: lease, keys }, DEFAULT_CALL));
    etcd.isolate(other, "heal");
    expect(await timeToLive(id, true)).toMatchObject({ grantedTtl: 10, keys: [bytes("a")] });
    await etcd.sim.runFor(3_500);
    expect(await timeToLive(id, false)).toMatchObject({ ttl: 6, keys: [] });
    expect(await timeToLive(5n, true)).toMatchObject({ id: 5n, ttl: -1, grantedTtl: 0 });
    const { leases } = await etcd.sim.wait(other.api.leaseLeases({}, DEFAULT_CALL));
    expect(leases).toEqual([{ id }, { id: late }]);
  });
});

describe("the log", () => {
  const COUNT = 500;
  let ids: bigint[];
  let follower: SimulatedServer;

  beforeEach(async () => {
    follower = await etcd.startServer();
    await etcd.startServer();
    const grant = () => server.api.leaseGrant({ id: 0n, ttl: 10 }, DEFAULT_CALL);
    ids = (await etcd.sim.wait(Promise.all(Array.from({ length: COUNT }, grant)))).map(
      ({ id }) => id,
    );
  });

  /** Renews every lease through a follower, and then waits for most of the TTL. */
  async function renewAll(): Promise<void> {
    const { stream, handler } = etcd.keepAlive(follower);
    for (const id of ids) handler.handleRequest({ id });
    await etcd.sim.runFor(9_000);
    expect(stream.responses.map(({ ttl }) => ttl)).toEqual(ids.map(() => 10));
  }

  it("gets no entry for renewals, however late they are, or for a lease without renewals", async () => {
    await etcd.grant(server, 3_600);
    const { lastIndex } = etcd;
    for (let round = 0; round < 5; round++) await renewAll();
    expect(etcd.lastIndex).toBe(lastIndex);
  });

  it("gets one renewal of each lease after a leader change, and a few checkpoints", async () => {
    const before = etcd.lastIndex;
    await etcd.sim.scenario.replaceLeader();
    await etcd.sim.runFor(5_000);
    await renewAll();
    const { lastIndex } = etcd;
    expect(lastIndex - before - COUNT).toBeLessThan(10);
    for (let round = 0; round < 3; round++) await renewAll();
    expect(etcd.lastIndex).toBe(lastIndex);
  });
});

describe("the expiry of many leases on three servers", () => {
  const COUNT = 2 * MAX_EXPIRY_BATCH + 1;

  async function grantMany(): Promise<void> {
    for (let count = 0; count < 2; count++) await etcd.startServer();
    const grant = () => server.api.leaseGrant({ id: 0n, ttl: 2 }, DEFAULT_CALL);
    await etcd.sim.wait(Promise.all(Array.from({ length: COUNT }, grant)));
  }

  async function remainingLeases(): Promise<number> {
    return (await etcd.sim.wait(server.api.leaseLeases({}, DEFAULT_CALL))).leases.length;
  }

  it("appends one command per lease", async () => {
    await grantMany();
    const { lastIndex } = etcd;
    await etcd.sim.runFor(2_500);
    expect(await remainingLeases()).toBe(0);
    expect(etcd.lastIndex - lastIndex).toBe(COUNT);
  });

  it("accumulates no commands while the cluster has no quorum", async () => {
    await grantMany();
    const { lastIndex } = etcd;
    const followers = etcd.sim.scenario.cluster.others(etcd.sim.scenario.leader()!);
    for (const { process } of followers) process!.pause();
    await etcd.sim.runFor(30_000);
    for (const { process } of followers) process!.resume();
    // The grace period is a little longer than the outage.
    await etcd.sim.runFor(40_000);
    expect(await remainingLeases()).toBe(0);
    expect(etcd.lastIndex - lastIndex).toBeLessThan(COUNT + 15);
  });
});

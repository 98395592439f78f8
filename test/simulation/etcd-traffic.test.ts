/**
 * Pins the datagrams of one call of etcd's API, which src/network/transport/TRAFFIC.md explains.
 */

import { describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { countDatagrams } from "../support/etcd/datagram-counts.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { putRequest, rangeRequest } from "../support/etcd/store-fixture.ts";

async function startServers() {
  const fixture = await SimulatedKvFixture.start();
  const { etcd, sim, services } = fixture;
  const leader = services.get(sim.scenario.leader()!.id)!;
  const follower = services.get(sim.scenario.follower().id)!;
  return { fixture, etcd, sim, leader, follower };
}

const ONE_ROUND = { "leader > follower": 2, "follower > leader": 2 };

describe("a call through the leader's server", () => {
  it("costs one round of replication for a put", async () => {
    const { fixture, leader } = await startServers();
    const put = () => leader.api.put(putRequest("a", "1"), DEFAULT_CALL);
    expect(await countDatagrams(fixture, put)).toEqual(ONE_ROUND);
  });

  it("costs one round of heartbeats for a get", async () => {
    const { fixture, leader } = await startServers();
    const get = () => leader.api.range(rangeRequest("a"), DEFAULT_CALL);
    expect(await countDatagrams(fixture, get)).toEqual(ONE_ROUND);
  });
});

describe("a call through a follower's server", () => {
  /** One round, and the request of the follower's node with its response. */
  const FORWARDED = { "leader > follower": 3, "follower > leader": 3 };

  it("costs one more round trip for a put", async () => {
    const { fixture, follower } = await startServers();
    const put = () => follower.api.put(putRequest("a", "1"), DEFAULT_CALL);
    expect(await countDatagrams(fixture, put)).toEqual(FORWARDED);
  });

  it("costs one more round trip for a get", async () => {
    const { fixture, follower } = await startServers();
    const get = () => follower.api.range(rangeRequest("a"), DEFAULT_CALL);
    expect(await countDatagrams(fixture, get)).toEqual(FORWARDED);
  });

  it("does not wait for the leader's commit notice after a put", async () => {
    const { etcd, sim, leader, follower } = await startServers();
    const { network } = sim.scenario.cluster;
    network.quality = { ...network.quality, minDelayMs: 0.5, maxDelayMs: 0.5 };
    for (const machine of sim.scenario.cluster.machines.values())
      machine.diskQuality = { ...machine.diskQuality, minSyncMs: 1, maxSyncMs: 1 };
    const timePut = async ({ api }: typeof leader): Promise<number> => {
      await sim.runFor(200);
      // The leader delays its notice only for a write that directly follows another.
      await sim.wait(api.put(putRequest("a"), DEFAULT_CALL));
      const startMs = etcd.nowMs;
      return sim.wait(api.put(putRequest("a"), DEFAULT_CALL).then(() => etcd.nowMs - startMs));
    };
    // Forwarding adds one round trip of 1 ms, and nothing else.
    expect((await timePut(follower)) - (await timePut(leader))).toBeLessThan(1.5);
  });
});

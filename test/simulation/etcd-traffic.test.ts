/** Pins the datagrams of one call of etcd's API, which src/transport/TRAFFIC.md explains. */

import { describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import type { WatchResponse } from "../../src/protocol/kv/messages.ts";
import { ANY_STORE } from "../../src/protocol/kv/queries.ts";
import { encodeQueries } from "../../src/protocol/kv/query-codec.ts";
import { countDatagrams } from "../support/etcd/datagram-counts.ts";
import { createWatch, FakeResponseStream } from "../support/etcd/fake-response-stream.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { putRequest, rangeRequest } from "../support/etcd/store-fixture.ts";

async function startServers() {
  const fixture = await SimulatedKvFixture.start();
  const { etcd, sim, services } = fixture;
  const [writer, other] = [services.get(1)!, services.get(2)!];
  /** Writes steadily through one server until the other is several commits behind, or 200 times. */
  const writeUntilLagging = async (): Promise<number> => {
    let keys = 0;
    while (keys < 200 && writer.api.usage().keys - other.api.usage().keys < 2)
      await etcd.put(writer, `key ${keys++}`, "");
    return keys;
  };
  return { fixture, etcd, sim, writer, other, writeUntilLagging };
}

describe("the datagrams of etcd's API", () => {
  const ONE_ROUND = {
    "service > leader": 1,
    "leader > follower": 2,
    "follower > leader": 2,
    "leader > service": 1,
  };

  it("are those of an append for a put", async () => {
    const { fixture, writer } = await startServers();
    const put = () => writer.api.put(putRequest("a", "1"), DEFAULT_CALL);
    expect(await countDatagrams(fixture, put)).toEqual(ONE_ROUND);
  });

  it("are a request and one round of heartbeats for a get", async () => {
    const { fixture, writer } = await startServers();
    const get = () => writer.api.range(rangeRequest("a"), DEFAULT_CALL);
    expect(await countDatagrams(fixture, get)).toEqual(ONE_ROUND);
  });
});

describe("a server beside one that receives a steady stream of writes", () => {
  it("serves a linearizable read without waiting for its next poll", async () => {
    const { etcd, other, writeUntilLagging } = await startServers();
    const keys = await writeUntilLagging();
    expect(keys).toBeLessThan(200);
    const startMs = etcd.nowMs;
    expect(await etcd.list(other)).toHaveLength(keys);
    expect(etcd.nowMs - startMs).toBeLessThan(3);
  });

  it("catches up by itself within 20 ms and a round trip", async () => {
    const { sim, other, writeUntilLagging } = await startServers();
    const keys = await writeUntilLagging();
    await sim.runFor(22);
    expect(other.api.usage().keys).toBe(keys);
  });

  it("starts a new watch after the writes that it has yet to fetch", async () => {
    const { sim, other, writeUntilLagging } = await startServers();
    await writeUntilLagging();
    const stream = new FakeResponseStream<WatchResponse>();
    const handler = other.api.watch(stream, DEFAULT_CALL);
    for (let ms = 0; ms < 3 && stream.isPaused; ms++) await sim.runFor(1);
    expect(stream.isPaused).toBe(false);
    handler.handleRequest(createWatch("a", "z"));
    await sim.runFor(50);
    expect(stream.take()).toMatchObject([{ created: true }]);
  });

  it("starts a new watch even if it cannot catch up", async () => {
    const { sim, other, writeUntilLagging } = await startServers();
    await writeUntilLagging();
    sim.isolate(other);
    const stream = new FakeResponseStream<WatchResponse>();
    other.api.watch(stream, DEFAULT_CALL);
    await sim.runFor(300);
    expect(stream).toMatchObject({ isPaused: false, outcome: null });
  });

  it("returns a result to client.kv without waiting for its next poll", async () => {
    const { etcd, sim, writer, other, writeUntilLagging } = await startServers();
    await writeUntilLagging();
    const index = (await sim.wait(writer.api.metrics())).appliedIndex;
    const body = encodeQueries([{ type: "result", storeId: ANY_STORE, index, skip: 0 }]);
    const startMs = etcd.nowMs;
    expect(await sim.wait(other.api.handleNative(body))).not.toBeNull();
    expect(etcd.nowMs - startMs).toBeLessThan(3);
  });

  it("does not lag while it has a watch", async () => {
    const { etcd, sim, other, writeUntilLagging } = await startServers();
    etcd.watch(other, createWatch("a"));
    await sim.runFor(1_000);
    expect(await writeUntilLagging()).toBe(200);
  });

  it("does not lag after a serializable read", async () => {
    const { etcd, other, writeUntilLagging } = await startServers();
    await etcd.list(other, true);
    expect(await writeUntilLagging()).toBe(200);
  });
});

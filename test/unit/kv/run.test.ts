/** Tests how `StoreService` replaces a server whose replica has stopped, and what it reports. */

import { once } from "node:events";
import { connect } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type EtcdEvent, StoreService, type StoreServiceOptions } from "../../../src/kv/run.ts";
import { EtcdServer } from "../../../src/kv/etcd/server/server.ts";
import { type RaftClient, RaftError } from "../../../src/index.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { until } from "../../support/e2e/wait.ts";
import { stub } from "../../support/stub.ts";

const TRIMMED = new RaftError("TRIMMED", "fell behind", {
  details: { requestedIndex: 2, firstIndex: 9 },
});

/** Runs a `StoreService` on a real port, with fake servers that the test can stop. */
async function start(options: Partial<StoreServiceOptions> = {}) {
  const replicas: PromiseWithResolvers<void>[] = [];
  const spy = vi.spyOn(EtcdServer, "start").mockImplementation(async () => {
    replicas.push(Promise.withResolvers());
    return stub<EtcdServer>({
      stopped: replicas.at(-1)!.promise,
      close: async () => {},
      usage: () => stub({}),
      hasLeader: true,
      concurrency: stub({ interrupt: () => {} }),
      handleNative: async (body) => body,
    });
  });
  const rows = [{ name: "kv", id: 2, snapshot: null, retainedBytes: 0, version: 1 }];
  const client = { stateMachines: async () => rows, close: async () => {} };
  const events: EtcdEvent[] = [];
  const service = await StoreService.start({
    port: { endpoint: { host: "127.0.0.1", port: 0, advertised: [] }, tls: null, sharing: null },
    ...{ clock: systemClock, onProgress: () => {} },
    connect: async (isReplacement) =>
      stub<RaftClient>({ ...client, clusterId: isReplacement ? "second" : "first" }),
    identity: { name: "host", version: "2.0.0", loopbackId: "host", incarnation: "1" },
    clusterIdOfNode: async () => null,
    onEvent: (event) => void events.push(event),
    ...options,
  });
  onTestFinished(async () => {
    await service.close();
    spy.mockRestore();
  });
  await until("a server runs", () => events.at(-1)?.type === "serving");
  const port = events.find((event) => event.type === "listening")?.port ?? 0;
  return { replicas, rows, events, service, port, spy };
}

describe("StoreService", () => {
  it("closes all connections and starts a new server if a trim overtakes the replica", async () => {
    const { replicas, events, port } = await start();
    const socket = connect(port, "127.0.0.1");
    socket.write("GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await once(socket, "data");
    replicas[0]!.reject(TRIMMED);
    await once(socket, "close");
    await until("a second server runs", () => events.length === 4);
    expect(events.slice(2).map(({ type }) => type)).toEqual(["replica stopped", "serving"]);
  });

  it("does not create the state machine again if the replica has missed its deletion", async () => {
    const { replicas, rows, events, service } = await start();
    rows.pop();
    replicas[0]!.reject(TRIMMED);
    await until("the deletion is reported", () => events.at(-1)?.type === "deleted");
    expect(service.status().state).toBe("down");
    expect(replicas).toHaveLength(1);
  });

  it.each(["first", "second"])(
    "serves a node of the %s cluster only while it has that cluster's store",
    async (clusterId) => {
      const { service, replicas, events } = await start({ clusterIdOfNode: async () => clusterId });
      const isServed = async () => (await service.call(Uint8Array.of(1))) !== null;
      const first = await isServed();
      replicas[0]!.reject(new RaftError("CLUSTER_REPLACED", "the cluster has been replaced"));
      await until("a second server runs", () => events.length === 4);
      const served = { first, second: await isServed() };
      expect(served).toEqual({ first: false, second: false, [clusterId]: true });
    },
  );

  it("opens no port and may not create the store if it has no port", async () => {
    const { service, events, spy } = await start({ port: null });
    expect(events).toEqual([{ type: "serving" }]);
    expect(service.status()).toMatchObject({ address: null, state: "serving" });
    expect(spy.mock.calls).toMatchObject([[{ mustExist: true }]]);
  });

  it.each([
    ["waiting", new RaftError("BUSY", "the leader is busy")],
    ["down", new RaftError("CORRUPT_RESPONSE", "the entries are corrupt")],
  ])("reports the state %s after a start has failed with %s", async (state, error) => {
    const { service, replicas, spy } = await start();
    spy.mockRejectedValue(error);
    replicas[0]!.reject(TRIMMED);
    await until("the start has failed", () => service.status().state === state);
    expect(service.status().problem).toBe(state === "down" ? error.message : null);
  });
});

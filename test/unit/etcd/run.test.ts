/** Tests how `runEtcd` replaces a server whose replica has stopped. */

import { once } from "node:events";
import { connect } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type EtcdEvent, runEtcd } from "../../../src/etcd/run.ts";
import { EtcdServer } from "../../../src/etcd/server/server.ts";
import { type RaftClient, RaftError } from "../../../src/index.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { until } from "../../support/e2e/wait.ts";
import { stub } from "../../support/stub.ts";

const TRIMMED = new RaftError("TRIMMED", "fell behind", {
  details: { requestedIndex: 2, firstIndex: 9 },
});

/** Runs `runEtcd` on a real port, with fake servers that the test can stop. */
async function start() {
  const replicas: PromiseWithResolvers<void>[] = [];
  const spy = vi.spyOn(EtcdServer, "start").mockImplementation(async () => {
    replicas.push(Promise.withResolvers());
    return stub<EtcdServer>({ stopped: replicas.at(-1)!.promise, close: async () => {} });
  });
  const rows = [{ name: "etcd", id: 2, snapshot: null, retainedBytes: 0, version: 1 }];
  const client = stub<RaftClient>({ stateMachines: async () => rows, close: async () => {} });
  const events: EtcdEvent[] = [];
  const controller = new AbortController();
  const outcome = runEtcd({
    ...{ port: 0, identify: () => ({}), name: "host", isOnDemand: false, clock: systemClock },
    connect: async () => client,
    signal: controller.signal,
    onEvent: (event) => void events.push(event),
  });
  onTestFinished(async () => {
    controller.abort();
    await outcome;
    spy.mockRestore();
  });
  await until("a server runs", () => events.length === 2);
  const { port } = events.find((event) => event.type === "listening")!;
  return { replicas, rows, events, outcome, port };
}

describe("runEtcd", () => {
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
    const { replicas, rows, outcome } = await start();
    rows.pop();
    replicas[0]!.reject(TRIMMED);
    expect(await outcome).toBe("deleted");
    expect(replicas).toHaveLength(1);
  });
});

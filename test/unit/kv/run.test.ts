/** Tests how `StoreService` acts on the messages of its node, and what it reports. */

import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { assert } from "../../../src/base/assert.ts";
import { decode, encode } from "../../../src/base/schema.ts";
import { type StoreEvent, StoreService, type StoreServiceOptions } from "../../../src/kv/run.ts";
import { EtcdPort } from "../../../src/kv/etcd/port.ts";
import { NodeLink } from "../../../src/kv/replica/node-link.ts";
import { StoreReplica } from "../../../src/kv/replica/replica.ts";
import { Store } from "../../../src/kv/store/store.ts";
import { sleep, systemClock } from "../../../src/base/os/clock.ts";
import { encodeCommand } from "../../../src/formats/kv/commands.ts";
import {
  type NodeMessage,
  nodeMessages,
  type ServiceMessage,
  serviceMessages,
} from "../../../src/formats/kv/pipe-messages.ts";
import { encodePayloads, encodeRecord, RECORD_KIND } from "../../../src/formats/record.ts";
import { type StoreState, UNUSED_STORE } from "../../../src/formats/store-log.ts";
import { findCrashes } from "../../support/e2e/crashes.ts";
import { until } from "../../support/e2e/wait.ts";

const STORE: StoreState = { ...UNUSED_STORE, firstCommandIndex: 3 };
const STATE: NodeMessage<"state"> = {
  type: "state",
  ...{ clusterId: "1".repeat(32), firstTerm: null, term: 1, leaderId: 2, isLeader: false },
  ...{ members: [], isSnapshotNeeded: false, isBehind: false },
  ...{ isDiskFull: false, isOwnDiskFull: false, lagsOnFullDisk: false, isDiverged: false },
  leasesServedAtMs: 0,
  snapshotRoomBytes: null,
};
const COMMAND = encodeCommand({ type: "compact", revision: 1 });

/** Runs a `StoreService` on a real port. The test plays its node, which is a follower. */
async function start(options: Partial<StoreServiceOptions> = {}) {
  const events: StoreEvent[] = [];
  const sent: ServiceMessage[] = [];
  const send = (bytes: Uint8Array): void =>
    void sent.push(decode(serviceMessages, new Uint8Array(bytes)) as ServiceMessage);
  const service = await StoreService.start({
    port: {
      endpoint: { host: "127.0.0.1", port: 0, advertised: [] },
      tls: null,
      users: null,
      sharing: null,
    },
    ...{ clock: systemClock, onProgress: () => {} },
    pipe: { send, isCongested: () => false },
    identity: { name: "host", version: "2.0.0", loopbackId: "host", incarnation: "1" },
    onEvent: (event) => void events.push(event),
    ...options,
  });
  onTestFinished(() => service.close());
  const receive = (message: NodeMessage): void =>
    service.handleMessage(encode(nodeMessages, message));
  const commit = (index: number, payload: Uint8Array): void => {
    const session = { clientId: "c".repeat(32), firstSequence: index };
    const fields = { firstIndex: index, term: 1, kind: RECORD_KIND.command, timeMs: 0, ...session };
    const runs = [encodeRecord(fields, encodePayloads([payload]), 0)];
    receive({
      type: "records",
      runs,
      lastIndex: index,
      lastTerm: 1,
      otherBytes: 0,
      hasChunk: false,
    });
  };
  /** Feeds a store with one command from the beginning. */
  const load = (payload = COMMAND): void => {
    receive({ type: "load", store: STORE, firstIndex: 1 });
    commit(3, payload);
    receive({ type: "loaded" });
  };
  const serving = () => until("a server runs", () => events.at(-1)?.type === "serving");
  receive(STATE);
  return { service, events, sent, receive, load, serving };
}

describe("StoreService", () => {
  it("closes all connections and starts a new server if a trim overtakes the replica", async () => {
    const { events, load, serving } = await start();
    load();
    await serving();
    const socket = connect(events.find((event) => event.type === "listening")!.port, "127.0.0.1");
    socket.write("GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await once(socket, "data");
    load();
    await once(socket, "close");
    await serving();
    expect(events.slice(2)).toMatchObject([
      { type: "stopped" },
      { type: "reloading", cause: "trimmed" },
      { type: "serving" },
    ]);
  });

  it("starts a new server if the store is emptied", async () => {
    const { service, events, receive, load, serving } = await start();
    load();
    await serving();
    const store = { ...STORE, clear: { index: 4, timeMs: 0, revision: 900 } };
    receive({ type: "load", store, firstIndex: 1 });
    expect(events.at(-1)).toEqual({ type: "reloading", cause: "cleared" });
    receive({ type: "loaded" });
    await serving();
    expect(service.status().state).toBe("serving");
  });

  it("serves a store that has never been used", async () => {
    const { receive, serving } = await start({ port: null });
    receive({ type: "load", store: UNUSED_STORE, firstIndex: 5_000 });
    receive({ type: "loaded" });
    await serving();
  });

  it("opens no port if it has none", async () => {
    const { service, events, load, serving } = await start({ port: null });
    load();
    await serving();
    expect(events.map(({ type }) => type)).toEqual(["serving"]);
    expect(service.status()).toMatchObject({ address: null, state: "serving" });
  });

  it("reports that it is waiting if it cannot start without a leader", async () => {
    const { service, receive } = await start();
    receive({ ...STATE, leaderId: null });
    expect(service.status()).toMatchObject({ state: "waiting", problem: null });
  });

  it("is down after an invalid command, and asks for the feed again", async () => {
    const { service, sent, load } = await start();
    load(Uint8Array.of(63));
    expect(service.status()).toMatchObject({
      state: "down",
      problem: expect.stringContaining("cannot apply the command"),
      stoppedAt: { index: 3 },
    });
    expect(findCrashes([service.status().problem!])).toEqual([]);
    await until("it asks again", () => sent.filter(({ type }) => type === "subscribe").length > 1);
  });

  it("reports a failed assertion of the store as a bug, which fails a test on real nodes", async () => {
    const apply = vi.spyOn(Store.prototype, "apply").mockImplementation(() => {
      assert(false, "an invariant does not hold");
    });
    onTestFinished(() => apply.mockRestore());
    const { service, load } = await start();
    load();
    expect(findCrashes([service.status().problem!])).toEqual([
      expect.stringContaining("at index 3: an invariant does not hold (this is a bug in raft)"),
    ]);
  });
});

describe("StoreService on a node that lags on a full disk", () => {
  const FULL = { ...STATE, isDiskFull: true, isOwnDiskFull: true, lagsOnFullDisk: true };
  const WITH_SPACE_BUT_NO_LEADER = { ...STATE, leaderId: null };

  async function startServing() {
    const started = await start();
    const { events, load, serving } = started;
    load();
    await serving();
    const { port } = events.find((event) => event.type === "listening")!;
    const waitFor = (type: StoreEvent["type"]) => until(type, () => events.at(-1)?.type === type);
    return { ...started, port, waitFor, url: `http://127.0.0.1:${port}` };
  }

  it.each<[string, NodeMessage]>([
    ["its port closes", FULL],
    ["its node is removed", { type: "exclusion", reason: "removed" }],
  ])("sends no write of a client that it has disconnected because %s", async (_, message) => {
    const { sent, receive, url } = await startServing();
    const propose = vi.spyOn(StoreReplica.prototype, "propose");
    onTestFinished(() => propose.mockRestore());
    const remove = (key: string) =>
      fetch(`${url}/v3/kv/deleterange`, {
        method: "POST",
        body: JSON.stringify({ key: btoa(key) }),
      }).catch(() => {});
    const writes = [];
    // Four batches can be in flight, so the last writes stay in the queue.
    while (writes.length < 6) {
      writes.push(remove("lock"));
      await until("the write arrives", () => propose.mock.calls.length === writes.length);
    }
    receive(message);
    await Promise.all(writes);
    sent.length = 0;
    // A new leader gets the pending requests immediately, and the queued ones in the next
    // iteration.
    receive({ ...FULL, term: 2, leaderId: 3 });
    await new Promise<void>((resolve) => systemClock.defer(resolve));
    expect(JSON.stringify(sent)).not.toContain("serviceAppend");
  });

  it("keeps its port open if a read fails during an election", async () => {
    const { service, receive } = await start();
    const call = vi.spyOn(NodeLink.prototype, "call");
    onTestFinished(() => call.mockRestore());
    receive(FULL);
    receive({ ...FULL, term: 2 });
    await until("the read has failed", () => call.mock.settledResults[0]!.type === "rejected");
    expect(service.status().problem).toBeNull();
  });

  it("opens the same port again for port 0, and reports if that was taken meanwhile", async () => {
    const { service, receive, waitFor, port, url } = await startServing();
    receive(FULL);
    await waitFor("port released");
    const problem = expect.stringContaining("port is closed, because a full disk");
    expect(service.status()).toMatchObject({ state: "down", address: url, problem });
    const other = createServer().listen(port, "127.0.0.1");
    onTestFinished(() => void other.close());
    await once(other, "listening");
    receive(WITH_SPACE_BUT_NO_LEADER);
    await waitFor("listen failed");
    expect(service.status().problem).toContain("in use");
    other.close();
    await waitFor("listening");
    expect((await fetch(`${url}/version`)).status).toBe(200);
    expect(service.status().problem).toBeNull();
  });

  it("does not start to advertise a port that belongs to another program", async () => {
    const other = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void other.close());
    await once(other, "listening");
    const { port } = other.address() as AddressInfo;
    const endpoint = { host: "127.0.0.1", port, advertised: [] };
    const setStale = vi.spyOn(EtcdPort.prototype, "setStaleOnFullDisk");
    onTestFinished(() => setStale.mockRestore());
    const { service, events, receive } = await start({
      port: { endpoint, tls: null, users: null, sharing: null },
    });
    receive(FULL);
    await until("the store is stale", () => setStale.mock.calls.length > 0);
    // No event shows that the port has acted, which it does five times a second.
    await sleep(systemClock, 500);
    expect((setStale.mock.contexts[0] as EtcdPort).clientUrls()).toEqual([]);
    expect(service.status().problem).toContain("in use");
    other.close();
    receive(WITH_SPACE_BUT_NO_LEADER);
    await until("the port is open", () => events.at(-1)?.type === "listening");
  });

  it("leaves a shared port to the other nodes", async () => {
    let isHeld = false;
    const lock = { tryAcquire: () => (isHeld = true), release: () => void (isHeld = false) };
    const sharing = { lock, isNonMember: () => Promise.resolve(false) };
    const endpoint = { host: "127.0.0.1", port: 0, advertised: [] };
    const { receive } = await start({ port: { endpoint, tls: null, users: null, sharing } });
    expect(isHeld).toBe(true);
    receive(FULL);
    await until("the lock is free", () => !isHeld);
    receive(WITH_SPACE_BUT_NO_LEADER);
    await until("the lock is held again", () => isHeld);
  });
});

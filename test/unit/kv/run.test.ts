/** Tests how `StoreService` acts on the messages of its node, and what it reports. */

import { once } from "node:events";
import { connect } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { assert } from "../../../src/base/assert.ts";
import { decode, encode } from "../../../src/base/schema.ts";
import { type StoreEvent, StoreService, type StoreServiceOptions } from "../../../src/kv/run.ts";
import { Store } from "../../../src/kv/store/store.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { encodeCommand } from "../../../src/protocol/kv/commands.ts";
import {
  type NodeMessage,
  nodeMessages,
  type ServiceMessage,
  serviceMessages,
} from "../../../src/protocol/kv/pipe-messages.ts";
import { encodeQueries } from "../../../src/protocol/kv/query-codec.ts";
import { encodePayloads, encodeRecord, RECORD_KIND } from "../../../src/protocol/record.ts";
import { encodePrefixed, encodeStorePayload } from "../../../src/protocol/state-machines.ts";
import { findCrashes } from "../../support/e2e/crashes.ts";
import { until } from "../../support/e2e/wait.ts";

const ROW = { name: "kv", id: 2, snapshot: null, version: 1 };
const [CLUSTER_ID, OTHER_CLUSTER_ID] = ["1".repeat(32), "2".repeat(32)];
const STATE: NodeMessage<"state"> = {
  type: "state",
  ...{ clusterId: CLUSTER_ID, successorRevision: null, term: 1, leaderId: 2, isLeader: false },
  ...{ members: [], isSnapshotNeeded: false, isBehind: false, isTableFull: false },
  isDiskFull: false,
  leasesServedAtMs: 0,
  snapshotRoomBytes: null,
};
const setClusterId = (clusterId: string): Uint8Array =>
  encodeStorePayload(ROW.id, encodeCommand({ type: "setClusterId", clusterId, revision: 0 }));

/** Runs a `StoreService` on a real port. The test plays its node, which is a follower. */
async function start(options: Partial<StoreServiceOptions> = {}) {
  const events: StoreEvent[] = [];
  const sent: ServiceMessage[] = [];
  const send = (bytes: Uint8Array): void =>
    void sent.push(decode(serviceMessages, bytes) as ServiceMessage);
  const service = await StoreService.start({
    port: { endpoint: { host: "127.0.0.1", port: 0, advertised: [] }, tls: null, sharing: null },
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
  const load = (payload = setClusterId(CLUSTER_ID)): void => {
    receive({ type: "load", row: ROW, firstIndex: 1 });
    commit(3, payload);
    receive({ type: "loaded" });
  };
  const serving = () => until("a server runs", () => events.at(-1)?.type === "serving");
  const hasTriedToCreate = (): boolean =>
    sent.some((it) => it.type === "request" && it.request.type === "createStateMachine");
  receive(STATE);
  return { service, events, sent, receive, commit, load, serving, hasTriedToCreate };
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

  it("does not create the store again after its deletion", async () => {
    const { service, events, receive, load, serving, hasTriedToCreate } = await start();
    load();
    await serving();
    receive({ type: "load", row: null, firstIndex: 1 });
    receive(STATE);
    expect(events.at(-1)?.type).toBe("deleted");
    expect(service.status().state).toBe("down");
    expect(hasTriedToCreate()).toBe(false);
  });

  it("serves the store only once it has the ID of the node's cluster", async () => {
    const { sent, receive, commit, load, serving } = await start();
    const isServed = async (id: number): Promise<boolean> => {
      const body = encodeQueries([{ type: "quota", storeId: ROW.id }]);
      receive({ type: "queries", id, body, isCurrent: true, leaderTerm: 1 });
      const find = () => sent.filter((it) => it.type === "replies").find((it) => it.id === id);
      await until("the service replies", find);
      return find()!.body !== null;
    };
    load(setClusterId(OTHER_CLUSTER_ID));
    expect(await isServed(1)).toBe(false);
    commit(4, setClusterId(CLUSTER_ID));
    await serving();
    expect(await isServed(2)).toBe(true);
  });

  it("creates a missing store if it has a port", async () => {
    const { receive, hasTriedToCreate } = await start();
    receive({ type: "load", row: null, firstIndex: 1 });
    expect(hasTriedToCreate()).toBe(true);
  });

  it("opens no port and does not create the store if it has no port", async () => {
    const { service, events, receive, load, serving, hasTriedToCreate } = await start({
      port: null,
    });
    receive({ type: "load", row: null, firstIndex: 1 });
    expect(hasTriedToCreate()).toBe(false);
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

  it("is down after a command that is not a byte array, and asks for the feed again", async () => {
    const { service, sent, load } = await start();
    load(encodePrefixed({ id: ROW.id, senderId: 0, version: 1, counter: 0 }, Uint8Array.of(5)));
    expect(service.status()).toMatchObject({
      state: "down",
      problem: expect.stringContaining("not a byte array"),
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
    load(setClusterId(CLUSTER_ID));
    expect(findCrashes([service.status().problem!])).toEqual([
      expect.stringContaining("at index 3: an invariant does not hold (this is a bug in raft)"),
    ]);
  });
});

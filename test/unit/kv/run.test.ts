/** Tests how `StoreService` acts on the messages of its node, and what it reports. */

import { once } from "node:events";
import { connect } from "node:net";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { assert } from "../../../src/base/assert.ts";
import { decode, encode } from "../../../src/base/schema.ts";
import { type StoreEvent, StoreService, type StoreServiceOptions } from "../../../src/kv/run.ts";
import { Store } from "../../../src/kv/store/store.ts";
import { systemClock } from "../../../src/base/os/clock.ts";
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
  isDiskFull: false,
  leasesServedAtMs: 0,
  snapshotRoomBytes: null,
};
const COMMAND = encodeCommand({ type: "compact", revision: 1 });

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

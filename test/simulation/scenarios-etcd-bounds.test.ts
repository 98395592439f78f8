/** Tests that no request buys unbounded time or memory, by counting keys and bytes. */

import { describe, expect, it, vi } from "vitest";
import { runToCompletion, type Steps } from "../../src/base/steps.ts";
import type { EtcdCall } from "../../src/kv/etcd/api.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { StoreServer } from "../../src/kv/server/server.ts";
import { LargeResults } from "../../src/kv/server/large-results.ts";
import type { DeferredResult } from "../../src/kv/store/deferred-result.ts";
import { TURN_BYTES } from "../../src/kv/server/turn-budget.ts";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { COMPARE_RESULT, SORT_ORDER, SORT_TARGET } from "../../src/formats/kv/messages.ts";
import { type StoreQuery } from "../../src/formats/kv/queries.ts";
import { decodeReplies, encodeQueries } from "../../src/formats/kv/query-codec.ts";
import { countExaminedKeys } from "../support/etcd/examined-keys.ts";
import { createWatch } from "../support/etcd/fake-response-stream.ts";
import {
  outcomeOf,
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import {
  bytes,
  condition,
  deleteRequest,
  formatKvs,
  op,
  putRequest,
  rangeRequest,
  StoreFixture,
  txnRequest,
} from "../support/etcd/store-fixture.ts";

const KEYS = 1_000;
const times = <Item>(length: number, item: Item): Item[] => Array<Item>(length).fill(item);

/** Starts a cluster with one server, whose store has the keys from "k1000" to "k1999". */
async function startWithKeys() {
  const etcd = await SimulatedEtcdFixture.start();
  const server = await etcd.startServer();
  for (let first = 0; first < KEYS; first += 125) {
    const puts = Array.from({ length: 125 }, (_, at) => op.put(`k${1_000 + first + at}`, "v"));
    await etcd.sim.wait(server.api.txn(txnRequest(puts), DEFAULT_CALL));
  }
  return { etcd, sim: etcd.sim, server, api: server.api };
}

/** Returns a call whose large work waits until the test admits it, as behind unread responses. */
function queuedCall() {
  const waiting: (() => void)[] = [];
  const runLarge = async <Result>(_bytes: number, steps: Steps<Result>): Promise<Result> => {
    await new Promise<void>((resolve) => waiting.push(resolve));
    return runToCompletion(steps);
  };
  const call: EtcdCall = { ...DEFAULT_CALL, runLarge };
  return { call, waiting, admitAll: () => waiting.splice(0).forEach((admit) => admit()) };
}

describe("the ranges of a writing transaction", () => {
  it("are evaluated by the server that responds, but by no other and at no start", async () => {
    const { etcd, sim, api } = await startWithKeys();
    const other = await etcd.startServer();
    const order = { sortTarget: SORT_TARGET.value, sortOrder: SORT_ORDER.ascend, limit: 1 };
    const request = txnRequest([op.put("k1500", "a"), ...times(10, op.range("k", "l", order))]);
    const examined = countExaminedKeys();
    const { responses } = await sim.wait(api.txn(request, DEFAULT_CALL));
    expect(formatKvs(responses[10]!.responseRange!.kvs)).toEqual(["k1500=a"]);
    await etcd.put(other, "after");
    await etcd.put(await etcd.startServer(), "after");
    expect(examined.count).toBeLessThanOrEqual(10 * KEYS);
  });

  it("wait for admission, and survive a compaction up to a limit", async () => {
    const { etcd, sim, server, api } = await startWithKeys();
    const { call, waiting, admitAll } = queuedCall();
    const request = txnRequest([op.put("done"), ...times(127, op.range("k", "l"))]);
    const examined = countExaminedKeys();
    const calls = Array.from({ length: 6 }, () => api.txn(request, call));
    await sim.until("all transactions are applied", () => waiting.length === 6);
    const { revision } = (await etcd.put(server, "k1000", "later")).header;
    expect(examined.count).toBe(0);
    await sim.wait(api.compact({ revision, physical: false }, DEFAULT_CALL));
    expect(examined.count).toBe(4 * 127 * KEYS);
    admitAll();
    expect(await sim.wait(Promise.all(calls.map(outcomeOf)))).toEqual([
      ...times(4, "ok"),
      ...times(2, expect.stringMatching(/^2 the write has taken effect/)),
    ]);
    const { kvs } = (await calls[0]!).responses[127]!.responseRange!;
    expect([kvs.length, formatKvs(kvs)[0]]).toEqual([KEYS, "k1000=v"]);
  });

  it("are evaluated for client.kv by the one service that it asks, for all pages", async () => {
    const { sim, kv } = await SimulatedKvFixture.start();
    const value = "v".repeat(2_000);
    await sim.wait(Promise.all(Array.from({ length: 200 }, (_, at) => kv.put(`k${at}`, value))));
    const examined = countExaminedKeys();
    const keys = { prefix: "k" };
    const success = [{ get: keys }, { delete: keys, previous: true }, { get: keys }];
    const { results } = await sim.wait(kv.transaction({ success }));
    expect(results.map(({ count, entries }) => [count, entries.length])).toEqual([
      [200, 200],
      [200, 200],
      [0, 0],
    ]);
    await sim.runFor(1_000);
    expect(examined.count).toBe(400);
  });
});

describe("a command that is small but slow on every server", () => {
  const compare = times(
    128,
    condition("k", { rangeEnd: bytes("l"), result: COMPARE_RESULT.greater }),
  );
  it.each([
    ["has conditions on many keys", 40, txnRequest([op.put("a")], [], compare)],
    ["keeps a large value", 20, txnRequest([op.put("large", "", { ignoreValue: true })])],
  ])("brings the next snapshot forward if it %s", async (_, count, request) => {
    const { etcd, sim, server, api } = await startWithKeys();
    await etcd.put(server, "large", "v".repeat(1e6));
    const hasSnapshot = async (): Promise<boolean> => {
      await sim.runFor(30_000);
      return (await sim.wait(sim.admin.storeState())).snapshot !== null;
    };
    expect(await hasSnapshot()).toBe(false);
    for (let done = 0; done < count; done++) await sim.wait(api.txn(request, DEFAULT_CALL));
    // A routine snapshot pauses for up to a minute in total.
    await sim.runFor(60_000);
    expect(await hasSnapshot()).toBe(true);
  });
});

describe("a read of many items", () => {
  it("waits for admission before it lists them", async () => {
    const { etcd, sim, server, api } = await startWithKeys();
    const id = await etcd.grant(server, 60);
    const grants = times(200, { id: 0n, ttl: 60 }).map((each) =>
      api.leaseGrant(each, DEFAULT_CALL),
    );
    await sim.wait(Promise.all(grants));
    const puts = Array.from({ length: 200 }, (_, at) => putRequest(`a${at}`, "", { lease: id }));
    await sim.wait(Promise.all(puts.map((each) => api.put(each, DEFAULT_CALL))));
    const { call, waiting, admitAll } = queuedCall();
    const reads = Promise.all([
      api.range(rangeRequest("k", "l", { limit: 500 }), call).then(({ kvs }) => kvs.length),
      api.leaseLeases({}, call).then(({ leases }) => leases.length),
      api.leaseTimeToLive({ id, keys: true }, call).then(({ keys }) => keys.length),
    ]);
    await sim.runFor(500);
    expect(waiting).toHaveLength(3);
    admitAll();
    expect(await sim.wait(reads)).toEqual([500, 201, 200]);
  });

  it("does not delay the keys of a small lease in a large store", async () => {
    const { etcd, sim, server, api } = await startWithKeys();
    const id = await etcd.grant(server, 60);
    await sim.wait(api.put(putRequest("a", "", { lease: id }), DEFAULT_CALL));
    const { call, waiting } = queuedCall();
    const read = api.leaseTimeToLive({ id, keys: true }, call);
    await sim.runFor(500);
    expect(waiting).toHaveLength(0);
    expect((await sim.wait(read)).keys).toEqual([bytes("a")]);
  });
});

describe("the responses that have the same value", () => {
  it("share one copy of it", async () => {
    const { etcd, sim, server, api } = await startWithKeys();
    // Make the store allocate a buffer of its full size, of which the value is a small part.
    for (let count = 0; count < 25; count++) await etcd.put(server, "other", "v".repeat(100_000));
    const watches = [1, 2].map(() => etcd.watch(server, createWatch("a")).stream);
    await etcd.put(server, "a", "v".repeat(20_000));
    const request = txnRequest([op.put("b"), ...times(127, op.range("a"))]);
    const { responses } = await sim.wait(api.txn(request, DEFAULT_CALL));
    const kvs = [
      ...responses.slice(1).map(({ responseRange }) => responseRange!.kvs[0]!),
      ...watches.map((stream) => stream.responses.at(-1)!.events[0]!.kv),
    ];
    const buffers = new Set(kvs.map(({ value }) => value.buffer));
    // The copy also has the key, of one byte.
    expect([...buffers].map(({ byteLength }) => byteLength)).toEqual([20_001]);
  });
});

describe("the queries of client.kv", () => {
  const repliesOf = (body: Uint8Array | null) => {
    const batch = decodeReplies(body!);
    return typeof batch === "string" ? [] : batch.filter((reply) => reply !== null);
  };

  /** Returns a function that passes queries to a server, without the pipe's limits and delays. */
  function connectTo({ api }: SimulatedServer) {
    const usage = vi.spyOn(StoreServer.prototype, "usage");
    api.usage();
    const server = usage.mock.contexts[0] as StoreServer;
    usage.mockRestore();
    return (queries: StoreQuery[]) =>
      server.handleQueries({ body: encodeQueries(queries), isCurrent: true, leaderTerm: null });
  }

  it("end a batch once they have examined many keys", async () => {
    const { sim, server } = await startWithKeys();
    const filtered = op.range("k", "l", { minModRevision: 99 });
    const command = encodeCommand({ type: "txn", request: txnRequest(times(16, filtered)) });
    const queries = times<StoreQuery>(20, { type: "txn", command });
    const examined = countExaminedKeys();
    const replies = repliesOf(await sim.wait(connectTo(server)(queries)));
    expect([replies.length, examined.count]).toEqual([10, 160 * KEYS]);
  });

  it.each(["range", "watch"] as const)("of type %s take turns to reply", async (type) => {
    const etcd = await SimulatedEtcdFixture.start();
    const server = await etcd.startServer();
    const target = { key: bytes("a"), rangeEnd: bytes("") };
    const query: StoreQuery =
      type === "range"
        ? { type, ...target, revision: 0, limit: 1, keysOnly: false }
        : { type, ...target, from: 2, skip: 0 };
    const send = connectTo(server);
    let turnBytes = 0;
    let maxTurnBytes = 0;
    const ask = async (): Promise<void> => {
      const { length } = (await send([query]))!;
      if (turnBytes === 0) server.simClient.process.clock.defer(() => (turnBytes = 0));
      maxTurnBytes = Math.max(maxTurnBytes, (turnBytes += length));
      if (length < 1e6) await ask();
    };
    const askAll = () => Promise.all(times(60, ask).map((each) => each()));
    const polls = type === "watch" ? askAll() : null;
    await etcd.put(server, "a", "v".repeat(1e6));
    await etcd.sim.wait(polls ?? askAll());
    // The test's turns are offset from the server's, so one of them can overlap two.
    expect(maxTurnBytes).toBeLessThan(2 * TURN_BYTES + 2e6);
  });
});

describe("a large result for client.kv", () => {
  const gets = times(100, { get: { prefix: "k" } });
  it.each([
    ["a read", gets],
    ["a write", [{ put: "done", value: "" }, ...gets]],
  ])("of %s is evaluated with pauses", async (_, success) => {
    const { sim, kv } = await SimulatedKvFixture.start();
    await sim.wait(Promise.all(Array.from({ length: 250 }, (_, at) => kv.put(`k${at}`, ""))));
    const examined = countExaminedKeys();
    const outcomes = await sim.wait(Promise.all([1, 2].map(() => kv.transaction({ success }))));
    expect(outcomes.map(({ results }) => results.at(-1)!.entries.length)).toEqual([250, 250]);
    expect(examined.longestRun).toBe(250);
  });

  it("survives a compaction during its evaluation", async () => {
    const fixture = new StoreFixture();
    for (let at = 0; at < 5_000; at++) fixture.put(`k${at}`);
    const request = deleteRequest("\0", "\0", true);
    const result = fixture.applyOnly({ type: "deleteRange", request }) as DeferredResult;
    const large = new LargeResults({ defer: (run) => void setImmediate(run) });
    const response = large.evaluate(() => result);
    await Promise.resolve();
    const { revision } = fixture.store;
    large.handleCompacting(revision);
    fixture.apply({ type: "compact", revision });
    expect(await response).toMatchObject({ prevKvs: { length: 5_000 } });
  });
});

describe("the Lock and Election services", () => {
  it("reject a call while the names of the pending ones are too large", async () => {
    const { sim, api } = await startWithKeys();
    const ended = new AbortController();
    const observe = (call: EtcdCall) =>
      outcomeOf(api.concurrency.observe({ name: new Uint8Array(1e6) }, call).next());
    const observers = times(16, { ...DEFAULT_CALL, signal: ended.signal }).map(observe);
    const lock = () =>
      outcomeOf(api.concurrency.lock({ name: bytes("a"), lease: 0n }, DEFAULT_CALL));
    expect(await sim.wait(lock())).toBe("8 etcdserver: too many requests");
    ended.abort();
    await sim.wait(Promise.allSettled(observers));
    expect(await sim.wait(lock())).toBe("ok");
  });

  it("take turns to search a long queue", async () => {
    const { etcd, sim, server, api } = await startWithKeys();
    const name = bytes("e");
    const ids = await sim.wait(
      Promise.all(
        times(200, { id: 0n, ttl: 600 }).map((each) => api.leaseGrant(each, DEFAULT_CALL)),
      ),
    );
    await etcd.put(server, "e/first");
    for (let first = 0; first < KEYS; first += 125) {
      const puts = Array.from({ length: 125 }, (_, at) => op.put(`e/k${1_000 + first + at}`));
      await sim.wait(api.txn(txnRequest(puts), DEFAULT_CALL));
    }
    const observers = ids.map(() => api.concurrency.observe({ name }, DEFAULT_CALL));
    await sim.wait(Promise.all(observers.map((changes) => changes.next())));
    for (const { id } of ids)
      void outcomeOf(api.concurrency.lock({ name, lease: id }, DEFAULT_CALL));
    await sim.runFor(2_000);
    const examined = countExaminedKeys();
    const leaders = Promise.all(observers.map((changes) => changes.next()));
    const firstTurn = api
      .deleteRange(deleteRequest("e/first"), DEFAULT_CALL)
      .then(() => examined.count);
    expect(await sim.wait(firstTurn)).toBeLessThan(170_000);
    const keys = (await sim.wait(leaders)).map(({ value }) => formatKvs([value.kv])[0]);
    expect(keys).toEqual(times(200, "e/k1000="));
  });

  it("do not search the candidates for an observer while the leader stays", async () => {
    const { etcd, sim, server, api } = await startWithKeys();
    for (const key of ["e/1", "e/2", "e/3"]) await etcd.put(server, key);
    const changes = api.concurrency.observe({ name: bytes("e") }, DEFAULT_CALL);
    await sim.wait(changes.next());
    const examined = countExaminedKeys();
    await etcd.put(server, "e/4");
    await etcd.put(server, "e/1", "new");
    expect(formatKvs([(await sim.wait(changes.next())).value.kv])).toEqual(["e/1=new"]);
    expect(examined.count).toBe(0);
  });
});

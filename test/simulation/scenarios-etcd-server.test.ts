/** Tests the keys, watches, errors and life cycle of etcd servers, on a simulated cluster. */

import { beforeEach, describe, expect, it } from "vitest";
import { encode } from "../../src/base/schema.ts";
import { MAX_REQUEST_BYTES } from "../../src/formats/kv/limits.ts";
import { COMPARE_TARGET } from "../../src/formats/kv/messages.ts";
import { DEFAULT_CALL, MAX_CLUSTER_WAIT_MS } from "../../src/kv/etcd/server/failures.ts";
import { MAX_PENDING_CALLS } from "../../src/kv/etcd/server/server.ts";
import { encodeChunk, snapshotPayload } from "../../src/formats/store-log.ts";
import { appendRequest, connectProposer, send } from "../support/etcd/raw-appends.ts";
import { createWatch, formatWatchResponse } from "../support/etcd/fake-response-stream.ts";
import {
  LEADER_CALL,
  outcomeOf,
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import {
  condition,
  deleteRequest,
  op,
  putRequest,
  rangeRequest,
  txnRequest,
} from "../support/etcd/store-fixture.ts";

const TIMEOUT = "14 etcdserver: request timed out";
const NO_LEADER = "14 etcdserver: no leader";

let etcd: SimulatedEtcdFixture;
let server: SimulatedServer;

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  server = await etcd.startServer();
});

const wait = <T>(promise: Promise<T>): Promise<T> => etcd.sim.wait(promise);
const statusOf = ({ api }: SimulatedServer) => wait(api.status({}, DEFAULT_CALL));

describe("reading keys", () => {
  it("waits for the writes of other servers, unless the read is serializable", async () => {
    const other = await etcd.startServer();
    etcd.isolate(other);
    await etcd.put(server, "a", "1");
    const readInTxn = (serializable: boolean) =>
      other.api.txn(txnRequest([op.range("a", "", { serializable })]), DEFAULT_CALL);
    expect(await etcd.list(other, true)).toEqual([]);
    expect((await wait(readInTxn(true))).header.revision).toBe(1);
    const reads = Promise.all([readInTxn(false), other.api.range(rangeRequest("a"), DEFAULT_CALL)]);
    const { lastIndex } = etcd;
    await etcd.sim.runFor(500);
    etcd.isolate(other, "heal");
    expect((await wait(reads)).map(({ header }) => header.revision)).toEqual([2, 2]);
    expect(etcd.lastIndex).toBe(lastIndex);
  });

  it("does not confirm a lost lock to a transaction that has only conditions", async () => {
    const { header } = await etcd.put(server, "lock");
    const other = await etcd.startServer();
    etcd.isolate(server);
    await wait(other.api.deleteRange(deleteRequest("lock"), DEFAULT_CALL));
    const isOwner = condition("lock", {
      target: COMPARE_TARGET.create,
      createRevision: header.revision,
    });
    const check = server.api.txn(txnRequest([], [], [isOwner]), DEFAULT_CALL);
    etcd.isolate(server, "heal");
    expect((await wait(check)).succeeded).toBe(false);
  });

  it("gives the same results on an old and a new server after a compaction and a trim", async () => {
    for (const [key, value] of ["a1", "b1", "a2", "c1"]) await etcd.put(server, key!, value);
    await wait(server.api.deleteRange(deleteRequest("b"), DEFAULT_CALL));
    await wait(server.api.compact({ revision: 5, physical: true }, DEFAULT_CALL));
    await wait(server.api.defragment({}, DEFAULT_CALL));
    await etcd.trim();
    const other = await etcd.startServer();
    const conditions = [condition("a", { version: 2 }), condition("b")];
    const past = op.range("a", "z", { revision: 5 });
    const txn = txnRequest([past, op.put("d", "1")], [op.put("d", "wrong")], conditions);
    expect(await wait(other.api.txn(txn, DEFAULT_CALL))).toMatchObject({
      responses: [{ responseRange: { count: 3 } }, {}],
    });
    for (const each of [server, other]) {
      expect(await etcd.list(each)).toEqual(["a=2", "c=1", "d=1"]);
      const read = each.api.range(rangeRequest("a", "", { revision: 4 }), DEFAULT_CALL);
      expect(await etcd.outcome(read)).toBe(
        "11 etcdserver: mvcc: required revision has been compacted",
      );
    }
  });
});

describe("the error of a call", () => {
  it("is etcd's for an invalid or large request, which is not proposed", async () => {
    const { api } = server;
    const { lastIndex } = etcd;
    const calls = [
      api.range(rangeRequest(""), DEFAULT_CALL),
      api.put(putRequest(""), DEFAULT_CALL),
      api.deleteRange(deleteRequest(""), DEFAULT_CALL),
      api.txn(txnRequest([op.put("a"), op.put("a")]), DEFAULT_CALL),
      api.put(putRequest("a", ".".repeat(MAX_REQUEST_BYTES)), DEFAULT_CALL),
    ];
    expect(await wait(Promise.all(calls.map(outcomeOf)))).toEqual([
      ...Array<string>(3).fill("3 etcdserver: key is not provided"),
      "3 etcdserver: duplicate key given in txn request",
      "3 etcdserver: request is too large",
    ]);
    expect(etcd.lastIndex).toBe(lastIndex);
  });

  it("names the alternative if a client raises an alarm", async () => {
    const request = { action: 1, alarm: 1 };
    const outcome = await etcd.outcome(server.api.alarm(request, DEFAULT_CALL));
    expect(outcome).toMatch(/^12 .*does not support raising alarms.*'raft status'/);
  });

  it("is a timeout if a write has taken effect but its response is lost", async () => {
    const { machines, network } = etcd.sim.scenario.cluster;
    const other = await etcd.startServer();
    await etcd.put(other, "a", "1");
    for (const { host } of machines.values()) network.cut(host, other.machine.host);
    expect(await etcd.outcome(other.api.put(putRequest("a", "2"), LEADER_CALL))).toBe(TIMEOUT);
    expect(await etcd.list(server)).toEqual(["a=2"]);
  });

  it("is a timeout if the server closes while a write is in flight", async () => {
    const write = outcomeOf(server.api.put(putRequest("a"), DEFAULT_CALL));
    const { lastIndex } = etcd;
    await etcd.sim.until("the leader appends the write", () => etcd.lastIndex > lastIndex);
    server.service.runner.close();
    expect(await write).toBe(TIMEOUT);
  });

  it("is a timeout without a quorum, after etcd's time or that of the client", async () => {
    const { scenario } = etcd.sim;
    for (const machine of scenario.cluster.others(scenario.leader()!)) machine.kill();
    await etcd.sim.runFor(5_000);
    const startedMs = etcd.nowMs;
    const write = outcomeOf(server.api.put(putRequest("a"), DEFAULT_CALL));
    const read = outcomeOf(server.api.range(rangeRequest("a"), DEFAULT_CALL));
    const shortRead = server.api.range(rangeRequest("a"), { ...DEFAULT_CALL, timeoutMs: 1_000 });
    expect(await etcd.outcome(shortRead)).toBe("4 context deadline exceeded");
    expect(etcd.nowMs - startedMs).toBeCloseTo(1_000, -2);
    expect(await wait(Promise.all([write, read]))).toEqual([TIMEOUT, TIMEOUT]);
    expect(etcd.nowMs - startedMs).toBeCloseTo(MAX_CLUSTER_WAIT_MS, -3);
  });

  it.each(["store", "disk"])("is etcd's for exceeded space if the %s is full", async (full) => {
    if (full === "store") {
      etcd.limits = { ...etcd.limits, defaultQuotaBytes: 100_000 };
      server = await etcd.startServer(server.machine);
    } else {
      for (const { disk } of etcd.sim.scenario.cluster.machines.values())
        disk.capacityBytes = 500_000;
      await etcd.sim.runFor(3_000);
    }
    let outcome = "ok";
    for (let count = 0; outcome === "ok" && count < 100; count++) {
      const request = putRequest(`key ${count}`, ".".repeat(8_000));
      outcome = await etcd.outcome(server.api.put(request, DEFAULT_CALL));
    }
    expect(outcome).toBe("8 etcdserver: mvcc: database space exceeded");
    expect(await etcd.list(server)).not.toEqual([]);
  });

  it("is etcd's for overload while too many calls are pending, except for renewals", async () => {
    const id = await etcd.grant(server, 60);
    const read = () => server.api.range(rangeRequest("a"), DEFAULT_CALL);
    const pending = Promise.all(Array.from({ length: MAX_PENDING_CALLS }, read));
    const rejected = [read(), server.api.put(putRequest("a"), DEFAULT_CALL)].map(outcomeOf);
    const { stream, handler } = etcd.keepAlive(server);
    handler.handleRequest({ id });
    expect(await Promise.all(rejected)).toEqual(Array(2).fill("8 etcdserver: too many requests"));
    await wait(pending);
    await etcd.put(server, "a");
    expect(stream.responses).toMatchObject([{ ttl: 60 }]);
  });
});

describe("a watch", () => {
  it("continues through elections, snapshots and trims, even if it requires a leader", async () => {
    const other = await etcd.startServer();
    const { stream, handler } = etcd.watch(other, createWatch("a"), LEADER_CALL);
    for (const value of "123") {
      await etcd.sim.runFor(1_900);
      // Only one partition, because each lengthens the election timeout, until the watch must end.
      const follower = etcd.sim.scenario.leader() === other.machine ? server : other;
      if (value === "1") await etcd.replaceLeader();
      else await wait(etcd.sim.admin.transferLeadership(follower.machine.id));
      await etcd.put(server, "a", value);
      await wait(other.api.defragment({}, DEFAULT_CALL));
      await etcd.list(server);
      await etcd.trim();
    }
    handler.handleRequest({ progressRequest: {} });
    expect(stream.outcome).toBeNull();
    expect(stream.responses.map(formatWatchResponse)).toEqual([
      "#0 @1: created",
      ...["#0 @2: put a=1", "#0 @3: put a=2", "#0 @4: put a=3"],
      "#-1 @4: progress",
    ]);
  });

  it("on a lagging server misses nothing, even if the events are compacted at once", async () => {
    const other = await etcd.startServer();
    etcd.isolate(other);
    const { header } = await etcd.put(server, "a", "1");
    const startRevision = header.revision + 1;
    const { stream, handler } = etcd.watch(other, createWatch("a", "", { startRevision }));
    handler.handleRequest(createWatch("a"));
    for (const value of "23") await etcd.put(server, "a", value);
    await wait(server.api.compact({ revision: 4, physical: false }, DEFAULT_CALL));
    etcd.isolate(other, "heal");
    await etcd.list(other);
    expect(stream.responses.map(formatWatchResponse)).toEqual([
      ...["#0 @1: created", "#1 @1: created", "#1 @2: put a=1"],
      ...["#0 @3: put a=2", "#1 @3: put a=2", "#0 @4: put a=3", "#1 @4: put a=3"],
    ]);
  });
});

describe("a server that is cut off", () => {
  it.each(["beside a follower", "beside the leader"])(
    "%s ends the streams that require a leader, and recovers with a term that has not fallen",
    async (place) => {
      const { scenario } = etcd.sim;
      if (place === "beside a follower") server = await etcd.startServer();
      const { header } = await etcd.put(server, "a");
      const strict = [
        etcd.watch(server, createWatch("a"), LEADER_CALL).stream,
        etcd.keepAlive(server, LEADER_CALL).stream,
      ];
      const patient = etcd.watch(server, createWatch("a")).stream;
      etcd.isolate(server);
      await etcd.sim.runFor(2_900);
      expect(strict.map(({ outcome }) => outcome)).toEqual([null, null]);
      await etcd.sim.runFor(1_300);
      strict.push(etcd.watch(server, createWatch("a"), LEADER_CALL).stream);
      expect(strict.map(({ outcome }) => `14 ${outcome}`)).toEqual(Array(3).fill(NO_LEADER));
      expect(await outcomeOf(server.api.put(putRequest("a"), LEADER_CALL))).toBe(NO_LEADER);
      expect(await statusOf(server)).toMatchObject({
        header: { raftTerm: header.raftTerm },
        leader: 0n,
        errors: ["etcdserver: no leader"],
      });
      expect(await server.api.health({ serializable: false })).toBe("etcdserver: no leader");
      expect(await server.api.health({ serializable: true })).toBeNull();

      scenario.cluster.network.healAll();
      await etcd.sim.runFor(2_000);
      const after = await wait(server.api.put(putRequest("a"), LEADER_CALL));
      expect(after.header.raftTerm).toBe(scenario.replica(scenario.leader()!.id).core.term);
      expect(patient.responses).toHaveLength(2);
      expect(await wait(server.api.health({ serializable: false }))).toBeNull();
    },
  );

  it("is told apart from one that was frozen", async () => {
    const { stream } = etcd.watch(server, createWatch("a"), LEADER_CALL);
    await etcd.sim.runFor(100);
    server.simClient.process.pause();
    await etcd.sim.runFor(10_000);
    server.simClient.process.resume();
    await etcd.sim.runFor(4_000);
    expect(stream.outcome).toBeNull();
  });
});

describe("the identity of a server", () => {
  it("has the cluster ID and term of the other servers, and a member ID of its own", async () => {
    const { header } = await statusOf(server);
    const { lastIndex } = etcd;
    const other = (await statusOf(await etcd.startServer())).header;
    expect(other).toMatchObject({ clusterId: header.clusterId, raftTerm: header.raftTerm });
    expect(other.memberId).not.toBe(header.memberId);
    expect(etcd.lastIndex).toBe(lastIndex);
  });

  it("has a size even if the store is empty, because JSON omits a field that is 0", async () => {
    expect((await statusOf(server)).dbSize).toBeGreaterThan(0);
  });

  it("changes before the first write after a recovery, which also compacts the history", async () => {
    const { scenario } = etcd.sim;
    await etcd.put(server, "a", "kept");
    await etcd.sim.runFor(200);
    const survivor = scenario.follower();
    survivor.kill();
    const { header: before } = await etcd.put(server, "a", "lost");
    const next = await etcd.startServer(await etcd.recoverFrom(survivor.id));
    const { header } = await statusOf(next);
    expect(header.clusterId).not.toBe(before.clusterId);
    expect(header.revision).toBeGreaterThan(before.revision + 1);
    expect(header.raftTerm).toBeGreaterThan(before.raftTerm);
    const resumed = etcd.watch(next, createWatch("a", "", { startRevision: before.revision + 1 }));
    expect(await etcd.list(next)).toEqual(["a=kept"]);
    expect(resumed.stream.responses[1]).toMatchObject({ compactRevision: header.revision });
  });

  it("stays if the store is emptied, which stops the server and its streams", async () => {
    const before = await statusOf(server);
    const { stream } = etcd.watch(server, createWatch("a"));
    await wait(etcd.sim.admin.kv.clear());
    await etcd.sim.until("a new server runs", () => server.events.length === 4);
    expect(server.events.map(({ type }) => type)).toEqual([
      "serving",
      "stopped",
      "reloading",
      "serving",
    ]);
    expect(stream.outcome).toBe("etcdserver: server stopped");
    expect(await outcomeOf(statusOf(server))).toBe("14 etcdserver: server stopped");
    const after = await statusOf(await etcd.startServer());
    expect(after.header.clusterId).toBe(before.header.clusterId);
  });
});

describe("a program that appends records of the store with the cluster key", () => {
  async function problemOf({ service: { runner } }: Pick<SimulatedServer, "service">) {
    await etcd.sim.until("the service is down", () => runner.status().state === "down");
    return runner.status().problem;
  }

  it("stops the server with an unknown command", async () => {
    await wait(connectProposer(etcd.sim.admin).propose(Uint8Array.of(63)));
    expect(await problemOf(server)).toContain("code 63 is unknown");
    expect(server.service.etcd).toBeNull();
  });

  it("keeps a server from starting if its snapshot is in the log", async () => {
    const fields = { attemptId: 1, lastIncludedIndex: etcd.lastIndex, bytes: 99, revision: 1 };
    const chunk = encodeChunk({ attemptId: 1, counter: 0, content: Buffer.alloc(99, 99) });
    const record = encode(snapshotPayload, fields);
    await wait(send(etcd.sim.admin, appendRequest("chunk", chunk, "c".repeat(32))));
    await wait(send(etcd.sim.admin, appendRequest("snapshot", record)));
    const started = await etcd.spawnService(server.machine);
    expect(await problemOf(started)).toMatch(/cannot load the snapshot .*its format is unknown/);
  });
});

/**
 * Tests what a large store costs: the log that a server writes and reads, and no client's lease.
 */

import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { StoreRunner } from "../../src/kv/runner.ts";
import { KeySpace } from "../../src/kv/store/key-space.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { LARGE_COMMAND_KEYS } from "../../src/kv/leases/lessor.ts";
import type { LeaseId } from "../../src/formats/kv/messages.ts";
import {
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import { deleteRequest, op, txnRequest } from "../support/etcd/store-fixture.ts";

let etcd: SimulatedEtcdFixture;
let server: SimulatedServer;

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
});

const deleteAll = () =>
  etcd.sim.wait(server.api.deleteRange(deleteRequest("k", "l"), DEFAULT_CALL));

describe("a lease with a TTL of 2 s, whose server is slower than another", () => {
  /** Each function prepares a command that takes long, and returns a function that runs it. */
  const COMMANDS: Record<string, (id: LeaseId) => Promise<() => Promise<unknown>>> = {
    "a large deletion": async () => deleteAll,
    "the revocation of a large lease": async (id) => () =>
      etcd.sim.wait(server.api.leaseRevoke({ id }, DEFAULT_CALL)),
    async "a large compaction"() {
      const { revision } = (await deleteAll()).header;
      await etcd.sim.runFor(5_000);
      return () => etcd.sim.wait(server.api.compact({ revision, physical: false }, DEFAULT_CALL));
    },
  };
  let slow: SimulatedServer;
  let largeLease: LeaseId;

  beforeEach(async () => {
    server = await etcd.startServer();
    slow = await etcd.startServer();
    const lease = (largeLease = await etcd.grant(server, 1_000));
    for (let first = 0; first < LARGE_COMMAND_KEYS; first += 125) {
      const puts = Array.from({ length: 125 }, (_, i) => op.put(`k${first + i}`, "", { lease }));
      await etcd.sim.wait(server.api.txn(txnRequest(puts), DEFAULT_CALL));
    }
  });

  const renew = (id: LeaseId) => etcd.keepAlive(slow).handler.handleRequest({ id });

  /** Runs a command after which the slow server stalls, and checks which leases are left. */
  async function expectSurvival(run: () => Promise<unknown>): Promise<void> {
    const grant = () => etcd.grant(slow, 2);
    const [early, late, dead] = [await grant(), await grant(), await grant()];
    await run();
    // A renewal that the server sent before it stalled can follow the command in the log.
    renew(late);
    await etcd.sim.runFor(50);
    slow.simClient.process.pause();
    await etcd.sim.runFor(3_500);
    slow.simClient.process.resume();
    for (let count = 0; count < 8; count++) {
      for (const id of [early, late]) renew(id);
      await etcd.sim.runFor(600);
    }
    const { leases } = await etcd.sim.wait(server.api.leaseLeases({}, DEFAULT_CALL));
    const exists = (wanted: LeaseId) => leases.some(({ id }) => id === wanted);
    expect([early, late, dead].map(exists)).toEqual([true, true, false]);
  }

  it.each(Object.entries(COMMANDS))(
    "survives %s, unless its holder is dead",
    async (_, prepare) => {
      await expectSurvival(await prepare(largeLease));
    },
  );

  it("survives a pause that no command announces, if the store has a million keys", async () => {
    const size = vi.spyOn(KeySpace.prototype, "size", "get").mockReturnValue(1e6);
    onTestFinished(() => size.mockRestore());
    await expectSurvival(async () => {});
  });

  it("survives a snapshot that takes longer than the TTL", async () => {
    for (const machine of etcd.sim.scenario.cluster.machines.values())
      machine.diskQuality = { ...machine.diskQuality, minSyncMs: 50, maxSyncMs: 50 };
    const id = await etcd.grant(slow, 2);
    const snapshot = { isDone: false, startedMs: etcd.nowMs };
    void slow.api.defragment({}, DEFAULT_CALL).then(() => (snapshot.isDone = true));
    while (!snapshot.isDone) {
      renew(id);
      await etcd.sim.runFor(600);
    }
    expect(etcd.nowMs - snapshot.startedMs).toBeGreaterThan(4_000);
    const { leases } = await etcd.sim.wait(server.api.leaseLeases({}, DEFAULT_CALL));
    expect(leases).toContainEqual({ id });
  });
});

describe("an idle server", () => {
  it("frees the memory of the versions that a compaction has discarded", async () => {
    const reclaim = vi.spyOn(KeySpace.prototype, "reclaim");
    onTestFinished(() => reclaim.mockRestore());
    server = await etcd.startServer();
    for (let i = 0; i < 40; i++)
      await etcd.put(server, i % 5 === 0 ? `live${i}` : `k${i}`, ".".repeat(100));
    const { revision } = (await deleteAll()).header;
    await etcd.sim.wait(server.api.compact({ revision, physical: false }, DEFAULT_CALL));
    await etcd.sim.runFor(1_000);
    expect(reclaim.mock.calls.length).toBeGreaterThan(1);
    expect((reclaim.mock.contexts[0] as KeySpace).canReclaim).toBe(false);
    expect(await etcd.list(server)).toHaveLength(8);
  });
});

describe("a starting server", () => {
  const KEYS = 50;
  const VALUE = ".".repeat(5_000);

  beforeEach(async () => {
    etcd.snapshotLimits = {
      ...etcd.snapshotLimits,
      minLogBytes: 20_000,
      chunkBytes: 20_000,
      quietMs: 100,
    };
    server = await etcd.startServer();
    for (let i = 0; i < KEYS; i++) await etcd.put(server, `k${i}`, VALUE);
  });

  /** Discards the history, starts a server, and returns the size of the messages that it gets. */
  async function countBytesOfStart(): Promise<number> {
    const { revision } = (await etcd.put(server, "last")).header;
    await etcd.sim.wait(server.api.compact({ revision, physical: false }, DEFAULT_CALL));
    await etcd.sim.runFor(1_000);
    const handleMessage = vi.spyOn(StoreRunner.prototype, "handleMessage");
    const { service } = await etcd.startServer();
    service.kill();
    const { calls, contexts } = handleMessage.mock;
    const received = calls.filter((_, at) => contexts[at] === service.runner);
    handleMessage.mockRestore();
    return received.reduce((sum, [{ length }]) => sum + length, 0);
  }

  it("reads at most twice the store, however often the keys were overwritten", async () => {
    for (let round = 0; round < 8; round++) {
      for (let i = 0; i < KEYS / 3; i++) await etcd.put(server, `k${i}`, VALUE);
      const ratio = (await countBytesOfStart()) / (KEYS * VALUE.length);
      expect(ratio).toBeGreaterThan(1);
      expect(ratio).toBeLessThan(2);
    }
  });

  it("does not read the keys that were deleted after the last snapshot", async () => {
    await etcd.sim.wait(server.api.defragment({}, DEFAULT_CALL));
    await deleteAll();
    expect(await countBytesOfStart()).toBeLessThan(20_000);
  });
});

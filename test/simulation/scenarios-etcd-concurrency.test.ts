/** Tests the Lock and Election services under faults. The comparison with etcd tests the rest. */

import { beforeEach, describe, expect, it } from "vitest";
import { MAX_UNREAD_CHANGES } from "../../src/kv/etcd/server/concurrency.ts";
import { DEFAULT_CALL, MAX_CLUSTER_WAIT_MS } from "../../src/kv/etcd/server/failures.ts";
import { EMPTY_RANGE } from "../../src/formats/kv/commands.ts";
import { deadlineError } from "../../src/formats/kv/errors.ts";
import { poolUserOf } from "../../src/service/pool.ts";
import { MAX_PENDING_CALLS } from "../../src/kv/etcd/server/server.ts";
import {
  LEADER_CALL,
  outcomeOf,
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import { bytes, formatKvs } from "../support/etcd/store-fixture.ts";

const name = bytes("m");

let etcd: SimulatedEtcdFixture;
let server: SimulatedServer;
let other: SimulatedServer;

const wait = <T>(promise: Promise<T>): Promise<T> => etcd.sim.wait(promise);

// Lease 1 holds the lock, and leases 2 and 3 are unused.
beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  // Neither server is beside the leader, so both outlive it.
  await etcd.startServer();
  [server, other] = [await etcd.startServer(), await etcd.startServer()];
  for (const id of [1n, 2n, 3n]) await wait(server.api.leaseGrant({ id, ttl: 600 }, DEFAULT_CALL));
  expect((await lock(server, 1n)).outcome).toBe("ok");
});

async function lock({ api }: SimulatedServer, lease: bigint, call = DEFAULT_CALL) {
  const attempt = { outcome: "waiting" };
  void outcomeOf(api.concurrency.lock({ name, lease }, call)).then(
    (text) => (attempt.outcome = text),
  );
  await etcd.sim.runFor(500);
  return attempt;
}

async function revoke(id: bigint): Promise<void> {
  await wait(server.api.leaseRevoke({ id }, DEFAULT_CALL));
  await etcd.sim.runFor(500);
}

describe("a waiting Lock call", () => {
  it("outlasts the limit of other calls, and an election", async () => {
    const waiter = await lock(other, 2n);
    etcd.sim.scenario.leader()!.kill();
    await etcd.sim.runFor(2 * MAX_CLUSTER_WAIT_MS);
    expect(waiter.outcome).toBe("waiting");
    await revoke(1n);
    expect(waiter.outcome).toBe("ok");
  });

  it("reports no revision at which its predecessor held the lock", async () => {
    const locked = other.api.concurrency.lock({ name, lease: 2n }, DEFAULT_CALL);
    // Let the call propose its key, so that the server applies both commands without a pause.
    await Promise.resolve();
    const released = await wait(other.api.leaseRevoke({ id: 1n }, DEFAULT_CALL));
    expect((await wait(locked)).header.revision).toBe(released.header.revision);
  });

  it("fails when its lease ends, which does not give its successor the lock", async () => {
    const [second, third] = [await lock(other, 2n), await lock(other, 3n)];
    await revoke(2n);
    expect([second.outcome, third.outcome]).toEqual(["2 mutex: session is expired", "waiting"]);
  });

  it("is not granted by a lagging server if its lease has ended after the holder's", async () => {
    const waiter = await lock(other, 2n);
    etcd.isolate(other);
    await revoke(1n);
    await revoke(2n);
    etcd.isolate(other, "heal");
    await etcd.sim.runFor(5_000);
    expect(waiter.outcome).toBe("2 mutex: session is expired");
  });

  it.each([1, 200])("leaves the queue at a deadline of %d ms", async (timeoutMs) => {
    const waiter = await lock(other, 2n, { ...DEFAULT_CALL, timeoutMs });
    expect(waiter.outcome).toBe("4 context deadline exceeded");
    expect(await etcd.list(server)).toEqual(["m/1="]);
  });

  it("does not release the lock if the holder repeats its call and cancels that", async () => {
    await lock(other, 1n, { ...DEFAULT_CALL, signal: AbortSignal.abort(deadlineError()) });
    expect(await etcd.list(server)).toEqual(["m/1="]);
  });

  it("deletes its key if it is canceled while its limited client has no room to write", async () => {
    const user = poolUserOf(
      { name: "shop", limits: { prefixes: [""], isReadOnly: false } },
      "",
      () => {},
    );
    const abort = new AbortController();
    await lock(other, 2n, { ...DEFAULT_CALL, user, signal: abort.signal });
    const read = (call: typeof DEFAULT_CALL) =>
      outcomeOf(other.api.range({ ...EMPTY_RANGE, key: name }, call));
    for (let count = 0; count < MAX_PENDING_CALLS / 4; count++)
      void read({ ...DEFAULT_CALL, user });
    const reads = Promise.all([read({ ...DEFAULT_CALL, user }), read(DEFAULT_CALL)]);
    abort.abort(deadlineError());
    expect(await wait(reads)).toEqual([expect.stringContaining("too many requests"), "ok"]);
    await etcd.sim.runFor(1_000);
    expect(await etcd.list(server)).toEqual(["m/1="]);
  });

  it("keeps its position if it fails because its server has no leader", async () => {
    const [second, third] = [await lock(other, 2n, LEADER_CALL), await lock(other, 3n)];
    etcd.isolate(other);
    await etcd.sim.runFor(5_000);
    expect(second.outcome).toBe("14 etcdserver: no leader");
    etcd.isolate(other, "heal");
    const repeated = await lock(server, 2n);
    await etcd.sim.runFor(5_000);
    await revoke(1n);
    expect([repeated.outcome, third.outcome]).toEqual(["ok", "waiting"]);
  });
});

describe("a Lock call that its client repeats after a deadline", () => {
  it("keeps the lock if an election has delayed both calls", async () => {
    await revoke(1n);
    etcd.sim.scenario.leader()!.kill();
    const hasty = { ...DEFAULT_CALL, timeoutMs: 10 };
    void outcomeOf(server.api.concurrency.lock({ name, lease: 2n }, hasty));
    await etcd.sim.runFor(20);
    const repeated = await lock(server, 2n);
    await etcd.sim.runFor(5_000);
    const third = await lock(other, 3n);
    expect([repeated.outcome, third.outcome]).toEqual(["ok", "waiting"]);
  });

  it.each([1, 2])(
    "keeps the lock if a cut-off server ends %d earlier calls late",
    async (count) => {
      for (let i = 0; i < count; i++) await lock(other, 2n, { ...DEFAULT_CALL, timeoutMs: 1_200 });
      etcd.isolate(other);
      await etcd.sim.runFor(1_000);
      const [repeated, third] = [await lock(server, 2n), await lock(server, 3n)];
      await revoke(1n);
      etcd.isolate(other, "heal");
      await etcd.sim.runFor(5_000);
      expect([repeated.outcome, third.outcome]).toEqual(["ok", "waiting"]);
    },
  );

  it("leaves the queue if the repeated call times out too", async () => {
    for (const to of [server, other]) await lock(to, 2n, { ...DEFAULT_CALL, timeoutMs: 800 });
    await etcd.sim.runFor(1_000);
    expect(await etcd.list(server)).toEqual(["m/1="]);
  });
});

describe("an observer", () => {
  it("misses only the oldest values if it does not read, and ends with its server", async () => {
    const changes = server.api.concurrency.observe({ name }, DEFAULT_CALL);
    const next = async () => formatKvs([(await wait(changes.next())).value.kv])[0];
    expect(await next()).toBe("m/1=");
    for (let i = 0; i <= MAX_UNREAD_CHANGES; i++) await etcd.put(server, "m/1", String(i));
    for (let i = 1; i <= MAX_UNREAD_CHANGES; i++) expect(await next()).toBe(`m/1=${i}`);
    const pending = outcomeOf(changes.next());
    server.service.runner.close();
    expect(await pending).toBe("14 etcdserver: server stopped");
  });
});

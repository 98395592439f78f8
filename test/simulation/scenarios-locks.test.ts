/** Tests the lock recipe and fenced writes on a simulated cluster, with faults of every kind. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import { DEFAULT_TTL_MS } from "../../src/base/limits.ts";
import type { RaftClient } from "../../src/client/client.ts";
import type { KvList, KvTransaction, KvTransactionResult } from "../../src/client/kv/types.ts";
import type { AcquiredLock, LockContender } from "../../src/client/lock/contender.ts";
import { SIZE_LIMITS } from "../../src/formats/kv/limits.ts";
import type { SimClient } from "../../src/teaching/simulator/client.ts";
import { INVARIANTS } from "../support/simulator/invariants/index.ts";
import { diskWithSyncsOf } from "../support/simulator/nemesis/slowness.ts";
import { type RunPlan, timingsOf } from "../support/simulator/plan.ts";
import { recoverOn } from "../support/simulator/recovery-commands.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { runStoreServices } from "../support/simulator/store-services.ts";

const TTL_MS = 5_000;
const QUOTA_BYTES = 10_000;
const { signal } = new AbortController();

/** A client with one contender. */
interface User {
  readonly simClient: SimClient;
  readonly client: RaftClient;
  readonly contender: LockContender;
}

let fixture: ScenarioFixture;
let services: ReturnType<typeof runStoreServices>;
let ana: User;
let ben: User;

async function setUp(plan: Partial<RunPlan> = {}, invariants = INVARIANTS): Promise<void> {
  fixture = await ScenarioFixture.bootstrapped({ store: true, ...plan }, invariants);
  const limits = { ...SIZE_LIMITS, defaultQuotaBytes: QUOTA_BYTES };
  services = runStoreServices(fixture.cluster, { limits });
  ana = await connect("ana@lab-07");
  ben = await connect("ben@lab-08");
}

beforeEach(() => setUp());

async function connect(userHost: string, name = "vip"): Promise<User> {
  const simClient = fixture.cluster.addClient({ userHost, timeoutMs: 20_000 });
  const client = await wait(simClient.connect());
  const clockMs = (): number => simClient.process.clock.monotonicMs();
  return { simClient, client, contender: client.lockContender(name, TTL_MS, clockMs) };
}

/**
 * Runs the simulation until `promise` settles. Yields first, so that the client sends its request
 * before simulated time advances.
 */
async function wait<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  void Promise.allSettled([promise]).then(() => (isSettled = true));
  await new Promise((resolve) => setImmediate(resolve));
  await fixture.runUntil("the call ends", () => isSettled, 200);
  return promise;
}

function runFor(ms: number): Promise<void> {
  return fixture.runFor(ms / fixture.cluster.electionTimeoutMs);
}

/** Waits for the lock without a deadline. The caller must run the simulation. */
async function enqueue({ contender }: User): Promise<AcquiredLock> {
  const result = await contender.acquire({ deadlineMs: Infinity, signal });
  if (result.type === "busy") throw new Error("the contender gave up without a deadline");
  return result.lock;
}

async function tryLock({ contender }: User): Promise<boolean> {
  return (await wait(contender.acquire({ deadlineMs: 0, signal }))).type === "acquired";
}

/** Acquires the lock and keeps renewing it. The result says whether it has been lost. */
async function hold(user: User): Promise<AcquiredLock & { isLost: boolean }> {
  const lock = { ...(await wait(enqueue(user))), isLost: false };
  user.contender.hold(lock, { signal, onRenewed() {}, onLost: () => (lock.isLost = true) });
  return lock;
}

async function listKeys(): Promise<readonly string[]> {
  const { entries } = await wait(ana.client.kv.list({ prefix: "locks/" }));
  return entries.map(({ key }) => key);
}

describe("a lock", () => {
  it.each([400, 1_000, 3_000])(
    "is taken from a dead holder but not from a live one if the leader changes every %i ms",
    async (termMs) => {
      const { cluster } = fixture;
      const live = await hold(await connect("cleo", "live"));
      const startedMs = cluster.nowMs;
      await wait(enqueue(ana));
      while (!(await tryLock(ben))) {
        expect(cluster.nowMs - startedMs).toBeLessThan(8 * TTL_MS);
        await fixture.replaceLeader();
        await runFor(termMs);
      }
      expect(cluster.nowMs - startedMs).toBeGreaterThanOrEqual(TTL_MS);
      expect(live.isLost).toBe(false);
    },
  );

  it("is not granted by an isolated leader", async () => {
    await wait(ana.client.kv.put("a", "1"));
    const { cluster } = fixture;
    const oldLeader = fixture.leader()!;
    cluster.partition([oldLeader, ana.simClient], cluster.others(oldLeader));
    let token: number | null = null;
    void enqueue(ana).then((lock) => (token = lock.token));
    const held = await hold(ben);
    cluster.network.healAll();
    await runFor(TTL_MS);
    expect(token).toBeNull();
    await wait(ben.contender.release());
    await runFor(1_000);
    expect(token).toBeGreaterThan(held.token);
  });

  it("survives an outage that exceeds its TTL, and then expires without a grace period", async () => {
    await wait(enqueue(ana));
    const machines = [...fixture.cluster.machines.values()];
    for (const machine of machines) machine.kill();
    await runFor(4 * TTL_MS);
    for (const machine of machines) machine.start();
    await runFor(0.8 * TTL_MS);
    expect(await tryLock(ben)).toBe(false);
    await runFor(0.6 * TTL_MS);
    expect(await tryLock(ben)).toBe(true);
  });

  it("stays with its holder if the leader's service is killed", async () => {
    const lock = await hold(ana);
    services.get(fixture.leader()!)!.kill();
    await runFor(3 * TTL_MS);
    expect([lock.isLost, await tryLock(ben)]).toEqual([false, false]);
  });

  it("is granted although a write takes longer to commit than half of its TTL", async () => {
    await wait(ana.client.kv.put("a", "1"));
    for (const machine of fixture.cluster.machines.values())
      machine.diskQuality = diskWithSyncsOf(1_500);
    expect(await tryLock(ana)).toBe(true);
  });

  it("gets a longer TTL if elections are slow", async () => {
    await setUp({ timings: timingsOf(200) });
    const { ttlMs } = await wait(enqueue(ana));
    expect(ttlMs).toBeGreaterThanOrEqual(12 * fixture.cluster.electionTimeoutMs);
  });

  it("is not granted for one TTL after a recovery, which may have lost a holder's key", async () => {
    await setUp({}, []);
    await wait(ana.client.kv.put("a", "1"));
    const survivor = fixture.leader()!;
    for (const machine of fixture.cluster.others(survivor)) machine.kill();
    await runFor(2_000);
    await wait(recoverOn(fixture.cluster, survivor));
    const recoveredMs = fixture.cluster.nowMs;
    survivor.start();
    const { client } = await connect("cleo");
    const startedMs = await wait(client.withLock("vip", () => fixture.cluster.nowMs));
    expect(startedMs - recoveredMs).toBeGreaterThanOrEqual(DEFAULT_TTL_MS);
  });

  it("is reported as lost as soon as its key is deleted", async () => {
    const lock = await hold(ana);
    await wait(ben.client.kv.delete({ prefix: "locks/vip/" }));
    await runFor(100);
    expect(lock.isLost).toBe(true);
  });

  it("can be renewed and released in a full store, which refuses only new contenders", async () => {
    const lock = await hold(ana);
    const { dataBytes } = await wait(ana.client.kv.quota());
    await wait(ana.client.kv.put("filling", "x".repeat(QUOTA_BYTES - dataBytes - 150)));
    await expect(wait(ben.client.withLock("vip", () => {}))).rejects.toMatchObject({
      code: "STORE_FULL",
      summary: 'cannot acquire lock "vip": the key-value store is full',
    });
    await fixture.replaceLeader();
    await runFor(2 * TTL_MS);
    expect(lock.isLost).toBe(false);
    await wait(ana.contender.release());
    expect(await listKeys()).toEqual([]);
  });
});

describe("the queue of a lock", () => {
  it("does not admit a waiter because the one before it has given up", async () => {
    await hold(ana);
    await wait(ben.contender.acquire({ deadlineMs: fixture.cluster.nowMs + 500, signal }));
    let isAcquired = false;
    void enqueue(await connect("cleo")).then(() => (isAcquired = true));
    await runFor(500);
    expect(await wait(ana.client.locks())).toMatchObject([{ holder: "ana@lab-07", waiting: 2 }]);
    await wait(ben.contender.release());
    await runFor(TTL_MS);
    expect(isAcquired).toBe(false);
  });

  it.each(["key", "lease"])("sends a waiter whose %s is gone to its end", async (lost) => {
    await hold(ana);
    const { kv } = ana.client;
    const order: string[] = [];
    void enqueue(ben).then(() => order.push("ben"));
    await runFor(200);
    const cleo = await connect("cleo");
    void enqueue(cleo).then(() => order.push("cleo"));
    await runFor(200);
    const { entries } = await wait(kv.list({ prefix: "locks/" }));
    const { key, lease } = entries.find(({ value }) => value === "ben@lab-08")!;
    await wait(lost === "key" ? kv.delete(key) : kv.revokeLease(lease!));
    await wait(ana.contender.release());
    await runFor(1_000);
    expect(order).toEqual(["cleo"]);
    await wait(cleo.contender.release());
    await runFor(1_000);
    expect(order).toEqual(["cleo", "ben"]);
  });

  it("has no two contenders of one client that wait for each other", async () => {
    await hold(ana);
    const { kv } = ben.client;
    const put = kv.put.bind(kv);
    // The response to the first put is late, so the older contender joins last.
    const response = Promise.withResolvers<void>();
    vi.spyOn(kv, "put").mockImplementationOnce(async (...args) => {
      const result = await put(...args);
      await response.promise;
      return result;
    });
    const older = enqueue(ben);
    await runFor(200);
    const contender = ben.client.lockContender("vip", TTL_MS, () => fixture.cluster.nowMs);
    const newer = enqueue({ ...ben, contender });
    await runFor(200);
    response.resolve();
    await runFor(200);
    await wait(ana.contender.release());
    const { token } = await wait(older);
    await wait(ben.contender.release());
    expect((await wait(newer)).token).toBeGreaterThan(token);
  });

  it.each(["loses its key", "gives up"])(
    "moves up if a contender of the same client %s",
    async (event) => {
      await hold(ana);
      const controller = new AbortController();
      ben.contender.acquire({ deadlineMs: Infinity, signal: controller.signal }).catch(() => {});
      await runFor(200);
      const { entries } = await wait(ana.client.kv.list({ prefix: "locks/" }));
      const contender = ben.client.lockContender("vip", TTL_MS, () => fixture.cluster.nowMs);
      const newer = enqueue({ ...ben, contender });
      await runFor(200);
      if (event === "gives up") {
        controller.abort();
        await wait(ben.contender.release());
      } else
        await wait(ana.client.kv.delete(entries.find(({ value }) => value === "ben@lab-08")!.key));
      await wait(ana.contender.release());
      const { token } = await wait(newer);
      expect(await wait(ana.client.locks())).toMatchObject([{ token }]);
    },
  );

  it("keeps the place that a delayed put of an earlier attempt has created", async () => {
    const { kv } = ben.client;
    const put = kv.put.bind(kv);
    // The other contender joins between the two puts, so it is older than the second.
    kv.put = async (...args) => {
      await put(...args);
      await put("locks/vip/other", "cleo");
      return put(...args);
    };
    const { token } = await wait(enqueue(ben));
    expect(await wait(ana.client.locks())).toMatchObject([{ holder: "ben@lab-08", token }]);
  });

  it("is never sent to a contender, which still learns the holder and the count", async () => {
    const holder = await hold(ana);
    const success = Array.from({ length: 50 }, (_, n) => ({ put: `locks/vip/${n}`, value: "" }));
    await wait(ana.client.kv.transaction({ success }));
    const { kv } = ben.client;
    const [lists, reads] = [vi.spyOn(kv, "list"), vi.spyOn(kv, "readRanges")];
    for (const [deadlineMs, waiting] of [
      [0, 50],
      [fixture.cluster.nowMs + 500, 51],
    ] as const) {
      expect(await wait(ben.contender.acquire({ deadlineMs, signal }))).toMatchObject({
        lock: { holder: "ana@lab-07", token: holder.token, waiting },
      });
    }
    const pages = [
      ...(await Promise.all(lists.mock.results.map(({ value }) => value as Promise<KvList>))),
      ...(
        await Promise.all(
          reads.mock.results.map(({ value }) => value as Promise<KvTransactionResult>),
        )
      ).flatMap(({ results }) => results),
    ];
    expect(Math.max(...pages.map(({ entries }) => entries.length))).toBe(1);
  });

  it("has one key for a contender that retries after the response to its put was lost", async () => {
    await wait(ana.client.kv.put("a", "1"));
    const { kv } = ben.client;
    const put = kv.put.bind(kv);
    kv.put = (...args) => put(...args).then(() => Promise.reject(new Error("lost")));
    await expect(wait(enqueue(ben))).rejects.toThrow("lost");
    const [{ token } = { token: 0 }] = await wait(ana.client.locks());
    expect(await wait(enqueue(ben))).toMatchObject({ token });
    expect(await listKeys()).toEqual([expect.stringMatching(/^locks\/vip\/[0-9a-f]+$/)]);
  });
});

describe("a write with a lock", () => {
  it("changes nothing once the lock is lost, whether or not it has a new holder", async () => {
    const { kv } = ana.client;
    const lock = await hold(ana);
    await wait(kv.put("a", "mine", { lock }));
    await wait(ana.contender.release());
    const writes = [
      () => kv.put("a", "late", { lock }),
      () => kv.put("a", "late", { lock, ifValue: "mine", ttlMs: 60_000 }),
      () => kv.delete("a", { lock }),
      () => kv.transaction({ success: [{ delete: "a" }] }, { lock }),
      () =>
        kv.transaction(
          { conditions: [{ key: "a", version: 0 }], failure: [{ delete: "a" }] },
          { lock },
        ),
    ];
    for (const hasHolder of [false, true]) {
      if (hasHolder) await hold(ben);
      for (const write of writes)
        await expect(wait<unknown>(write())).rejects.toMatchObject({ code: "LEASE_LOST" });
    }
    expect(await wait(kv.get("a"))).toMatchObject({ value: "mine", version: 1 });
  });

  it("has the same results as without the lock, also while others wait", async () => {
    const { kv } = ana.client;
    const lock = await hold(ana);
    void enqueue(ben);
    const { revision } = await wait(kv.put("a", "1", { lock, ifAbsent: true }));
    await expect(wait(kv.put("a", "2", { lock, ifAbsent: true }))).rejects.toMatchObject({
      code: "CONDITION_FAILED",
      details: { current: { value: "1", revision } },
    });
    const branches = [[], [{ get: "a" }], [{ get: "b" }, { get: "a" }]];
    for (const value of ["1", "2"])
      for (const success of branches)
        for (const failure of branches) {
          const request: KvTransaction = { conditions: [{ key: "a", value }], success, failure };
          const { succeeded, results } = await wait(kv.transaction(request));
          expect(await wait(kv.transaction(request, { lock }))).toMatchObject({
            succeeded,
            results,
          });
        }
    expect(await wait(kv.delete("a", { lock }))).toMatchObject({ deleted: 1 });
  });
});

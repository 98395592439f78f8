/** Tests a registry of services as an HTTP gateway serves it: `renew=1`, and `wait`. */

import { beforeEach, describe, expect, it, vi } from "vitest";
import { type Clock, sleep } from "../../src/base/os/clock.ts";
import { MIN_LIST_INTERVAL_MS } from "../../src/client/kv/list-changes.ts";
import type { KvClient } from "../../src/client/kv/types.ts";
import { BATCH_BYTES } from "../../src/formats/kv/queries.ts";
import { Semaphore } from "../../src/client/semaphore.ts";
import { type ListSource, ListWaits, type TaggedList } from "../../src/http/list-waits.ts";
import { ORPHAN_DELAY_MS } from "../../src/kv/leases/orphans.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

const TTL_MS = 10_000;
const HOUR_MS = 3_600_000;
const PREFIX = Buffer.from("web/");

let fixture: SimulatedKvFixture;
let kv: KvClient;
let clock: Clock;
let waits: ListWaits;

beforeEach(async () => {
  fixture = await SimulatedKvFixture.start();
  ({ kv } = fixture);
  ({ clock } = fixture.program.simClient.process);
  waits = new ListWaits(clock, new Semaphore(4));
});

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.sim.wait(promise);
const keysOf = (list: TaggedList): string[] =>
  (JSON.parse(Buffer.from(list.body()).toString()) as { keys: { key: string }[] }).keys.map(
    ({ key }) => key,
  );

function waitForList(known: TaggedList | null, waitMs = 30_000, source: ListSource = kv) {
  const { signal } = new AbortController();
  return waits.wait(source, PREFIX, { knownTags: known ? [known.etag] : [], waitMs, signal });
}

/** Starts a service that keeps its key. Returns the function that kills it. */
function startService(key: string): () => void {
  const killed = new AbortController();
  void (async () => {
    while (!killed.signal.aborted) {
      await kv.renewOrPut(key, "up", TTL_MS).catch(() => {});
      await sleep(clock, TTL_MS / 3);
    }
  })();
  return () => killed.abort();
}

/** Starts a balancer. Returns each different list that it receives, as they arrive. */
function startBalancer(): string[][] {
  const lists: string[][] = [];
  void (async () => {
    for (let known: TaggedList | null = null; ;) {
      const list: TaggedList | null = await waitForList(known).catch(() => null);
      if (list !== null && list.etag !== known?.etag) lists.push(keysOf((known = list)));
    }
  })();
  return lists;
}

describe("a registry of 200 services with 20 balancers", () => {
  it("is quiet, and reports a new and a dead service through the leader's death", async () => {
    const { sim, etcd } = fixture;
    const kills = Array.from({ length: 200 }, (_, at) => startService(`web/${at}`));
    await sim.runFor(1_000);
    const balancers = Array.from({ length: 20 }, startBalancer);
    const { events } = await fixture.watch({ prefix: "" });
    const listCounts = () => new Set(balancers.map((lists) => lists.length));
    // The first snapshot of the store follows the registrations.
    await sim.runFor(70_000);
    const quietIndex = etcd.lastIndex;
    await sim.runFor(60_000);
    expect([events, listCounts(), etcd.lastIndex]).toEqual([[], new Set([1]), quietIndex]);

    await etcd.replaceLeader();
    await sim.runFor(60_000);
    expect([events, listCounts()]).toEqual([[], new Set([1])]);
    // Each lease has needed one entry. The rest are the no-op, checkpoints and a snapshot.
    expect(etcd.lastIndex - quietIndex).toBeLessThan(200 + 20);
    const { lastIndex } = etcd;
    await sim.runFor(30_000);
    expect(etcd.lastIndex).toBe(lastIndex);

    kills[7]!();
    sim.scenario.leader()!.kill();
    startService("web/new");
    await sim.runFor(3 * TTL_MS);
    for (const lists of balancers) {
      const changes = lists.map((keys) => [keys.includes("web/new"), keys.includes("web/7")]);
      expect(changes).toEqual([
        [false, true],
        [true, true],
        [true, false],
      ]);
    }
  });
});

describe("kv.renewOrPut", () => {
  it("renews only a lease that it has created for this key", async () => {
    const leasesFor = {
      put: async (key: string) => (await kv.put(key, "", { ttlMs: HOUR_MS })).lease!,
      granted: async () => (await kv.grantLease(HOUR_MS)).id,
      "another key": async () => (await kv.renewOrPut("other", "up", HOUR_MS)).lease!,
    };
    for (const [key, leaseFor] of Object.entries(leasesFor)) {
      const lease = await wait(leaseFor(key));
      const { revision } = await wait(kv.put(key, "up", { lease }));
      await fixture.sim.runFor(5_000);
      const kept = await wait(kv.renewOrPut(key, "up", HOUR_MS));
      expect([kept.revision, kept.lease === lease], key).toEqual([revision + 1, false]);
      expect((await wait(kv.getLease(lease)))!.remainingMs, key).toBeLessThan(HOUR_MS - 4_000);
    }
  });

  it.each([false, true])("has a lease that ends with its key (new leader: %s)", async (elects) => {
    const { lease } = await wait(kv.renewOrPut("a", "up", HOUR_MS));
    expect((await wait(kv.renewOrPut("a", "up", HOUR_MS))).lease).toBe(lease);
    if (elects) await fixture.etcd.replaceLeader();
    await fixture.sim.runFor(2_000);
    await wait(kv.renewOrPut("a", "busy", HOUR_MS));
    await fixture.sim.runFor(ORPHAN_DELAY_MS + 1_000);
    expect(await wait(kv.getLease(lease!))).toBeNull();
  });

  it("writes its key again after an expiry", async () => {
    const { revision } = await wait(kv.renewOrPut("a", "up", TTL_MS));
    await fixture.sim.runFor(TTL_MS + 1_000);
    expect((await wait(kv.renewOrPut("a", "up", TTL_MS))).revision).toBe(revision + 2);
  });
});

describe("ListWaits", () => {
  it.each([1, 20])("reads a busy list ten times a second for %i clients", async (clients) => {
    const reads = vi.spyOn(kv, "listPages");
    // These clients never know the list, so each request is a new one, and gets a response at once.
    for (let count = 0; count < clients; count++)
      void (async () => {
        for (;;) await waitForList(null);
      })();
    const lists = startBalancer();
    for (let count = 0; count < 500; count++) {
      void kv.put("web/busy", `${count}`);
      await fixture.sim.runFor(10);
    }
    expect(reads.mock.calls.length).toBeLessThanOrEqual(5_000 / MIN_LIST_INTERVAL_MS + 1);
    expect(lists.length).toBeGreaterThan(40);
  });

  it("reads a list of four pages only a quarter as often", async () => {
    for (const name of "abcd") await wait(kv.put(`web/${name}`, "v".repeat(BATCH_BYTES)));
    // Repeat the same pages, because the simulator would take their traffic for a message storm.
    const pages = await wait(Array.fromAsync(kv.listPages({ prefix: PREFIX }, {})));
    const reads = vi.spyOn(kv, "listPages").mockImplementation(async function* () {
      yield* pages;
    });
    void (async () => {
      for (;;) await waitForList(null);
    })();
    await fixture.sim.runFor(40 * MIN_LIST_INTERVAL_MS);
    expect(reads.mock.calls.length).toBeOneOf([9, 10]);
  });

  it("reads again if the history is compacted between two pages", async () => {
    for (const name of "ab") await wait(kv.put(`web/${name}`, "v".repeat(BATCH_BYTES)));
    let isCompacted = false;
    const interrupted: ListSource = {
      pollWatch: (...args) => kv.pollWatch(...args),
      async *listPages(...args) {
        for await (const page of kv.listPages(...args)) {
          yield page;
          if (!isCompacted) await kv.compact((await kv.put("web/c", "")).revision);
          isCompacted = true;
        }
      },
    };
    const list = await wait(waitForList(null, 30_000, interrupted));
    expect(keysOf(list)).toEqual(["web/a", "web/b", "web/c"]);
  });

  it("responds to a change of a quiet list without a pause", async () => {
    const waiting = waitForList(await wait(waitForList(null)));
    await fixture.sim.runFor(5_000);
    const startedMs = clock.monotonicMs();
    void kv.put("web/a", "");
    expect(keysOf(await wait(waiting))).toEqual(["web/a"]);
    expect(clock.monotonicMs() - startedMs).toBeLessThan(MIN_LIST_INTERVAL_MS / 2);
  });

  it("gives no request the result of a read that began before it", async () => {
    const slow: ListSource = {
      pollWatch: (...args) => kv.pollWatch(...args),
      async *listPages(...args) {
        yield* kv.listPages(...args);
        await sleep(clock, 1_000);
      },
    };
    const early = waitForList(null, 30_000, slow);
    await fixture.sim.runFor(100);
    await wait(kv.put("web/a", ""));
    const lists = await wait(Promise.all([early, waitForList(null, 30_000, slow)]));
    expect(lists.map(keysOf)).toEqual([[], ["web/a"]]);
  });

  it("fails instead of confirming a list during an outage", async () => {
    const waiting = waitForList(await wait(waitForList(null)), 1_000);
    await fixture.sim.runFor(500);
    const { cluster } = fixture.sim.scenario;
    for (const machine of cluster.others(fixture.sim.scenario.leader()!)) machine.kill();
    expect((await fixture.sim.failure(waiting)).isRetryable).toBe(true);
  });

  it("reports a cleared store, which has no events", async () => {
    await wait(kv.put("web/a", ""));
    const waiting = waitForList(await wait(waitForList(null)), HOUR_MS);
    await fixture.sim.runFor(500);
    await wait(fixture.sim.admin.kv.clear());
    expect(keysOf(await wait(waiting))).toEqual([]);
  });

  it("stops its reads and polls once the last client has disconnected", async () => {
    const { etag } = await wait(waitForList(null));
    const client = new AbortController();
    const options = { knownTags: [etag], waitMs: HOUR_MS, signal: client.signal };
    const outcome = waits.wait(kv, PREFIX, options).catch((reason: unknown) => reason);
    await fixture.sim.runFor(500);
    client.abort("disconnected");
    const calls = [vi.spyOn(kv, "listPages"), vi.spyOn(kv, "pollWatch")];
    await fixture.sim.runFor(5_000);
    expect([await outcome, ...calls.map(({ mock }) => mock.calls)]).toEqual([
      "disconnected",
      [],
      [],
    ]);
  });
});

/**
 * Compares three real nodes with a real etcd. Both receive the same requests, and must give the
 * same responses, events and errors, apart from those in test/support/etcd/oracle/differences.ts.
 *
 * Each seed is a history of 200 steps. The full run has over 100,000 requests:
 *
 *     RAFT_SEEDS=500 RAFT_TEST_ETCD=/path/to/etcd npm run test:files -- test/e2e/etcd-oracle
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { GATE_SEED } from "../runner/seeds.ts";
import { ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { endAll } from "../support/e2e/crashes.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { hasConcurrencyDefinitions } from "../support/etcd/grpc-client.ts";
import { Comparison } from "../support/etcd/oracle/comparison.ts";
import { ContentionRun } from "../support/etcd/oracle/concurrency.ts";
import { REQUIRED_CASES } from "../support/etcd/oracle/coverage.ts";
import { DIFFERENCES, PermittedDifferences } from "../support/etcd/oracle/differences.ts";
import type { Endpoint, Message } from "../support/etcd/oracle/endpoint.ts";
import {
  bytes,
  call,
  randomHistory,
  type Step,
  type StoreView,
} from "../support/etcd/oracle/steps.ts";
import { noEtcdReason, realEtcdVersion, startRealEtcd } from "../support/etcd/real-etcd.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const MIN_SEEDS = 25;
const FIRST_SEED = Number(process.env["RAFT_SEED"] ?? GATE_SEED);
const SEEDS = Number(process.env["RAFT_SEEDS"] ?? MIN_SEEDS);
const HISTORY_STEPS = 200;
const HISTORY_TIMEOUT_MS = 20_000;
/** The number of pairs of systems that share the seeds. One pair mostly waits for responses. */
const PAIRS = SEEDS < 100 ? 1 : 2;

const ALL_KEYS = { key: bytes("\0"), range_end: bytes("\0") };

const skipReason = noEtcdReason();
if (skipReason !== null) console.warn(`skipped: the comparison with etcd (${skipReason})`);
if (!hasConcurrencyDefinitions)
  console.warn("skipped: the comparison of locks and elections (install golang-etcd-server-dev)");

describe.skipIf(skipReason !== null)("the etcd server, compared with a real etcd", () => {
  const cleanups: (() => unknown)[] = [];
  const fixtures: ProcessFixture[] = [];
  let pairs: Comparison[];
  let comparison: Comparison;

  async function startPair(): Promise<Comparison> {
    const fixture = new ProcessFixture();
    fixtures.push(fixture);
    const directory = temporaryDirectory("etcd", (remove) => cleanups.push(remove));
    const etcd = await startRealEtcd({ directory, members: 1, args: ["--metrics", "extensive"] });
    cleanups.push(etcd.stop);
    const { servers } = await startEtcdCluster(fixture);
    const ports = servers.map(({ port }) => port);
    const pair = new Comparison({ port: etcd.leaderPort, version: realEtcdVersion() }, ports);
    cleanups.push(() => pair.close());
    return pair;
  }

  function check(...steps: Step[]): Promise<void> {
    const history = steps.map((step) => () => step);
    return comparison.check("The history", history);
  }

  beforeAll(async () => {
    pairs = await Promise.all(Array.from({ length: PAIRS }, startPair));
    comparison = pairs[0]!;
  }, 180_000);

  afterAll(async () => {
    for (const cleanup of cleanups.toReversed()) await cleanup();
    await endAll(fixtures);
  });

  it(
    "responds alike to random requests, which reach every error and option",
    { timeout: (SEEDS + 10) * HISTORY_TIMEOUT_MS },
    async () => {
      const seeds = Array.from({ length: SEEDS }, (_, i) => FIRST_SEED + i).values();
      const runSeeds = async (pair: Comparison) => {
        for (const seed of seeds)
          await pair.check(`RAFT_SEED=${seed} RAFT_SEEDS=1`, randomHistory(seed, HISTORY_STEPS));
      };
      await Promise.all(pairs.map(runSeeds));

      const requests = pairs.reduce((sum, pair) => sum + pair.requests, 0);
      console.warn(`compared ${requests} requests with etcd ${realEtcdVersion()}`);
      const isMissed = (name: string) => !pairs.some(({ coverage }) => coverage.has(name));
      if (SEEDS >= MIN_SEEDS) expect(REQUIRED_CASES.filter(isMissed)).toEqual([]);
    },
  );

  it("reports the same events if a revision is so large that it is sent in fragments", async () => {
    const watch = (fragment: boolean): Step => ({
      kind: "watch",
      request: { create_request: { ...ALL_KEYS, prev_kv: true, fragment } },
    });
    const put = (key: string) => call("KV/Put", { key: bytes(key), value: Buffer.alloc(8e5, key) });
    const puts = ["a", "b", "c", "d"].map(put);
    await check(...puts, watch(true), watch(false), call("KV/DeleteRange", ALL_KEYS));
    expect(comparison.coverage.has("Watch: fragment")).toBe(true);
  });

  it("returns the same keys from writes that read so many that they are deferred", async () => {
    const put = (at: number, value = `${(at * 37) % 1_000}`) => ({
      request_put: { key: bytes(`k${at}`), value: bytes(value) },
    });
    const fill = [100, 200, 300].map((first) =>
      call("KV/Txn", { success: Array.from({ length: 100 }, (_, at) => put(first + at)) }),
    );
    const range = (fields = {}) => ({ request_range: { ...ALL_KEYS, ...fields } });
    const deletion = { key: bytes("k15"), range_end: bytes("k25"), prev_kv: true };
    const success = [
      range(),
      put(120, "changed"),
      range({ sort_target: 4, sort_order: 2, limit: 5 }),
      { request_delete_range: deletion },
      put(999, "new"),
      range({ sort_order: 2, keys_only: true }),
      range({ count_only: true }),
    ];
    await check(
      ...fill,
      call("KV/Txn", { success }),
      call("KV/DeleteRange", { ...ALL_KEYS, prev_kv: true }),
    );
  });

  it("deletes the keys of an expired lease in one revision", async () => {
    const put = (key: string) => ({ request_put: { key: bytes(key), lease: "7" } });
    await check(
      { kind: "watch", request: { create_request: { ...ALL_KEYS, prev_kv: true } } },
      call("Lease/LeaseGrant", { ID: "7", TTL: 3 }),
      call("KV/Txn", { success: [put("b"), put("a"), put("d")] }),
      call("KV/Put", { key: bytes("d") }),
      { kind: "expiry", id: "7" },
      call("Lease/LeaseKeepAlive", { ID: "7" }),
      call("Lease/LeaseTimeToLive", { ID: "7", keys: true }),
    );
  });

  it("accepts a request of nearly 1.5 MiB", async () => {
    const request = { key: bytes("a"), value: Buffer.alloc(1_572_000) };
    for (const put of [call("KV/Put", request), call("KV/Put", request, "json")])
      expect((await comparison.ours.call(put)).status).toBe(
        (await comparison.etcd.call(put)).status,
      );
  });

  it("rejects a request that is too large for both with the same error", async () => {
    const request = { key: bytes("a"), value: Buffer.alloc(1_700_000) };
    await check(call("KV/Put", request), call("KV/Put", request, "json"));
    expect(comparison.coverage.has("Put: etcdserver: request is too large")).toBe(true);
  });

  it.skipIf(!hasConcurrencyDefinitions)(
    "responds alike to random calls of the Lock and Election services",
    { timeout: SEEDS * HISTORY_TIMEOUT_MS },
    async () => {
      await check();
      const run = (side: Endpoint) =>
        new ContentionRun(side).run(FIRST_SEED, 4 * Math.max(SEEDS, MIN_SEEDS));
      const [etcd, ours] = await Promise.all([run(comparison.etcd), run(comparison.ours)]);
      const differences = new PermittedDifferences(realEtcdVersion());
      for (const [position, expected] of etcd.entries())
        if (!differences.areEquivalent(expected, ours[position]))
          expect(ours[position]).toEqual(expected);
      const kinds = etcd.flatMap((item) => Object.keys(item));
      for (const kind of ["acquired", "inherited", "canceled", "observed"])
        expect(kinds).toContain(kind);
    },
  );

  it("grants a lease of the same TTL to a lock that names none", async () => {
    for (const side of [comparison.etcd, comparison.ours]) {
      const body = (await (await side.post("/v3/lock/lock", '{"name":"YQ=="}')).json()) as Message;
      const ID = String(BigInt(atob(body["key"]).replace("a/", "0x")));
      expect((await side.grpc.call("Lease/LeaseTimeToLive", { ID })).grantedTTL).toBe("60");
    }
  });

  it("hashes the same revisions", async () => {
    const put = () => call("KV/Put", { key: bytes("a") });
    const hashAt = (offset: number) => (store: StoreView) =>
      call("Maintenance/HashKV", { revision: store.revision + offset });
    // The compaction is at offset -2. See `DIFFERENCES.hashAtCompaction`.
    const offsets = [-3, -1, 0, 1];
    await check();
    await comparison.check("The history", [
      put,
      put,
      ...offsets.map(hashAt),
      () => call("Maintenance/HashKV", {}),
      () => call("Maintenance/Hash", {}),
    ]);
  });

  it("has only metrics that etcd has, and the same revisions in them", async () => {
    await check(call("KV/Put", { key: bytes("a") }));
    const scrape = async ({ grpc }: Endpoint) =>
      (await fetch(`http://127.0.0.1:${grpc.port}/metrics`)).text();
    const [etcd, ours] = [await scrape(comparison.etcd), await scrape(comparison.ours)];
    const names = ours.match(/^# TYPE (etcd|grpc)_\w+ |^grpc_server_handled_total.*KV".* /gm)!;
    expect(names.filter((name) => !etcd.includes(name))).toEqual([]);
    expect(ours.match(/^etcd_\w+_revision .*/gm)!.sort()).toEqual(
      etcd.match(/^etcd_\w+mvcc_\w+_revision .*/gm),
    );
  });

  it.each(["Cluster/MemberList", "Maintenance/Status", "Maintenance/Alarm"] as const)(
    "responds to %s with the same JSON fields",
    async (method) => {
      const step = call(method, {}, "json");
      const [etcd, ours] = [await comparison.etcd.call(step), await comparison.ours.call(step)];
      expect(shapeOf(ours)).toMatchObject(shapeOf(etcd) as object);
    },
  );

  it.each([
    ["an empty body", "/v3/lease/leases", ""],
    ["an unknown field", "/v3/kv/range", '{"key":"YQ==","color":1}'],
    ["null for a field", "/v3/kv/range", '{"key":"YQ==","limit":null}'],
    ["the prefix /v3beta", "/v3beta/kv/range", '{"key":"YQ=="}'],
    ["the older path of a lease method", "/v3/kv/lease/timetolive", '{"ID":12345}'],
    ["an unknown path", "/v3/kv/nothing", "{}"],
    ["incomplete JSON", "/v3/kv/range", '{"key":'],
    ["an array", "/v3/kv/range", "[]"],
    ["invalid base64", "/v3/kv/range", '{"key":"!"}'],
    ["a number for a key", "/v3/kv/range", '{"key":5}'],
    ["a word for a number", "/v3/kv/range", '{"key":"YQ==","limit":"many"}'],
    ["a fraction", "/v3/kv/range", '{"key":"YQ==","limit":1.5}'],
    ["an integer beyond 64 bits", "/v3/lease/revoke", '{"ID":"9223372036854775808"}'],
  ])("responds to a JSON request that has %s with the same status", async (_, path, body) => {
    const [etcd, ours] = [comparison.etcd, comparison.ours].map((side) => side.post(path, body));
    expect((await ours!).status).toBe((await etcd!).status);
  });

  describe("differs on purpose", () => {
    const key = bytes("a");

    it(DIFFERENCES.nestedOperations.description, async () => {
      const nested = { request_txn: { compare: Array.from({ length: 100 }, () => ({ key })) } };
      const txn = call("KV/Txn", { success: [nested], failure: [nested] });
      expect((await comparison.etcd.call(txn)).status).toBe(0);
      expect(await comparison.ours.call(txn)).toEqual(
        invalidArgument("too many operations in txn request"),
      );
    });

    it(DIFFERENCES.unknownSortTarget.description, async () => {
      const range = call("KV/Range", { key, sort_target: 7 });
      expect(await comparison.ours.call(range)).toEqual(invalidArgument("invalid sort option"));
    });

    it(DIFFERENCES.updateOfDeletedKey.description, async () => {
      await comparison.ours.call(call("KV/Put", { key }));
      const update = { request_put: { key, ignore_value: true } };
      const txn = call("KV/Txn", { success: [{ request_delete_range: ALL_KEYS }, update] });
      expect(await comparison.ours.call(txn)).toEqual(invalidArgument("key not found"));
    });
  });
});

function invalidArgument(text: string) {
  return { status: 3, body: { message: `etcdserver: ${text}` } };
}

/** Replaces each value by its type, and each array by the shape of its first item. */
function shapeOf(value: unknown): unknown {
  if (Array.isArray(value)) return [shapeOf(value[0])];
  if (typeof value !== "object") return typeof value;
  const fields = Object.entries(value as Message);
  return Object.fromEntries(fields.map(([name, field]) => [name, shapeOf(field)]));
}

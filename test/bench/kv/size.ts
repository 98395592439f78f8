/**
 * Fills the key-value store, and then a real etcd, with the same keys. Measures the memory, the
 * bytes written, the start time and the longest pause of each. README.md defines these.
 */
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Address } from "../../../src/base/hosts.ts";
import { OVERHEAD_BYTES, SIZE_LIMITS } from "../../../src/formats/kv/limits.ts";
import { until } from "../../support/e2e/wait.ts";
import { GrpcClient } from "../../support/etcd/grpc-client.ts";
import { noEtcdReason, realEtcdVersion } from "../../support/etcd/real-etcd.ts";
import { isAlive, processUse } from "../process-use.ts";
import {
  type Measurement,
  measurement,
  type RunResult,
  type ScenarioContext,
} from "../scenario.ts";
import { startEtcdMembers, startStore } from "./start-store.ts";

/** The number of keys. With 500 bytes each, the default nearly fills the default quota. */
export const KEYS = Number(process.env["RAFT_BENCH_KEYS"] ?? 800_000);

const PREFIX = "/registry/";
const KEY_BYTES = PREFIX.length + 10;
const ALL_KEYS = { key: Buffer.from(PREFIX), range_end: Buffer.from("/registry0") };
/** A write outside the counted keys. */
const PROBE_PUT = { key: Buffer.from("/probe") };
const MAX_TXN_PUTS = 100;
const MAX_TXN_BYTES = 200_000;
const TXNS_IN_FLIGHT = 8;
const PROBE_INTERVAL_MS = 50;
const RENEWAL_INTERVAL_MS = 667;
const TIMEOUT_MS = 900_000;
/** The time after which a write that keeps failing ends the run. */
const WRITE_TIMEOUT_MS = 120_000;

/** A running cluster of three members. */
interface SizedStore {
  readonly name: "raft" | "etcd";
  readonly addresses: readonly Address[];
  /** Returns the processes of the member at a position in `addresses`. */
  readonly pidsOf: (member: number) => readonly number[];
  /** Kills a follower, starts it again, and returns its position in `addresses`. */
  readonly restartFollower: () => Promise<number>;
  readonly stop: () => Promise<unknown>;
}

/**
 * Measures one cluster after the other, with keys of `pairBytes`, including their values. etcd goes
 * first in every other round.
 */
export async function measureKvSize(
  context: ScenarioContext,
  pairBytes: number,
  round: number,
): Promise<RunResult> {
  const reason = noEtcdReason();
  context.reportProgress(
    reason === null ? `comparing with etcd ${realEtcdVersion()}` : `no comparison: ${reason}`,
  );
  const measureRaft = async () =>
    measure(context, await startRaft(context, pairBytes), KEYS, pairBytes);
  const measureEtcd = async () => measure(context, await startEtcd(context), KEYS, pairBytes);
  if (reason !== null) return { measurements: await measureRaft(), verified: KEYS };
  const etcdFirst = round % 2 === 1 ? await measureEtcd() : null;
  const both = [...(await measureRaft()), ...(etcdFirst ?? (await measureEtcd()))];
  const valueOf = (wanted: string) => both.find(({ name }) => name === wanted)!.value;
  const ratios = ["peak memory", "start"].map((name) =>
    measurement(`raft / etcd ${name}`, valueOf(`raft ${name}`) / valueOf(`etcd ${name}`), "times"),
  );
  return { measurements: [...both, ...ratios], verified: 2 * KEYS };
}

async function measure(
  context: ScenarioContext,
  store: SizedStore,
  keys: number,
  pairBytes: number,
): Promise<Measurement[]> {
  const isRaft = store.name === "raft";
  const clients = store.addresses.map((address) => new GrpcClient(address));
  for (const each of clients) context.defer(() => each.close());
  const client = clients[0]!;
  const results: Measurement[] = [];
  const add = (name: string, value: number, unit: string): void => {
    results.push(measurement(`${store.name} ${name}`, value, unit));
    context.reportProgress(`${store.name} ${name}: ${value.toFixed(1)} ${unit}`);
  };
  const peakMbOf = (member: number) =>
    store.pidsOf(member).reduce((sum, pid) => sum + processUse(pid).rssPeakBytes, 0) / 1e6;
  let peakMb = 0;
  const phase = async (name: string, expectedKeys: number, work: () => Promise<unknown>) => {
    const { seconds, pauseMs, writeMs, lost } = await probeDuring(store.addresses, async () => {
      await work();
      for (const each of clients) await untilCount(each, expectedKeys);
    });
    add(name, seconds, "s");
    add(`longest pause in ${name}`, pauseMs, "ms");
    add(`longest write in ${name}`, writeMs, "ms");
    add(`leases lost in ${name}`, lost, "leases");
    peakMb = Math.max(peakMb, ...clients.map((_, member) => peakMbOf(member)));
  };
  const restart = async (name: string) => {
    const member = await store.restartFollower();
    const startedMs = performance.now();
    const read = () => clients[member]!.call("KV/Range", { key: ALL_KEYS.key }).catch(() => null);
    await until("the restarted member serves", read, TIMEOUT_MS);
    add(name, (performance.now() - startedMs) / 1_000, "s");
    add(`memory after ${name}`, peakMbOf(member), "MB");
    peakMb = Math.max(peakMb, peakMbOf(member));
    await untilCount(clients[member]!, keys);
  };

  const writtenBefore = deviceBytesWritten(context.directory);
  await phase("fill", keys, () => fill(client, keys, pairBytes));
  await restart("start");
  const written = deviceBytesWritten(context.directory) - writtenBefore;
  if (!Number.isNaN(written)) add("written per member", written / clients.length / 1e6, "MB");
  if (isRaft) {
    await phase("snapshot", keys, () => client.call("Maintenance/Defragment", {}, TIMEOUT_MS));
    await restart("start from a new snapshot");
  }
  add("peak memory", peakMb, "MB");
  // A call can time out and still take effect, which the count at the end of the phase checks.
  await phase("deletion", 0, () =>
    client.call("KV/DeleteRange", ALL_KEYS, TIMEOUT_MS).catch(() => {}),
  );
  const { revision } = (await client.call("KV/Range", ALL_KEYS, TIMEOUT_MS)).header;
  await phase("compaction", 0, () => client.call("KV/Compact", { revision }, TIMEOUT_MS));
  await store.stop();
  return results;
}

/** Writes the keys in a scattered order, which is the harder case for an index. */
async function fill(client: GrpcClient, keys: number, pairBytes: number): Promise<void> {
  const value = randomBytes(pairBytes - KEY_BYTES);
  const putsPerTxn = Math.min(MAX_TXN_PUTS, Math.ceil(MAX_TXN_BYTES / pairBytes));
  let next = 0;
  const nextPut = () => {
    // Multiplying by an odd number permutes the 32-bit integers.
    const digits = String(Math.imul(next++, 0x9e37_79b1) >>> 0).padStart(10, "0");
    return { request_put: { key: Buffer.from(PREFIX + digits), value } };
  };
  const write = async () => {
    for (let length; (length = Math.min(putsPerTxn, keys - next)) > 0;)
      await client.call("KV/Txn", { success: Array.from({ length }, nextPut) }, TIMEOUT_MS);
  };
  await Promise.all(Array.from({ length: TXNS_IN_FLIGHT }, write));
}

async function untilCount(client: GrpcClient, keys: number): Promise<void> {
  const request = { ...ALL_KEYS, count_only: true };
  const hasCount = () =>
    client.call("KV/Range", request, TIMEOUT_MS).then(
      ({ count }) => Number(count) === keys,
      () => false,
    );
  await until(`port ${client.port} has ${keys} keys`, hasCount, TIMEOUT_MS);
}

/** Reads from each member, writes to it and holds a lease with a TTL of 2 s, while `work` runs. */
async function probeDuring(addresses: readonly Address[], work: () => Promise<void>) {
  const clients = addresses.map((address) => new GrpcClient(address));
  const result = { seconds: 0, pauseMs: 0, writeMs: 0, lost: 0 };
  const done = new AbortController();
  const probe = async (figure: "pauseMs" | "writeMs", call: () => Promise<unknown>) => {
    while (!done.signal.aborted) {
      const sentMs = performance.now();
      await call();
      result[figure] = Math.max(result[figure], performance.now() - sentMs);
      await sleep(PROBE_INTERVAL_MS);
    }
  };
  const read = (client: GrpcClient) =>
    client.call("KV/Range", { key: ALL_KEYS.key, serializable: true }, TIMEOUT_MS);
  // A server gives a write up after some seconds, so the time counts until an attempt succeeds.
  const write = async (client: GrpcClient): Promise<void> => {
    const isStored = () =>
      client.call("KV/Put", PROBE_PUT, TIMEOUT_MS).then(
        () => true,
        () => done.signal.aborted,
      );
    await until(`port ${client.port} accepts a write`, isStored, WRITE_TIMEOUT_MS);
  };
  const hold = async (client: GrpcClient, id: string) => {
    while (!done.signal.aborted) {
      await sleep(RENEWAL_INTERVAL_MS, null, { signal: done.signal }).catch(() => {});
      const stream = client.stream("Lease/LeaseKeepAlive");
      stream.send({ ID: id });
      const response = await stream.next(TIMEOUT_MS).catch(() => null);
      stream.end();
      if (response?.TTL === "0") return void result.lost++;
    }
  };
  try {
    const leases = await Promise.all(
      clients.map((each) => each.call("Lease/LeaseGrant", { TTL: 2 }, TIMEOUT_MS)),
    );
    const startedMs = performance.now();
    const working = work().finally(() => {
      result.seconds = (performance.now() - startedMs) / 1_000;
      done.abort();
    });
    await Promise.all([
      working,
      ...clients.flatMap((each, i) => [
        probe("pauseMs", () => read(each)),
        probe("writeMs", () => write(each)),
        hold(each, leases[i]!.ID),
      ]),
    ]);
    return result;
  } finally {
    done.abort();
    for (const client of clients) client.close();
  }
}

async function startRaft(context: ScenarioContext, pairBytes: number): Promise<SizedStore> {
  const { cluster, servers } = await startStore(context);
  // Leave room for the leases and the writes of the probes.
  const quotaMb = Math.ceil((KEYS * (pairBytes + OVERHEAD_BYTES) + 10_000_000) / 1e6);
  if (1e6 * quotaMb > SIZE_LIMITS.defaultQuotaBytes)
    await cluster.administer(["kv", "quota", `${quotaMb}MB`]);
  return {
    name: "raft",
    addresses: servers,
    pidsOf: (member) => [cluster.node(member + 1).pid, servers[member]!.pid!],
    async restartFollower() {
      const member = (await cluster.leader()).id % servers.length;
      const pid = servers[member]!.pid!;
      await cluster.node(member + 1).kill();
      await until("the server has followed its node", () => !isAlive(pid));
      cluster.restart(member + 1);
      return member;
    },
    stop: () => cluster.killNodes(),
  };
}

async function startEtcd(context: ScenarioContext): Promise<SizedStore> {
  const args = ["--quota-backend-bytes", String(2 ** 33)];
  const { addresses, leader, pids, restart, stop } = await startEtcdMembers(context, 3, args);
  const follower = (leader + 1) % addresses.length;
  const restartFollower = () => restart(follower).then(() => follower);
  return { name: "etcd", addresses, pidsOf: (member) => [pids[member]!], restartFollower, stop };
}

/**
 * Returns the bytes that all processes have written to the device of a directory, or NaN if it has
 * none. Linux's count for one process can charge megabytes for a small write.
 */
function deviceBytesWritten(directory: string): number {
  const { dev } = statSync(directory);
  const path = `/sys/dev/block/${(dev >> 8) & 0xfff}:${(dev & 0xff) | ((dev >>> 20) << 8)}/stat`;
  if (!existsSync(path)) return Number.NaN;
  const sectorsWritten = readFileSync(path, "utf8").trim().split(/\s+/)[6];
  return 512 * Number(sectorsWritten);
}

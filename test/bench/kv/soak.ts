/**
 * Reports whether memory and disk use stay constant while clients overwrite keys and renew leases.
 * Nothing is configured and no client compacts, so the servers must compact the history and write
 * snapshots by themselves, and the leader must trim the log.
 */
import { randomBytes } from "node:crypto";
import { sleep } from "../../support/e2e/wait.ts";
import { GrpcClient } from "../../support/etcd/grpc-client.ts";
import { sum } from "../costs.ts";
import { collectSamples, measureGrowth, memoryOf } from "./resource-growth.ts";
import { measurement, type RunResult, type ScenarioContext } from "../scenario.ts";
import { startStore } from "./start-store.ts";

/** The parameters of the soak. The rates and the number of leases are those of each server. */
export const KV_SOAK_SETTINGS = {
  /** Together, the three servers add about 3 MB per second to the log, for a store of 5 MB. */
  putsPerSecond: 1_000,
  putsInFlight: 20,
  keys: 5_000,
  valueBytes: 1_000,
  leases: 100,
  leaseTtlSeconds: 10,
  renewalIntervalMs: 1_000,
  /** The duration as a multiple of `--seconds`, which makes ten minutes by default. */
  durationFactor: 300,
} as const;

/** A trim shrinks a data directory by more than this many MB. */
const MIN_TRIM_MB = 1;

/** Runs the soak. It fails if a put fails or is not applied once, or if a renewed lease expires. */
export async function runKvSoak(context: ScenarioContext): Promise<RunResult> {
  const { durationFactor } = KV_SOAK_SETTINGS;
  const { cluster, servers } = await startStore(context);
  const clients = servers.map((server) => new GrpcClient(server));
  for (const client of clients) context.defer(() => client.close());
  // If a server restarts, reading the memory of its old process fails the run.
  const serverPids = servers.map(({ pid }) => pid!);
  const seconds = durationFactor * context.seconds;
  const load = Promise.all([
    Promise.all(clients.map((client) => overwriteKeys(client, seconds))),
    Promise.all(clients.map((client) => renewLeases(client, seconds))),
  ]);
  const samples = await collectSamples(context, seconds, load, () => ({
    "node memory": cluster.pids.map(memoryOf),
    "server memory": serverPids.map(memoryOf),
    disk: cluster.ids.map((id) => cluster.diskBytesOf(id) / 1e6),
  }));
  const [putCounts, renewals] = await load;
  const puts = sum(putCounts);
  for (const client of clients) {
    const { header } = await client.call("KV/Range", { key: Buffer.from("/key/0") });
    if (Number(header.revision) !== puts + 1)
      throw new Error(`the store has revision ${header.revision} after ${puts} puts`);
  }
  const sizes = samples.map(({ disk }) => disk![0]!);
  const trims = sizes.filter((size, i) => size < (sizes[i - 1] ?? 0) - MIN_TRIM_MB).length;
  return {
    measurements: [
      measurement("puts", puts / seconds, "/s"),
      measurement("lease renewals", sum(renewals) / seconds, "/s"),
      measurement("observed trims", trims, ""),
      ...measureGrowth(samples),
    ],
    verified: puts,
  };
}

/**
 * Sends puts in bursts for `seconds`, and returns their number. On a slow machine the rate falls,
 * so that no queue grows.
 */
async function overwriteKeys(client: GrpcClient, seconds: number): Promise<number> {
  const { putsPerSecond, putsInFlight, keys, valueBytes } = KV_SOAK_SETTINGS;
  const value = randomBytes(valueBytes);
  let puts = 0;
  const put = () => client.call("KV/Put", { key: Buffer.from(`/key/${puts++ % keys}`), value });
  const startedMs = performance.now();
  do {
    await Promise.all(Array.from({ length: putsInFlight }, put));
    const dueMs = startedMs + (1_000 * puts) / putsPerSecond;
    await sleep(Math.max(0, dueMs - performance.now()));
  } while (performance.now() < startedMs + seconds * 1_000);
  return puts;
}

/** Grants leases and renews them for `seconds`. Returns the number of renewals. */
async function renewLeases(client: GrpcClient, seconds: number): Promise<number> {
  const { leases, leaseTtlSeconds, renewalIntervalMs } = KV_SOAK_SETTINGS;
  const endMs = performance.now() + seconds * 1_000;
  const grant = () => client.call("Lease/LeaseGrant", { TTL: leaseTtlSeconds });
  const granted = await Promise.all(Array.from({ length: leases }, grant));
  const stream = client.stream("Lease/LeaseKeepAlive");
  let renewals = 0;
  do {
    for (const { ID } of granted) stream.send({ ID });
    for (const { ID } of granted)
      if (Number((await stream.next())?.TTL) !== leaseTtlSeconds)
        throw new Error(`lease ${ID} has expired although it was renewed`);
    renewals += leases;
    // Also abandon a lease, because an expiry must free its memory.
    await Promise.all([grant(), sleep(renewalIntervalMs)]);
  } while (performance.now() < endMs);
  stream.cancel();
  return renewals;
}

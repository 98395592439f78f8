/**
 * Measures the key-value store beside a real etcd, with the same client. Both clusters run at the
 * same time and take turns in short rounds, so that a change in the machine's speed hits both.
 */
import type { LoadStats } from "../../../src/bench/types.ts";
import { noEtcdReason, realEtcdVersion, startRealEtcd } from "../../support/etcd/real-etcd.ts";
import { median } from "../../support/quantile.ts";
import { processUse } from "../process-use.ts";
import {
  type Measurement,
  measurement,
  type RunResult,
  type ScenarioContext,
} from "../scenario.ts";
import { runCalls } from "../state-machines/rates.ts";
import { startStore, StoreClient } from "./store-client.ts";

/** The parameters of the measurement. */
export const KV_RATE_SETTINGS = {
  keys: 1_000,
  valueBytes: 100,
  /** The number of rounds among which `--seconds` is divided. One more round warms up. */
  rounds: 5,
  /** The duration of each warm-up, as a multiple of `--seconds`. */
  warmUpFactor: 1.5,
} as const;

interface Workload {
  readonly call: "put" | "get" | "watch";
  readonly inFlight: number;
  /** The aim for the ratio to etcd's latency with one call in flight, and otherwise to its rate. */
  readonly aim?: Measurement["aim"];
}

const WORKLOADS: readonly Workload[] = [
  { call: "put", inFlight: 64, aim: { atLeast: 1.5 } },
  { call: "put", inFlight: 1, aim: { atMost: 1.5 } },
  { call: "get", inFlight: 64 },
  { call: "get", inFlight: 1 },
  { call: "watch", inFlight: 1 },
];

/** A running cluster, with a client of the server on its leader's machine. */
interface MeasuredStore {
  readonly name: string;
  readonly client: StoreClient;
  readonly pids: readonly number[];
}

/** The results of one round, with the CPU time that the cluster and the client used in it. */
interface Round extends LoadStats {
  readonly calls: number;
  readonly cpuSeconds: number;
  readonly clientCpuSeconds: number;
}

/** Starts both clusters and runs every workload. Without etcd, it measures only our store. */
export async function measureKvRates(context: ScenarioContext): Promise<RunResult> {
  const { keys, rounds, warmUpFactor } = KV_RATE_SETTINGS;
  const stores = await startStores(context);
  for (const { client } of stores) {
    await Promise.all(Array.from({ length: keys }, client.put));
    // The code that runs once per batch is called often enough only with one put in flight.
    for (const inFlight of [1, 64])
      await runCalls(inFlight, warmUpFactor * context.seconds, client.put);
  }
  const measurements: Measurement[] = [];
  for (const workload of WORKLOADS) {
    const results = new Map(stores.map((store) => [store, [] as Round[]]));
    for (let round = 0; round <= rounds; round++)
      for (const store of round % 2 === 0 ? stores : stores.toReversed()) {
        context.signal.throwIfAborted();
        const result = await runRound(store, workload, context.seconds / rounds);
        if (round > 0) results.get(store)!.push(result);
      }
    measurements.push(...summarize(workload, results));
  }
  for (const { client } of stores) await client.verify(client.puts);
  return { measurements, verified: stores.reduce((sum, { client }) => sum + client.puts, 0) };
}

async function startStores(context: ScenarioContext): Promise<readonly MeasuredStore[]> {
  const connect = (port: number) => new StoreClient(context, port, KV_RATE_SETTINGS);
  const { cluster, servers } = await startStore(context);
  const client = connect(servers[(await cluster.leader()).id - 1]!.port);
  const raft = { name: "raft", client, pids: [...cluster.pids, ...servers.map(({ pid }) => pid!)] };
  const reason = noEtcdReason();
  context.reportProgress(
    reason === null ? `comparing with etcd ${realEtcdVersion()}` : `no comparison: ${reason}`,
  );
  if (reason !== null) return [raft];
  const starting = startRealEtcd({ directory: context.directory, members: 3 });
  context.defer(() => starting.then(({ stop }) => stop()).catch(() => {}));
  const { leaderPort, pids } = await starting;
  return [raft, { name: "etcd", client: connect(leaderPort), pids }];
}

async function runRound(
  { client, pids }: MeasuredStore,
  { call, inFlight }: Workload,
  seconds: number,
): Promise<Round> {
  const watch = call === "watch" ? await client.watch() : null;
  const send = call === "watch" ? watch!.putAndWait : client[call];
  const cpuOf = (all: readonly number[]) =>
    all.reduce((sum, pid) => sum + processUse(pid).cpuSeconds, 0);
  const [cpuBefore, clientCpuBefore] = [cpuOf(pids), cpuOf([process.pid])];
  let calls = 0;
  const stats = await runCalls(inFlight, seconds, () => (calls++, send())).finally(watch?.close);
  const cpuSeconds = cpuOf(pids) - cpuBefore;
  return { ...stats, calls, cpuSeconds, clientCpuSeconds: cpuOf([process.pid]) - clientCpuBefore };
}

function summarize(
  { call, inFlight, aim }: Workload,
  results: ReadonlyMap<MeasuredStore, readonly Round[]>,
): readonly Measurement[] {
  const workload = call === "watch" ? call : `${call}, ${inFlight} in flight`;
  const measurements = [...results].flatMap(([{ name }, rounds]) => {
    const medianOf = (key: keyof Round & `${string}${"Us" | "Second"}`) =>
      median(rounds.map((round) => round[key]));
    const sumOf = (key: "calls" | "cpuSeconds" | "clientCpuSeconds") =>
      rounds.reduce((sum, round) => sum + round[key], 0);
    return [
      measurement(name, medianOf("entriesPerSecond"), "/s"),
      measurement(`${name} p50`, medianOf("p50Us") / 1_000, "ms"),
      measurement(`${name} p99`, medianOf("p99Us") / 1_000, "ms"),
      measurement(`${name} CPU per call`, (1e6 * sumOf("cpuSeconds")) / sumOf("calls"), "µs"),
      measurement(
        `${name} client CPU per call`,
        (1e6 * sumOf("clientCpuSeconds")) / sumOf("calls"),
        "µs",
      ),
    ];
  });
  const [raft = [], etcd] = results.values();
  if (etcd !== undefined) {
    const [label, key] =
      inFlight === 1 ? (["p50", "p50Us"] as const) : (["rate", "entriesPerSecond"] as const);
    const ratio = median(raft.map((round, i) => round[key] / etcd[i]![key]));
    measurements.push(measurement(`raft / etcd ${label}`, ratio, "times", aim));
  }
  return measurements.map((item) => ({ ...item, name: `${workload}: ${item.name}`, workload }));
}

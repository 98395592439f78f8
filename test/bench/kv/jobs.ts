/**
 * Measures the store's large reads, its watches and Kubernetes' update beside a real etcd. Both
 * clusters run at the same time and take turns, so that a change in the machine's speed affects
 * both.
 */
import type { Address } from "../../../src/base/hosts.ts";
import { realEtcdVersion } from "../../support/etcd/real-etcd.ts";
import {
  buildGoDriver,
  DriverProcess,
  type DriverRequest,
  type DriverResult,
  toEndpoint,
} from "../against/driver-process.ts";
import { DEFAULT_SETUP, type Setup } from "../against/plan.ts";
import type { BenchCluster } from "../cluster.ts";
import { measureCosts, sum } from "../costs.ts";
import { waitForIdleMachine } from "../idle-machine.ts";
import { childPids } from "../process-use.ts";
import {
  type Measurement,
  measurement,
  type RunResult,
  type ScenarioContext,
} from "../scenario.ts";
import { startEtcdMembers, startStore } from "./start-store.ts";

/** A load, and the figure by which it is compared. */
interface Job extends Pick<DriverRequest, "call" | "outstanding"> {
  readonly name: string;
  readonly figure: "CPU" | "rate";
}

/** The keys that are written to both stores, and the jobs that then use them. */
interface Stage {
  readonly setup: Setup & { readonly prefix: string };
  readonly jobs: readonly Job[];
}

/** A running cluster. */
interface Side {
  readonly name: "raft" | "etcd";
  /** The etcd port of the leader. */
  readonly address: Address;
  readonly pids: readonly number[];
  /** The cluster on which to run raft's commands. etcd has none. */
  readonly cluster?: BenchCluster;
}

/** A cluster with the client process that has written the keys of the current stage. */
type FilledSide = Side & { readonly driver: DriverProcess };

const KEYS = Number(process.env["RAFT_BENCH_KEYS"] ?? 100_000);
/** etcd does not compact by default, so a long run of updates would exceed its default quota. */
const ETCD_ARGS = ["--quota-backend-bytes", String(2 ** 33)];
const LIST_TIMEOUT_MS = 120_000;

/** The stages in their order. The snapshot comes first, because it includes all earlier writes. */
export const READ_STAGES: readonly Stage[] = [
  {
    setup: { ...DEFAULT_SETUP, prefix: "/key/", keys: KEYS },
    jobs: [
      { name: "snapshot", call: "snapshot", outstanding: 1, figure: "CPU" },
      { name: "resume", call: "resume", outstanding: 1, figure: "CPU" },
      { name: "range", call: "range", outstanding: 64, figure: "rate" },
    ],
  },
  {
    setup: { ...DEFAULT_SETUP, prefix: "/paged/", keys: KEYS, versions: 2 },
    jobs: [{ name: "pages", call: "pages", outstanding: 1, figure: "CPU" }],
  },
  {
    setup: { ...DEFAULT_SETUP, prefix: "/watched/", keys: 1, watchers: 1_000 },
    jobs: [{ name: "watchers", call: "put", outstanding: 64, figure: "rate" }],
  },
  {
    setup: { ...DEFAULT_SETUP, prefix: "/large/", keys: Math.ceil(KEYS / 20), size: 10_000 },
    jobs: [{ name: "list", call: "list", outstanding: 1, figure: "CPU" }],
  },
];

/** Kubernetes' update of an object. Its keys have 50 bytes. */
export const UPDATE_STAGES: readonly Stage[] = [
  {
    setup: { ...DEFAULT_SETUP, prefix: "/registry/pods/production/checkout-service-", size: 2_000 },
    jobs: [{ name: "update", call: "update", outstanding: 64, figure: "rate" }],
  },
];

/** Runs every job on both clusters. Returns the ratios first, and then the figures of each side. */
export async function measureJobs(
  context: ScenarioContext,
  stages: readonly Stage[],
  round: number,
): Promise<RunResult> {
  context.reportProgress(`comparing with etcd ${realEtcdVersion()}`);
  await buildGoDriver();
  const sides = await startSides(context);
  const ratios: Measurement[] = [];
  const details: Measurement[] = [];
  let verified = 0;
  for (const { setup, jobs } of stages) {
    const filled: FilledSide[] = [];
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
      const options = { ...setup, client: "go", endpoints: [toEndpoint(side.address)] } as const;
      filled.push({ ...side, driver: await DriverProcess.start(context, options) });
    }
    await waitForIdleMachine(context.signal, context.seconds);
    for (const job of jobs) {
      context.reportProgress(job.name);
      const { raft, etcd } = await measureJob(filled, job, setup, context.seconds);
      if (job.call === "pages" || job.call === "list") verified += sides.length * setup.keys;
      const [name, unit] = [`${job.name} ${job.figure}`, job.figure === "CPU" ? "ms" : "/s"];
      ratios.push(measurement(`${name}, raft / etcd`, raft / etcd, "times"));
      details.push(measurement(`${name}, raft`, raft, unit));
      details.push(measurement(`${name}, etcd`, etcd, unit));
    }
    await Promise.all(filled.map(({ driver }) => driver.kill()));
  }
  return { measurements: [...ratios, ...details], verified };
}

async function startSides(context: ScenarioContext): Promise<readonly Side[]> {
  const { cluster, servers } = await startStore(context);
  const { addresses, leader, pids } = await startEtcdMembers(
    context,
    DEFAULT_SETUP.nodes,
    ETCD_ARGS,
  );
  const address = servers[(await cluster.leader()).id - 1]!;
  return [
    {
      name: "raft",
      address,
      pids: cluster.pids.flatMap((pid) => [pid, ...childPids(pid)]),
      cluster,
    },
    { name: "etcd", address: addresses[leader]!, pids },
  ];
}

/** Returns each side's figure: operations per second, or CPU milliseconds per operation. */
async function measureJob(
  sides: readonly FilledSide[],
  { call, outstanding, figure }: Job,
  setup: Stage["setup"],
  totalSeconds: number,
): Promise<Record<Side["name"], number>> {
  const load = { outstanding, clients: 1, connections: 1, seconds: totalSeconds / 2 };
  const takeTurn = async ({ name, driver, pids, cluster }: FilledSide) => {
    await driver.request({ ...load, call: "prepare" });
    const { result, cpuSeconds } = await measureCosts(pids, [], () =>
      call === "list" && cluster !== undefined
        ? runListCommand(cluster, setup)
        : driver.request({ ...load, call }),
    );
    await driver.request({ ...load, call: "verify" });
    return { ...result, name, cpuMs: 1_000 * sum(cpuSeconds) };
  };
  // The first turn of each side is the warm-up.
  for (const side of sides) await takeTurn(side);
  const turns: Awaited<ReturnType<typeof takeTurn>>[] = [];
  for (const side of [...sides, ...sides.toReversed()]) turns.push(await takeTurn(side));
  const figureOf = (name: Side["name"]) => {
    const total = (field: "operations" | "seconds" | "cpuMs") =>
      sum(turns.filter((turn) => turn.name === name).map((turn) => turn[field]));
    return figure === "CPU"
      ? total("cpuMs") / total("operations")
      : total("operations") / total("seconds");
  };
  return { raft: figureOf("raft"), etcd: figureOf("etcd") };
}

/** Runs `raft kv list` once, and checks the number of its keys and the size of their values. */
async function runListCommand(
  cluster: BenchCluster,
  { prefix, keys, size }: Stage["setup"],
): Promise<Pick<DriverResult, "operations" | "seconds">> {
  const startedMs = performance.now();
  const args = ["kv", "list", prefix, "--json", "--timeout", `${LIST_TIMEOUT_MS}ms`];
  const output = await cluster.mustRun(args, { timeoutMs: LIST_TIMEOUT_MS });
  const seconds = (performance.now() - startedMs) / 1_000;
  const entries = (JSON.parse(output) as { keys: { valueBase64: string }[] }).keys;
  const intact = entries.filter(({ valueBase64 }) => atob(valueBase64).length === size).length;
  if (entries.length !== keys || intact !== keys)
    throw new Error(
      `the list has ${entries.length} keys instead of ${keys}, ${intact} of them intact`,
    );
  return { operations: 1, seconds };
}

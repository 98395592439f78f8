/**
 * Puts new keys into fresh clusters, through `client.kv`, our etcd API and a real etcd's.
 * Nothing is warmed up, so the result includes the time that a client spends compiling.
 */
import { noGoClientReason } from "../../support/etcd/go-build.ts";
import { noEtcdReason, realEtcdVersion } from "../../support/etcd/real-etcd.ts";
import { buildGoDriver, DriverProcess, LIBRARY, toEndpoint } from "../against/driver-process.ts";
import { APIS, DEFAULT_SETUP } from "../against/plan.ts";
import { measureCosts, sum } from "../costs.ts";
import { waitForIdleMachine } from "../idle-machine.ts";
import { childPids } from "../process-use.ts";
import { measurement, type RunResult, type ScenarioContext } from "../scenario.ts";
import { startEtcdMembers, startStore } from "./start-store.ts";

/** The settings of every load. */
export const FRESH_SETTINGS = {
  setup: { ...DEFAULT_SETUP, keys: 0 },
  /** The number of connections. etcd's Go client has two to each member. */
  connections: 6,
  /** The duration of a load, as a multiple of `--seconds`. */
  durationFactor: 10,
} as const;

/** raft with one of its two APIs, or the real etcd. */
const SIDES = ["kv", "etcd", "real"] as const;
type Side = (typeof SIDES)[number];

/** Measures one side after the other. Each round starts with another side. */
export async function measureFreshPuts(
  context: ScenarioContext,
  outstanding: number,
  round: number,
): Promise<RunResult> {
  const reason = noEtcdReason() ?? noGoClientReason();
  if (reason !== null) throw new Error(reason);
  context.reportProgress(`comparing with etcd ${realEtcdVersion()}`);
  await buildGoDriver();
  const results = new Map<Side, Awaited<ReturnType<typeof measureSide>>>();
  for (const position of SIDES.keys()) {
    const side = SIDES[(round + position) % SIDES.length]!;
    if (position > 0) await waitForIdleMachine(context.signal, context.seconds);
    results.set(side, await measureSide(context, side, outstanding));
  }
  const speedOf = (side: Side) => results.get(side)![outstanding === 1 ? "p50Ms" : "rate"];
  const ratios = (["kv", "etcd"] as const).map((api) =>
    measurement(`${labelOf(api)} / etcd`, speedOf(api) / speedOf("real"), "times"),
  );
  const details = SIDES.flatMap((side) => [
    measurement(labelOf(side), speedOf(side), outstanding === 1 ? "ms" : "/s"),
    ...Object.entries(results.get(side)!.cpuUs).map(([part, value]) =>
      measurement(`${labelOf(side)} ${part}`, value, "µs"),
    ),
  ]);
  const verified = sum([...results.values()].map(({ operations }) => operations));
  return { measurements: [...ratios, ...details], verified };
}

function labelOf(side: Side): string {
  return side === "real" ? "etcd" : APIS[side].label;
}

/** Starts a cluster, runs the load and stops the cluster. */
async function measureSide(context: ScenarioContext, side: Side, outstanding: number) {
  const { connections, durationFactor } = FRESH_SETTINGS;
  const { driver, pids, hosts, stop } = await startSide(context, side);
  const seconds = durationFactor * context.seconds;
  const load = { outstanding, clients: connections, connections, seconds };
  await driver.request({ ...load, call: "prepare" });
  const servicePids = pids.flatMap(childPids);
  const { result, cpuSeconds } = await measureCosts(
    [driver.pid, ...pids, ...servicePids],
    hosts,
    () => driver.request({ ...load, call: "put" }),
  );
  await driver.request({ ...load, call: "verify" });
  await Promise.all([driver.kill(), stop()]);
  const perPut = cpuSeconds.map((each) => (1e6 * each) / result.operations);
  const cpuUs = {
    CPU: sum(perPut),
    "CPU of the client": perPut[0]!,
    ...(side !== "real" && { "CPU of the services": sum(perPut.slice(1 + pids.length)) }),
  };
  return { ...result, rate: result.operations / result.seconds, cpuUs };
}

async function startSide(context: ScenarioContext, side: Side) {
  const { setup } = FRESH_SETTINGS;
  if (side === "real") {
    const etcd = await startEtcdMembers(context, setup.nodes);
    const endpoints = etcd.addresses.map(toEndpoint);
    const driver = await DriverProcess.start(context, { ...setup, client: "go", endpoints });
    return { ...etcd, driver };
  }
  const { cluster, servers } = await startStore(context);
  const options =
    side === "kv"
      ? ({ client: "kv", library: LIBRARY } as const)
      : ({ client: "go", endpoints: servers.map(toEndpoint) } as const);
  const driver = await DriverProcess.start(context, { ...setup, ...options }, cluster.env);
  return { driver, pids: cluster.pids, hosts: cluster.hosts, stop: () => cluster.killNodes() };
}

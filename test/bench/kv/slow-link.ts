/**
 * Measures puts through etcd's API while each member can send only 10 Mbit/s, beside a real etcd.
 */
import { randomBytes } from "node:crypto";
import { until } from "../../support/e2e/wait.ts";
import { GrpcClient } from "../../support/etcd/grpc-client.ts";
import { realEtcdVersion } from "../../support/etcd/real-etcd.ts";
import { sum } from "../costs.ts";
import { measurement, type RunResult, type ScenarioContext } from "../scenario.ts";
import { startEtcdMembers, startStore } from "./start-store.ts";

/** The link and the loads. Each writer has one put in flight. */
export const SLOW_LINK_SETTINGS = {
  rate: "10mbit",
  /** The depth of each member's queue. Linux's default holds about a second at this rate. */
  queueMs: 1_000,
  /** The time for which a load starts puts, as a multiple of `--seconds`. */
  durationFactor: 2,
  loads: [
    { name: "5 kB at the leader", valueBytes: 5_000, writers: 1, atLeader: true },
    { name: "100 kB at the followers", valueBytes: 100_000, writers: 8, atLeader: false },
    { name: "1 MB at the leader", valueBytes: 1_000_000, writers: 1, atLeader: true },
  ],
} as const;

type SlowLinkLoad = (typeof SLOW_LINK_SETTINGS.loads)[number];

const KEY = Buffer.from("key");
const PUT_TIMEOUT_MS = 10_000;
const SETTLE_TIMEOUT_MS = 60_000;

/** Measures one cluster after the other. etcd goes first in every other round. */
export async function measureSlowLink(context: ScenarioContext, round: number): Promise<RunResult> {
  context.reportProgress(`comparing with etcd ${realEtcdVersion()}`);
  const etcdFirst = round % 2 === 1 ? await measureSystem(context, "etcd") : null;
  const raft = await measureSystem(context, "raft");
  const results = [...raft, ...(etcdFirst ?? (await measureSystem(context, "etcd")))];
  return {
    measurements: results.flatMap(({ measurements }) => measurements),
    verified: sum(results.map(({ verified }) => verified)),
  };
}

async function measureSystem(context: ScenarioContext, system: "raft" | "etcd") {
  const { rate, queueMs, durationFactor, loads } = SLOW_LINK_SETTINGS;
  const { hosts, addresses, stop } =
    system === "raft" ? await startRaft(context) : await startEtcdMembers(context, 3);
  if (!hosts.every((host) => host.limitBandwidth(rate, queueMs)))
    throw new Error("cannot limit the bandwidth, because this kernel lacks the queue type tbf");
  const clients = addresses.map((address) => new GrpcClient(address));
  for (const client of clients) context.defer(() => client.close());
  const results: RunResult[] = [];
  for (const load of loads)
    results.push(
      await measureLoad(`${system} ${load.name}`, clients, load, durationFactor * context.seconds),
    );
  await stop();
  return results;
}

async function startRaft(context: ScenarioContext) {
  const { cluster, servers } = await startStore(context);
  return { hosts: cluster.hosts, addresses: servers, stop: () => cluster.killNodes() };
}

async function measureLoad(
  name: string,
  clients: readonly GrpcClient[],
  { valueBytes, writers, atLeader }: SlowLinkLoad,
  seconds: number,
): Promise<RunResult> {
  const before = await waitUntilSettled(clients);
  const targets = clients.filter((client) => (client === before.leader) === atLeader);
  const request = { key: KEY, value: randomBytes(valueBytes) };
  const startedMs = performance.now();
  const elapsedSeconds = () => (performance.now() - startedMs) / 1_000;
  let [puts, failures] = [0, 0];
  const write = async (client: GrpcClient): Promise<void> => {
    do {
      await client.call("KV/Put", request, PUT_TIMEOUT_MS).then(
        () => puts++,
        () => failures++,
      );
    } while (elapsedSeconds() < seconds);
  };
  await Promise.all(Array.from({ length: writers }, (_, i) => write(targets[i % targets.length]!)));
  const rate = puts / elapsedSeconds();
  const after = await waitUntilSettled(clients);
  const applied = after.version - before.version;
  if (applied < puts || applied > puts + failures)
    throw new Error(
      `${name}: ${puts} puts succeeded and ${failures} failed, but ${applied} applied`,
    );
  const measurements = [
    measurement(name, rate, "/s"),
    measurement(`${name}: elections`, after.term - before.term, "terms"),
    measurement(`${name}: failed`, failures, "calls"),
  ];
  return { measurements, verified: puts };
}

/** Waits until every member has caught up. Returns the leader, its term and the key's version. */
function waitUntilSettled(clients: readonly GrpcClient[]) {
  const inspect = async (client: GrpcClient) => {
    const { kvs } = await client.call("KV/Range", { key: KEY, keys_only: true });
    const { header, leader, raftTerm } = await client.call("Maintenance/Status", {});
    if (leader !== header.member_id) return null;
    return { leader: client, term: Number(raftTerm), version: Number(kvs[0]?.version ?? 0) };
  };
  const findLeader = async () =>
    (await Promise.all(clients.map(inspect)).catch(() => [])).find((state) => state !== null);
  return until("every member has caught up", findLeader, SETTLE_TIMEOUT_MS);
}

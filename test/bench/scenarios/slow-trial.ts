/**
 * Runs one system under one slow condition, and prints a `TrialResult` as JSON. slow-machines.ts
 * starts this program in its own namespaces, with the arguments SYSTEM CONDITION DIRECTORY.
 */
import { mustRun } from "../../support/e2e/process-fixture.ts";
import { injectSyscallFault } from "../../support/e2e/strace.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { startRealEtcd } from "../../support/etcd/real-etcd.ts";
import { BenchCluster } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import { LOOPBACK_HOST } from "../network.ts";

/** The phases of a trial, and the interval between two stalls or freezes. */
export const SLOW_TRIAL_SETTINGS = {
  adaptMs: 15_000,
  observeMs: 30_000,
  maxFailoverMs: 60_000,
  periodMs: 3_000,
};
const { adaptMs, observeMs, maxFailoverMs, periodMs } = SLOW_TRIAL_SETTINGS;

/** The outcome of one trial. Elections are counted as new terms. */
export interface TrialResult {
  readonly elections: number;
  /** The elections after the first `adaptMs`. */
  readonly laterElections: number;
  /** The time from killing the leader to the first acknowledgment of a later put. */
  readonly failoverMs: number;
  /** The number of acknowledged puts that were read back. */
  readonly puts: number;
}

/** The process IDs and client ports of the three members. */
interface Members {
  readonly pids: readonly number[];
  readonly ports: readonly number[];
  /** Waits for a leader, and returns its term and its position among the members. */
  readonly findLeader: () => Promise<{ position: number; term: number }>;
}

interface EtcdResponse {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
  readonly raftTerm?: string;
  readonly kvs?: readonly { readonly key: string }[];
}

const killedPids = new Set<number>();

/** The functions that start each condition, which then lasts until the trial ends. */
export const CONDITIONS: Readonly<Record<string, (members: Members) => unknown>> = {
  "1 s syncs": (members) => delaySyncs(members, 1_000),
  "2 s syncs": (members) => delaySyncs(members, 2_000),
  // There is no added jitter, because that needs netem, which many kernels lack.
  "loss and stalls": ({ ports }) => {
    const peerTraffic = `th dport != { ${ports.join()} } th sport != { ${ports.join()} }`;
    const drop = (selection: string): void => {
      const chain = `chain in { type filter hook input priority 0; ${peerTraffic} ${selection} drop; }`;
      const rules = `table ip slow\nflush table ip slow\ntable ip slow {\n${chain}\n}\n`;
      mustRun("nft", ["-f", "-"], rules);
    };
    repeat(
      600,
      () => drop(""),
      () => drop("numgen random mod 100 < 2"),
    );
  },
  async freezes({ pids }) {
    for (const pid of pids) {
      const send = (signal: string) => () => killedPids.has(pid) || process.kill(pid, signal);
      repeat(500, send("SIGSTOP"), send("SIGCONT"));
      await sleep(periodMs / pids.length);
    }
  },
};

async function delaySyncs({ pids }: Members, delayMs: number): Promise<void> {
  const fault = `delay_enter=${delayMs * 1_000}`;
  for (const pid of pids)
    await injectSyscallFault({ pid, isRunning: true }, "fsync,fdatasync", fault);
}

/** Calls `begin` once per period, and `end` after `durationMs` each time. */
function repeat(durationMs: number, begin: () => unknown, end: () => unknown): void {
  setInterval(() => {
    begin();
    setTimeout(end, durationMs);
  }, periodMs);
}

/** Calls etcd's JSON API. Returns null if the call fails. */
async function call(port: number, path: string, request: object): Promise<EtcdResponse | null> {
  const options = {
    method: "POST",
    body: JSON.stringify(request),
    signal: AbortSignal.timeout(15_000),
  };
  const response = await fetch(`http://127.0.0.1:${port}/v3/${path}`, options).catch(() => null);
  return response?.ok === true ? ((await response.json()) as EtcdResponse) : null;
}

function findEtcdLeader(ports: readonly number[]) {
  return until("there is a leader", async () => {
    const statuses = await Promise.all(ports.map((port) => call(port, "maintenance/status", {})));
    const position = statuses.findIndex(
      (status) => status && status.leader === status.header.member_id,
    );
    return position < 0 ? null : { position, term: Number(statuses[position]?.raftTerm) };
  });
}

async function measureFailoverMs(members: Members): Promise<number> {
  const { position } = await members.findLeader();
  killedPids.add(members.pids[position]!);
  process.kill(members.pids[position]!, "SIGKILL");
  const startedMs = performance.now();
  let failoverMs = maxFailoverMs;
  const put = async (): Promise<void> => {
    if (await call(members.ports.at(position - 1)!, "kv/put", { key: btoa("probe") }))
      failoverMs = Math.min(failoverMs, performance.now() - startedMs);
  };
  // Overlap the puts, because etcd lets a put that it has forwarded to the dead leader time out.
  for (; performance.now() - startedMs < failoverMs; await sleep(100)) void put();
  return failoverMs;
}

async function runTrial(members: Members, condition: string): Promise<TrialResult> {
  const port = members.ports[0]!;
  const keys: string[] = [];
  const termAfterPuts = async (durationMs: number): Promise<number> => {
    for (
      const endMs = performance.now() + durationMs;
      performance.now() < endMs;
      await sleep(200)
    ) {
      const key = btoa(`key ${keys.length}`);
      if (await call(port, "kv/put", { key })) keys.push(key);
    }
    return (await members.findLeader()).term;
  };
  const firstTerm = await termAfterPuts(2_000);
  await CONDITIONS[condition]!(members);
  const adaptedTerm = await termAfterPuts(adaptMs);
  const lastTerm = await termAfterPuts(observeMs);
  const range = { key: btoa("k"), range_end: btoa("l") };
  const { kvs = [] } = await until("the keys are read", () => call(port, "kv/range", range));
  if (!keys.every((key) => kvs.some((stored) => stored.key === key)))
    throw new Error("an acknowledged put is missing");
  return {
    elections: lastTerm - firstTerm,
    laterElections: lastTerm - adaptedTerm,
    failoverMs: await measureFailoverMs(members),
    puts: keys.length,
  };
}

async function startRaft(directory: string): Promise<Members> {
  const ports = await freePorts(3);
  const hosts = ports.map(() => LOOPBACK_HOST);
  const cluster = BenchCluster.start(directory, hosts, { etcdPorts: ports });
  await cluster.ready();
  // Ask the nodes, because the status of the etcd API does not identify the Raft leader.
  const findLeader = () => cluster.leader().then(({ id, term }) => ({ position: id - 1, term }));
  return { ports, pids: cluster.pids, findLeader };
}

async function startEtcd(directory: string): Promise<Members> {
  const { ports, pids } = await startRealEtcd({ directory, members: 3 });
  return { ports, pids, findLeader: () => findEtcdLeader(ports) };
}

if (import.meta.main) {
  if (process.pid !== 1)
    throw new Error("this program needs its own namespaces; use npm run bench");
  const [system, condition = "", directory = ""] = process.argv.slice(2);
  mustRun("ip", ["-batch", "-"], "link set lo up multicast on\nroute add 224.0.0.0/4 dev lo\n");
  const starting = system === "raft" ? startRaft(directory) : startEtcd(directory);
  console.log(JSON.stringify(await runTrial(await starting, condition)));
  process.exit(0);
}

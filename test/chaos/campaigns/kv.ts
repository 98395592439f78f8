/**
 * The `kv` campaign: records the operations, watches and leases of native clients (`client.kv`) and
 * etcd clients on the same keys, while nodes and their store services are killed, paused and cut
 * off. It checks the history with kv-history.ts.
 *
 * Each node runs with its server in a network namespace. The etcd clients reach the servers through
 * Unix sockets, so they keep calling a server that is cut off from the other machines. One native
 * client shares the machine of node 1, and is cut off with it. The other has a fourth machine, from
 * which it reaches both sides of a partition.
 *
 * The histories with an even seed run on machines that have only IPv6.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { IpFamily } from "../../../src/base/hosts.ts";
import { seededRandom } from "../../../src/base/random.ts";
import { pick, shuffled } from "../../../src/teaching/simulator/random-streams.ts";
import { endAll } from "../../support/e2e/crashes.ts";
import { buildLan, type LanHost, noLanReason } from "../../support/e2e/lan-fixture.ts";
import { ProcessFixture } from "../../support/e2e/process-fixture.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { EtcdEndpoint } from "../../support/etcd/etcd-fixture.ts";
import { GrpcClient } from "../../support/etcd/grpc-client.ts";
import {
  type Budget,
  type Campaign,
  type CampaignResult,
  formatNumber,
  runTrials,
  SafetyViolation,
} from "../campaign.ts";
import { createEtcdClient } from "../kv-etcd-client.ts";
import { checkKvHistory, type KvHistory } from "../kv-history.ts";
import { NativeCampaignClient } from "../kv-native-client.ts";
import { KvWorkload } from "../kv-workload.ts";
import { type FaultContext, NODE_FAULTS, pickVictim } from "../node-faults.ts";
import { saveForDebugging } from "../round.ts";

const PORT = 2379;
/** A longer election timeout, because on a busy machine the clients can starve the nodes. */
const NODE_FLAGS = ["--election-timeout", "500ms"];
/** The longest pause of a server or partition. It exceeds the TTL of the leases. */
const MAX_OUTAGE_MS = 3_500;
const MAX_MS_BETWEEN_FAULTS = 1_000;
const MAX_LISTED_VIOLATIONS = 5;

interface KvFaultContext extends FaultContext {
  readonly hosts: readonly LanHost[];
  readonly clients: readonly GrpcClient[];
}

type KvFault = (context: KvFaultContext) => Promise<void>;

/** The faults to inject. A history goes through this list several times, in random order. */
const FAULTS: readonly KvFault[] = [
  ...Array<KvFault>(4).fill((context) => pick(context.random, NODE_FAULTS)(context)),
  (context) => pickServer(context).kill(),
  killServerAfterSnapshot,
  pauseServer,
  isolateMachine,
  (context) => partition(context, pick(context.random, ["incoming", "outgoing", "one link"])),
];

const MAX_FAULTS_PER_HISTORY = 4 * FAULTS.length;
/** The number of clusters that run at the same time. Each keeps about one CPU core busy. */
const CONCURRENT_HISTORIES = 2;

/** The campaign that checks the key-value store under faults. */
export const kvCampaign: Campaign = {
  name: "kv",
  title: "The key-value store under faults",
  description: `Records the gets, puts, deletes, transactions, watches and leases of native clients and etcd clients that use the same keys on three servers. Each history has up to ${MAX_FAULTS_PER_HISTORY} faults, in which nodes and servers are killed, paused or cut off by a partition. After each fault, every client must complete a put.`,
  unit: "faults",
  targets: { ci: FAULTS.length, hour: 1_000 },
  requirement:
    "Every history is linearizable. Watches lose, repeat, reorder and split nothing. A lease lasts for its TTL after each acknowledged renewal, and an abandoned lease expires.",
  minutes: 15,
  isEndToEnd: true,
  skipReason: () => noLanReason,
  run: checkHistories,
};

/** Records and checks histories until they have `budget.target` faults or the time is up. */
async function checkHistories(budget: Budget): Promise<CampaignResult> {
  const endMs = performance.now() + budget.seconds * 1_000;
  const totals = { faults: 0, operations: 0, unknown: 0, events: 0, leases: 0 };
  function* drawFaults(seed: number): Iterable<KvFault> {
    const random = seededRandom(seed);
    for (let count = 0; count < MAX_FAULTS_PER_HISTORY; count += FAULTS.length)
      for (const fault of shuffled(random, FAULTS)) {
        if (totals.faults >= budget.target || performance.now() >= endMs) return;
        totals.faults++;
        yield fault;
      }
  }
  const trials = await runTrials(
    { ...budget, target: Math.ceil(budget.target / MAX_FAULTS_PER_HISTORY) },
    { name: kvCampaign.name, unit: "histories" },
    CONCURRENT_HISTORIES,
    async (seed) => {
      const { operations, watches, leases } = await checkUnderFaults(seed, drawFaults(seed));
      totals.operations += operations.length;
      totals.unknown += operations.filter(({ response }) => response === null).length;
      for (const { events } of watches.flatMap(({ messages }) => messages))
        totals.events += events.length;
      totals.leases += leases.length;
      return null;
    },
  );
  const summary =
    `${trials.failed} of ${trials.completed} histories failed. Those that passed had ${formatNumber(totals.events)} watch events, ` +
    `${formatNumber(totals.leases)} leases and ${formatNumber(totals.operations)} operations, of which ${formatNumber(totals.unknown)} had an unknown outcome.`;
  return { ...trials, completed: totals.faults, summary };
}

/**
 * Starts a cluster, records one history under faults, and checks it.
 *
 * @param isSerializable - True to allow stale gets, which shows that the check can fail.
 * @throws {SafetyViolation} If the history is invalid. Any other error means a lack of progress.
 */
export async function checkUnderFaults(
  seed: number,
  faults: Iterable<KvFault>,
  isSerializable = false,
): Promise<KvHistory> {
  const family = chooseFamily(seed);
  const lan = buildLan(4, family);
  // One fixture starts all nodes, because the faults of the other campaigns expect that.
  const nodes = new ProcessFixture({ env: { RAFT_LOOPBACK: "" } });
  const hosts = lan.machines.slice(0, 3);
  const nativeClients: NativeCampaignClient[] = [];
  const clients: GrpcClient[] = [];
  let workload: KvWorkload | undefined;
  try {
    for (const host of hosts) {
      const args = ["up", "--id", String(host.id), "--etcd", String(PORT), ...NODE_FLAGS];
      // One client has a machine of its own.
      args.push("--insecure");
      if (family === "IPv6") args.push("--listen", "::");
      nodes.start(args, { wrapper: host.wrapper });
      clients.push(new GrpcClient(PORT, await host.relayPort(PORT)));
    }
    await nodes.ready();
    for (const { wrapper } of [lan.machines[0]!, lan.machines[3]!])
      nativeClients.push(new NativeCampaignClient(wrapper, nodes.env));
    const etcdClients = clients.map((client) => createEtcdClient(client, isSerializable));
    workload = new KvWorkload(etcdClients, nativeClients, seededRandom(seed));
    const random = seededRandom(seed);
    await workload.waitForProgress();
    for (const fault of faults) {
      await sleep(random() * MAX_MS_BETWEEN_FAULTS);
      await fault({ nodes, random, hosts, clients });
      await workload.waitForProgress();
    }
    const history = await workload.finish();
    const violations = checkKvHistory(history);
    if (violations.length > 0) {
      writeFileSync(join(nodes.directory, "history.json"), JSON.stringify(history));
      throw new SafetyViolation(violations.slice(0, MAX_LISTED_VIOLATIONS).join("; "));
    }
    for (const { id, running } of nodes.starts)
      if (running.unexpectedExit !== null) throw new Error(`node ${id} ${running.unexpectedExit}`);
    return history;
  } catch (error) {
    (error as Error).message += ` (data and logs saved in ${saveForDebugging(nodes)})`;
    throw error;
  } finally {
    await workload?.stop().catch(() => {});
    for (const client of [...clients, ...nativeClients]) client.close();
    await endAll([nodes, lan]);
  }
}

/** Returns the family in `RAFT_TEST_IP_FAMILY`, or else IPv6 for an even seed. */
function chooseFamily(seed: number): IpFamily {
  const family = process.env["RAFT_TEST_IP_FAMILY"] ?? (seed % 2 === 0 ? "IPv6" : "IPv4");
  if (family === "IPv4" || family === "IPv6") return family;
  throw new Error(`RAFT_TEST_IP_FAMILY must be IPv4 or IPv6, but is "${family}"`);
}

function pickServer(context: KvFaultContext): EtcdEndpoint {
  const id = pickVictim(context);
  return new EtcdEndpoint(PORT, () => context.nodes.node(id));
}

/** Writes a snapshot and kills a server, so that servers start from a snapshot from now on. */
async function killServerAfterSnapshot(context: KvFaultContext): Promise<void> {
  await pick(context.random, context.clients).call("Maintenance/Defragment", {});
  await pickServer(context).kill();
}

async function pauseServer(context: KvFaultContext): Promise<void> {
  const server = pickServer(context);
  await server.pause();
  await sleep(context.random() * MAX_OUTAGE_MS);
  server.resume();
}

/** Cuts one machine off from the others for a few seconds. */
export function isolateMachine(context: KvFaultContext): Promise<void> {
  return partition(context, "both directions");
}

/** Cuts links of one machine, with its node and its server, and restores them later. */
async function partition(
  context: KvFaultContext,
  links: "both directions" | "incoming" | "outgoing" | "one link",
): Promise<void> {
  const { hosts, random } = context;
  const victim = hosts[pickVictim(context) - 1]!;
  const others = shuffled(random, hosts)
    .filter((host) => host !== victim)
    .slice(links === "one link" ? 1 : 0);
  if (links !== "outgoing") victim.dropIncomingFrom(others.map(({ address }) => address));
  if (links !== "incoming") for (const host of others) host.dropIncomingFrom([victim.address]);
  await sleep(((1 + random()) * MAX_OUTAGE_MS) / 2);
  for (const host of hosts) host.dropIncomingFrom([]);
}

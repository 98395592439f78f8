/**
 * Scenarios that put nodes with default timeouts under stress: a datagram flood, and thousands of
 * clients.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { createEnvironment } from "../../../src/client/network.ts";
import { systemNetworkDependencies } from "../../../src/client/system.ts";
import { systemDiscovery } from "../../../src/discovery/system.ts";
import { openLan } from "../../../src/discovery/multicast-socket.ts";
import { RaftClient } from "../../../src/index.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { unauthenticatedKey } from "../../../src/transport/key.ts";
import { AttackerSocket, flood } from "../../support/e2e/attacker.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { median } from "../../support/quantile.ts";
import type { BenchCluster } from "../cluster.ts";
import { runRaftBench } from "../raft-bench.ts";
import { type ScenarioContext, measurement, type Scenario } from "../scenario.ts";

const CLIENTS = 4_000;
/** The number of clients that connect concurrently. */
const CONNECT_BATCH_SIZE = 50;
/** The interval at which each client sends one entry. */
const SEND_INTERVAL_MS = 1_000;
const PAUSE_MS = 500;
const TIMEOUT_MS = 30_000;

const floodScenario: Scenario = {
  name: "flood",
  description: "closed-64 while an attacker sends the leader 20,000 datagrams per second",
  isDefault: false,
  usesLoopback: true,
  settings: {},
  async run(context) {
    const cluster = await context.startCluster();
    context.defer(AttackerSocket.closeAll);
    const { nodes: rows } = await (await cluster.client()).status();
    const [leader = 0, follower = 0] = (await cluster.roles()).map(
      (id) => rows.find((row) => row.id === id)?.address?.port,
    );
    const { term } = await cluster.leader();
    const seconds = 5 * context.seconds;
    const [datagrams, { measurements, verified }] = await Promise.all([
      // The flood lasts one second longer than the measurement, to cover the warm-up.
      flood(leader, follower, (seconds + 1) * 1_000),
      runRaftBench(cluster, { outstanding: 64, size: 100, seconds }),
    ]);
    const elections = measurement("elections", (await cluster.leader()).term - term, "");
    const rate = measurement("flood datagrams", datagrams / (seconds + 1), "/s");
    return { measurements: [elections, rate, ...measurements], verified };
  },
};

/**
 * Pauses the leader and measures how long it takes until every client has another acknowledgment.
 * The result is at least half a second, because it includes each client's wait for its next send.
 * The latency before the pause shows whether the machine had spare capacity.
 */
const leaderPauseScenario: Scenario = {
  name: "leader-pause",
  description: "time to serve 4,000 clients again after the leader pauses for 500 ms",
  isDefault: false,
  settings: { CLIENTS, SEND_INTERVAL_MS, PAUSE_MS },
  async run(context) {
    const cluster = await context.startCluster();
    const clients = await connectClients(cluster, context);
    let sent = CLIENTS;
    const waiting = new Set(clients);
    let hasResumed = false;
    const latenciesMs: number[] = [];
    let medianBeforePauseMs = 0;
    const write = async (client: RaftClient, i: number): Promise<void> => {
      await sleep((i / CLIENTS) * SEND_INTERVAL_MS);
      for (; waiting.size > 0; sent++) {
        const next = sleep(SEND_INTERVAL_MS);
        latenciesMs.push((await client.send("entry")).tookMs);
        if (hasResumed) waiting.delete(client);
        await next;
      }
    };
    const pauseLeader = async (): Promise<number> => {
      await sleep(2_000 * context.seconds);
      medianBeforePauseMs = median(latenciesMs.slice(-CLIENTS));
      const { pid } = cluster.node((await cluster.leader()).id);
      // A shell pauses and resumes the leader, because the many clients delay this process's
      // timers.
      const script = `kill -STOP ${pid}; sleep ${PAUSE_MS / 1_000}; kill -CONT ${pid}`;
      const startMs = performance.now();
      await promisify(execFile)("sh", ["-c", script]);
      hasResumed = true;
      await until("every client has an acknowledgment", () => waiting.size === 0, TIMEOUT_MS, 5);
      return performance.now() - startMs - PAUSE_MS;
    };
    const [recoveryMs] = await Promise.all([pauseLeader(), ...clients.map(write)]);
    if ((await cluster.mustRun(["log", "--raw"])) !== "entry\n".repeat(sent))
      throw new Error("the log does not match the entries that were sent");
    const measurements = [
      measurement("all clients served", recoveryMs, "ms"),
      measurement("p50 before pause", medianBeforePauseMs, "ms"),
    ];
    return { measurements, verified: sent };
  },
};

/** The datagram flood scenario and the leader pause scenario. */
export const stressScenarios: readonly Scenario[] = [floodScenario, leaderPauseScenario];

/**
 * Connects `CLIENTS` clients, each with its own socket, and appends one entry through each client.
 * The clients send discovery queries but receive no multicast. Otherwise every query would be
 * delivered to all 4,000 clients, and this process would have no time for anything else.
 */
async function connectClients(
  cluster: BenchCluster,
  { defer }: ScenarioContext,
): Promise<readonly RaftClient[]> {
  const { monotonicMs: now, after } = systemClock;
  const ignoreMulticast = { onDatagram() {}, onInterface() {}, now, after };
  const host = cluster.isLoopback ? "127.0.0.1" : "0.0.0.0";
  const lan = await openLan({ ...ignoreMulticast, host, port: cluster.multicastPort });
  defer(lan.close.bind(lan));
  // All clients share the multicast socket, so closing one client must not close the socket.
  lan.close = () => Promise.resolve();
  const discovery = { ...systemDiscovery, openLan: () => Promise.resolve(lan) };
  const environment = createEnvironment(() => ({ ...systemNetworkDependencies, discovery }));
  const { nodes: rows } = await (await cluster.client()).status();
  const options = {
    key: unauthenticatedKey(cluster.cluster),
    loopbackOnly: cluster.isLoopback,
    multicastPort: cluster.multicastPort,
    knownAddresses: rows.flatMap(({ address }) => address ?? []),
    timeoutMs: TIMEOUT_MS,
  };
  const clients: RaftClient[] = [];
  defer(() => Promise.all(clients.map((client) => client.close())));
  const connect = async (): Promise<void> => {
    const client = await RaftClient.connectWith(options, environment);
    clients.push(client);
    await client.send("entry");
  };
  while (clients.length < CLIENTS)
    await Promise.all(Array.from({ length: CONNECT_BATCH_SIZE }, connect));
  return clients;
}

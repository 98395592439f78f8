/**
 * Scenarios that put nodes with default timeouts under stress: a datagram flood, and thousands of
 * clients.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { createEnvironment, systemNetworkDependencies } from "../../../src/client/network.ts";
import { systemDiscovery } from "../../../src/discovery/discovery.ts";
import { openLan } from "../../../src/discovery/multicast-socket.ts";
import { RaftClient } from "../../../src/index.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { unauthenticatedKey } from "../../../src/transport/key.ts";
import { AttackerSocket, flood } from "../../support/e2e/attacker.ts";
import { sleep, until } from "../../support/e2e/wait.ts";
import { median } from "../../support/quantile.ts";
import type { Cluster } from "../cluster.ts";
import { drive } from "../drive.ts";
import { type Bench, figure, type Scenario } from "../scenario.ts";

const CLIENTS = 4_000;
/** The number of clients that connect concurrently. */
const AT_ONCE = 50;
/** The interval at which each client sends one entry. */
const EVERY_MS = 1_000;
const STILL_MS = 500;
const PATIENCE_MS = 30_000;

const flooded: Scenario = {
  name: "flood",
  about: "closed-64 while an attacker sends the leader 20,000 datagrams per second",
  main: false,
  settings: {},
  async run(bench) {
    const cluster = await bench.cluster();
    bench.defer(AttackerSocket.closeAll);
    const { nodes: rows } = await (await cluster.client()).status();
    const [leader = 0, follower = 0] = (await cluster.roles()).map(
      (id) => rows.find((row) => row.id === id)?.address?.port,
    );
    const { term } = await cluster.leader();
    const seconds = 5 * bench.seconds;
    const [datagrams, { figures, verified }] = await Promise.all([
      // The flood lasts one second longer than the measurement, to cover the warm-up.
      flood(leader, follower, (seconds + 1) * 1_000),
      drive(cluster, { outstanding: 64, size: 100, seconds }),
    ]);
    const elections = figure("elections", (await cluster.leader()).term - term, "");
    const rate = figure("flood datagrams", datagrams / (seconds + 1), "/s");
    return { figures: [elections, rate, ...figures], verified };
  },
};

/**
 * Pauses the leader and measures how long it takes until every client has another acknowledgment.
 * The result is at least half a second, because it includes each client's wait for its next send.
 * The latency before the pause shows whether the machine had spare capacity.
 */
const stoodStill: Scenario = {
  name: "leader-pause",
  about: "time to serve 4,000 clients again after the leader pauses for 500 ms",
  main: false,
  settings: { CLIENTS, EVERY_MS, STILL_MS },
  async run(bench) {
    const cluster = await bench.cluster();
    const clients = await crowdOf(cluster, bench);
    let sent = CLIENTS;
    const waiting = new Set(clients);
    let goesOn = false;
    const took: number[] = [];
    let usualMs = 0;
    const write = async (client: RaftClient, at: number): Promise<void> => {
      await sleep((at / CLIENTS) * EVERY_MS);
      for (; waiting.size > 0; sent++) {
        const next = sleep(EVERY_MS);
        took.push((await client.send("entry")).tookMs);
        if (goesOn) waiting.delete(client);
        await next;
      }
    };
    const stall = async (): Promise<number> => {
      await sleep(2_000 * bench.seconds);
      usualMs = median(took.slice(-CLIENTS));
      const { pid } = cluster.node((await cluster.leader()).id);
      // A shell pauses and resumes the leader, because the many clients delay this process's
      // timers.
      const script = `kill -STOP ${pid}; sleep ${STILL_MS / 1_000}; kill -CONT ${pid}`;
      const askedMs = performance.now();
      await promisify(execFile)("sh", ["-c", script]);
      goesOn = true;
      await until("every client has an acknowledgment", () => waiting.size === 0, PATIENCE_MS, 5);
      return performance.now() - askedMs - STILL_MS;
    };
    const [tookMs] = await Promise.all([stall(), ...clients.map(write)]);
    if ((await cluster.mustRun(["log", "--raw"])) !== "entry\n".repeat(sent))
      throw new Error("the log does not match the entries that were sent");
    const figures = [
      figure("all clients served", tookMs, "ms"),
      figure("p50 before pause", usualMs, "ms"),
    ];
    return { figures, verified: sent };
  },
};

/** The datagram flood scenario and the leader pause scenario. */
export const crowds: readonly Scenario[] = [flooded, stoodStill];

/**
 * Connects `CLIENTS` clients, each with its own socket, and appends one entry through each client.
 * The clients send discovery queries but receive no multicast. Otherwise every query would be
 * delivered to all 4,000 clients, and this process would have no time for anything else.
 */
async function crowdOf(cluster: Cluster, { defer }: Bench): Promise<readonly RaftClient[]> {
  const { monotonicMs: now, after } = systemClock;
  const deaf = { onDatagram() {}, onInterface() {}, now, after };
  const lan = await openLan({ ...deaf, host: "127.0.0.1", port: cluster.multicastPort });
  defer(lan.close.bind(lan));
  // All clients share the multicast socket, so closing one client must not close the socket.
  lan.close = () => Promise.resolve();
  const discovery = { ...systemDiscovery, openLan: () => Promise.resolve(lan) };
  const environment = createEnvironment(() => ({ ...systemNetworkDependencies, discovery }));
  const { nodes: rows } = await (await cluster.client()).status();
  const options = {
    key: unauthenticatedKey(cluster.cluster),
    loopbackOnly: true,
    multicastPort: cluster.multicastPort,
    knownAddresses: rows.flatMap(({ address }) => address ?? []),
    timeoutMs: PATIENCE_MS,
  };
  const clients: RaftClient[] = [];
  defer(() => Promise.all(clients.map((client) => client.close())));
  const connect = async (): Promise<void> => {
    const client = await RaftClient.connect(options, environment);
    clients.push(client);
    await client.send("entry");
  };
  while (clients.length < CLIENTS) await Promise.all(Array.from({ length: AT_ONCE }, connect));
  return clients;
}

/** Nodes with default timings among many: strangers' datagrams, and thousands of clients. */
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
/** So many connect at a time. */
const AT_ONCE = 50;
/** Each client sends so often, and one entry at a time. */
const EVERY_MS = 1_000;
const STILL_MS = 500;
const PATIENCE_MS = 30_000;

const flooded: Scenario = {
  name: "flood",
  about: "closed-64 while a stranger sends the leader 20,000 datagrams a second",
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
      // The load warms up first.
      flood(leader, follower, (seconds + 1) * 1_000),
      drive(cluster, { outstanding: 64, size: 100, seconds }),
    ]);
    const elections = figure("elections", (await cluster.leader()).term - term, "");
    const rate = figure("offered", datagrams / (seconds + 1), "/s");
    return { figures: [elections, rate, ...figures], verified };
  },
};

/** The figure includes the wait for each client's next turn: half a second at least. What an entry
 *  took before the pause shows whether the machine had room to spare. */
const stoodStill: Scenario = {
  name: "stood-still",
  about:
    "4,000 clients send once a second; from the leader's half second to the last one's receipt",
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
      // By another process: the timers of this one are late among so many clients.
      const script = `kill -STOP ${pid}; sleep ${STILL_MS / 1_000}; kill -CONT ${pid}`;
      const askedMs = performance.now();
      await promisify(execFile)("sh", ["-c", script]);
      goesOn = true;
      await until("all are served", () => waiting.size === 0, PATIENCE_MS, 5);
      return performance.now() - askedMs - STILL_MS;
    };
    const [tookMs] = await Promise.all([stall(), ...clients.map(write)]);
    if ((await cluster.mustRun(["log", "--raw"])) !== "entry\n".repeat(sent))
      throw new Error("the log is not what was sent");
    const figures = [figure("all served", tookMs, "ms"), figure("p50 before", usualMs, "ms")];
    return { figures, verified: sent };
  },
};

export const crowds: readonly Scenario[] = [flooded, stoodStill];

/** Each has its own socket and connections, and has sent an entry. They ask for nodes as ever, but
 *  hear no discovery: on one machine each question would be handed to all 4,000, and this process
 *  would do nothing else. */
async function crowdOf(cluster: Cluster, { defer }: Bench): Promise<readonly RaftClient[]> {
  const { monotonicMs: now, after } = systemClock;
  const deaf = { onDatagram() {}, onInterface() {}, now, after };
  const lan = await openLan({ ...deaf, host: "127.0.0.1", port: cluster.multicastPort });
  defer(lan.close.bind(lan));
  // It is that of all of them.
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

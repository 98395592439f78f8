/** A client in a process of its own, so that what it uses of the CPU can be told from what servers
 *  use. Reads what to do from its standard input, a line of JSON each (`DriverWork`), and answers
 *  each with a line (`DriverResult`); ends with its input. */
import { createInterface } from "node:readline";
import type { LoadTarget } from "../../../src/bench/load.ts";
import { unauthenticatedKey, RaftClient } from "../../../src/index.ts";
import { LibraryLoad, type Readable } from "../library-load.ts";
import { processUse } from "../process-use.ts";
import { EtcdClient } from "./etcd-client.ts";
import { HttpClient } from "./http-client.ts";
import { NatsClient } from "./nats-client.ts";
import type { Target } from "./side.ts";

export interface DriverWork {
  readonly target: Target;
  /** The servers' processes. */
  readonly pids: readonly number[];
  readonly outstanding: number;
  /** The entries under way are spread over these, each with so many clients on it. */
  readonly connections: number;
  readonly clientsEach: number;
  readonly seconds: number;
  /** Bytes of an entry. */
  readonly size: number;
}

export interface DriverResult {
  readonly entriesPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Cores used while it was measured: 1 is one core, all the time. */
  readonly clientCores: number;
  readonly serverCores: number;
  /** Entries that were read back. */
  readonly verified: number;
}

async function drive(work: DriverWork): Promise<DriverResult> {
  const clients: (Readable & { close(): unknown })[] = [];
  for (let number = 0; number < work.connections; number++) clients.push(await open(work.target));
  const targets = clients.flatMap((client): readonly LoadTarget[] =>
    client instanceof RaftClient
      ? [client, ...Array.from({ length: work.clientsEach - 1 }, () => client.session())]
      : [client],
  );
  const load = new LibraryLoad(targets as [Readable, ...LoadTarget[]], work.size);
  /** What the client and the servers have used of the CPU when each phase began, s. */
  const used: (readonly number[])[] = [];
  load.onPhase = () =>
    used.push(
      [[process.pid], work.pids].map((pids) =>
        pids.reduce((sum, pid) => sum + processUse(pid).cpuSeconds, 0),
      ),
    );
  const { entriesPerSecond, p50Us, p99Us } = await load.run(work.outstanding, work.seconds);
  const [, before = [], after = []] = used;
  const [clientCores = NaN, serverCores = NaN] = after.map(
    (cpu, at) => (cpu - before[at]!) / work.seconds,
  );
  const verified = await load.verify();
  for (const client of clients) await client.close();
  const latencies = { p50Ms: p50Us / 1_000, p99Ms: p99Us / 1_000 };
  return { entriesPerSecond, ...latencies, clientCores, serverCores, verified };
}

async function open(target: Target) {
  if (target.side === "raft") {
    const { cluster, multicastPort } = target;
    return RaftClient.connect({
      key: unauthenticatedKey(cluster),
      multicastPort,
      loopbackOnly: true,
    });
  }
  const { side, port } = target;
  if (side === "nats") return new NatsClient(port);
  if (side === "etcd") return new EtcdClient(port);
  return new HttpClient(side === "raft over HTTP" ? "raft" : "etcd", port);
}

for await (const line of createInterface({ input: process.stdin }))
  console.log(JSON.stringify(await drive(JSON.parse(line) as DriverWork)));

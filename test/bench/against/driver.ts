/**
 * The client process of a comparison. It is separate so that its CPU use can be measured apart from
 * that of the servers. It reads one `DriverRequest` per line of JSON from standard input, prints
 * one `DriverResult` for each, and exits when the input ends.
 */
import { createInterface } from "node:readline";
import type { LoadTarget } from "../../../src/bench/load.ts";
import { unauthenticatedKey, RaftClient } from "../../../src/index.ts";
import { LibraryLoad, type Readable } from "../library-load.ts";
import { processUse } from "../process-use.ts";
import { EtcdClient } from "./etcd-client.ts";
import { HttpClient } from "./http-client.ts";
import { NatsClient } from "./nats-client.ts";
import type { Target } from "./side.ts";

/** The description of one load that a client process is asked to run. */
export interface DriverWork {
  readonly target: Target;
  /** The process IDs of the servers. */
  readonly pids: readonly number[];
  readonly outstanding: number;
  /** The number of connections among which the entries in flight are divided. */
  readonly connections: number;
  readonly clientsEach: number;
  readonly seconds: number;
  /** The size of each entry in bytes. */
  readonly size: number;
}

/** The measurements that a client process reports for one load. */
export interface DriverResult {
  readonly entriesPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The CPU use of the client process during the measurement, where 1 is one fully used core. */
  readonly clientCores: number;
  readonly serverCores: number;
  /** The number of entries that were read back and verified. */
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
  /** The CPU seconds that the client and the servers had used at the start of each phase. */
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

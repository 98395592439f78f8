/**
 * The client process of a comparison. It is separate so that its CPU use can be measured apart from
 * that of the servers. It reads one `DriverRequest` per line of JSON from standard input, prints
 * one `DriverResult` for each, and exits when the input ends.
 */
import { createInterface } from "node:readline";
import type { LoadTarget } from "../../../src/bench/types.ts";
import { unauthenticatedKey, RaftClient } from "../../../src/index.ts";
import { LibraryLoad, type ReadableTarget } from "../library-load.ts";
import { processUse } from "../process-use.ts";
import { EtcdClient } from "./etcd-client.ts";
import { HttpClient } from "./http-client.ts";
import { NatsClient } from "./nats-client.ts";
import type { ClusterTarget } from "./system.ts";

/** The description of one load that a client process is asked to run. */
export interface DriverRequest {
  readonly target: ClusterTarget;
  /** The process IDs of the servers. */
  readonly pids: readonly number[];
  readonly outstanding: number;
  /** The number of connections among which the entries in flight are divided. */
  readonly connections: number;
  readonly clientsPerConnection: number;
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

async function runRequest(request: DriverRequest): Promise<DriverResult> {
  const clients: (ReadableTarget & { close(): unknown })[] = [];
  for (let i = 0; i < request.connections; i++) clients.push(await connect(request.target));
  const targets = clients.flatMap((client): readonly LoadTarget[] =>
    client instanceof RaftClient
      ? [
          client,
          ...Array.from({ length: request.clientsPerConnection - 1 }, () => client.session()),
        ]
      : [client],
  );
  const load = new LibraryLoad(targets as [ReadableTarget, ...LoadTarget[]], request.size);
  /** The CPU seconds that the client and the servers had used at the start of each phase. */
  const cpuSamples: (readonly number[])[] = [];
  load.onPhase = () =>
    cpuSamples.push(
      [[process.pid], request.pids].map((pids) =>
        pids.reduce((sum, pid) => sum + processUse(pid).cpuSeconds, 0),
      ),
    );
  const { entriesPerSecond, p50Us, p99Us } = await load.run(request.outstanding, request.seconds);
  const [, before = [], after = []] = cpuSamples;
  const [clientCores = NaN, serverCores = NaN] = after.map(
    (cpu, i) => (cpu - before[i]!) / request.seconds,
  );
  const verified = await load.verify();
  for (const client of clients) await client.close();
  const latencies = { p50Ms: p50Us / 1_000, p99Ms: p99Us / 1_000 };
  return { entriesPerSecond, ...latencies, clientCores, serverCores, verified };
}

async function connect(target: ClusterTarget) {
  if (target.system === "raft") {
    const { cluster, multicastPort } = target;
    return RaftClient.connect({
      key: unauthenticatedKey(cluster),
      multicastPort,
      loopbackOnly: true,
    });
  }
  const { system, port } = target;
  if (system === "nats") return new NatsClient(port);
  if (system === "etcd") return new EtcdClient(port);
  return new HttpClient(system === "raft over HTTP" ? "raft" : "etcd", port);
}

for await (const line of createInterface({ input: process.stdin }))
  console.log(JSON.stringify(await runRequest(JSON.parse(line) as DriverRequest)));

/** Starts the key-value store, or a real etcd, on the benchmark's network. */
import type { EtcdEndpoint } from "../../support/etcd/etcd-fixture.ts";
import { startRealEtcd } from "../../support/etcd/real-etcd.ts";
import type { BenchCluster, BenchClusterOptions } from "../cluster.ts";
import { freePorts } from "../free-ports.ts";
import type { ScenarioContext } from "../scenario.ts";

/** Starts nodes with an etcd server each, and waits until the servers are ready. */
export async function startStore(
  context: ScenarioContext,
  options: BenchClusterOptions = {},
): Promise<{ cluster: BenchCluster; servers: readonly EtcdEndpoint[] }> {
  const etcdPorts = await freePorts(options.nodes ?? 3);
  const cluster = await context.startCluster({ ...options, etcdPorts });
  return { cluster, servers: cluster.servers };
}

/** Starts a real etcd that stops when the run ends. `leader` is a position among the members. */
export async function startEtcdMembers(
  context: ScenarioContext,
  members: number,
  args: readonly string[] = [],
) {
  const { directory, signal } = context;
  const hosts = context.addHosts(members);
  const starting = startRealEtcd({ directory, members, hosts, args, signal });
  context.defer(() => starting.then(({ stop }) => stop()).catch(() => {}));
  const etcd = await starting;
  const addresses = etcd.ports.map((port, i) => ({ host: hosts[i]!.address, port }));
  return { ...etcd, hosts, addresses, leader: etcd.ports.indexOf(etcd.leaderPort) };
}

/**
 * Starts real nodes for the benchmark. Each node is a process of the compiled executable that
 * runs on a host from network.ts and stores its data on a real disk.
 */
import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClientOptions, RaftClient } from "../../src/index.ts";
import { systemEntropy } from "../../src/base/os/entropy.ts";
import { formatKeyFile } from "../../src/network/transport/key-file.ts";
import { generateKey } from "../../src/network/transport/key.ts";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { EtcdEndpoint } from "../support/etcd/etcd-fixture.ts";
import { type BenchHost, LOOPBACK_HOST } from "./network.ts";

/** The bearer token of a benchmark cluster's HTTP API. */
export const HTTP_TOKEN = "token-of-the-benchmark-cluster";

/**
 * The reason why the leader serves the clients. Only a cluster in network namespaces has a choice.
 *
 * - "insecure": all nodes have `--insecure`.
 * - "key": the cluster has a key.
 * - "default": it has neither. The last node has `--insecure`, so that any client can read the log.
 */
export type BenchAccess = "insecure" | "key" | "default";

/** Options for starting a benchmark cluster. */
export interface BenchClusterOptions {
  /** The number of nodes. Defaults to three. */
  readonly nodes?: number;
  /** The port of the HTTP API of each node. By default, no node serves HTTP. */
  readonly httpPorts?: readonly number[];
  /** The port of the etcd server of each node. By default, no node starts a server. */
  readonly etcdPorts?: readonly number[];
  /** The path of the executable to run. Defaults to the build of this checkout. */
  readonly executable?: string | undefined;
  /** Defaults to "insecure". */
  readonly access?: BenchAccess;
}

/** A cluster of node processes. Its commands and clients run on the benchmark's own host. */
export class BenchCluster extends ProcessFixture {
  /** The host of each node, in the order of the node IDs. */
  readonly hosts: readonly BenchHost[];
  readonly isLoopback: boolean;
  /** The etcd server of each node, if the nodes have servers. */
  readonly servers: EtcdEndpoint[] = [];

  private constructor(hosts: readonly BenchHost[], executable: string | undefined) {
    super({ executable });
    this.hosts = hosts;
    this.isLoopback = hosts.includes(LOOPBACK_HOST);
    // The clients have a host of their own. Unlike an option, the variable also suits `--before`.
    if (!this.isLoopback) Object.assign(this.env, { RAFT_LOOPBACK: "", RAFT_INSECURE: "1" });
    const offload = process.env["RAFT_UDP_OFFLOAD"];
    if (offload !== undefined) this.env["RAFT_UDP_OFFLOAD"] = offload;
  }

  /**
   * Starts a node on each host, without waiting until it is ready. Node N stores its data in
   * `DIRECTORY/CLUSTER/N`.
   */
  static start(
    directory: string,
    hosts: readonly BenchHost[],
    { httpPorts, etcdPorts, executable, access = "insecure" }: BenchClusterOptions,
  ): BenchCluster {
    const cluster = new BenchCluster(hosts, executable);
    if (access !== "insecure") cluster.env["RAFT_INSECURE"] = "";
    if (access === "key") {
      const keyFile = (cluster.env["RAFT_KEY_FILE"] = join(cluster.directory, "bench.key"));
      const key = generateKey(cluster.cluster, systemEntropy);
      writeFileSync(keyFile, formatKeyFile(key), { mode: 0o600 });
    }
    for (const [i, { address, wrapper }] of hosts.entries()) {
      const id = String(i + 1);
      const args = ["up", "--id", id, "--size", String(hosts.length)];
      args.push("--data-dir", join(directory, cluster.cluster, id));
      if (cluster.isLoopback) args.push("--mtu", "1200");
      if (access === "default" && i === hosts.length - 1) args.push("--insecure");
      if (etcdPorts !== undefined) {
        const server = new EtcdEndpoint(etcdPorts[i]!, () => cluster.node(i + 1), address);
        cluster.servers.push(server);
        args.push("--etcd", server.address, ...(cluster.isLoopback ? [] : ["--etcd-insecure"]));
      }
      if (httpPorts !== undefined) {
        const tokenFile = join(cluster.directory, `http-token-${id}`);
        writeFileSync(tokenFile, HTTP_TOKEN, { mode: 0o600 });
        args.push("--http", `${address}:${httpPorts[i]}`, "--http-token-file", tokenFile);
        args.push("--http-kv");
      }
      cluster.start(args, { wrapper });
    }
    return cluster;
  }

  /**
   * Waits until the nodes and their etcd servers are ready. The servers of a large cluster start
   * one at a time, because nine that connect at once can overload a small machine for a minute.
   */
  async waitUntilStarted(): Promise<void> {
    if (this.servers.length > 3) await Promise.all(this.servers.map((server) => server.pause()));
    await this.ready();
    for (const server of this.servers) {
      server.resume();
      await server.ready();
    }
  }

  override end(): Promise<void> {
    // A paused server would not notice that its node has ended.
    for (const server of this.servers) server.resume();
    return super.end();
  }

  /** Kills the nodes before the run ends, so that the next measurement has the whole machine. */
  async killNodes(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  override client(options: Partial<ClientOptions> = {}): Promise<RaftClient> {
    return super.client({ loopbackOnly: this.isLoopback, ...options });
  }

  /**
   * Runs an administrative command on the leader's host, because a cluster without a key rejects it
   * from the clients' host.
   */
  async administer(args: readonly string[]): Promise<void> {
    const { wrapper } = this.hosts[(await this.leader()).id - 1]!;
    await this.mustRun(args, { wrapper, timeoutMs: 60_000 });
  }

  /** The process IDs of the nodes. */
  get pids(): readonly number[] {
    return this.nodes.map(({ pid }) => pid);
  }

  /** Returns the total size of the files in a node's data directory. */
  diskBytesOf(id: number): number {
    const directory = this.dataDirOf(id);
    const bytesOf = (name: string) =>
      statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0;
    return readdirSync(directory).reduce((sum, name) => sum + bytesOf(name), 0);
  }
}

/**
 * Starts real nodes for the benchmark. Each node is a process of the compiled executable that
 * listens on the loopback interface and stores its data on a real disk.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";

/** Options for starting a benchmark cluster. */
export interface BenchClusterOptions {
  /** Additional `raft up` flags for every node, such as `--mtu 1200`. */
  readonly args?: readonly string[];
  /** The port on which node 1 serves the HTTP API. By default, no node serves HTTP. */
  readonly http?: number;
  /** The port of the etcd server of each node. By default, no node starts a server. */
  readonly etcdPorts?: readonly number[];
  /** The path of the executable to run. Defaults to the build of this checkout. */
  readonly executable?: string | undefined;
}

/** A cluster of three node processes. */
export class BenchCluster extends ProcessFixture {
  /**
   * Starts three nodes and waits until all are ready. Node N stores its data in
   * `DIRECTORY/CLUSTER/N`.
   */
  static async start(
    directory: string,
    { args = [], http, etcdPorts, ...build }: BenchClusterOptions = {},
  ): Promise<BenchCluster> {
    const cluster = new BenchCluster(build);
    try {
      for (const id of [1, 2, 3]) {
        const gateway = id === 1 && http !== undefined ? ["--http", String(http)] : [];
        const server = etcdPorts === undefined ? [] : ["--etcd", String(etcdPorts[id - 1])];
        cluster.up(
          id,
          "--data-dir",
          join(directory, cluster.cluster, `${id}`),
          ...args,
          ...gateway,
          ...server,
        );
      }
      await cluster.ready();
      return cluster;
    } catch (error) {
      await cluster.end();
      throw error;
    }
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

/** Real nodes for the benchmark: the compiled executable, one process for each node, on loopback,
 *  with their data on a real disk. */
import { join } from "node:path";
import { ProcessFixture } from "../support/e2e/process-fixture.ts";

export interface ClusterOptions {
  /** More flags of `raft up` for every node, such as `--mtu 1200`. */
  readonly args?: readonly string[];
  /** The port on which node 1 answers over HTTP. */
  readonly http?: number;
  /** Another build than that of these sources. */
  readonly executable?: string | undefined;
}

export class Cluster extends ProcessFixture {
  /** Three nodes; node N has its data in `DIRECTORY/CLUSTER/N`. Resolves when all are ready. */
  static async start(
    directory: string,
    { args = [], http, ...build }: ClusterOptions = {},
  ): Promise<Cluster> {
    const cluster = new Cluster(build);
    try {
      for (const id of [1, 2, 3]) {
        const gateway = id === 1 && http !== undefined ? ["--http", String(http)] : [];
        cluster.up(
          id,
          "--data-dir",
          join(directory, cluster.cluster, `${id}`),
          ...args,
          ...gateway,
        );
      }
      await cluster.ready();
      return cluster;
    } catch (error) {
      await cluster.end();
      throw error;
    }
  }

  get pids(): readonly number[] {
    return this.nodes.map(({ pid }) => pid);
  }
}

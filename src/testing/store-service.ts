/** Runs the key-value store next to a simulated node, as `raft up` does next to a real one. */

import { ignoreRaftError } from "../client/errors.ts";
import { EtcdServer } from "../kv/etcd/server/server.ts";
import { hasStore } from "../node/store-relay.ts";
import { CURRENT_FORMAT, formatToVersion } from "../protocol/format.ts";
import type { SimClient } from "../sim/client.ts";
import type { SimCluster } from "../sim/cluster.ts";
import type { SimMachine } from "../sim/machine.ts";
import type { SimProcess } from "../sim/process.ts";
import { attachStoreService } from "./store-pipe.ts";

/** The store service of one simulated machine. Create it before the machine starts. */
export class SimStoreService {
  readonly #cluster: SimCluster;
  readonly #machine: SimMachine;
  #program: SimClient | null = null;
  /** The node process for which `#program` was started. */
  #parent: SimProcess | null = null;
  #server: { readonly api: EtcdServer; readonly process: SimProcess } | undefined;

  constructor(cluster: SimCluster, machine: SimMachine) {
    this.#cluster = cluster;
    this.#machine = machine;
    attachStoreService(machine, () => this.#server);
  }

  /** Kills the service if its node has exited, and starts one if a running node has a store. */
  supervise(): void {
    const { node, process, host } = this.#machine;
    if (process !== this.#parent) this.#program?.kill();
    if (this.#program?.process.alive === true || !node?.replica || !hasStore(node.replica)) return;
    const program = this.#cluster.addClient({}, host);
    this.#program = program;
    this.#parent = process;
    void this.#serve(program)
      .catch(ignoreRaftError)
      .finally(() => program.kill());
  }

  async #serve(program: SimClient): Promise<void> {
    const { host, process } = program;
    const version = formatToVersion(CURRENT_FORMAT);
    const api = await EtcdServer.start({
      client: await program.connect(),
      clock: process.clock,
      identity: { name: host, version, loopbackId: host, incarnation: host, clientUrls: () => [] },
      mustExist: true,
    });
    this.#server = { api, process };
    await api.stopped;
  }
}

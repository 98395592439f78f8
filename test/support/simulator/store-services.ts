/** Gives a scripted cluster the store services that `raft up` would start. */

import type { SimCluster } from "../../../src/teaching/simulator/cluster.ts";
import type { SimMachine } from "../../../src/teaching/simulator/machine.ts";
import {
  type SimStoreOptions,
  SimStoreService,
} from "../../../src/teaching/test-cluster/store-service.ts";

const CHECK_INTERVAL_MS = 50;

/**
 * From now on, starts a service beside each running node that needs one and has none. The plan of
 * the cluster must have `store` set.
 *
 * @returns The latest service of each machine.
 */
export function runStoreServices(
  cluster: SimCluster,
  options: SimStoreOptions = {},
): ReadonlyMap<SimMachine, SimStoreService> {
  const services = new Map<SimMachine, SimStoreService>();
  const check = (): void => {
    for (const machine of cluster.machines.values())
      if (machine.node?.isStoreUsed() && services.get(machine)?.program.process.alive !== true)
        services.set(machine, new SimStoreService(cluster, machine, options));
    cluster.scheduler.at(cluster.nowMs + CHECK_INTERVAL_MS, check);
  };
  check();
  return services;
}

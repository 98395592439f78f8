/** Stores the beacons that this process has received recently. */

import { type Address, isLoopback, nearestHosts } from "../../base/hosts.ts";
import type { MonotonicMs } from "../../base/types.ts";
import type { Beacon } from "./beacon.ts";
import { evictOldest } from "./bounded-map.ts";

/** A node from which a beacon has arrived. Nothing in it is authenticated. */
export interface DiscoveredNode {
  readonly beacon: Beacon;
  /** The node's data address: the source host of the beacon, and the port that the beacon names. */
  readonly address: Address;
  readonly receivedMs: MonotonicMs;
}

/** The maximum number of processes whose beacons are stored. */
export const MAX_DISCOVERED_NODES = 256;
/** The time after its last beacon for which a node is still reported as discovered. */
export const DISCOVERED_NODE_TTL_MS = 120_000;
/** The maximum number of source addresses that are stored for one process. */
const MAX_HOSTS_PER_NODE = 4;

/**
 * Holds the latest beacon of each node process, from any cluster. If the table is full, the process
 * whose last beacon is oldest is evicted.
 */
export class DiscoveredNodes {
  /** Each node, with the sources of its beacons other than loopback, the latest one first. */
  readonly #nodes = new Map<string, DiscoveredNode & { readonly hosts: readonly string[] }>();

  /** Stores a node's beacon, or removes the node if the beacon says that it is shutting down. */
  add(node: DiscoveredNode): void {
    const { cluster, keyTag, id, bootId } = node.beacon;
    const key = `${cluster} ${keyTag} ${id} ${bootId}`;
    const previous = this.#nodes.get(key);
    this.#nodes.delete(key);
    if (node.beacon.isShuttingDown) return;
    const sources = new Set([node.address.host, ...(previous?.hosts ?? [])]);
    const hosts = [...sources].filter((host) => !isLoopback(host)).slice(0, MAX_HOSTS_PER_NODE);
    this.#nodes.set(key, { ...node, hosts });
    evictOldest(this.#nodes, MAX_DISCOVERED_NODES);
  }

  /**
   * Returns the nodes whose beacons have not expired, and removes the others.
   *
   * @param localHosts - The addresses of this machine. A local node responds from several of them,
   *   and is listed with the one that is nearest to the other machines.
   */
  list(nowMs: MonotonicMs, localHosts: readonly string[] = []): readonly DiscoveredNode[] {
    for (const [key, node] of this.#nodes) {
      if (nowMs - node.receivedMs > DISCOVERED_NODE_TTL_MS) this.#nodes.delete(key);
    }
    const nodes = [...this.#nodes.values()];
    const isLocal = (host: string): boolean => localHosts.includes(host);
    const remoteHosts = nodes.flatMap(({ hosts }) => hosts.filter((host) => !isLocal(host)));
    return nodes.map(({ hosts, ...node }) => {
      const [host = node.address.host] = hosts.every(isLocal)
        ? nearestHosts(hosts, remoteHosts)
        : hosts;
      return { ...node, address: { ...node.address, host } };
    });
  }
}

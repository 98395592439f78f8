/** Stores the beacons that this process has received recently. */

import { type Address, externalAddress } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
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

/**
 * Holds the latest beacon of each node process, from any cluster. If the table is full, the process
 * whose last beacon is oldest is evicted.
 */
export class DiscoveredNodes {
  readonly #nodes = new Map<string, DiscoveredNode>();

  /** Stores a node's beacon, or removes the node if the beacon says that it is shutting down. */
  add(node: DiscoveredNode): void {
    const { cluster, keyTag, id, bootId } = node.beacon;
    const key = `${cluster} ${keyTag} ${id} ${bootId}`;
    const previous = this.#nodes.get(key);
    this.#nodes.delete(key);
    if (node.beacon.isShuttingDown) return;
    const known = previous === undefined ? [] : [previous.address];
    this.#nodes.set(key, { ...node, address: externalAddress(node.address, known) });
    evictOldest(this.#nodes, MAX_DISCOVERED_NODES);
  }

  /** Returns the nodes whose beacons have not expired, and removes the others. */
  list(nowMs: MonotonicMs): readonly DiscoveredNode[] {
    for (const [key, node] of this.#nodes) {
      if (nowMs - node.receivedMs > DISCOVERED_NODE_TTL_MS) this.#nodes.delete(key);
    }
    return [...this.#nodes.values()];
  }
}

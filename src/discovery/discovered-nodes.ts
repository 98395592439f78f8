/** Split from a larger file. */

import { type Address, externalAddress } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Beacon } from "./beacon.ts";
import { evictOldest } from "./bounded-map.ts";

export interface DiscoveredNode {
  readonly beacon: Beacon;
  readonly address: Address;
  readonly receivedMs: MonotonicMs;
}

export const MAX_DISCOVERED_NODES = 256;
/** A voice that was not heard for so long is not reported any more. */
export const DISCOVERED_NODE_TTL_MS = 120_000;

/** The latest beacon of each process of each cluster. The one heard longest ago makes room. */
export class DiscoveredNodes {
  readonly #nodes = new Map<string, DiscoveredNode>();

  /** A goodbye removes what was heard of that process. */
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

  list(nowMs: MonotonicMs): readonly DiscoveredNode[] {
    for (const [key, node] of this.#nodes) {
      if (nowMs - node.receivedMs > DISCOVERED_NODE_TTL_MS) this.#nodes.delete(key);
    }
    return [...this.#nodes.values()];
  }
}

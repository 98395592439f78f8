/** How many machines may have lost what they had synced: a minority of the founders, whatever the
 *  nemeses that strike. One place, because what the promises cover is a sum over all of them. */

import type { NodeId } from "../../../../src/base/types.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";

export class FaultBudget {
  readonly #limit: number;
  readonly #impaired = new Map<NodeId, string>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Machines whose disk may not hold what it once synced, or whose place among the voters is being
   *  changed: the others are a majority of good copies. */
  get impaired(): ReadonlyMap<NodeId, string> {
    return this.#impaired;
  }

  /** True when this machine may be spoiled now; it then counts until `release`. */
  tryAcquire(id: NodeId, reason: string): boolean {
    if (this.#impaired.has(id) || this.#impaired.size >= this.#limit) return false;
    this.#impaired.set(id, reason);
    return true;
  }

  /** It is a good copy again. */
  release(id: NodeId): void {
    this.#impaired.delete(id);
  }
}

const budgets = new WeakMap<FaultyCluster, FaultBudget>();

/** The one budget of a cluster. */
export function faultBudgetOf(cluster: FaultyCluster): FaultBudget {
  const known = budgets.get(cluster);
  if (known !== undefined) return known;
  const budget = new FaultBudget(Math.floor((cluster.plan.nodes - 1) / 2));
  budgets.set(cluster, budget);
  return budget;
}

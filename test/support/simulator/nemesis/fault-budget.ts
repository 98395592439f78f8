/**
 * Limits how many nodes may have lost synced data at the same time. Raft tolerates this for only a
 * minority of the nodes, so all nemeses share one budget.
 */

import type { NodeId } from "../../../../src/base/types.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";

/** Tracks the impaired nodes of a cluster, and keeps their number within a limit. */
export class FaultBudget {
  readonly #limit: number;
  readonly #impaired = new Map<NodeId, string>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /**
   * The impaired nodes, each with the reason. A node is impaired if it may have lost synced data or
   * if its membership is being changed. The other nodes form an intact majority.
   */
  get impaired(): ReadonlyMap<NodeId, string> {
    return this.#impaired;
  }

  /**
   * Marks node `id` as impaired until `release` is called. Returns false if the node is already
   * impaired or the budget is used up, and the caller must then skip its fault.
   */
  tryAcquire(id: NodeId, reason: string): boolean {
    if (this.#impaired.has(id) || this.#impaired.size >= this.#limit) return false;
    this.#impaired.set(id, reason);
    return true;
  }

  /** Marks node `id` as intact again. */
  release(id: NodeId): void {
    this.#impaired.delete(id);
  }
}

const budgets = new WeakMap<FaultyCluster, FaultBudget>();

/**
 * Returns the fault budget of `cluster`, which allows a minority of the initial members to be
 * impaired.
 */
export function faultBudgetOf(cluster: FaultyCluster): FaultBudget {
  const known = budgets.get(cluster);
  if (known !== undefined) return known;
  const budget = new FaultBudget(Math.floor((cluster.plan.nodes - 1) / 2));
  budgets.set(cluster, budget);
  return budget;
}

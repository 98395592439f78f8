/** Measures, on the leader, for how long each follower has made no replication progress. */

import type { LogIndex, MonotonicMs, NodeId } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";

type Leader = Pick<Core, "term" | "lastIndex" | "configuration" | "matchIndexOf">;

/**
 * Detects stalled followers. A follower is stalled while it lacks entries and its matchIndex does
 * not advance. The size of the lag does not matter, because a follower that lags under load still
 * advances.
 */
export class StallWatch {
  readonly #core: Leader;
  #term = 0;
  /**
   * The followers that lacked entries at the last sample, each with its matchIndex and the time
   * since which that index has not changed.
   */
  #lagging = new Map<NodeId, { readonly matchIndex: LogIndex; readonly sinceMs: MonotonicMs }>();

  constructor(core: Leader) {
    this.#core = core;
  }

  /** Records the matchIndex of every follower. Call once a second. */
  sample(nowMs: MonotonicMs): void {
    const { term, lastIndex, configuration } = this.#core;
    const previous = term === this.#term ? this.#lagging : undefined;
    this.#term = term;
    this.#lagging = new Map();
    for (const { id } of configuration.members) {
      const matchIndex = this.#core.matchIndexOf(id);
      if (matchIndex === null || matchIndex >= lastIndex) continue;
      const known = previous?.get(id);
      const sinceMs = known?.matchIndex === matchIndex ? known.sinceMs : nowMs;
      this.#lagging.set(id, { matchIndex, sinceMs });
    }
  }

  /** Lists the stalled followers. The list is empty unless this node is the leader. */
  stalled(nowMs: MonotonicMs): { readonly id: NodeId; readonly stalledMs: number }[] {
    if (this.#core.term !== this.#term) return [];
    return [...this.#lagging]
      .filter(([id, { matchIndex }]) => this.#core.matchIndexOf(id) === matchIndex)
      .map(([id, { sinceMs }]) => ({ id, stalledMs: nowMs - sinceMs }));
  }
}

/** Measures, on the leader, for how long each follower has been behind. */

import type { LogIndex, MonotonicMs, NodeId } from "../../base/types.ts";
import type { Core } from "../../raft/core.ts";
import { memberOf } from "../../raft/membership.ts";

type Leader = Pick<Core, "term" | "lastIndex" | "commitIndex" | "configuration" | "matchIndexOf">;

/** The maximum number of stored commit indexes. At one sample a second, they cover a minute. */
const MAX_COMMIT_SAMPLES = 60;

/**
 * Detects stalled followers. A follower is stalled while it lacks entries and its matchIndex does
 * not advance. A voter also counts as stalled for as long as it has lacked a committed entry, even
 * if it advances, because a quorum that needs this voter commits nothing until it has caught up.
 * The number of entries that it lacks does not matter, because that depends on the load.
 */
export class StallWatch {
  readonly #core: Leader;
  #term = 0;
  /**
   * The followers that lacked entries at the last sample, each with its matchIndex and the time
   * since which that index has not changed.
   */
  #lagging = new Map<NodeId, { readonly matchIndex: LogIndex; readonly sinceMs: MonotonicMs }>();
  /** Earlier commit indexes, each with the time of the first sample that saw it, oldest first. */
  #commits: { readonly index: LogIndex; readonly sinceMs: MonotonicMs }[] = [];

  constructor(core: Leader) {
    this.#core = core;
  }

  /**
   * Records the commit index and, on the leader, the matchIndex of every follower. Call once a
   * second in every role, so that a new leader knows how old the committed entries are.
   */
  sample(nowMs: MonotonicMs): void {
    const { term, lastIndex, commitIndex, configuration } = this.#core;
    const previous = term === this.#term ? this.#lagging : undefined;
    if (this.#commits.at(-1)?.index !== commitIndex)
      this.#commits.push({ index: commitIndex, sinceMs: nowMs });
    if (this.#commits.length > MAX_COMMIT_SAMPLES) this.#commits.shift();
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
    return [...this.#lagging].flatMap(([id, sampled]) => {
      const matchIndex = this.#core.matchIndexOf(id) ?? Infinity;
      const isVoter = memberOf(this.#core.configuration, id)?.role === "voter";
      const oldestLacking = this.#commits.find(({ index }) => isVoter && index > matchIndex);
      const sinceMs = Math.min(
        matchIndex === sampled.matchIndex ? sampled.sinceMs : Infinity,
        oldestLacking?.sinceMs ?? Infinity,
      );
      return sinceMs === Infinity ? [] : [{ id, stalledMs: nowMs - sinceMs }];
    });
  }
}

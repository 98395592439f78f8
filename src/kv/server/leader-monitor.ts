/** Detects that a server has lost contact with the leader, or that the cluster has none. */

import { type Clock, sleep } from "../../base/os/clock.ts";
import { ignoreReplicaError } from "../replica/errors.ts";
import type { StoreReplica } from "../replica/replica.ts";

/**
 * The silence after which the monitor asks for a read index. The node's own view is not enough,
 * because a follower can get heartbeats and still lack entries, for example on a full disk.
 */
const PROBE_INTERVAL_MS = 1_000;
/** The silence from which the replica may be out of date. */
export const SUSPICION_MS = 1_500;
/** The time for which a probe waits. The leader is therefore lost after 3 s of silence. */
const PROBE_TIMEOUT_MS = 2_000;
/** The shortest pause before a probe. Some errors occur immediately, without any network delay. */
const MIN_PAUSE_MS = 100;

/**
 * Watches the replica's contact with the cluster. Silence alone proves nothing, because this
 * process may have been frozen, so the monitor reports a loss only after a read has failed.
 */
export class LeaderMonitor {
  readonly #replica: Pick<StoreReplica, "catchUp" | "msSinceContact" | "appliedTerm">;
  readonly #closed = new AbortController();
  #hasProbeFailed = false;
  #seenTerm = 0;
  #leaderChanges = 0;

  /** @param onLost - Called after each failed probe while the silence lasts. */
  constructor(
    replica: Pick<StoreReplica, "catchUp" | "msSinceContact" | "appliedTerm">,
    clock: Clock,
    onLost: () => void,
  ) {
    this.#replica = replica;
    void this.#run(clock, onLost);
  }

  /** False from a failed probe until the cluster responds again. */
  get hasLeader(): boolean {
    return !(this.#hasProbeFailed && this.#isSilent());
  }

  /**
   * Returns the number of leaders that the monitor has noticed, including the first. It checks at
   * each call and about once a second, so several changes within a second may count as one.
   */
  countLeaderChanges(): number {
    if (this.#replica.appliedTerm > this.#seenTerm) this.#leaderChanges++;
    this.#seenTerm = this.#replica.appliedTerm;
    return this.#leaderChanges;
  }

  /** Stops the monitor. */
  close(): void {
    this.#closed.abort();
  }

  #isSilent(): boolean {
    return this.#replica.msSinceContact >= SUSPICION_MS;
  }

  async #run(clock: Clock, onLost: () => void): Promise<void> {
    const { signal } = this.#closed;
    for (;;) {
      this.countLeaderChanges();
      const delayMs = Math.max(MIN_PAUSE_MS, PROBE_INTERVAL_MS - this.#replica.msSinceContact);
      await sleep(clock, delayMs, signal);
      if (signal.aborted) return;
      const isDue = this.#replica.msSinceContact >= PROBE_INTERVAL_MS;
      this.#hasProbeFailed = isDue && !(await this.#probe()) && this.#isSilent();
      if (signal.aborted) return;
      if (this.#hasProbeFailed) onLost();
    }
  }

  async #probe(): Promise<boolean> {
    return (await this.#replica.catchUp(PROBE_TIMEOUT_MS).catch(ignoreReplicaError)) !== null;
  }
}

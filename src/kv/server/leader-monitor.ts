/** Detects that a server has lost contact with the leader, or that the cluster has none. */

import { isRaftError } from "../../index.ts";
import { type Clock, sleep } from "../../os/clock.ts";
import { catchUp, type StoreReplica } from "./replica.ts";

/** The silence after which the monitor probes. An idle replica has contact once a second. */
export const SUSPICION_MS = 1_500;
/** The time for which a probe waits. The leader is therefore lost after 3 s of silence. */
const PROBE_TIMEOUT_MS = 1_500;
/** The shortest pause before a probe. Some errors occur immediately, without any network delay. */
const MIN_PAUSE_MS = 100;

/**
 * Watches the replica's contact with the cluster. Silence alone proves nothing, because this
 * process may have been frozen, so the monitor reports a loss only after a read has failed.
 */
export class LeaderMonitor {
  readonly #replica: Pick<StoreReplica, "read" | "msSinceContact" | "appliedTerm">;
  readonly #closed = new AbortController();
  #hasProbeFailed = false;
  #seenTerm = 0;
  #leaderChanges = 0;

  /** @param onLost - Called after each failed probe while the silence lasts. */
  constructor(
    replica: Pick<StoreReplica, "read" | "msSinceContact" | "appliedTerm">,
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
      const delayMs = Math.max(MIN_PAUSE_MS, SUSPICION_MS - this.#replica.msSinceContact);
      await sleep(clock, delayMs, signal);
      if (signal.aborted) return;
      this.#hasProbeFailed = this.#isSilent() && !(await this.#probe()) && this.#isSilent();
      if (this.#hasProbeFailed) onLost();
    }
  }

  async #probe(): Promise<boolean> {
    try {
      await catchUp(this.#replica, PROBE_TIMEOUT_MS);
      return true;
    } catch (error) {
      if (!isRaftError(error)) throw error;
      return false;
    }
  }
}

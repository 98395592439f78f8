/**
 * Chooses the timestamps of new records from the wall clocks of the voters. Members exchange their
 * wall clock time when they connect and once a second after that.
 *
 * The leader stamps records with its own wall clock. If that clock is more than an hour from the
 * median of the voters' clocks, it uses the median instead. With an even number of clocks it takes
 * the earlier of the middle two, because a single timestamp far in the future would stop age-based
 * retention from deleting any later entry. The exception is when the earlier clock is more than an
 * hour behind the newest record, because new entries would then expire too soon.
 */

import { CLOCK_WARNING_MS } from "../../base/limits.ts";
import type { Incarnation, MonotonicMs, WallMs, NodeIdentity } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Core } from "../../raft/core.ts";
import { majorityOf, votersOf } from "../../raft/membership.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";

/**
 * The difference between two wall clocks above which one of them is considered wrong. A clock that
 * is far ahead would make all entries look old enough to trim.
 */
export const MAX_CLOCK_SKEW_MS = 3_600_000;
/**
 * The time for which age-based trimming waits after a node starts or its clock jumps, because a
 * clock that has just been set may be wrong and may soon be corrected.
 */
const MIN_STEADY_DURATION_MS = 3_600_000;
/**
 * The time for which a node reports a clock that is earlier than its log, after the node starts or
 * the log's time jumps. The report must end, because the clock may be right and the log wrong.
 */
const SETBACK_REPORT_MS = 7 * 86_400_000;

/** The dependencies of `ClusterClock`. */
export interface ClusterClockDependencies {
  readonly self: Pick<NodeIdentity, "incarnation">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly core: Pick<Core, "configuration">;
  readonly log: Pick<DiskLog, "state">;
}

/** Compares the wall clocks of the members and derives the time of the log from them. */
export class ClusterClock {
  readonly #deps: ClusterClockDependencies;
  /** The offset of each other member's wall clock from this process's monotonic clock. */
  readonly #peerOffsetsMs = new Map<Incarnation, number>();
  /**
   * The offset of the log's time (the time for new records) from this process's monotonic clock.
   */
  #offsetMs: number;
  /** When this node started, or the log's time last jumped by more than `MAX_CLOCK_SKEW_MS`. */
  #steadySinceMs: MonotonicMs;
  /**
   * The lowest offset of the local wall clock that agrees with both the clock and the log at the
   * start of this node.
   */
  readonly #lowestOffsetMs: number;

  constructor(deps: ClusterClockDependencies) {
    this.#deps = deps;
    const { clock } = deps;
    this.#steadySinceMs = clock.monotonicMs();
    this.#offsetMs = clock.wallMs() - this.#steadySinceMs;
    const { newestTimeMs } = deps.log.state.summary;
    this.#lowestOffsetMs = Math.max(this.#offsetMs, newestTimeMs - this.#steadySinceMs);
  }

  /**
   * Returns the local time, and the log's newest timestamp if the local clock seems to have been
   * set back behind it. A clock that was set forward and then corrected does not count.
   */
  report(): { readonly wallMs: WallMs; readonly laterLogTimeMs: WallMs | null } {
    const { clock, log } = this.#deps;
    const [wallMs, nowMs] = [clock.wallMs(), clock.monotonicMs()];
    const { newestTimeMs } = log.state.summary;
    const isSetBack =
      wallMs + CLOCK_WARNING_MS < Math.min(newestTimeMs, nowMs + this.#lowestOffsetMs) &&
      nowMs - this.#steadySinceMs < SETBACK_REPORT_MS;
    return { wallMs, laterLogTimeMs: isSetBack ? newestTimeMs : null };
  }

  /** Returns the log's time, which is the timestamp for a record that is appended now. */
  timeMs(): WallMs {
    return Math.floor(this.#deps.clock.monotonicMs() + this.#offsetMs);
  }

  /** Records the time that a peer has reported. Ignores the report if the peer is not a member. */
  handleReport(incarnation: Incarnation, wallMs: WallMs, nowMs: MonotonicMs): void {
    const { members } = this.#deps.core.configuration;
    if (!members.some((member) => member.incarnation === incarnation)) return;
    this.#peerOffsetsMs.set(incarnation, wallMs - nowMs);
    this.update(nowMs);
  }

  /** Compares the clocks of the voters and adjusts the time of the log. Call once a second. */
  update(nowMs: MonotonicMs): void {
    const offsetMs = this.#chooseOffsetMs(nowMs);
    if (Math.abs(offsetMs - this.#offsetMs) > MAX_CLOCK_SKEW_MS) this.#steadySinceMs = nowMs;
    this.#offsetMs = offsetMs;
  }

  /**
   * Returns the log's time if the clocks of a quorum are within an hour of it, and null otherwise.
   */
  agreedTimeMs(): WallMs | null {
    const voters = votersOf(this.#deps.core.configuration);
    const agreeing = voters.filter(({ incarnation }) => {
      return Math.abs(this.#offsetOf(incarnation) - this.#offsetMs) <= MAX_CLOCK_SKEW_MS;
    });
    return agreeing.length >= majorityOf(voters.length) ? this.timeMs() : null;
  }

  /**
   * Returns the agreed time if it is safe to delete entries by it, and null otherwise.
   *
   * It is not safe for an hour after the time has jumped or this node has started. Agreement does
   * not prove the time right, because the voters may share a machine, a hypervisor or a time
   * server. If `ageMs` is shorter than an hour, the wait ends after `ageMs`, because all earlier
   * entries have expired by then on any clock.
   */
  steadyTimeMs(nowMs: MonotonicMs, ageMs: number): WallMs | null {
    return nowMs - this.#steadySinceMs < Math.min(MIN_STEADY_DURATION_MS, ageMs)
      ? null
      : this.agreedTimeMs();
  }

  /**
   * Returns the offset of the local wall clock, or of the voters' median clock if the two are far
   * apart.
   */
  #chooseOffsetMs(nowMs: MonotonicMs): number {
    const { core, log, self } = this.#deps;
    const localMs = this.#offsetOf(self.incarnation);
    const offsetsMs = votersOf(core.configuration)
      .map((voter) => this.#offsetOf(voter.incarnation))
      .filter(Number.isFinite)
      .toSorted((a, b) => a - b);
    // Take the two middle clocks. They are the same clock if the number of clocks is odd.
    const [lowMs = localMs, highMs = localMs] = [
      offsetsMs[(offsetsMs.length - 1) >> 1],
      offsetsMs[offsetsMs.length >> 1],
    ];
    const isBeforeNewestRecord = nowMs + lowMs + MAX_CLOCK_SKEW_MS < log.state.summary.newestTimeMs;
    const medianMs = isBeforeNewestRecord ? highMs : lowMs;
    return Math.abs(medianMs - localMs) > MAX_CLOCK_SKEW_MS ? medianMs : localMs;
  }

  /**
   * Returns the offset of a member's wall clock from the local monotonic clock, or Infinity if the
   * member has not reported its time.
   */
  #offsetOf(incarnation: Incarnation): number {
    const { clock, self } = this.#deps;
    if (incarnation === self.incarnation) return clock.wallMs() - clock.monotonicMs();
    return this.#peerOffsetsMs.get(incarnation) ?? Infinity;
  }
}

/**
 * Decides when to stop work whose lock lease is about to expire. Performs no I/O.
 *
 * Deadlines are measured from the moment at which the holder first sent the most recent renewal
 * that a quorum confirmed:
 *
 *     0               TTL/2           0.8 TTL         TTL
 *     |--- running ---|--- stopping --|--- margin ----|--- lock may be granted to another client
 *                     terminate       kill
 *
 * The leader starts its own TTL timer when it receives that renewal, which is after the holder sent
 * it. The work has therefore stopped before the lock can be granted again, provided that the two
 * clock rates differ by less than 10% and the kill is delayed by no more than TTL/10.
 */

/** The interval between two renewals, as a fraction of the TTL. */
export const RENEW_INTERVAL_FRACTION = 1 / 10;
/** The fraction of the TTL after which work that runs under an unrenewed lease is asked to stop. */
export const TERMINATE_FRACTION = 1 / 2;
/** The fraction of the TTL after which work that runs under an unrenewed lease is killed. */
export const KILL_FRACTION = 4 / 5;
/**
 * The longest interval between two checks of the deadlines, as a fraction of the TTL. Timers do not
 * advance while a machine sleeps, so only frequent checks can act within TTL/10 after it wakes up.
 */
const MAX_CHECK_INTERVAL_FRACTION = 1 / 20;

/**
 * What the holder of a lease must do with the work that the lease protects.
 *
 * - `start`: Begin the work, because a recent renewal has been confirmed.
 * - `terminate`: Ask the work to stop, for example with SIGTERM, and stop renewing the lease.
 * - `kill`: Stop the work by force, for example with SIGKILL, because the lease is about to expire.
 */
type LeaseAction = "start" | "terminate" | "kill";

/**
 * The timing rules that keep two holders of a lock from working at the same time. `raft lock`
 * and `withLock` apply them. Use one instance for each run of the protected work.
 *
 * All times are in milliseconds and must come from one clock that never jumps. If the machine can
 * be suspended, that clock must also advance during sleep, as CLOCK_BOOTTIME does on Linux.
 *
 * The deadlines only cover renewals that get no response. If a renewal reports that the lock has
 * been lost, kill the work immediately.
 */
export class LeaseDeadlines {
  readonly #ttlMs: number;
  /** The time at which the most recent confirmed renewal was first sent. */
  #renewalSentMs = -Infinity;
  #state: "waiting" | "running" | "stopping" | "killed" = "waiting";

  /**
   * @param ttlMs - The TTL that the cluster granted, which can be longer than the requested one.
   */
  constructor(ttlMs: number) {
    this.#ttlMs = ttlMs;
  }

  /**
   * Postpones the deadlines after a quorum has confirmed a renewal. Has no effect once the work is
   * being stopped.
   *
   * @param sentMs - The time just before the renewal was first sent, not the time of its response.
   */
  recordRenewal(sentMs: number): void {
    const isStopping = this.#state === "stopping" || this.#state === "killed";
    if (!isStopping) this.#renewalSentMs = Math.max(this.#renewalSentMs, sentMs);
  }

  /**
   * Records that the caller has asked the work to stop for a reason of its own. No `terminate`
   * action follows, and later renewals no longer postpone the `kill` action.
   */
  markStopping(): void {
    if (this.#state === "running") this.#state = "stopping";
  }

  /**
   * Returns the action that is due at `nowMs`, or null if there is none. Each action is returned
   * only once. Call this method until it returns null, because two actions can be due together.
   */
  takeAction(nowMs: number): LeaseAction | null {
    const ageMs = nowMs - this.#renewalSentMs;
    if (this.#state === "waiting" && ageMs < this.#ttlMs * TERMINATE_FRACTION) {
      this.#state = "running";
      return "start";
    }
    if (this.#state === "running" && ageMs >= this.#ttlMs * TERMINATE_FRACTION) {
      this.#state = "stopping";
      return "terminate";
    }
    if (this.#state === "stopping" && ageMs >= this.#ttlMs * KILL_FRACTION) {
      this.#state = "killed";
      return "kill";
    }
    return null;
  }

  /** Returns the time until the `kill` action is due, or Infinity if that is not pending. */
  timeUntilKillMs(nowMs: number): number {
    const hasDeadline = this.#state === "running" || this.#state === "stopping";
    return hasDeadline ? this.#renewalSentMs + this.#ttlMs * KILL_FRACTION - nowMs : Infinity;
  }

  /**
   * Returns the number of milliseconds after which the caller must call {@link takeAction} again.
   * Returns null if no deadline is pending: before the start, and after the kill.
   */
  nextCheckDelayMs(nowMs: number): number | null {
    const hasDeadline = this.#state === "running" || this.#state === "stopping";
    if (!hasDeadline) return null;
    const fraction = this.#state === "running" ? TERMINATE_FRACTION : KILL_FRACTION;
    const remainingMs = this.#renewalSentMs + this.#ttlMs * fraction - nowMs;
    return Math.max(0, Math.min(remainingMs, this.#ttlMs * MAX_CHECK_INTERVAL_FRACTION));
  }
}

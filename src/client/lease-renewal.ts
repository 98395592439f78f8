/** Keeps a lease alive by renewing it. `RaftClient.withLock` and the supervisor share this loop. */

import { type Clock, sleep } from "../os/clock.ts";
import type { Lease } from "../protocol/leases.ts";
import { isClusterReplaced, RaftError } from "./errors.ts";
import { RENEW_INTERVAL_FRACTION, TERMINATE_FRACTION } from "./lease-deadlines.ts";
import type { LeaseClientBase } from "./leases.ts";

/** The dependencies and callbacks of {@link renewPeriodically}. */
export interface RenewalLoopOptions {
  readonly client: Pick<LeaseClientBase, "renew">;
  readonly clock: Clock;
  /** Reads the clock for lease deadlines, which also advances while the machine sleeps. */
  readonly leaseClockMs: () => number;
  /** Ends the renewals. */
  readonly signal: AbortSignal;
  /** Receives the time on the lease clock at which a confirmed renewal was first sent. */
  readonly onRenewed: (sentMs: number) => void;
  /**
   * Called if the lease has been lost. The argument is the client's error if the whole cluster has
   * been replaced, and null otherwise.
   */
  readonly onLost: (replacement: RaftError | null) => void;
}

/**
 * Renews a lease immediately and then ten times per TTL, until the lease is lost or the signal is
 * aborted. A failed renewal is not reported, because `LeaseDeadlines` covers that case.
 */
export async function renewPeriodically(
  { name, token, ttlMs }: Lease,
  { client, clock, leaseClockMs, signal, onRenewed, onLost }: RenewalLoopOptions,
): Promise<void> {
  // A confirmation that arrives later than this timeout is too old to keep the work running.
  const options = { ttlMs, timeoutMs: ttlMs * TERMINATE_FRACTION, signal };
  while (!signal.aborted) {
    const sentMs = leaseClockMs();
    try {
      if (!(await client.renew(name, token, options))) return onLost(null);
      onRenewed(sentMs);
    } catch (error) {
      // A failed request does not mean that the lease is lost. The next renewal may succeed.
      if (!(error instanceof RaftError) && !signal.aborted) throw error;
      if (error instanceof RaftError && isClusterReplaced(error)) return onLost(error);
    }
    await sleep(clock, sentMs + ttlMs * RENEW_INTERVAL_FRACTION - leaseClockMs(), signal);
  }
}

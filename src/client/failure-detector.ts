/**
 * Decides whether a node has failed. Performs no I/O.
 *
 * A running node acknowledges every datagram within 50 ms, even if its response to the request
 * takes much longer. The detector therefore measures one thing: how long the node has left a
 * datagram unacknowledged. A slow response raises no suspicion, and the evidence against a failed
 * node carries over from one call to the next. The longer the wait, the more expensive the
 * reaction:
 *
 *     100 ms   late           new calls go to the leader through another node
 *     200 ms   suspect        the client asks the other nodes for the current leader
 *     500 ms   missing        the client reruns discovery, which reaches every host on the network
 *       1 s    down           the client sends the node no new writes, only probes
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Connection } from "../network/transport/types.ts";

/** The time without an acknowledgment after which a node reaches each level of suspicion. */
export const SUSPICION_MS = {
  /** Twice the time within which a running node acknowledges a datagram. */
  late: 100,
  /**
   * The delay before the client looks for a new leader. No election finishes sooner, and an
   * overloaded leader would never catch up if thousands of clients sent queries after every late
   * response.
   */
  suspect: 200,
  /**
   * The delay before the client reruns discovery, in case the node has moved to another address.
   */
  missing: 500,
  /**
   * The delay before the client withholds new writes, which would otherwise end with an unknown
   * outcome.
   */
  down: 1_000,
} as const;

/** The measurements of a connection that show whether its node responds. */
type Liveness = Pick<Connection, "unansweredSinceMs" | "rttMs">;

/** Reports whether a node has failed to acknowledge a datagram in time. */
export function isLate(node: Liveness, nowMs: MonotonicMs): boolean {
  return overdueMs(node, nowMs) >= SUSPICION_MS.late;
}

/** Combines missing acknowledgments with the shutdown notices that one client has received. */
export class FailureDetector {
  /** The connections to processes that have announced their shutdown. */
  readonly #stopped = new WeakSet<Liveness>();

  /** Records that the process at the other end of a connection has announced its shutdown. */
  handleShutdown(node: Liveness): void {
    this.#stopped.add(node);
  }

  /** Reports whether a node has announced its shutdown. */
  hasStopped(node: Liveness): boolean {
    return this.#stopped.has(node);
  }

  /** Reports whether a node is running and acknowledges datagrams, as far as the client knows. */
  isAvailable(node: Liveness, nowMs: MonotonicMs): boolean {
    return !this.hasStopped(node) && !isLate(node, nowMs);
  }

  /** Reports whether a node has shut down or has acknowledged nothing for a second. */
  isDown(node: Liveness, nowMs: MonotonicMs): boolean {
    return this.hasStopped(node) || overdueMs(node, nowMs) >= SUSPICION_MS.down;
  }
}

/** Returns the age of the oldest unacknowledged datagram, less one round trip. */
function overdueMs({ unansweredSinceMs, rttMs }: Liveness, nowMs: MonotonicMs): number {
  return nowMs - unansweredSinceMs - (rttMs ?? 0);
}

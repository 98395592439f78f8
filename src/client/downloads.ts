/**
 * Decides whether a call should keep waiting because a large response is still on its way. Performs
 * no I/O. On a slow link, a retransmission would fetch a second copy, which delays the first.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import type { Attempt } from "./call.ts";
import type { ClientNetwork } from "./environment.ts";
import { SUSPICION_MS } from "./failure-detector.ts";
import { longPollMs } from "./retry-policy.ts";

/** The size up to which a response may fit into one datagram, and so overtake large responses. */
const MAX_SMALL_RESPONSE_BYTES = 1_200;

/**
 * Tells whether the response to an attempt may be arriving.
 *
 * Chunks do not name their request, but a node sends its large responses in order. While chunks
 * arrive, the response is therefore among them or queued after them, until the node responds to a
 * request that was sent after this response was due. Other traffic thus cannot hide a lost request.
 */
export class Downloads {
  readonly #network: Pick<ClientNetwork, "isReceiving">;
  /** For each node, the attempt ID of its latest large response. */
  readonly #answeredIds = new WeakMap<NodeConnection, number>();
  /**
   * For each overdue attempt, the ID of the first attempt that was sent after it became overdue.
   */
  readonly #laterIds = new WeakMap<Attempt, number>();

  constructor(network: Pick<ClientNetwork, "isReceiving">) {
    this.#network = network;
  }

  /** Records a response of `bytes` bytes, even if its call has ended. */
  handleResponse(from: NodeConnection, attemptId: number, bytes: number): void {
    if (bytes > MAX_SMALL_RESPONSE_BYTES) this.#answeredIds.set(from, attemptId);
  }

  /**
   * Reports whether the response to an attempt may be arriving, or be queued after one that is.
   *
   * @param nextAttemptId - The ID that the client's next attempt will have.
   */
  mayBeArriving(attempt: Attempt, nextAttemptId: number, nowMs: MonotonicMs): boolean {
    const { call, to, sentMs } = attempt;
    const dueMs = sentMs + longPollMs(call.request) + 2 * (to.rttMs ?? 0);
    if (nowMs >= dueMs && !this.#laterIds.has(attempt)) this.#laterIds.set(attempt, nextAttemptId);
    if ((this.#answeredIds.get(to) ?? 0) >= (this.#laterIds.get(attempt) ?? Infinity)) return false;
    // Fragments can be forged, so they count only while authenticated messages arrive too.
    const isAlive = nowMs - Math.max(dueMs, to.lastContactMs) < SUSPICION_MS.down;
    return isAlive && this.#network.isReceiving(to, nowMs);
  }
}

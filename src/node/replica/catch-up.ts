/**
 * Limits the catch-up traffic, which carries already committed entries to a lagging follower.
 *
 * Reading, encrypting and sending a datagram of 60,000 bytes takes the leader 0.2 ms, and no client
 * is waiting for these entries. The event loop therefore sends them last in an iteration, after the
 * other messages have left and the disk write has started. It sends a limited number of bytes per
 * iteration, so that new input is handled in between.
 *
 * As a result, a heartbeat that a read triggers later in the same iteration can leave before the
 * catch-up entries, although it has a higher round number. The reply to that heartbeat makes the
 * entries look lost (raft/inflight.ts), so the leader may send them again. This costs one
 * AppendEntries message and is otherwise harmless.
 */

import { buggify } from "../../base/buggify.ts";
import type { SendAction } from "../../raft/ready.ts";

/**
 * The rate at which a lagging follower may receive committed records while the other members keep
 * committing (see raft/catch-up-limiter.ts).
 */
const MAX_CATCH_UP_BYTES_PER_MS = 65_536;
/**
 * The catch-up rate limit in datagrams, which is needed because small datagrams cost more per byte.
 */
const MAX_CATCH_UP_DATAGRAMS_PER_MS = 24;

/** Returns the catch-up rate limit for a follower that receives datagrams of the given size. */
export function catchUpBytesPerMs(maxDatagramBytes: number): number {
  if (buggify("slow catch-up")) return 100;
  return Math.min(MAX_CATCH_UP_BYTES_PER_MS, MAX_CATCH_UP_DATAGRAMS_PER_MS * maxDatagramBytes);
}

/**
 * The amount of catch-up data after which the event loop postpones the rest to its next iteration.
 */
export const MAX_CATCH_UP_BYTES_PER_ITERATION = 65_536;

/** Reports whether a send from the Raft core starts with an entry that is already committed. */
export function isCatchUp(action: SendAction): boolean {
  return action.fromIndex <= action.commitIndex;
}

/**
 * Catching up: orders for records that are committed already, for a follower that is behind.
 *
 * To read, seal and send them takes the leader a fifth of a millisecond for a datagram of 60,000
 * bytes, and nobody waits for them. So they are fulfilled when everything else of the turn has left
 * and the write has begun, a bounded number of bytes in one turn: then whatever arrived meanwhile
 * has its turn first.
 *
 * A heartbeat that the same turn asks for later (a read came in) leaves before them, and bears a
 * later round: its answer makes them count as lost, so they may be sent once more
 * (src/raft/inflight.ts). That costs one append and breaks nothing.
 */

import { buggify } from "../../base/buggify.ts";
import type { SendAction } from "../../raft/ready.ts";

/** Old records that a follower is sent in a millisecond while others commit, bytes and datagrams:
 *  the smaller a datagram, the more a byte costs (src/raft/catch-up-limiter.ts). */
const MAX_CATCH_UP_BYTES_PER_MS = 65_536;
const MAX_CATCH_UP_DATAGRAMS_PER_MS = 24;

/** The pace for a peer that is sent datagrams of so many bytes. */
export function catchUpBytesPerMs(maxDatagramBytes: number): number {
  if (buggify("slow catch-up")) return 100;
  return Math.min(MAX_CATCH_UP_BYTES_PER_MS, MAX_CATCH_UP_DATAGRAMS_PER_MS * maxDatagramBytes);
}

/** After so much another turn goes on. */
export const MAX_CATCH_UP_BYTES_PER_ITERATION = 65_536;
/** So much travels in one append even where a datagram is smaller, in parts: an append costs the
 *  same for one record as for many. */
export const CATCH_UP_APPEND_BYTES = 32_768;

/** Whether what is ordered is committed already. */
export function isCatchUp(action: SendAction): boolean {
  return action.fromIndex <= action.commitIndex;
}

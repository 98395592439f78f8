/**
 * Sends the leader's heartbeats, which prevent elections (§5.2) and carry the commit index.
 *
 * Readers on a follower wait for the commit index, so the leader sends a new one immediately, in an
 * early heartbeat called a commit notice. The exception is back-to-back writes, where each write
 * arrives just after the previous one is committed. A notice and its reply would compete with the
 * next write, whose AppendEntries message carries the commit index anyway. If the latest write
 * arrived that way, the leader therefore waits briefly for another.
 */

import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { Progress } from "./progress.ts";
import { type CoreState, type LeaderState, nextRound, send } from "./state.ts";

/**
 * The time after a commit within which the next write counts as back-to-back. It is also the
 * longest time for which the leader delays a commit notice. It must cover the round trip to a
 * client on a busy machine, but not the write itself, so it suits slow disks as well as fast ones.
 */
export const BACK_TO_BACK_WINDOW_MS = 5;

/**
 * Sends a heartbeat to every other member, and restarts the heartbeat timer.
 *
 * @returns The round (sequence number) of the heartbeats.
 */
export function broadcastHeartbeats(state: CoreState, leadership: LeaderState): number {
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) sendHeartbeat(state, peer, round);
  leadership.heartbeatAtMs = state.nowMs + state.timings.heartbeatMs;
  return round;
}

/**
 * Sends the heartbeats that confirm a read (thesis §6.4), but not to a member that has not replied
 * in this term, or for an election timeout.
 *
 * Such a member gets only the timer's heartbeats, which also confirm the read if it replies again.
 * If its machine is off, its datagrams wait for ARP in the leader's send buffer, and one for each
 * read would leave no room for the datagrams to the other members.
 *
 * @returns The round (sequence number) of the heartbeats.
 */
export function sendReadHeartbeats(state: CoreState, leadership: LeaderState): number {
  // Until a member replies, its `lastContactMs` is only the time at which its tracking began.
  const responsive = [...leadership.peers.values()].filter(
    (peer) => peer.ackedRound > 0 && state.nowMs - peer.lastContactMs < state.timings.electionMaxMs,
  );
  // Only a round that includes every member may restart the timer.
  if (responsive.length === leadership.peers.size) return broadcastHeartbeats(state, leadership);
  const round = nextRound(state);
  for (const peer of responsive) sendHeartbeat(state, peer, round);
  return round;
}

/**
 * Schedules a commit notice if a heartbeat could carry a higher commit index than `peer` has been
 * sent. Call this function when the commit index or the follower's matchIndex advances, because a
 * follower with a slow disk acknowledges an entry only after a quorum has committed it.
 */
export function maybeScheduleCommitNotice(
  state: CoreState,
  leadership: LeaderState,
  peer: Progress,
): void {
  if (peer.sentCommitIndex >= commitIndexFor(state, peer)) return;
  const delayMs = peer.isBackToBack ? BACK_TO_BACK_WINDOW_MS : 0;
  const dueMs = Math.max(state.nowMs, leadership.lastCommitMs + delayMs);
  peer.commitNoticeAtMs = Math.min(peer.commitNoticeAtMs, dueMs);
}

/** Sends the commit notices that are due. */
export function sendCommitNotices(state: CoreState, leadership: LeaderState): void {
  if (state.nowMs < commitNoticeDeadlineMs(leadership)) return;
  const round = nextRound(state);
  for (const peer of leadership.peers.values())
    if (state.nowMs >= peer.commitNoticeAtMs) sendHeartbeat(state, peer, round);
}

/** Returns the time of the earliest commit notice, or Infinity if none is scheduled. */
export function commitNoticeDeadlineMs(leadership: LeaderState): MonotonicMs {
  let deadlineMs = Infinity;
  for (const peer of leadership.peers.values())
    deadlineMs = Math.min(deadlineMs, peer.commitNoticeAtMs);
  return deadlineMs;
}

/**
 * Records that a message has carried `commitIndex` to `peer`, and cancels the commit notice if that
 * could add nothing.
 */
export function recordCommitIndexSent(
  state: CoreState,
  peer: Progress,
  commitIndex: LogIndex,
): void {
  peer.sentCommitIndex = Math.max(peer.sentCommitIndex, commitIndex);
  if (peer.sentCommitIndex >= commitIndexFor(state, peer)) peer.commitNoticeAtMs = Infinity;
}

/**
 * Returns the commit index to put in a heartbeat, capped at the follower's matchIndex. A heartbeat
 * has no consistency check, and the follower's later entries may be from a different leader (§5.3).
 */
function commitIndexFor(state: CoreState, peer: Progress): LogIndex {
  return peer.state === "lost data" ? 0 : Math.min(state.commitIndex, peer.matchIndex);
}

/** Sends a heartbeat with the given round (sequence number) to one follower. */
export function sendHeartbeat(state: CoreState, peer: Progress, round: number): void {
  const commitIndex = commitIndexFor(state, peer);
  recordCommitIndexSent(state, peer, commitIndex);
  send(state, peer.id, {
    type: "heartbeat",
    term: state.hardState.term,
    round,
    leaderCommit: commitIndex,
  });
}

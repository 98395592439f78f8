/**
 * Sends the leader's heartbeats, which prevent elections (§5.2) and carry the commit index.
 *
 * If the commit index advances and no AppendEntries message carries it soon, the leader sends an
 * early heartbeat, called a commit notice.
 */

import type { LogIndex } from "../base/types.ts";
import type { Progress } from "./progress.ts";
import { type CoreState, type LeaderState, nextRound, send } from "./state.ts";

/**
 * The time that the leader waits for an AppendEntries message to carry a new commit index, before
 * it sends the commit index in an extra heartbeat.
 */
export const COMMIT_NOTICE_DELAY_MS = 5;

/**
 * Sends a heartbeat to every other member, and restarts the heartbeat timer.
 *
 * @returns The round (sequence number) of the heartbeats.
 */
export function broadcastHeartbeats(state: CoreState, leadership: LeaderState): number {
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) sendHeartbeat(state, peer, round);
  leadership.heartbeatAtMs = state.nowMs + state.timings.heartbeatMs;
  leadership.commitNoticeAtMs = Infinity;
  return round;
}

/** Sends an extra heartbeat to each follower that has not been sent the latest commit index. */
export function sendCommitNotices(state: CoreState, leadership: LeaderState): void {
  leadership.commitNoticeAtMs = Infinity;
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) {
    if (peer.sentCommitIndex < commitIndexFor(state, peer)) sendHeartbeat(state, peer, round);
  }
}

/**
 * Records that an AppendEntries message ending at `lastIndex` carried the commit index to `peer`.
 *
 * Once the commit index has been sent to every follower, the extra heartbeat is canceled. A busy
 * leader therefore sends no extra heartbeats, unless a follower is unreachable or lagging.
 */
export function recordCommitIndexSent(
  { commitIndex }: CoreState,
  leadership: LeaderState,
  peer: Progress,
  lastIndex: LogIndex,
): void {
  peer.sentCommitIndex = Math.max(peer.sentCommitIndex, Math.min(commitIndex, lastIndex));
  for (const { sentCommitIndex } of leadership.peers.values())
    if (sentCommitIndex < commitIndex) return;
  leadership.commitNoticeAtMs = Infinity;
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
  peer.sentCommitIndex = Math.max(peer.sentCommitIndex, commitIndex);
  send(state, peer.id, {
    type: "heartbeat",
    term: state.hardState.term,
    round,
    leaderCommit: commitIndex,
  });
}

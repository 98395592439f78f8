/** Heartbeats keep a leadership and carry the commit index (§5.2), and a round of them confirms
 *  reads without writing to the log (ReadIndex: §8; thesis §6.4). */

import type { LogIndex } from "../base/types.ts";
import type { Progress } from "./progress.ts";
import { type CoreState, type LeaderState, nextRound, send } from "./state.ts";

/** How soon a peer that gets no append learns of a new commit index. */
export const COMMIT_NOTICE_DELAY_MS = 5;

/** One round to every member; its number. */
export function broadcastHeartbeats(state: CoreState, leadership: LeaderState): number {
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) sendHeartbeat(state, peer, round);
  leadership.heartbeatAtMs = state.nowMs + state.timings.heartbeatMs;
  leadership.commitNoticeAtMs = Infinity;
  return round;
}

/** Tells the commit index to those whose last message did not carry it. */
export function sendCommitNotices(state: CoreState, leadership: LeaderState): void {
  leadership.commitNoticeAtMs = Infinity;
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) {
    if (peer.sentCommitIndex < commitIndexFor(state, peer)) sendHeartbeat(state, peer, round);
  }
}

/** An append up to `lastIndex` has carried the commit index. Once all have it nothing is left to
 *  tell, so appends that follow each other closely need no heartbeats in between, while
 *  no peer is away or behind. */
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

/** The commit index as far as this peer is known to hold the log: a heartbeat verifies nothing, so
 *  it must not commit an entry that no append has verified there (§5.3; the follower's tail may be
 *  another's). */
function commitIndexFor(state: CoreState, peer: Progress): LogIndex {
  return peer.state === "lost data" ? 0 : Math.min(state.commitIndex, peer.matchIndex);
}

/** One heartbeat to one peer. */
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

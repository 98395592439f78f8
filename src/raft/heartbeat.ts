/** Heartbeats keep a leadership and carry the commit index (§5.2), and a round of them confirms
 *  reads without writing to the log (ReadIndex: §8; thesis §6.4). */

import type { LogIndex } from "../base/types.ts";
import { majorityOf, votersOf } from "./membership.ts";
import type { Progress } from "./progress.ts";
import { type CoreState, hasOwnTermCommit, type Leadership, nextRound, send } from "./state.ts";

/** How soon a peer that gets no append learns of a new commit index. */
export const TELL_COMMIT_MS = 5;

/** One round to every member; its number. */
export function broadcastHeartbeats(state: CoreState, leadership: Leadership): number {
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) sendHeartbeat(state, peer, round);
  leadership.heartbeatAtMs = state.nowMs + state.timings.heartbeatMs;
  leadership.tellCommitAtMs = Infinity;
  return round;
}

/** Tells the commit index to those whose last message did not carry it. */
export function tellCommitIndex(state: CoreState, leadership: Leadership): void {
  leadership.tellCommitAtMs = Infinity;
  const round = nextRound(state);
  for (const peer of leadership.peers.values()) {
    if (peer.commitTold < tellableCommitIndex(state, peer)) sendHeartbeat(state, peer, round);
  }
}

/** An append up to `lastIndex` has carried the commit index. Once all have it nothing is left to
 *  tell, so appends that follow each other closely need no heartbeats in between, while
 *  no peer is away or behind. */
export function noteCommitCarried(
  { commitIndex }: CoreState,
  leadership: Leadership,
  peer: Progress,
  lastIndex: LogIndex,
): void {
  peer.commitTold = Math.max(peer.commitTold, Math.min(commitIndex, lastIndex));
  for (const { commitTold } of leadership.peers.values()) if (commitTold < commitIndex) return;
  leadership.tellCommitAtMs = Infinity;
}

/** The commit index as far as this peer is known to hold the log: a heartbeat verifies nothing, so
 *  it must not commit an entry that no append has verified there (§5.3; the follower's tail may be
 *  another's). */
function tellableCommitIndex(state: CoreState, peer: Progress): LogIndex {
  return peer.state === "lost data" ? 0 : Math.min(state.commitIndex, peer.matchIndex);
}

/** One heartbeat to one peer. */
export function sendHeartbeat(state: CoreState, peer: Progress, round: number): void {
  const commitIndex = tellableCommitIndex(state, peer);
  peer.commitTold = Math.max(peer.commitTold, commitIndex);
  send(state, peer.id, { type: "heartbeat", term: state.hard.term, round, commitIndex });
}

// ---------------------------------------------------------------------------------------------
// Linearizable reads without writing to the log (§8; thesis §6.4).

/** Takes a read; how many wait at once is the node's to bound. */
export function acceptRead(state: CoreState, leadership: Leadership, readId: number): void {
  leadership.readsWaiting.push({ readId, sinceMs: state.nowMs });
  advanceReads(state, leadership);
}

/** Answers the open round if a majority confirmed it, and opens the next one for the reads that
 *  wait. A round serves only reads that came before it was sent: an answer to an earlier question
 *  says nothing about whether this node still led when the read arrived. */
export function advanceReads(state: CoreState, leadership: Leadership): void {
  for (;;) {
    const open = leadership.readsOpen;
    if (open !== null) {
      if (!isRoundConfirmed(state, leadership, open.round)) return;
      for (const read of open.reads) state.outbox.read(read.readId, open.index);
      leadership.readsOpen = null;
    }
    if (leadership.readsWaiting.length === 0 || !hasOwnTermCommit(state, leadership)) return;
    const reads = leadership.readsWaiting;
    leadership.readsWaiting = [];
    // A majority of one needs no question: every round is confirmed already.
    const alone = isRoundConfirmed(state, leadership, Infinity);
    const round = alone ? 0 : broadcastHeartbeats(state, leadership);
    leadership.readsOpen = { round, index: state.commitIndex, reads };
  }
}

/** Whether reads wait though nothing is left to wait for: that would be a bug. */
export function isReadForgotten(state: CoreState, leadership: Leadership): boolean {
  const { readsWaiting, readsOpen } = leadership;
  return readsWaiting.length > 0 && readsOpen === null && hasOwnTermCommit(state, leadership);
}

/** Leadership is lost: every read fails, whatever was confirmed for it so far. */
export function failReads(state: CoreState, leadership: Leadership): void {
  for (const read of leadership.readsOpen?.reads ?? []) state.outbox.read(read.readId, null);
  for (const read of leadership.readsWaiting) state.outbox.read(read.readId, null);
  leadership.readsOpen = null;
  leadership.readsWaiting = [];
}

/** Gives up reads that found no commit of this term within an election timeout. */
export function expireReads(state: CoreState, leadership: Leadership): void {
  if (state.nowMs < readsDeadlineMs(state, leadership)) return;
  const waiting = leadership.readsWaiting;
  leadership.readsWaiting = [];
  for (const read of waiting) {
    if (read.sinceMs + state.timings.electionMaxMs <= state.nowMs)
      state.outbox.read(read.readId, null);
    else leadership.readsWaiting.push(read);
  }
}

/** Infinity unless reads wait for the first commit of this term. */
export function readsDeadlineMs(state: CoreState, leadership: Leadership): number {
  const oldest = leadership.readsWaiting[0];
  if (oldest === undefined || leadership.readsOpen !== null) return Infinity;
  return oldest.sinceMs + state.timings.electionMaxMs;
}

function isRoundConfirmed(state: CoreState, leadership: Leadership, round: number): boolean {
  const voters = votersOf(state.configurations.inForce);
  let confirmations = 0;
  for (const voter of voters) {
    if (voter.id === state.self.id) {
      confirmations += voter.incarnation === state.self.incarnation ? 1 : 0;
      continue;
    }
    const peer = leadership.peers.get(voter.id);
    if (peer === undefined || peer.incarnation !== voter.incarnation) continue;
    if (peer.state !== "lost data" && peer.ackedRound >= round) confirmations += 1;
  }
  return confirmations >= majorityOf(voters.length);
}

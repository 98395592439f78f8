/** Reads. */

import { broadcastHeartbeats } from "./heartbeat.ts";
import { majorityOf, votersOf } from "./membership.ts";
import { type CoreState, hasCommittedInTerm, type LeaderState } from "./state.ts";

/** Takes a read; how many wait at once is the node's to bound. */
export function enqueueRead(state: CoreState, leadership: LeaderState, readId: number): void {
  leadership.queuedReads.push({ readId, receivedMs: state.nowMs });
  advanceReads(state, leadership);
}

/** Answers the open round if a majority confirmed it, and opens the next one for the reads that
 *  wait. A round serves only reads that came before it was sent: an answer to an earlier question
 *  says nothing about whether this node still led when the read arrived. */
export function advanceReads(state: CoreState, leadership: LeaderState): void {
  for (;;) {
    const readRound = leadership.readRound;
    if (readRound !== null) {
      if (!isRoundConfirmed(state, leadership, readRound.round)) return;
      for (const read of readRound.reads) state.outbox.addReadResult(read.readId, readRound.index);
      leadership.readRound = null;
    }
    if (leadership.queuedReads.length === 0 || !hasCommittedInTerm(state, leadership)) return;
    const reads = leadership.queuedReads;
    leadership.queuedReads = [];
    // A majority of one needs no question: every round is confirmed already.
    const isOnlyVoter = isRoundConfirmed(state, leadership, Infinity);
    const round = isOnlyVoter ? 0 : broadcastHeartbeats(state, leadership);
    leadership.readRound = { round, index: state.commitIndex, reads };
  }
}

/** Whether reads wait though nothing is left to wait for: that would be a bug. */
export function hasStrandedReads(state: CoreState, leadership: LeaderState): boolean {
  const { queuedReads: readsWaiting, readRound: readsOpen } = leadership;
  return readsWaiting.length > 0 && readsOpen === null && hasCommittedInTerm(state, leadership);
}

/** Leadership is lost: every read fails, whatever was confirmed for it so far. */
export function failReads(state: CoreState, leadership: LeaderState): void {
  for (const read of leadership.readRound?.reads ?? [])
    state.outbox.addReadResult(read.readId, null);
  for (const read of leadership.queuedReads) state.outbox.addReadResult(read.readId, null);
  leadership.readRound = null;
  leadership.queuedReads = [];
}

/** Gives up reads that found no commit of this term within an election timeout. */
export function expireReads(state: CoreState, leadership: LeaderState): void {
  if (state.nowMs < readsDeadlineMs(state, leadership)) return;
  const queued = leadership.queuedReads;
  leadership.queuedReads = [];
  for (const read of queued) {
    if (read.receivedMs + state.timings.electionMaxMs <= state.nowMs)
      state.outbox.addReadResult(read.readId, null);
    else leadership.queuedReads.push(read);
  }
}

/** Infinity unless reads wait for the first commit of this term. */
export function readsDeadlineMs(state: CoreState, leadership: LeaderState): number {
  const oldest = leadership.queuedReads[0];
  if (oldest === undefined || leadership.readRound !== null) return Infinity;
  return oldest.receivedMs + state.timings.electionMaxMs;
}

function isRoundConfirmed(state: CoreState, leadership: LeaderState, round: number): boolean {
  const voters = votersOf(state.configurations.latest);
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

/**
 * Implements linearizable reads that do not write to the log (§8; thesis §6.4; ReadIndex in etcd).
 *
 * 1. The leader waits until it has committed an entry in its term, so that its commit index is
 *    current.
 * 2. It saves its commit index as the read index, and sends a round of heartbeats.
 * 3. Replies from a quorum prove that no newer leader existed when the read arrived. The caller may
 *    then serve the read from the log up to the read index.
 *
 * All reads that are queued at step 2 share one round of heartbeats.
 */

import { sendReadHeartbeats } from "./heartbeat.ts";
import { majorityOf, votersOf } from "./membership.ts";
import { type CoreState, hasCommittedInTerm, type LeaderState } from "./state.ts";

/**
 * Queues a linearizable read. The caller is responsible for limiting the number of pending reads.
 */
export function enqueueRead(state: CoreState, leadership: LeaderState, readId: number): void {
  leadership.queuedReads.push({ readId, receivedMs: state.nowMs });
  advanceReads(state, leadership);
}

/**
 * Completes the reads whose heartbeat round a quorum has confirmed, and starts a new round for the
 * queued reads.
 *
 * A read never joins a round that has already started, because replies to an earlier heartbeat do
 * not prove that this node was still the leader when the read arrived.
 */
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
    // The only voter is a quorum by itself, so it needs no heartbeats to confirm its leadership.
    const isOnlyVoter = isRoundConfirmed(state, leadership, Infinity);
    const round = isOnlyVoter ? 0 : sendReadHeartbeats(state, leadership);
    leadership.readRound = { round, index: state.commitIndex, reads };
  }
}

/** Checks whether reads are queued although a heartbeat round could start, which would be a bug. */
export function hasStrandedReads(state: CoreState, leadership: LeaderState): boolean {
  const { queuedReads, readRound } = leadership;
  return queuedReads.length > 0 && readRound === null && hasCommittedInTerm(state, leadership);
}

/** Fails all pending reads. A leader calls this function when it steps down. */
export function failReads(state: CoreState, leadership: LeaderState): void {
  for (const read of leadership.readRound?.reads ?? [])
    state.outbox.addReadResult(read.readId, null);
  for (const read of leadership.queuedReads) state.outbox.addReadResult(read.readId, null);
  leadership.readRound = null;
  leadership.queuedReads = [];
}

/** Fails the reads that have waited a full election timeout for the leader's first commit. */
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

/**
 * Returns the time at which the oldest queued read expires. Returns Infinity unless reads are
 * waiting for the leader to commit an entry in its term.
 */
export function readsDeadlineMs(state: CoreState, leadership: LeaderState): number {
  const oldest = leadership.queuedReads[0];
  if (oldest === undefined || leadership.readRound !== null) return Infinity;
  return oldest.receivedMs + state.timings.electionMaxMs;
}

/** Checks whether a quorum, including the leader, has replied to `round` or to a later round. */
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

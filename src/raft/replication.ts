/** AppendEntries as the leader sees it (§5.3): what to send to whom, and what the answers say. */

import { assert } from "../base/assert.ts";
import type { LogIndex, MonotonicMs, NodeId, NodeIdentity, Term } from "../base/types.ts";
import { advanceCommitIndex } from "./commit.ts";
import { recordCommitIndexSent, sendHeartbeat } from "./heartbeat.ts";
import { markLostData, provesDataLoss, maybeSendLostData } from "./lost-data.ts";
import type { AppendEntriesReply, HeartbeatReply } from "./messages.ts";
import {
  pollDelayMs,
  becomeProbe,
  becomeReplicate,
  stopReplication,
  maybeFinishRttSample,
  probeIndex,
  type Progress,
  retryTimeoutMs,
  SNAPSHOT_RETRY_MS,
  maybeStartRttSample,
} from "./progress.ts";
import { advanceReads } from "./read-index.ts";
import { formatHigherTerm } from "./reasons.ts";
import { becomeFollower } from "./roles.ts";
import { type CoreState, type LeaderState, nextRound } from "./state.ts";
import { maybeSendTimeoutNow } from "./transfer.ts";

/** Retries that meet silence before sending in advance ends and probing begins. */
const MAX_RETRIES_BEFORE_PROBE = 4;

/** Entries are being committed when one was within this time. */
const RECENT_COMMIT_WINDOW_MS = 50;

/** What is not larger is sent again rather than asked for. */
const MAX_BLIND_RETRANSMIT_BYTES = 1_024;

/** Orders what can be sent now: at most one order per peer is open until the node reports it as
 *  sent. */
export function scheduleSends(state: CoreState, leadership: LeaderState): void {
  for (const peer of leadership.peers.values()) {
    if (!canSend(state, peer) || maybeThrottle(state, leadership, peer)) continue;
    const { baseIndex } = state.log;
    // What is to be sent again may be gone here.
    if ((peer.inflight.nextLost()?.firstIndex ?? Infinity) <= baseIndex)
      becomeProbe(peer, probeIndex(peer));
    if (peer.nextIndex <= baseIndex) {
      scheduleSnapshot(state, peer);
      continue;
    }
    const round = nextRound(state);
    // What was lost goes first; it was counted when it was sent first.
    const lostRange = peer.state === "replicate" ? peer.inflight.nextLost() : null;
    const fromIndex = lostRange?.firstIndex ?? peer.nextIndex;
    peer.pendingSend = { round, fromIndex };
    if (peer.retryAtMs === Infinity) peer.retryAtMs = state.nowMs + retryTimeoutMs(peer);
    const freeWindowBytes = maxInflightBytes(state, peer) - peer.inflight.bytes;
    // What another state sent has no size here: 0.
    const maxBytes = lostRange?.bytes || Math.min(state.limits.maxAppendBytes, freeWindowBytes);
    state.outbox.addSend({
      to: peer.id,
      term: state.hardState.term,
      round,
      fromIndex,
      maxBytes,
      commitIndex: state.commitIndex,
    });
  }
}

/** What the node made of an order. An order that was overtaken by a step back is not counted. */
export function handleSent(
  state: CoreState,
  leadership: LeaderState,
  to: NodeId,
  prevLogIndex: LogIndex,
  lastIndex: LogIndex,
  bytes: number,
): void {
  const peer = leadership.peers.get(to);
  const pendingSend = peer?.pendingSend;
  if (peer === undefined || pendingSend === null || pendingSend === undefined) return;
  if (prevLogIndex >= pendingSend.fromIndex) return;
  assert(
    lastIndex <= state.log.lastIndex,
    () => `entry ${lastIndex} was sent, but the log ends at index ${state.log.lastIndex}`,
  );
  // Nothing could be read there just now: the order stays open and is given again after a while.
  if (peer.state === "replicate" && lastIndex < pendingSend.fromIndex) return;
  peer.pendingSend = null;
  recordCommitIndexSent(state, leadership, peer, lastIndex);
  maybeStartRttSample(peer, lastIndex, state.nowMs);
  if (peer.state === "probe") {
    peer.probePrevLogIndex = prevLogIndex;
    peer.retryAtMs = state.nowMs + retryTimeoutMs(peer);
  } else if (pendingSend.fromIndex < peer.nextIndex) {
    peer.inflight.markRetransmitted(prevLogIndex + 1, lastIndex, bytes, pendingSend.round);
    if (peer.rttSample !== null) peer.rttSample.wasRetransmitted = true;
  } else if (lastIndex >= peer.nextIndex) {
    if (peer.inflight.isEmpty) peer.retryAtMs = state.nowMs + pollDelayMs(peer);
    peer.nextIndex = lastIndex + 1;
    peer.inflight.push(prevLogIndex + 1, lastIndex, bytes, pendingSend.round);
    const bytesPerMs = state.catchUpRates.get(peer.id) ?? 0;
    peer.catchUpLimiter.consume(bytes, bytesPerMs, leadership.proposedBytes, state.nowMs);
  }
}

/** Success moves matchIndex, a conflict moves nextIndex back, a newer term ends the leadership. */
export function handleAppendEntriesReply(
  state: CoreState,
  from: NodeIdentity,
  reply: AppendEntriesReply,
): void {
  const peer = acceptReply(state, from, reply);
  const leadership = state.leadership;
  if (peer === null || leadership === null) return;
  if (reply.result === "diverged") {
    if (peer.state !== "diverged") {
      stopReplication(peer, "diverged");
      state.outbox.addEvent({ type: "diverged", peer: peer.id, index: reply.matchIndex });
    }
  } else if (reply.result === "lost data") {
    markLostData(state, peer, reply.matchIndex, reply.durableIndex);
    maybeSendLostData(state, peer, from, reply);
  } else if (reply.result === "matched") {
    handleMatched(state, leadership, peer, reply);
  } else {
    handleConflict(state, peer, reply);
  }
  advanceReads(state, leadership);
}

export function handleHeartbeatReply(
  state: CoreState,
  from: NodeIdentity,
  reply: HeartbeatReply,
): void {
  const peer = acceptReply(state, from, reply);
  if (peer !== null && state.leadership !== null) advanceReads(state, state.leadership);
}

/** Sends again what was not acknowledged in time. */
export function retryAppends(state: CoreState, leadership: LeaderState): void {
  for (const peer of leadership.peers.values()) {
    if (state.nowMs < peer.retryAtMs) continue;
    peer.retries += 1;
    const hasUnacknowledged = peer.state === "replicate" && peer.nextIndex > peer.matchIndex + 1;
    if (hasUnacknowledged && peer.retries <= MAX_RETRIES_BEFORE_PROBE && !peer.inflight.isEmpty) {
      retryWhileReplicating(state, peer);
    } else if (hasUnacknowledged || peer.state === "probe") {
      peer.backtrackRound = state.round;
      const { rttSample: rttSample } = peer;
      becomeProbe(peer, probeIndex(peer));
      peer.rttSample = rttSample;
    } else {
      peer.pendingSend = null;
      peer.retryAtMs = Infinity;
    }
  }
}

/** The acknowledgement may be all that was lost, and what was sent may be large: the answer to a
 *  heartbeat repeats the one and tells what is missing of the other. A peer that has answered and
 *  told of nothing has nothing. */
function retryWhileReplicating(state: CoreState, peer: Progress): void {
  peer.pendingSend = null;
  peer.retryAtMs = state.nowMs + pollDelayMs(peer);
  if (peer.rttSample !== null) peer.rttSample.wasRetransmitted = true;
  const unconfirmedBytes = peer.inflight.firstUnconfirmedBytes;
  // At the first retry askedRound is of an earlier trouble.
  const hasResponded = peer.retries > 1 && peer.ackedRound >= peer.pollRound;
  if (
    unconfirmedBytes !== null &&
    (unconfirmedBytes <= MAX_BLIND_RETRANSMIT_BYTES || hasResponded)
  ) {
    peer.pollRound = Infinity;
    return peer.inflight.markFirstUnconfirmedLost();
  }
  peer.pollRound = nextRound(state);
  sendHeartbeat(state, peer, peer.pollRound);
}

/** A new process of that member: what was under way to the old one is lost. matchIndex stays, for
 *  what was acknowledged was durable; a lower durable index from now on means that it was lost. */
export function handlePeerRestarted(leadership: LeaderState, from: NodeIdentity): void {
  const peer = leadership.peers.get(from.id);
  if (peer === undefined || peer.incarnation !== from.incarnation) return;
  if (peer.state === "lost data") return;
  peer.retries = 0;
  becomeProbe(peer, probeIndex(peer));
}

function canSend(state: CoreState, peer: Progress): boolean {
  if (peer.pendingSend !== null) return false;
  switch (peer.state) {
    case "probe":
      // A peer that does not answer gets heartbeats only; its first answer brings the probe back.
      return (
        peer.probePrevLogIndex === null &&
        state.nowMs - peer.lastContactMs < state.timings.electionMaxMs
      );
    case "replicate":
      if (peer.inflight.nextLost() !== null) return true;
      if (peer.nextIndex > state.log.lastIndex) return false;
      return peer.inflight.bytes < maxInflightBytes(state, peer);
    case "snapshot":
      return (
        peer.retryAtMs === Infinity &&
        state.nowMs - peer.lastContactMs < state.timings.electionMaxMs
      );
    case "diverged":
    case "lost data":
      return false;
  }
}

/** Whether old records wait for their pace. What is not committed never does: it may be this peer
 *  that the others wait for. */
function maybeThrottle(state: CoreState, leadership: LeaderState, peer: Progress): boolean {
  peer.throttledUntilMs = Infinity;
  const { nowMs } = state;
  const isCatchUp = peer.nextIndex <= state.commitIndex && peer.inflight.nextLost() === null;
  const bytesPerMs = state.catchUpRates.get(peer.id);
  if (peer.state !== "replicate" || !isCatchUp || bytesPerMs === undefined) return false;
  if (nowMs - leadership.lastCommitMs >= RECENT_COMMIT_WINDOW_MS) return false;
  const readyAtMs = peer.catchUpLimiter.readyAtMs(bytesPerMs, leadership.proposedBytes, nowMs);
  if (readyAtMs > nowMs) peer.throttledUntilMs = readyAtMs;
  return readyAtMs > nowMs;
}

/** When old records that wait for their pace may go on. */
export function throttleDeadlineMs(leadership: LeaderState): MonotonicMs {
  let deadlineMs = Infinity;
  for (const peer of leadership.peers.values())
    deadlineMs = Math.min(deadlineMs, peer.throttledUntilMs);
  return deadlineMs;
}

/** Drops the deadlines that have passed, or the node would be woken for them for ever. The old
 *  records are ordered with the next `takeReady`. */
export function expireThrottles(state: CoreState, leadership: LeaderState): void {
  for (const peer of leadership.peers.values())
    if (state.nowMs >= peer.throttledUntilMs) peer.throttledUntilMs = Infinity;
}

function maxInflightBytes(state: CoreState, peer: Progress): number {
  return Math.min(state.limits.maxInflightBytes, state.receiveWindows.get(peer.id) ?? Infinity);
}

function scheduleSnapshot(state: CoreState, peer: Progress): void {
  becomeProbe(peer, peer.nextIndex);
  peer.state = "snapshot";
  peer.retryAtMs = state.nowMs + SNAPSHOT_RETRY_MS;
  state.outbox.addSnapshot(peer.id, state.hardState.term, nextRound(state));
}

/** The peer that a reply counts for, or null: a stranger's, an older term's, or the end of this
 *  leadership. */
function acceptReply(
  state: CoreState,
  from: NodeIdentity,
  reply: {
    readonly term: Term;
    readonly round: number;
    readonly durableIndex: LogIndex;
  },
): Progress | null {
  const peer = state.leadership?.peers.get(from.id);
  if (peer === undefined || peer.incarnation !== from.incarnation) return null;
  if (reply.term > state.hardState.term) {
    becomeFollower(state, reply.term, null, formatHigherTerm(from.id, reply.term));
    return null;
  }
  if (reply.term < state.hardState.term) return null;
  if (peer.state === "lost data") {
    maybeSendLostData(state, peer, from, reply);
    return null;
  }
  if (reply.round > peer.ackedRound) {
    peer.ackedRound = reply.round;
    peer.lastContactMs = state.nowMs;
  }
  if (!provesDataLoss(peer, peer.matchIndex, reply)) return peer;
  markLostData(state, peer, peer.matchIndex, reply.durableIndex);
  maybeSendLostData(state, peer, from, reply);
  return null;
}

function handleMatched(
  state: CoreState,
  leadership: LeaderState,
  peer: Progress,
  reply: AppendEntriesReply,
): void {
  assert(
    reply.matchIndex <= state.log.lastIndex,
    () =>
      `node ${peer.id} acknowledged index ${reply.matchIndex}, but the log ends at index ${state.log.lastIndex}`,
  );
  if (peer.state === "diverged") return;
  if (reply.matchIndex > peer.matchIndex) {
    peer.matchIndex = reply.matchIndex;
    peer.matchRound = state.round;
    peer.retries = 0;
    peer.retryAtMs = Infinity;
    maybeFinishRttSample(peer, state.nowMs);
    peer.inflight.dropThrough(peer.matchIndex);
  }
  if (peer.rttSample !== null && reply.hintIndex >= peer.rttSample.lastIndex)
    peer.rttSample.isAwaitingSync = true;
  const isSnapshotInstalled = peer.state === "snapshot" && peer.matchIndex >= state.log.baseIndex;
  if (peer.state === "probe" || isSnapshotInstalled) {
    // What the peer holds and has not synced yet need not be sent again at once.
    const verifiedIndex = Math.min(reply.hintIndex, state.log.lastIndex);
    becomeReplicate(peer, verifiedIndex + 1);
    peer.catchUpLimiter.reset(leadership.proposedBytes, state.nowMs);
    if (verifiedIndex > peer.matchIndex) {
      peer.inflight.pushVerified(peer.matchIndex + 1, verifiedIndex, reply.round);
    }
  }
  peer.nextIndex = Math.max(peer.nextIndex, peer.matchIndex + 1);
  if (peer.state === "replicate") {
    peer.inflight.handleReply(reply.round, reply.hintIndex, false);
    if (peer.inflight.firstUnconfirmedBytes !== null) peer.retries = 0;
    const isAllAcknowledged = peer.nextIndex === peer.matchIndex + 1 && peer.pendingSend === null;
    if (isAllAcknowledged) {
      peer.retries = 0;
      peer.retryAtMs = Infinity;
    } else if (peer.retryAtMs === Infinity) {
      peer.retryAtMs = state.nowMs + pollDelayMs(peer);
    }
  }
  maybeSendTimeoutNow(state, leadership);
  advanceCommitIndex(state, leadership);
}

/** Fast backtracking (§5.3, end): skips the terms that the two logs cannot share. A conflict counts
 *  only for the probe it answers, and for appends once per round trip, so doubled and late ones do
 *  no harm. Where the peer's log merely ends too early, only what is missing is sent again. */
function handleConflict(state: CoreState, peer: Progress, reply: AppendEntriesReply): void {
  if (peer.state !== "probe" && peer.state !== "replicate") return;
  if (reply.prevLogIndex <= peer.matchIndex) return;
  const { log } = state;
  const possibleMatchIndex = Math.min(
    reply.prevLogIndex - 1,
    log.lastIndexOfTermAtMost(reply.hintIndex, reply.hintTerm),
  );
  // A hint below the base asks for entries that are gone here.
  const nextIndex = (reply.hintIndex < log.baseIndex ? reply.hintIndex : possibleMatchIndex) + 1;
  if (peer.state === "probe") {
    if (peer.probePrevLogIndex !== reply.prevLogIndex) return;
    becomeProbe(peer, nextIndex);
    return;
  }
  if (reply.round <= peer.backtrackRound || nextIndex >= peer.nextIndex) return;
  // Its log ends before this append: one was lost or overtaken, and this one waits there for it.
  if (log.termAt(reply.hintIndex) === reply.hintTerm && reply.hintIndex >= peer.matchIndex) {
    peer.retries = 0;
    return peer.inflight.handleReply(reply.round, reply.hintIndex, true);
  }
  peer.backtrackRound = state.round;
  becomeProbe(peer, nextIndex);
}

/** When the next retry is due. */
export function retryDeadlineMs(leadership: LeaderState): MonotonicMs {
  let deadlineMs = Infinity;
  for (const peer of leadership.peers.values()) deadlineMs = Math.min(deadlineMs, peer.retryAtMs);
  return deadlineMs;
}

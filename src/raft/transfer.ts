/**
 * Implements leadership transfer (thesis §3.10). The leader stops accepting proposals, waits until
 * the transferee has the complete log, and then tells the transferee to start an election.
 */

import type { MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import { canCampaign } from "./eligibility.ts";
import { isVoter } from "./membership.ts";
import type { TimeoutNow } from "./messages.ts";
import { hasShutDown, type Progress, MAX_RETRY_MS, MIN_RETRY_MS } from "./progress.ts";
import { becomeCandidate } from "./roles.ts";
import { type CoreState, type LeaderState, nextRound, send } from "./state.ts";
import type { TransferStartResult } from "./types.ts";

/**
 * Starts a leadership transfer.
 *
 * @param requestedId - The ID of the transferee, or null to choose one. The leader prefers voters
 *   to which no transfer has failed, and among those the voter with the most entries.
 */
export function beginTransfer(
  state: CoreState,
  leadership: LeaderState,
  requestedId: NodeId | null,
): TransferStartResult {
  if (leadership.transfer !== null) {
    const { transferee: to } = leadership.transfer;
    return { ok: false, reason: `a leadership transfer to node ${to} is already in progress`, to };
  }
  const candidates = [...leadership.peers.values()].filter((peer) => canBeTransferee(state, peer));
  const failedMs = ({ id }: Progress): MonotonicMs => leadership.transferFailedMs.get(id) ?? 0;
  const bySuitability = (a: Progress, b: Progress): number =>
    failedMs(a) - failedMs(b) || b.matchIndex - a.matchIndex || a.id - b.id;
  const transferee =
    requestedId === null
      ? candidates.sort(bySuitability)[0]
      : candidates.find((peer) => peer.id === requestedId);
  if (transferee === undefined) {
    return { ok: false, reason: formatRejection(state, requestedId), to: null };
  }
  leadership.transfer = {
    transferee: transferee.id,
    deadlineMs: state.nowMs + state.timings.electionMaxMs,
    hasSentTimeoutNow: false,
    resendAtMs: state.nowMs,
  };
  maybeSendTimeoutNow(state, leadership);
  return {
    ok: true,
    reason: `transferring leadership to node ${transferee.id}`,
    to: transferee.id,
  };
}

/** Explains why the requested node, or any node if `requestedId` is null, cannot take over. */
function formatRejection(state: CoreState, requestedId: NodeId | null): string {
  if (requestedId === null) return "no other voter is reachable and ready to become the leader";
  if (requestedId === state.self.id) return `node ${requestedId} is already the leader`;
  const { members } = state.configurations.latest;
  const member = members.find(({ id }) => id === requestedId);
  if (member === undefined)
    return `node ${requestedId} is not a member (member IDs: ${members.map(({ id }) => id).join(", ")})`;
  if (member.role !== "voter")
    return `node ${requestedId} is not a voter, so it cannot become the leader`;
  return `node ${requestedId} is unreachable or not ready to become the leader`;
}

/**
 * Sends TimeoutNow to the transferee if it has every entry. The message is repeated at intervals
 * until the transfer ends.
 */
export function maybeSendTimeoutNow(state: CoreState, leadership: LeaderState): void {
  const transfer = leadership.transfer;
  if (transfer === null || state.nowMs < transfer.resendAtMs) return;
  const transferee = leadership.peers.get(transfer.transferee);
  if (transferee === undefined || transferee.matchIndex !== state.log.lastIndex) return;
  send(state, transferee.id, {
    type: "timeoutNow",
    term: state.hardState.term,
    round: nextRound(state),
  });
  const resendMs = Math.max(MIN_RETRY_MS, Math.min(MAX_RETRY_MS, state.timings.heartbeatMs));
  transfer.resendAtMs = state.nowMs + resendMs;
  if (transfer.hasSentTimeoutNow) return;
  transfer.hasSentTimeoutNow = true;
  state.outbox.addEvent({ type: "transfer", to: transfer.transferee, outcome: "ordered" });
}

/**
 * Starts an election at the leader's request. The election skips the pre-vote, and the voters take
 * part even though they have a live leader.
 */
export function handleTimeoutNow(state: CoreState, from: NodeIdentity, message: TimeoutNow): void {
  const isFromLeader = state.leader?.id === from.id && message.term === state.hardState.term;
  if (!isFromLeader || state.role !== "follower" || !canCampaign(state)) return;
  becomeCandidate(state, true, `leader ${from.id} is transferring leadership to this node`);
}

/**
 * Aborts a transfer that has taken a full election timeout. The leader then accepts proposals
 * again.
 */
export function expireTransfer(state: CoreState, leadership: LeaderState): void {
  const transfer = leadership.transfer;
  if (transfer === null || state.nowMs < transfer.deadlineMs) return;
  leadership.transfer = null;
  leadership.transferFailedMs.set(transfer.transferee, state.nowMs);
  state.outbox.addEvent({ type: "transfer", to: transfer.transferee, outcome: "timed out" });
}

/**
 * Returns the time of the next TimeoutNow or of the transfer's timeout, whichever is earlier.
 * Returns Infinity if no transfer is in progress.
 */
export function transferDeadlineMs(state: CoreState, leadership: LeaderState): number {
  const transfer = leadership.transfer;
  if (transfer === null) return Infinity;
  const transferee = leadership.peers.get(transfer.transferee);
  const isCaughtUp = transferee?.matchIndex === state.log.lastIndex;
  return isCaughtUp ? Math.min(transfer.deadlineMs, transfer.resendAtMs) : transfer.deadlineMs;
}

/** Checks whether a follower is a voter with a usable log that has replied recently. */
function canBeTransferee(state: CoreState, peer: Progress): boolean {
  if (!isVoter(state.configurations.latest, peer.id, peer.incarnation)) return false;
  if (peer.state !== "replicate" && peer.state !== "probe") return false;
  if (hasShutDown(peer)) return false;
  return state.nowMs - peer.lastContactMs < state.timings.electionMinMs;
}

/** Leadership transfer (thesis §3.10). */

import type { MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import { canCampaign } from "./eligibility.ts";
import { isVoter } from "./membership.ts";
import type { TimeoutNow } from "./messages.ts";
import { type Progress, MAX_RETRY_MS, MIN_RETRY_MS } from "./progress.ts";
import { becomeCandidate } from "./roles.ts";
import { type CoreState, type LeaderState, nextRound, send } from "./state.ts";
import type { TransferResult } from "./types.ts";

/** Stops taking entries and, as soon as the target holds the whole log, tells it to campaign. */
export function beginTransfer(
  state: CoreState,
  leadership: LeaderState,
  requestedId: NodeId | null,
): TransferResult {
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

/** Why nobody, or not the one that was wanted, can take over. */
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

/** Sends TimeoutNow when the target holds every entry, and again while it has not taken over. */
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

/** The leader orders this node to campaign (thesis §3.10): no pre-vote, and the others withhold
 *  nothing. */
export function handleTimeoutNow(state: CoreState, from: NodeIdentity, message: TimeoutNow): void {
  const isFromLeader = state.leader?.id === from.id && message.term === state.hardState.term;
  if (!isFromLeader || state.role !== "follower" || !canCampaign(state)) return;
  becomeCandidate(state, true, `leader ${from.id} is transferring leadership to this node`);
}

/** After one election timeout the leader takes entries again. */
export function expireTransfer(state: CoreState, leadership: LeaderState): void {
  const transfer = leadership.transfer;
  if (transfer === null || state.nowMs < transfer.deadlineMs) return;
  leadership.transfer = null;
  leadership.transferFailedMs.set(transfer.transferee, state.nowMs);
  state.outbox.addEvent({ type: "transfer", to: transfer.transferee, outcome: "timed out" });
}

/** Infinity when no transfer is open. */
export function transferDeadlineMs(state: CoreState, leadership: LeaderState): number {
  const transfer = leadership.transfer;
  if (transfer === null) return Infinity;
  const transferee = leadership.peers.get(transfer.transferee);
  const isCaughtUp = transferee?.matchIndex === state.log.lastIndex;
  return isCaughtUp ? Math.min(transfer.deadlineMs, transfer.resendAtMs) : transfer.deadlineMs;
}

function canBeTransferee(state: CoreState, peer: Progress): boolean {
  if (!isVoter(state.configurations.latest, peer.id, peer.incarnation)) return false;
  if (peer.state !== "replicate" && peer.state !== "probe") return false;
  return state.nowMs - peer.lastContactMs < state.timings.electionMinMs;
}

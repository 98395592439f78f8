/** Leadership transfer (thesis §3.10). */

import type { MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import { canCampaign } from "./eligibility.ts";
import { isVoter } from "./membership.ts";
import type { TimeoutNow } from "./messages.ts";
import { type Progress, RETRY_MAX_MS, RETRY_MIN_MS } from "./progress.ts";
import { becomeCandidate } from "./roles.ts";
import { type CoreState, type Leadership, nextRound, send } from "./state.ts";
import type { TransferResult } from "./types.ts";

/** Stops taking entries and, as soon as the target holds the whole log, tells it to campaign. */
export function beginTransfer(
  state: CoreState,
  leadership: Leadership,
  wanted: NodeId | null,
): TransferResult {
  if (leadership.transfer !== null) {
    const { to } = leadership.transfer;
    return { ok: false, reason: `a leadership transfer to node ${to} is already in progress`, to };
  }
  const candidates = [...leadership.peers.values()].filter((peer) => mayLead(state, peer));
  const failedMs = ({ id }: Progress): MonotonicMs => leadership.heirFailedMs.get(id) ?? 0;
  const byMerit = (a: Progress, b: Progress): number =>
    failedMs(a) - failedMs(b) || b.matchIndex - a.matchIndex || a.id - b.id;
  const target =
    wanted === null ? candidates.sort(byMerit)[0] : candidates.find((peer) => peer.id === wanted);
  if (target === undefined) {
    return { ok: false, reason: whyNot(state, wanted), to: null };
  }
  leadership.transfer = {
    to: target.id,
    deadlineMs: state.nowMs + state.timings.electionMaxMs,
    ordered: false,
    resendAtMs: state.nowMs,
  };
  orderTimeoutNow(state, leadership);
  return { ok: true, reason: `transferring leadership to node ${target.id}`, to: target.id };
}

/** Why nobody, or not the one that was wanted, can take over. */
function whyNot(state: CoreState, wanted: NodeId | null): string {
  if (wanted === null) return "no other voter is reachable and ready to become the leader";
  if (wanted === state.self.id) return `node ${wanted} is already the leader`;
  const { members } = state.configurations.inForce;
  const member = members.find(({ id }) => id === wanted);
  if (member === undefined)
    return `node ${wanted} is not a member (member IDs: ${members.map(({ id }) => id).join(", ")})`;
  if (member.role !== "voter")
    return `node ${wanted} is not a voter, so it cannot become the leader`;
  return `node ${wanted} is unreachable or not ready to become the leader`;
}

/** Sends TimeoutNow when the target holds every entry, and again while it has not taken over. */
export function orderTimeoutNow(state: CoreState, leadership: Leadership): void {
  const transfer = leadership.transfer;
  if (transfer === null || state.nowMs < transfer.resendAtMs) return;
  const target = leadership.peers.get(transfer.to);
  if (target === undefined || target.matchIndex !== state.log.lastIndex) return;
  send(state, target.id, { type: "timeoutNow", term: state.hard.term, round: nextRound(state) });
  const resendMs = Math.max(RETRY_MIN_MS, Math.min(RETRY_MAX_MS, state.timings.heartbeatMs));
  transfer.resendAtMs = state.nowMs + resendMs;
  if (transfer.ordered) return;
  transfer.ordered = true;
  state.outbox.event({ type: "transfer", to: transfer.to, outcome: "ordered" });
}

/** The leader orders this node to campaign (thesis §3.10): no pre-vote, and the others withhold
 *  nothing. */
export function handleTimeoutNow(state: CoreState, from: NodeIdentity, message: TimeoutNow): void {
  const isFromLeader = state.leader?.id === from.id && message.term === state.hard.term;
  if (!isFromLeader || state.role !== "follower" || !canCampaign(state)) return;
  becomeCandidate(state, true, `leader ${from.id} is transferring leadership to this node`);
}

/** After one election timeout the leader takes entries again. */
export function expireTransfer(state: CoreState, leadership: Leadership): void {
  const transfer = leadership.transfer;
  if (transfer === null || state.nowMs < transfer.deadlineMs) return;
  leadership.transfer = null;
  leadership.heirFailedMs.set(transfer.to, state.nowMs);
  state.outbox.event({ type: "transfer", to: transfer.to, outcome: "timed out" });
}

/** Infinity when no transfer is open. */
export function transferDeadlineMs(state: CoreState, leadership: Leadership): number {
  const transfer = leadership.transfer;
  if (transfer === null) return Infinity;
  const target = leadership.peers.get(transfer.to);
  const isCaughtUp = target?.matchIndex === state.log.lastIndex;
  return isCaughtUp ? Math.min(transfer.deadlineMs, transfer.resendAtMs) : transfer.deadlineMs;
}

function mayLead(state: CoreState, peer: Progress): boolean {
  if (!isVoter(state.configurations.inForce, peer.id, peer.incarnation)) return false;
  if (peer.state !== "replicate" && peer.state !== "probe") return false;
  return state.nowMs - peer.lastContactMs < state.timings.electionMinMs;
}

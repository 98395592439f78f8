/** Writes the sentences about elections: timeouts, campaigns, votes and stepping down. */

import { formatNumber } from "../../../base/text.ts";
import type { NodeId } from "../../../base/types.ts";
import type { CoreEvent, LogComparison } from "../../../raft/ready.ts";
import type { NodeState, NodeTraceEvent } from "../../../formats/trace/events.ts";
import { MAX_GROUP_DURATION_MS, type NodeGroup } from "../groups.ts";
import { quorumOf } from "../node-state.ts";
import type { LinkedNodeEvent } from "../order/lanes.ts";
import { silenceBefore } from "../timers.ts";
import { changeOf } from "../topics.ts";
import {
  type SentenceContext,
  formatNodeSet,
  isReceipt,
  recipientsOf,
  type Sentence,
  sendersOf,
} from "./phrases.ts";

/** Explains why a node's election timer ran out. `cluster` is the one before the timeout. */
export function describeSilence(
  { event, previous }: LinkedNodeEvent,
  { cluster }: SentenceContext,
): string {
  const { node } = event;
  const before = previous?.event.state;
  if (before?.role === "candidate") {
    const rivals = cluster.nodes.filter(({ state }) => state?.term === before.term);
    // A rival may have won without knowing it yet.
    const hasWinner = rivals.some(
      ({ id }) => rivals.filter(({ state }) => state?.votedFor === id).length >= quorumOf(before),
    );
    const isSplit =
      !hasWinner &&
      rivals.some(({ id, state }) => id !== node && state?.votedFor === id) &&
      rivals.every(({ state }) => state?.leader === null);
    const count = `${before.votes.length} of the ${quorumOf(before)} votes that it needs`;
    return isSplit
      ? `The vote in term ${before.term} is split: node ${node} has only ${count} when its timer runs out (§5.2).`
      : `Candidate ${node} has only ${count} when its election timer runs out (§5.2).`;
  }
  const silenceMs = silenceBefore(event);
  if (silenceMs === null || before?.leader === null)
    return `Node ${node} hears from no leader, and its election timer runs out (§5.2).`;
  return `No heartbeat reaches node ${node} for ${formatNumber(silenceMs)} ms, and its election timer runs out (§5.2).`;
}

/** Describes the start of a pre-vote. */
export function describePreVote(group: NodeGroup, context: SentenceContext): string {
  const { node, state } = group.main.event;
  const peers = recipientsOf(group, "preVote");
  const unreachable = findDownVoters(state, context).filter((id) => !peers.includes(id));
  const but =
    unreachable.length > 0 ? `, but has no connection to ${formatNodeSet(unreachable)}` : "";
  if (unreachable.length > 0 && unreachable.length === state.voters.length - 1)
    return `Node ${node} starts a pre-vote for term ${state.term + 1}${but} (thesis §9.6).`;
  const asked = peers.length > 0 ? formatNodeSet(peers) : "the voters";
  return `Node ${node} starts a pre-vote: it asks ${asked} whether it could win term ${state.term + 1}${but} (thesis §9.6).`;
}

/** Describes the start of a pre-vote for a reader who does not know that word. */
export function describeFoldedRequest(node: NodeId): string {
  return `Node ${node} asks whether the other nodes would vote for it. It starts an election only if a majority says yes.`;
}

/** Rewords a refusal from `describeDecision` for a reader who does not know what a pre-vote is. */
export function rewordRefusal(sentence: string, candidate: NodeId): string {
  return sentence.replace(/(reject|decline)s? [^:]*:/, `would not vote for node ${candidate}:`);
}

/** Explains that too many voters are down for an election. Returns null if enough are running. */
export function describeMissingMajority(state: NodeState, context: SentenceContext): string | null {
  const down = findDownVoters(state, context);
  if (down.length === 0 || state.voters.length - down.length >= quorumOf(state)) return null;
  return `Without ${formatNodeSet(down)}, no majority of the ${state.voters.length} voters can answer, so no leader can be elected and nothing can be committed (§5.2).`;
}

/** Returns the voters of a node that are crashed, paused or unreachable. */
export function findDownVoters(
  { voters }: NodeState,
  { cluster }: SentenceContext,
): readonly NodeId[] {
  return voters.filter((id) => (cluster.viewOf(id)?.down ?? null) !== null);
}

/** Describes requests for votes or pre-votes that do not directly follow a change of role. */
export function describeVoteRequest(
  group: NodeGroup,
  type: "vote" | "preVote",
  context: SentenceContext,
): string {
  const { event, isResend } = group.main;
  const { node, state } = event;
  const peers = formatNodeSet(recipientsOf(group, type));
  if (type === "vote") {
    return isResend
      ? `Candidate ${node} still lacks a majority, so it asks ${peers} again (§5.2).`
      : `Candidate ${node} has synced its own vote to disk, and asks ${peers} to vote for it (§5.2).`;
  }
  if (hasAskedBefore(group.main, recipientsOf(group, type)[0]!))
    return `Node ${node} is not a candidate yet, so it asks ${peers} for a pre-vote again (thesis §9.6).`;
  const cause = causeOfSend(group.main);
  if (cause === undefined || changeOf(cause, "role") === undefined)
    return `Node ${node} asks ${peers} whether it could win term ${state.term + 1} (thesis §9.6).`;
  if (cause.type !== "receive") return describePreVote(group, context);
  return `Node ${node} has no leader either, and is better placed than node ${cause.from}, so it starts its own pre-vote for term ${state.term + 1} (thesis §9.6).`;
}

/** Checks whether a node has asked `voter` for a pre-vote since it became a pre-candidate. */
function hasAskedBefore(send: LinkedNodeEvent, voter: NodeId): boolean {
  for (let at = send.previous; at?.event.state.role === "pre-candidate"; at = at.previous) {
    const { event } = at;
    if (event.type === "send" && event.to === voter && event.message.type === "preVote")
      return true;
  }
  return false;
}

/** Returns the event that has just caused a send. It is neither a send nor a sync. */
function causeOfSend(send: LinkedNodeEvent): NodeTraceEvent | undefined {
  let linked = send.previous;
  while (linked?.event.type === "send" || linked?.event.type === "sync") linked = linked.previous;
  return linked && send.timeMs - linked.timeMs <= MAX_GROUP_DURATION_MS ? linked.event : undefined;
}

/** Describes the start of an election. */
export function describeCandidacy(group: NodeGroup): string {
  const { event } = group.main;
  const { node, state } = event;
  const peers = recipientsOf(group, "vote");
  const action =
    peers.length > 0
      ? `starts term ${state.term}, votes for itself and requests votes`
      : `starts term ${state.term} and votes for itself`;
  if (isReceipt(event, "timeoutNow"))
    return `At the leader's request, node ${node} ${action} (thesis §3.10).`;
  if (state.voters.length === 1 && state.voters[0] === node)
    return `Node ${node} is the only voter, so it ${action} (§5.2).`;
  return `A majority would vote for node ${node}, so it ${action} (§5.2).`;
}

/** Describes a won election, and says so if the winner's log is not the longest. */
export function describeVictory({ main }: NodeGroup, { cluster }: SentenceContext): string {
  const { node, state } = main.event;
  const votes = changeOf(main.event, "role")?.votes ?? [];
  if (state.voters.length === 1 && votes[0] === node)
    return `Node ${node} becomes the leader of term ${state.term}, because its own vote is a majority (§5.2).`;
  const log = cluster.viewOf(node)?.state ?? state;
  const lastTerm = log.termRuns.at(-1)?.term ?? 0;
  const longer = votes.find((id) => {
    const other = cluster.viewOf(id)?.state;
    // A node that has trimmed all its entries lists no term.
    const otherTerm = other?.termRuns.at(-1)?.term ?? lastTerm;
    return other && other.lastIndex > log.lastIndex && otherTerm < lastTerm;
  });
  if (longer !== undefined)
    return `Node ${node} wins term ${state.term} with a shorter log than node ${longer}, because its last entry has a higher term (§5.4.1).`;
  return `Node ${node} becomes the leader of term ${state.term} with the votes of ${formatNodeSet(votes)}, a majority (§5.2).`;
}

/** Describes votes or pre-votes that do not decide anything yet. */
export function describeTally(group: NodeGroup): string {
  const { node, state } = group.main.event;
  const senders = sendersOf(group);
  const isPreVote = state.role === "pre-candidate";
  const [noun, section] = isPreVote ? ["pre-vote", "thesis §9.6"] : ["vote", "§5.2"];
  const count = state.votes.filter((id) => state.voters.includes(id)).length;
  const needed = quorumOf(state);
  if (count >= needed && isPreVote)
    return `Node ${node} has enough pre-votes, but waits briefly for a node with a lower ID, to avoid a split vote.`;
  return `With the ${noun}${senders.length > 1 ? "s" : ""} of ${formatNodeSet(senders)}, node ${node} has ${count} of the ${needed} ${noun}s that it needs (${section}).`;
}

type VoteEvent = Extract<CoreEvent, { type: "vote" }>;

/** Describes a voter's decision and the rule behind it. */
export function describeDecision({ main }: NodeGroup, { cluster }: SentenceContext): Sentence {
  const { event, previous } = main;
  const { node } = event;
  const vote = changeOf(event, "vote")!;
  if (changeOf(event, "yield"))
    return `Node ${node} would vote for node ${vote.candidate}, and pauses its own pre-vote to avoid a split vote: the lower ID goes first.`;
  if (previous?.event.state.role === "leader" && event.state.role !== "leader") {
    const result = vote.result === "granted" ? "votes for it" : "rejects the vote";
    return `Leader ${node} sees that node ${vote.candidate} has started term ${vote.term}, so it steps down, and ${result} (§5.1).`;
  }
  if (vote.result === "granted" && !vote.isPreVote && main.forgottenVote !== null)
    return `Node ${node} votes for node ${vote.candidate}, because it has forgotten that it already voted in term ${vote.term}.`;
  if (vote.result === "granted") return describeGrant(vote);
  const request = vote.isPreVote ? "pre-vote" : "vote";
  if (vote.result === "rejected") {
    const [one, many = null] = formatRejectionReason(vote, node);
    if (many === null) return `Node ${node} rejects the ${request}: ${one}.`;
    return { one: `rejects the ${request}: ${one}.`, many: `reject the ${request}: ${many}.` };
  }
  // A node that has been suspended receives the requests of elections that are long over.
  const sender = cluster.viewOf(vote.candidate)?.state;
  const isDelayed = sender && sender.term >= vote.term && sender.leader !== null;
  const declined = isDelayed
    ? `a delayed ${request} request from node ${vote.candidate}`
    : `the ${request} for node ${vote.candidate}`;
  if (vote.reason === "abstaining")
    return `Node ${node} declines ${declined}: it has been out of contact, and waits up to a second before it votes again (not in the paper).`;
  if (vote.leader === node)
    return `Node ${node} declines ${declined}: it believes that it is still the leader (thesis §4.2.3).`;
  const reason = `heard from leader ${vote.leader} too recently to give up on it (thesis §4.2.3).`;
  return { one: `declines ${declined}: it ${reason}`, many: `decline ${declined}: they ${reason}` };
}

function describeGrant(vote: Extract<VoteEvent, { result: "granted" }>): Sentence {
  const candidate = `node ${vote.candidate}`;
  if (vote.reason === "repeated request") {
    const rest = `vote for ${candidate}, which has asked again (§5.2).`;
    return { one: `repeats its ${rest}`, many: `repeat their ${rest}` };
  }
  const [one, many] = vote.isPreVote ? ["would vote", "would vote"] : ["votes", "vote"];
  // Only a voter in the playground does this, if its rule is switched off.
  if (
    (vote.candidateLastTerm - vote.voterLastTerm || vote.candidateLastIndex - vote.voterLastIndex) <
    0
  ) {
    const rest = `for ${candidate}, although the candidate's log is older than`;
    return { one: `${one} ${rest} its own.`, many: `${many} ${rest} their own.` };
  }
  const reason = (pronoun: "it" | "they"): string => {
    if (vote.candidateLastIndex < vote.voterLastIndex)
      return `the candidate's log is shorter, but ends in term ${vote.candidateLastTerm}, not ${vote.voterLastTerm} (§5.4.1)`;
    const [have, own] = pronoun === "it" ? ["it has", "its own"] : ["they have", "their own"];
    if (vote.voterLastIndex > 0 && vote.candidateLastTerm > vote.voterLastTerm)
      return `the candidate's last entry has term ${vote.candidateLastTerm}, and ${own} last entry only term ${vote.voterLastTerm} (§5.4.1)`;
    const log = `${pronoun === "it" ? "the candidate's" : "its"} log is at least as up to date as ${own}`;
    return vote.isPreVote
      ? `${have} no live leader, and ${log} (thesis §9.6)`
      : `${have} not voted in term ${vote.term} yet, and ${log} (§5.4.1)`;
  };
  return {
    one: `${one} for ${candidate}: ${reason("it")}.`,
    many: `${many} for ${candidate}: ${reason("they")}.`,
  };
}

/** Returns the reason for a rejection by one voter and, if voters can share it, by several. */
function formatRejectionReason(
  vote: Extract<VoteEvent, { result: "rejected" }>,
  voter: NodeId,
): readonly [one: string, many?: string] {
  switch (vote.reason) {
    case "log outdated":
      return [formatNewerLog(vote, "its"), formatNewerLog(vote, "their")];
    case "stale term": {
      const begun = vote.term === vote.currentTerm ? "which" : `but term ${vote.currentTerm}`;
      const reason = `node ${vote.candidate} wants to lead term ${vote.term}, ${begun} has already begun (§5.1)`;
      return [reason, reason];
    }
    case "already voted": {
      const choice = vote.votedFor === voter ? "itself" : `node ${vote.votedFor}`;
      const rest = `already voted for ${choice} in term ${vote.term}, so node ${vote.candidate} is too late (§5.2)`;
      return vote.votedFor === voter ? [`it has ${rest}`] : [`it has ${rest}`, `they have ${rest}`];
    }
    case "term has leader": {
      const reason = `node ${vote.leader} has already won term ${vote.term} (§5.2)`;
      return [reason, reason];
    }
    case "voting disabled":
      return ["its own log is corrupt or incomplete, so it must not vote"];
  }
}

function formatNewerLog(logs: LogComparison, pronoun: "its" | "their"): string {
  return logs.voterLastTerm === logs.candidateLastTerm
    ? `${pronoun} last entry has index ${logs.voterLastIndex}, the candidate's has the same term but index ${logs.candidateLastIndex} (§5.4.1)`
    : `${pronoun} last entry has term ${logs.voterLastTerm}, ${logs.candidateLastIndex === 0 ? "and the candidate's log is empty" : `the candidate's has term ${logs.candidateLastTerm}`} (§5.4.1)`;
}

/** Explains why a leader or a campaigning node has become a follower. */
export function describeStepDown({ main }: NodeGroup): string {
  const { event, previous } = main;
  const { node, state } = event;
  const reason = changeOf(event, "role")?.reason ?? "";
  const wasLeader = previous?.event.state.role === "leader";
  if (reason.includes("not a voter"))
    return `Leader ${node} commits the configuration in which it is no longer a voter, and steps down (§6).`;
  if (reason.includes("cannot reach a quorum"))
    return `Leader ${node} has not heard from a majority for an election timeout, so it steps down (thesis §6.2).`;
  if (reason.includes("disk has not completed"))
    return `Leader ${node} steps down, because its disk has stalled and another node may still be able to write.`;
  if (wasLeader && reason.includes("corrupt entries"))
    return `Leader ${node} steps down, because its log has corrupt entries.`;
  if (reason.includes("restored or recovered"))
    return `Node ${node} stops campaigning while it is alone. It cannot win, and an operator may have set up a new cluster without it (not in the paper).`;
  if (event.type !== "receive")
    return `Node ${node} may no longer campaign, so it becomes a follower again: ${reason}.`;
  if (state.leader === event.from)
    return `Node ${node} hears from node ${event.from}, the leader of term ${state.term}, so it ${wasLeader ? "steps down and " : ""}follows that leader (§5.1).`;
  return `Node ${node} learns from node ${event.from} that term ${state.term} has begun, so it ${wasLeader ? "steps down as leader" : "ends its campaign"} (§5.1).`;
}

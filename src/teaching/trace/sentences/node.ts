/** Chooses the sentence for a group of a node's events, and writes those that fit no other file. */

import { formatNumber } from "../../../base/text.ts";
import type { NodeId } from "../../../base/types.ts";
import type { NodeTraceEvent } from "../../../formats/trace/events.ts";
import type { NodeGroup } from "../groups.ts";
import { changeOf, type Topic } from "../topics.ts";
import {
  describeCandidacy,
  describeDecision,
  describePreVote,
  describeStepDown,
  describeTally,
  describeVictory,
  describeVoteRequest,
  findDownVoters,
} from "./election.ts";
import { describeHeartbeat, describeReceipt, describeSync } from "./follower.ts";
import {
  describeAcknowledgment,
  describeAppend,
  describeCommit,
  describeEarlierTerm,
  describeRejection,
  describeSend,
} from "./leader.ts";
import {
  type SentenceContext,
  formatEntries,
  formatNodeSet,
  recipientsOf,
  type Sentence,
} from "./phrases.ts";

/** The function that writes the sentence for each topic. */
export const DESCRIBERS: Readonly<
  Record<Topic, (group: NodeGroup, context: SentenceContext) => Sentence>
> = {
  start: describeStart,
  "data loss": describeDataLoss,
  decision: describeDecision,
  "pre-vote": describePreVote,
  candidacy: describeCandidacy,
  victory: describeVictory,
  "step down": describeStepDown,
  tally: describeTally,
  "leader lost": describeLostLeader,
  "transfer timeout": describeTransferTimeout,
  request: describeRequest,
  append: describeAppend,
  commit: describeCommit,
  "earlier term": describeEarlierTerm,
  acknowledgment: describeAcknowledgment,
  rejection: describeRejection,
  receipt: describeReceipt,
  heartbeat: describeHeartbeat,
  sync: describeSync,
};

/** Reports the events that a busy node left out before `event`. */
export function describeSkipped({ node, skipped }: NodeTraceEvent): string {
  return `Node ${node} was busy, so ${formatNumber(skipped)} of its events ${skipped === 1 ? "was" : "were"} not recorded.`;
}

/** Reports that the last events of a node were lost when it went down. */
export function describeLostEvents(node: NodeId): string {
  return `The last events of node ${node} are missing, because it went down before raft ui fetched them. Its state is now inferred from its messages.`;
}

/** Describes a crash and a restart at the same instant. */
export function describeReboot(node: NodeId, wasLeader: boolean): string {
  return `${wasLeader ? "Leader" : "Node"} ${node} crashes, and restarts as a follower. It keeps its log, but forgets which entries are committed.`;
}

function describeStart({ main }: NodeGroup): Sentence {
  const { node, state } = main.event;
  if (state.learners.includes(node))
    return `Node ${node} starts as a learner, which copies the log but does not vote (thesis §4.2.1).`;
  if (!state.voters.includes(node))
    return `Node ${node} starts and waits for a leader, because the configuration in its own log does not list it (thesis §4.1).`;
  if (state.term === 0 && state.lastIndex === 0) {
    return {
      one: "starts as a follower with an empty log (§5.2).",
      many: "start as followers with empty logs (§5.2).",
    };
  }
  if (main.forgottenVote !== null) {
    const choice = main.forgottenVote === node ? "itself" : `node ${main.forgottenVote}`;
    return `Node ${node} restarts with term ${state.term}, but has forgotten that it voted for ${choice} in that term.`;
  }
  const log = state.lastIndex === 0 ? "an empty log" : `its log up to entry ${state.lastIndex}`;
  const logs = state.lastIndex === 0 ? "empty logs" : `their logs up to entry ${state.lastIndex}`;
  const reason = "The commit index is not stored, so";
  return {
    one: `restarts with term ${state.term} and ${log}. ${reason} it must relearn which entries are committed.`,
    many: `restart with term ${state.term} and ${logs}. ${reason} they must relearn it.`,
  };
}

function describeDataLoss({ main: { event } }: NodeGroup): string {
  const { node, state } = event;
  const loss = changeOf(event, "lostData");
  if (loss === undefined) {
    const { peer, index } = changeOf(event, "diverged")!;
    const action =
      state.role === "leader" ? "sends that node no more entries" : "stops voting and appending";
    return `Node ${node} finds that its log and that of node ${peer} differ at the committed entry ${index}, so it ${action}.`;
  }
  const entries = formatEntries(loss.durableIndex + 1, loss.matchIndex);
  return loss.peer === node
    ? `Node ${node} finds that its disk has lost the acknowledged ${entries}, so it stops voting.`
    : `Leader ${node} finds that node ${loss.peer} has lost the acknowledged ${entries}, and no longer counts that node.`;
}

function describeLostLeader({ main }: NodeGroup, context: SentenceContext): string {
  const { node, state } = main.event;
  const silence = `No heartbeat reaches node ${node}`;
  if (state.learners.includes(node))
    return `${silence}, but a learner does not start an election (thesis §4.2.1).`;
  // The event does not say why the node may not campaign.
  const down = findDownVoters(state, context);
  return down.length > 0 && state.voters.every((id) => id === node || down.includes(id))
    ? `${silence}, but all other voters are down, and a node that is alone starts no election (not in the paper).`
    : `${silence}, but it starts no election. A node holds back if it was just alone, was removed or has a bad disk (not in the paper).`;
}

function describeTransferTimeout({ main: { event } }: NodeGroup): string {
  const { to } = changeOf(event, "transfer")!;
  return `Node ${to} has not taken over in time, so leader ${event.node} cancels the transfer and accepts entries again (thesis §3.10).`;
}

function describeRequest(group: NodeGroup, context: SentenceContext): string {
  const { node, message } = group.main.event as Extract<NodeTraceEvent, { type: "send" }>;
  const recipients = recipientsOf(group, message.type);
  const peers = formatNodeSet(recipients);
  switch (message.type) {
    case "preVote":
    case "vote":
      return describeVoteRequest(group, message.type, context);
    case "append":
      return describeSend(group, message, context);
    case "installSnapshot":
      return `Leader ${node} has trimmed entries that ${peers} ${recipients.length > 1 ? "need" : "needs"}, so it sends a snapshot up to entry ${message.lastIncludedIndex} (§7).`;
    case "timeoutNow":
      return `Node ${node} transfers its leadership: it tells ${peers}, which has the whole log, to start an election (thesis §3.10).`;
    default:
      return `Leader ${node} tells ${peers} to stop voting, because acknowledged entries are missing from the disk.`;
  }
}

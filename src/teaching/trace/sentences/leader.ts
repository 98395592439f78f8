/** Writes the sentences about the leader's side of log replication. */

import { capitalize } from "../../../base/text.ts";
import type { LogIndex, NodeId } from "../../../base/types.ts";
import type { NodeState, TracedMessage } from "../../../formats/trace/events.ts";
import type { NodeGroup } from "../groups.ts";
import { majorityIndexOf, quorumOf, syncedIndexOf, termAt } from "../node-state.ts";
import type { LinkedNodeEvent } from "../order/lanes.ts";
import { changeOf, isEarlyAck } from "../topics.ts";
import {
  type SentenceContext,
  formatEntries,
  formatLabeledEntries,
  formatNodeSet,
  formatSubject,
  quote,
  type Receipt,
  recipientsOf,
  sendersOf,
  sentMessage,
} from "./phrases.ts";

/** Describes the entries that the leader appends, and sends if it does so in the same step. */
export function describeAppend(group: NodeGroup, context: SentenceContext): string {
  const { event } = group.main;
  const { node, state } = event;
  const { firstIndex, lastIndex } = event as Extract<typeof event, { type: "append" }>;
  const peers = recipientsOf(group, "append");
  const entries = formatEntries(firstIndex, lastIndex);
  const pronoun = firstIndex === lastIndex ? "it" : "them";
  const sending = peers.length > 0 ? ` and sends ${pronoun} to ${formatNodeSet(peers)}` : "";
  const label = firstIndex === lastIndex ? context.labelOf(lastIndex, state.term) : undefined;
  if (state.termRuns.at(-1)?.firstIndex === lastIndex && label?.kind !== "entry")
    return `Leader ${node} begins its term with an empty entry, a no-op: it appends ${entries}${sending} (§8).`;
  if (label === undefined) return `Leader ${node} appends ${entries}${sending} (§5.3).`;
  if (label.kind === "configuration") {
    const change = formatMembershipChange(group.main);
    return `Leader ${node} ${change}: it appends the new configuration as ${entries}${sending} (thesis §4.1).`;
  }
  const content =
    label.kind === "entry" || label.text !== ""
      ? quote(label.text)
      : `an internal ${quote(label.kind)} record`;
  return `Leader ${node} appends ${content} as ${entries}${sending} (§5.3).`;
}

function formatMembershipChange({ event, before }: LinkedNodeEvent): string {
  const { node, state } = event;
  if (before === null) return "changes the members";
  const { members = [] } = changeOf(event, "configuration")?.configuration ?? {};
  const joining = members.find(({ role }) => role === "joining");
  for (const id of [...before.voters, ...before.learners, ...state.voters, ...state.learners]) {
    const [oldRole, newRole] = [memberRoleOf(before, id), memberRoleOf(state, id)];
    if (oldRole === newRole) continue;
    if (newRole === null) return `removes ${id === node ? "itself" : `node ${id}`}`;
    return oldRole === null ? `adds node ${id} as a ${newRole}` : `makes node ${id} a ${newRole}`;
  }
  return joining === undefined ? "changes the members" : `prepares node ${joining.id} to vote`;
}

function memberRoleOf({ voters, learners }: NodeState, id: NodeId): "voter" | "learner" | null {
  if (voters.includes(id)) return "voter";
  return learners.includes(id) ? "learner" : null;
}

/** Describes an AppendEntries message that does not directly follow the append of its entries. */
export function describeSend(
  group: NodeGroup,
  { prevLogIndex, lastIndex }: Extract<TracedMessage, { type: "append" }>,
  context: SentenceContext,
): string {
  const { node, state } = group.main.event;
  const peers = formatNodeSet(recipientsOf(group, "append"));
  if (!isOneRange(group))
    return `Leader ${node} sends entries to ${peers}, continuing where it expects each log to match its own (§5.3).`;
  if (lastIndex === prevLogIndex)
    return `Leader ${node} asks ${peers} whether the logs match up to entry ${prevLogIndex} (§5.3).`;
  const entries = formatLabeledEntries(context, state, prevLogIndex + 1, lastIndex);
  // An acknowledgment can arrive between the decision to send and the send.
  if (recipientsOf(group, "append").some((peer) => syncedIndexOf(state, peer) >= lastIndex))
    return `Leader ${node} sends ${entries} to ${peers} (§5.3).`;
  const pronoun = lastIndex > prevLogIndex + 1 ? "them" : "it";
  return `Leader ${node} sends ${entries} to ${peers}, because it has no acknowledgment of ${pronoun} yet (§5.3).`;
}

/** Checks whether all AppendEntries messages of a step carry the same entries. */
function isOneRange(group: NodeGroup): boolean {
  const last = sentMessage(group, "append");
  return group.shown.every((event) => {
    if (event.type !== "send" || event.message.type !== "append") return true;
    const { prevLogIndex, lastIndex } = event.message;
    return prevLogIndex === last?.prevLogIndex && lastIndex === last.lastIndex;
  });
}

/** Describes failed consistency checks, and the leader's next attempt if the step includes it. */
export function describeRejection(group: NodeGroup, context: SentenceContext): string {
  const { node, state, from, message } = group.main.event as Receipt<"appendReply">;
  const senders = sendersOf(group);
  const retry = sentMessage(group, "append");
  if (senders.length > 1) {
    const action = retry === undefined ? "must look for" : "tries again from";
    return `The logs of ${formatNodeSet(senders)} do not match that of leader ${node}, so it ${action} an earlier entry in each (§5.3).`;
  }
  const snapshot = sentMessage(group, "installSnapshot");
  if (snapshot !== undefined)
    return `Node ${from} needs entries that leader ${node} has trimmed, so the leader sends a snapshot up to entry ${snapshot.lastIncludedIndex} (§7).`;
  if (retry === undefined || retry.prevLogIndex >= message.prevLogIndex)
    return `Leader ${node} learns that the log of node ${from} did not match its own at entry ${message.prevLogIndex} (§5.3).`;
  const action =
    retry.lastIndex > retry.prevLogIndex && isOneRange(group)
      ? `sends ${formatLabeledEntries(context, state, retry.prevLogIndex + 1, retry.lastIndex)}`
      : `tries entry ${retry.prevLogIndex}`;
  return `The log of node ${from} does not match at entry ${message.prevLogIndex}, so leader ${node} goes back and ${action} (§5.3).`;
}

/** Describes acknowledgments that commit nothing yet. */
export function describeAcknowledgment(group: NodeGroup, context: SentenceContext): string {
  const { node, state, from, message } = group.main.event as Receipt<"appendReply">;
  const index = message.matchIndex;
  const count = syncedVotersOf(state, index).length;
  const senders = sendersOf(group).filter((id) => id === from || syncedIndexOf(state, id) >= index);
  const clause = `Leader ${node} learns that ${formatNodeSet(senders)} ${senders.length > 1 ? "have" : "has"} ${formatLabeledEntries(context, state, index, index)}`;
  if (state.learners.includes(from))
    return `${clause}, but a learner does not count toward a majority (thesis §4.2.1).`;
  if (count >= quorumOf(state)) return `${clause}${isEarlyAck(message) ? "" : " on disk"} (§5.3).`;
  return `${clause}, which makes ${count} of the ${quorumOf(state)} copies that a commit needs (§5.3).`;
}

/** Explains why the leader does not commit an entry that is on a majority (Figure 8). */
export function describeEarlierTerm({ main }: NodeGroup, context: SentenceContext): string {
  const { node, state } = main.event;
  const index = majorityIndexOf(state);
  const entry = capitalize(formatLabeledEntries(context, state, index, index));
  if (index <= context.cluster.commitIndexBefore(state.term))
    return `${entry} is already committed, but leader ${node} cannot know that until it commits an entry of term ${state.term} (§8).`;
  const term = termAt(state, index);
  const origin = term === undefined ? "an earlier term" : `term ${term}`;
  return `${entry} is on a majority, but leader ${node} does not commit it: it is from ${origin}, not from term ${state.term} (§5.4.2).`;
}

/** Describes a commit, including the entries of earlier terms that it covers. */
export function describeCommit({ main }: NodeGroup, context: SentenceContext): string {
  const { node, state } = main.event;
  const index = state.commitIndex;
  // A new leader may not know what its predecessors have committed.
  const firstIndex =
    Math.max(main.before!.commitIndex, context.cluster.commitIndexBefore(state.term)) + 1;
  const lastRun = state.termRuns.at(-1);
  // The first lesson hides the no-op with which a restarted node commits its earlier entries.
  if (state.voters.length === 1 && lastRun?.term !== state.term)
    return `Leader ${node} is the only voter, so it knows that all entries on its disk are committed (§5.3).`;
  const ownIndex = lastRun?.term === state.term ? lastRun.firstIndex : firstIndex;
  // Only a leader in the playground does this, if its rule is switched off.
  if ((termAt(state, index) ?? state.term) < state.term)
    return `Leader ${node} commits ${formatLabeledEntries(context, state, Math.min(firstIndex, index), index)} by counting copies, although it leads term ${state.term} and not term ${termAt(state, index)}.`;
  if (firstIndex < ownIndex) {
    const earlier = formatLabeledEntries(context, state, firstIndex, index - 1);
    const own = formatLabeledEntries(context, state, index, index);
    return `${capitalize(own)} is on a majority and from the current term, so leader ${node} commits it and ${earlier} (§5.4.2).`;
  }
  const entries = formatLabeledEntries(context, state, firstIndex, index);
  const pronoun = firstIndex === index ? "it" : "them";
  const voters = syncedVotersOf(state, index);
  if (state.voters.length === 1 && voters[0] === node)
    return `Leader ${node} is the only ${context.cluster.nodes.length > 1 ? "voter" : "node"}, so it commits ${entries} as soon as it has synced ${pronoun} to disk (§5.3).`;
  if (main.event.type === "receive" && isEarlyAck(main.event.message))
    return `Leader ${node} commits ${entries}, because it believes that ${formatNodeSet(voters)}, a majority, have ${pronoun} on disk.`;
  return `${formatSubject(voters)}, a majority, ${voters.length > 1 ? "have" : "has"} ${entries} on disk, so leader ${node} commits ${pronoun} (§5.3).`;
}

/** Returns the voters that have synced an entry, as far as the leader knows. */
function syncedVotersOf(state: NodeState, index: LogIndex): readonly NodeId[] {
  return state.voters.filter((id) => syncedIndexOf(state, id) >= index);
}

/** Writes the sentences about the follower's side of log replication. */

import type { NodeGroup } from "../groups.ts";
import { termAt } from "../node-state.ts";
import { changeOf, isEarlyAck } from "../topics.ts";
import {
  type SentenceContext,
  formatEntries,
  formatLabeledEntries,
  isReceipt,
  type Receipt,
  type Sentence,
  sentMessage,
} from "./phrases.ts";

/** The number of a follower's earlier events that are searched for a message's first arrival. */
const BUFFER_SEARCH_LIMIT = 256;

/** Describes what a node does with entries, a snapshot or an order from a leader. */
export function describeReceipt(group: NodeGroup, context: SentenceContext): Sentence {
  const event = group.main.event as Receipt;
  const { node, from, state } = event;
  if (event.message.term < state.term) return describeStaleMessage(event);
  if (isReceipt(event, "append")) return describeEntries(group, event, context);
  if (isReceipt(event, "installSnapshot")) {
    const index = event.message.lastIncludedIndex;
    // The event includes a configuration change only if the follower has installed the snapshot, so
    // use that to tell whether it has.
    return changeOf(event, "configuration")
      ? `Node ${node} replaces its log with the snapshot from leader ${from}, which covers the entries up to ${index} (§7).`
      : `Node ${node} keeps its log, and does not install the snapshot up to entry ${index} (§7).`;
  }
  return isReceipt(event, "timeoutNow")
    ? `Node ${node} ignores the request of node ${from} to take over, because it cannot start an election now (thesis §3.10).`
    : `Node ${node} learns from leader ${from} that its disk has lost entries, and checks its log.`;
}

function describeStaleMessage({ from, message, state }: Receipt): Sentence {
  const what = message.type === "heartbeat" ? "heartbeat" : "message";
  const rest = `the ${what} from node ${from}: it is from term ${message.term}, and term ${state.term} has begun (§5.1).`;
  return { one: `rejects ${rest}`, many: `reject ${rest}` };
}

function describeEntries(
  group: NodeGroup,
  event: Receipt<"append">,
  context: SentenceContext,
): Sentence {
  const { node, from, state, message } = event;
  const { prevLogIndex, prevLogTerm, lastIndex } = message;
  const localTerm = termAt(state, prevLogIndex);
  const reply = sentMessage(group, "appendReply");
  // Only a follower in the playground accepts such a message, if its rule is switched off.
  const isAccepted =
    event.entries.length > 0 ||
    (lastIndex === prevLogIndex && reply?.result === "matched" && reply.hintIndex >= lastIndex);
  if (isAccepted && localTerm !== undefined && localTerm !== prevLogTerm)
    return `Node ${node} accepts the message of leader ${from}, although its entry ${prevLogIndex} has term ${localTerm} and the leader's has term ${prevLogTerm}.`;
  if (changeOf(event, "truncated")) return describeTruncation(group, event, context);
  if (reply?.result === "diverged" || reply?.result === "lost data")
    return `Node ${node} rejects the entries from leader ${from}, because its own log cannot be trusted.`;

  const isNewLeader = group.shown.some((shown) => changeOf(shown, "leader"));
  const sentence = (one: string, many: string): Sentence => {
    if (wasLeader(group))
      return `Node ${node} steps down and follows leader ${from}. It ${one} (§5.3).`;
    if (!isNewLeader) return { one: `${one} (§5.3).`, many: `${many} (§5.3).` };
    const leader = `node ${from} as leader and`;
    return { one: `accepts ${leader} ${one} (§5.3).`, many: `accept ${leader} ${many} (§5.3).` };
  };
  const subject =
    lastIndex > prevLogIndex ? formatEntries(prevLogIndex + 1, lastIndex) : "the log check";
  if (prevLogIndex > state.lastIndex) {
    const gap = (pronoun: string) => `${subject}: ${pronoun} entry ${prevLogIndex}`;
    return sentence(`rejects ${gap("it lacks")}`, `reject ${gap("they lack")}`);
  }
  if (localTerm !== undefined && localTerm !== prevLogTerm) {
    const conflict = `entry ${prevLogIndex} has term ${localTerm}, the leader's has term ${prevLogTerm}`;
    return sentence(`rejects ${subject}: its ${conflict}`, `reject ${subject}: their ${conflict}`);
  }
  const { before } = group.main;
  // The effect is unclear if events are missing, or if the node has rejected the message after all.
  if (before === null || lastIndex > state.lastIndex || reply?.result === "conflict")
    return sentence(`receives ${subject}`, `receive ${subject}`);
  const firstIndex = Math.max(prevLogIndex, before.lastIndex) + 1;
  if (firstIndex > lastIndex) {
    const match = `the leader's up to entry ${lastIndex}`;
    return sentence(
      `finds that its log already matches ${match}`,
      `find that their logs already match ${match}`,
    );
  }
  const entries = formatLabeledEntries(context, state, firstIndex, lastIndex);
  if (wasBuffered(group, event) && (reply === undefined || !isEarlyAck(reply)))
    return `Node ${node} now appends ${entries}: it had rejected this message because an earlier entry was missing, but kept it for later.`;
  if (reply === undefined || reply.matchIndex < lastIndex)
    return sentence(`appends ${entries} to its log`, `append ${entries} to their logs`);
  const pronoun = firstIndex === lastIndex ? "it" : "them";
  if (isEarlyAck(reply))
    return {
      one: `appends ${entries}, and acknowledges ${pronoun} without waiting for its disk.`,
      many: `append ${entries}, and acknowledge ${pronoun} without waiting for their disks.`,
    };
  if (isNewLeader) return sentence(`stores ${entries}`, `store ${entries}`);
  return sentence(
    `appends ${entries}, syncs ${pronoun} to disk and acknowledges ${pronoun}`,
    `append ${entries}, sync ${pronoun} to disk and acknowledge ${pronoun}`,
  );
}

/** Checks whether the follower has received this very message before, while its log had a gap. */
function wasBuffered({ main }: NodeGroup, { message }: Receipt<"append">): boolean {
  let at = main.previous;
  for (let count = 0; at !== null && count < BUFFER_SEARCH_LIMIT; at = at.previous, count++) {
    const { event } = at;
    if (event.type !== "receive" || event.message.type !== "append") continue;
    const { term, round, prevLogIndex } = event.message;
    if (term === message.term && round === message.round && prevLogIndex === message.prevLogIndex)
      return prevLogIndex > event.state.lastIndex;
  }
  return false;
}

/** Describes the deletion of conflicting entries, and says so if a majority had them (Figure 8). */
function describeTruncation(
  group: NodeGroup,
  event: Receipt<"append">,
  context: SentenceContext,
): Sentence {
  const { firstIndex, lastIndex, localEntryTerm, leaderEntryTerm } = changeOf(event, "truncated")!;
  const deleted = context.cluster.viewOf(event.node)!.overwritten!;
  const majorityIndex = Math.max(
    ...deleted.termRuns.map(({ term }) => context.cluster.majorityIndexOfDeleted(term)),
  );
  const index = Math.min(majorityIndex, deleted.lastIndex);
  if (
    index >= firstIndex &&
    index <= context.cluster.majorityIndexOfDeleted(termAt(deleted, index)!)
  ) {
    const entry = formatLabeledEntries(context, deleted, firstIndex, index);
    const later = index < deleted.lastIndex ? ", and all later entries" : "";
    const rest = `${entry}, which ${firstIndex < index ? "were" : "was"} on a majority but never committed${later} (§5.4.2).`;
    return { one: `overwrites ${rest}`, many: `overwrite ${rest}` };
  }
  const entries = formatLabeledEntries(context, deleted, firstIndex, lastIndex);
  const which = firstIndex < lastIndex ? "the first" : "it";
  const rest = `the uncommitted ${entries}: ${which} has term ${localEntryTerm}, the leader's entry has term ${leaderEntryTerm} (§5.3).`;
  if (wasLeader(group))
    return `Node ${event.node} steps down, and replaces its uncommitted ${entries} with the log of leader ${event.from} (§5.3).`;
  return { one: `replaces ${rest}`, many: `replace ${rest}` };
}

function wasLeader({ main }: NodeGroup): boolean {
  return main.previous?.event.state.role === "leader";
}

/** Describes a heartbeat that is outdated, announces a leader, or carries a new commit index. */
export function describeHeartbeat({ main }: NodeGroup, context: SentenceContext): Sentence {
  const event = main.event as Receipt<"heartbeat">;
  const { from, state, message } = event;
  if (message.term < state.term) return describeStaleMessage(event);
  if (changeOf(event, "leader")) {
    const leader = `node ${from} as the leader of term ${state.term} (§5.2).`;
    return {
      one: `receives a heartbeat and accepts ${leader}`,
      many: `receive a heartbeat and accept ${leader}`,
    };
  }
  if (main.before === null) {
    const heartbeat = `a heartbeat from leader ${from}, which resets the election timer (§5.2).`;
    return { one: `receives ${heartbeat}`, many: `receive ${heartbeat}` };
  }
  const firstIndex = main.before.commitIndex + 1;
  const entries = formatLabeledEntries(context, state, firstIndex, state.commitIndex);
  const news = `from the leader's heartbeat that ${entries} ${firstIndex < state.commitIndex ? "are" : "is"} committed (§5.3).`;
  return { one: `learns ${news}`, many: `learn ${news}` };
}

/** Describes a sync of the log that did not directly follow the arrival of the entries. */
export function describeSync(group: NodeGroup): Sentence {
  const { event, before } = group.main;
  const { state } = event;
  const firstIndex = (before?.durableIndex ?? state.durableIndex) + 1;
  const entries = formatEntries(firstIndex, state.durableIndex);
  const pronoun = firstIndex < state.durableIndex ? "them" : "it";
  const isAcknowledged = (sentMessage(group, "appendReply")?.matchIndex ?? 0) >= state.durableIndex;
  if (!isAcknowledged)
    return { one: `has synced ${entries} to disk.`, many: `have synced ${entries} to disk.` };
  return {
    one: `has synced ${entries} to disk, so it acknowledges ${pronoun} (§5.3).`,
    many: `have synced ${entries} to disk, so they acknowledge ${pronoun} (§5.3).`,
  };
}

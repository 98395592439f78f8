/** Writes the sentences about outages, the network and clients. */

import { formatList } from "../../../base/lists.ts";
import { formatNumber } from "../../../base/text.ts";
import type { NodeId } from "../../../base/types.ts";
import { isCut } from "../cuts.ts";
import type { ObserverEvent, TracedMessage } from "../../../formats/trace/events.ts";
import type { Scene } from "../steps.ts";
import {
  type SentenceContext,
  formatEntries,
  formatLabeledEntries,
  formatNodeSet,
  formatSubject,
  quote,
  type Sentence,
} from "./phrases.ts";

/** The most broken links that a sentence lists. */
const MAX_LISTED_CUTS = 4;

const OUTAGE_VERBS = {
  crashed: ["crashes", "crash"],
  paused: [
    "is paused: it keeps its memory, but does nothing",
    "are paused: they keep their memory, but do nothing",
  ],
  stopped: ["is stopped", "are stopped"],
  killed: ["is killed", "are killed"],
  unreachable: ["no longer responds", "no longer respond"],
} as const;

/** Describes one observer event, or the same fault of several messages from one sender. */
export function describeObserved(
  events: readonly ObserverEvent[],
  context: SentenceContext,
): Sentence {
  const event = events[0]!;
  switch (event.type) {
    case "down": {
      const [one, many] = OUTAGE_VERBS[event.cause];
      const state = context.cluster.viewOf(event.node)?.state;
      const isLeader = state?.role === "leader";
      if (event.cause === "crashed" && state && state.durableIndex < state.lastIndex) {
        const unsynced = formatLabeledEntries(
          context,
          state,
          state.durableIndex + 1,
          state.lastIndex,
        );
        return `${isLeader ? "Leader" : "Node"} ${event.node} crashes, and loses ${unsynced}, which it had not synced to disk yet.`;
      }
      return isLeader ? `Leader ${event.node} ${one}.` : { one: `${one}.`, many: `${many}.` };
    }
    case "up":
      if (event.cause === "paused")
        return `Node ${event.node} resumes where it stopped, and handles the messages and timers that have waited.`;
      return { one: "responds to raft ui again.", many: "respond to raft ui again." };
    case "overflow":
      return `The event buffer of node ${event.node} overflowed, so ${formatNumber(event.count)} of its events ${event.count === 1 ? "is" : "are"} missing here.`;
    case "partition":
      return describeLinkChange(event) ?? describePartition(event.cuts, context);
    case "fault":
      return describeFaults(events as readonly Fault[], context);
    case "request":
      return describeRequest(event.text, event.via, context);
    case "response":
      if (event.hasFailed === true)
        return `The append fails: the client knows that ${quote(event.text)} will never be committed, so it is safe to retry.`;
      return event.index === null
        ? `The client stops waiting, and the outcome is unknown: ${quote(event.text)} may be committed or lost (§8).`
        : `The client learns that ${quote(event.text)} is committed as entry ${event.index}.`;
    case "note":
      return event.headline;
    case "read request":
      return `A client asks node ${event.via} for the newest entry that a client has stored.`;
    case "read response":
      return describeReadResponse(event, context);
    case "action":
      return `You ${event.text}.`;
    case "ignored timeout":
      if (context.cluster.viewOf(event.target)?.state?.role === "leader")
        return `Node ${event.target} cannot time out, because it has just become the leader.`;
      return event.isAbstaining
        ? `Node ${event.target} cannot time out now: it has been out of contact, and starts no election until shortly after it is back (not in the paper).`
        : `Node ${event.target} cannot time out now, because it is still saving its vote to disk.`;
    case "idle":
      return event.isStable
        ? `Nothing more changes until you act: ${describeStableState(context)}.`
        : "The cluster has not settled, but the simulation waits here until you act.";
  }
}

function describeRequest(
  text: string,
  via: NodeId | undefined,
  { cluster }: SentenceContext,
): string {
  if (via === undefined) return `A client asks the cluster to append ${quote(text)}.`;
  const request = `A client asks node ${via} to append ${quote(text)}`;
  const { state = null, down = null } = cluster.viewOf(via) ?? {};
  if (down !== null) return `${request}, but that node is not running.`;
  if (state === null || state.leader === null) return `${request}, but that node knows no leader.`;
  if (state.role === "leader") return `${request}.`;
  return `${request}, which only a leader can do, so node ${via} will forward the request to node ${state.leader}.`;
}

function describeReadResponse(
  { via, text, hasFailed }: Extract<ObserverEvent, { type: "read response" }>,
  { cluster }: SentenceContext,
): string {
  if (text !== null) return `The client reads ${quote(text)} from node ${via}.`;
  if (!hasFailed) return `The client learns from node ${via} that no client's entry is committed.`;
  return cluster.viewOf(via)?.down === null
    ? `The read fails: node ${via} could not confirm in time that its log is current, and it never risks an outdated answer (§8).`
    : `The read fails, because node ${via} is not running.`;
}

/** Describes a cluster in which nothing changes anymore, as a clause. */
function describeStableState({ cluster }: SentenceContext): string {
  const running = cluster.nodes.filter(({ down }) => down === null);
  if (running.length === 0) return "no node is running";
  const leader = running.find(({ state }) => state?.role === "leader");
  if (leader === undefined) return "no running node leads, and none can win a majority (§5.2)";
  const activity = cluster.nodes.length > 1 ? "keeps sending heartbeats" : "waits for clients";
  return `node ${leader.id} leads term ${leader.state!.term}, and ${activity}`;
}

/** Describes a change of the network. Returns null if the resulting partition describes it best. */
function describeLinkChange({
  cuts,
  change,
}: Extract<ObserverEvent, { type: "partition" }>): string | null {
  if (change === undefined) return null;
  const { node, peer, isIsolated } = change;
  if (peer !== undefined)
    return `The link between ${formatNodeSet([node, peer])} ${isIsolated ? "is cut" : "works again"}.`;
  if (isIsolated && cuts.length === 0)
    return `Node ${node} is partitioned, which changes nothing, because it is the only node.`;
  if (isIsolated && cuts.some((cut) => !cut.includes(node)))
    return `Node ${node} is cut off from all other nodes, and the earlier cuts remain.`;
  if (!isIsolated && cuts.length > 0)
    return `The links of node ${node} work again, but at least one other link is still cut.`;
  return null;
}

function describePartition(cuts: Scene["cuts"], { cluster }: SentenceContext): string {
  if (cuts.length === 0)
    return "The partition ends, and messages can travel between all nodes again.";
  const ids = [...new Set([...cluster.nodes.map(({ id }) => id), ...cuts.flat()])].sort(
    (a, b) => a - b,
  );
  // The network has split cleanly if the sets of reachable nodes do not overlap.
  const reachable = ids.map((id) => ids.filter((other) => !isCut(cuts, id, other)));
  const sides = [...new Map(reachable.map((side) => [side.join(), side])).values()];
  if (sides.flat().length === ids.length) {
    const [smallest, ...others] = sides.sort((a, b) => a.length - b.length);
    if (others.length > 1)
      return `The network splits into ${sides.length} parts that cannot reach each other.`;
    return `The network splits: ${formatNodeSet(smallest!)} can no longer reach ${formatNodeSet(others[0]!)}.`;
  }
  if (cuts.length > MAX_LISTED_CUTS)
    return `The network changes, and ${cuts.length} pairs of nodes cannot reach each other.`;
  if (cuts.length === 1) return `${formatSubject(cuts[0]!)} can no longer reach each other.`;
  return `The network changes, and the links ${formatList(cuts.map((cut) => cut.join("-")))} are cut.`;
}

type Fault = Extract<ObserverEvent, { type: "fault" }>;

const FAULT_PHRASES = {
  lost: "The network loses",
  partitioned: "The partition blocks",
  duplicated: "The network duplicates",
  delayed: "The network delays",
} as const;

function describeFaults(faults: readonly Fault[], context: SentenceContext): string {
  const { fault, from } = faults[0]!;
  const names = new Set(faults.map((each) => formatMessageName(each, context)));
  // Heartbeats are not worth a mention next to another message.
  if (names.size > 1) names.delete(MESSAGE_NAMES.heartbeat);
  if (names.size > 1) names.delete(MESSAGE_NAMES.heartbeatReply);
  const name = names.size === 1 ? [...names].join() : "the messages";
  return `${FAULT_PHRASES[fault]} ${name} from node ${from} to ${formatNodeSet(faults.map(({ to }) => to))}.`;
}

const MESSAGE_NAMES: Readonly<Record<TracedMessage["type"], string>> = {
  preVote: "the pre-vote request",
  preVoteReply: "the pre-vote reply",
  vote: "the vote request",
  voteReply: "the vote reply",
  append: "the log check",
  appendReply: "the rejection",
  heartbeat: "a heartbeat",
  heartbeatReply: "a heartbeat reply",
  installSnapshot: "the snapshot",
  timeoutNow: "the request to take over",
  lostData: "the notice of lost entries",
};

function formatMessageName({ from, message }: Fault, context: SentenceContext): string {
  if (message.type === "append" && message.lastIndex > message.prevLogIndex) {
    const range = [message.prevLogIndex + 1, message.lastIndex] as const;
    const sender = context.cluster.viewOf(from)?.state;
    // In a later term, the sender may have other entries at these indexes.
    return sender?.term === message.term
      ? `the message with ${formatLabeledEntries(context, sender, ...range)}`
      : `the message with ${formatEntries(...range)}`;
  }
  if (message.type === "appendReply" && message.result === "matched") return "the acknowledgment";
  return MESSAGE_NAMES[message.type];
}

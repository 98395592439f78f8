/**
 * Finds the step at which a restored rule prevents the violation of an earlier run.
 *
 * A rule also holds nodes back when nothing depends on it. For example, a voter can refuse a
 * candidate that wins anyway. An event therefore counts only if the run shows its effect.
 */

import type { LogIndex, NodeId } from "../../base/types.ts";
import type { RuleName } from "../playground/rules.ts";
import type { Rescue } from "../playground/run.ts";
import type { Violation } from "../playground/safety.ts";
import type {
  NodeState,
  NodeTraceEvent,
  Recording,
  TraceEvent,
} from "../../formats/trace/events.ts";
import { majorityIndexOf, quorumOf, termAt } from "../trace/node-state.ts";
import { buildReplay } from "../trace/replay.ts";
import { formatLabeledEntries } from "../trace/sentences/phrases.ts";
import type { Step } from "../trace/steps.ts";
import { changeOf } from "../trace/topics.ts";

type Entry = NonNullable<Violation["lostEntry"]>;

/** The two runs that a flip compares. */
interface Comparison {
  /** The violation of the old run. */
  readonly violation: Violation;
  readonly oldEvents: readonly TraceEvent[];
  /** The node events of the new run. */
  readonly events: readonly NodeTraceEvent[];
  /** Formats the entry at an index in the log of an event's node. */
  readonly formatEntry: (event: NodeTraceEvent, index: LogIndex) => string;
}

/** The event at which a rule prevents a violation, and a description of how it does so. */
interface Intervention {
  readonly event: NodeTraceEvent;
  readonly sentence: string;
}

/** For each rule, a function that finds its intervention, or returns null if there is none. */
const DETECTORS: Readonly<Record<RuleName, (runs: Comparison) => Intervention | null>> = {
  "durable-vote": findRememberedVote,
  "up-to-date-log": findDecisiveRefusal,
  "previous-entry": findRejectedConflict,
  "own-term-commit": findWithheldCommit,
  "sync-before-ack": findWithheldAck,
};

/**
 * Returns the step of `recording` at which one of the `restored` rules prevents `violation`.
 * Returns null if the run has taken a course in which none of them is needed.
 *
 * @param oldRecording - The recording of the run that ends at `violation`.
 */
export function findRescue(
  restored: readonly RuleName[],
  violation: Violation,
  oldRecording: Recording,
  recording: Recording,
): Rescue | null {
  const { steps, labelOf } = buildReplay(recording);
  const runs: Comparison = {
    violation,
    oldEvents: oldRecording.events,
    events: recording.events.filter((event) => "state" in event),
    formatEntry: ({ state }, index) => formatLabeledEntries({ labelOf }, state, index, index),
  };
  for (const rule of restored) {
    const found = DETECTORS[rule](runs);
    if (found === null) continue;
    const step = findStep(steps, found.event, recording.events.indexOf(found.event));
    return { rule, stepId: step.id, sentence: found.sentence };
  }
  return null;
}

/** Finds a voter that has restarted since its vote, and refuses the second leader of a term. */
function findRememberedVote({ violation, events }: Comparison): Intervention | null {
  const { property, nodes, term } = violation;
  if (property !== "Election Safety") return null;
  const inTerm = events.filter(({ state }) => state.term === term);
  const winner = inTerm.find(({ state }) => state.role === "leader")?.node;
  const restartedVoters = new Set<NodeId>();
  for (const event of inTerm) {
    const { node, type, state } = event;
    if (type === "start" && state.votedFor !== null) restartedVoters.add(node);
    const vote = changeOf(event, "vote");
    if (vote?.reason !== "already voted" || !restartedVoters.has(node)) continue;
    if (!nodes.includes(vote.candidate) || vote.candidate === winner) continue;
    const choice = vote.votedFor === node ? "itself" : `node ${vote.votedFor}`;
    return {
      event,
      sentence: `Node ${node} remembers its vote for ${choice} in term ${term}, so node ${vote.candidate} does not get it too.`,
    };
  }
  return null;
}

/** Finds a refusal without which a candidate that lacks the lost entry would have a majority. */
function findDecisiveRefusal({ violation, events, formatEntry }: Comparison): Intervention | null {
  const { property, lostEntry } = violation;
  if (lostEntry === null || property === "Log Matching") return null;
  const lastThreat = findLastThreat(events, lostEntry);
  const supporters = findSupporters(events);
  const states = new Map<NodeId, NodeState>();
  for (const [position, event] of events.entries()) {
    states.set(event.node, event.state);
    const vote = changeOf(event, "vote");
    if (vote?.reason !== "log outdated" || position < lastThreat) continue;
    const candidate = states.get(vote.candidate);
    if (!hasEntry(event.state, lostEntry) || !candidate || hasEntry(candidate, lostEntry)) continue;
    if (supporters.get(campaignOf(event))!.size < quorumOf(candidate)) continue;
    return {
      event,
      sentence: `Node ${event.node} refuses to vote for node ${vote.candidate}, whose log is older than its own. That protects ${formatEntry(event, lostEntry.index)}.`,
    };
  }
  return null;
}

/**
 * Returns the position of the last event at which a node overwrites `entry`, or leads a later term
 * without it. Returns -1 if there is no such event.
 */
function findLastThreat(events: readonly NodeTraceEvent[], entry: Entry): number {
  const holders = new Set<NodeId>();
  let last = -1;
  for (const [position, { node, type, state }] of events.entries()) {
    if (hasEntry(state, entry)) holders.add(node);
    else {
      const isOverwritten = holders.delete(node) && type !== "start";
      if (isOverwritten || (state.role === "leader" && state.term > entry.term)) last = position;
    }
  }
  return last;
}

/** Returns, for each campaign, the nodes that would support it if they did not compare logs. */
function findSupporters(events: readonly NodeTraceEvent[]): Map<string, Set<NodeId>> {
  const supporters = new Map<string, Set<NodeId>>();
  for (const event of events) {
    const vote = changeOf(event, "vote");
    if (vote?.result !== "granted" && vote?.reason !== "log outdated") continue;
    const campaign = campaignOf(event);
    const nodes = supporters.get(campaign) ?? new Set([vote.candidate]);
    supporters.set(campaign, nodes.add(event.node));
  }
  return supporters;
}

/** Returns a key for the round of requests to which a voter replies at `event`. */
function campaignOf(event: NodeTraceEvent): string {
  const { candidate, term, isPreVote } = changeOf(event, "vote")!;
  const round = event.type === "receive" && "round" in event.message ? event.message.round : null;
  return `${candidate} ${term} ${isPreVote} ${round}`;
}

/** Finds a follower that has another entry in place of the lost one, and rejects what follows. */
function findRejectedConflict({ violation, events, formatEntry }: Comparison): Intervention | null {
  const { property, nodes, lostEntry } = violation;
  if (lostEntry === null) return null;
  for (const event of events) {
    if (event.type !== "receive" || event.message.type !== "append") continue;
    const { node, state } = event;
    // A violation of Leader Completeness names the new leader, and not the follower.
    if (property !== "Leader Completeness" && !nodes.includes(node)) continue;
    const { prevLogIndex, prevLogTerm, term } = event.message;
    if (term < state.term || (termAt(state, prevLogIndex) ?? prevLogTerm) === prevLogTerm) continue;
    if (term < lostEntry.term || prevLogIndex < lostEntry.index) continue;
    if (hasEntry(state, lostEntry)) continue;
    return {
      event,
      sentence: `Node ${node} notices that its ${formatEntry(event, prevLogIndex)} is not the leader's, and refuses to build on it.`,
    };
  }
  return null;
}

/** Finds a leader that has the lost entry on a majority, unless the entry is committed later. */
function findWithheldCommit({ violation, events, formatEntry }: Comparison): Intervention | null {
  const { lostEntry } = violation;
  if (lostEntry === null) return null;
  const withEntry = events.filter(({ state }) => hasEntry(state, lostEntry));
  if (withEntry.some(({ state }) => state.commitIndex >= lostEntry.index)) return null;
  const event = withEntry.find(({ state }) => {
    if (state.role !== "leader") return false;
    const index = majorityIndexOf(state);
    return index >= lostEntry.index && termAt(state, index) !== state.term;
  });
  if (event === undefined) return null;
  return {
    event,
    sentence: `Leader ${event.node} does not commit ${formatEntry(event, lostEntry.index)} of an earlier term by counting its copies, so it makes no promise that a later leader could break.`,
  };
}

/** Finds the arrival of the lost entry at a follower whose copy a crash erases in the old run. */
function findWithheldAck(runs: Comparison): Intervention | null {
  const { violation, oldEvents, events, formatEntry } = runs;
  const { lostEntry } = violation;
  if (lostEntry === null) return null;
  const losers = findLostCopies(oldEvents, lostEntry);
  const event = events.find(
    ({ type, node, entries }) =>
      type === "receive" &&
      losers.has(node) &&
      entries.some(({ index, term }) => index === lostEntry.index && term === lostEntry.term),
  );
  if (event === undefined) return null;
  return {
    event,
    sentence: `Node ${event.node} does not acknowledge ${formatEntry(event, lostEntry.index)} before it is on disk, so the leader counts no copy that a crash can erase.`,
  };
}

/** Returns the nodes that crash while they have `entry` only in memory. */
function findLostCopies(events: readonly TraceEvent[], entry: Entry): Set<NodeId> {
  const states = new Map<NodeId, NodeState>();
  const losers = new Set<NodeId>();
  for (const event of events) {
    if ("state" in event) states.set(event.node, event.state);
    if (event.type !== "down" || event.cause !== "crashed") continue;
    const state = states.get(event.node);
    if (state && hasEntry(state, entry) && state.durableIndex < entry.index) losers.add(event.node);
  }
  return losers;
}

function hasEntry(state: NodeState, { index, term }: Entry): boolean {
  return termAt(state, index) === term;
}

/** Returns the step that shows the event at `position` of the recording. */
function findStep(
  steps: readonly Step[],
  { node, timeMs }: NodeTraceEvent,
  position: number,
): Step {
  // The step of another node can reach past the event, because it takes later events of its own.
  const later = steps.filter(({ moment }) => moment.events > position);
  const isShown = (step: Step): boolean =>
    step.timeMs <= timeMs &&
    (step.actor === node ||
      step.scene.arrows.some(({ to, phase }) => to === node && phase === "received"));
  return later.find(isShown) ?? later[0] ?? steps.at(-1)!;
}

/** Finds the step at which a restored rule prevents the violation of an earlier run. */

import type { RuleName } from "../playground/rules.ts";
import type { Rescue } from "../playground/run.ts";
import type { Violation } from "../playground/safety.ts";
import type { NodeTraceEvent, Recording } from "../../formats/trace/events.ts";
import { majorityIndexOf, termAt } from "../trace/node-state.ts";
import { buildReplay } from "../trace/replay.ts";
import { formatLabeledEntries } from "../trace/sentences/phrases.ts";
import type { Step } from "../trace/steps.ts";
import { changeOf } from "../trace/topics.ts";

/** The parts of a violation from which the step that prevents it can be recognized. */
type Threat = Pick<Violation, "term" | "nodes" | "lostEntry">;

/** What a rule has done at an event. */
interface Intervention {
  readonly sentence: string;
  /** True if the event concerns the very node, term or entry of the violation. */
  readonly isExact: boolean;
}

interface Context {
  readonly violation: Threat;
  /** Formats the entry at an index in the log of the event's node. */
  readonly formatEntry: (index: number) => string;
  /** Reports whether the event's node will crash before it has synced the entry at `index`. */
  readonly losesEntry: (index: number) => boolean;
}

/** For each rule, a function that recognizes the events at which the rule holds a node back. */
const DETECTORS: Readonly<
  Record<RuleName, (event: NodeTraceEvent, context: Context) => Intervention | null>
> = {
  "durable-vote"(event, { violation }) {
    const vote = changeOf(event, "vote");
    if (vote?.reason !== "already voted" || vote.term !== violation.term) return null;
    if (!violation.nodes.includes(vote.candidate)) return null;
    const choice = vote.votedFor === event.node ? "itself" : `node ${vote.votedFor}`;
    return {
      sentence: `Node ${event.node} remembers its vote for ${choice} in term ${vote.term}, so node ${vote.candidate} does not get it too.`,
      isExact: !violation.nodes.includes(event.node),
    };
  },
  "up-to-date-log"(event, { violation: { nodes, lostEntry }, formatEntry }) {
    const vote = changeOf(event, "vote");
    if (vote?.reason !== "log outdated") return null;
    const hasEntry = lostEntry !== null && termAt(event.state, lostEntry.index) === lostEntry.term;
    const isExact = hasEntry && nodes.includes(vote.candidate);
    const effect = isExact ? `That protects ${formatEntry(lostEntry.index)}.` : "";
    const refusal = `Node ${event.node} refuses to vote for node ${vote.candidate}, whose log is older than its own.`;
    return { sentence: `${refusal} ${effect}`.trimEnd(), isExact };
  },
  "previous-entry"(event, { violation, formatEntry }) {
    if (event.type !== "receive" || event.message.type !== "append") return null;
    const { prevLogIndex, prevLogTerm, term } = event.message;
    const localTerm = termAt(event.state, prevLogIndex) ?? prevLogTerm;
    if (term < event.state.term || localTerm === prevLogTerm) return null;
    return {
      sentence: `Node ${event.node} notices that its ${formatEntry(prevLogIndex)} is not the leader's, and refuses to build on it.`,
      isExact: violation.nodes.includes(event.node),
    };
  },
  "own-term-commit"({ node, state }, { violation: { lostEntry }, formatEntry }) {
    if (state.role !== "leader") return null;
    const index = majorityIndexOf(state);
    if (index <= state.commitIndex || termAt(state, index) === state.term) return null;
    const isExact = lostEntry !== null && lostEntry.index <= index;
    return {
      sentence: `Leader ${node} does not commit ${formatEntry(isExact ? lostEntry.index : index)} of an earlier term by counting its copies, so it makes no promise that a later leader could break.`,
      isExact,
    };
  },
  "sync-before-ack"(event, { violation: { lostEntry }, formatEntry, losesEntry }) {
    if (event.type !== "receive" || lostEntry === null) return null;
    if (!event.entries.some(({ index }) => index === lostEntry.index)) return null;
    return {
      sentence: `Node ${event.node} does not acknowledge ${formatEntry(lostEntry.index)} before it is on disk, so the leader counts no copy that a crash can erase.`,
      isExact: losesEntry(lostEntry.index),
    };
  },
};

/**
 * Returns the step of `recording` at which one of the `restored` rules prevents `violation`.
 * Returns null if the run has taken a course in which none of them is needed.
 */
export function findRescue(
  restored: readonly RuleName[],
  violation: Threat,
  recording: Recording,
): Rescue | null {
  const { events } = recording;
  const { steps, labelOf } = buildReplay(recording);
  let fallback: Rescue | null = null;
  for (const [position, event] of events.entries()) {
    if (!("state" in event)) continue;
    const context: Context = {
      violation,
      formatEntry: (index) => formatLabeledEntries({ labelOf }, event.state, index, index),
      losesEntry: (index) =>
        events.slice(position).find((later) => {
          if (!("node" in later) || later.node !== event.node) return false;
          if ("state" in later) return later.state.durableIndex >= index;
          return later.type === "down" && later.cause === "crashed";
        })?.type === "down",
    };
    for (const rule of restored) {
      const found = DETECTORS[rule](event, context);
      if (found === null || (fallback !== null && !found.isExact)) continue;
      const step = findStep(steps, event, position);
      fallback = { rule, stepId: step.id, sentence: found.sentence };
      if (found.isExact) return fallback;
    }
  }
  return fallback;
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

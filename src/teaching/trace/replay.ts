/** Turns a recording into the steps of a replay. README.md explains the stages. */

import type { NodeId, Term } from "../../base/types.ts";
import type { EntryLabel, ObserverEvent, Recording } from "../../formats/trace/events.ts";
import { beginsPhase, groupEvents, type NodeGroup, type ObserverGroup } from "./groups.ts";
import { hasChanged } from "./node-state.ts";
import { linkOrderedEvents, orderEvents } from "./order/causal-order.ts";
import { findPeriods } from "./periods.ts";
import { SceneTracker } from "./scenes.ts";
import { describeMissingMajority, describeSilence } from "./sentences/election.ts";
import {
  DESCRIBERS,
  describeLostEvents,
  describeReboot,
  describeSkipped,
} from "./sentences/node.ts";
import { describeObserved } from "./sentences/observer.ts";
import type { SentenceContext } from "./sentences/phrases.ts";
import { StepList } from "./step-list.ts";
import type { Replay, Step } from "./steps.ts";
import { changeOf } from "./topics.ts";

/**
 * Orders the events of `recording` by cause, groups them into steps, and explains each step. The
 * recording may have gaps, and the clocks of its nodes may disagree.
 */
export function buildReplay(recording: Recording): Replay {
  const labelOf = indexLabels(recording);
  const narrator = new Narrator(labelOf);
  const { events, command } = recording;
  const isSimulation = command !== null;
  for (const group of groupEvents(isSimulation ? linkOrderedEvents(events) : orderEvents(events))) {
    if (group.kind === "node") narrator.addNodeGroup(group);
    else narrator.addObserverGroup(group);
  }
  const { steps } = narrator.list;
  return { steps, periods: findPeriods(steps), labelOf };
}

/** Returns a function that finds the label of an entry anywhere in a recording. */
export function indexLabels({
  labels,
  events,
}: Pick<Recording, "labels" | "events">): Replay["labelOf"] {
  const byTerm = new Map<Term, Map<number, EntryLabel>>();
  const add = (label: EntryLabel): void => {
    byTerm.set(label.term, (byTerm.get(label.term) ?? new Map()).set(label.index, label));
  };
  labels.forEach(add);
  for (const event of events) if ("entries" in event) event.entries.forEach(add);
  return (index, term) => byTerm.get(term)?.get(index);
}

/** Applies each group to the scene, and adds the steps that explain it. */
class Narrator {
  readonly #scenes = new SceneTracker();
  readonly list = new StepList(this.#scenes);
  readonly #context: SentenceContext;
  /** The term of the election that already has a landmark, or 0 if no election is in progress. */
  #electionTerm: Term = 0;
  /** The sentence that has explained the present lack of a majority, if any. */
  #missingMajority: string | null = null;
  /** The latest crash, and the step that shows it. */
  #crash: { readonly node: NodeId; readonly step: Step | undefined } | null = null;

  constructor(labelOf: Replay["labelOf"]) {
    this.#context = { cluster: this.#scenes, labelOf };
  }

  addNodeGroup(group: NodeGroup): void {
    const { topic, events, shown } = group;
    const first = events[0]!;
    const { node, skipped, type } = first.event;
    if (skipped > 0) {
      // A routine event has no step of its own that would show the state after the gap.
      if (topic === null) this.#scenes.applyNodeEvent(first);
      const sentence = describeSkipped(first.event);
      this.list.add({ first, prelude: "skipped", sentence, shown: [], landmark: null });
    }
    for (const { event } of events) {
      if (event.type !== "receive" || !this.#scenes.applyToSender(event)) continue;
      const prelude = `missing ${event.from}` as const;
      const sentence = describeLostEvents(event.from);
      this.list.add({ first, prelude, sentence, shown: [], landmark: null });
    }
    let landmark = this.#landmarkOf(group);
    const isTimeout =
      topic === "pre-vote" || (topic === "candidacy" && first.before?.role !== "pre-candidate");
    // The only voter does not wait for its timer, and neither does a node that the user times out.
    const hasWaited = first.event.state.voters.length > 1 && !this.list.hasPendingAction;
    if (type === "timer" && isTimeout && hasWaited) {
      const sentence = describeSilence(first, this.#context);
      this.list.add({ first, prelude: "silence", sentence, shown: [], landmark });
      landmark = null;
    }
    const before = this.#scenes.viewOf(node)?.state ?? null;
    for (const linked of events) this.#scenes.applyNodeEvent(linked);
    this.list.advancePast(events.at(-1)!);
    if (type === "start" || hasChanged(before, events.at(-1)!.event.state)) this.list.forget(node);
    if (topic === null) return;
    if (
      topic === "start" &&
      this.#hasJustCrashed(group) &&
      before?.lastIndex === first.event.state.lastIndex
    )
      return this.list.extendLast(describeReboot(node, before?.role === "leader"));
    if (topic === "victory") this.#missingMajority = null;
    const sentence = DESCRIBERS[topic](group, this.#context);
    this.list.addUnlessRepeated(node, {
      first,
      sentence,
      shown,
      landmark,
      preVote: preVoteOf(group),
    });
    if (topic === "pre-vote" || topic === "step down" || topic === "leader lost")
      this.#maybeExplainMissingMajority(group);
  }

  /** Checks whether a script has crashed the node in the last step, at the same instant. */
  #hasJustCrashed({ main }: NodeGroup): boolean {
    const last = this.list.steps.at(-1);
    if (this.#crash?.node !== main.event.node || this.#crash.step !== last || last?.actor === null)
      return false;
    return last?.landmark === "fault" && last.timeMs === main.timeMs && !this.list.hasPendingAction;
  }

  #maybeExplainMissingMajority({ main }: NodeGroup): void {
    const sentence = describeMissingMajority(main.event.state, this.#context);
    if (sentence !== null && sentence !== this.#missingMajority)
      this.list.add({ first: main, prelude: "no majority", sentence, shown: [], landmark: null });
    this.#missingMajority = sentence;
  }

  addObserverGroup(group: ObserverGroup): void {
    const first = group.events[0]!;
    const { event } = first;
    const shown = group.events.map((linked) => linked.event);
    for (const observed of shown) this.#scenes.applyObserverEvent(observed);
    this.list.advancePast(group.events.at(-1)!);
    if (event.type === "action") return this.list.beginAction();
    if (shown.every(isHarmless) && !this.list.hasPendingAction) return;
    if (event.type === "note") this.list.note = { title: event.title, text: formatNote(event) };
    else if (beginsPhase(event)) this.list.forget();
    if (event.type === "down" || event.type === "partition") this.#electionTerm = 0;
    const isFault = event.type === "down" || event.type === "partition";
    const landmark = event.type === "note" ? "note" : isFault ? "fault" : null;
    const draft = {
      first,
      sentence: describeObserved(shown, this.#context),
      shown,
      landmark,
      preVote: preVoteOfFaults(shown),
    } as const;
    if (event.type === "fault") this.list.addUnlessRepeated(event.from, draft);
    else this.list.add(draft);
    if (event.type === "note") this.list.note = { title: event.title, text: event.text };
    if (event.type === "down" && event.cause === "crashed")
      this.#crash = { node: event.node, step: this.list.steps.at(-1) };
  }

  /** Marks the first sign of each election: a timeout, a transfer, or else the candidacy itself. */
  #landmarkOf({ topic, main: { event, before } }: NodeGroup): Step["landmark"] {
    const { state } = event;
    // The pre-vote has failed, because the leader is alive.
    if (before?.role === "pre-candidate" && state.leader !== null) this.#electionTerm = 0;
    const isTransfer = event.type === "send" && event.message.type === "timeoutNow";
    if (!isTransfer && topic !== "pre-vote" && topic !== "candidacy") return null;
    const term = topic === "candidacy" ? state.term : state.term + 1;
    if (term <= this.#electionTerm) return null;
    this.#electionTerm = term;
    return "election";
  }
}

/** Returns the explanation of a note together with what happens next. */
export function formatNote({ text, next }: Extract<ObserverEvent, { type: "note" }>): string {
  return next === undefined ? text : `${text} ${next}`;
}

/** Returns the part that a node's step plays in a pre-vote, or null if it plays none. */
function preVoteOf({ topic, main: { event } }: NodeGroup): Step["preVote"] {
  const vote = changeOf(event, "vote");
  if (topic === "decision" && vote?.isPreVote)
    return { candidate: vote.candidate, part: vote.result === "granted" ? "other" : "refusal" };
  if (event.state.role !== "pre-candidate") return null;
  if (topic === "tally") return { candidate: event.node, part: "other" };
  const isRequest = topic === "pre-vote" || topic === "request";
  return isRequest ? { candidate: event.node, part: "request" } : null;
}

/** Returns the pre-vote whose messages the network has hit, or null if it has hit any others. */
function preVoteOfFaults(events: readonly ObserverEvent[]): Step["preVote"] {
  const candidates = events.map((event) => {
    if (event.type !== "fault") return null;
    if (event.message.type === "preVote") return event.from;
    return event.message.type === "preVoteReply" ? event.to : null;
  });
  return candidates.includes(null) ? null : { candidate: candidates[0]!, part: "other" };
}

/** Checks whether an event is a heartbeat or heartbeat reply that only arrives late or twice. */
function isHarmless(event: ObserverEvent): boolean {
  if (event.type !== "fault" || !event.message.type.startsWith("heartbeat")) return false;
  return event.fault === "delayed" || event.fault === "duplicated";
}

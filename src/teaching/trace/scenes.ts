/** Tracks the picture of the cluster from step to step. */

import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import type { NodeState, NodeTraceEvent, ObserverEvent } from "../../formats/trace/events.ts";
import { isOldLeader, latestLeaderTerm, quorumOf, termAt } from "./node-state.ts";
import { isRealOutage, type LinkedNodeEvent } from "./order/lanes.ts";
import { advanceState } from "./proven-state.ts";
import type { Arrow, NodeView, Scene } from "./steps.ts";
import { timerAt } from "./timers.ts";
import { changeOf } from "./topics.ts";

/** The number of steps for which deleted entries stay visible. */
const OVERWRITTEN_STEPS = 6;
/** The smallest movement of a timer, as a fraction of its timeout, that makes a new `NodeView`. */
const MIN_TIMER_MOVEMENT = 0.04;

interface TrackedNode {
  view: NodeView;
  /** The node's latest event. Null before its first. */
  last: LinkedNodeEvent | null;
  /** The event after which the state was last derived from the messages of the node, if any. */
  advancedFrom: LinkedNodeEvent | null;
  /** The number of further steps that show `view.overwritten`. */
  overwrittenSteps: number;
}

/** Applies events to the cluster, and produces scenes that share their unchanged parts. */
export class SceneTracker {
  /** The nodes by ascending ID. */
  readonly #nodes: TrackedNode[] = [];
  #cuts: Scene["cuts"] = [];
  #leaderTerm: Term = 0;
  /** For each term, the last of its entries that a majority had synced when a copy was deleted. */
  readonly #majorityIndexes = new Map<Term, LogIndex>();
  /** For each term, the highest commit index that a node had in that term. */
  readonly #commitIndexes = new Map<Term, LogIndex>();
  /** The view that scenes share for each view of a crashed node. */
  readonly #viewsAfterCrash = new WeakMap<NodeView, NodeView>();

  /** The nodes by ascending ID, with the timers of their last scene or event. */
  get nodes(): readonly NodeView[] {
    return this.#nodes.map(({ view }) => view);
  }

  /**
   * Returns the current view of a node, or undefined if no event has mentioned the node. Unlike in
   * a scene, a crashed node still has its unsynced entries, so that a sentence can name them.
   */
  viewOf(id: NodeId): NodeView | undefined {
    return this.#nodes.find(({ view }) => view.id === id)?.view;
  }

  /**
   * Returns the last entry of `term` that a majority had synced before nodes began to delete the
   * entries of that term, or 0 if there is none.
   */
  majorityIndexOfDeleted(term: Term): LogIndex {
    return this.#majorityIndexes.get(term) ?? 0;
  }

  /** Returns the last entry that is known to have been committed before `term`. */
  commitIndexBefore(term: Term): LogIndex {
    let highest = 0;
    for (const [earlier, index] of this.#commitIndexes)
      if (earlier < term) highest = Math.max(highest, index);
    return highest;
  }

  /** Applies an event that a node recorded. */
  applyNodeEvent(linked: LinkedNodeEvent): void {
    const { event } = linked;
    const { state } = event;
    const node = this.#track(event.node);
    if (state.voters !== node.view.state?.voters) for (const id of state.voters) this.#track(id);
    for (const id of state.learners) this.#track(id);
    if (event.type === "receive") this.#track(event.from);
    const deleted = event.changes.length > 0 ? findDeleted(event, node.view.state) : null;
    if (deleted !== null) {
      this.#recordMajority(deleted, state);
      node.overwrittenSteps = OVERWRITTEN_STEPS;
    }
    // A node that `raft ui` cannot reach may still be running and recording.
    const isUnreachable = node.view.down === "unreachable" && event.type !== "start";
    // A crash undoes a deletion that has not been synced.
    const { overwritten } = node.view;
    const isUndone =
      event.type === "start" &&
      overwritten !== null &&
      termAt(state, overwritten.firstIndex) === termAt(overwritten, overwritten.firstIndex);
    node.last = linked;
    node.view = {
      id: event.node,
      state: changeOf(event, "role")?.role === "leader" ? withoutNoop(state) : state,
      down: isUnreachable ? "unreachable" : null,
      isLastKnown: (linked.next?.event.skipped ?? 0) > 0,
      isOldLeader: node.view.isOldLeader,
      overwritten: deleted ?? (isUndone ? null : overwritten),
    };
    if (state.commitIndex > (this.#commitIndexes.get(state.term) ?? 0))
      this.#commitIndexes.set(state.term, state.commitIndex);
    if (state.term > this.#leaderTerm)
      this.#leaderTerm = Math.max(this.#leaderTerm, latestLeaderTerm([state]));
  }

  /**
   * Advances the sender of a received message, if the sender's last events are missing.
   *
   * @returns True if the message is the first proof that they are missing.
   */
  applyToSender(receipt: Extract<NodeTraceEvent, { type: "receive" }>): boolean {
    const node = this.#track(receipt.from);
    const { view } = node;
    if (node.last?.isLastFetched !== true || view.state === null) return false;
    const state = advanceState(view.state, receipt);
    if (state === view.state) return false;
    node.view = { ...view, state, isLastKnown: true };
    const isFirst = node.advancedFrom !== node.last;
    node.advancedFrom = node.last;
    return isFirst;
  }

  /** Applies an event that the simulator or `raft ui` observed. */
  applyObserverEvent(event: ObserverEvent): void {
    if (event.type === "partition") this.#cuts = event.cuts;
    if (event.type === "fault") for (const id of [event.from, event.to]) this.#track(id);
    if (!("node" in event)) return;
    const node = this.#track(event.node);
    if (event.type === "overflow") return;
    const down = event.type === "down" ? event.cause : null;
    node.view = { ...node.view, down, isLastKnown: isRealOutage(event) };
  }

  /** Counts a new step toward the time for which deleted entries stay visible. */
  beginStep(): void {
    for (const node of this.#nodes) node.overwrittenSteps -= 1;
  }

  /**
   * Returns the scene of the current step.
   *
   * @param expired - The node whose election timer runs out in this step, if any.
   */
  takeScene(nowMs: number, arrows: readonly Arrow[], expired: NodeId | null = null): Scene {
    const nodes = this.#nodes.map((node) => {
      const { view } = node;
      const state = runTimer(node, nowMs, view.id === expired);
      const isOld = isRunning(view) && isOldLeader(state, this.#leaderTerm);
      const overwritten = node.overwrittenSteps >= 0 ? view.overwritten : null;
      if (state !== view.state || isOld !== view.isOldLeader || overwritten !== view.overwritten)
        node.view = { ...view, state, isOldLeader: isOld, overwritten };
      return view.down === "crashed" ? this.#viewAfterCrash(node.view) : node.view;
    });
    return { nodes, arrows, cuts: this.#cuts };
  }

  #viewAfterCrash(view: NodeView): NodeView {
    const { state } = view;
    if (state === null || state.durableIndex >= state.lastIndex) return view;
    if (!this.#viewsAfterCrash.has(view))
      this.#viewsAfterCrash.set(view, { ...view, state: withoutUnsyncedEntries(state) });
    return this.#viewsAfterCrash.get(view)!;
  }

  #track(id: NodeId): TrackedNode {
    for (const node of this.#nodes) if (node.view.id === id) return node;
    const flags = { isLastKnown: false, isOldLeader: false };
    const view = { id, state: null, down: null, ...flags, overwritten: null };
    const node = { view, last: null, advancedFrom: null, overwrittenSteps: 0 };
    this.#nodes.push(node);
    this.#nodes.sort((a, b) => a.view.id - b.view.id);
    return node;
  }

  /** Notes which of the entries that a node is about to delete are on a majority (Figure 8). */
  #recordMajority(deleted: NonNullable<NodeView["overwritten"]>, state: NodeState): void {
    for (const { term, firstIndex } of deleted.termRuns) {
      const indexes = state.voters.map((id) => lastSyncedIndex(this.viewOf(id)?.state, term));
      const index = indexes.sort((a, b) => b - a)[quorumOf(state) - 1] ?? 0;
      if (index >= firstIndex && index > this.majorityIndexOfDeleted(term))
        this.#majorityIndexes.set(term, index);
    }
  }
}

/** Checks whether a node's process may still be running. */
function isRunning({ down }: NodeView): boolean {
  return down === null || down === "unreachable" || down === "paused";
}

/** Returns the last entry of `term` that a node has synced, or 0 if there is none. */
function lastSyncedIndex(state: NodeState | null | undefined, term: Term): LogIndex {
  const position = state?.termRuns.findIndex((run) => run.term === term) ?? -1;
  if (!state || position === -1) return 0;
  const endIndex = state.termRuns[position + 1]?.firstIndex ?? Infinity;
  const index = Math.min(endIndex - 1, state.durableIndex);
  return index >= state.termRuns[position]!.firstIndex ? index : 0;
}

/** Returns the entries that an event deleted from the log, or null if it deleted none. */
function findDeleted(event: NodeTraceEvent, before: NodeState | null): NodeView["overwritten"] {
  const truncation = changeOf(event, "truncated");
  if (truncation === undefined) return null;
  const { firstIndex, lastIndex, localEntryTerm: term } = truncation;
  const firstRun = { firstIndex, term };
  // If events are missing, only the term of the first deleted entry is known.
  if (before?.lastIndex !== lastIndex || termAt(before, firstIndex) !== term)
    return { firstIndex, lastIndex: firstIndex, termRuns: [firstRun] };
  const laterRuns = before.termRuns.filter((run) => run.firstIndex > firstIndex);
  return { firstIndex, lastIndex, termRuns: [firstRun, ...laterRuns] };
}

/** Hides the no-op that a new leader's core already counts, because it gets a step of its own. */
function withoutNoop(state: NodeState): NodeState {
  const run = state.termRuns.at(-1);
  if (run?.term !== state.term || run.firstIndex !== state.lastIndex) return state;
  return { ...state, termRuns: state.termRuns.slice(0, -1), lastIndex: state.lastIndex - 1 };
}

/** Removes the entries that a crash erases, because they are only in memory. */
function withoutUnsyncedEntries(state: NodeState): NodeState {
  const lastIndex = state.durableIndex;
  const termRuns = state.termRuns.filter(({ firstIndex }) => firstIndex <= lastIndex);
  return { ...state, termRuns, lastIndex, commitIndex: Math.min(state.commitIndex, lastIndex) };
}

/** Returns a node's state with its timer at `nowMs`. */
function runTimer(
  { view, last }: TrackedNode,
  nowMs: number,
  hasExpired: boolean,
): NodeState | null {
  const { state } = view;
  if (state === null || state.timer === null || last === null) return state;
  if (view.down !== null && !hasExpired) return state;
  const timer = timerAt(last, nowMs) ?? state.timer;
  if (hasExpired) return { ...state, timer: { timeoutMs: timer.timeoutMs, remainingMs: 0 } };
  const movement =
    state.timer.remainingMs / state.timer.timeoutMs - timer.remainingMs / timer.timeoutMs;
  return Math.abs(movement) >= MIN_TIMER_MOVEMENT ? { ...state, timer } : state;
}

/** Records a simulation for the playground, and stops it when the user's next action is due. */

import type { MonotonicMs, NodeId } from "../../base/types.ts";
import type { RuleName } from "../playground/rules.ts";
import { RUN_LIMITS, type SentMessage } from "../playground/run.ts";
import type { SafetyCounts } from "../playground/safety.ts";
import type {
  EntryLabel,
  NodeState,
  NodeTraceEvent,
  TraceEvent,
} from "../../formats/trace/events.ts";
import { hasChanged } from "../trace/node-state.ts";
import { isSameMessage } from "../trace/order/causes.ts";
import type { Moment } from "../trace/steps.ts";
import { type ActionQueue, hasReached } from "./action-queue.ts";
import {
  type DatagramInFlight,
  isTraceEvent,
  Simulation,
  type SimulationPlan,
} from "./simulation.ts";
import { setRulesOff } from "./switches.ts";

/** What the user contributes to a run. */
export interface UserInput {
  readonly rulesOff: readonly RuleName[];
  readonly actions: ActionQueue;
}

/** A `SentMessage` whose end is filled in when its datagram arrives or is dropped. */
type TrackedMessage = Omit<SentMessage, "inFlightUntil"> & { inFlightUntil: Moment | null };

/** A simulation, together with everything that the page shows of it. */
export class RecordedRun {
  readonly simulation: Simulation;
  /** The events since `startRecording`, in the order in which they happened. */
  readonly events: TraceEvent[] = [];
  /** The labels of the entries that were appended before `startRecording`. */
  readonly labels: EntryLabel[] = [];
  readonly messages: SentMessage[] = [];
  readonly safety: SafetyCounts[] = [];
  /** The state after the last event of each node, including the events before `startRecording`. */
  readonly lastStates = new Map<NodeId, NodeState>();
  /** The time at which a node last changed its role, term, vote, leader, log or commit index. */
  lastChangeMs: MonotonicMs = 0;
  /** The number of recorded events from which `simulation.finding` is visible, or null. */
  findingAt: number | null = null;
  readonly input: UserInput;
  /** The recorded messages in each datagram that is in flight. */
  readonly #inFlight = new Map<DatagramInFlight, readonly TrackedMessage[]>();
  #isRecording = false;
  /** The number of events that had been recorded when the safety checker last ran. */
  #checkedEvents = 0;

  constructor(plan: SimulationPlan, input: UserInput) {
    this.input = input;
    setRulesOff([]);
    this.simulation = new Simulation(
      plan,
      (event) => {
        if (isTraceEvent(event)) this.record(event);
      },
      {
        onDeparture: (datagram) => this.#handleDeparture(datagram),
        onArrival: (datagram) => this.endFlight(datagram),
        onChecked: (checks) => this.#handleChecked(checks),
      },
    );
  }

  /** The current simulated time. */
  get nowMs(): MonotonicMs {
    return this.simulation.cluster.nowMs;
  }

  /** The moment of the user's next action. Null if none follows, and during the hidden setup. */
  get nextActionAt(): Moment | null {
    return this.#isRecording ? this.input.actions.nextMoment(this) : null;
  }

  /** Whether the moment of the next action has come. */
  get isActionDue(): boolean {
    const at = this.nextActionAt;
    return at !== null && hasReached(this, at);
  }

  /** Whether the run has reached its limit of events or of simulated time. */
  get isFull(): boolean {
    return (
      this.events.length >= RUN_LIMITS.events || this.simulation.cluster.nowMs >= RUN_LIMITS.timeMs
    );
  }

  /** Whether an action is due, the run is full, or a safety property has been violated. */
  get mustStop(): boolean {
    return this.isActionDue || this.isFull || this.simulation.violations.length > 0;
  }

  /** Runs the cluster until `untilMs`, until `isDone` returns true, or until `mustStop`. */
  async advance(untilMs: MonotonicMs, isDone = (): boolean => false): Promise<void> {
    const { cluster } = this.simulation;
    const shouldStop = (): boolean => this.mustStop || isDone();
    for (;;) {
      // The time of the action can lie between two simulated events, and an event can change it.
      const actionMs = this.nextActionAt?.timeMs;
      const isActionFirst =
        actionMs !== undefined && cluster.nowMs < actionMs && actionMs < untilMs;
      const isRetimed = (): boolean => this.nextActionAt?.timeMs !== actionMs;
      await cluster.run(isActionFirst ? actionMs : untilMs, () => shouldStop() || isRetimed());
      if (shouldStop() || !(isActionFirst || isRetimed())) return;
    }
  }

  /**
   * Keeps the events from now on, and switches off the user's rules. Of earlier events, only the
   * labels of their entries remain.
   */
  startRecording(): void {
    this.#isRecording = true;
    const { rulesOff } = this.input;
    setRulesOff(rulesOff);
    // Even a rule that the run never needs must change the fingerprint, which guards a link.
    this.simulation.cluster.fingerprint.addText(rulesOff.join());
  }

  /** Adds an event of the simulation, or one of the caller's own, such as a note. */
  record(event: TraceEvent): void {
    const recorded = "state" in event ? this.#handleNodeEvent(event) : event;
    if (this.#isRecording) this.events.push(recorded);
  }

  /** Returns the datagram that carries a `SentMessage`, or null if it is not in flight. */
  datagramOf(messageId: number): DatagramInFlight | null {
    for (const [datagram, messages] of this.#inFlight)
      if (messages.some(({ id }) => id === messageId)) return datagram;
    return null;
  }

  /** Notes that the messages in a datagram have arrived or are about to be dropped. */
  endFlight(datagram: DatagramInFlight): void {
    // A later action can come before the action that drops the datagram, but not inside it.
    const events = this.events.length - (this.events.at(-1)?.type === "action" ? 1 : 0);
    for (const message of this.#inFlight.get(datagram) ?? [])
      message.inFlightUntil = { events, timeMs: Math.floor(this.events[events - 1]!.timeMs) };
    this.#inFlight.delete(datagram);
  }

  #handleNodeEvent(event: NodeTraceEvent): NodeTraceEvent {
    const { node, state, timeMs } = event;
    if (hasChanged(this.lastStates.get(node) ?? null, state)) this.lastChangeMs = timeMs;
    this.lastStates.set(node, state);
    // The padding of an entry is not part of its name.
    const entries = event.entries.map((label) => ({ ...label, text: label.text.trimEnd() }));
    if (!this.#isRecording) this.labels.push(...entries);
    return { ...event, entries, state: this.#withNextIndexes(node, state) };
  }

  /** Adds a leader's nextIndex, which the events of a node lack, from the node's core. */
  #withNextIndexes(node: NodeId, state: NodeState): NodeState {
    const core = this.simulation.cluster.machines.get(node)?.node?.replica?.core;
    if (state.role !== "leader" || core === undefined) return state;
    const { peers } = core.status();
    const matchIndexes = peers.map(({ id, matchIndex, nextIndex }) => ({
      id,
      matchIndex,
      nextIndex,
    }));
    return { ...state, matchIndexes };
  }

  /**
   * Starts to track the recorded messages in a datagram. Their "send" events have the current time,
   * because a node records and sends a message in the same iteration of its event loop.
   */
  #handleDeparture(datagram: DatagramInFlight): void {
    const { from, to } = datagram;
    const { nowMs } = this.simulation.cluster;
    const tracked: TrackedMessage[] = [];
    for (let id = this.events.length - 1; this.events[id]?.timeMs === nowMs; id--) {
      const event = this.events[id]!;
      if (event.type !== "send" || event.node !== from || event.to !== to) continue;
      const { message } = event;
      if (datagram.messages.some((carried) => isSameMessage(carried, message)))
        tracked.unshift({ id, from, to, message, inFlightUntil: null });
    }
    if (tracked.length === 0) return;
    this.messages.push(...tracked);
    this.#inFlight.set(datagram, tracked);
  }

  #handleChecked(checks: SafetyCounts["checks"]): void {
    // The checker runs after a whole iteration of a node. Its checks belong to the step that shows
    // the first event of that iteration.
    const events = Math.min(this.#checkedEvents + 1, this.events.length);
    this.#checkedEvents = this.events.length;
    if (this.simulation.finding !== null) this.findingAt ??= events;
    if (checks !== this.safety.at(-1)?.checks) this.safety.push({ events, checks });
  }
}

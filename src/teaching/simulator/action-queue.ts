/** Tells a run when the user's next action is due. */

import type { MonotonicMs } from "../../base/types.ts";
import type { Outcome, SentMessage, TimedAction } from "../playground/run.ts";
import type { TraceEvent } from "../../formats/trace/events.ts";
import type { Moment } from "../trace/steps.ts";

/** The part of a run so far on which the moment of an action can depend. */
export interface RunSoFar {
  readonly events: readonly TraceEvent[];
  readonly messages: readonly SentMessage[];
  readonly nowMs: MonotonicMs;
}

/** The actions that a run has yet to perform, oldest first. */
export interface ActionQueue {
  /** Returns the moment of the next action as far as it is known now, or null if none follows. */
  nextMoment(run: RunSoFar): Moment | null;
  /** Removes the next action, which the caller performs now. Returns null if none is left. */
  take(run: RunSoFar): TimedAction | null;
}

/** Returns whether a run has reached a moment. */
export function hasReached({ events, nowMs }: RunSoFar, moment: Moment): boolean {
  return events.length >= moment.events && nowMs >= moment.timeMs;
}

/** Returns the queue in which each action happens at its own moment. */
export function exactActions(actions: readonly TimedAction[]): ActionQueue {
  let position = 0;
  return {
    nextMoment: () => actions[position]?.at ?? null,
    take: () => actions[position++] ?? null,
  };
}

/** The time by which an event may come earlier or later, and still count as the same event. */
const TOLERANCE_MS = 2;

/**
 * Repeats the actions of an earlier run in a run with other rules. Once the two runs differ, a
 * number of events no longer means the same in both.
 *
 * Each action therefore waits for its cue, which is the event that it followed in the earlier run.
 * If the cue does not come in time, the action happens without it. An action on a message that is
 * not in flight is skipped. Every action gets a new moment, at which an ordinary run repeats it.
 */
export class RetimedActions implements ActionQueue {
  readonly #actions: readonly TimedAction[];
  readonly #earlier: Pick<Outcome, "recording" | "messages">;
  /** The position of each action's event in the earlier run. */
  readonly #positions: readonly number[];
  #next = 0;
  /** The number of the new run's events that have been looked at. */
  #seenCount = 0;
  /** The kinds of the events since the previous action, each with the number of such events. */
  readonly #seenKinds = new Map<string, number>();
  #hasDiverged = false;
  #cue: { readonly kind: string; readonly count: number } | null = null;

  /** @param earlier - The outcome of the run that has performed `actions`. */
  constructor(actions: readonly TimedAction[], earlier: Pick<Outcome, "recording" | "messages">) {
    this.#earlier = earlier;
    this.#positions = earlier.recording.events.flatMap(({ type }, position) =>
      type === "action" ? [position] : [],
    );
    this.#actions = actions.slice(0, this.#positions.length);
    this.#beginAction(0);
  }

  nextMoment(run: RunSoFar): Moment | null {
    this.#observe(run.events);
    for (; this.#next < this.#actions.length; this.#beginAction(this.#next + 1)) {
      const action = this.#actions[this.#next]!;
      const moment = { events: 0, timeMs: this.#dueMs(action, run) };
      if (!hasReached(run, moment) || this.#translate(action, run) !== null) return moment;
    }
    return null;
  }

  take(run: RunSoFar): TimedAction | null {
    this.#observe(run.events);
    while (this.#next < this.#actions.length) {
      const action = this.#translate(this.#actions[this.#next]!, run);
      const position = this.#positions[this.#next]!;
      this.#beginAction(this.#next + 1);
      if (action === null) continue;
      const isUnchanged =
        !this.#hasDiverged &&
        run.events.length === position &&
        run.nowMs === this.#earlier.recording.events[position]!.timeMs;
      const at = { events: run.events.length, timeMs: Math.floor(run.nowMs) };
      return isUnchanged ? action : { ...action, at };
    }
    return null;
  }

  #beginAction(next: number): void {
    this.#next = next;
    this.#seenKinds.clear();
    const start = this.#positions[next - 1] ?? -1;
    const end = this.#actions[next]?.at.events ?? 0;
    const kinds = this.#earlier.recording.events.slice(start + 1, end).map(kindOf);
    const kind = kinds.at(-1);
    const count = kinds.filter((other) => other === kind).length;
    this.#cue = kind === undefined ? null : { kind, count };
  }

  #observe(events: readonly TraceEvent[]): void {
    for (; this.#seenCount < events.length; this.#seenCount++) {
      const event = events[this.#seenCount]!;
      const earlier = this.#earlier.recording.events[this.#seenCount];
      const kind = kindOf(event);
      this.#hasDiverged ||= earlier?.timeMs !== event.timeMs || kindOf(earlier) !== kind;
      this.#seenKinds.set(kind, (this.#seenKinds.get(kind) ?? 0) + 1);
    }
  }

  /** Returns the time, in whole milliseconds, from which the next action is due. */
  #dueMs(action: TimedAction, run: RunSoFar): MonotonicMs {
    const { events } = this.#earlier.recording;
    const { at } = action;
    // The message might otherwise arrive just before the cue.
    const isOnMessage = this.#hasDiverged && "message" in action;
    if (isOnMessage && this.#translate(action, run) !== null) return 0;
    const cue = this.#cue;
    if (cue !== null && (this.#seenKinds.get(cue.kind) ?? 0) < cue.count)
      return Math.ceil(events[this.#positions[this.#next]!]!.timeMs) + TOLERANCE_MS;
    const isAfterSilence = at.timeMs > (events[at.events - 1]?.timeMs ?? 0);
    return isAfterSilence ? at.timeMs : at.timeMs - TOLERANCE_MS;
  }

  /** Returns the action with the new run's ID of its message, or null if that is not in flight. */
  #translate(action: TimedAction, { events, messages }: RunSoFar): TimedAction | null {
    if (!("message" in action)) return action;
    const send = this.#earlier.recording.events[action.message]!;
    const kind = kindOf(send);
    const distanceMs = ({ id }: SentMessage): number => Math.abs(events[id]!.timeMs - send.timeMs);
    const alike = messages.filter(
      (sent) => sent.inFlightUntil === null && kindOf(events[sent.id]!) === kind,
    );
    const found = this.#hasDiverged
      ? alike.find((sent) => distanceMs(sent) <= TOLERANCE_MS)
      : alike.find(({ id }) => id === action.message);
    return found === undefined ? null : { ...action, message: found.id };
  }
}

/** Describes an event without the details that differ between similar runs, such as its time. */
function kindOf(event: TraceEvent): string {
  const node = "node" in event ? event.node : "";
  const from = "from" in event ? event.from : "";
  const to = "to" in event ? event.to : "";
  return `${event.type} ${node} ${from} ${to} ${"message" in event ? event.message.type : ""}`;
}

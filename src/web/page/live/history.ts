/** Accumulates the events and labels of successive updates, within limits. Performs no I/O. */

import type { LogIndex, Term } from "../../../base/types.ts";
import type { EntryLabel, Recording, TraceEvent } from "../../../formats/trace/events.ts";
import type { LiveUpdate } from "../../portable/api.ts";
import { EventHistory } from "../../portable/event-history.ts";

/** The number of events that the page retains, and with which a replay opens. */
export const RETAINED_EVENTS = 10_000;

/** The number of events at which a replay that stays open stops growing. */
export const MAX_REPLAY_EVENTS = 2 * RETAINED_EVENTS;

/** The number of entry labels that the page retains besides those in the events. */
export const RETAINED_LABELS = 5_000;

/** The number of such labels at which a replay that stays open takes no further ones. */
const MAX_REPLAY_LABELS = 2 * RETAINED_LABELS;

/** The recent events and labels that the page has received from one `raft ui` process. */
export class PageHistory {
  readonly events = new EventHistory(RETAINED_EVENTS);
  /** The labels by `keyOf`, in the order in which the server last reported them. */
  readonly #labels = new Map<string, EntryLabel>();
  #eventsSinceElection = Infinity;
  #eventsSinceGap = Infinity;

  /** The retained labels. */
  get labels(): EntryLabel[] {
    return [...this.#labels.values()];
  }

  /** True if the retained events include the end of an election. */
  get hasElection(): boolean {
    return this.#eventsSinceElection < RETAINED_EVENTS;
  }

  /** True if a full buffer, in a node or in the server, has lost events among the retained ones. */
  get hasGap(): boolean {
    return this.#eventsSinceGap < RETAINED_EVENTS;
  }

  /**
   * Adds the events and labels of an update, and forgets the oldest ones beyond the limits.
   *
   * @param isFirst - True for the page's first update. Events missing before it are no gap.
   */
  add(update: Pick<LiveUpdate, "events" | "labels" | "droppedEvents">, isFirst: boolean): void {
    if (update.droppedEvents > 0 && !isFirst) this.#eventsSinceGap = 0;
    for (const event of update.events) {
      this.events.add(event);
      this.#eventsSinceGap = event.type === "overflow" ? 0 : this.#eventsSinceGap + 1;
      this.#eventsSinceElection = isElectionWin(event) ? 0 : this.#eventsSinceElection + 1;
    }
    for (const label of update.labels) {
      const key = keyOf(label.index, label.term);
      this.#labels.delete(key);
      this.#labels.set(key, label);
    }
    for (const key of this.#labels.keys()) {
      if (this.#labels.size <= RETAINED_LABELS) break;
      this.#labels.delete(key);
    }
  }

  /** Returns the label of an entry, or undefined if no recent update has had it. */
  readonly labelOf = (index: LogIndex, term: Term): EntryLabel | undefined =>
    this.#labels.get(keyOf(index, term));
}

/**
 * The recording of an open replay. It only grows, so that the step on the screen never disappears,
 * however busy the cluster is.
 */
export class GrowingRecording {
  readonly #history: PageHistory;
  readonly #labels = new Map<string, EntryLabel>();
  #events: readonly TraceEvent[] = [];
  #cursor = 0;
  /** True if the history had already forgotten its oldest events when the replay opened. */
  readonly isTruncated: boolean;

  /** Starts with all events that `history` has now. */
  constructor(history: PageHistory) {
    this.#history = history;
    this.isTruncated = history.events.read(0).droppedEvents > 0;
    this.extend();
  }

  /** True if the recording takes no further events. */
  get isFull(): boolean {
    return this.#events.length >= MAX_REPLAY_EVENTS;
  }

  /** True if a busy node has left out some of its events. */
  get isSampled(): boolean {
    return this.#events.some((event) => "skipped" in event && event.skipped > 0);
  }

  /** Adds the events and labels that have arrived since the last call. Returns false if none. */
  extend(): boolean {
    if (this.isFull) return false;
    const countBefore = this.#events.length + this.#labels.size;
    for (let hasMore = true; hasMore && !this.isFull;) {
      const next = this.#history.events.read(this.#cursor);
      this.#events = this.#events.concat(next.events);
      ({ cursor: this.#cursor, hasMore } = next);
    }
    for (const label of this.#history.labels) {
      if (this.#labels.size >= MAX_REPLAY_LABELS) break;
      this.#labels.set(keyOf(label.index, label.term), label);
    }
    return this.#events.length + this.#labels.size > countBefore;
  }

  /** Returns the events so far, under the name of the cluster. */
  toRecording(title: string): Recording {
    const labels = [...this.#labels.values()];
    return { title, description: null, command: null, events: this.#events, labels };
  }
}

function keyOf(index: LogIndex, term: Term): string {
  return `${index}/${term}`;
}

function isElectionWin(event: TraceEvent): boolean {
  return (
    "changes" in event &&
    event.changes.some((change) => change.type === "role" && change.role === "leader")
  );
}

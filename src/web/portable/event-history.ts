/** Stores the newest events of a cluster, for any number of pages to read. Performs no I/O. */

import type { NodeId } from "../../base/types.ts";
import type { TraceEvent } from "../../formats/trace/events.ts";
import type { LiveUpdate } from "./api.ts";

/** The number of events that the server retains. */
const MAX_EVENTS = 20_000;
/** The number of events in one response, which amounts to a few megabytes of JSON. */
const MAX_EVENTS_PER_READ = 2_000;

/** A ring buffer of events. A cursor is the number of events that were added before a position. */
export class EventHistory {
  readonly #capacity: number;
  readonly #ring: TraceEvent[] = [];
  #endCursor = 0;
  /** The events that describe each node at the oldest retained position. */
  readonly #baselines = new Map<NodeId, { state?: TraceEvent; down?: TraceEvent }>();

  constructor(capacity = MAX_EVENTS) {
    this.#capacity = capacity;
  }

  /** Adds an event, and evicts the oldest one if the buffer is full. */
  add(event: TraceEvent): void {
    const slot = this.#endCursor++ % this.#capacity;
    const evicted = this.#ring[slot];
    this.#ring[slot] = event;
    if (evicted !== undefined) this.#updateBaseline(evicted);
  }

  /**
   * Returns the next events after `cursor`. If some have been evicted, the result starts with the
   * state of each node after those, so that the replay still shows a quiet or stopped node.
   */
  read(cursor: number): Pick<LiveUpdate, "events" | "cursor" | "droppedEvents" | "hasMore"> {
    const droppedEvents = Math.max(0, this.#endCursor - this.#capacity - cursor);
    const start = Math.min(cursor + droppedEvents, this.#endCursor);
    const end = Math.min(start + MAX_EVENTS_PER_READ, this.#endCursor);
    const baselines = droppedEvents === 0 ? [] : [...this.#baselines.values()];
    const events = baselines.flatMap(({ state, down }) => [state ?? [], down ?? []].flat());
    for (let at = start; at < end; at++) events.push(this.#ring[at % this.#capacity]!);
    return { events, cursor: end, droppedEvents, hasMore: end < this.#endCursor };
  }

  #updateBaseline(event: TraceEvent): void {
    if ("state" in event) {
      const { node, timeMs, state } = event;
      const noEffects = { changes: [], entries: [], folded: 0, skipped: 0 };
      this.#baselines.set(node, { state: { type: "change", node, timeMs, state, ...noEffects } });
    } else if (event.type === "down" || event.type === "up") {
      const { state } = this.#baselines.get(event.node) ?? {};
      this.#baselines.set(event.node, { state, down: event.type === "down" ? event : undefined });
    }
  }
}

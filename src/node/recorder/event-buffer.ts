/** Holds the most recent events of a node until `raft ui` requests them. */

import type { NodeTraceEvent, TraceReport } from "../../formats/trace/events.ts";

/**
 * The number of events that a node retains. The sampler admits fewer than 7,000 replication events
 * in the minute after an election, so the election stays in the buffer for longer than that.
 */
export const MAX_BUFFERED_EVENTS = 8_192;

/**
 * The length of JSON text at which a page of events ends. It bounds the time for which one request
 * occupies the event loop.
 */
export const MAX_PAGE_CHARACTERS = 65_536;

/** Consecutive events from the buffer. */
export type EventPage = Pick<TraceReport, "firstSequence" | "events" | "hasMore">;

/** A ring buffer that numbers its events from 0, and overwrites the oldest one when it is full. */
export class EventBuffer {
  readonly #events: NodeTraceEvent[] = [];
  #nextSequence = 0;

  /** Adds an event under the next sequence number. */
  push(event: NodeTraceEvent): void {
    this.#events[this.#nextSequence % MAX_BUFFERED_EVENTS] = event;
    this.#nextSequence += 1;
  }

  /** Returns the number of events that were added from `fromSequence` on. */
  countFrom(fromSequence: number): number {
    return Math.max(0, this.#nextSequence - fromSequence);
  }

  /**
   * Returns a page that starts at `fromSequence`, or at the oldest event if that one is
   * overwritten. If `fromSequence` is past the newest event, the page is empty and starts at the
   * next sequence number.
   */
  read(fromSequence: number): EventPage {
    const end = this.#nextSequence;
    const firstSequence = Math.min(end, Math.max(fromSequence, end - this.#events.length));
    const events: NodeTraceEvent[] = [];
    let sequence = firstSequence;
    for (let characters = 0; sequence < end && characters < MAX_PAGE_CHARACTERS; sequence += 1) {
      const event = this.#events[sequence % MAX_BUFFERED_EVENTS]!;
      characters += JSON.stringify(event).length;
      events.push(event);
    }
    return { firstSequence, events, hasMore: sequence < end };
  }
}

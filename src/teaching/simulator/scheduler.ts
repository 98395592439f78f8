/** Provides simulated time and the event queue. Time advances only between events. */

import type { MonotonicMs } from "../../base/types.ts";

interface ScheduledEvent {
  readonly atMs: MonotonicMs;
  /**
   * The order in which the event was scheduled. It breaks ties between events with the same time.
   */
  readonly sequence: number;
  /** The callback of the event, or null if the event was canceled. */
  run: (() => void) | null;
}

/**
 * Runs events in order of their simulated time. Events with the same time run in the order in which
 * they were scheduled.
 */
export class Scheduler {
  /** The current simulated time, which starts at 0. */
  nowMs: MonotonicMs = 0;
  /** The number of events that have run. */
  eventCount = 0;
  /** The pending events, as a binary min-heap. */
  readonly #heap: ScheduledEvent[] = [];
  #nextSequence = 0;

  /** Schedules `run` at the simulated time `atMs`, or at the current time if `atMs` has passed. */
  at(atMs: MonotonicMs, run: () => void): ScheduledEvent {
    const event = { atMs: Math.max(atMs, this.nowMs), sequence: this.#nextSequence++, run };
    this.#push(event);
    return event;
  }

  /** Returns the time of the next event, or Infinity if no event is pending. */
  nextEventMs(): MonotonicMs {
    for (let top = this.#heap[0]; top !== undefined; top = this.#heap[0]) {
      if (top.run !== null) return top.atMs;
      this.#pop();
    }
    return Infinity;
  }

  /** Advances the time to the next event and runs that event. Returns false if none is pending. */
  step(): boolean {
    if (this.nextEventMs() === Infinity) return false;
    const { atMs, run } = this.#pop();
    this.nowMs = Math.max(this.nowMs, atMs);
    this.eventCount += 1;
    run?.();
    return true;
  }

  /** Advances the time to `atMs` without running events, but never past the next pending event. */
  advanceTo(atMs: MonotonicMs): void {
    this.nowMs = Math.max(this.nowMs, Math.min(atMs, this.nextEventMs()));
  }

  #push(event: ScheduledEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    while (at > 0) {
      const parentIndex = (at - 1) >> 1;
      const parent = heap[parentIndex];
      if (parent === undefined || !isEarlier(event, parent)) break;
      heap[at] = parent;
      at = parentIndex;
    }
    heap[at] = event;
  }

  #pop(): ScheduledEvent {
    const heap = this.#heap;
    const [top] = heap;
    const last = heap.pop();
    if (top === undefined || last === undefined) throw new Error("no event is scheduled");
    if (heap.length === 0) return top;
    let at = 0;
    for (;;) {
      let childIndex = 2 * at + 1;
      let child = heap[childIndex];
      if (child === undefined) break;
      const right = heap[childIndex + 1];
      if (right !== undefined && isEarlier(right, child)) {
        child = right;
        childIndex += 1;
      }
      if (!isEarlier(child, last)) break;
      heap[at] = child;
      at = childIndex;
    }
    heap[at] = last;
    return top;
  }
}

function isEarlier(a: ScheduledEvent, b: ScheduledEvent): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.sequence < b.sequence);
}

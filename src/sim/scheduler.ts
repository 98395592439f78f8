/** Virtual time: events in the order of their moments, and of their making where two share one.
 *  Time passes only between events. */

import type { MonotonicMs } from "../base/types.ts";

interface ScheduledEvent {
  readonly atMs: MonotonicMs;
  readonly sequence: number;
  /** Null once it was cancelled. */
  run: (() => void) | null;
}

export class Scheduler {
  nowMs: MonotonicMs = 0;
  /** How many events were run. */
  eventCount = 0;
  readonly #heap: ScheduledEvent[] = [];
  #nextSequence = 0;

  /** Runs at `atMs`, or now if that has passed. */
  at(atMs: MonotonicMs, run: () => void): ScheduledEvent {
    const event = { atMs: Math.max(atMs, this.nowMs), sequence: this.#nextSequence++, run };
    this.#push(event);
    return event;
  }

  /** The moment of the next event; Infinity when there is none. */
  nextEventMs(): MonotonicMs {
    for (let top = this.#heap[0]; top !== undefined; top = this.#heap[0]) {
      if (top.run !== null) return top.atMs;
      this.#pop();
    }
    return Infinity;
  }

  /** Runs the next event; false when there is none. */
  step(): boolean {
    if (this.nextEventMs() === Infinity) return false;
    const { atMs, run } = this.#pop();
    this.nowMs = Math.max(this.nowMs, atMs);
    this.eventCount += 1;
    run?.();
    return true;
  }

  /** Lets time pass in which nothing happens. */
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

/** Virtual time: events in the order of their moments, and of their making where two share one.
 *  Time passes only between events. */

import type { CallbackRunner, MonotonicMs, WallMs } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";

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

// ---------------------------------------------------------------------------------------------
// One process from its start to its end: a clock of its own, timers that die with it, and events
// that wait while it is paused.

/** How long a turn of the loop takes: whatever arrives within it shares the next one. */
const LOOP_ITERATION_MS = 0.05;
/** The shortest timer: a deadline that is nearer than numbers can tell must still be reached. */
const MIN_TIMER_MS = 0.01;

/** What a paused process is to do when it goes on. */
interface DeferredEvent {
  readonly run: () => void;
  /** It came from outside: no timer of its own, no disk. */
  readonly isExternal: boolean;
}

export class SimProcess {
  readonly clock: Clock;
  /** False: nothing that it does has an effect any more. */
  alive = true;
  /** The way into what runs in it. */
  callbackRunner: CallbackRunner = (run) => run();
  readonly #scheduler: Scheduler;
  /** Run after every event of this life. */
  readonly #afterEvent: () => void;
  #deferred: DeferredEvent[] | null = null;
  #rate: number;
  #rateChangedAtMs: MonotonicMs;
  #clockAtRateChangeMs = 0;
  #wallClockOffsetMs: number;

  /** `rate`: its milliseconds in one of the world's. `wallClockOffsetMs`: its wall clock at the start of
   *  time. */
  constructor(
    scheduler: Scheduler,
    rate: number,
    wallClockOffsetMs: WallMs,
    afterEvent: () => void,
  ) {
    this.#scheduler = scheduler;
    this.#rate = rate;
    this.#rateChangedAtMs = scheduler.nowMs;
    this.#wallClockOffsetMs = wallClockOffsetMs;
    this.#afterEvent = afterEvent;
    this.clock = {
      monotonicMs: () => this.#monotonicMs(),
      wallMs: () => Math.floor(this.#wallClockOffsetMs + scheduler.nowMs),
      after: (delayMs, run) => {
        const task = this.at(scheduler.nowMs + Math.max(MIN_TIMER_MS, delayMs) / this.#rate, run);
        return () => {
          task.run = null;
        };
      },
      defer: (run) => void this.at(scheduler.nowMs + LOOP_ITERATION_MS, run),
    };
  }

  get paused(): boolean {
    return this.#deferred !== null;
  }

  /** Runs in this process at the world's moment `atMs`: never after its end, and not before the end
   *  of a pause. `run` null cancels it, during a pause too. */
  at(atMs: MonotonicMs, run: () => void): { run: (() => void) | null } {
    const task: { run: (() => void) | null } = { run };
    this.#scheduler.at(atMs, () => {
      if (task.run !== null) this.#dispatch(() => task.run?.(), false);
    });
    return task;
  }

  /** Runs what arrived from outside: now, or when the pause ends. */
  deliver(run: () => void): void {
    this.#dispatch(run, true);
  }

  /** SIGSTOP. */
  pause(): void {
    this.#deferred ??= [];
  }

  /** SIGCONT: everything that came meanwhile is there at once, each an event of its own, as it
   *  came. A loop may as well look at its sockets before its timers: then a process takes in what
   *  isExternal while it does not know yet how long it stood still. */
  resume(order: "arrival order" | "sockets first" = "arrival order"): void {
    const deferred = this.#deferred ?? [];
    this.#deferred = null;
    const late = order === "arrival order" ? [] : deferred.filter(({ isExternal }) => !isExternal);
    const first = late.length === 0 ? deferred : deferred.filter(({ isExternal }) => isExternal);
    for (const { run, isExternal } of [...first, ...late])
      this.#scheduler.at(this.#scheduler.nowMs, () => this.#dispatch(run, isExternal));
  }

  /** From now on its clock runs at another rate. */
  setClockRate(rate: number): void {
    this.#clockAtRateChangeMs = this.#monotonicMs();
    this.#rateChangedAtMs = this.#scheduler.nowMs;
    this.#rate = rate;
  }

  jumpWallClock(byMs: number): void {
    this.#wallClockOffsetMs += byMs;
  }

  #dispatch(run: () => void, isExternal: boolean): void {
    if (!this.alive) return;
    if (this.#deferred !== null) {
      this.#deferred.push({ run, isExternal });
      return;
    }
    this.callbackRunner(run);
    this.#afterEvent();
  }

  #monotonicMs(): MonotonicMs {
    return this.#clockAtRateChangeMs + (this.#scheduler.nowMs - this.#rateChangedAtMs) * this.#rate;
  }
}

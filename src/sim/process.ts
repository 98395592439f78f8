/** TODO */

import type { CallbackRunner, MonotonicMs, WallMs } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import type { Scheduler } from "./scheduler.ts";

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

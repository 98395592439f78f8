/**
 * Simulates one operating system process, with its own clock and timers. The process can be paused,
 * resumed and killed.
 */

import type { CallbackRunner, MonotonicMs, WallMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Scheduler } from "./scheduler.ts";

/** The time that a correct wall clock shows at simulated time 0. */
export const START_WALL_MS: WallMs = 1_700_000_000_000;

/**
 * The simulated duration of one event loop iteration. Datagrams that arrive within this time are
 * handled together in the next iteration.
 */
const LOOP_ITERATION_MS = 0.05;

/**
 * The shortest timer delay. Without a minimum, a tiny delay could be lost in floating-point
 * rounding, and the clock would never reach the timer's deadline.
 */
const MIN_TIMER_MS = 0.01;

/** An event that became due while the process was paused, and that runs when it resumes. */
interface DeferredEvent {
  readonly run: () => void;
  /** True for an incoming datagram, and false for a timer or a disk completion. */
  readonly isExternal: boolean;
}

/** One simulated process, from its start to its exit. A restart creates a new `SimProcess`. */
export class SimProcess {
  readonly clock: Clock;
  /**
   * The wrapper through which every event of this process runs. A node installs its own wrapper.
   */
  callbackRunner: CallbackRunner = (run) => run();
  readonly #scheduler: Scheduler;
  /** A callback that runs after every event of this process. */
  readonly #afterEvent: () => void;
  /** The events that wait for the process to resume, or null if the process is not paused. */
  #deferred: DeferredEvent[] | null = null;
  /** The callbacks that wait for the exit, or null once the process has exited. */
  #exitHandlers: (() => void)[] | null = [];
  #rate: number;
  #rateChangedAtMs: MonotonicMs;
  #clockAtRateChangeMs = 0;
  #wallClockOffsetMs: number;

  /**
   * Creates a running process.
   *
   * @param rate - The number of milliseconds that pass on the process's monotonic clock in one
   *   millisecond of simulated time.
   * @param wallClockOffsetMs - The wall-clock time of the process at simulated time 0.
   */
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

  /** False once the process has exited or been killed. Its remaining events are then discarded. */
  get alive(): boolean {
    return this.#exitHandlers !== null;
  }

  /** Ends the process. */
  exit(): void {
    const handlers = this.#exitHandlers ?? [];
    this.#exitHandlers = null;
    for (const handler of handlers) handler();
  }

  /** Calls `handler` when the process ends, for example to end a child process. */
  onExit(handler: () => void): void {
    this.#exitHandlers?.push(handler);
  }

  /** Whether the process has been paused with `pause` and not yet resumed. */
  get paused(): boolean {
    return this.#deferred !== null;
  }

  /**
   * Schedules `run` in this process at the simulated time `atMs`. The callback waits while the
   * process is paused, and never runs if the process has died.
   *
   * @returns A handle. Set its `run` to null to cancel the callback, even during a pause.
   */
  at(atMs: MonotonicMs, run: () => void): { run: (() => void) | null } {
    const task: { run: (() => void) | null } = { run };
    this.#scheduler.at(atMs, () => {
      if (task.run !== null) this.#dispatch(() => task.run?.(), false);
    });
    return task;
  }

  /** Runs the handler for an incoming datagram now, or after the pause if the process is paused. */
  deliver(run: () => void): void {
    this.#dispatch(run, true);
  }

  /** Pauses the process, as SIGSTOP does. */
  pause(): void {
    this.#deferred ??= [];
  }

  /**
   * Resumes the process, as SIGCONT does, and schedules all events that became due during the
   * pause.
   *
   * @param order - With "sockets first", datagrams are handled before timers, as a real event loop
   *   may do. The process then handles datagrams before it notices how long it was paused.
   */
  resume(order: "arrival order" | "sockets first" = "arrival order"): void {
    const deferred = this.#deferred ?? [];
    this.#deferred = null;
    const late = order === "arrival order" ? [] : deferred.filter(({ isExternal }) => !isExternal);
    const first = late.length === 0 ? deferred : deferred.filter(({ isExternal }) => isExternal);
    for (const { run, isExternal } of [...first, ...late])
      this.#scheduler.at(this.#scheduler.nowMs, () => this.#dispatch(run, isExternal));
  }

  /**
   * Changes the rate of the process's monotonic clock from now on, without making the clock jump.
   */
  setClockRate(rate: number): void {
    this.#clockAtRateChangeMs = this.#monotonicMs();
    this.#rateChangedAtMs = this.#scheduler.nowMs;
    this.#rate = rate;
  }

  /** Moves the wall clock of the process forward by `byMs`, or backward if `byMs` is negative. */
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

/**
 * Reads the system clock. Other code receives a `Clock`, so that a simulation can substitute
 * virtual time and reproduce a run exactly. The exception is posix/boot-clock.ts, which reads a
 * clock that also counts the time for which the machine sleeps.
 */

import { onAbort } from "../abort.ts";
import { formatTimeOfDay } from "../text.ts";
import type { MonotonicMs, WallMs } from "../types.ts";

/** A source of time and timers. */
export interface Clock {
  /** Returns the time on a clock that never jumps. Use it for all timeouts and durations. */
  readonly monotonicMs: () => MonotonicMs;
  /** Returns the time since 1970. This clock can jump in either direction. */
  readonly wallMs: () => WallMs;
  /** Calls `run` once after `delayMs`. Returns a function that cancels the call. */
  readonly after: (delayMs: number, run: () => void) => () => void;
  /** Calls `run` once, after the event loop has handled the I/O events that are already pending. */
  readonly defer: (run: () => void) => void;
}

/**
 * How late periodic maintenance may run. The slack lets maintenance share the wakeup for the next
 * heartbeat, because a separate wakeup would cost an idle process more than the work itself.
 */
export const MAINTENANCE_SLACK_MS = 100;

/** The smallest jump of the wall clock that counts as a suspension. Smaller ones are jitter. */
const MIN_SUSPENSION_MS = 50;

/**
 * Calls `run` after `delayMs`, but only once the event loop has also handled pending I/O.
 *
 * If a process has been suspended, its timers fire before it reads its sockets. With a plain timer,
 * a follower would then suspect its leader although heartbeats are waiting in the socket.
 *
 * @returns A function that cancels the timer.
 */
export function afterPendingIo(clock: Clock, delayMs: number, run: () => void): () => void {
  return clock.after(delayMs, () => clock.defer(run));
}

/** Resolves after `delayMs`, or as soon as `signal` is aborted. Never rejects. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted === true) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = (): void => {
      cancelTimer();
      removeAbortHandler();
      resolve();
    };
    const cancelTimer = clock.after(delayMs, finish);
    const removeAbortHandler = onAbort(signal, finish);
  });
}

/**
 * Returns a function that reads a monotonic clock which also counts the time for which the machine
 * was suspended. Unlike posix/boot-clock.ts, it needs no native code.
 *
 * `Clock.monotonicMs` stands still during a suspension, but the wall clock does not. Every jump of
 * the wall clock ahead of the monotonic clock is therefore added to the result. Setting the wall
 * clock forward has the same effect, so the result can run ahead of real time, but never goes back.
 */
export function sleepAwareClock(clock: Pick<Clock, "monotonicMs" | "wallMs">): () => number {
  let lastOffsetMs = clock.wallMs() - clock.monotonicMs();
  let suspendedMs = 0;
  return () => {
    const nowMs = clock.monotonicMs();
    const offsetMs = clock.wallMs() - nowMs;
    if (offsetMs - lastOffsetMs >= MIN_SUSPENSION_MS) suspendedMs += offsetMs - lastOffsetMs;
    lastOffsetMs = offsetMs;
    return nowMs + suspendedMs;
  };
}

/** The longest delay of `setTimeout`, about 25 days. With a longer one, it fires after 1 ms. */
const MAX_TIMER_DELAY_MS = 2 ** 31 - 1;

/** The globals that `systemClock` uses, and that the fake timers of a user's test replace. */
const TIME_GLOBALS = ["Date", "performance", "setTimeout", "clearTimeout", "setImmediate"] as const;
type TimeGlobals = Pick<typeof globalThis, (typeof TIME_GLOBALS)[number]>;

/**
 * Returns the runtime's own timers and clocks. A client must keep using them under fake timers,
 * because the cluster runs in real time. Besides, a test discards the pending fake timers when it
 * ends, so the client would wait for them forever.
 */
function captureTimeGlobals(): TimeGlobals {
  // The timers may be fake already. Vitest and Jest use @sinonjs/fake-timers, which keeps each
  // original in a property such as `Date.clock._setTimeout`. A spy can hide one global's `clock`.
  const fakeClock = TIME_GLOBALS.map(
    (name) => (globalThis[name] as { clock?: Record<string, unknown> } | undefined)?.clock,
  ).find((clock) => clock !== undefined);
  const captured = TIME_GLOBALS.map(
    (name) => [name, fakeClock?.[`_${name}`] ?? globalThis[name]] as const,
  );
  // Other fakes hide the original, but have another function name or a spy's property `mock`.
  // Keeping one would break the client even after the test, so the clock then follows the globals.
  const areOriginals = captured.every(
    ([name, value]) =>
      name === "performance" ||
      (typeof value === "function" && value.name === name && !("mock" in value)),
  );
  return areOriginals ? (Object.fromEntries(captured) as TimeGlobals) : globalThis;
}

const timeGlobals = captureTimeGlobals();

/** The real clock of the operating system. */
export const systemClock: Clock = {
  monotonicMs: () => timeGlobals.performance.now(),
  wallMs: () => timeGlobals.Date.now(),
  after(delayMs, run) {
    const { setTimeout, clearTimeout } = timeGlobals;
    const timer = setTimeout(run, Math.min(Math.max(0, delayMs), MAX_TIMER_DELAY_MS));
    return () => clearTimeout(timer);
  },
  defer(run) {
    timeGlobals.setImmediate(run);
  },
};

/** Formats a wall-clock time as "14:05" in the local time zone. */
export function formatHourAndMinute(wallMs: WallMs): string {
  return formatTimeOfDay(new Date(wallMs)).slice(0, 5);
}

/**
 * Formats an RFC 3339 timestamp, such as "2026-11-14T14:05:02.318+01:00". It uses the local time
 * zone, to match the times of day that appear inside messages. If the time is outside the range of
 * a Date, as it can be in a forged file, it returns the number, such as "9000000000000000ms".
 */
export function formatTimestamp(timeMs: WallMs): string {
  const offsetMs = -new Date(timeMs).getTimezoneOffset() * 60_000;
  const local = new Date(timeMs + offsetMs).toJSON() as string | null;
  if (local === null) return `${timeMs}ms`;
  if (offsetMs === 0) return local;
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, 16);
  return local.replace("Z", `${offsetMs < 0 ? "-" : "+"}${offset}`);
}

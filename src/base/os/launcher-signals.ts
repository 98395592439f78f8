/**
 * Defines which signals the `raft` command of the npm package forwards to the executable, and lets
 * the executable recognize those that it has also received directly.
 */

import { constants } from "node:os";
import type { Clock } from "./clock.ts";

/** The environment variable in which the launcher (npm/launcher.ts) states its process ID. */
export const LAUNCHER_VARIABLE = "RAFT_LAUNCHER_PID";

/** The signals that the launcher forwards, except on Windows. */
export const FORWARDED_SIGNALS = [
  "SIGINT",
  "SIGTERM",
  "SIGHUP",
  "SIGQUIT",
  "SIGUSR1",
  "SIGUSR2",
] as const;

/** The time within which a repeated signal counts as a copy of the first. */
const DUPLICATE_WINDOW_MS = 1_000;

/** Reports whether the launcher is the parent of this process. */
export function hasLauncher(): boolean {
  return process.env[LAUNCHER_VARIABLE] === String(process.ppid);
}

/**
 * Returns a function that reports whether a signal, given by its number, is a copy of an earlier
 * one. Under the launcher, one Ctrl-C arrives from the terminal, from the launcher, and possibly
 * from npm. Without a launcher, no signal is a copy.
 */
export function createDuplicateDetector(
  clock: Pick<Clock, "monotonicMs">,
): (signal: number) => boolean {
  const names = hasLauncher() ? FORWARDED_SIGNALS : [];
  const acceptedMs = new Map(names.map((name) => [constants.signals[name], -Infinity]));
  return (signal) => {
    const previousMs = acceptedMs.get(signal);
    if (previousMs === undefined) return false;
    const nowMs = clock.monotonicMs();
    if (nowMs - previousMs < DUPLICATE_WINDOW_MS) return true;
    acceptedMs.set(signal, nowMs);
    return false;
  };
}

/** The messages and constants that the watchdog process and its parent process share. */

import { constants } from "node:os";
import type { Launch } from "../base/os/posix/launch.ts";
import type { TrackedProcess } from "../base/os/posix/process-tracker.ts";
import type { ProcessEvent, RunResult } from "./types.ts";

/** The hidden command-line argument that makes the raft executable run as a watchdog. */
export const WATCHDOG_ARGUMENT = "_watchdog";

/** The watchdog's process name. It omits "raft", so that `pkill -9 raft` spares the watchdog. */
export const WATCHDOG_NAME = "lock-watchdog";

/** The signals that ask `raft lock` itself to stop, and are not only meant for its command. */
export const STOP_SIGNALS: readonly number[] = [
  constants.signals.SIGINT,
  constants.signals.SIGQUIT,
  constants.signals.SIGTERM,
];

/** A request to the watchdog to run a command as soon as a renewal of its lease is confirmed. */
export interface RunMessage {
  readonly type: "run";
  readonly launch: Launch;
  /** The TTL of the lease. */
  readonly ttlMs: number;
  /** The marker for the run's `ProcessTracker`. */
  readonly marker: string;
}

/** A message to the watchdog. Apart from "run", each one carries a call of `RunningCommand`. */
export type MessageToWatchdog =
  | RunMessage
  | { readonly type: "renewed"; readonly sentMs: number }
  | { readonly type: "lease lost" }
  | { readonly type: "signal"; readonly signal: number; readonly isStop: boolean };

/** A message from the watchdog to its parent process. */
export type MessageFromWatchdog =
  | { readonly type: "ready" }
  | { readonly type: "lease expiring" }
  /** The command's processes, for the case that the watchdog dies. Not used on Linux. */
  | { readonly type: "tracked"; readonly processes: readonly TrackedProcess[] }
  | Exclude<ProcessEvent, { type: "watchdog died" }>
  | ({ readonly type: "finished" } & RunResult);

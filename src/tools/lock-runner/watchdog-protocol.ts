/** The messages and constants that the watchdog process and its parent process share. */

import { constants } from "node:os";
import type { Launch } from "../../base/os/posix/launch.ts";
import type { KillCause, RunResult } from "./types.ts";

/** The hidden command-line argument that makes the raft executable run as a watchdog. */
export const WATCHDOG_ARGUMENT = "_watchdog";

/** The watchdog's process name. It omits "raft", so that `pkill -9 raft` spares the watchdog. */
export const WATCHDOG_NAME = "lock-watchdog";

/** The interval at which SIGKILL is repeated, for processes that were forked in the meantime. */
export const KILL_INTERVAL_MS = 20;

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
  | { readonly type: "background running"; readonly pids: readonly number[] }
  | { readonly type: "background terminated" }
  | { readonly type: "killed"; readonly cause: KillCause }
  | ({ readonly type: "finished" } & RunResult);

/** Kills the processes of a command, and finds out whether that has worked. */

import { constants } from "node:os";
import { type Clock, sleep } from "../base/os/clock.ts";
import { sendSignal } from "../base/os/posix/signals.ts";

/** The interval at which SIGKILL is repeated, for processes that were forked in the meantime. */
const KILL_INTERVAL_MS = 20;
/**
 * The time for which a process that cannot be killed may still exit, as when its child has died.
 */
const GIVE_UP_MS = 1_000;

/**
 * Sends SIGKILL repeatedly, until no process is left or the system keeps refusing to deliver it.
 *
 * @param listRemaining - Returns the IDs of the processes, or null if none is left. The list is
 *   empty if the system hides the remaining ones, as it can for those of other users.
 * @returns Null if all processes have exited, and otherwise the known IDs of those that still run.
 */
export async function killProcesses(
  listRemaining: () => readonly number[] | null,
  clock: Clock,
): Promise<readonly number[] | null> {
  let refusedSinceMs: number | null = null;
  for (let pids = listRemaining(); pids !== null; pids = listRemaining()) {
    const refused = pids.filter((pid) => !sendSignal(pid, constants.signals.SIGKILL));
    const nowMs = clock.monotonicMs();
    refusedSinceMs = refused.length > 0 || pids.length === 0 ? (refusedSinceMs ?? nowMs) : null;
    if (refusedSinceMs !== null && nowMs - refusedSinceMs >= GIVE_UP_MS) return refused;
    await sleep(clock, KILL_INTERVAL_MS);
  }
  return null;
}

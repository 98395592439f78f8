/** Signals the process of a node on this machine, and waits until it has exited. */

import { advice } from "../../diagnostics/format.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { sleep, systemClock } from "../../base/os/clock.ts";
import { toDiskError } from "../../base/os/disk.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import { readLockState } from "./node-data.ts";

/** The interval at which a data directory's lock is checked while waiting for its node to exit. */
const EXIT_POLL_INTERVAL_MS = 20;

/**
 * Sends SIGTERM, or SIGKILL if `kill` is set, to the process that holds a node's directory. The PID
 * is looked up again here, because an earlier one may have been reused by now.
 *
 * @throws {CommandError} With exit code 4 if this process cannot signal the node.
 */
export function signalNode({ id, directory }: LocalNode, kill: boolean): void {
  const lock = readLockState(directory);
  if (lock === null) return;
  const prefix = `cannot stop node ${id}: it does not respond, and`;
  const pid = lock.holder?.pid ?? null;
  if (pid === null) {
    throw new CommandError(
      `${prefix} its process cannot be identified, so no signal was sent\n` +
        "If the node runs in a container, run this command in that container or on its host.",
      EXIT.notApplied,
    );
  }
  try {
    process.kill(pid, kill ? "SIGKILL" : "SIGTERM");
  } catch (error) {
    // An error other than EPERM means that the process has exited in the meantime.
    if (toDiskError(error, directory).code !== "EPERM") return;
    throw new CommandError(
      `${prefix} its process belongs to another user\n` +
        advice("To stop it as root:", `sudo kill ${kill ? "-9 " : ""}${pid}`),
      EXIT.notApplied,
    );
  }
}

/**
 * Waits until the node's process has released its data directory. Returns false if `timeoutMs`
 * passes or `signal` is aborted first.
 */
export async function waitForNodeExit(
  node: LocalNode,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  for (
    let waitedMs = 0;
    waitedMs < timeoutMs && !signal.aborted;
    waitedMs += EXIT_POLL_INTERVAL_MS
  ) {
    if (hasNodeExited(node)) return true;
    await sleep(systemClock, EXIT_POLL_INTERVAL_MS, signal);
  }
  return false;
}

/** Reports whether the process that `holder` describes has released the node's data directory. */
export function hasNodeExited({ holder, directory }: LocalNode): boolean {
  const now = readLockState(directory);
  // A new holder also means that the node has exited, because a service manager may restart it.
  return now === null || (now.holder !== null && now.holder.sinceMs !== holder?.sinceMs);
}

/** Runs a command while holding a cluster-wide lock, for `raft lock`. */

import { HeldLease } from "./held-lease.ts";
import type { Supervisor } from "./supervisor.ts";
import type { SupervisorOutcome } from "./types.ts";

/** The options of {@link runWithLock}. */
export interface RunWithLockOptions {
  /** The TTL to request for the lock's lease. The cluster may grant a longer one. */
  readonly ttlMs: number;
  /** True to wait while another client holds the lock or the cluster is unavailable. */
  readonly shouldWait: boolean;
  /** True to acquire the lock again and restart the command after the lock was lost. */
  readonly shouldRestart: boolean;
}

/**
 * Acquires the lock called `name`, runs the command, and releases the lock when the command and all
 * of its descendants have exited.
 *
 * @returns The outcome "exited", "lock busy", "lock lost", "start failed" or "interrupted".
 * @throws {RaftError} If the cluster rejects the request, or is unavailable and `shouldWait` is
 *   false.
 */
export function runWithLock(
  supervisor: Supervisor,
  name: string,
  { ttlMs, shouldWait, shouldRestart }: RunWithLockOptions,
): Promise<SupervisorOutcome> {
  const { onEvent } = supervisor.dependencies;
  const retryTimeoutMs = shouldWait ? Infinity : 0;
  const request = { ttlMs, shouldWait, retryTimeoutMs } as const;
  return supervisor.untilInterrupted(async () => {
    for (;;) {
      const acquisition = await supervisor.acquire(name, request);
      if (!acquisition.acquired) return { type: "lock busy", lease: acquisition.current };
      const { lease } = acquisition;
      onEvent({ type: "lock acquired", lease });
      const heldLease = new HeldLease(supervisor, lease);
      const result = await heldLease.runCommand();
      const { wasStarted, exitCode, isLost, startError } = result;
      if (isLost) onEvent({ type: "lock lost", lease, isRestartEnabled: shouldRestart });
      await heldLease.release();
      if (isLost) {
        if (!shouldRestart || supervisor.stopping.aborted) return { type: "lock lost" };
        onEvent({ type: "reacquiring", lease });
        continue;
      }
      if (wasStarted) return { type: "exited", exitCode };
      if (startError !== null) return { type: "start failed", reason: startError, exitCode };
      // Unless a signal canceled the start, the lock was lost before the command could start. The
      // next iteration then acquires the lock again.
      supervisor.throwIfStopping();
    }
  });
}

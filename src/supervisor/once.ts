/** Runs a command at most once per key across the cluster, for `raft once`. */

import { DEFAULT_TTL_MS } from "../base/limits.ts";
import { HeldLease } from "./held-lease.ts";
import type { Supervisor } from "./supervisor.ts";
import type { SupervisorOutcome } from "./types.ts";

/** The time for which a run-once job waits for the cluster to have a leader. */
const LEADER_WAIT_TIMEOUT_MS = 600_000;

/**
 * Runs the command unless another process has already started the job called `key`, and records the
 * command's exit code in the cluster.
 *
 * @returns The outcome "exited", "job skipped", "job outcome unknown", "start failed" or
 *   "interrupted".
 * @throws {RaftError} If the cluster rejects a request, or has no leader for ten minutes.
 */
export function runOnce(supervisor: Supervisor, key: string): Promise<SupervisorOutcome> {
  const { client, clock, onEvent } = supervisor.dependencies;
  return supervisor.untilInterrupted(async () => {
    const acquisition = await supervisor.acquire(key, {
      kind: "once",
      ttlMs: DEFAULT_TTL_MS,
      shouldWait: false,
      retryTimeoutMs: LEADER_WAIT_TIMEOUT_MS,
    });
    if (!acquisition.acquired) return { type: "job skipped", lease: acquisition.current };
    const { lease } = acquisition;
    onEvent({ type: "job started", lease });
    const startMs = clock.monotonicMs();
    // The renewals only show other users that the job is alive. The job continues if they fail.
    const heldLease = new HeldLease(supervisor, lease);
    const { wasStarted, exitCode, isLost, startError } = await supervisor.runCommand(
      { ttlMs: Infinity, input: null, environment: {} },
      (command) => command.recordRenewal(0),
    );
    await heldLease.release();
    if (!wasStarted) {
      await supervisor.undoAcquire(key, "once", lease.holder?.id);
      if (startError === null) return supervisor.interruptedOutcome();
      return { type: "start failed", reason: startError, exitCode };
    }
    // If the watchdog died, the job stays listed as unfinished, because its exit code is unknown.
    if (isLost) return { type: "job outcome unknown", key };
    const completion = { exit: exitCode, tookMs: clock.monotonicMs() - startMs };
    await supervisor.retry(
      () => client.completeJob(key, lease.token, completion),
      LEADER_WAIT_TIMEOUT_MS,
    );
    return { type: "exited", exitCode };
  });
}

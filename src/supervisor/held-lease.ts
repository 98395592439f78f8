/** Renews a lease from its acquisition until it is lost or released, and runs commands under it. */

import { ignoreRaftError, type RaftError } from "../client/errors.ts";
import { KILL_FRACTION, TERMINATE_FRACTION } from "../client/lease-deadlines.ts";
import { renewPeriodically } from "../client/lease-renewal.ts";
import type { Lease } from "../protocol/leases.ts";
import type { Supervisor } from "./supervisor.ts";
import type { RunningCommand, RunResult } from "./types.ts";

/** A lease that this process has acquired. The constructor starts the renewals. */
export class HeldLease {
  readonly #supervisor: Supervisor;
  readonly #lease: Lease;
  readonly #renewalController = new AbortController();
  /** The boot-clock time at which the last confirmed renewal was first sent, or null if none. */
  #renewalSentMs: number | null = null;
  #isLost = false;
  #runningCommand: RunningCommand | null = null;

  constructor(supervisor: Supervisor, lease: Lease) {
    this.#supervisor = supervisor;
    this.#lease = lease;
    const { client, clock, sinceBootMs } = supervisor.dependencies;
    void renewPeriodically(lease, {
      client,
      clock,
      leaseClockMs: sinceBootMs,
      signal: this.ended,
      onRenewed: (sentMs) => this.#handleRenewal(sentMs),
      onLost: (replacement) => this.#handleLoss(replacement),
    });
  }

  /** An `AbortSignal` that is aborted when the lease is lost, is about to expire or is released. */
  get ended(): AbortSignal {
    return this.#renewalController.signal;
  }

  /**
   * Runs the command for as long as renewals of the lease are confirmed. The command receives the
   * lease in RAFT_LOCK and RAFT_LOCK_TOKEN, which `raft send` uses to fence its appends.
   */
  async runCommand(): Promise<RunResult> {
    const { name, token, ttlMs } = this.#lease;
    const variables = { RAFT_LOCK: name, RAFT_LOCK_TOKEN: String(token) };
    const options = { environment: variables, ttlMs };
    const result = await this.#supervisor.runCommand(options, (command) => {
      this.#runningCommand = command;
      if (this.#isLost) command.handleLeaseLost();
      else if (this.#renewalSentMs !== null) command.recordRenewal(this.#renewalSentMs);
      void command.leaseExpiring.then(() => this.#handleExpiring());
    });
    this.#runningCommand = null;
    return result;
  }

  /**
   * Stops the renewals and releases the lease. Call this method only when no command is running.
   *
   * A failed release is ignored, because the lease then expires after its TTL.
   */
  async release(): Promise<void> {
    this.#renewalController.abort();
    const { name, token } = this.#lease;
    if (this.#isLost) return;
    await this.#supervisor.dependencies.client.release(name, token).catch(ignoreRaftError);
  }

  /**
   * Stops the renewals after the watchdog has sent SIGTERM to the command. The command is stopped
   * even if a later renewal succeeds, so renewing would only delay the next holder.
   */
  #handleExpiring(): void {
    this.#renewalController.abort();
    const { ttlMs } = this.#lease;
    this.#supervisor.dependencies.onEvent({
      type: "lease expiring",
      lease: this.#lease,
      unrenewedMs: ttlMs * TERMINATE_FRACTION,
      killInMs: ttlMs * (KILL_FRACTION - TERMINATE_FRACTION),
    });
  }

  #handleRenewal(sentMs: number): void {
    this.#renewalSentMs = sentMs;
    this.#runningCommand?.recordRenewal(sentMs);
  }

  #handleLoss(replacement: RaftError | null): void {
    if (replacement !== null)
      this.#supervisor.dependencies.onEvent({ type: "cluster replaced", error: replacement });
    this.#isLost = true;
    this.#renewalController.abort();
    this.#runningCommand?.handleLeaseLost();
  }
}

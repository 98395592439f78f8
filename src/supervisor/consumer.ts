/** Runs a command for each log entry and saves the offset in the cluster, for `raft consume`. */

import { DEFAULT_TTL_MS } from "../base/limits.ts";
import type { LogIndex } from "../base/types.ts";
import { ignoreRaftError } from "../client/errors.ts";
import type { LogEntry } from "../client/types.ts";
import { sleep } from "../os/clock.ts";
import { randomId, systemEntropy } from "../os/entropy.ts";
import { userAtHost } from "../os/host.ts";
import { type Lease } from "../protocol/leases.ts";
import { firstIndexAfterTrim, isNameConflict } from "./client-errors.ts";
import { HeldLease } from "./held-lease.ts";
import { OffsetTracker } from "./offset-tracker.ts";
import type { LeaseClient, Supervisor, SupervisorDependencies } from "./supervisor.ts";
import type { SupervisorOutcome } from "./types.ts";

/** The interval at which a consumer saves its offset in the cluster, if the offset has changed. */
const SAVE_INTERVAL_MS = 1_000;
/** The interval at which a paused consumer checks whether its offset has been saved. */
const SAVE_POLL_INTERVAL_MS = SAVE_INTERVAL_MS / 10;
/** The delay before a failed entry is retried for the first time. It doubles after each failure. */
const MIN_RETRY_DELAY_MS = 1_000;
const MAX_RETRY_DELAY_MS = 60_000;
/** The interval at which a consumer that waits to retry an entry checks if its offset was moved. */
const MOVE_CHECK_INTERVAL_MS = 1_000;

/** The options of {@link runConsumer}. */
export interface RunConsumerOptions {
  /** The TTL to request for the consumer's lease. The cluster may grant a longer one. */
  readonly ttlMs: number;
  /** The index of the first entry to process, or null to resume after the saved offset. */
  readonly from: LogIndex | null;
}

/**
 * Runs the command for each entry after the offset of the consumer called `name`, until a signal
 * stops the supervisor. A lost lease is acquired again.
 *
 * @returns The outcome "interrupted", "start index trimmed" or "unprocessed entries trimmed".
 * @throws {RaftError} If the cluster rejects a request or has been replaced.
 */
export function runConsumer(
  supervisor: Supervisor,
  name: string,
  { ttlMs, from }: RunConsumerOptions,
): Promise<SupervisorOutcome> {
  const { client, onEvent } = supervisor.dependencies;
  const request = {
    kind: "consumer",
    ttlMs,
    shouldWait: true,
    retryTimeoutMs: Infinity,
    ...(from !== null && { offset: from - 1 }),
  } as const;
  return supervisor.untilInterrupted(async () => {
    if (from !== null) {
      try {
        await supervisor.retry(() => checkStartIndex(client, name, from), Infinity);
      } catch (error) {
        const firstIndex = firstIndexAfterTrim(error);
        if (firstIndex === null) throw error;
        return { type: "start index trimmed", name, from, firstIndex };
      }
    }
    for (;;) {
      const acquisition = await supervisor.acquire(name, request);
      if (!acquisition.acquired) continue;
      const { lease } = acquisition;
      const startOffset = Math.max(lease.offset ?? 0, from === null ? 0 : from - 1);
      onEvent({ type: "consumer started", lease, nextIndex: startOffset + 1 });
      const heldLease = new HeldLease(supervisor, lease);
      const consumer = new ConsumerLoop(supervisor, heldLease, lease, startOffset);
      try {
        await consumer.run();
      } catch (error) {
        const firstIndex = firstIndexAfterTrim(error);
        if (firstIndex !== null)
          return { type: "unprocessed entries trimmed", name, offset: consumer.offset, firstIndex };
        // If two clusters have the same name, the next `acquire` waits until only one is left.
        if (!isNameConflict(error)) throw error;
      } finally {
        // Save first, because the cluster accepts an offset only with the current fencing token.
        await consumer.saveOffset();
        await heldLease.release();
      }
      supervisor.throwIfStopping();
    }
  });
}

/** The result of {@link moveConsumer}. `consumers` has the names of the consumers that exist. */
export type MoveConsumerResult =
  | { readonly type: "moved"; readonly nextIndex: LogIndex }
  | { readonly type: "not found"; readonly consumers: readonly string[] };

/**
 * Makes an existing consumer skip all entries before index `from`, even while another process runs
 * the consumer. Has no effect if the consumer is already past that index.
 *
 * @throws {RaftError} If a request fails.
 */
export async function moveConsumer(
  client: LeaseClient,
  name: string,
  from: LogIndex,
): Promise<MoveConsumerResult> {
  // Check for the consumer first, because acquiring its lease would create it.
  const consumers = (await client.leases("consumer")).map((lease) => lease.name);
  if (!consumers.includes(name)) return { type: "not found", consumers };
  const options = {
    holderId: randomId(systemEntropy),
    userHost: userAtHost(),
    ttlMs: DEFAULT_TTL_MS,
  };
  const acquisition = await client.acquire(name, "consumer", options);
  // If the consumer is running, the offset is saved under the token of its current holder.
  const lease = acquisition.acquired ? acquisition.lease : acquisition.current;
  const nextIndex = (lease.offset ?? 0) + 1;
  try {
    if (nextIndex < from) await client.saveOffset(name, lease.token, from - 1);
    return { type: "moved", nextIndex: Math.max(nextIndex, from) };
  } finally {
    if (acquisition.acquired) await client.release(name, lease.token);
  }
}

/**
 * Checks that a new consumer can read the entry at index `from`. An existing consumer is not
 * checked, because its offset may already be past that entry.
 *
 * @throws {RaftError} If the entry has been trimmed.
 */
async function checkStartIndex(client: LeaseClient, name: string, from: LogIndex): Promise<void> {
  if ((await client.lease(name)) !== undefined) return;
  const pages = client.pages({ from, to: from });
  await pages.next();
  await pages.return();
}

/** Processes entries for as long as one acquisition of a consumer's lease lasts. */
class ConsumerLoop {
  readonly #dependencies: SupervisorDependencies;
  readonly #heldLease: HeldLease;
  readonly #lease: Lease;
  readonly #tracker: OffsetTracker;
  /** An `AbortSignal` that is aborted when the lease ends or the supervisor is asked to stop. */
  readonly #stopping: AbortSignal;
  /** The most recent attempt to save the offset. Each attempt waits for the previous one. */
  #lastSave: Promise<void> = Promise.resolve();

  constructor(supervisor: Supervisor, heldLease: HeldLease, lease: Lease, startOffset: LogIndex) {
    this.#dependencies = supervisor.dependencies;
    this.#heldLease = heldLease;
    this.#lease = lease;
    this.#tracker = new OffsetTracker(lease.offset ?? 0);
    this.#tracker.skipTo(startOffset);
    this.#stopping = AbortSignal.any([heldLease.ended, supervisor.stopping]);
  }

  /** The index up to which every entry has been processed or skipped. */
  get offset(): LogIndex {
    return this.#tracker.offset;
  }

  /** Processes entries until the lease ends or the supervisor is asked to stop. */
  async run(): Promise<void> {
    void this.#savePeriodically();
    while (!this.#stopping.aborted) {
      try {
        await this.#processEntries();
      } catch (error) {
        // Before the leader trims commands, it moves the saved offset over them if this consumer
        // misses no user entry.
        if (firstIndexAfterTrim(error) === null) throw error;
        const savedOffset = await this.#readSavedOffset();
        if (savedOffset <= this.offset) throw error;
        this.#tracker.skipTo(savedOffset);
        this.#tracker.markSaved(savedOffset);
      }
    }
  }

  /** Saves the offset in the cluster if a save is due. After a failure, the save remains due. */
  saveOffset(): Promise<void> {
    this.#lastSave = this.#lastSave.then(async () => {
      const offset = this.#tracker.offsetToSave;
      if (offset === null) return;
      const { name, token } = this.#lease;
      await this.#dependencies.client
        .saveOffset(name, token, offset)
        .then(() => this.#tracker.markSaved(offset))
        .catch(ignoreRaftError);
    });
    return this.#lastSave;
  }

  /** Processes the entries after the offset, until the consumer stops or its offset is moved. */
  async #processEntries(): Promise<void> {
    const { client, onUnavailable } = this.#dependencies;
    const from = this.offset + 1;
    const signal = this.#stopping;
    for await (const page of client.pages({ from, all: true, follow: true, signal, onUnavailable }))
      for (const entry of page.entries()) {
        if (entry.kind !== "entry") this.#tracker.skipTo(entry.index, entry.bytes.length);
        else if (!(await this.#processEntry(entry))) return;
      }
  }

  /**
   * Runs the command on one entry until the command succeeds.
   *
   * @returns False if the consumer was stopped, or its offset was moved, before that happened.
   */
  async #processEntry({ index, bytes }: LogEntry): Promise<boolean> {
    const { clock, onEvent } = this.#dependencies;
    const { name } = this.#lease;
    const options = { input: bytes, environment: { RAFT_INDEX: String(index) } };
    let retryInMs = MIN_RETRY_DELAY_MS;
    for (;;) {
      while (!this.#tracker.canStartEntry(clock.monotonicMs()) && !this.#stopping.aborted)
        await sleep(clock, SAVE_POLL_INTERVAL_MS, this.#stopping);
      if (this.#stopping.aborted || (await this.#maybeAdoptMovedOffset(index))) return false;
      if (this.#stopping.aborted) return false;
      const { exitCode, isLost, startError } = await this.#heldLease.runCommand(options);
      // A command that got a signal may exit with code 0 without having finished the entry.
      if (this.#stopping.aborted || isLost) return false;
      if (startError !== null) onEvent({ type: "start failed", reason: startError });
      if (exitCode === 0) {
        this.#tracker.markProcessed(index, clock.monotonicMs());
        return true;
      }
      onEvent({ type: "entry failed", name, index, exitCode, retryInMs });
      for (let waitedMs = 0; waitedMs < retryInMs; waitedMs += MOVE_CHECK_INTERVAL_MS) {
        await sleep(clock, MOVE_CHECK_INTERVAL_MS, this.#stopping);
        if (this.#stopping.aborted || (await this.#maybeAdoptMovedOffset(index))) return false;
      }
      retryInMs = Math.min(2 * retryInMs, MAX_RETRY_DELAY_MS);
    }
  }

  /**
   * Adopts the offset that the cluster has stored, if `raft consume --from` has moved that offset
   * to `index` or beyond. Returns true in that case.
   */
  async #maybeAdoptMovedOffset(index: LogIndex): Promise<boolean> {
    const { onEvent } = this.#dependencies;
    const { name } = this.#lease;
    const savedOffset = await this.#readSavedOffset();
    if (savedOffset < index) return false;
    this.#tracker.skipTo(savedOffset);
    this.#tracker.markSaved(savedOffset);
    onEvent({ type: "offset moved", name, nextIndex: savedOffset + 1 });
    return true;
  }

  /** Returns the offset that the cluster has stored, or 0 if the request fails. */
  async #readSavedOffset(): Promise<LogIndex> {
    const { client } = this.#dependencies;
    return (await client.lease(this.#lease.name).catch(ignoreRaftError))?.offset ?? 0;
  }

  async #savePeriodically(): Promise<void> {
    while (!this.#stopping.aborted) {
      await sleep(this.#dependencies.clock, SAVE_INTERVAL_MS, this.#stopping);
      await this.saveOffset();
    }
  }
}

/**
 * Decides when a replica writes a snapshot, and appends the snapshot to the log (thesis §5.4.1).
 *
 * Any replica may write a snapshot. Replicas do not coordinate: a random delay usually lets one of
 * them go first, and the others back off when they read its chunks. Concurrent attempts waste space
 * but are safe, because each has its own ID and only its snapshot record gives it any effect.
 *
 * A snapshot is due when the log has grown enough, or when the leader asks for one. Only the leader
 * knows that the disks are nearly full, or that entries have expired (node/replica/log-trimmer.ts).
 */

import { encode } from "../../base/schema.ts";
import { messageOf } from "../../base/text.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { sleep } from "../../os/clock.ts";
import { emitWarning } from "../../os/warning.ts";
import {
  encodePrefixed,
  lastIncludedIndexOf,
  stateMachineChange,
  type StateMachineRow,
} from "../../protocol/state-machines.ts";
import { ignoreRaftError, RaftError, reworded } from "../errors.ts";
import type { SessionGroup } from "../session-group.ts";
import { Session } from "../session.ts";
import type { Applier } from "./applier.ts";
import { captureFailedError } from "./errors.ts";
import { randomSenderId } from "../../os/entropy.ts";
import { captureSnapshot } from "./snapshot-format.ts";
import { hasOutgrownSnapshot, type SnapshotLimits } from "../../protocol/snapshots.ts";
import { type StateMachine, versionOf } from "./types.ts";

/** The interval at which a replica checks whether the leader needs a snapshot. */
const POLL_INTERVAL_MS = 5_000;
/**
 * The longest timeout of a request for a snapshot, whatever the client's timeout is. It keeps
 * `close`, which waits for the snapshot, from waiting for the end of an outage.
 */
const MAX_REQUEST_TIMEOUT_MS = 15_000;
/**
 * The number of chunks at the start of a snapshot that are sent one at a time. A replica thus
 * wastes little if it abandons its snapshot because another replica has begun one first.
 */
const SINGLE_CHUNKS = 64;
/**
 * The number of chunks that are sent together after the first `SINGLE_CHUNKS`, so that a large
 * snapshot keeps up with the commands.
 */
const CHUNKS_IN_FLIGHT = 4;

/** The dependencies of `SnapshotWriter`. */
export interface SnapshotWriterDependencies<State extends object> {
  readonly definition: Pick<
    StateMachine<State, unknown, unknown>,
    "version" | "snapshot" | "estimateBytes"
  >;
  readonly applier: Pick<
    Applier<State, unknown, unknown>,
    "row" | "state" | "appliedIndex" | "bytesSinceSnapshot" | "startupBytes"
  >;
  readonly group: SessionGroup;
  readonly limits: SnapshotLimits;
  /** Resolves once the replica has applied every command that was committed before the call. */
  readonly catchUp: (timeoutMs: number) => Promise<void>;
  /** Aborted, with a `RaftError` as the reason, when the replica stops. */
  readonly stopSignal: AbortSignal;
  /** Receives the errors of the snapshots that no caller has asked for. */
  readonly onError: (error: RaftError) => void;
}

/** One attempt to write a snapshot. */
interface SnapshotAttempt {
  readonly id: number;
  /** The ID of the attempt whose chunk the replica read first after this attempt began, or null. */
  firstSeenId: number | null;
}

/** Writes the snapshots of one replica, one at a time. */
export class SnapshotWriter<State extends object> {
  readonly #deps: SnapshotWriterDependencies<State>;
  /** The time at which the replica last read a chunk of its state machine, or ended an attempt. */
  #lastActivityMs: MonotonicMs = -Infinity;
  #attempt: SnapshotAttempt | null = null;
  /** Settles when the writes that have been requested so far have ended. */
  #queue: Promise<unknown> = Promise.resolve();
  /** The write that callers have requested and that has not begun yet, or null. */
  #nextWrite: Promise<void> | null = null;
  #isScheduled = false;
  readonly #timeoutMs: number;
  /** The S of the snapshot that the leader wants to have replaced, or null. */
  #demandedIndex: LogIndex | null = null;
  /**
   * The amount by which this replica's last snapshot exceeded its estimate. Without this
   * correction, a low estimate would make each new snapshot due at once.
   */
  #underestimateBytes = 0;

  constructor(deps: SnapshotWriterDependencies<State>) {
    this.#deps = deps;
    this.#timeoutMs = Math.min(deps.group.timeoutMs, MAX_REQUEST_TIMEOUT_MS);
  }

  /** Whether the leader needs a snapshot, or the log has grown enough to justify one. */
  get #isDue(): boolean {
    const { applier, limits } = this.#deps;
    if (this.#demandedIndex === lastIncludedIndexOf(applier.row)) return true;
    return hasOutgrownSnapshot(limits, {
      snapshotBytes: applier.row.snapshot?.bytes ?? 0,
      logBytes: applier.bytesSinceSnapshot,
      startupBytes: applier.startupBytes,
      stateBytes: this.#estimateBytes() + this.#underestimateBytes,
    });
  }

  /** Returns the definition's estimate of a new snapshot, or Infinity if it has none. */
  #estimateBytes(): number {
    const { definition, applier } = this.#deps;
    return definition.estimateBytes?.(applier.state) ?? Infinity;
  }

  /** Notes that the leader needs a newer snapshot than the one in `row`, or none if undefined. */
  handleDemand(row: StateMachineRow | undefined): void {
    this.#demandedIndex = row === undefined ? null : lastIncludedIndexOf(row);
  }

  /**
   * Asks the leader at intervals whether it needs a snapshot, until the replica stops. The log
   * cannot carry that request, because it matters most when the disks are too full for new entries.
   */
  async pollLeader(): Promise<void> {
    const { group, applier, stopSignal: signal } = this.#deps;
    const { rpc } = group;
    for (;;) {
      await sleep(rpc.clock, POLL_INTERVAL_MS, signal);
      if (signal.aborted) return;
      const deadlineMs = rpc.clock.monotonicMs() + POLL_INTERVAL_MS;
      const table = await rpc
        .request({ type: "listStateMachines" }, "leader", deadlineMs, { signal })
        .catch(ignoreRaftError);
      if (table === undefined) continue;
      const { rows, snapshotNeededId } = table;
      this.handleDemand(rows.find(({ id }) => id === applier.row.id && id === snapshotNeededId));
      this.maybeSchedule();
    }
  }

  /** Notes that the replica has read a chunk of the given attempt. */
  handleChunk(attemptId: number): void {
    this.#lastActivityMs = this.#deps.group.rpc.clock.monotonicMs();
    if (this.#attempt !== null) this.#attempt.firstSeenId ??= attemptId;
  }

  /** Starts to write a snapshot in the background if one is due. Call after applying records. */
  maybeSchedule(): void {
    if (this.#isScheduled || !this.#isDue) return;
    this.#isScheduled = true;
    void this.#writeAfterQuietPeriod().finally(() => {
      this.#isScheduled = false;
      if (!this.#deps.stopSignal.aborted) this.maybeSchedule();
    });
  }

  /** Waits for the writes in progress, then writes a snapshot if one is due. Never rejects. */
  async flush(): Promise<void> {
    await this.#queue;
    await this.#writeIf(() => this.#isDue);
  }

  /**
   * Writes a snapshot that includes every command that was committed before the call, and waits
   * until the replica has read it back. All calls that are made before a write begins share it.
   *
   * @throws {RaftError} If the state cannot be encoded, or if a request fails.
   */
  write(): Promise<void> {
    if (this.#nextWrite !== null) return this.#nextWrite;
    void this.#queue.then(() => (this.#nextWrite = null));
    return (this.#nextWrite = this.#enqueue(() => true, false));
  }

  async #writeAfterQuietPeriod(): Promise<void> {
    const { group, limits, stopSignal } = this.#deps;
    const { clock } = group.rpc;
    const remainingMs = (): number => this.#lastActivityMs + limits.quietMs - clock.monotonicMs();
    const jitterMs = (randomSenderId(group.entropy) / 2 ** 53) * limits.maxJitterMs;
    await sleep(clock, Math.max(0, remainingMs()) + jitterMs, stopSignal);
    await this.#writeIf(() => this.#isDue && remainingMs() <= 0);
  }

  /** Writes a snapshot if `isWanted` holds both before and after catching up. Never rejects. */
  async #writeIf(isWanted: () => boolean): Promise<void> {
    const { stopSignal, onError } = this.#deps;
    if (stopSignal.aborted || !isWanted()) return;
    await this.#enqueue(isWanted, true).catch((error: RaftError) => {
      try {
        if (!stopSignal.aborted) onError(error);
      } catch (cause) {
        emitWarning(new Error(`onSnapshotError threw an error: ${messageOf(cause)}`));
      }
    });
  }

  /** @param yields - Whether to abandon the attempt if another replica's attempt came first. */
  #enqueue(isWanted: () => boolean, yields: boolean): Promise<void> {
    const { group, catchUp, applier } = this.#deps;
    const run = async (): Promise<void> => {
      try {
        await catchUp(this.#timeoutMs);
        // A new state machine without any later entry has nothing to put in a snapshot.
        if (!isWanted() || applier.appliedIndex <= lastIncludedIndexOf(applier.row)) return;
        if (await this.#append(yields)) await catchUp(this.#timeoutMs);
      } finally {
        this.#attempt = null;
        this.#lastActivityMs = group.rpc.clock.monotonicMs();
      }
    };
    const result = this.#queue.then(run);
    this.#queue = result.catch(() => {});
    return result;
  }

  /**
   * Appends the chunks, and then the snapshot record once all of them are committed. The
   * snapshot record therefore never precedes a chunk, and a failure leaves nothing that has effect.
   *
   * @returns False if the attempt was abandoned in favor of another replica's.
   */
  async #append(yields: boolean): Promise<boolean> {
    const { definition, applier, group, limits, stopSignal } = this.#deps;
    const { id, name } = applier.row;
    const version = versionOf(definition);
    const attempt: SnapshotAttempt = { id: randomSenderId(group.entropy), firstSeenId: null };
    this.#attempt = attempt;
    // Use separate sessions, so that commands do not queue behind chunks or fail with them.
    const chunkSession = new Session(group, "chunk");
    const recordSession = new Session(group, "snapshot");
    const options = { signal: stopSignal, timeoutMs: this.#timeoutMs };
    try {
      // A replica that has stopped may have a half-updated state.
      stopSignal.throwIfAborted();
      const lastIncludedIndex: LogIndex = applier.appliedIndex;
      const estimatedBytes = this.#estimateBytes();
      let bytes = 0;
      let counter = 0;
      const unsent: Uint8Array[] = [];
      const sendChunks = () =>
        Promise.all(unsent.splice(0).map((payload) => chunkSession.send(payload, options)));
      for (const chunk of captureSnapshot(definition, applier.state, limits.chunkBytes)) {
        const payload = encodePrefixed(
          { id, senderId: attempt.id, version, counter: counter++ },
          chunk,
        );
        bytes += chunk.length;
        unsent.push(payload);
        if (counter > SINGLE_CHUNKS && unsent.length < CHUNKS_IN_FLIGHT) continue;
        await sendChunks();
        stopSignal.throwIfAborted();
        if (yields && (attempt.firstSeenId ?? attempt.id) !== attempt.id) return false;
      }
      if (unsent.length > 0) await sendChunks();
      const change = {
        type: "snapshot",
        id,
        attemptId: attempt.id,
        lastIncludedIndex,
        bytes,
        version,
      } as const;
      await recordSession.send(encode(stateMachineChange, change), options);
      this.#underestimateBytes = Math.max(0, bytes - estimatedBytes);
      return true;
    } catch (error) {
      stopSignal.throwIfAborted();
      if (!(error instanceof RaftError)) throw captureFailedError(name, error);
      const summary = `cannot write a snapshot of state machine "${name}": ${error.summary}`;
      const advice = "The state is not affected. It is safe to retry.";
      throw reworded(error, summary, { advice, cause: error });
    } finally {
      chunkSession.close();
      recordSession.close();
    }
  }
}

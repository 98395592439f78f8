/**
 * Decides when a service writes a snapshot, and appends it to the log (thesis §5.4.1).
 * The records and the rules are those of every state machine (client/state-machine/README.md).
 *
 * Only the leader's service begins a snapshot by itself, so that each is written once. An attempt
 * continues if that node loses its leadership, and the next leader's service waits while it sees
 * chunks. Frequent elections therefore cannot keep a large store from ever getting a snapshot.
 */

import { encode } from "../../base/schema.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { type Entropy, randomSenderId } from "../../os/entropy.ts";
import type { Response } from "../../protocol/responses.ts";
import {
  cutIntoChunks,
  hasOutgrownSnapshot,
  type SnapshotLimits,
} from "../../protocol/snapshots.ts";
import {
  encodePrefixed,
  lastIncludedIndexOf,
  stateMachineChange,
} from "../../protocol/state-machines.ts";
import { encodeSnapshot } from "../store/snapshot.ts";
import type { StoreApplier } from "./applier.ts";
import { codeOf, ReplicaError } from "./errors.ts";
import type { NodeLink } from "./node-link.ts";
import type { SessionPool } from "./sessions.ts";

/** The time within which the leader must commit each record of a snapshot. */
const REQUEST_TIMEOUT_MS = 15_000;
/** The number of chunks that are sent together, so that a snapshot keeps up with the commands. */
const CHUNKS_IN_FLIGHT = 4;

/** The dependencies of `StoreSnapshots`. */
export interface StoreSnapshotsDependencies {
  readonly applier: StoreApplier;
  readonly link: NodeLink;
  readonly sessions: SessionPool;
  readonly entropy: Entropy;
  readonly limits: SnapshotLimits;
  /** Resolves once the replica has applied every command that was committed before the call. */
  readonly catchUp: (timeoutMs: number) => Promise<void>;
  /** Throws a `ReplicaError` if the replica has stopped. */
  readonly throwIfStopped: () => void;
  /** Receives the errors of the snapshots that no caller has asked for. */
  readonly onError: (error: ReplicaError) => void;
}

/** Writes the snapshots of one replica, one at a time. */
export class StoreSnapshots {
  readonly #deps: StoreSnapshotsDependencies;
  /** The time at which the node last passed a chunk of the store, or an attempt ended. */
  #lastActivityMs: MonotonicMs = -Infinity;
  /** Settles when the writes that have been requested so far have ended. Null if there is none. */
  #lastWrite: Promise<unknown> | null = null;
  /** The write that callers have requested and that has not begun yet, or null. */
  #nextWrite: Promise<void> | null = null;

  constructor(deps: StoreSnapshotsDependencies) {
    this.#deps = deps;
  }

  /** Notes that some service is writing a snapshot. */
  handleChunk(): void {
    this.#lastActivityMs = this.#deps.link.clock.monotonicMs();
  }

  /** Starts a snapshot in the background if one is due. Call after new records or a new state. */
  maybeWrite(): void {
    const { link, limits, onError } = this.#deps;
    if (link.node?.isLeader !== true || this.#lastWrite !== null) return;
    if (!link.node.isSnapshotNeeded && !this.#hasOutgrownSnapshot()) return;
    if (link.clock.monotonicMs() - this.#lastActivityMs < limits.quietMs) return;
    this.write().catch((error: unknown) => {
      if (!(error instanceof ReplicaError)) throw error;
      if (error.code !== "stopped") onError(error);
    });
  }

  /**
   * Writes a snapshot that includes every command that was committed before the call. All calls
   * that are made before a write begins share it.
   *
   * @throws {ReplicaError} If a request fails. The store is not affected.
   */
  write(): Promise<void> {
    if (this.#nextWrite !== null) return this.#nextWrite;
    const write = Promise.resolve(this.#lastWrite).then(() => {
      this.#nextWrite = null;
      return this.#write();
    });
    const ended: Promise<void> = Promise.allSettled([write]).then(() => {
      this.#lastActivityMs = this.#deps.link.clock.monotonicMs();
      if (this.#lastWrite === ended) this.#lastWrite = null;
    });
    this.#lastWrite = ended;
    return (this.#nextWrite = write);
  }

  #hasOutgrownSnapshot(): boolean {
    const { row, store, commandBytes, otherBytes } = this.#deps.applier;
    const snapshotBytes = row.snapshot?.bytes ?? 0;
    // The node skips the other records quickly, so they do not count toward the time of a start.
    return hasOutgrownSnapshot(this.#deps.limits, {
      snapshotBytes,
      logBytes: commandBytes + otherBytes,
      startupBytes: snapshotBytes + commandBytes,
      stateBytes: store.totalBytes,
    });
  }

  /**
   * Appends the chunks, and then the snapshot record once all of them are committed. The snapshot
   * record therefore never precedes a chunk, and a failure leaves nothing that has effect.
   */
  async #write(): Promise<void> {
    const { applier, entropy, limits, catchUp, throwIfStopped } = this.#deps;
    await catchUp(REQUEST_TIMEOUT_MS);
    // A replica that has stopped may have a half-updated store.
    throwIfStopped();
    const { row, appliedIndex: lastIncludedIndex, store } = applier;
    if (lastIncludedIndex <= lastIncludedIndexOf(row)) return;
    const { id, version } = row;
    const attemptId = randomSenderId(entropy);
    let bytes = 0;
    let counter = 0;
    const unsent: Uint8Array[] = [];
    const sendChunks = () => Promise.all(unsent.splice(0).map((it) => this.#append("chunk", it)));
    for (const chunk of cutIntoChunks(encodeSnapshot(store.contents()), limits.chunkBytes)) {
      unsent.push(encodePrefixed({ id, senderId: attemptId, version, counter: counter++ }, chunk));
      bytes += chunk.length;
      if (unsent.length === CHUNKS_IN_FLIGHT) await sendChunks();
    }
    await sendChunks();
    const change = { type: "snapshot", id, attemptId, lastIncludedIndex, bytes, version } as const;
    await this.#append("snapshot", encode(stateMachineChange, change));
    await catchUp(REQUEST_TIMEOUT_MS);
  }

  /** Appends one entry at least once. A repeated chunk or snapshot record has no effect. */
  async #append(kind: "chunk" | "snapshot", payload: Uint8Array): Promise<void> {
    const { link, sessions, throwIfStopped } = this.#deps;
    const deadlineMs = link.clock.monotonicMs() + REQUEST_TIMEOUT_MS;
    for (let retries = 0; ; retries++) {
      throwIfStopped();
      const request = sessions.createRequest(kind, [payload]);
      const outcome = await new Promise<Response | null>((resolve) =>
        link.deliver(request, { deadlineMs, term: null }, resolve),
      );
      if (outcome !== null && outcome.type !== "rejected") return sessions.release(request);
      if (outcome !== null) sessions.handleRejection(outcome);
      await link.backOff(retries, deadlineMs);
      if (link.clock.monotonicMs() >= deadlineMs) throw new ReplicaError(codeOf(outcome));
    }
  }
}

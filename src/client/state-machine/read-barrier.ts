/**
 * Makes reads linearizable (§8, thesis §6.4). A read asks the leader for its commit index, and
 * waits until the replica has processed that index. The state then includes every command that was
 * committed before the read began.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { CallTimer } from "../../os/call-timer.ts";
import { RaftError, SAFE_TO_RETRY } from "../errors.ts";
import { timeoutError } from "../failures.ts";
import type { RpcClient } from "../rpc.ts";

/** A caller that waits for the replica to catch up. */
export interface BarrierWaiter {
  /** Called synchronously, between two records, once the replica has caught up. */
  readonly onReached: () => void;
  readonly onFailed: (error: unknown) => void;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

interface PendingRead extends BarrierWaiter {
  readonly startedMs: MonotonicMs;
  /** The commit index that the leader confirmed after the read began, or null until then. */
  readIndex: LogIndex | null;
  readonly abort: () => void;
  /** The request that the read shares with others, or null until that request has been sent. */
  request: SharedRequest | null;
}

/** A request for a read index. It is canceled if all of its reads fail first. */
interface SharedRequest {
  pendingReads: number;
  readonly controller: AbortController;
}

/** Holds the linearizable reads of one replica. Reads that begin together share one request. */
export class ReadBarrier {
  readonly #rpc: RpcClient;
  readonly #appliedIndex: () => LogIndex;
  readonly #timer: CallTimer;
  readonly #pending = new Set<PendingRead>();
  /** The reads for which no request has been sent yet. */
  #nextBatch: PendingRead[] = [];

  constructor(rpc: RpcClient, appliedIndex: () => LogIndex) {
    this.#rpc = rpc;
    this.#appliedIndex = appliedIndex;
    this.#timer = new CallTimer(rpc.clock, (nowMs) => this.#expire(nowMs));
  }

  /** Calls exactly one of the waiter's callbacks, after this method has returned. */
  add(waiter: BarrierWaiter): void {
    const { clock } = this.#rpc;
    const { onReached, onFailed, timeoutMs, signal } = waiter;
    const abort = (): void => this.#fail(read, signal?.reason);
    const startedMs = clock.monotonicMs();
    // List the fields, because on Node.js 20 a spread with further fields takes microseconds.
    const read: PendingRead = {
      onReached,
      onFailed,
      timeoutMs,
      signal,
      startedMs,
      readIndex: null,
      abort,
      request: null,
    };
    this.#pending.add(read);
    signal?.addEventListener("abort", abort);
    this.#timer.fireBy(startedMs + timeoutMs);
    // A read must not join a request that has already been sent, because the leader may have
    // confirmed that index before the read began.
    if (this.#nextBatch.push(read) === 1) clock.defer(() => this.#requestReadIndex());
  }

  /** Completes the reads whose index the replica has reached. Call after applying records. */
  handleProgress(): void {
    for (const read of this.#pending) this.#maybeComplete(read);
  }

  /** Fails all pending reads, and cancels their requests. */
  stop(reason: RaftError): void {
    for (const read of this.#pending) this.#fail(read, reason);
    this.#timer.cancel();
  }

  #requestReadIndex(): void {
    const batch = this.#nextBatch.splice(0).filter((read) => this.#pending.has(read));
    if (batch.length === 0) return;
    const deadlineMs = batch.reduce((ms, read) => Math.max(ms, read.startedMs + read.timeoutMs), 0);
    const request = { pendingReads: batch.length, controller: new AbortController() };
    for (const read of batch) read.request = request;
    const { signal } = request.controller;
    this.#rpc.request({ type: "readIndex" }, "leader", deadlineMs, { signal }).then(
      ({ index }) => {
        for (const read of batch) {
          read.readIndex = index;
          this.#maybeComplete(read);
        }
      },
      (error: unknown) => {
        for (const read of batch) this.#fail(read, error);
      },
    );
  }

  #maybeComplete(read: PendingRead): void {
    if (read.readIndex === null || read.readIndex > this.#appliedIndex()) return;
    if (this.#remove(read)) read.onReached();
  }

  #expire(nowMs: MonotonicMs): void {
    for (const read of this.#pending) {
      const deadlineMs = read.startedMs + read.timeoutMs;
      if (deadlineMs > nowMs) this.#timer.fireBy(deadlineMs);
      else this.#fail(read, this.#timeoutError(read));
    }
  }

  #timeoutError({ readIndex, startedMs, timeoutMs }: PendingRead): RaftError {
    if (readIndex === null)
      return timeoutError(null, "leader", this.#rpc.failureContext(startedMs));
    const summary = `the replica did not catch up within ${formatLatency(timeoutMs)}: it has reached index ${this.#appliedIndex()}, but the read needs index ${readIndex}`;
    return new RaftError("NO_RESPONSE", summary, { advice: SAFE_TO_RETRY });
  }

  #fail(read: PendingRead, error: unknown): void {
    if (!this.#remove(read)) return;
    if (read.request !== null && --read.request.pendingReads === 0) read.request.controller.abort();
    read.onFailed(error);
  }

  /** Returns false if the read has already ended. */
  #remove(read: PendingRead): boolean {
    read.signal?.removeEventListener("abort", read.abort);
    return this.#pending.delete(read);
  }
}

/** Obtains one read index for all reads that began before its request was sent (thesis §6.4). */

import { onAbort } from "../../base/abort.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { Call, type ResponseTo, type TimeLimit } from "../call.ts";
import { requestError } from "../failures.ts";
import type { RpcClient } from "../rpc.ts";

const REQUEST = { type: "readIndex" } as const;

/** A read that waits for the read index. Its functions also remove it from the call. */
interface PendingRead {
  readonly limit: TimeLimit;
  readonly resolve: (index: LogIndex) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * A request for a read index, which is sent after the current event-loop iteration. Each of its
 * reads has its own time limit, and the request is retried while a read is pending.
 */
export class ReadIndexCall extends Call<typeof REQUEST> {
  readonly #rpc: RpcClient;
  readonly #closed: AbortSignal;
  readonly #reads = new Set<PendingRead>();
  #isStarted = false;
  /** Whether waiting cannot help any read, because the cluster has been replaced. */
  #isExpired = false;

  /** @param closed - Makes all reads fail with its reason. */
  constructor(rpc: RpcClient, closed: AbortSignal) {
    super(REQUEST, "leader", Infinity);
    this.#rpc = rpc;
    this.#closed = closed;
    rpc.clock.defer(() => this.#start());
  }

  /**
   * Whether a read may still join. Once the request has been sent, the leader may have chosen the
   * index, and a later read would miss the commands that have been committed since.
   */
  get isJoinable(): boolean {
    return !this.#isStarted;
  }

  /**
   * Adds a read, and resolves with the read index. The call must be joinable, and not closed.
   *
   * @throws {RaftError} If the read's limit ends first, or the request fails permanently.
   */
  join(limit: TimeLimit): Promise<LogIndex> {
    return new Promise((resolve, reject) => {
      this.#rpc.throwIfAborted(limit);
      const leave = (): void => {
        removeCloseHandler();
        removeAbortHandler();
        this.#reads.delete(read);
        if (this.#isStarted && !this.isDone && this.#reads.size === 0) this.#rpc.cancel(this);
      };
      const read: PendingRead = {
        limit,
        resolve(index) {
          leave();
          resolve(index);
        },
        reject(error) {
          leave();
          reject(error);
        },
      };
      const removeCloseHandler = onAbort(this.#closed, () => read.reject(this.#closed.reason));
      const removeAbortHandler = onAbort(limit.signal, () => this.#fail(read));
      this.#reads.add(read);
      this.deadlineMs = Math.min(this.deadlineMs, limit.deadlineMs);
    });
  }

  #start(): void {
    this.#isStarted = true;
    try {
      this.#rpc.throwIfUnusable();
    } catch (error) {
      for (const read of this.#reads) read.reject(error);
    }
    if (this.#reads.size > 0) this.#rpc.start(this);
  }

  /** Ends the reads that the result concerns, and returns the first deadline of the others. */
  handleResult(response: ResponseTo<typeof REQUEST> | null, nowMs: MonotonicMs): MonotonicMs {
    const isFinal = this.isDone || this.#isExpired;
    let nextDeadlineMs = Infinity;
    for (const read of this.#reads) {
      const { deadlineMs } = read.limit;
      if (response !== null) read.resolve(response.index);
      else if (isFinal || deadlineMs <= nowMs) this.#fail(read);
      else nextDeadlineMs = Math.min(nextDeadlineMs, deadlineMs);
    }
    return nextDeadlineMs;
  }

  override expire(nowMs: MonotonicMs): void {
    super.expire(nowMs);
    this.#isExpired = true;
  }

  #fail({ limit, reject }: PendingRead): void {
    reject(requestError(this, this.#rpc.failureContext(limit.startedMs, limit.signal)));
  }
}

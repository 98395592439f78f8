/** Gives a replica its three operations on the log: append, follow, and get a read index. */

import type { LogIndex } from "../../base/types.ts";
import { type Clock, sleep } from "../../base/os/clock.ts";
import { randomId } from "../../base/os/entropy.ts";
import { minResumableIndex } from "../../formats/snapshot-head.ts";
import type { TimeLimit } from "../call.ts";
import { mayRetryReplicaRead, RaftError } from "../errors.ts";
import type { CallOptions, PagesOptions } from "../options.ts";
import type { RpcClient } from "../rpc.ts";
import type { SessionGroup } from "../session-group.ts";
import { Session } from "../session.ts";
import type { LogPage } from "../types.ts";
import { entriesTrimmedError, readFailedError } from "./errors.ts";
import { ReadIndexCall } from "./read-index-call.ts";

/** The pause after a failed read. Some errors occur immediately, without any network delay. */
const RETRY_DELAY_MS = 100;
/** The number of random hex digits that distinguish the proposals of different replicas. */
const REPLICA_ID_DIGITS = 16;

/** Reads the log as `RaftClient.pages` does. */
export type ReadPages = (options: PagesOptions) => AsyncIterable<LogPage>;

/** The log as one replica uses it. */
export class ReplicaLog {
  readonly clock: Clock;
  readonly #name: string;
  readonly #rpc: RpcClient;
  readonly #timeoutMs: number;
  readonly #readPages: ReadPages;
  /** The replica's own session, which keeps its commands in call order and free of duplicates. */
  readonly #session: Session;
  readonly #replicaId: string;
  readonly #closed = new AbortController();
  /** The latest request for a read index, or null before the first. */
  #readIndexCall: ReadIndexCall | null = null;
  #proposalCount = 0;
  #removeCloseHandler = (): void => {};

  /** @param name - The name of the state machine, for error messages. */
  constructor(name: string, group: SessionGroup, readPages: ReadPages) {
    this.clock = group.rpc.clock;
    this.#name = name;
    this.#rpc = group.rpc;
    this.#timeoutMs = group.timeoutMs;
    this.#readPages = readPages;
    this.#session = new Session(group);
    this.#replicaId = randomId(group.entropy).slice(0, REPLICA_ID_DIGITS);
  }

  /** A signal that `close` aborts, with its reason. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Returns the time limit of a call that starts now. */
  timeLimit({ timeoutMs = this.#timeoutMs, signal }: CallOptions): TimeLimit {
    const startedMs = this.clock.monotonicMs();
    return { startedMs, deadlineMs: startedMs + timeoutMs, signal };
  }

  /** Throws a `RaftError` with the code `ABORTED` if the signal of `limit` has been aborted. */
  throwIfAborted(limit: TimeLimit): void {
    this.#rpc.throwIfAborted(limit);
  }

  /** Returns an ID that no other proposal of any replica has. */
  nextProposalId(): string {
    return `${this.#replicaId}-${++this.#proposalCount}`;
  }

  /** Appends an entry at most once, and returns its index once it is committed. */
  async append(text: string, options: CallOptions): Promise<LogIndex> {
    return (await this.#session.send(text, options)).index;
  }

  /**
   * Returns a commit index that a quorum has confirmed after this call began (thesis §6.4). The
   * calls of one event-loop iteration share a request. Must not be called after `close`.
   */
  readIndex(limit: TimeLimit): Promise<LogIndex> {
    if (this.#readIndexCall?.isJoinable !== true)
      this.#readIndexCall = new ReadIndexCall(this.#rpc, this.#closed.signal);
    return this.#readIndexCall.join(limit);
  }

  /**
   * Yields the user entries from index `from` on, and then each new one as it commits, until
   * `close` is called. It waits through outages, and never skips a user entry.
   *
   * @throws {RaftError} `TRIMMED`, `CLUSTER_REPLACED` or any other error that is not transient.
   */
  async *follow(from: LogIndex): AsyncGenerator<LogPage, void> {
    const { signal } = this.#closed;
    for (let next = from; !signal.aborted;) {
      try {
        for await (const page of this.#readPages({ from: next, follow: true, signal })) {
          ({ next } = page);
          yield page;
        }
      } catch (error) {
        if (!(error instanceof RaftError)) throw error;
        if (error.code === "TRIMMED") next = await this.#skipTrimmed(next);
        else if (!mayRetryReplicaRead(error)) throw readFailedError(this.#name, error);
        await sleep(this.clock, RETRY_DELAY_MS, signal);
      }
    }
  }

  /**
   * Returns the oldest retained index if only internal entries were trimmed from `next` on, such as
   * the writes of the key-value store. Returns `next` if no leader can tell at present.
   *
   * @throws {RaftError} `TRIMMED` if a user entry may be among the trimmed entries.
   */
  async #skipTrimmed(next: LogIndex): Promise<LogIndex> {
    const { signal } = this.#closed;
    const response = await this.#rpc
      .request({ type: "status", targetId: null }, "leader", this.timeLimit({}), { signal })
      .catch(() => null);
    const report = response?.report;
    if (report?.role !== "leader" || report.clusterId !== this.#rpc.tracker.binding.clusterId)
      return next;
    const { firstRetainedIndex } = report;
    if (next > minResumableIndex(report)) return Math.max(next, firstRetainedIndex);
    throw entriesTrimmedError(this.#name, next, firstRetainedIndex);
  }

  /** Calls `handler` if the client is closed before this object. */
  onClientClose(handler: () => void): void {
    this.#removeCloseHandler = this.#rpc.onClose(handler);
  }

  /** Ends `follow` and all pending appends. Pending calls of `readIndex` fail with `reason`. */
  close(reason: Error): void {
    this.#removeCloseHandler();
    this.#session.close();
    this.#closed.abort(reason);
  }
}

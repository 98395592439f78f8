/** Sends queries to the store service of any node. Queries that begin together share a request. */

import {
  BATCH_BYTES,
  isLeaderQuery,
  isLinearizableRead,
  MAX_BATCH_QUERIES,
  type StoreQuery,
  type StoreReply,
} from "../../formats/kv/queries.ts";
import { decodeReplies, encodeQueries } from "../../formats/kv/query-codec.ts";
import { isRaftError } from "../errors.ts";
import type { CallTraits } from "../call.ts";
import type { RpcClient } from "../rpc.ts";
import { invalidReplyError, replyError } from "./errors.ts";
import { type PendingCall, PendingCalls, type QueryLimit } from "./pending-calls.ts";

/** The traits of a request that waits for changes. Any node with a store service can serve it. */
const POLL_TRAITS: CallTraits = {
  needsCurrentCluster: true,
  hasLargeResponse: true,
  waitsAtReceiver: true,
};
/**
 * The traits of any other request. It starts with the leader, because the leader is awake for each
 * read and write anyway, and needs no round trip to obtain a read index.
 */
const QUERY_TRAITS: CallTraits = { ...POLL_TRAITS, prefersLeader: true };

interface PendingQuery extends PendingCall {
  readonly query: StoreQuery;
  readonly replyType: StoreReply["type"];
  readonly resolve: (reply: StoreReply) => void;
  /** Tells the request that carries the query that its caller no longer waits. */
  abandon: (() => void) | null;
}

/**
 * Combines concurrent queries into requests. A batch is as slow as its slowest query, so reads,
 * renewals and the results of writes use separate instances.
 */
export class QueryBatcher {
  readonly #rpc: RpcClient;
  readonly #readConsistency: "linearizable" | "stale";
  readonly #pending: PendingCalls<PendingQuery>;
  #nextBatch: PendingQuery[] = [];
  #nextBatchBytes = 0;

  /** @param reads - "stale" to accept whatever keys the responding node has. */
  constructor(rpc: RpcClient, reads: "linearizable" | "stale" = "linearizable") {
    this.#rpc = rpc;
    this.#readConsistency = reads;
    this.#pending = new PendingCalls(rpc);
  }

  /**
   * Returns the reply to a query. Its type is "unused" if the store has never been used.
   *
   * @param waitMs - The time for which a service may hold the query. Such a query is sent alone.
   * @throws {RaftError} The error that the reply names, or the reason why there is no reply.
   */
  send<Type extends StoreReply["type"]>(
    query: StoreQuery,
    replyType: Type,
    limits: QueryLimit,
    waitMs = 0,
  ): Promise<StoreReply<Type | "unused">> {
    return new Promise<StoreReply>((resolve, rejectPromise) => {
      const reject = (error: unknown): void => {
        call.abandon?.();
        rejectPromise(error);
      };
      const call: PendingQuery = { query, replyType, limits, resolve, reject, abandon: null };
      this.#pending.add(call);
      if (waitMs > 0) return void this.#request([call], waitMs);
      if (query.type === "range") this.#nextBatchBytes += query.key.length + query.rangeEnd.length;
      if (query.type === "txn") this.#nextBatchBytes += query.command.length;
      // A read must not join a request that has been sent, which may already have been evaluated.
      const count = this.#nextBatch.push(call);
      if (count === MAX_BATCH_QUERIES || this.#nextBatchBytes >= BATCH_BYTES) this.#flush();
      else if (count === 1) this.#rpc.clock.defer(() => this.#flush());
    }) as Promise<StoreReply<Type | "unused">>;
  }

  #flush(): void {
    this.#nextBatchBytes = 0;
    void this.#request(this.#nextBatch.splice(0), 0);
  }

  /** Sends the calls that are still pending, and then again those that the response leaves out. */
  async #request(calls: readonly PendingQuery[], waitMs: number): Promise<void> {
    const batch = calls.filter((call) => this.#pending.has(call));
    if (batch.length === 0) return;
    const abandoned = new AbortController();
    let remaining = batch.length;
    const abandon = (): void => {
      if (--remaining === 0) abandoned.abort();
    };
    for (const call of batch) call.abandon = abandon;
    const deadlineMs = Math.max(...batch.map(({ limits }) => limits.deadlineMs));
    const queries = batch.map(({ query }) => query);
    const needsLeader = queries.some(isLeaderQuery);
    const readConsistency = queries.some(isLinearizableRead) ? this.#readConsistency : "stale";
    const consistency = needsLeader ? "leader" : readConsistency;
    const request = {
      type: "store",
      waitMs,
      body: encodeQueries(queries),
      consistency,
    } as const;
    for (const call of batch) call.request = request;
    try {
      const { signal } = abandoned;
      const traits = waitMs > 0 ? POLL_TRAITS : QUERY_TRAITS;
      const target = needsLeader ? "leader" : "any";
      const { body } = await this.#rpc.request(request, target, deadlineMs, { traits, signal });
      this.#handleReplies(batch, body);
      void this.#request(batch, waitMs);
    } catch (error) {
      // Leave a timeout to the calls' own timer, whose error explains it in terms of the store.
      if (isRaftError(error) && error.isRetryable) return;
      for (const call of batch) if (this.#pending.delete(call)) call.reject(error);
    }
  }

  #handleReplies(batch: readonly PendingQuery[], body: Uint8Array): void {
    const replies = decodeReplies(body);
    if (typeof replies === "string") throw invalidReplyError(replies);
    let position = 0;
    for (const call of batch) {
      const reply = replies[position++] ?? null;
      if (reply === null || !this.#pending.delete(call)) continue;
      if (reply.type === "error") call.reject(replyError(reply));
      else if (reply.type === call.replyType || reply.type === "unused") call.resolve(reply);
      else call.reject(invalidReplyError("unexpected type"));
    }
  }
}

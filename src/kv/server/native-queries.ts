/** Replies to the queries of `client.kv`, from the same store that serves etcd's API. */

import type { LogIndex, Term } from "../../base/types.ts";
import { EMPTY_RANGE, tryDecodeCommand } from "../../formats/kv/commands.ts";
import {
  etcdError,
  type EtcdErrorName,
  GRPC_STATUS,
  type GrpcStatus,
} from "../../formats/kv/errors.ts";
import type { TxnRequest } from "../../formats/kv/messages.ts";
import type { NodeMessage } from "../../formats/kv/pipe-messages.ts";
import {
  BATCH_BYTES,
  isLeaderQuery,
  isLinearizableRead,
  MAX_PAGE_KEYS,
  type StoreQuery,
  type StoreReply,
} from "../../formats/kv/queries.ts";
import { decodeQueries, encodeReplies } from "../../formats/kv/query-codec.ts";
import { isReadOnlyTxn, validateRange, validateTxn } from "../../formats/kv/validation.ts";
import type { StoreLeases } from "../leases/leases.ts";
import { ReplicaError } from "../replica/errors.ts";
import type { StoreReplica } from "../replica/replica.ts";
import type { RecordResult, RequestMeter } from "../request-meter.ts";
import { DeferredResult } from "../store/deferred-result.ts";
import { pageOf } from "../store/page.ts";
import type { Store } from "../store/store.ts";
import { type LargeResults, MAX_UNPAUSED_KEYS } from "./large-results.ts";
import { SUSPICION_MS } from "./leader-monitor.ts";
import { type RecentResult, type RecentResults, toRecentResult } from "./recent-results.ts";
import type { TurnBudget } from "./turn-budget.ts";
import type { WatchPolls } from "./watch-polls.ts";

/**
 * The time for which queries of `client.kv` wait for this server's replica to catch up with the
 * log. The client tries other nodes meanwhile.
 */
const CATCH_UP_TIMEOUT_MS = 2_000;

/** The `method` label of each type of query in the metrics. */
const METHOD_LABELS = {
  range: "Range",
  txn: "Txn",
  lease: "LeaseTimeToLive",
  renew: "LeaseKeepAlive",
  result: "Write",
  snapshot: "Defragment",
  quota: "Status",
};

/** The dependencies of `NativeQueries`. */
export interface NativeQueriesDependencies {
  readonly replica: StoreReplica;
  readonly store: Store;
  readonly meter: Pick<RequestMeter, "start">;
  readonly results: Pick<RecentResults, "get" | "largeResult" | "waitFor">;
  readonly largeResults: Pick<LargeResults, "evaluate">;
  readonly polls: Pick<WatchPolls, "poll">;
  readonly budget: TurnBudget;
  readonly leases: Pick<StoreLeases, "prepare">;
  /** Called for each query, because thousands of them can run without a pause. */
  readonly onProgress?: (() => void) | undefined;
}

/**
 * Serves batches of queries. Throughout this class, null tells the client to ask another server.
 */
export class NativeQueries {
  readonly #deps: NativeQueriesDependencies;

  constructor(deps: NativeQueriesDependencies) {
    this.#deps = deps;
  }

  /** Returns the body of the response to the untrusted, borrowed body of a request. */
  async handleBatch({
    body,
    isCurrent,
    leaderTerm,
  }: Omit<NodeMessage<"queries">, "type" | "id">): Promise<Uint8Array | null> {
    const batch = decodeQueries(body);
    if (typeof batch === "string") return null;
    const { queries, txnBytes } = limitTransactions(batch);
    // A range may be stale. The node sends no query before this service has loaded the store up to
    // a leader's commit index, so a restart cannot make the keys look deleted.
    if (!isCurrent && queries.some((it) => it.type !== "range" && isLinearizableRead(it)))
      return null;
    const record = this.#startTiming(queries);
    try {
      const evaluate = await this.#prepare(queries, txnBytes, leaderTerm);
      const { budget, store } = this.#deps;
      // A poll has already waited for its turn. A renewal needs no turn, because it costs almost
      // nothing, and its lease could expire while it waits behind other queries.
      const isPoll = queries.length === 1 && queries[0]!.type === "watch";
      const needsTurn = !isPoll && !queries.every(isLeaderQuery);
      if (needsTurn) while (budget.nextTurn !== null) await budget.nextTurn;
      const replies = encodeReplies(queries, (query) => {
        // The client sends the remaining queries of the batch again.
        if (needsTurn && budget.nextTurn !== null) return null;
        // A stale store cannot tell that a later revision does not exist.
        if (!isCurrent && query.type === "range" && query.revision > store.revision) return null;
        const reply = evaluate(query);
        this.#deps.onProgress?.();
        record(query, failureOf(reply));
        return reply;
      });
      if (!isPoll) budget.spend(0, replies?.length);
      return replies;
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      for (const query of queries) record(query, GRPC_STATUS.unavailable);
      return null;
    }
  }

  /**
   * Returns the body with the first page of the results of `count` commands from `index` on, which
   * the replica has applied. The client sends a query for each result that the body lacks.
   */
  encodeResults(index: LogIndex, count: number): Uint8Array | null {
    const { meter, results, budget } = this.#deps;
    const record = meter.start("native", METHOD_LABELS.result);
    const onEvaluate = (keys: number): void => budget.spend(keys);
    const indexes = Array.from({ length: count }, (_, offset) => index + offset);
    const body = encodeReplies(indexes, (next) => {
      const isReady = budget.nextTurn === null && results.largeResult(next) === null;
      // The client's query follows soon. Begin now, because a compaction could precede it.
      if (results.largeResult(next) !== null) void this.#evaluateLargeResult(next);
      const result = isReady ? results.get(next, onEvaluate) : undefined;
      if (result === undefined) return null;
      const reply = this.#toReply(result, 0);
      record(failureOf(reply));
      return reply;
    });
    budget.spend(0, body?.length);
    return body;
  }

  /** Starts to time a batch, and returns the function that records the end of each query. */
  #startTiming(
    queries: readonly StoreQuery[],
  ): (query: StoreQuery, failure: GrpcStatus | null) => void {
    const recorders = new Map<StoreQuery["type"], RecordResult>();
    // The poll of a watch and a further page of a result do not count as requests.
    for (const { type } of queries)
      if (type !== "watch" && !recorders.has(type))
        recorders.set(type, this.#deps.meter.start("native", METHOD_LABELS[type]));
    return (query, failure) => {
      if (isLeaderQuery(query) && query.isForwarded) return;
      if (query.type !== "result" || query.skip === 0) recorders.get(query.type)?.(failure);
    };
  }

  /** Does all the waiting for a batch, and returns the function that replies to its queries. */
  async #prepare(
    queries: readonly StoreQuery[],
    txnBytes: number,
    leaderTerm: Term | null,
  ): Promise<(query: StoreQuery) => StoreReply | null> {
    const { replica, results, leases, budget } = this.#deps;
    const only = queries.length === 1 ? queries[0] : undefined;
    if (only?.type === "watch" || only?.type === "snapshot") {
      const reply = await (only.type === "watch" ? this.#watch(only) : this.#snapshot());
      return () => reply;
    }
    const leaseQueries = queries.filter(isLeaderQuery);
    const replyForLease =
      leaseQueries.length > 0 ? await leases.prepare(leaseQueries, leaderTerm) : null;
    const lastIndex = Math.max(0, ...queries.map((it) => (it.type === "result" ? it.index : 0)));
    if (lastIndex > replica.appliedIndex) await results.waitFor(lastIndex, CATCH_UP_TIMEOUT_MS);
    const evaluate = (query: StoreQuery): StoreReply | null => {
      const reply = isLeaderQuery(query) ? replyForLease!(query) : this.#evaluate(query);
      return typeof reply === "string" ? this.#error(reply) : reply;
    };
    if (txnBytes > 0) {
      while (budget.nextTurn !== null) await budget.nextTurn;
      // Decoding one byte of a dense transaction takes about as long as examining one key.
      budget.spend(txnBytes);
    }
    // Evaluate only one large result. The client sends the queries without a reply again.
    const large = queries.find((query) => this.#isLarge(query));
    if (large === undefined) return evaluate;
    if (large.type === "result") await this.#evaluateLargeResult(large.index);
    const reply = large.type === "txn" ? await this.#readLargeTxn(large.command) : null;
    return (query) => {
      if (query === large && reply !== null) return reply;
      return this.#isLarge(query) ? null : evaluate(query);
    };
  }

  /** Returns true if the reply to a query would need many keys that have not been read. */
  #isLarge(query: StoreQuery): boolean {
    const { store, results } = this.#deps;
    if (query.type === "result") return results.largeResult(query.index) !== null;
    const request = query.type === "txn" ? decodeReadTxn(query.command) : null;
    return (
      typeof request === "object" && request !== null && store.txnCost(request) > MAX_UNPAUSED_KEYS
    );
  }

  async #evaluateLargeResult(index: LogIndex): Promise<void> {
    const { results, largeResults } = this.#deps;
    await largeResults.evaluate(() => results.largeResult(index));
    // Move the keys into the cache that counts them.
    results.get(index);
  }

  async #readLargeTxn(encoded: Uint8Array): Promise<StoreReply> {
    const { store, largeResults } = this.#deps;
    let begun!: ReturnType<Store["beginReadTxn"]>;
    const response = await largeResults.evaluate(() => {
      const request = decodeReadTxn(encoded) as TxnRequest;
      this.#spendOn(request);
      begun = store.beginReadTxn(request);
      return begun instanceof DeferredResult ? begun : null;
    });
    return this.#toReply(toRecentResult(begun instanceof DeferredResult ? response! : begun), 0);
  }

  #evaluate(query: Exclude<StoreQuery, StoreQuery<"lease" | "renew">>): StoreReply | null {
    const { store, results, budget } = this.#deps;
    switch (query.type) {
      case "range":
        return this.#range(query);
      case "txn":
        return this.#readTxn(query.command);
      case "result": {
        const result = results.get(query.index, (keys) => budget.spend(keys));
        return result === undefined ? null : this.#toReply(result, query.skip);
      }
      case "quota": {
        const { quotaBytes, dataBytes, historyBytes } = store;
        return { type: "quota", quotaBytes, dataBytes, historyBytes };
      }
      case "watch":
      case "snapshot":
        return this.#error("invalidQuery");
    }
  }

  #range(query: StoreQuery<"range">): StoreReply {
    const { key, rangeEnd, revision } = query;
    const limit = Math.min(query.limit, MAX_PAGE_KEYS);
    const countOnly = limit === 0;
    const request = { ...EMPTY_RANGE, key, rangeEnd, revision, limit, countOnly };
    if (rangeEnd.length > 0)
      this.#spendOn({ compare: [], success: [{ requestRange: request }], failure: [] });
    const reply = validateRange(request) ?? this.#deps.store.readPage(query);
    return typeof reply === "string" ? this.#error(reply) : reply;
  }

  #readTxn(encoded: Uint8Array): StoreReply {
    const request = decodeReadTxn(encoded);
    if (typeof request === "string") return this.#error(request);
    this.#spendOn(request);
    return this.#toReply(toRecentResult(this.#deps.store.readTxn(request)), 0);
  }

  #spendOn(request: TxnRequest): void {
    this.#deps.budget.spend(this.#deps.store.txnCost(request));
  }

  async #watch(query: StoreQuery<"watch">): Promise<StoreReply | null> {
    const { replica, polls } = this.#deps;
    // A server that is cut off must not report that nothing has changed.
    if (replica.msSinceContact >= SUSPICION_MS) return null;
    const page = await polls.poll(query);
    return page === "compacted" ? this.#error(page) : page;
  }

  async #snapshot(): Promise<StoreReply> {
    try {
      await this.#deps.replica.snapshot();
      return this.#toReply(this.#deps.store.revision, 0);
    } catch (error) {
      if (!(error instanceof ReplicaError) || error.code !== "disk full") throw error;
      return this.#error("diskFull");
    }
  }

  #toReply(result: RecentResult, skip: number): StoreReply {
    if (typeof result === "string") return this.#error(result);
    if (typeof result === "number")
      return { type: "result", revision: result, succeeded: true, operations: [], kvs: [] };
    return result.type === "lease" ? result : { ...result, kvs: pageOf(result.kvs, skip) };
  }

  #error(name: EtcdErrorName | "diskFull" | "renewalDiskFull" | "invalidQuery"): StoreReply {
    const { revision, compactRevision } = this.#deps.store;
    return { type: "error", name, revision, oldestRevision: Math.max(0, compactRevision) };
  }
}

/**
 * Returns the queries of a batch until their transactions reach `BATCH_BYTES`, and the size of
 * those transactions. The client sends the other queries again.
 */
function limitTransactions(batch: readonly StoreQuery[]): {
  queries: readonly StoreQuery[];
  txnBytes: number;
} {
  let txnBytes = 0;
  for (const [position, query] of batch.entries()) {
    if (txnBytes >= BATCH_BYTES) return { queries: batch.slice(0, position), txnBytes };
    if (query.type === "txn") txnBytes += query.command.length;
  }
  return { queries: batch, txnBytes };
}

/** Returns the valid transaction without writes in untrusted bytes, or the name of an error. */
function decodeReadTxn(encoded: Uint8Array): TxnRequest | EtcdErrorName | "invalidQuery" {
  const command = tryDecodeCommand(encoded);
  if (command?.type !== "txn" || !isReadOnlyTxn(command.request)) return "invalidQuery";
  return validateTxn(command.request) ?? command.request;
}

/** Returns the status with which etcd's API reports the same failure, or null for a success. */
function failureOf(reply: StoreReply | null): GrpcStatus | null {
  if (reply === null) return GRPC_STATUS.unavailable;
  if (reply.type !== "error") return null;
  if (reply.name === "diskFull" || reply.name === "renewalDiskFull")
    return GRPC_STATUS.resourceExhausted;
  if (reply.name === "invalidQuery") return GRPC_STATUS.invalidArgument;
  return etcdError(reply.name as EtcdErrorName).status;
}

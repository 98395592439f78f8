/**
 * Remembers the results of recent commands for `client.kv`. The leader's node fetches them for its
 * response, also to a retry, and a client may ask any server for a result or its further pages.
 * Every server computes the same results, but it evaluates a deferred result only on demand.
 */

import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { StoreResult } from "../../formats/kv/commands.ts";
import type { EtcdErrorName } from "../../formats/kv/errors.ts";
import type { KeyValue, ResponseOp, Revision } from "../../formats/kv/messages.ts";
import type { StoreReply } from "../../formats/kv/queries.ts";
import { DeferredResult } from "../store/deferred-result.ts";
import { sizeOf } from "../store/key-space.ts";
import type { AppliedResult } from "../store/store.ts";
import { MIN_SHARED_BYTES } from "../store/unpin.ts";
import { MAX_UNPAUSED_KEYS } from "./large-results.ts";

/**
 * The number of command results that fill one generation of the result cache, which keeps the
 * latest two generations. It equals the most commands that one client can have in flight.
 */
export const GENERATION_RESULTS = 100_000;
/**
 * The size in bytes that fills one generation of the result cache, which keeps the latest two
 * generations. It includes the keys and values that the results refer to.
 */
export const GENERATION_BYTES = 32_000_000;
/** The approximate memory of a reply, and of each of its operations. */
const REPLY_BYTES = 200;
const OPERATION_BYTES = 64;

/** A reply with all of its keys, or an error. The reply to a plain put is only its revision. */
export type RecentResult = StoreReply<"result" | "lease"> | EtcdErrorName | Revision;

type Entry = RecentResult | DeferredResult;

/** The results of recent commands, by log index. */
export class RecentResults {
  readonly #clock: Clock;
  /**
   * The cached results that contain keys and values. They have a cache of their own, because a few
   * large ones would otherwise evict all small results.
   */
  readonly #withKeys = new Generations();
  readonly #withoutKeys = new Generations();
  /** The deferred results that have been evaluated, and whose clients are fetching their pages. */
  readonly #evaluated = new Generations();
  /** The callbacks that wait for the command at each index. */
  readonly #waiting = new Map<LogIndex, Set<() => void>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records the result of the command at `index`, which must exceed all earlier indexes. */
  add(index: LogIndex, result: AppliedResult): void {
    if (result instanceof DeferredResult) this.#withKeys.add(index, result);
    else {
      const recent = toRecentResult(result);
      const hasKeys =
        typeof recent === "object" && recent.type === "result" && recent.kvs.length > 0;
      (hasKeys ? this.#withKeys : this.#withoutKeys).add(index, recent);
    }
    this.#waiting.get(index)?.forEach((finish) => finish());
  }

  /** Returns the result at `index` if `get` would have to evaluate many keys, or else null. */
  largeResult(index: LogIndex): DeferredResult | null {
    const entry = this.#withKeys.get(index);
    const isLarge = entry instanceof DeferredResult && entry.cost > MAX_UNPAUSED_KEYS;
    return isLarge && entry.partial !== null ? entry : null;
  }

  /**
   * Returns undefined if the command is too old, is not applied yet, precedes the snapshot, or has
   * read a revision that was compacted before the first call.
   *
   * @param onEvaluate - Receives the cost of a deferred result that this call evaluates.
   */
  get(index: LogIndex, onEvaluate?: (keys: number) => void): RecentResult | undefined {
    const entry =
      this.#withoutKeys.get(index) ?? this.#evaluated.get(index) ?? this.#withKeys.get(index);
    if (!(entry instanceof DeferredResult)) return entry;
    if (entry.partial !== null) onEvaluate?.(entry.cost);
    const response = entry.finish();
    // Keep the keys only in the cache that counts them, and never evaluate them again.
    entry.discard();
    if (response === null) return undefined;
    const recent = toRecentResult(response);
    this.#evaluated.add(index, recent);
    return recent;
  }

  /** Resolves when the result at `index` is added, or after `timeoutMs`. */
  waitFor(index: LogIndex, timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const waiting = this.#waiting.get(index) ?? new Set();
      const finish = (): void => {
        cancelTimer();
        waiting.delete(finish);
        if (waiting.size === 0) this.#waiting.delete(index);
        resolve();
      };
      const cancelTimer = this.#clock.after(timeoutMs, finish);
      this.#waiting.set(index, waiting.add(finish));
    });
  }
}

/** Two generations of results. When the newer one is full, the older one is dropped. */
class Generations {
  #newer = new Generation();
  #older = new Generation();
  #newerBytes = 0;
  /** The offsets of the long values that `#newerBytes` includes, in each buffer. */
  readonly #counted = new Map<ArrayBufferLike, Set<number>>();

  add(index: LogIndex, entry: Entry): void {
    if (this.#newer.size >= GENERATION_RESULTS || this.#newerBytes >= GENERATION_BYTES) {
      this.#older = this.#newer;
      this.#newer = new Generation();
      this.#newerBytes = 0;
      this.#counted.clear();
    }
    this.#newer.add(index, entry);
    if (entry instanceof DeferredResult) this.#newerBytes += entry.bytes;
    const result = entry instanceof DeferredResult ? toRecentResult(entry.partial!) : entry;
    if (typeof result !== "object") return;
    this.#newerBytes += REPLY_BYTES;
    if (result.type === "lease") return;
    this.#newerBytes += result.operations.length * OPERATION_BYTES;
    for (const kv of result.kvs)
      this.#newerBytes += sizeOf(kv) - (this.#isCounted(kv.value) ? kv.value.length : 0);
  }

  /** Returns true if the newer generation already shares a value, and records that it has it. */
  #isCounted({ length, buffer, byteOffset }: Uint8Array): boolean {
    if (length < MIN_SHARED_BYTES) return false;
    const offsets = this.#counted.get(buffer) ?? new Set();
    if (offsets.has(byteOffset)) return true;
    this.#counted.set(buffer, offsets.add(byteOffset));
    return false;
  }

  get(index: LogIndex): Entry | undefined {
    return this.#newer.get(index) ?? this.#older.get(index);
  }
}

/** Results in log order. Every server adds every result, and lists do that faster than a `Map`. */
class Generation {
  readonly #indexes: LogIndex[] = [];
  readonly #results: Entry[] = [];

  get size(): number {
    return this.#indexes.length;
  }

  add(index: LogIndex, entry: Entry): void {
    if (index > (this.#indexes.at(-1) ?? 0)) {
      this.#indexes.push(index);
      this.#results.push(entry);
    } else {
      // Clients ask for deferred results in any order.
      const position = this.#positionOf(index);
      this.#indexes.splice(position, 0, index);
      this.#results.splice(position, 0, entry);
    }
  }

  get(index: LogIndex): Entry | undefined {
    const position = this.#positionOf(index);
    return this.#indexes[position] === index ? this.#results[position] : undefined;
  }

  #positionOf(index: LogIndex): number {
    return partitionPoint(this.#indexes, (other) => other < index);
  }
}

/** Reduces a result to the parts that `client.kv` receives, which take far less memory. */
export function toRecentResult(result: StoreResult): RecentResult {
  if (typeof result === "string") return result;
  if ("prevKv" in result && result.prevKv === null) return result.header.revision;
  if ("ttl" in result) {
    const { id, ttl, header } = result;
    return { type: "lease", id, ttl, remainingMs: ttl * 1_000, revision: header.revision };
  }
  const operations = operationsOf(result);
  return {
    type: "result",
    revision: result.header.revision,
    succeeded: !("succeeded" in result) || result.succeeded,
    operations: operations.map(({ count, kvs }) => ({ count, kvCount: kvs.length })),
    kvs: operations.flatMap(({ kvs }) => kvs),
  };
}

/**
 * The number of keys that an operation has read, written or deleted, and the keys that it returns.
 */
interface OperationResult {
  readonly count: number;
  readonly kvs: readonly KeyValue[];
}

/** Returns the results of the ranges, puts and deletions in a result, in order. */
function operationsOf(result: StoreResult | ResponseOp[keyof ResponseOp]): OperationResult[] {
  if (typeof result !== "object") return [];
  if ("kvs" in result) return [result];
  if ("prevKv" in result) return [{ count: 1, kvs: result.prevKv === null ? [] : [result.prevKv] }];
  if ("deleted" in result) return [{ count: result.deleted, kvs: result.prevKvs }];
  if (!("responses" in result)) return [];
  return result.responses.flatMap((op) =>
    operationsOf(op.responseRange ?? op.responsePut ?? op.responseDeleteRange ?? op.responseTxn),
  );
}

/**
 * Remembers the results of recent commands, because `client.kv` appends a command itself and then
 * asks any server for its result. Every server computes the same results.
 */

import type { LogIndex } from "../../base/types.ts";
import type { Clock } from "../../os/clock.ts";
import type { StoreResult } from "../../protocol/kv/commands.ts";
import type { KeyValue, ResponseOp, Revision } from "../../protocol/kv/messages.ts";
import { sizeOf } from "../store/key-space.ts";

/** The number of results that fill a generation. It is the most that one client has in flight. */
export const GENERATION_RESULTS = 100_000;
/** The size of the results that fill a generation, including the versions that they refer to. */
export const GENERATION_BYTES = 32_000_000;
/** The approximate memory that the response to one operation takes. */
const OPERATION_BYTES = 500;

/** A result. That of a plain put is reduced to its revision, which takes far less memory. */
export type RecentResult = StoreResult | Revision;

/** Two generations of results by log index. When the newer one is full, the older one is
 *  dropped. */
export class RecentResults {
  readonly #clock: Clock;
  #newer = new Map<LogIndex, RecentResult>();
  #older = new Map<LogIndex, RecentResult>();
  #newerBytes = 0;
  /** The callbacks that wait for the command at each index. */
  readonly #waiting = new Map<LogIndex, Set<() => void>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records the result of the command at `index`. */
  add(index: LogIndex, result: StoreResult): void {
    if (this.#newer.size >= GENERATION_RESULTS || this.#newerBytes >= GENERATION_BYTES) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#newerBytes = 0;
    }
    if (typeof result !== "string" && "prevKv" in result && result.prevKv === null)
      this.#newer.set(index, result.header.revision);
    else {
      this.#newer.set(index, result);
      this.#newerBytes += OPERATION_BYTES;
      for (const { kvs } of operationsOf(result))
        this.#newerBytes += kvs.reduce((bytes, kv) => bytes + sizeOf(kv), OPERATION_BYTES);
    }
    this.#waiting.get(index)?.forEach((finish) => finish());
  }

  /** Returns undefined if the command is too old, is not applied yet, or precedes the snapshot. */
  get(index: LogIndex): RecentResult | undefined {
    return this.#newer.get(index) ?? this.#older.get(index);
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

/** The number of keys that an operation has read, written or deleted, and the keys that it
 *  returns. */
interface OperationResult {
  readonly count: number;
  readonly kvs: readonly KeyValue[];
}

/** Returns the results of the ranges, puts and deletions in a result, in order. */
export function operationsOf(
  result: RecentResult | ResponseOp[keyof ResponseOp],
): OperationResult[] {
  if (typeof result !== "object") return [];
  if ("kvs" in result) return [result];
  if ("prevKv" in result) return [{ count: 1, kvs: result.prevKv === null ? [] : [result.prevKv] }];
  if ("deleted" in result) return [{ count: result.deleted, kvs: result.prevKvs }];
  if (!("responses" in result)) return [];
  return result.responses.flatMap((op) =>
    operationsOf(op.responseRange ?? op.responsePut ?? op.responseDeleteRange ?? op.responseTxn),
  );
}

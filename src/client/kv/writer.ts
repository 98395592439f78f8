/**
 * Applies commands to the store exactly once (thesis §6.3).
 *
 * The client appends each command in a session of its own, as `send` does, so the leader recognizes
 * a retry. The leader's response has the result. If it lacks the result or has only its first page,
 * the client asks any store service for the rest, by the command's index.
 */

import type { LogIndex } from "../../base/types.ts";
import type { StoreReply } from "../../protocol/kv/queries.ts";
import { decodeReplies } from "../../protocol/kv/query-codec.ts";
import { encodeStorePayload } from "../../protocol/state-machines.ts";
import { isRaftError } from "../errors.ts";
import type { SessionGroup } from "../session-group.ts";
import { Session } from "../session.ts";
import type { AppendResult } from "../types.ts";
import { QUOTA_QUERY } from "./conversions.ts";
import { appendFailedError, replyError, resultFailedError, unavailableError } from "./errors.ts";
import { type CallLimits, type PendingCall, PendingCalls } from "./pending-calls.ts";
import { QueryBatcher } from "./query-batcher.ts";
import { createStore } from "./table.ts";

/** A write that waits until the client knows the ID of the store. */
interface WaitingWrite extends PendingCall {
  readonly createsStore: boolean;
  /** Appends the command, or ends the call if `storeId` is null because there is no store. */
  readonly proceed: (storeId: LogIndex | null) => void;
}

/** The options of {@link StoreWriter.write}. */
interface WriteOptions {
  readonly createsStore: boolean;
}

/** The writes of one client. */
export class StoreWriter {
  readonly #group: SessionGroup;
  readonly #reads: QueryBatcher;
  readonly #session: Session;
  readonly #results: QueryBatcher;
  readonly #waiting: PendingCalls<WaitingWrite>;
  /** The results in the latest response, which all commands of its record share. */
  #decoded: { body: Uint8Array | null; replies: readonly (StoreReply | null)[] } = {
    body: null,
    replies: [],
  };
  #store: LogIndex | "unknown" | "searching" = "unknown";

  constructor(group: SessionGroup, reads: QueryBatcher) {
    this.#group = group;
    this.#reads = reads;
    this.#session = new Session(group, "command with result");
    this.#results = new QueryBatcher(group.rpc);
    this.#waiting = new PendingCalls(group.rpc);
  }

  /**
   * Appends a valid command, in call order, and returns its complete result.
   *
   * @returns Null if the cluster has no store and `createsStore` is false.
   */
  write<Type extends "result" | "lease">(
    command: Uint8Array,
    replyType: Type,
    limits: CallLimits,
    { createsStore }: WriteOptions,
  ): Promise<StoreReply<Type> | null> {
    return new Promise<StoreReply | null>((resolve, reject) => {
      const proceed = (storeId: LogIndex | null): void => {
        if (storeId === null) resolve(null);
        else resolve(this.#apply(storeId, command, replyType, limits));
      };
      if (typeof this.#store === "number") return proceed(this.#store);
      this.#waiting.add({ limits, createsStore, proceed, reject });
      if (this.#store === "unknown") void this.#serveWaiting();
    }) as Promise<StoreReply<Type> | null>;
  }

  /** Looks for the store within the limits of the oldest waiting write, and then of the next. */
  async #serveWaiting(): Promise<void> {
    this.#store = "searching";
    let storeId: LogIndex | null = null;
    /** The start of the last search that has ended. Its result is current for earlier writes. */
    let searchedMs = -Infinity;
    for (const write of this.#waiting) {
      this.#waiting.delete(write);
      try {
        if (storeId === null && (write.createsStore || write.limits.startedMs >= searchedMs)) {
          const nowMs = this.#group.rpc.clock.monotonicMs();
          storeId = await this.#findStore(write);
          searchedMs = nowMs;
        }
        write.proceed(storeId);
      } catch (error) {
        const isAborted = write.limits.signal?.aborted === true;
        write.reject(isAborted ? unavailableError(this.#group.rpc, write.limits) : error);
      }
    }
    this.#store = storeId ?? "unknown";
  }

  /**
   * Returns the ID of the key-value store, after creating the store if the write requires that.
   * Returns null if there is no store.
   *
   * It asks a running store service instead of reading the table of state machines. After a
   * restore, a service replies only once the store has skipped the old cluster's revisions, so the
   * write cannot reuse one of them.
   */
  async #findStore({ limits, createsStore }: WaitingWrite): Promise<LogIndex | null> {
    for (;;) {
      const served = await this.#reads.send(QUOTA_QUERY, "quota", limits);
      if (served !== null || !createsStore) return served?.storeId ?? null;
      const access = { rpc: this.#group.rpc, limit: () => limits, signal: limits.signal };
      await createStore(access);
    }
  }

  async #apply(
    storeId: LogIndex,
    command: Uint8Array,
    replyType: "result" | "lease",
    limits: CallLimits,
  ): Promise<StoreReply> {
    let index: LogIndex | null = null;
    try {
      const payload = encodeStorePayload(storeId, command);
      const { startedMs, deadlineMs, signal } = limits;
      const options = { timeoutMs: deadlineMs - startedMs, signal };
      const appended = await this.#session.sendSince(startedMs, payload, options);
      ({ index } = appended);
      const query = { type: "result", storeId, index, skip: 0 } as const;
      const sent = this.#replyIn(appended);
      if (sent?.type === "error") throw replyError(sent);
      const reply =
        sent?.type === replyType
          ? sent
          : (await this.#results.send(query, replyType, limits))!.reply;
      if (reply.type === "lease" || isComplete(reply)) return reply;
      const whole = { ...reply, kvs: [...reply.kvs] };
      while (!isComplete(whole)) {
        const page = await this.#results.send(
          { ...query, skip: whole.kvs.length },
          "result",
          limits,
        );
        whole.kvs.push(...page!.reply.kvs);
      }
      return whole;
    } catch (error) {
      if (!isRaftError(error)) throw error;
      if (error.code === "STORE_REPLACED" && this.#store === storeId) this.#store = "unknown";
      throw index === null ? appendFailedError(error) : resultFailedError(index, error);
    }
  }

  /** Returns the reply that the leader has sent for a command, or null if it has sent none. */
  #replyIn({ index, response }: AppendResult): StoreReply | null {
    const { index: firstIndex, results: body } = response!;
    if (body !== this.#decoded.body) {
      const batch = body === null ? "" : decodeReplies(body);
      this.#decoded = { body, replies: typeof batch === "string" ? [] : batch.replies };
    }
    return this.#decoded.replies[index - firstIndex] ?? null;
  }
}

/** Reports whether a result has the keys of all its operations, and not only the first page. */
export function isComplete({ operations, kvs }: StoreReply<"result">): boolean {
  return kvs.length >= operations.reduce((sum, { kvCount }) => sum + kvCount, 0);
}

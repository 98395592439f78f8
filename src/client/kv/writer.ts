/**
 * Applies commands to the store exactly once (thesis §6.3).
 *
 * The client appends each command in a session of its own, as `send` does, so the leader recognizes
 * a retry. The leader's response has the result. If it lacks the result or has only its first page,
 * the client asks any store service for the rest, by the command's index.
 */

import type { LogIndex } from "../../base/types.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { decodeReplies } from "../../formats/kv/query-codec.ts";
import type { TimeLimit } from "../call.ts";
import { isRaftError } from "../errors.ts";
import { validateEntries } from "../send-queue.ts";
import type { QueuedWrite, SessionGroup } from "../session-group.ts";
import { Session } from "../session.ts";
import type { AppendResult } from "../types.ts";
import { QUOTA_QUERY } from "./conversions.ts";
import {
  appendFailedError,
  invalidReplyError,
  replyError,
  resultFailedError,
  unavailableError,
} from "./errors.ts";
import { type PendingCall, PendingCalls } from "./pending-calls.ts";
import { QueryBatcher } from "./query-batcher.ts";

/** A write that waits until the client has reached the store. */
interface WaitingWrite extends PendingCall {
  /** Appends the command. */
  readonly proceed: () => void;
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
  #contact: "none" | "pending" | "made" = "none";

  constructor(group: SessionGroup, reads: QueryBatcher) {
    this.#group = group;
    this.#reads = reads;
    this.#session = new Session(group, "command");
    this.#results = new QueryBatcher(group.rpc);
    this.#waiting = new PendingCalls(group.rpc);
  }

  /** Appends a valid command, in call order, and returns its complete result. */
  write<Type extends "result" | "lease">(
    command: Uint8Array,
    replyType: Type,
    limits: TimeLimit,
  ): Promise<StoreReply<Type>> {
    return new Promise<StoreReply>((resolve, reject) => {
      const proceed = (): void => resolve(this.#apply(command, replyType, limits));
      if (this.#contact === "made") return proceed();
      this.#enqueue(command, { limits, proceed, reject });
      if (this.#contact === "none") void this.#serveWaiting();
    }) as Promise<StoreReply<Type>>;
  }

  /**
   * Lets a write wait for the first contact. Its command counts against the client's memory limit
   * meanwhile, exactly as it will in the session.
   *
   * @throws {RaftError} `QUEUE_FULL`, `ABORTED` or `CLOSED`.
   */
  #enqueue(command: Uint8Array, { limits, proceed, reject }: WaitingWrite): void {
    const payloads = [command];
    const bytes = validateEntries(payloads);
    const reservation: QueuedWrite = { kind: "command", payloads, bytes, requestId: null };
    this.#group.reserve(reservation);
    const write: WaitingWrite = {
      limits,
      proceed: () => {
        this.#group.release(reservation);
        proceed();
      },
      reject: (error) => {
        this.#group.release(reservation);
        reject(error);
      },
    };
    try {
      this.#waiting.add(write);
    } catch (error) {
      this.#group.release(reservation);
      throw error;
    }
  }

  /**
   * Reads from the store before the first write, within the limits of the oldest waiting write, and
   * then of the next. If no node can serve the store, a write thus fails without an effect, instead
   * of being committed without a result.
   */
  async #serveWaiting(): Promise<void> {
    this.#contact = "pending";
    let isReached = false;
    for (const write of this.#waiting) {
      this.#waiting.delete(write);
      try {
        if (!isReached) await this.#reads.send(QUOTA_QUERY, "quota", write.limits);
        isReached = true;
        write.proceed();
      } catch (error) {
        const isAborted = write.limits.signal?.aborted === true;
        write.reject(isAborted ? unavailableError(this.#group.rpc, write.limits) : error);
      }
    }
    this.#contact = isReached ? "made" : "none";
  }

  async #apply(
    command: Uint8Array,
    replyType: "result" | "lease",
    limits: TimeLimit,
  ): Promise<StoreReply> {
    let index: LogIndex | null = null;
    try {
      const { startedMs, deadlineMs, signal } = limits;
      const options = { timeoutMs: deadlineMs - startedMs, signal };
      const appended = await this.#session.sendSince(startedMs, command, options);
      ({ index } = appended);
      const query = { type: "result", index, skip: 0 } as const;
      const sent = this.#replyIn(appended);
      if (sent?.type === "error") throw replyError(sent);
      const reply = sent?.type === replyType ? sent : await this.#fetch(query, replyType, limits);
      if (reply.type === "lease" || isComplete(reply)) return reply;
      const whole = { ...reply, kvs: [...reply.kvs] };
      while (!isComplete(whole)) {
        const page = await this.#fetch({ ...query, skip: whole.kvs.length }, "result", limits);
        whole.kvs.push(...page.kvs);
      }
      return whole;
    } catch (error) {
      if (!isRaftError(error)) throw error;
      throw index === null ? appendFailedError(error) : resultFailedError(index, error);
    }
  }

  /** Asks any store service for a page of the result of a committed command. */
  async #fetch<Type extends "result" | "lease">(
    query: StoreQuery<"result">,
    replyType: Type,
    limits: TimeLimit,
  ): Promise<StoreReply<Type>> {
    const reply: StoreReply = await this.#results.send(query, replyType, limits);
    if (reply.type === "unused") throw invalidReplyError("unexpected type");
    return reply as StoreReply<Type>;
  }

  /** Returns the reply that the leader has sent for a command, or null if it has sent none. */
  #replyIn({ index, response }: AppendResult): StoreReply | null {
    const { index: firstIndex, results: body } = response!;
    if (body !== this.#decoded.body) {
      const batch = body === null ? "" : decodeReplies(body);
      this.#decoded = { body, replies: typeof batch === "string" ? [] : batch };
    }
    return this.#decoded.replies[index - firstIndex] ?? null;
  }
}

/** Reports whether a result has the keys of all its operations, and not only the first page. */
export function isComplete({ operations, kvs }: StoreReply<"result">): boolean {
  return kvs.length >= operations.reduce((sum, { kvCount }) => sum + kvCount, 0);
}

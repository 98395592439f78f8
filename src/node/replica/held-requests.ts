/**
 * Stores the append requests that the leader can neither append nor reject yet.
 *
 * The leader holds a request if an earlier request of the same client is missing, if the request is
 * large and the backlog is high, if its condition depends on an uncommitted entry, or if it has
 * commands for a store service that lags. The number, size and waiting time of held requests are
 * limited. append-queue.ts makes the decisions.
 */

import { assert } from "../../base/assert.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { AppendRequest } from "../../formats/requests.ts";
import type { Respond } from "../responses.ts";
import type { RequestWork } from "./store-backlog.ts";

/** The maximum number of append requests that the leader holds for one client. */
const MAX_HELD_PER_CLIENT = 16;
/** The maximum number of append requests that the leader holds for all clients together. */
export const MAX_HELD_REQUESTS = 4_096;
const MAX_HELD_BYTES = 64 << 20;
/**
 * The time for which the leader holds a request that is not large. If an earlier request is still
 * missing after this time, the leader assumes that it was lost and tells the client.
 */
const HOLD_TIMEOUT_MS = 200;
/**
 * The interval between the deadlines of held large requests. If the backlog never shrinks, the
 * leader appends one large request per interval.
 */
const LARGE_REQUEST_INTERVAL_MS = 100;

/** An append request. If it has commands of `client.kv`, it also has an estimate of their work. */
export type EstimatedRequest = AppendRequest & { readonly estimate?: RequestWork };

/** An append request that the leader is holding for a later decision. */
export interface HeldRequest {
  readonly request: EstimatedRequest;
  readonly respond: Respond;
  /** The time at which the leader stops holding the request, and appends or rejects it. */
  readonly deadlineMs: MonotonicMs;
  /**
   * The commit index that a quorum confirmed after the request arrived. It covers every entry that
   * was acknowledged before the request. Null until the confirmation arrives.
   */
  readIndex: LogIndex | null;
}

/** The append requests that the leader is holding, in one queue per client. */
export class HeldRequests {
  /** The held requests of each client, sorted by sequence number. */
  readonly #byClient = new Map<string, HeldRequest[]>();
  /** The number of held requests. */
  count = 0;
  /** The total size of the payloads of the held requests. */
  bytes = 0;
  /** A lower bound on the earliest deadline of any held request. */
  nextDeadlineMs: MonotonicMs = Infinity;

  /**
   * Holds a copy of an append request. Returns null if a limit on held requests has been reached.
   */
  add(request: EstimatedRequest, respond: Respond, nowMs: MonotonicMs): HeldRequest | null {
    const queue = this.#byClient.get(request.clientId) ?? [];
    const isRetransmission = ({ request: { firstSequence } }: HeldRequest): boolean =>
      firstSequence === request.firstSequence && isLarge(request);
    const earlierAttempt = queue.find(isRetransmission);
    // Replace the earlier attempt of a large request, because the client needs only one response.
    if (earlierAttempt !== undefined) this.remove(earlierAttempt);
    const bytes = request.payloads.length;
    const isFull = this.count >= MAX_HELD_REQUESTS || this.bytes + bytes > MAX_HELD_BYTES;
    if (isFull || queue.length >= MAX_HELD_PER_CLIENT) return null;
    const position = queue.findIndex(
      (other) => other.request.firstSequence > request.firstSequence,
    );
    // Copy the payloads, because they point into a datagram buffer that will be reused.
    // `Buffer.slice` would not make a copy.
    const copy = { ...request, payloads: new Uint8Array(request.payloads) };
    const dueMs = isLarge(request) ? this.#nextLargeDeadlineMs(nowMs) : nowMs + HOLD_TIMEOUT_MS;
    const deadlineMs = earlierAttempt?.deadlineMs ?? dueMs;
    const held = { request: copy, respond, deadlineMs, readIndex: null };
    queue.splice(position < 0 ? queue.length : position, 0, held);
    this.#byClient.set(request.clientId, queue);
    this.count++;
    this.bytes += bytes;
    this.nextDeadlineMs = Math.min(this.nextDeadlineMs, deadlineMs);
    return held;
  }

  /** Returns the deadline for a new large request, one interval after the latest such deadline. */
  #nextLargeDeadlineMs(nowMs: MonotonicMs): MonotonicMs {
    const large = [...this.#byClient.values()].flat().filter(({ request }) => isLarge(request));
    return (
      Math.max(nowMs, ...large.map(({ deadlineMs }) => deadlineMs)) + LARGE_REQUEST_INTERVAL_MS
    );
  }

  /** Reports whether a request is still held. */
  has(held: HeldRequest): boolean {
    return this.#byClient.get(held.request.clientId)?.includes(held) ?? false;
  }

  /** Returns the held request of a client that has the lowest sequence number. */
  first(clientId: string): HeldRequest | undefined {
    return this.#byClient.get(clientId)?.[0];
  }

  /**
   * Returns the IDs of the clients whose first held request is large, is conditional or has
   * commands. Such a request can become ready without another request from its client.
   */
  clientsToRecheck(): readonly string[] {
    return [...this.#byClient].flatMap(([clientId, [first]]) =>
      first !== undefined &&
      (isLarge(first.request) || isConditional(first.request) || "estimate" in first.request)
        ? clientId
        : [],
    );
  }

  /** Removes a request that is currently held, without responding to it. */
  remove(held: HeldRequest): void {
    const { clientId } = held.request;
    const queue = this.#byClient.get(clientId) ?? [];
    const position = queue.indexOf(held);
    assert(position >= 0, "a held request was released twice");
    queue.splice(position, 1);
    // Move the client to the end, so that the clients take turns.
    this.#byClient.delete(clientId);
    if (queue.length > 0) this.#byClient.set(clientId, queue);
    this.count--;
    this.bytes -= held.request.payloads.length;
    assert(this.count > 0 || this.bytes === 0, "no request is held, but some bytes still count");
  }

  /** Removes and returns the requests whose deadline is at or before `nowMs`. */
  takeExpired(nowMs: MonotonicMs): readonly HeldRequest[] {
    const all = [...this.#byClient.values()].flat();
    const expired = all.filter(({ deadlineMs }) => deadlineMs <= nowMs);
    for (const held of expired) this.remove(held);
    const remainingDeadlinesMs = all
      .map(({ deadlineMs }) => deadlineMs)
      .filter((deadlineMs) => deadlineMs > nowMs);
    this.nextDeadlineMs = Math.min(...remainingDeadlinesMs);
    return expired;
  }
}

/**
 * The payload size above which a request counts as large. The batches that a client builds from
 * small entries stay below this size.
 */
const LARGE_REQUEST_BYTES = 393_216;

/** Reports whether an append request is large enough to delay the requests of other clients. */
export function isLarge({ payloads }: AppendRequest): boolean {
  return payloads.length > LARGE_REQUEST_BYTES;
}

/** Reports whether an append request has a condition, which is an expected last index. */
export function isConditional(request: AppendRequest): boolean {
  return request.ifLast !== null;
}

/**
 * Requests that wait for their turn: later in the order of their client, large, or compared with an
 * entry whose fate is open. Bounded per client, in all, and in time.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { AppendRequest } from "../../protocol/requests.ts";
import type { Respond } from "../responses.ts";

/** Later requests of one client kept until the earlier ones arrive. */
const MAX_HELD_PER_CLIENT = 16;
export const MAX_HELD_REQUESTS = 4_096;
const MAX_HELD_BYTES = 64 << 20;
/** A gap that lasts longer is a lost datagram: the client is told what is expected. */
const HOLD_TIMEOUT_MS = 200;
/** Where there is always much on its way, one of the large requests enters each time. */
const LARGE_REQUEST_INTERVAL_MS = 100;

export interface HeldRequest {
  readonly request: AppendRequest;
  readonly respond: Respond;
  readonly deadlineMs: MonotonicMs;
  /** What was acknowledged before it arrived ends here, at the latest; null: not known yet. */
  readIndex: LogIndex | null;
}

export class HeldRequests {
  /** Sorted by sequence. */
  readonly #byClient = new Map<string, HeldRequest[]>();
  count = 0;
  bytes = 0;
  /** A lower bound of when the next one is over. */
  nextDeadlineMs: MonotonicMs = Infinity;

  /** null when there is no room. */
  add(request: AppendRequest, respond: Respond, nowMs: MonotonicMs): HeldRequest | null {
    const queue = this.#byClient.get(request.clientId) ?? [];
    const isRetransmission = ({ request: { firstSequence } }: HeldRequest): boolean =>
      firstSequence === request.firstSequence && isLarge(request);
    const earlierAttempt = queue.find(isRetransmission);
    // The answer to the later copy settles both.
    if (earlierAttempt !== undefined) this.remove(earlierAttempt);
    const bytes = request.payloads.length;
    const isFull = this.count >= MAX_HELD_REQUESTS || this.bytes + bytes > MAX_HELD_BYTES;
    if (isFull || queue.length >= MAX_HELD_PER_CLIENT) return null;
    const position = queue.findIndex(
      (other) => other.request.firstSequence > request.firstSequence,
    );
    // The payloads alias a datagram whose buffer is used again (and a Buffer's slice would alias it
    // too).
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

  #nextLargeDeadlineMs(nowMs: MonotonicMs): MonotonicMs {
    const large = [...this.#byClient.values()].flat().filter(({ request }) => isLarge(request));
    return (
      Math.max(nowMs, ...large.map(({ deadlineMs }) => deadlineMs)) + LARGE_REQUEST_INTERVAL_MS
    );
  }

  has(held: HeldRequest): boolean {
    return this.#byClient.get(held.request.clientId)?.includes(held) ?? false;
  }

  /** The next one of a client. */
  first(clientId: string): HeldRequest | undefined {
    return this.#byClient.get(clientId)?.[0];
  }

  /** Clients whose next one waits for more than their order. */
  clientsToRecheck(): readonly string[] {
    return [...this.#byClient].flatMap(([clientId, [first]]) =>
      first !== undefined && (isLarge(first.request) || isConditional(first.request))
        ? clientId
        : [],
    );
  }

  remove(held: HeldRequest): void {
    const { clientId } = held.request;
    const queue = this.#byClient.get(clientId) ?? [];
    queue.splice(queue.indexOf(held), 1);
    if (queue.length === 0) this.#byClient.delete(clientId);
    this.count--;
    this.bytes -= held.request.payloads.length;
  }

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

/** Larger than what a client merges out of small entries. */
const LARGE_REQUEST_BYTES = 393_216;

export function isLarge({ payloads }: AppendRequest): boolean {
  return payloads.length > LARGE_REQUEST_BYTES;
}

/** Whether it is for the log to decide if it enters. */
export function isConditional(request: AppendRequest): boolean {
  return request.ifLast !== null || request.type === "lockedAppend";
}

/**
 * Requests that wait for their turn: later in the order of their client, large, or compared with an
 * entry whose fate is open. Bounded per client, in all, and in time.
 */

import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import type { AppendRequest } from "../../protocol/requests.ts";
import type { Respond } from "../responses.ts";

/** Later requests of one client kept until the earlier ones arrive. */
const HELD_PER_CLIENT_MAX = 16;
export const HELD_MAX = 4_096;
const HELD_BYTES_MAX = 64 << 20;
/** A gap that lasts longer is a lost datagram: the client is told what is expected. */
const HOLD_MS = 200;
/** Where there is always much on its way, one of the large requests enters each time. */
const LARGE_EVERY_MS = 100;

export interface Held {
  readonly request: AppendRequest;
  readonly answer: Respond;
  readonly untilMs: MonotonicMs;
  /** What was acknowledged before it arrived ends here, at the latest; null: not known yet. */
  readIndex: LogIndex | null;
}

export class HeldRequests {
  /** Sorted by sequence. */
  readonly #byClient = new Map<string, Held[]>();
  count = 0;
  bytes = 0;
  /** A lower bound of when the next one is over. */
  nextDeadlineMs: MonotonicMs = Infinity;

  /** null when there is no room. */
  add(request: AppendRequest, answer: Respond, nowMs: MonotonicMs): Held | null {
    const queue = this.#byClient.get(request.clientId) ?? [];
    const isCopy = ({ request: { firstSequence } }: Held): boolean =>
      firstSequence === request.firstSequence && isLarge(request);
    const before = queue.find(isCopy);
    // The answer to the later copy settles both.
    if (before !== undefined) this.remove(before);
    const bytes = request.payloads.length;
    const full = this.count >= HELD_MAX || this.bytes + bytes > HELD_BYTES_MAX;
    if (full || queue.length >= HELD_PER_CLIENT_MAX) return null;
    const at = queue.findIndex((other) => other.request.firstSequence > request.firstSequence);
    // The payloads alias a datagram whose buffer is used again (and a Buffer's slice would alias it
    // too).
    const copy = { ...request, payloads: new Uint8Array(request.payloads) };
    const dueMs = isLarge(request) ? this.#afterLarge(nowMs) : nowMs + HOLD_MS;
    const untilMs = before?.untilMs ?? dueMs;
    const held = { request: copy, answer, untilMs, readIndex: null };
    queue.splice(at < 0 ? queue.length : at, 0, held);
    this.#byClient.set(request.clientId, queue);
    this.count++;
    this.bytes += bytes;
    this.nextDeadlineMs = Math.min(this.nextDeadlineMs, untilMs);
    return held;
  }

  #afterLarge(nowMs: MonotonicMs): MonotonicMs {
    const large = [...this.#byClient.values()].flat().filter(({ request }) => isLarge(request));
    return Math.max(nowMs, ...large.map(({ untilMs }) => untilMs)) + LARGE_EVERY_MS;
  }

  has(held: Held): boolean {
    return this.#byClient.get(held.request.clientId)?.includes(held) ?? false;
  }

  /** The next one of a client. */
  first(clientId: string): Held | undefined {
    return this.#byClient.get(clientId)?.[0];
  }

  /** Clients whose next one waits for more than their order. */
  comparing(): readonly string[] {
    return [...this.#byClient].flatMap(([clientId, [first]]) =>
      first !== undefined && (isLarge(first.request) || isConditional(first.request))
        ? clientId
        : [],
    );
  }

  remove(held: Held): void {
    const { clientId } = held.request;
    const queue = this.#byClient.get(clientId) ?? [];
    queue.splice(queue.indexOf(held), 1);
    if (queue.length === 0) this.#byClient.delete(clientId);
    this.count--;
    this.bytes -= held.request.payloads.length;
  }

  takeExpired(nowMs: MonotonicMs): readonly Held[] {
    const all = [...this.#byClient.values()].flat();
    const expired = all.filter(({ untilMs }) => untilMs <= nowMs);
    for (const held of expired) this.remove(held);
    const rest = all.map(({ untilMs }) => untilMs).filter((untilMs) => untilMs > nowMs);
    this.nextDeadlineMs = Math.min(...rest);
    return expired;
  }
}

/** Larger than what a client merges out of small entries. */
const LARGE_BYTES = 393_216;

export function isLarge({ payloads }: AppendRequest): boolean {
  return payloads.length > LARGE_BYTES;
}

/** Whether it is for the log to decide if it enters. */
export function isConditional(request: AppendRequest): boolean {
  return request.ifLast !== null || request.type === "lockedAppend";
}

/**
 * Tracks the requests that this node sends to other nodes, such as ReadIndex requests and forwarded
 * client requests. Each request is sent only once, because the original client retries after a
 * loss.
 */

import type { MonotonicMs } from "../base/types.ts";
import { decodeResponse, encodeRequest } from "../formats/request-codec.ts";
import type { Request } from "../formats/requests.ts";
import type { Response } from "../formats/responses.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import type { Connection } from "../network/transport/types.ts";
import type { Caller } from "./events.ts";

/** The maximum number of requests in flight to other nodes. */
const MAX_PENDING_REQUESTS = 10_000;

/**
 * Receives the response to a request, or null if the request timed out or the response is
 * malformed.
 */
export type ResponseHandler = (response: Response | null, nowMs: MonotonicMs) => void;

interface PendingRequest {
  readonly to: Connection;
  readonly onResponse: ResponseHandler;
  readonly deadlineMs: MonotonicMs;
}

/** Sends requests to other nodes and matches the responses to them. */
export class OutgoingRequests {
  readonly #endpoint: Endpoint;
  readonly #pending = new Map<number, PendingRequest>();
  #nextId = 1;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
  }

  /** Whether any request is waiting for its response. */
  get hasPending(): boolean {
    return this.#pending.size > 0;
  }

  /**
   * Sends a request, and calls `onResponse` when the response arrives or the deadline passes.
   *
   * @param caller - The client whose administrative request is being forwarded, if any.
   * @returns False if too many requests are in flight. In that case nothing is sent.
   */
  send(
    to: Connection,
    request: Request,
    onResponse: ResponseHandler,
    deadlineMs: MonotonicMs,
    caller?: Caller,
  ): boolean {
    if (this.#pending.size >= MAX_PENDING_REQUESTS) return false;
    const attemptId = this.#nextId++;
    this.#pending.set(attemptId, { to, onResponse, deadlineMs });
    const body = encodeRequest(request);
    this.#endpoint.send(to, { type: "request", attemptId, hops: 0, caller: caller ?? null, body });
    return true;
  }

  /**
   * Completes a pending request. Ignores the response unless it comes from the node that received
   * the request.
   */
  handleResponse(from: Connection, attemptId: number, body: Uint8Array, nowMs: MonotonicMs): void {
    const pending = this.#pending.get(attemptId);
    if (pending === undefined || pending.to !== from) return;
    this.#pending.delete(attemptId);
    const response = decodeResponse(body);
    pending.onResponse(typeof response === "string" ? null : response, nowMs);
  }

  /** Fails the requests whose deadline has passed. Call this method about ten times a second. */
  tick(nowMs: MonotonicMs): void {
    for (const [attemptId, { onResponse, deadlineMs }] of this.#pending) {
      if (nowMs < deadlineMs) continue;
      this.#pending.delete(attemptId);
      onResponse(null, nowMs);
    }
  }
}

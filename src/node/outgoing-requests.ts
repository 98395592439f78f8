/**
 * Tracks the requests that this node sends to other nodes, such as ReadIndex requests and forwarded
 * client requests. Each request is sent only once, because the original client retries after a
 * loss. That client cannot see the link to the leader, so this file also tells whether a large
 * request is still on its way, in which case a retry would only compete with it.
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
/** The time for which a node waits for the leader's response to a forwarded request. */
const FORWARD_TIMEOUT_MS = 5_000;
/**
 * The number of round trips for which a large request stays in transit after its data was last seen
 * moving. The leader needs two to commit and respond, and other followers take turns on its link.
 */
const TRANSIT_ROUND_TRIPS = 4;

/**
 * Receives the response to a request, or null if the request timed out or the response is
 * malformed.
 */
export type ResponseHandler = (response: Response | null, nowMs: MonotonicMs) => void;

/** Describes a request that this node forwards to the leader. */
export interface Forwarding {
  /** The client whose administrative request is being forwarded, if any. */
  readonly caller: Caller | undefined;
  /** A key that all attempts of the request share, or null if the request is never large. */
  readonly key: string | null;
  /** Reports whether the request appends a record that this node has not received yet. */
  readonly awaitsRecord: () => boolean;
}

interface PendingRequest {
  readonly to: Connection;
  readonly onResponse: ResponseHandler;
  deadlineMs: MonotonicMs;
}

/** A forwarded request that is sent in chunks, which the transport retransmits by itself. */
interface LargeRequest extends Pick<Forwarding, "awaitsRecord"> {
  readonly attemptId: number;
  /** The last time at which the request's data was seen moving. */
  lastActiveMs: MonotonicMs;
}

/** Sends requests to other nodes and matches the responses to them. */
export class OutgoingRequests {
  readonly #endpoint: Endpoint;
  readonly #pending = new Map<number, PendingRequest>();
  /** The latest attempt of each large request, by its key. */
  readonly #large = new Map<string, LargeRequest>();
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
   * Works like `send`, but sends nothing while an earlier attempt of the request is in transit. The
   * timeout begins when the leader has received the whole request.
   */
  forward(
    leader: Connection,
    request: Request,
    { caller, key, awaitsRecord }: Forwarding,
    onResponse: ResponseHandler,
    nowMs: MonotonicMs,
  ): "sent" | "in transit" | "too many" {
    const earlier = key === null ? undefined : this.#large.get(key);
    if (earlier !== undefined && this.#pending.get(earlier.attemptId)?.to === leader) {
      this.#pollTransit(earlier, nowMs);
      const quietMs = nowMs - earlier.lastActiveMs;
      if (quietMs <= TRANSIT_ROUND_TRIPS * (leader.rttMs ?? 0)) return "in transit";
    }
    const attemptId = this.#nextId;
    if (!this.send(leader, request, onResponse, nowMs + FORWARD_TIMEOUT_MS, caller))
      return "too many";
    if (key !== null && this.#endpoint.isSending(leader, attemptId))
      this.#large.set(key, { attemptId, awaitsRecord, lastActiveMs: nowMs });
    return "sent";
  }

  /**
   * Notes whether a pending request is moving to the leader, or its record may be moving back.
   * Chunks do not say what they carry, so the latter does not extend the deadline. Other traffic
   * could otherwise hide a lost rejection forever.
   */
  #pollTransit(large: LargeRequest, nowMs: MonotonicMs): void {
    const pending = this.#pending.get(large.attemptId)!;
    const isSending = this.#endpoint.isSending(pending.to, large.attemptId);
    const isReceiving = this.#endpoint.isReceiving(pending.to, nowMs);
    if (isSending) pending.deadlineMs = nowMs + FORWARD_TIMEOUT_MS;
    if (isSending || (isReceiving && large.awaitsRecord())) large.lastActiveMs = nowMs;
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
    for (const [key, large] of this.#large) {
      if (this.#pending.has(large.attemptId)) this.#pollTransit(large, nowMs);
      else this.#large.delete(key);
    }
    for (const [attemptId, { onResponse, deadlineMs }] of this.#pending) {
      if (nowMs < deadlineMs) continue;
      this.#pending.delete(attemptId);
      onResponse(null, nowMs);
    }
  }
}

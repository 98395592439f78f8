/** Requests that this node sends to another: a read index asked of the leader, a client's request
 *  passed on. Each is sent once; the asker's own retries cover loss. */

import type { MonotonicMs } from "../base/types.ts";
import {
  callerFrame,
  decodeResponse,
  encodeRequest,
  type Request,
  type Response,
} from "../protocol/requests.ts";
import type { Endpoint } from "../transport/endpoint.ts";
import type { Connection } from "../transport/types.ts";
import type { Caller } from "./events.ts";

/** Under way at once; more are refused. */
const MAX_PENDING_REQUESTS = 10_000;

/** Is told what came back; null: nothing in time. */
export type ResponseHandler = (response: Response | null, nowMs: MonotonicMs) => void;

interface PendingRequest {
  readonly to: Connection;
  readonly onResponse: ResponseHandler;
  readonly deadlineMs: MonotonicMs;
}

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

  /** Returns false if too many requests are in flight. `caller` is the client whose administrative
   *  request is being forwarded. */
  send(
    to: Connection,
    request: Request,
    onResponse: ResponseHandler,
    deadlineMs: MonotonicMs,
    caller?: Caller,
  ): boolean {
    if (this.#pending.size >= MAX_PENDING_REQUESTS) return false;
    const requestId = this.#nextId++;
    this.#pending.set(requestId, { to, onResponse, deadlineMs });
    if (caller !== undefined) this.#endpoint.send(to, callerFrame({ requestId, ...caller }));
    const body = encodeRequest(request);
    this.#endpoint.send(to, { type: "request", requestId, hops: 0, body });
    return true;
  }

  /** A response came in. Only the node that was asked may answer. */
  handleResponse(from: Connection, requestId: number, body: Uint8Array, nowMs: MonotonicMs): void {
    const pending = this.#pending.get(requestId);
    if (pending === undefined || pending.to !== from) return;
    this.#pending.delete(requestId);
    const response = decodeResponse(body);
    pending.onResponse(typeof response === "string" ? null : response, nowMs);
  }

  /** Gives up what has waited too long. Call about ten times a second. */
  tick(nowMs: MonotonicMs): void {
    for (const [requestId, { onResponse, deadlineMs: untilMs }] of this.#pending) {
      if (nowMs < untilMs) continue;
      this.#pending.delete(requestId);
      onResponse(null, nowMs);
    }
  }
}

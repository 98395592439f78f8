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
const OUTGOING_MAX = 10_000;

/** Is told what came back; null: nothing in time. */
export type ResponseHandler = (response: Response | null, nowMs: MonotonicMs) => void;

interface Waiting {
  readonly to: Connection;
  readonly asker: ResponseHandler;
  readonly untilMs: MonotonicMs;
}

export class OutgoingRequests {
  readonly #endpoint: Endpoint;
  readonly #waiting = new Map<number, Waiting>();
  #nextId = 1;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
  }

  /** Whether any request is waiting for its response. */
  get hasPending(): boolean {
    return this.#waiting.size > 0;
  }

  /** Returns false if too many requests are in flight. `caller` is the client whose administrative
   *  request is being forwarded. */
  send(
    to: Connection,
    request: Request,
    onResponse: ResponseHandler,
    untilMs: MonotonicMs,
    caller?: Caller,
  ): boolean {
    if (this.#waiting.size >= OUTGOING_MAX) return false;
    const requestId = this.#nextId++;
    this.#waiting.set(requestId, { to, asker: onResponse, untilMs });
    if (caller !== undefined) this.#endpoint.send(to, callerFrame({ requestId, ...caller }));
    const body = encodeRequest(request);
    this.#endpoint.send(to, { type: "request", requestId, hops: 0, body });
    return true;
  }

  /** A response came in. Only the node that was asked may answer. */
  handleResponse(from: Connection, requestId: number, body: Uint8Array, nowMs: MonotonicMs): void {
    const waiting = this.#waiting.get(requestId);
    if (waiting === undefined || waiting.to !== from) return;
    this.#waiting.delete(requestId);
    const response = decodeResponse(body);
    waiting.asker(typeof response === "string" ? null : response, nowMs);
  }

  /** Gives up what has waited too long. Call about ten times a second. */
  tick(nowMs: MonotonicMs): void {
    for (const [requestId, { asker: onResponse, untilMs }] of this.#waiting) {
      if (nowMs < untilMs) continue;
      this.#waiting.delete(requestId);
      onResponse(null, nowMs);
    }
  }
}

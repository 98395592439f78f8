/** Enforces the timeouts and abort signals of calls that wait for a request that they share. */

import { onAbort } from "../../base/abort.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { CallTimer } from "../../base/os/call-timer.ts";
import type { Request } from "../../formats/requests.ts";
import type { TimeLimit } from "../call.ts";
import { RaftError, SAFE_TO_RETRY } from "../errors.ts";
import { DOWNLOAD_POLL_MS, type RpcClient } from "../rpc.ts";
import { unavailableError } from "./errors.ts";

/** The number of waiting calls at which further ones are rejected. It is the limit of `send`. */
const MAX_PENDING_CALLS = 100_000;
/** The time that the nodes get to report their status before a call times out. */
const DIAGNOSIS_LEAD_MS = 250;

/** The time limit of a query. */
export interface QueryLimit extends TimeLimit {
  /** True for a page of a list or a watch, which does not time out while it is arriving. */
  readonly isPage?: boolean;
}

/** A call that is waiting. */
export interface PendingCall {
  readonly limits: QueryLimit;
  /** The request that carries the call, once it has been sent. */
  request?: Request;
  readonly reject: (error: unknown) => void;
}

/** An ordered set of calls. It removes and rejects a call that times out or is aborted. */
export class PendingCalls<Item extends PendingCall> {
  readonly #rpc: RpcClient;
  readonly #timer: CallTimer;
  /** The calls, each with the function that removes its handler from its signal. */
  readonly #calls = new Map<Item, () => void>();

  /** @param rpc - The client whose closing rejects all calls. */
  constructor(rpc: RpcClient) {
    this.#rpc = rpc;
    this.#timer = new CallTimer(rpc.clock, (nowMs) => this.#expire(nowMs));
    rpc.onClose(() => {
      for (const call of this) this.#fail(call);
      this.#timer.cancel();
    });
  }

  /** Iterates over the calls, oldest first, including those that are added meanwhile. */
  [Symbol.iterator](): IterableIterator<Item> {
    return this.#calls.keys();
  }

  /**
   * Adds a call.
   *
   * @throws {RaftError} `QUEUE_FULL`, `ABORTED` or `CLOSED`.
   */
  add(call: Item): void {
    const { signal } = call.limits;
    this.#rpc.throwIfClosed();
    if (signal?.aborted === true) throw unavailableError(this.#rpc, call.limits);
    if (this.#calls.size >= MAX_PENDING_CALLS) {
      const summary = `this client already has ${MAX_PENDING_CALLS} pending calls to the store`;
      throw new RaftError("QUEUE_FULL", summary, { advice: SAFE_TO_RETRY });
    }
    const removeAbortHandler = onAbort(signal, () => this.#fail(call));
    this.#calls.set(call, removeAbortHandler);
    this.#timer.fireBy(diagnosisMsOf(call.limits));
  }

  /** Reports whether a call is still waiting. */
  has(call: Item): boolean {
    return this.#calls.has(call);
  }

  /** Removes a call without rejecting it. Returns false if it has already been removed. */
  delete(call: Item): boolean {
    this.#calls.get(call)?.();
    return this.#calls.delete(call);
  }

  #fail(call: Item): void {
    this.delete(call);
    call.reject(unavailableError(this.#rpc, call.limits));
  }

  #expire(nowMs: MonotonicMs): void {
    let needsDiagnosis = false;
    for (const call of this) {
      const { limits, request } = call;
      if (nowMs < diagnosisMsOf(limits)) this.#timer.fireBy(diagnosisMsOf(limits));
      else if (limits.isPage === true && request && this.#rpc.isDownloading(request, nowMs))
        this.#timer.fireBy(nowMs + DOWNLOAD_POLL_MS);
      else if (limits.deadlineMs <= nowMs) this.#fail(call);
      else {
        needsDiagnosis = true;
        this.#timer.fireBy(limits.deadlineMs);
      }
    }
    if (needsDiagnosis) this.#rpc.requestStatusReports();
  }
}

/** Returns the time at which to ask for the status reports that will explain a call's timeout. */
function diagnosisMsOf({ startedMs, deadlineMs }: TimeLimit): MonotonicMs {
  return deadlineMs - Math.min(DIAGNOSIS_LEAD_MS, (deadlineMs - startedMs) / 2);
}

/** Reports administrative requests: what was requested, by which user, and the outcome. */

import type { RetentionPolicy, MonotonicMs } from "../base/types.ts";
import type { RequestFrame } from "../formats/frames.ts";
import { type AdminRequest, isAdminRequest } from "../formats/permissions.ts";
import type { Request } from "../formats/requests.ts";
import type { RejectionCode, Response } from "../formats/responses.ts";
import type { Connection } from "../network/transport/types.ts";
import type { AdminOutcome, Caller, NodeEvent } from "./events.ts";
import type { Respond } from "./responses.ts";

/** The rejection codes that only redirect the client or make it retry. They are not logged. */
const REDIRECTS: ReadonlySet<RejectionCode> = new Set([
  ...(["not leader", "no leader", "not bootstrapped", "not member"] as const),
  ...(["stopping", "transferring", "configuration changed"] as const),
]);

/**
 * The time without a retry after which a "busy" rejection is final. A client that is still trying
 * retries several times a second.
 */
const RETRY_SILENCE_MS = 2_000;
/**
 * The number of "busy" rejections whose report can be deferred. Further ones are reported
 * immediately.
 */
const MAX_DEFERRED = 64;

type AdminEvent = Extract<NodeEvent, { type: "admin" }>;

/** Returns the sender of a request. Only a node may name an address other than its own. */
export function callerOf({ remote }: Connection, stated: RequestFrame["caller"]): Caller {
  const userHost = stated?.userHost ?? null;
  if (remote.kind === "client") return { userHost, address: remote.address, via: null };
  return { userHost, address: stated?.address ?? null, via: remote.identity.id };
}

/** Emits one `admin` event for each outcome of an administrative request. */
export class AdminAudit {
  readonly #emit: (event: NodeEvent) => void;
  /** The most recent report for each connection, which identifies retransmissions. */
  readonly #reported = new WeakMap<Connection, { request: string; outcome: AdminOutcome }>();
  /** The "busy" rejections that are not final yet, by the JSON text of the request. */
  readonly #deferred = new Map<
    string,
    { from: Connection; event: AdminEvent; atMs: MonotonicMs }
  >();
  readonly #nowMs: () => MonotonicMs;

  constructor(emit: (event: NodeEvent) => void, nowMs: () => MonotonicMs) {
    this.#emit = emit;
    this.#nowMs = nowMs;
  }

  /** Reports the "busy" rejections that their clients no longer retry. Call periodically. */
  tick(): void {
    for (const [key, { from, event, atMs }] of this.#deferred) {
      if (this.#nowMs() - atMs < RETRY_SILENCE_MS) continue;
      this.#deferred.delete(key);
      this.#report(from, event);
    }
  }

  /** Returns a callback that responds and, for an administrative request, reports the outcome. */
  observe(
    from: Connection,
    caller: Caller | undefined,
    request: Request,
    respond: Respond,
    previousPolicy?: RetentionPolicy,
  ): Respond {
    if (caller === undefined || !isAdminRequest(request)) return respond;
    const key = JSON.stringify(request);
    this.#deferred.delete(key);
    return (response) => {
      const outcome = outcomeOf(request, response);
      if (outcome !== null) {
        const event = {
          type: "admin",
          action: request,
          caller,
          outcome,
          previousPolicy,
        } as const;
        const isRetried = response.type === "rejected" && response.code === "busy";
        if (isRetried && this.#deferred.size < MAX_DEFERRED)
          this.#deferred.set(key, { from, event, atMs: this.#nowMs() });
        else this.#report(from, event);
      }
      respond(response);
    };
  }

  /** Reports the response to a request, unless it repeats the previous report for that client. */
  #report(from: Connection, event: AdminEvent): void {
    const { caller, action, outcome } = event;
    const request = JSON.stringify([caller, action]);
    const previous = this.#reported.get(from);
    // A retransmission of a request that succeeded may be rejected because of that success.
    const isRepeated = previous?.outcome.type === "done" || previous?.outcome.type === outcome.type;
    if (previous?.request === request && isRepeated) return;
    this.#reported.set(from, { request, outcome });
    this.#emit(event);
  }
}

/**
 * Converts the response to an administrative request into its outcome. Returns null if the response
 * is not worth reporting.
 */
function outcomeOf(request: AdminRequest, response: Response): AdminOutcome | null {
  const isDryRun = request.type === "retention" && request.replacesIndex === null;
  if (response.type !== "rejected") {
    const changesNothing =
      request.type === "members" &&
      response.type === "done" &&
      response.configuration?.index === request.configurationIndex;
    // A successful stop request is reported by the "stop requested" event instead.
    if (isDryRun || changesNothing || request.type === "stop") return null;
    return { type: "done", firstIndex: response.type === "retained" ? response.firstEntry : null };
  }
  const { code, text } = response;
  if (REDIRECTS.has(code)) return null;
  const [reason = ""] = (text || code).split("\n");
  return { type: code === "unknown" ? "unknown" : "rejected", reason };
}

/** Serves the reads and writes of `client.kv` through the service. */

import { assert } from "../../base/assert.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { decodeQueries, encodeReplies } from "../../formats/kv/query-codec.ts";
import type { Request } from "../../formats/requests.ts";
import type { Response } from "../../formats/responses.ts";
import { isStoreUsed } from "../../formats/store-log.ts";
import { DIVERGED_REASON, type Reader } from "../replica/read-queue.ts";
import type { Replica } from "../replica/replica.ts";
import { rejection, type Respond } from "../responses.ts";
import { committedStoreOf } from "./feed.ts";
import { limitFactorOf, MAX_PENDING_BYTES, type ReplyHandler, type StoreLink } from "./link.ts";

const NO_SERVICES = "this node runs no store service";
const NOT_SERVING = "the store service is starting, loading, overloaded or down";

/** Serves `store` and `storeAppend` requests. After the rejection "busy", a client retries. */
export class StoreRelay {
  readonly #link: Pick<StoreLink, "isReady" | "query" | "fetchResults" | "afterCommitted">;
  readonly #hasServices: boolean;
  /** The total size of the requests that wait for a read index. */
  #heldBytes = 0;

  /** @param hasServices - False if no service will ever connect to `link`. */
  constructor(link: StoreLink, hasServices: boolean) {
    this.#link = link;
    this.#hasServices = hasServices;
  }

  /**
   * Appends commands, and responds with their results once they are committed. If the service has
   * no results, the response still reports the commit, and the client asks other nodes for them.
   * Call this method only on the leader.
   */
  handleAppend(
    { appends }: Pick<Replica, "appends">,
    request: Extract<Request, { type: "storeAppend" }>,
    respond: Respond,
    nowMs: MonotonicMs,
  ): void {
    const onCommitted: Respond = (response) => {
      if (response.type !== "appended") return respond(response);
      this.#link.fetchResults(response.index, response.count, (results) =>
        respond({ ...response, type: "applied", results }),
      );
    };
    appends.handleRequest(request, onCommitted, nowMs);
  }

  /** Calls `respond` at most once. `body` needs to be valid only during this call. */
  handleQueries(
    replica: Pick<Replica, "core" | "log" | "reads">,
    { body, consistency }: Extract<Request, { type: "store" }>,
    respond: Respond,
    nowMs: MonotonicMs,
    from: Reader,
  ): void {
    const { core, reads } = replica;
    const link = this.#link;
    const onReply: ReplyHandler = (replies) =>
      respond(replies === null ? rejection("busy", NOT_SERVING) : { type: "store", body: replies });
    if (!this.#hasServices) return respond(rejection("busy", NO_SERVICES));
    // Even a "stale" query, such as a poll of a watch, must reflect the cluster's log.
    if (reads.isDiverged) return respond(rejection("busy", DIVERGED_REASON));
    if (!isStoreUsed(committedStoreOf(replica))) {
      // An unused store is empty, so the node replies without starting a service. It first catches
      // up with the leader's commit index, because it may not have seen the first command yet.
      const queries = decodeQueries(body);
      if (typeof queries === "string") return onReply(null);
      const slots = queries.map(() => null);
      const confirm = (): Response => {
        const store = committedStoreOf(replica);
        const reply = { type: "unused", revision: store.firstRevision } as const;
        // The store's records may be in a corrupt part of the log that is still being repaired.
        const isUnused = replica.log.isStateKnown && !isStoreUsed(store);
        const replies = isUnused ? encodeReplies(slots, () => reply) : null;
        return replies === null ? rejection("busy", NOT_SERVING) : { type: "store", body: replies };
      };
      return reads.respondWhenCurrent(confirm, respond, nowMs, from);
    }
    if (consistency === "stale")
      return link.query({ body, isCurrent: false, leaderTerm: null }, onReply);
    const leaderTerm = consistency === "leader" ? core.term : null;
    const maxBytes = limitFactorOf(leaderTerm) * MAX_PENDING_BYTES;
    if (!link.isReady || this.#heldBytes + body.length > maxBytes) return onReply(null);
    // Obtain a read index (thesis §6.4), and relay the queries after the records up to that index.
    const queries = { body: new Uint8Array(body), isCurrent: true, leaderTerm };
    this.#heldBytes += body.length;
    const relay = (isFed: boolean): void => {
      this.#heldBytes -= body.length;
      assert(this.#heldBytes >= 0, "a query was relayed twice");
      if (isFed) link.query(queries, onReply);
      else onReply(null);
    };
    const onConfirmed: Respond = ({ type }) =>
      type === "rejected" ? relay(false) : link.afterCommitted(relay);
    if (consistency === "leader") reads.confirmLeadership(onConfirmed, nowMs, from);
    else reads.awaitCurrent(onConfirmed, nowMs, from);
  }
}

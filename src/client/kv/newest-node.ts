/** Replaces the reply to a stale read with that of the newest node. It never fails a read. */

import type { MonotonicMs, NodeId } from "../../base/types.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { decodeReplies, encodeQueries } from "../../formats/kv/query-codec.ts";
import type { CallTraits } from "../call.ts";
import { ignoreRaftError } from "../errors.ts";
import type { RpcClient } from "../rpc.ts";
import { REVISION_QUERY } from "./conversions.ts";

/** The time for which a search waits for the revisions of the nodes. */
export const SEARCH_TIMEOUT_MS = 300;
/** The time for which later reads share the result of a search. */
export const SEARCH_LIFETIME_MS = 5_000;
/** The time for which a repeated read waits for the newest node. */
const REPEAT_TIMEOUT_MS = 500;
/** The time that a read must have left, so that both waits end before it times out. */
const MIN_REMAINING_MS = 1_000;

const TRAITS: CallTraits = { needsCurrentCluster: true, hasLargeResponse: true };

type RangeReply = StoreReply<"range">;

interface NodeRevision {
  readonly id: NodeId;
  readonly revision: number;
}

interface Search {
  /** The node with the highest revision, or undefined if no node is connected. */
  readonly newest: Promise<NodeRevision | undefined>;
  readonly expiresMs: MonotonicMs;
}

/** Finds the connected node whose store has the highest revision, and reads from it. */
export class NewestNode {
  readonly #rpc: RpcClient;
  #search: Search | null = null;

  constructor(rpc: RpcClient) {
    this.#rpc = rpc;
  }

  /**
   * Repeats `query` at the newest node if `reply` is older than that node. Returns `reply` itself
   * if that fails, or if the read's deadline is too near.
   */
  async repeatIfOlder(
    query: StoreQuery<"range">,
    reply: RangeReply,
    deadlineMs: MonotonicMs,
  ): Promise<RangeReply> {
    const nowMs = this.#rpc.clock.monotonicMs();
    if (deadlineMs - nowMs < MIN_REMAINING_MS) return reply;
    if (this.#search === null || this.#search.expiresMs <= nowMs)
      this.#search = { newest: this.#findNewest(), expiresMs: nowMs + SEARCH_LIFETIME_MS };
    const search = this.#search;
    const newest = await search.newest;
    if (newest === undefined || newest.revision <= reply.revision) return reply;
    const repeated = await this.#readFrom(newest.id, query, REPEAT_TIMEOUT_MS);
    // The node may have died since the search, so the next read must search again.
    if (repeated === null && this.#search === search) this.#search = null;
    return repeated ?? reply;
  }

  async #findNewest(): Promise<NodeRevision | undefined> {
    const { tracker } = this.#rpc;
    const revisions = tracker.nodes(tracker.isOwn).map(async ({ remote: { identity } }) => {
      const reply = await this.#readFrom(identity.id, REVISION_QUERY, SEARCH_TIMEOUT_MS);
      return { id: identity.id, revision: reply?.revision ?? 0 };
    });
    return (await Promise.all(revisions)).sort((a, b) => b.revision - a.revision)[0];
  }

  /** Reads from the store of one node. Returns null if the node cannot serve the read in time. */
  async #readFrom(
    id: NodeId,
    query: StoreQuery<"range">,
    timeoutMs: number,
  ): Promise<RangeReply | null> {
    const body = encodeQueries([query]);
    const request = { type: "store", waitMs: 0, body, consistency: "stale" } as const;
    const deadlineMs = this.#rpc.clock.monotonicMs() + timeoutMs;
    const response = await this.#rpc
      .request(request, id, deadlineMs, { traits: TRAITS })
      .catch(ignoreRaftError);
    const replies = response === undefined ? [] : decodeReplies(response.body);
    return typeof replies !== "string" && replies[0]?.type === "range" ? replies[0] : null;
  }
}

/**
 * Defines the queries that `client.kv` sends to a store service, and their replies. They are the
 * bodies of the `store` request and response, which a node relays without decoding them.
 *
 * No query changes a key, so a client may repeat one on any node. query-codec.ts encodes them.
 */

import type { LogIndex } from "../../base/types.ts";
import { OVERHEAD_BYTES } from "./limits.ts";
import type { KeyRange, KeyValue, LeaseId, Revision } from "./messages.ts";

/** The maximum number of queries in one request. */
export const MAX_BATCH_QUERIES = 4_096;
/**
 * The size at which a batch of queries, a batch of replies or a page of keys ends. The last item
 * may exceed it, and the body still fits into a frame.
 */
export const BATCH_BYTES = 256 << 10;
/** The most keys in any page, even a large one. The smallest keys fill `BATCH_BYTES` with it. */
export const MAX_PAGE_KEYS = Math.ceil(BATCH_BYTES / OVERHEAD_BYTES);
/** The size up to which a page may grow if its query has the limit {@link LARGE_PAGE_LIMIT}. */
export const LARGE_PAGE_BYTES = 1 << 20;
/** The `limit` with which a range query asks for a large page. No page has this many keys. */
export const LARGE_PAGE_LIMIT = 2 ** 32;
/** The time for which a service holds a `watch` query that has no events. */
export const WATCH_POLL_MS = 1_000;
/** The revision of a store that has never been written to. */
export const EMPTY_REVISION = 1;

/** A position in the history: the revision `from`, after `skip` of its events of any keys. */
export interface WatchPosition {
  from: Revision;
  skip: number;
}

interface LeaseQuery {
  id: LeaseId;
  /** True if a service asks for an etcd client, and so has counted the request in its metrics. */
  isForwarded: boolean;
  /** The name of the limited client that asks, which must own the lease, or else "". */
  owner: string;
}

type Query =
  /** Reads a page of keys, linearizably. Revision 0 is the current one. Limit 0 only counts. */
  | ({ type: "range"; revision: Revision; limit: number; keysOnly: boolean } & KeyRange)
  /** Evaluates a transaction without writes, linearizably. It is encoded as a command. */
  | { type: "txn"; command: Uint8Array }
  /** Reads a lease, linearizably. Only the leader's service knows the remaining time. */
  | ({ type: "lease" } & LeaseQuery)
  /** Gives a lease its full TTL again. Only the leader's service can do that. */
  | ({ type: "renew" } & LeaseQuery)
  /** Fetches the result of the committed command at `index`, without its first `skip` keys. */
  | { type: "result"; index: LogIndex; skip: number }
  /** Waits for events. It must be alone in its batch. */
  | ({ type: "watch" } & KeyRange & WatchPosition)
  /** Writes a snapshot. It must be alone in its batch. */
  | { type: "snapshot" }
  /** Reads the quota and the size of the store, linearizably. */
  | { type: "quota" };

/** A query of the given type. */
export type StoreQuery<Type = string> = Extract<Readonly<Query>, { type: Type }>;

/**
 * Reports whether a query must see every command that was committed before it was sent. A client
 * can waive that for a range.
 */
export function isLinearizableRead({ type }: StoreQuery): boolean {
  return type !== "result" && type !== "watch" && type !== "snapshot";
}

/** Reports whether only the leader's service replies to a query. */
export function isLeaderQuery(query: StoreQuery): query is StoreQuery<"lease" | "renew"> {
  return query.type === "lease" || query.type === "renew";
}

type Reply =
  /** `name` is an `EtcdErrorName`, "diskFull", "renewalDiskFull" or "invalidQuery". */
  | { type: "error"; name: string; revision: Revision; oldestRevision: Revision }
  /** `count` is the number of keys in the whole range. */
  | { type: "range"; revision: Revision; count: number; kvs: readonly KeyValue[] }
  /** `kvs` is a page of the keys of all operations, of which `kvCount` belong to each. */
  | {
      type: "result";
      revision: Revision;
      succeeded: boolean;
      operations: readonly { readonly count: number; readonly kvCount: number }[];
      kvs: readonly KeyValue[];
    }
  /** A lease that was read, granted or renewed. `ttl` is in seconds, or 0 if it does not exist. */
  | { type: "lease"; id: LeaseId; ttl: number; remainingMs: number; revision: Revision }
  /** The changed keys, and the position of the next query. A deleted key has the version 0. */
  | ({ type: "events"; kvs: readonly KeyValue[] } & WatchPosition)
  | { type: "quota"; quotaBytes: number; dataBytes: number; historyBytes: number }
  /** A node's own reply to any query while the store has never been used, and so is empty. */
  | { type: "unused"; revision: Revision };

/** A reply of the given type. */
export type StoreReply<Type = string> = Extract<Readonly<Reply>, { type: Type }>;

/**
 * Defines the queries that `client.kv` sends to a store service, and their replies. They are the
 * bodies of the `store` request and response, which a node relays without decoding them.
 *
 * No query changes a key, so a client may repeat one on any node. The codes and the order of the
 * fields are part of the wire format.
 */

import {
  bool,
  bytes,
  list,
  nullable,
  type Schema,
  struct,
  text,
  transform,
  uint,
  type ValueOf,
  variants,
} from "../../base/schema.ts";
import { MAX_STORE_BODY_BYTES } from "../requests.ts";
import { BinaryReader, BinaryWriter } from "./binary.ts";
import { MAX_TXN_OPERATIONS } from "./limits.ts";
import type { KeyValue } from "./messages.ts";

/** The maximum number of queries in one request. */
export const MAX_BATCH_QUERIES = 4_096;
/**
 * The size at which a batch of queries, a batch of replies or a page of keys ends. The last item
 * may exceed it, and the body still fits into a frame.
 */
export const BATCH_BYTES = 256 << 10;
/** The time for which a service holds a `watch` query that has no events. */
export const WATCH_POLL_MS = 1_000;
/** The revision of a store that has never been written to, or does not exist yet. */
export const EMPTY_REVISION = 1;
/** The store ID in a query that accepts any store. A real ID is that of the state machine. */
export const ANY_STORE = 0;

const data = bytes(MAX_STORE_BODY_BYTES);

/** Creates the schema for a byte string in the encoding of binary.ts. */
function binary<T>(
  read: (reader: BinaryReader) => T,
  write: (writer: BinaryWriter, value: T) => void,
): Schema<T> {
  const tryRead = (encoded: Uint8Array): T | undefined => {
    try {
      return read(new BinaryReader(encoded));
    } catch {
      return undefined;
    }
  };
  return transform(data, tryRead, (value) => {
    const writer = new BinaryWriter();
    write(writer, value);
    return writer.take();
  });
}

const leaseId = binary(
  (reader) => reader.leaseId(),
  (writer, id) => writer.leaseId(id),
);

const keyValues = binary<readonly KeyValue[]>(
  (reader) => {
    const kvs: KeyValue[] = [];
    while (!reader.isAtEnd) kvs.push(reader.keyValue());
    return kvs;
  },
  (writer, kvs) => kvs.forEach((kv) => writer.keyValue(kv)),
);

/** A position in the history: the revision `from`, after `skip` of its events of any keys. */
const watchPosition = { from: uint, skip: uint };
const keyRange = { key: data, rangeEnd: data };

const query = variants({
  /** Reads a page of keys, linearizably. Revision 0 is the current one. Limit 0 only counts. */
  range: [0, { storeId: uint, ...keyRange, revision: uint, limit: uint, keysOnly: bool }],
  /** Evaluates a transaction without writes, linearizably. It is encoded as a command. */
  txn: [1, { storeId: uint, command: data }],
  /** Reads a lease, linearizably. */
  lease: [2, { storeId: uint, id: leaseId }],
  /** Fetches the result of the committed command at `index`, without its first `skip` keys. */
  result: [3, { storeId: uint, index: uint, skip: uint }],
  /** Waits for events. It must be alone in its batch. */
  watch: [4, { storeId: uint, ...keyRange, ...watchPosition }],
  /** Writes a snapshot. It must be alone in its batch. */
  snapshot: [5, { storeId: uint }],
  /** Reads the quota and the size of the store, linearizably. */
  quota: [6, { storeId: uint }],
});

/** A query of the given type. */
export type StoreQuery<Type = string> = Extract<ValueOf<typeof query>, { type: Type }>;

/** The schema of the body of a `store` request. */
export const queryBatch = list(query, MAX_BATCH_QUERIES);

/** The schema of the reply to one query. */
export const reply = variants({
  /** `name` is an `EtcdErrorName`, "storeReplaced", "diskFull" or "invalidQuery". */
  error: [0, { name: text(64), revision: uint, oldestRevision: uint }],
  /** `count` is the number of keys in the whole range. */
  range: [1, { revision: uint, count: uint, kvs: keyValues }],
  /** `kvs` is a page of the keys of all operations, of which `kvCount` belong to each. */
  result: [
    2,
    {
      revision: uint,
      succeeded: bool,
      operations: list(struct({ count: uint, kvCount: uint }), MAX_TXN_OPERATIONS),
      kvs: keyValues,
    },
  ],
  /** A lease that was read, granted or renewed. `ttl` is in seconds, or 0 if it does not exist. */
  lease: [3, { id: leaseId, ttl: uint, remainingMs: uint }],
  /** The changed keys, and the position of the next query. A deleted key has the version 0. */
  events: [4, { kvs: keyValues, ...watchPosition }],
  /** `isUpgraded` is false while the store accepts only the commands of release 1.1.0. */
  quota: [5, { isUpgraded: bool, quotaBytes: uint, dataBytes: uint, historyBytes: uint }],
});

/** A reply of the given type. */
export type StoreReply<Type = string> = Extract<ValueOf<typeof reply>, { type: Type }>;

/**
 * The schema of the body of a `store` response. It has an encoded {@link reply} for each query, or
 * null if the client must send that query again. At least one reply is not null.
 */
export const replyBatch = struct({
  storeId: uint,
  replies: list(nullable(data), MAX_BATCH_QUERIES),
});

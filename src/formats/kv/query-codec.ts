/**
 * Encodes the bodies of the `store` request and response, in the same encoding as the store's
 * commands and snapshots. The codes and the order of the fields are part of the wire format.
 */

import { printable } from "../../base/text.ts";
import { BinaryReader, BinaryWriter } from "./binary.ts";
import type { KeyValue } from "./messages.ts";
import { BATCH_BYTES, MAX_BATCH_QUERIES, type StoreQuery, type StoreReply } from "./queries.ts";

const QUERY = {
  range: 0,
  txn: 1,
  lease: 2,
  result: 3,
  watch: 4,
  snapshot: 5,
  quota: 6,
  renew: 7,
} as const;
const REPLY = {
  error: 0,
  range: 1,
  result: 2,
  lease: 3,
  events: 4,
  quota: 5,
  none: 6,
  unused: 7,
} as const;

/** Encodes the body of a request, with at most `MAX_BATCH_QUERIES` queries. */
export function encodeQueries(queries: readonly StoreQuery[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const query of queries) writeQuery(writer, query);
  return writer.take();
}

/** Decodes the untrusted body of a request, or returns the reason why it is invalid. */
export function decodeQueries(body: Uint8Array): StoreQuery[] | string {
  return tryRead(body, (reader) => readBatch(reader, readQuery));
}

/** The writer of all replies. Growing a new one would cost more than encoding a page. */
const replyWriter = new BinaryWriter();

/**
 * Encodes the body of a response. Returns null if no query has a reply.
 *
 * @param replyTo - Called for each query in turn, until the body has reached `BATCH_BYTES`.
 */
export function encodeReplies<Query>(
  queries: readonly Query[],
  replyTo: (query: Query) => StoreReply | null,
): Uint8Array | null {
  const writer = replyWriter;
  writer.clear();
  let hasReply = false;
  for (const query of queries) {
    const reply = replyTo(query);
    hasReply ||= reply !== null;
    writeReply(writer, reply);
    if (writer.length >= BATCH_BYTES) break;
  }
  return hasReply ? writer.take() : null;
}

/**
 * Decodes the untrusted body of a response, or returns the reason why it is invalid. The replies
 * are in the order of the queries. A query without one must be sent again.
 */
export function decodeReplies(body: Uint8Array): (StoreReply | null)[] | string {
  return tryRead(body, (reader) => readBatch(reader, readReply));
}

function tryRead<T>(body: Uint8Array, read: (reader: BinaryReader) => T): T | string {
  try {
    return read(new BinaryReader(body));
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return error.message;
  }
}

function readBatch<Item>(reader: BinaryReader, readItem: (reader: BinaryReader) => Item): Item[] {
  const items: Item[] = [];
  while (!reader.isAtEnd)
    if (items.push(readItem(reader)) > MAX_BATCH_QUERIES)
      throw new RangeError("the batch is too long");
  return items;
}

function writeQuery(writer: BinaryWriter, query: StoreQuery): void {
  writer.integer(QUERY[query.type]);
  switch (query.type) {
    case "range":
      writer.bytes(query.key);
      writer.bytes(query.rangeEnd);
      writer.integer(query.revision);
      writer.integer(query.limit);
      writer.boolean(query.keysOnly);
      break;
    case "txn":
      writer.bytes(query.command);
      break;
    case "lease":
    case "renew":
      writer.leaseId(query.id);
      writer.boolean(query.isForwarded);
      writer.text(query.owner);
      break;
    case "result":
      writer.integer(query.index);
      writer.integer(query.skip);
      break;
    case "watch":
      writer.bytes(query.key);
      writer.bytes(query.rangeEnd);
      writer.integer(query.from);
      writer.integer(query.skip);
      break;
    case "snapshot":
    case "quota":
      break;
  }
}

function readQuery(reader: BinaryReader): StoreQuery {
  const code = reader.integer();
  switch (code) {
    case QUERY.range:
      return {
        type: "range",
        key: reader.bytes(),
        rangeEnd: reader.bytes(),
        revision: reader.unsigned(),
        limit: reader.unsigned(),
        keysOnly: reader.boolean(),
      };
    case QUERY.txn:
      return { type: "txn", command: reader.bytes() };
    case QUERY.lease:
    case QUERY.renew:
      return {
        type: code === QUERY.lease ? "lease" : "renew",
        id: reader.leaseId(),
        isForwarded: reader.boolean(),
        owner: reader.text(),
      };
    case QUERY.result:
      return { type: "result", index: reader.unsigned(), skip: reader.unsigned() };
    case QUERY.watch:
      return {
        type: "watch",
        key: reader.bytes(),
        rangeEnd: reader.bytes(),
        from: reader.unsigned(),
        skip: reader.unsigned(),
      };
    case QUERY.snapshot:
      return { type: "snapshot" };
    case QUERY.quota:
      return { type: "quota" };
    default:
      throw new RangeError(`the query code ${code} is unknown`);
  }
}

function writeReply(writer: BinaryWriter, reply: StoreReply | null): void {
  if (reply === null) return writer.integer(REPLY.none);
  writer.integer(REPLY[reply.type]);
  switch (reply.type) {
    case "error":
      writer.bytes(new TextEncoder().encode(reply.name));
      writer.integer(reply.revision);
      writer.integer(reply.oldestRevision);
      break;
    case "range":
      writer.integer(reply.revision);
      writer.integer(reply.count);
      writeKeyValues(writer, reply.kvs);
      break;
    case "result":
      writer.integer(reply.revision);
      writer.boolean(reply.succeeded);
      writer.integer(reply.operations.length);
      for (const { count, kvCount } of reply.operations) {
        writer.integer(count);
        writer.integer(kvCount);
      }
      writeKeyValues(writer, reply.kvs);
      break;
    case "lease":
      writer.leaseId(reply.id);
      writer.integer(reply.ttl);
      writer.integer(reply.remainingMs);
      writer.integer(reply.revision);
      break;
    case "events":
      writeKeyValues(writer, reply.kvs);
      writer.integer(reply.from);
      writer.integer(reply.skip);
      break;
    case "quota":
      writer.integer(reply.quotaBytes);
      writer.integer(reply.dataBytes);
      writer.integer(reply.historyBytes);
      break;
    case "unused":
      writer.integer(reply.revision);
      break;
  }
}

function readReply(reader: BinaryReader): StoreReply | null {
  const code = reader.integer();
  switch (code) {
    case REPLY.none:
      return null;
    case REPLY.error:
      return {
        type: "error",
        name: printable(new TextDecoder().decode(reader.bytes())),
        revision: reader.unsigned(),
        oldestRevision: reader.unsigned(),
      };
    case REPLY.range:
      return {
        type: "range",
        revision: reader.unsigned(),
        count: reader.unsigned(),
        kvs: readKeyValues(reader),
      };
    case REPLY.result:
      return {
        type: "result",
        revision: reader.unsigned(),
        succeeded: reader.boolean(),
        operations: reader.list(() => ({ count: reader.unsigned(), kvCount: reader.unsigned() })),
        kvs: readKeyValues(reader),
      };
    case REPLY.lease:
      return {
        type: "lease",
        id: reader.leaseId(),
        ttl: reader.unsigned(),
        remainingMs: reader.unsigned(),
        revision: reader.unsigned(),
      };
    case REPLY.events:
      return {
        type: "events",
        kvs: readKeyValues(reader),
        from: reader.unsigned(),
        skip: reader.unsigned(),
      };
    case REPLY.quota:
      return {
        type: "quota",
        quotaBytes: reader.unsigned(),
        dataBytes: reader.unsigned(),
        historyBytes: reader.unsigned(),
      };
    case REPLY.unused:
      return { type: "unused", revision: reader.unsigned() };
    default:
      throw new RangeError(`the reply code ${code} is unknown`);
  }
}

function writeKeyValues(writer: BinaryWriter, kvs: readonly KeyValue[]): void {
  writer.integer(kvs.length);
  for (const kv of kvs) writer.keyValue(kv);
}

function readKeyValues(reader: BinaryReader): KeyValue[] {
  return reader.list(() => reader.keyValue());
}

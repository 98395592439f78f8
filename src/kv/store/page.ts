/** Cuts the pages in which raft's own clients read many keys. */

import type { KeyValue } from "../../formats/kv/messages.ts";
import {
  BATCH_BYTES,
  LARGE_PAGE_BYTES,
  LARGE_PAGE_LIMIT,
  MAX_PAGE_KEYS,
  type StoreQuery,
  type StoreReply,
} from "../../formats/kv/queries.ts";
import { type KeySpace, sizeOf } from "./key-space.ts";

/**
 * Reads the first page of a range at a revision that the caller has checked. It stops where the
 * page is full, so the size of the values does not affect its cost. The page may pin buffers.
 */
export function readPage(keys: KeySpace, query: StoreQuery<"range">): StoreReply<"range"> {
  const revision = query.revision > 0 ? query.revision : keys.revision;
  const kvs: KeyValue[] = [];
  const cutPage = () =>
    ({ type: "range", revision, count: keys.count(query, revision), kvs }) as const;
  if (query.limit === 0) return cutPage();
  const maxKeys = Math.min(query.limit, MAX_PAGE_KEYS);
  const largeBytes = query.limit === LARGE_PAGE_LIMIT ? LARGE_PAGE_BYTES : 0;
  let bytes = 0;
  for (const found of keys.scan(query, revision)) {
    const kv = query.keysOnly ? found.withoutValue() : found;
    const size = sizeOf(kv);
    const isFull = bytes >= BATCH_BYTES && bytes + size > largeBytes;
    if (isFull || kvs.length >= maxKeys) return cutPage();
    kvs.push(kv);
    bytes += size;
  }
  return { type: "range", revision, count: kvs.length, kvs };
}

/** Returns the versions from position `start` on that fill one page. */
export function pageOf(kvs: readonly KeyValue[], start: number): readonly KeyValue[] {
  let end = start;
  for (let bytes = 0; end < kvs.length && bytes < BATCH_BYTES; end++) bytes += sizeOf(kvs[end]!);
  return kvs.slice(start, end);
}

/** Cuts the pages in which raft's own clients read many keys. */

import { OVERHEAD_BYTES } from "../../formats/kv/limits.ts";
import type { KeyValue } from "../../formats/kv/messages.ts";
import { BATCH_BYTES, type StoreQuery, type StoreReply } from "../../formats/kv/queries.ts";
import { type KeySpace, sizeOf } from "./key-space.ts";

/** The most keys that can fit into a page. */
export const MAX_PAGE_KEYS = Math.ceil(BATCH_BYTES / OVERHEAD_BYTES);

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
  let bytes = 0;
  for (const found of keys.scan(query, revision)) {
    if (kvs.length >= query.limit || bytes >= BATCH_BYTES) return cutPage();
    const kv = query.keysOnly ? found.withoutValue() : found;
    kvs.push(kv);
    bytes += sizeOf(kv);
  }
  return { type: "range", revision, count: kvs.length, kvs };
}

/** Returns the versions from position `start` on that fill one page. */
export function pageOf(kvs: readonly KeyValue[], start: number): readonly KeyValue[] {
  let end = start;
  for (let bytes = 0; end < kvs.length && bytes < BATCH_BYTES; end++) bytes += sizeOf(kvs[end]!);
  return kvs.slice(start, end);
}

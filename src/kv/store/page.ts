/** Defines the size of the pages in which raft's own clients read many keys. */

import { OVERHEAD_BYTES } from "../../formats/kv/limits.ts";
import type { KeyValue } from "../../formats/kv/messages.ts";
import { BATCH_BYTES } from "../../formats/kv/queries.ts";
import { sizeOf } from "./key-space.ts";

/** The most keys that can fit into a page. */
export const MAX_PAGE_KEYS = Math.ceil(BATCH_BYTES / OVERHEAD_BYTES);

/** Returns the versions from position `start` on that fill one page. */
export function pageOf(kvs: readonly KeyValue[], start: number): readonly KeyValue[] {
  let end = start;
  for (let bytes = 0; end < kvs.length && bytes < BATCH_BYTES; end++) bytes += sizeOf(kvs[end]!);
  return kvs.slice(start, end);
}

/** Reads a list of keys page by page, from a cluster or from a store in this process. */

import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { toEntry } from "./conversions.ts";
import type { KvList } from "./types.ts";

/**
 * Yields the keys of `query` in pages, all at the revision of the first. Yields at least one page,
 * and reads the next only when the caller asks for it. Each page has the `count` of the whole list.
 *
 * @param readPage - Returns the first keys of a range. It chooses the size of the page.
 */
export async function* readListPages(
  query: StoreQuery<"range">,
  readPage: (query: StoreQuery<"range">) => Promise<StoreReply<"range">>,
): AsyncGenerator<KvList, void> {
  let { key } = query;
  let page = await readPage(query);
  const { revision, count } = page;
  for (let remaining = Math.min(count, query.limit); ;) {
    const last = page.kvs.at(-1);
    if (last !== undefined) key = Buffer.concat([last.key, Uint8Array.of(0)]);
    yield { revision, entries: page.kvs.map(toEntry), count };
    remaining -= page.kvs.length;
    if (remaining <= 0) return;
    page = await readPage({ ...query, revision, key, limit: remaining });
  }
}

/** Reads a list of keys page by page, from a cluster or from a store in this process. */

import { NO_BYTES, withSuffix } from "../../formats/kv/keys.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { toRawEntry } from "./conversions.ts";
import type { KvPage } from "./types.ts";

/**
 * Yields the keys of `query` in pages, all at the revision of the first. Yields at least one page,
 * and reads the next only when the caller asks for it. Each page has the `count` of the whole list.
 * If the limit cuts the list, the last page has `next`, and may have no entries.
 *
 * @param readPage - Returns the first keys of a range. It chooses the size of the page.
 */
export async function* readListPages(
  query: StoreQuery<"range">,
  readPage: (query: StoreQuery<"range">) => Promise<StoreReply<"range">>,
): AsyncGenerator<KvPage, void> {
  let remaining = query.limit;
  // Read one key more than the limit, to learn `next`. That key needs no value.
  const readFrom = (key: Uint8Array, revision: number): Promise<StoreReply<"range">> => {
    const limit = Math.min(remaining + 1, Number.MAX_SAFE_INTEGER);
    return readPage({
      ...query,
      key,
      revision,
      limit,
      keysOnly: query.keysOnly || remaining === 0,
    });
  };
  const onlyCounts = query.limit === 0;
  let page = await (onlyCounts ? readPage(query) : readFrom(query.key, query.revision));
  const { revision, count } = page;
  for (;;) {
    const entries = page.kvs.map(toRawEntry);
    const [next] = entries.splice(remaining);
    if (next !== undefined)
      return yield { revision, entries, count, next: next.key, nextBytes: next.keyBytes };
    const isLast = onlyCounts || entries.length === page.count;
    // Copy the key first, because the caller may change the entries.
    const key = withSuffix(entries.at(-1)?.keyBytes ?? NO_BYTES, "\0");
    remaining -= entries.length;
    yield { revision, entries, count };
    if (isLast) return;
    page = await readFrom(key, revision);
  }
}

/**
 * Fetches the pages of a list before a slow reader asks for them. Their revision could otherwise be
 * compacted meanwhile, or the cluster stop.
 */

import type { KvPage } from "../../client/kv/types.ts";

/** The size of the pages that may wait for the reader. */
const READ_AHEAD_BYTES = 32_000_000;
/** An estimate of the memory that a key needs besides its bytes. */
const ENTRY_OVERHEAD_BYTES = 100;

/** Yields the same pages. If one fails, the error follows the pages before it. */
export async function* readAhead(pages: AsyncIterable<KvPage>): AsyncIterable<KvPage> {
  const iterator = pages[Symbol.asyncIterator]();
  let latest: Promise<IteratorResult<KvPage>> | undefined;
  yield* new ReadableStream<KvPage>(
    {
      async pull(controller) {
        // A stream that fails drops its queue, so close it instead.
        const next = await (latest = iterator.next()).catch(() => null);
        if (next === null || next.done === true) controller.close();
        else controller.enqueue(next.value);
      },
    },
    { highWaterMark: READ_AHEAD_BYTES, size: (page) => sizeOf(page!) },
  );
  await latest;
}

function sizeOf({ entries }: KvPage): number {
  return entries.reduce(
    (sum, entry) => sum + entry.keyBytes.length + entry.valueBytes.length + ENTRY_OVERHEAD_BYTES,
    0,
  );
}

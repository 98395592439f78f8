/**
 * Reads the log page by page. No entry is skipped or repeated, even if different nodes serve the
 * pages or the leader changes.
 *
 * A log can end with millions of commands of the store, which most readers do not want. If a
 * page has no client entry, the reader therefore asks a node for the log's internal tail, and jumps
 * to the end of that range. Internal entries between two client entries are still read.
 */

import type { LogIndex } from "../base/types.ts";
import type { ReadRequest } from "../formats/requests.ts";
import { releaseBuffer } from "../network/transport/buffer-pool.ts";
import { RaftError, isRaftError } from "./errors.ts";
import { LastEntries } from "./last-entries.ts";
import type { LogOptions } from "./options.ts";
import { type RecordsResponse, ReadCursor, isCommitUnknown, joinLines } from "./read-cursor.ts";
import type { LogEntry, LogPage } from "./types.ts";

/** The largest page that the client normally requests. */
const MAX_PAGE_BYTES = 256 << 10;
/**
 * The largest page of entries that are known to be committed. A larger page saves round trips, but
 * on a slow link the reader waits longer for its first entry.
 */
const MAX_COMMITTED_PAGE_BYTES = 512 << 10;
/** How long a node may hold a request from `follow` while there are no new entries. */
export const FOLLOW_POLL_MS = 1_000;
/** How long a reader waits to learn the internal tail, before it reads those entries instead. */
export const TAIL_QUERY_TIMEOUT_MS = 1_000;

/** Sends a read request and returns the response. Rejects with a `RaftError` if the read fails. */
type FetchPage = (request: ReadRequest) => Promise<RecordsResponse>;

/** A range of committed entries, none of which is a client entry. Both ends are inclusive. */
export interface InternalTail {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/** Returns the committed entries after the last client entry, or null if they are not known. */
type FetchTail = () => Promise<InternalTail | null>;

/** The options of one read, together with the function that fetches its pages. */
interface ReadContext extends LogOptions {
  readonly fetchPage: FetchPage;
  /**
   * How long a node may hold a request while there are no new entries. If 0, the read ends at the
   * commit index that the first page reports.
   */
  readonly waitMs: number;
}

/** Remembers the internal tail during one read, so that a node is asked as rarely as possible. */
class TailCache {
  /** The range that a node reported last. It remains true, because committed entries are final. */
  known: InternalTail | null = null;
  /** The function that asks a node. Null once a node has been unable to tell. */
  #fetchTail: FetchTail | null;

  constructor(fetchTail: FetchTail | null) {
    this.#fetchTail = fetchTail;
  }

  /** Returns the last index of the internal tail if it contains `index`, and otherwise `index`. */
  async endOfTailAt(index: LogIndex): Promise<LogIndex> {
    if (this.#fetchTail !== null && index > (this.known?.to ?? 0)) {
      this.known = await this.#fetchTail();
      if (this.known === null) this.#fetchTail = null;
    }
    const { known } = this;
    return known !== null && index >= known.from ? Math.max(index, known.to) : index;
  }
}

/**
 * Yields the pages of the requested range. Implements `RaftClient.log` and `RaftClient.follow`.
 *
 * @param waitMs - If 0, the read ends at the current commit index. Otherwise the read continues
 *   with each new entry, and a node may hold each request for this long.
 * @param fetchTail - Null to read all internal entries instead of skipping those at the end.
 */
export async function* readLog(
  fetchPage: FetchPage,
  options: LogOptions,
  waitMs = 0,
  fetchTail: FetchTail | null = null,
): AsyncGenerator<LogPage, void> {
  const { last } = options;
  let { to = Infinity } = options;
  const context = { ...options, fetchPage, waitMs };
  const tailCache = new TailCache(options.all === true ? null : fetchTail);
  let cursor = cursorAt(options.from);
  if (last !== undefined) {
    const tail = await readLast(context, last, tailCache);
    const { entries } = tail;
    if (entries !== null) {
      yield {
        next: tail.cursor.next,
        isCommitUnknown: tail.isCommitUnknown,
        entries: () => entries,
        lines: () => joinLines(entries),
      };
      if (waitMs === 0) return;
    } else if (waitMs === 0) ({ to } = tail);
    ({ cursor } = tail);
  }
  for await (const { page } of readRange(context, cursor, to, tailCache)) yield page;
}

/**
 * Yields the pages from the cursor to index `to`, each with the first index of its first record.
 * Skips the internal tail except for its last entry, so that the last page has the right `next`.
 */
async function* readRange(
  context: ReadContext,
  cursor: ReadCursor,
  to: LogIndex,
  tailCache: TailCache,
): AsyncGenerator<{ readonly page: LogPage; readonly firstIndex: LogIndex }, void> {
  for (let endIndex = to, hasSkipped = true; hasSkipped;) {
    hasSkipped = false;
    for await (const { page, untilIndex } of fetchPages(context, cursor, endIndex)) {
      yield { page: cursor.advance(page, untilIndex, context.all), firstIndex: page.firstIndex };
      if (!cursor.wasPageEmpty || cursor.next >= Math.min(untilIndex, page.commitIndex)) continue;
      cursor.throwIfBlocked();
      const resumeIndex = Math.min(await tailCache.endOfTailAt(cursor.next), untilIndex);
      if (resumeIndex === cursor.next) continue;
      cursor.skipTo(resumeIndex);
      endIndex = untilIndex;
      hasSkipped = true;
      break;
    }
  }
}

function cursorAt(from: LogOptions["from"] = 1): ReadCursor {
  return from === "oldest" ? new ReadCursor(1, false) : new ReadCursor(Math.max(1, from));
}

/** Yields the entries of all pages, one at a time. */
export async function* entriesOf(pages: AsyncIterable<LogPage>): AsyncGenerator<LogEntry, void> {
  for await (const page of pages) for (const entry of page.entries()) yield entry;
}

/**
 * Returns the last `count` entries of the requested range, and a cursor that points after them. If
 * they are too large to hold, `entries` is null, and the caller reads them from the cursor to `to`.
 */
async function readLast(
  context: ReadContext,
  count: number,
  tailCache: TailCache,
): Promise<{
  readonly entries: readonly LogEntry[] | null;
  readonly cursor: ReadCursor;
  readonly to: LogIndex;
  readonly isCommitUnknown: boolean;
}> {
  const withoutWaiting = { ...context, waitMs: 0 };
  const end = await withoutWaiting.fetchPage(
    createReadRequest(withoutWaiting, Number.MAX_SAFE_INTEGER),
  );
  const to = Math.min(context.to ?? Infinity, end.commitIndex);
  const { next: firstIndex, isFixed } = cursorAt(context.from ?? "oldest");
  let start = Math.max(firstIndex, to + 1);
  /**
   * The first index of the record that contains `start`. This index is far before `start` if the
   * record covers an index jump.
   */
  let recordStart = start;
  let cursor = new ReadCursor(start);
  let found = new LastEntries(count);
  // Internal entries also use indexes, so a range can contain too few user entries. In that case,
  // read again from twice as far back.
  for (let lookback = count; found.seenCount < count && start > firstIndex; lookback *= 2) {
    const tail = tailCache.known;
    if (tail !== null && tail.from < recordStart && recordStart <= tail.to) {
      // Continue the search before the internal tail, with a short range again.
      recordStart = tail.from;
      lookback = count;
    }
    start = Math.max(firstIndex, recordStart - lookback);
    recordStart = start;
    cursor = new ReadCursor(start, isFixed);
    found = new LastEntries(count);
    for await (const read of readRange(withoutWaiting, cursor, to, tailCache)) {
      recordStart = Math.min(recordStart, read.firstIndex);
      found.add(read.page.entries());
    }
  }
  const { entries } = found;
  if (entries === null) {
    const { from, skip } = found.start();
    cursor = new ReadCursor(await skipEntries(withoutWaiting, from, skip, to, tailCache), isFixed);
  }
  return { entries, cursor, to, isCommitUnknown: isCommitUnknown(end) };
}

/** Returns the index of the entry that comes `count` entries after the entry at index `from`. */
async function skipEntries(
  context: ReadContext,
  from: LogIndex,
  count: number,
  to: LogIndex,
  tailCache: TailCache,
): Promise<LogIndex> {
  if (count === 0) return from;
  const cursor = new ReadCursor(from);
  let remaining = count;
  for await (const { page } of readRange(context, cursor, to, tailCache))
    for (const { index } of page.entries()) if (remaining-- === 0) return index;
  return cursor.next;
}

/**
 * Yields the committed records from `options.from` onward in their stored encoding, for backups.
 *
 * @throws {RaftError} With the code `BACKUP_MISMATCH` if the backup already extends beyond the end
 *   of the log.
 */
export async function* readRecords(
  fetchPage: FetchPage,
  options: LogOptions,
): AsyncGenerator<RecordsResponse, void> {
  const cursor = cursorAt(options.from);
  for await (const { page } of fetchPages({ ...options, fetchPage, waitMs: 0 }, cursor, Infinity)) {
    if (page.commitIndex < cursor.next - 1)
      throw new RaftError(
        "BACKUP_MISMATCH",
        `the backup has entries that the cluster does not have: the backup ends at index ${cursor.next - 1}, but the cluster's log ends at index ${page.commitIndex}`,
        {
          advice:
            "Nothing was changed, and retrying will not help. The backup probably belongs to another cluster. Keep it, and start a new backup in an empty directory.",
        },
      );
    if (page.bytes.length > 0) yield page;
  }
}

/**
 * Yields the responses that cover the range from the cursor to index `to`, each with the last index
 * that the caller should use.
 */
async function* fetchPages(
  context: ReadContext,
  cursor: ReadCursor,
  to: LogIndex,
): AsyncGenerator<{ readonly page: RecordsResponse; readonly untilIndex: LogIndex }, void> {
  const isSnapshot = context.waitMs === 0;
  let untilIndex = to;
  let pendingPage = cursor.next > to ? null : fetchFirstPage(context, cursor);
  while (pendingPage !== null) {
    const page: RecordsResponse = await pendingPage;
    // Stop at the commit index of the first page, so that the read ends even if the log keeps
    // growing.
    if (isSnapshot) untilIndex = Math.min(untilIndex, page.commitIndex);
    const isLastPage = page.lastIndex >= untilIndex || (isSnapshot && page.bytes.length === 0);
    // Prefetch the next page while the caller processes this page. A failed prefetch is ignored if
    // the caller stops reading.
    pendingPage = isLastPage ? null : fetchNextPage(context, page);
    pendingPage?.catch(() => {});
    try {
      yield { page, untilIndex };
    } finally {
      // Release the page's buffer, because the caller has now requested the next page or stopped
      // reading.
      releaseBuffer(page.bytes);
    }
    cursor.throwIfBlocked();
  }
}

/**
 * Fetches the page that follows a given page.
 *
 * Entries that the previous page reported as committed never change, so a stale read from any
 * member that follows a leader is safe and spares the leader. If the member follows none, for
 * example because its log differs, or lacks the entries, this function falls back to a normal read.
 */
async function fetchNextPage(
  context: ReadContext,
  { lastIndex, commitIndex }: RecordsResponse,
): Promise<RecordsResponse> {
  const { fetchPage } = context;
  const request = createReadRequest(context, lastIndex + 1);
  if (lastIndex < commitIndex) {
    const maxBytes = MAX_COMMITTED_PAGE_BYTES;
    const staleRead = fetchPage({ ...request, maxBytes, consistency: "stale", waitMs: 0 });
    const page = await staleRead.catch(() => null);
    if (page !== null && page.staleMs !== null && page.bytes.length > 0)
      return { ...page, commitIndex: Math.max(commitIndex, page.commitIndex) };
  }
  return fetchPage(request);
}

/** Requests the first page. Only a cursor that starts at "oldest" may skip trimmed entries. */
async function fetchFirstPage(context: ReadContext, cursor: ReadCursor): Promise<RecordsResponse> {
  for (;;) {
    try {
      const page = await context.fetchPage(createReadRequest(context, cursor.next));
      cursor.isFixed = true;
      return page;
    } catch (error) {
      const firstIndex = isRaftError(error, "TRIMMED") ? error.details.firstIndex : null;
      if (firstIndex === null || cursor.isFixed || firstIndex > (context.to ?? Infinity))
        throw error;
      cursor.next = firstIndex;
    }
  }
}

function createReadRequest({ stale, waitMs }: ReadContext, from: LogIndex): ReadRequest {
  const consistency = stale === true ? "stale" : "linearizable";
  return { type: "read", from, maxBytes: MAX_PAGE_BYTES, consistency, waitMs };
}

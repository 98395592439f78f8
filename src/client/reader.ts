/**
 * Reads the log page by page. No entry is skipped or repeated, even if different nodes serve the
 * pages or the leader changes.
 */

import type { LogIndex } from "../base/types.ts";
import type { ReadRequest } from "../protocol/requests.ts";
import { releaseBuffer } from "../transport/buffer-pool.ts";
import { RaftError, isRaftError } from "./errors.ts";
import type { LogOptions } from "./options.ts";
import { type RecordPage, type RecordsResponse, ReadCursor, joinLines } from "./read-cursor.ts";
import type { LogEntry, LogPage } from "./types.ts";

/** The largest page that the client normally requests. */
const MAX_PAGE_BYTES = 256 << 10;
/**
 * The largest page of entries that are known to be committed. A larger page saves round trips, but
 * it must still cross a slow link before the request times out.
 */
const MAX_COMMITTED_PAGE_BYTES = 512 << 10;
/** How long a node may hold a request from `follow` while there are no new entries. */
export const FOLLOW_POLL_MS = 1_000;

/** Sends a read request and returns the response. Rejects with a `RaftError` if the read fails. */
type FetchPage = (request: ReadRequest) => Promise<RecordsResponse>;

/** The options of one read, together with the function that fetches its pages. */
interface ReadContext extends LogOptions {
  readonly fetchPage: FetchPage;
  /**
   * How long a node may hold a request while there are no new entries. If 0, the read ends at the
   * commit index that the first page reports.
   */
  readonly waitMs: number;
}

/**
 * Yields the pages of the requested range. Implements `RaftClient.log` and `RaftClient.follow`.
 *
 * @param waitMs - If 0, the read ends at the current commit index. Otherwise the read continues
 *   with each new entry, and a node may hold each request for this long.
 */
export async function* readLog(
  fetchPage: FetchPage,
  options: LogOptions,
  waitMs = 0,
): AsyncGenerator<LogPage, void> {
  const { to = Infinity, last } = options;
  const context = { ...options, fetchPage, waitMs };
  let cursor = cursorAt(options.from);
  if (last !== undefined) {
    const tail = await readLast(context, last);
    yield {
      next: tail.cursor.next,
      entries: () => tail.entries,
      lines: () => joinLines(tail.entries),
    };
    if (waitMs === 0) return;
    ({ cursor } = tail);
  }
  for await (const { page, untilIndex } of fetchPages(context, cursor, to))
    yield cursor.advance(page, untilIndex, context.all);
}

function cursorAt(from: LogOptions["from"] = 1): ReadCursor {
  return from === "oldest" ? new ReadCursor(1, false) : new ReadCursor(Math.max(1, from));
}

/** Yields the entries of all pages, one at a time. */
export async function* entriesOf(pages: AsyncIterable<LogPage>): AsyncGenerator<LogEntry, void> {
  for await (const page of pages) for (const entry of page.entries()) yield entry;
}

/** Returns the last `count` entries of the requested range, and a cursor that points after them. */
async function readLast(
  context: ReadContext,
  count: number,
): Promise<{ readonly entries: readonly LogEntry[]; readonly cursor: ReadCursor }> {
  const withoutWaiting = { ...context, waitMs: 0 };
  const { commitIndex } = await withoutWaiting.fetchPage(
    createReadRequest(withoutWaiting, Number.MAX_SAFE_INTEGER),
  );
  const to = Math.min(context.to ?? Infinity, commitIndex);
  const { next: firstIndex, isFixed } = cursorAt(context.from ?? "oldest");
  let start = Math.max(firstIndex, to + 1);
  /**
   * The first index of the record that contains `start`. This index is far before `start` if the
   * record covers an index jump.
   */
  let recordStart = start;
  let cursor = new ReadCursor(start);
  let entries: LogEntry[] = [];
  // Internal entries also use indexes, so a range can contain too few user entries. In that case,
  // read again from twice as far back.
  for (let lookback = count; entries.length < count && start > firstIndex; lookback *= 2) {
    start = Math.max(firstIndex, recordStart - lookback);
    recordStart = start;
    cursor = new ReadCursor(start, isFixed);
    entries = [];
    for await (const { page, untilIndex } of fetchPages(withoutWaiting, cursor, to)) {
      recordStart = Math.min(recordStart, page.firstIndex);
      for (const entry of cursor.advance(page, untilIndex, withoutWaiting.all).entries())
        entries.push(entry);
    }
  }
  return { entries: entries.slice(Math.max(0, entries.length - count)), cursor };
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

/** Yields the records from index `from` on, and then new records as they commit, for replicas. */
export async function* followRecords(
  fetchPage: FetchPage,
  from: LogIndex,
): AsyncGenerator<RecordPage, void> {
  const cursor = new ReadCursor(from);
  for await (const { page } of fetchPages({ fetchPage, waitMs: FOLLOW_POLL_MS }, cursor, Infinity))
    yield cursor.advanceByRecords(page);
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
 * member is safe and spares the leader. If that member does not have the entries yet, this function
 * falls back to a normal read.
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
    if (page !== null && page.bytes.length > 0)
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

/** Reading the log: pages of records, checked and joined so that nothing is missed and nothing
 *  repeated, whoever answers and however often the leader changes. */

import type { LogIndex } from "../base/types.ts";
import type { ReadRequest } from "../protocol/requests.ts";
import { releaseBuffer } from "../transport/buffer-pool.ts";
import { RaftError, isRaftError } from "./errors.ts";
import type { LogOptions } from "./options.ts";
import { type RecordsResponse, ReadCursor, joinLines } from "./read-cursor.ts";
import type { LogEntry, LogPage } from "./types.ts";

/** One page; a longer range is asked for page by page. */
const MAX_PAGE_BYTES = 256 << 10;
/** One of what is known to be committed: the way to a node and back costs as much for more. On a
 *  slow link it still has to arrive before its time is over. */
const MAX_COMMITTED_PAGE_BYTES = 512 << 10;
/** A follower's question is held this long while there is nothing new. */
export const FOLLOW_POLL_MS = 1_000;

/** Asks one page; throws RaftError. */
type FetchPage = (request: ReadRequest) => Promise<RecordsResponse>;

/** What is asked for, and of whom. */
interface ReadContext extends LogOptions {
  readonly fetchPage: FetchPage;
  /** A question is held so long while there is nothing new; 0: reading ends with what is committed
   *  at the first page. */
  readonly waitMs: number;
}

/** What `log` gives, page by page: what is asked for, as of the call. With `waitMs` also what
 *  `follow` does: every later entry as it commits, until aborted. */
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
  for await (const { page, until: untilIndex } of fetchPages(context, cursor, to))
    yield cursor.advance(page, untilIndex, context.all);
}

function cursorAt(from: LogOptions["from"] = 1): ReadCursor {
  return from === "oldest" ? new ReadCursor(1, false) : new ReadCursor(Math.max(1, from));
}

/** The entries of all pages, one by one. */
export async function* entriesOf(pages: AsyncIterable<LogPage>): AsyncGenerator<LogEntry, void> {
  for await (const page of pages) for (const entry of page.entries()) yield entry;
}

/** The last `count` entries that are wanted, and the cursor behind them. */
async function readLast(
  context: ReadContext,
  count: number,
): Promise<{ readonly entries: readonly LogEntry[]; readonly cursor: ReadCursor }> {
  const withoutWaiting = { ...context, waitMs: 0 };
  const { commitIndex } = await withoutWaiting.fetchPage(
    createReadRequest(withoutWaiting, Number.MAX_SAFE_INTEGER),
  );
  const to = Math.min(context.to ?? Infinity, commitIndex);
  const { next: first, isFixed } = cursorAt(context.from ?? "oldest");
  let start = Math.max(first, to + 1);
  /** Where the record of `start` begins: far before it where that stands for a gap. */
  let recordStart = start;
  let cursor = new ReadCursor(start);
  let entries: LogEntry[] = [];
  // No-ops and configurations may stand in between: then again, from further back.
  for (let lookback = count; entries.length < count && start > first; lookback *= 2) {
    start = Math.max(first, recordStart - lookback);
    recordStart = start;
    cursor = new ReadCursor(start, isFixed);
    entries = [];
    for await (const { page, until: untilIndex } of fetchPages(withoutWaiting, cursor, to)) {
      recordStart = Math.min(recordStart, page.firstIndex);
      for (const entry of cursor.advance(page, untilIndex, withoutWaiting.all).entries())
        entries.push(entry);
    }
  }
  return { entries: entries.slice(Math.max(0, entries.length - count)), cursor };
}

/** What is committed as of the call, from `from` on, as the records lie on disks: for copies of the
 *  log. Throws where the log does not reach up to there. */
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

/** What is wanted from the cursor on, up to `to`. */
async function* fetchPages(
  context: ReadContext,
  cursor: ReadCursor,
  to: LogIndex,
): AsyncGenerator<{ readonly page: RecordsResponse; readonly until: LogIndex }, void> {
  const isSnapshot = context.waitMs === 0;
  let untilIndex = to;
  let pendingPage = cursor.next > to ? null : fetchFirstPage(context, cursor);
  while (pendingPage !== null) {
    const page: RecordsResponse = await pendingPage;
    // What commits later belongs to the next reader.
    if (isSnapshot) untilIndex = Math.min(untilIndex, page.commitIndex);
    const isLastPage = page.lastIndex >= untilIndex || (isSnapshot && page.bytes.length === 0);
    // The next page comes while this one is looked at. Whoever stops there misses no error of it.
    pendingPage = isLastPage ? null : fetchNextPage(context, page);
    pendingPage?.catch(() => {});
    try {
      yield { page, until: untilIndex };
    } finally {
      // Whoever asks for the next one, or for no more, has looked at it.
      releaseBuffer(page.bytes);
    }
  }
}

/** What the page before says to be committed never changes, so any member gives it at once, and it
 *  costs the leader nothing. What that member does not have yet is asked of the leader. */
async function fetchNextPage(
  context: ReadContext,
  { lastIndex, commitIndex }: RecordsResponse,
): Promise<RecordsResponse> {
  const { fetchPage: ask } = context;
  const request = createReadRequest(context, lastIndex + 1);
  if (lastIndex < commitIndex) {
    const bytesMax = MAX_COMMITTED_PAGE_BYTES;
    const staleRead = ask({ ...request, maxBytes: bytesMax, consistency: "stale", waitMs: 0 });
    const page = await staleRead.catch(() => null);
    if (page !== null && page.bytes.length > 0)
      return { ...page, commitIndex: Math.max(commitIndex, page.commitIndex) };
  }
  return ask(request);
}

/** Requests the first page. Only a cursor that starts at "oldest" may skip trimmed entries. */
async function fetchFirstPage(context: ReadContext, cursor: ReadCursor): Promise<RecordsResponse> {
  for (;;) {
    try {
      const page = await context.fetchPage(createReadRequest(context, cursor.next));
      cursor.isFixed = true;
      return page;
    } catch (error) {
      const first = isRaftError(error, "TRIMMED") ? error.details.firstIndex : null;
      if (first === null || cursor.isFixed || first > (context.to ?? Infinity)) throw error;
      cursor.next = first;
    }
  }
}

function createReadRequest({ stale, waitMs }: ReadContext, from: LogIndex): ReadRequest {
  const consistency = stale === true ? "stale" : "linearizable";
  return { type: "read", from, maxBytes: MAX_PAGE_BYTES, consistency, waitMs };
}

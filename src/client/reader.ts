/** Reading the log: pages of records, checked and joined so that nothing is missed and nothing
 *  repeated, whoever answers and however often the leader changes. */

import type { LogIndex, Term } from "../base/types.ts";
import {
  decodeControlCommand,
  forEachPayload,
  startsSuccessorCluster,
  NO_COMMAND,
  verifyRecords,
  RECORD_KIND,
  type RecordHeader,
} from "../protocol/record.ts";
import type { ReadRequest, Response } from "../protocol/requests.ts";
import { releaseBuffer } from "../transport/buffer-pool.ts";
import { RaftError, isRaftError } from "./errors.ts";
import type { LogOptions } from "./options.ts";
import type { LogEntry, LogPage } from "./types.ts";

/** One page; a longer range is asked for page by page. */
const MAX_PAGE_BYTES = 256 << 10;
/** One of what is known to be committed: the way to a node and back costs as much for more. On a
 *  slow link it still has to arrive before its time is over. */
const MAX_COMMITTED_PAGE_BYTES = 512 << 10;
/** A follower's question is held this long while there is nothing new. */
export const FOLLOW_POLL_MS = 1_000;

export type RecordsResponse = Extract<Response, { type: "records" }>;

/** Asks one page; throws RaftError. */
type FetchPage = (request: ReadRequest) => Promise<RecordsResponse>;

/** Where a reader is: every entry from `next` on is given once and in order, and what was not given
 *  is not passed. */
export class ReadCursor {
  /** The next index wanted. */
  next: LogIndex;
  /** Somebody named that index, or has read up to it: whoever finds it gone is told so. Else the
   *  cursor goes to where the log begins. */
  isFixed: boolean;
  /** Chain and term of the record that holds next - 1, when known. */
  #checksum: number | null = null;
  #term: Term = 0;

  constructor(next: LogIndex, isFixed = true) {
    this.next = next;
    this.isFixed = isFixed;
  }

  /** What is wanted of a page: from `next` up to `until`, the cluster's own entries only where
   *  `all` are. Throws when the page is damaged or contradicts what was read before. */
  advance(
    page: RecordsResponse,
    untilIndex: LogIndex = Infinity,
    includeInternal = false,
  ): LogPage {
    const slices: RecordSlice[] = [];
    if (page.bytes.length === 0) return createPage(page.bytes, slices, this.next);
    const { firstIndex, prevChecksum } = page;
    if (firstIndex > this.next)
      throw corruptResponseError(
        `a node returned entries from index ${firstIndex}, but index ${this.next} was requested`,
      );
    // Only a page that begins where the last one ended can be compared with it.
    const isContiguous = this.#checksum !== null && firstIndex === this.next;
    if (isContiguous && this.#checksum !== prevChecksum) throw divergedLogsError(this.next);
    const verified = verifyRecords(page.bytes, prevChecksum, firstIndex);
    if ("reason" in verified)
      throw corruptResponseError(
        `the entries received from index ${firstIndex} onward are corrupt (${verified.reason})`,
      );
    let offset = 0;
    for (const header of verified.headers) {
      if (header.firstIndex > untilIndex) break;
      if (header.term < this.#term && header.firstIndex >= this.next)
        throw divergedLogsError(header.firstIndex);
      if (header.lastIndex >= this.next) {
        // The indexes of a gap hold no entries, so the cursor passes all of them at once.
        const end =
          (startsSuccessorCluster(header)
            ? header.lastIndex
            : Math.min(header.lastIndex, untilIndex)) + 1;
        if (includeInternal || header.kind === RECORD_KIND.user)
          slices.push({ header, offset, from: this.next, end });
        this.next = Math.max(this.next, end);
        this.#checksum = header.checksum;
        this.#term = header.term;
      }
      offset += header.bytes;
    }
    return createPage(page.bytes, slices, this.next);
  }
}

/** The entries of the record at `offset` from `from` on and before `end`. */
interface RecordSlice {
  readonly header: RecordHeader;
  readonly offset: number;
  readonly from: LogIndex;
  readonly end: LogIndex;
}

const NEWLINE = 10;

function createPage(bytes: Uint8Array, slices: readonly RecordSlice[], next: LogIndex): LogPage {
  /** Where each entry lies. A record that covers a gap holds a single one, at its first index. */
  const forEachEntry = (
    visit: (header: RecordHeader, index: LogIndex, from: number, to: number) => void,
  ) => {
    for (const { header: head, offset, from, end } of slices) {
      let index = head.firstIndex;
      const isIntact = forEachPayload(bytes, offset, (start, stop) => {
        if (index >= from && index < end) visit(head, index, start, stop);
        index += 1;
      });
      if (!isIntact) throw corruptResponseError(`the entry at index ${head.firstIndex} is corrupt`);
    }
  };
  return {
    next,
    entries() {
      const entries: LogEntry[] = [];
      // Of a Buffer a slice would be a view, which costs several times as much as a small copy.
      const plain = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
      forEachEntry((header, index, from, to) =>
        entries.push(createEntry(header, index, plain.slice(from, to))),
      );
      return entries;
    },
    lines() {
      let length = 0;
      // What stands in front of an entry in a record is longer than a newline.
      forEachEntry((_header, _index, from, to) => {
        bytes.copyWithin(length, from, to);
        length += to - from;
        bytes[length++] = NEWLINE;
      });
      return bytes.subarray(0, length);
    },
  };
}

function divergedLogsError(index: LogIndex): RaftError {
  return corruptResponseError(
    `the entry at index ${index} does not continue the entries that were read before it, so the logs of two nodes differ`,
  );
}

function corruptResponseError(reason: string): RaftError {
  const advice =
    "Nothing was changed. It is safe to retry, but if the error persists, stop one node at a time and verify its data.";
  return new RaftError("CORRUPT_RESPONSE", `cannot read the log: ${reason}`, { advice });
}

/** By the number of the record's kind. */
const ENTRY_KINDS = "entry noop configuration trim keep claim release done position format".split(
  " ",
);

function createEntry(header: RecordHeader, index: LogIndex, bytes: Uint8Array): LogEntry {
  const { term, timeMs } = header;
  const entry = { index, term, timeMs, kind: ENTRY_KINDS[header.kind] as LogEntry["kind"], bytes };
  if (header.kind <= RECORD_KIND.noop) return entry;
  const { members, ...decision } = decodeControlCommand(header.kind, bytes) ?? NO_COMMAND;
  return { ...entry, ...(members && { configuration: { index, members } }), ...decision };
}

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

function joinLines(entries: readonly LogEntry[]): Uint8Array {
  return Buffer.concat(entries.flatMap(({ bytes }) => [bytes, Uint8Array.of(NEWLINE)]));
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

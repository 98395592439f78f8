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
const PAGE_BYTES_MAX = 256 << 10;
/** One of what is known to be committed: the way to a node and back costs as much for more. On a
 *  slow link it still has to arrive before its time is over. */
const KNOWN_PAGE_BYTES_MAX = 512 << 10;
/** A follower's question is held this long while there is nothing new. */
export const POLL_MS = 1_000;

export type Records = Extract<Response, { type: "records" }>;

/** Asks one page; throws RaftError. */
type Ask = (request: ReadRequest) => Promise<Records>;

/** Where a reader is: every entry from `next` on is given once and in order, and what was not given
 *  is not passed. */
export class Cursor {
  /** The next index wanted. */
  next: LogIndex;
  /** Somebody named that index, or has read up to it: whoever finds it gone is told so. Else the
   *  cursor goes to where the log begins. */
  isFixed: boolean;
  /** Chain and term of the record that holds next - 1, when known. */
  #chain: number | null = null;
  #term: Term = 0;

  constructor(next: LogIndex, isFixed = true) {
    this.next = next;
    this.isFixed = isFixed;
  }

  /** What is wanted of a page: from `next` up to `until`, the cluster's own entries only where
   *  `all` are. Throws when the page is damaged or contradicts what was read before. */
  take(page: Records, until: LogIndex = Infinity, all = false): LogPage {
    const parts: Part[] = [];
    if (page.bytes.length === 0) return pageOf(page.bytes, parts, this.next);
    const { firstIndex, prevChain } = page;
    if (firstIndex > this.next)
      throw corruptRead(
        `a node returned entries from index ${firstIndex}, but index ${this.next} was requested`,
      );
    // Only a page that begins where the last one ended can be compared with it.
    const joins = this.#chain !== null && firstIndex === this.next;
    if (joins && this.#chain !== prevChain) throw contradiction(this.next);
    const verified = verifyRecords(page.bytes, prevChain, firstIndex);
    if ("reason" in verified)
      throw corruptRead(
        `the entries received from index ${firstIndex} onward are corrupt (${verified.reason})`,
      );
    let offset = 0;
    for (const head of verified.heads) {
      if (head.firstIndex > until) break;
      if (head.term < this.#term && head.firstIndex >= this.next)
        throw contradiction(head.firstIndex);
      if (head.lastIndex >= this.next) {
        // The indexes of a gap hold no entries, so the cursor passes all of them at once.
        const end =
          (startsSuccessorCluster(head) ? head.lastIndex : Math.min(head.lastIndex, until)) + 1;
        if (all || head.kind === RECORD_KIND.user)
          parts.push({ head, offset, from: this.next, end });
        this.next = Math.max(this.next, end);
        this.#chain = head.chain;
        this.#term = head.term;
      }
      offset += head.bytes;
    }
    return pageOf(page.bytes, parts, this.next);
  }
}

/** The entries of the record at `offset` from `from` on and before `end`. */
interface Part {
  readonly head: RecordHeader;
  readonly offset: number;
  readonly from: LogIndex;
  readonly end: LogIndex;
}

const NEWLINE = 10;

function pageOf(bytes: Uint8Array, parts: readonly Part[], next: LogIndex): LogPage {
  /** Where each entry lies. A record that covers a gap holds a single one, at its first index. */
  const walk = (tell: (head: RecordHeader, index: LogIndex, from: number, to: number) => void) => {
    for (const { head, offset, from, end } of parts) {
      let index = head.firstIndex;
      const isWhole = forEachPayload(bytes, offset, (start, stop) => {
        if (index >= from && index < end) tell(head, index, start, stop);
        index += 1;
      });
      if (!isWhole) throw corruptRead(`the entry at index ${head.firstIndex} is corrupt`);
    }
  };
  return {
    next,
    entries() {
      const entries: LogEntry[] = [];
      // Of a Buffer a slice would be a view, which costs several times as much as a small copy.
      const plain = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
      walk((head, index, from, to) => entries.push(entryOf(head, index, plain.slice(from, to))));
      return entries;
    },
    lines() {
      let length = 0;
      // What stands in front of an entry in a record is longer than a newline.
      walk((_head, _index, from, to) => {
        bytes.copyWithin(length, from, to);
        length += to - from;
        bytes[length++] = NEWLINE;
      });
      return bytes.subarray(0, length);
    },
  };
}

function contradiction(index: LogIndex): RaftError {
  return corruptRead(
    `the entry at index ${index} does not continue the entries that were read before it, so the logs of two nodes differ`,
  );
}

function corruptRead(reason: string): RaftError {
  const advice =
    "Nothing was changed. It is safe to retry, but if the error persists, stop one node at a time and verify its data.";
  return new RaftError("CORRUPT_RESPONSE", `cannot read the log: ${reason}`, { advice });
}

/** By the number of the record's kind. */
const KINDS = "entry noop configuration trim keep claim release done position format".split(" ");

function entryOf(head: RecordHeader, index: LogIndex, bytes: Uint8Array): LogEntry {
  const { term, timeMs } = head;
  const entry = { index, term, timeMs, kind: KINDS[head.kind] as LogEntry["kind"], bytes };
  if (head.kind <= RECORD_KIND.noop) return entry;
  const { members, ...decision } = decodeControlCommand(head.kind, bytes) ?? NO_COMMAND;
  return { ...entry, ...(members && { configuration: { index, members } }), ...decision };
}

/** What is asked for, and of whom. */
interface Reading extends LogOptions {
  readonly ask: Ask;
  /** A question is held so long while there is nothing new; 0: reading ends with what is committed
   *  at the first page. */
  readonly waitMs: number;
}

/** What `log` gives, page by page: what is asked for, as of the call. With `waitMs` also what
 *  `follow` does: every later entry as it commits, until aborted. */
export async function* readLog(
  ask: Ask,
  options: LogOptions,
  waitMs = 0,
): AsyncGenerator<LogPage, void> {
  const { to = Infinity, last } = options;
  const reading = { ...options, ask, waitMs };
  let cursor = cursorAt(options.from);
  if (last !== undefined) {
    const tail = await readLast(reading, last);
    yield {
      next: tail.cursor.next,
      entries: () => tail.entries,
      lines: () => linesOf(tail.entries),
    };
    if (waitMs === 0) return;
    ({ cursor } = tail);
  }
  for await (const { page, until } of pagesOf(reading, cursor, to))
    yield cursor.take(page, until, reading.all);
}

function cursorAt(from: LogOptions["from"] = 1): Cursor {
  return from === "oldest" ? new Cursor(1, false) : new Cursor(Math.max(1, from));
}

/** The entries of all pages, one by one. */
export async function* entriesOf(pages: AsyncIterable<LogPage>): AsyncGenerator<LogEntry, void> {
  for await (const page of pages) for (const entry of page.entries()) yield entry;
}

function linesOf(entries: readonly LogEntry[]): Uint8Array {
  return Buffer.concat(entries.flatMap(({ bytes }) => [bytes, Uint8Array.of(NEWLINE)]));
}

/** The last `count` entries that are wanted, and the cursor behind them. */
async function readLast(
  reading: Reading,
  count: number,
): Promise<{ readonly entries: readonly LogEntry[]; readonly cursor: Cursor }> {
  const once = { ...reading, waitMs: 0 };
  const { commitIndex } = await once.ask(requestOf(once, Number.MAX_SAFE_INTEGER));
  const to = Math.min(reading.to ?? Infinity, commitIndex);
  const { next: first, isFixed } = cursorAt(reading.from ?? "oldest");
  let start = Math.max(first, to + 1);
  /** Where the record of `start` begins: far before it where that stands for a gap. */
  let begin = start;
  let cursor = new Cursor(start);
  let entries: LogEntry[] = [];
  // No-ops and configurations may stand in between: then again, from further back.
  for (let back = count; entries.length < count && start > first; back *= 2) {
    start = Math.max(first, begin - back);
    begin = start;
    cursor = new Cursor(start, isFixed);
    entries = [];
    for await (const { page, until } of pagesOf(once, cursor, to)) {
      begin = Math.min(begin, page.firstIndex);
      for (const entry of cursor.take(page, until, once.all).entries()) entries.push(entry);
    }
  }
  return { entries: entries.slice(Math.max(0, entries.length - count)), cursor };
}

/** What is committed as of the call, from `from` on, as the records lie on disks: for copies of the
 *  log. Throws where the log does not reach up to there. */
export async function* readRecords(ask: Ask, options: LogOptions): AsyncGenerator<Records, void> {
  const cursor = cursorAt(options.from);
  for await (const { page } of pagesOf({ ...options, ask, waitMs: 0 }, cursor, Infinity)) {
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
async function* pagesOf(
  reading: Reading,
  cursor: Cursor,
  to: LogIndex,
): AsyncGenerator<{ readonly page: Records; readonly until: LogIndex }, void> {
  const isOnce = reading.waitMs === 0;
  let until = to;
  let asked = cursor.next > to ? null : askFirstPage(reading, cursor);
  while (asked !== null) {
    const page: Records = await asked;
    // What commits later belongs to the next reader.
    if (isOnce) until = Math.min(until, page.commitIndex);
    const isOver = page.lastIndex >= until || (isOnce && page.bytes.length === 0);
    // The next page comes while this one is looked at. Whoever stops there misses no error of it.
    asked = isOver ? null : askNextPage(reading, page);
    asked?.catch(() => {});
    try {
      yield { page, until };
    } finally {
      // Whoever asks for the next one, or for no more, has looked at it.
      releaseBuffer(page.bytes);
    }
  }
}

/** What the page before says to be committed never changes, so any member gives it at once, and it
 *  costs the leader nothing. What that member does not have yet is asked of the leader. */
async function askNextPage(
  reading: Reading,
  { lastIndex, commitIndex }: Records,
): Promise<Records> {
  const { ask } = reading;
  const request = requestOf(reading, lastIndex + 1);
  if (lastIndex < commitIndex) {
    const bytesMax = KNOWN_PAGE_BYTES_MAX;
    const known = ask({ ...request, bytesMax, consistency: "stale", waitMs: 0 });
    const page = await known.catch(() => null);
    if (page !== null && page.bytes.length > 0)
      return { ...page, commitIndex: Math.max(commitIndex, page.commitIndex) };
  }
  return ask(request);
}

/** Requests the first page. Only a cursor that starts at "oldest" may skip trimmed entries. */
async function askFirstPage(reading: Reading, cursor: Cursor): Promise<Records> {
  for (;;) {
    try {
      const page = await reading.ask(requestOf(reading, cursor.next));
      cursor.isFixed = true;
      return page;
    } catch (error) {
      const first = isRaftError(error, "TRIMMED") ? error.details.firstIndex : null;
      if (first === null || cursor.isFixed || first > (reading.to ?? Infinity)) throw error;
      cursor.next = first;
    }
  }
}

function requestOf({ stale, waitMs }: Reading, from: LogIndex): ReadRequest {
  const consistency = stale === true ? "stale" : "linearizable";
  return { type: "read", from, bytesMax: PAGE_BYTES_MAX, consistency, waitMs };
}

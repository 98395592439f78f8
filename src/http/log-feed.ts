/**
 * Delivers new log entries to many HTTP clients, while reading them from the cluster only once.
 *
 * A subscriber is a request that waits for entries (`follow=1` or `wait=`). Each subscriber has
 * its own position in the log and one page in flight, so a slow subscriber does not delay the
 * others. One that lags behind reads several pages ahead. It retains them until it has sent them,
 * because the reads of other subscribers can evict them from the cache.
 *
 *     log --- new entries, read once by the shared reader ---> page cache ---> subscribers
 *      |                                                           ^
 *      +----- older entries, read for a lagging subscriber --------+
 */

import type { LogIndex } from "../base/types.ts";
import type { RaftError } from "../client/errors.ts";
import { isRaftError } from "../client/errors.ts";
import type { Semaphore } from "../client/semaphore.ts";
import {
  type EntryBatch,
  STREAM_PAGE_LIMITS,
  type EncodedPage,
  encodePages,
  readBatch,
  type PageLimits,
  type PageSource,
} from "./log-pages.ts";

/** The maximum size of the page cache. The pages that were cached first are evicted first. */
const MAX_CACHE_BYTES = 16 << 20;
/** The estimated memory that a cached page occupies in addition to its encoded entries. */
const PAGE_OVERHEAD_BYTES = 256;
/** The maximum size of the pages that all lagging subscribers have read ahead and not yet sent. */
export const MAX_READ_AHEAD_BYTES = 32 << 20;
/** The size of the pages that one subscriber reads ahead, if there is enough room. */
const READ_AHEAD_BYTES = 1 << 20;
/** The approximate size of the JSON line of an empty entry. */
const MIN_LINE_BYTES = 64;
/** The part of the remaining room that one read may take, so that later subscribers get some. */
const READ_AHEAD_SHARE = 1 / 8;

/**
 * Shares one reader of new entries among all requests that wait for them. The reader runs only
 * while there is at least one subscriber.
 */
export class LogFeed {
  readonly #client: PageSource;
  readonly #reads: Semaphore;
  /**
   * The cached pages, keyed by the first index that each covers. A page's `next` is the key of the
   * page after it.
   */
  readonly #cache = new Map<LogIndex, EncodedPage>();
  #cacheBytes = 0;
  /** The size of the pages that all subscribers have read ahead. */
  readAheadBytes = 0;
  /** The index at which the shared reader's next page will start, or 0 if that is not known yet. */
  #nextIndex: LogIndex = 0;
  /** The number of `subscribe` calls that are in progress. */
  subscriberCount = 0;
  /** The controller that stops the shared reader of new entries. Null if no reader is running. */
  #reader: AbortController | null = null;
  /**
   * The callbacks of the subscribers that wait for new entries. Each receives an error, or null to
   * check the cache again.
   */
  readonly #waiters = new Set<(error: unknown) => void>();
  /** The error that every subscriber receives after `close`. Null while the feed is open. */
  #closeError: Error | null = null;

  /**
   * Creates an idle feed, which starts reading when its first subscriber needs new entries.
   *
   * @param reads - Limits the concurrent reads of entries that are no longer in the cache.
   */
  constructor(client: PageSource, reads: Semaphore) {
    this.#client = client;
    this.#reads = reads;
  }

  /**
   * Yields consecutive pages of the log, starting at index `from`. At the end of the log, waits for
   * new entries to be committed. Ends when `signal` is aborted.
   *
   * @throws {RaftError} If the next entries have been trimmed, or the cluster is unavailable for
   *   longer than the client's timeout.
   */
  async *subscribe(from: LogIndex, signal: AbortSignal): AsyncGenerator<EncodedPage, void> {
    this.subscriberCount += 1;
    /** The pages from `next` on that this subscriber has read ahead. */
    let ahead: EncodedPage[] = [];
    /** The average size of an index in the last page, which predicts that of the following ones. */
    let bytesPerIndex = Infinity;
    try {
      for (let next = from; !signal.aborted;) {
        if (this.#closeError !== null) throw this.#closeError;
        this.readAheadBytes -= estimateMemory(ahead[0]);
        const encoded = ahead.shift() ?? this.#cache.get(next);
        if (encoded !== undefined) {
          yield encoded;
          bytesPerIndex = encoded.lines.length / (encoded.next - next);
          ({ next } = encoded);
        } else if (next >= this.#nextIndex) await this.#waitForNewPages(signal);
        else ahead = await this.#reads.run(() => this.#readAhead(next, bytesPerIndex));
      }
    } finally {
      for (const encoded of ahead) this.readAheadBytes -= estimateMemory(encoded);
      if (--this.subscriberCount === 0) this.#reset(null);
    }
  }

  /** Fails all current and future subscribers with `error`. */
  close(error: Error): void {
    this.#closeError = error;
    this.#reset(error);
  }

  /**
   * Waits until the shared reader has cached new pages or `signal` is aborted. Starts the reader if
   * necessary, and rejects if the reader fails.
   */
  #waitForNewPages(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const abort = (): void => wake(null);
      const wake = (error: unknown): void => {
        this.#waiters.delete(wake);
        signal.removeEventListener("abort", abort);
        if (error === null) resolve();
        else reject(error);
      };
      this.#waiters.add(wake);
      signal.addEventListener("abort", abort);
      if (this.#reader === null) void this.#readNewEntries();
    });
  }

  /**
   * Stops the shared reader and clears the cache. Only the subscribers that are waiting now receive
   * `error`. The next subscriber that needs new entries starts another reader.
   */
  #reset(error: unknown): void {
    this.#reader?.abort();
    this.#reader = null;
    this.#cache.clear();
    this.#cacheBytes = 0;
    this.#nextIndex = 0;
    this.#wakeAll(error);
  }

  /** Runs the shared reader, which caches each new page of the log and wakes the subscribers. */
  async #readNewEntries(): Promise<void> {
    this.#reader = new AbortController();
    const { signal } = this.#reader;
    const onUnavailable = (reason: RaftError | null): void => {
      if (reason !== null && !signal.aborted) this.#reset(reason);
    };
    try {
      // Start at the last entry, because its index shows where the log currently ends.
      const options = { last: 1, all: true, signal, onUnavailable };
      for await (const page of this.#client.pages({ ...options, follow: true })) {
        if (signal.aborted) return;
        const allEntries = page.entries();
        const entries = allEntries.filter(({ kind }) => kind === "entry");
        this.#cacheBatch(
          { entries, next: page.next },
          this.#nextIndex || (allEntries[0]?.index ?? page.next),
        );
        this.#nextIndex = page.next;
        this.#wakeAll(null);
      }
    } catch (error) {
      // A trim past this reader's position is not reported to the subscribers, because it may not
      // affect all of them. Each subscriber finds out from its own read.
      const isTrimmed = isRaftError(error, "TRIMMED");
      if (!signal.aborted) this.#reset(isTrimmed ? null : error);
    }
  }

  /**
   * Reads the entries from index `from` into the cache, for a subscriber that lags behind.
   *
   * @param bytesPerIndex - The expected size of an encoded entry.
   * @returns The first pages, as far as they fit. They count toward `readAheadBytes`.
   * @throws {RaftError} If those entries have been trimmed.
   */
  async #readAhead(from: LogIndex, bytesPerIndex: number): Promise<EncodedPage[]> {
    // Another subscriber at the same index may have read the page while this call was queued.
    if (this.#cache.has(from)) return [];
    const share = (MAX_READ_AHEAD_BYTES - this.readAheadBytes) * READ_AHEAD_SHARE;
    const bytes = Math.max(STREAM_PAGE_LIMITS.bytes, Math.min(READ_AHEAD_BYTES, share));
    // A read that ends at its last index fetches no further page from the cluster in vain.
    const expected = Math.floor(bytes / Math.max(bytesPerIndex, MIN_LINE_BYTES));
    const limits: PageLimits = { entries: Math.max(STREAM_PAGE_LIMITS.entries, expected), bytes };
    const to = Math.min(from + limits.entries, this.#nextIndex) - 1;
    let batch = await readBatch(this.#client, { from, to }, limits);
    if (batch.entries.length === 0 && batch.next < this.#nextIndex) {
      // The store can write millions of internal entries, which must not take a read for every
      // few hundred indexes. Continue up to the next client entry in one read.
      const rest = { from: batch.next, to: this.#nextIndex - 1 };
      batch = await readBatch(this.#client, rest, { bytes, entries: 1 });
    }
    const ahead: EncodedPage[] = [];
    for (const encoded of this.#cacheBatch(batch, from)) {
      if (this.readAheadBytes + estimateMemory(encoded) > MAX_READ_AHEAD_BYTES) break;
      this.readAheadBytes += estimateMemory(encoded);
      ahead.push(encoded);
    }
    return ahead;
  }

  /**
   * Splits a batch of entries that starts at index `from` into pages, and caches and returns them.
   * Evicts the oldest pages if the cache is then too large.
   */
  #cacheBatch(batch: EntryBatch, from: LogIndex): EncodedPage[] {
    const pages = from < batch.next ? [...encodePages(batch, STREAM_PAGE_LIMITS)] : [];
    let firstIndex = from;
    for (const encoded of pages) {
      this.#cacheBytes += estimateMemory(encoded) - estimateMemory(this.#cache.get(firstIndex));
      this.#cache.set(firstIndex, encoded);
      firstIndex = encoded.next;
    }
    for (const [index, encoded] of this.#cache) {
      if (this.#cacheBytes <= MAX_CACHE_BYTES) break;
      this.#cache.delete(index);
      this.#cacheBytes -= estimateMemory(encoded);
    }
    return pages;
  }

  #wakeAll(error: unknown): void {
    for (const wake of [...this.#waiters]) wake(error);
  }
}

/** Estimates the memory that a cached page occupies, in bytes. Even an empty page has a cost. */
function estimateMemory(encoded: EncodedPage | undefined): number {
  return encoded === undefined ? 0 : encoded.lines.length + PAGE_OVERHEAD_BYTES;
}

/** Feed. */

import type { LogIndex } from "../base/types.ts";
import { RaftError, isRaftError } from "../client/errors.ts";
import type { Semaphore } from "./concurrency.ts";
import {
  type EntryBatch,
  STREAM_PAGE_LIMITS,
  type EncodedPage,
  encodePage,
  readBatch,
  type PageLimits,
  type PageSource,
} from "./log-pages.ts";

/** All parts in memory. Those that were read longest ago go first. */
const MAX_CACHE_BYTES = 16 << 20;
/** The estimated memory of a stored part, apart from its lines. */
const PAGE_OVERHEAD_BYTES = 256;
/** Older ones are read of so many entries at a time, or of so many bytes. */
const CATCH_UP_LIMITS: PageLimits = { ...STREAM_PAGE_LIMITS, bytes: 1 << 20 };

/** What everybody who follows the log is given, read as long as anybody does. */
export class LogFeed {
  readonly #client: PageSource;
  readonly #reads: Semaphore;
  /** By the index at which each begins; it ends where another one begins. */
  readonly #cache = new Map<LogIndex, EncodedPage>();
  #cacheBytes = 0;
  /** Where the next new one will begin; 0: not known yet. */
  #nextIndex: LogIndex = 0;
  subscriberCount = 0;
  /** Stops the shared reader of new entries; null while none is running. */
  #reader: AbortController | null = null;
  /** The followers that wait for new entries. Each is woken with an error, or with null. */
  readonly #waiters = new Set<(error: unknown) => void>();
  /** The error that every follower gets after `close`. */
  #closeError: Error | null = null;

  /** @param reads - Limits the concurrent reads of entries that are no longer in memory. */
  constructor(client: PageSource, reads: Semaphore) {
    this.#client = client;
    this.#reads = reads;
  }

  /**
   * Yields every part from `from` on, the later ones as they commit, until `signal` is aborted.
   *
   * @throws {RaftError} If the next entries have been trimmed, or the cluster is unavailable for
   *   longer than the client's timeout.
   */
  async *subscribe(from: LogIndex, signal: AbortSignal): AsyncGenerator<EncodedPage, void> {
    this.subscriberCount += 1;
    try {
      for (let next = from; !signal.aborted;) {
        if (this.#closeError !== null) throw this.#closeError;
        const encoded = this.#cache.get(next);
        if (encoded !== undefined) {
          yield encoded;
          ({ next } = encoded);
        } else if (next >= this.#nextIndex) await this.#waitForNewPages(signal);
        else await this.#reads.run(() => this.#readOlderEntries(next));
      }
    } finally {
      if (--this.subscriberCount === 0) this.#reset(null);
    }
  }

  /** Fails all current and future followers with `error`. */
  close(error: Error): void {
    this.#closeError = error;
    this.#reset(error);
  }

  /** Resolves when there are new parts or `signal` is aborted; rejects if the reader fails. */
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

  /** Stops the reader. Only the followers that are waiting now get the error; the next follower
   *  that needs new entries starts another reader. */
  #reset(error: unknown): void {
    this.#reader?.abort();
    this.#reader = null;
    this.#cache.clear();
    this.#cacheBytes = 0;
    this.#nextIndex = 0;
    this.#wakeAll(error);
  }

  async #readNewEntries(): Promise<void> {
    this.#reader = new AbortController();
    const { signal } = this.#reader;
    const onUnavailable = (reason: RaftError | null): void => {
      if (reason !== null && !signal.aborted) this.#reset(reason);
    };
    try {
      // The last entry tells where the log ends now.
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
      // If a trim overtook this reader, each follower's own read shows whether it is affected.
      const isTrimmed = isRaftError(error, "TRIMMED");
      if (!signal.aborted) this.#reset(isTrimmed ? null : error);
    }
  }

  /** Somebody has come to an index of which nothing is in memory any more. Throws when it is not
   *  kept any more. */
  async #readOlderEntries(from: LogIndex): Promise<void> {
    // Another one who is there has asked before.
    if (this.#cache.has(from)) return;
    const to = Math.min(from + CATCH_UP_LIMITS.entries, this.#nextIndex) - 1;
    this.#cacheBatch(await readBatch(this.#client, { from, to }, CATCH_UP_LIMITS), from);
  }

  /** Cuts a batch that starts at `from` into consecutive parts, and stores them. */
  #cacheBatch(batch: EntryBatch, from: LogIndex): void {
    let { entries } = batch;
    for (let firstIndex = from; firstIndex < batch.next;) {
      const encoded = encodePage({ entries, next: batch.next }, STREAM_PAGE_LIMITS);
      entries = entries.filter(({ index }) => index >= encoded.next);
      this.#cacheBytes += estimateMemory(encoded) - estimateMemory(this.#cache.get(firstIndex));
      this.#cache.set(firstIndex, encoded);
      firstIndex = encoded.next;
    }
    for (const [firstIndex, encoded] of this.#cache) {
      if (this.#cacheBytes <= MAX_CACHE_BYTES) break;
      this.#cache.delete(firstIndex);
      this.#cacheBytes -= estimateMemory(encoded);
    }
  }

  #wakeAll(error: unknown): void {
    for (const wake of [...this.#waiters]) wake(error);
  }
}

/** Estimates the memory that a stored part occupies, which is not zero for an empty one. */
function estimateMemory(encoded: EncodedPage | undefined): number {
  return encoded === undefined ? 0 : encoded.lines.length + PAGE_OVERHEAD_BYTES;
}

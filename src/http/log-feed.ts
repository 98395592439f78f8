/** Feed. */

import type { LogIndex } from "../base/types.ts";
import { RaftError, isRaftError } from "../client/errors.ts";
import type { Semaphore } from "./concurrency.ts";
import {
  type Batch,
  FOLLOWED,
  type Part,
  partOf,
  readBatch,
  type Size,
  type Source,
} from "./log-pages.ts";

/** All parts in memory. Those that were read longest ago go first. */
const PARTS_BYTES_MAX = 16 << 20;
/** The estimated memory of a stored part, apart from its lines. */
const PART_OVERHEAD_BYTES = 256;
/** Older ones are read of so many entries at a time, or of so many bytes. */
const OLDER: Size = { ...FOLLOWED, bytes: 1 << 20 };

/** What everybody who follows the log is given, read as long as anybody does. */
export class Following {
  readonly #client: Source;
  readonly #reads: Semaphore;
  /** By the index at which each begins; it ends where another one begins. */
  readonly #parts = new Map<LogIndex, Part>();
  #bytes = 0;
  /** Where the next new one will begin; 0: not known yet. */
  #next: LogIndex = 0;
  followers = 0;
  /** Stops the shared reader of new entries; null while none is running. */
  #reader: AbortController | null = null;
  /** The followers that wait for new entries. Each is woken with an error, or with null. */
  readonly #waiting = new Set<(error: unknown) => void>();
  /** The error that every follower gets after `close`. */
  #closedBy: Error | null = null;

  /** @param reads - Limits the concurrent reads of entries that are no longer in memory. */
  constructor(client: Source, reads: Semaphore) {
    this.#client = client;
    this.#reads = reads;
  }

  /**
   * Yields every part from `from` on, the later ones as they commit, until `signal` is aborted.
   *
   * @throws {RaftError} If the next entries have been trimmed, or the cluster is unavailable for
   *   longer than the client's timeout.
   */
  async *follow(from: LogIndex, signal: AbortSignal): AsyncGenerator<Part, void> {
    this.followers += 1;
    try {
      for (let next = from; !signal.aborted;) {
        if (this.#closedBy !== null) throw this.#closedBy;
        const part = this.#parts.get(next);
        if (part !== undefined) {
          yield part;
          ({ next } = part);
        } else if (next >= this.#next) await this.#more(signal);
        else await this.#reads.run(() => this.#readOlder(next));
      }
    } finally {
      if (--this.followers === 0) this.#reset(null);
    }
  }

  /** Fails all current and future followers with `error`. */
  close(error: Error): void {
    this.#closedBy = error;
    this.#reset(error);
  }

  /** Resolves when there are new parts or `signal` is aborted; rejects if the reader fails. */
  #more(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const abort = (): void => wake(null);
      const wake = (error: unknown): void => {
        this.#waiting.delete(wake);
        signal.removeEventListener("abort", abort);
        if (error === null) resolve();
        else reject(error);
      };
      this.#waiting.add(wake);
      signal.addEventListener("abort", abort);
      if (this.#reader === null) void this.#readNew();
    });
  }

  /** Stops the reader. Only the followers that are waiting now get the error; the next follower
   *  that needs new entries starts another reader. */
  #reset(error: unknown): void {
    this.#reader?.abort();
    this.#reader = null;
    this.#parts.clear();
    this.#bytes = 0;
    this.#next = 0;
    this.#wake(error);
  }

  async #readNew(): Promise<void> {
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
        const all = page.entries();
        const entries = all.filter(({ kind }) => kind === "entry");
        this.#keep({ entries, next: page.next }, this.#next || (all[0]?.index ?? page.next));
        this.#next = page.next;
        this.#wake(null);
      }
    } catch (error) {
      // If a trim overtook this reader, each follower's own read shows whether it is affected.
      const isTrimmed = isRaftError(error, "TRIMMED");
      if (!signal.aborted) this.#reset(isTrimmed ? null : error);
    }
  }

  /** Somebody has come to an index of which nothing is in memory any more. Throws when it is not
   *  kept any more. */
  async #readOlder(from: LogIndex): Promise<void> {
    // Another one who is there has asked before.
    if (this.#parts.has(from)) return;
    const to = Math.min(from + OLDER.entries, this.#next) - 1;
    this.#keep(await readBatch(this.#client, { from, to }, OLDER), from);
  }

  /** Cuts a batch that starts at `from` into consecutive parts, and stores them. */
  #keep(batch: Batch, from: LogIndex): void {
    let { entries } = batch;
    for (let at = from; at < batch.next;) {
      const part = partOf({ entries, next: batch.next }, FOLLOWED);
      entries = entries.filter(({ index }) => index >= part.next);
      this.#bytes += sizeOf(part) - sizeOf(this.#parts.get(at));
      this.#parts.set(at, part);
      at = part.next;
    }
    for (const [at, part] of this.#parts) {
      if (this.#bytes <= PARTS_BYTES_MAX) break;
      this.#parts.delete(at);
      this.#bytes -= sizeOf(part);
    }
  }

  #wake(error: unknown): void {
    for (const wake of [...this.#waiting]) wake(error);
  }
}

/** Estimates the memory that a stored part occupies, which is not zero for an empty one. */
function sizeOf(part: Part | undefined): number {
  return part === undefined ? 0 : part.lines.length + PART_OVERHEAD_BYTES;
}

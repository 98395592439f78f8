/** The log in parts: what one answer holds, and what those who follow are given. Whoever reads
 *  slowly holds up nobody: of each there is a place in the log, and one part on its way.
 *
 *      the log ──each new part, once────────────────────> parts in memory ──> who follows
 *         └──────an older one that somebody has come to ──────^ */

import { printableJson } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { RaftError, isRaftError } from "../client/errors.ts";
import { entryJson } from "../client/json.ts";
import type { LogOptions } from "../client/options.ts";
import type { LogEntry } from "../client/types.ts";
import type { Semaphore } from "./limits.ts";

/** How large a part is; one that holds a single entry may be larger. */
interface Size {
  readonly entries: number;
  readonly bytes: number;
}
/** A whole answer. */
const ANSWER: Size = { entries: 1_000, bytes: 1 << 20 };
/** For those who follow, of whom there may be thousands. So few entries are asked for that nothing
 *  is fetched in vain. */
export const FOLLOWED: Size = { entries: 250, bytes: 64 << 10 };
/** All parts in memory. Those that were read longest ago go first. */
const PARTS_BYTES_MAX = 16 << 20;
/** The estimated memory of a stored part, apart from its lines. */
const PART_OVERHEAD_BYTES = 256;
/** Older ones are read of so many entries at a time, or of so many bytes. */
const OLDER: Size = { ...FOLLOWED, bytes: 1 << 20 };

export interface Part {
  /** The users' entries in it, one JSON object a line. */
  readonly lines: Uint8Array;
  /** Where to go on: also behind entries of the cluster itself. */
  readonly next: LogIndex;
}

type Source = Pick<RaftClient, "pages">;

const UTF8 = new TextEncoder();

/** Consecutive entries, and the reader's position after them. */
interface Batch {
  readonly entries: readonly LogEntry[];
  readonly next: LogIndex;
}

/** Formats as many entries from the start of the batch as fit into one part. */
function partOf({ entries, next }: Batch, size: Size): Part {
  let lines = "";
  let count = 0;
  for (const entry of entries) {
    const line = `${printableJson(entryJson(entry, false))}\n`;
    const isFull = count === size.entries || lines.length + line.length > size.bytes;
    if (count > 0 && isFull) return { lines: UTF8.encode(lines), next: entry.index };
    lines += line;
    count += 1;
  }
  return { lines: UTF8.encode(lines), next };
}

/** The entries from `from` on that are committed as of the call, or as many of them as go into a
 *  part; without `from` the first ones that are kept. */
export async function readPart(
  client: Source,
  from: LogIndex | undefined,
  signal: AbortSignal,
  size = ANSWER,
): Promise<Part> {
  const to = from === undefined ? Infinity : from + size.entries - 1;
  return partOf(await readBatch(client, { from, to, signal }, size), size);
}

/** Reads pages until they reach `size` or the end of the range. */
async function readBatch(
  client: Source,
  range: LogOptions & { readonly from: LogIndex | undefined },
  size: Size,
): Promise<Batch> {
  const entries: LogEntry[] = [];
  let next = range.from ?? 1;
  let bytes = 0;
  for await (const page of client.pages({ ...range, from: range.from ?? "oldest" })) {
    for (const entry of page.entries()) {
      entries.push(entry);
      bytes += entry.bytes.length;
    }
    ({ next } = page);
    if (entries.length >= size.entries || bytes >= size.bytes) break;
  }
  return { entries, next };
}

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

/** The log in parts: what one answer holds, and what those who follow are given. Whoever reads
 *  slowly holds up nobody: of each there is a place in the log, and one part on its way.
 *
 *      the log ──each new part, once────────────────────> parts in memory ──> who follows
 *         └──────an older one that somebody has come to ──────^ */

import { printableJson } from "../base/text.ts";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { entryJson } from "../client/json.ts";
import type { LogEntry, LogPage } from "../client/types.ts";
import { type Clock, sleep } from "../transport/clock.ts";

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
/** Older ones are read of so many entries at a time, or of so many bytes. */
const OLDER: Size = { ...FOLLOWED, bytes: 1 << 20 };
/** After new entries were handed out there is a rest of so many times as long: those who follow
 *  take a fifth of this process at most, in which a node may run. */
const REST = 4;
/** Less is not worth a rest. */
const REST_FROM_MS = 1;

export interface Part {
  /** The users' entries in it, one JSON object a line. */
  readonly lines: Uint8Array;
  /** Where to go on: also behind entries of the cluster itself. */
  readonly next: LogIndex;
}

type Source = Pick<RaftClient, "pages">;

const UTF8 = new TextEncoder();

/** As many of these entries as go into a part that begins at `from`. */
function partOf(entries: readonly LogEntry[], from: LogIndex, size: Size): Part {
  let lines = "";
  let count = 0;
  let next = from;
  for (const entry of entries) {
    if (entry.kind === "entry") {
      const line = `${printableJson(entryJson(entry, false))}\n`;
      if (count > 0 && lines.length + line.length > size.bytes) break;
      if (count === size.entries) break;
      lines += line;
      count += 1;
    }
    next = entry.index + 1;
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
  const entries = await gathered(client.pages({ from, to, all: true, signal }), size);
  return partOf(entries, from ?? 1, size);
}

/** The entries of the first pages that are as large as that together. */
async function gathered(pages: AsyncIterable<LogPage>, size: Size): Promise<readonly LogEntry[]> {
  const found: LogEntry[] = [];
  let bytes = 0;
  for await (const page of pages) {
    for (const entry of page.entries()) {
      found.push(entry);
      bytes += entry.bytes.length;
    }
    if (found.length >= size.entries || bytes >= size.bytes) break;
  }
  return found;
}

/** What everybody who follows the log is given, read as long as anybody does. */
export class Following {
  readonly #client: Source;
  readonly #clock: Clock;
  /** By the index at which each begins; it ends where another one begins. */
  readonly #parts = new Map<LogIndex, Part>();
  #bytes = 0;
  /** Where the next new one will begin; 0: not known yet. */
  #next: LogIndex = 0;
  followers = 0;
  /** Ends the reading. */
  #over = new AbortController();
  #failure: unknown = null;
  readonly #waiting = new Set<() => void>();
  /** Older parts are read one after the other: a node may run in this process. */
  #reading: Promise<void> = Promise.resolve();

  constructor(client: Source, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Every part from `from` on, the later ones as they commit, until `signal` is aborted. */
  async *follow(from: LogIndex, signal: AbortSignal): AsyncGenerator<Part, void> {
    if (++this.followers === 1) this.#begin();
    try {
      for (let next = from; !signal.aborted;) {
        const part = this.#parts.get(next);
        if (part !== undefined) {
          yield part;
          ({ next } = part);
        } else if (this.#failure !== null) throw this.#failure;
        else if (next >= this.#next) await this.#more(signal);
        else {
          const reading = this.#reading.then(() => this.#readOlder(next));
          this.#reading = reading.catch(() => undefined);
          await reading;
        }
      }
    } finally {
      if (--this.followers === 0) this.#end();
    }
  }

  /** Resolves when there is more, when there will be none, and when `signal` is aborted. */
  #more(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      this.#waiting.add(wake);
      signal.addEventListener("abort", wake);
    });
  }

  #begin(): void {
    this.#over = new AbortController();
    void this.#readNew(this.#over.signal);
  }

  #end(): void {
    this.#over.abort();
    this.#parts.clear();
    this.#bytes = 0;
    this.#next = 0;
    this.#failure = null;
  }

  async #readNew(signal: AbortSignal): Promise<void> {
    try {
      // The last entry tells where the log ends now.
      for await (const page of this.#client.pages({ last: 1, all: true, signal }, true)) {
        const entries = page.entries();
        const [first] = entries;
        if (signal.aborted) return;
        if (first === undefined) continue;
        const startedMs = this.#clock.monotonicMs();
        const end = entries.at(-1)!.index + 1;
        this.#keep(entries, this.#next || first.index, end);
        this.#next = end;
        this.#wake();
        await this.#rest(startedMs);
      }
    } catch (error) {
      if (signal.aborted) return;
      this.#failure = error;
      this.#wake();
    }
  }

  /** Somebody has come to an index of which nothing is in memory any more. Throws when it is not
   *  kept any more. */
  async #readOlder(from: LogIndex): Promise<void> {
    // Another one who is there has asked before.
    if (this.#parts.has(from)) return;
    const { signal } = this.#over;
    const to = Math.min(from + OLDER.entries, this.#next) - 1;
    const pages = this.#client.pages({ from, to, all: true, signal }, true);
    const entries = await gathered(pages, OLDER);
    // None: one record covers them all, and its entry stands before.
    if (!signal.aborted) this.#keep(entries, from, (entries.at(-1)?.index ?? to) + 1);
  }

  /** Cuts entries into parts, one behind the other: the first begins at `from`, the last ends
   *  before `end`. */
  #keep(entries: readonly LogEntry[], from: LogIndex, end: LogIndex): void {
    let rest = entries;
    for (let at = from; at < end;) {
      const part = partOf(rest, at, FOLLOWED);
      rest = rest.filter(({ index }) => index >= part.next);
      const next = rest.length === 0 ? end : part.next;
      this.#bytes += part.lines.length - (this.#parts.get(at)?.lines.length ?? 0);
      this.#parts.set(at, { ...part, next });
      at = next;
    }
    for (const [at, { lines }] of this.#parts) {
      if (this.#bytes <= PARTS_BYTES_MAX) break;
      this.#parts.delete(at);
      this.#bytes -= lines.length;
    }
  }

  #wake(): void {
    for (const wake of [...this.#waiting]) wake();
  }

  /** Whoever was woken writes before `soon` comes. */
  async #rest(startedMs: MonotonicMs): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.soon(resolve));
    const tookMs = this.#clock.monotonicMs() - startedMs;
    if (tookMs >= REST_FROM_MS) await sleep(this.#clock, REST * tookMs);
  }
}

/** So many answers are read at once: more of them take longer together than one after the other. */
const READS_MAX = 4;

/** Lets a few read at a time, in the order in which they come. */
export class Turnstile {
  #free = READS_MAX;
  readonly #waiting: (() => void)[] = [];

  async pass<T>(read: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await read();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next();
    }
  }
}

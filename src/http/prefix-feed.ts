/**
 * Reads and encodes the changes to one prefix once, for all followers of that prefix.
 *
 * Each follower has its own position in the history, and asks for a page only when it has sent the
 * previous one. It gets a cached page that covers its position, or else waits for a poll. However
 * many followers there are, at most two polls are in flight:
 *
 *     history:  ------------------------------------+------------------->
 *               the catch-up poll serves the        | the live poll serves the followers
 *               followers that lag behind, in turn  | that are furthest ahead
 *
 * They are separate because a poll that finds no change waits for up to a second.
 */

import { onAbort } from "../base/abort.ts";
import { isRaftError } from "../client/errors.ts";
import { eventJson } from "../client/json.ts";
import { failOnOutage } from "../client/kv/list-changes.ts";
import type { KvClient, KvEvent } from "../client/kv/types.ts";
import type { WatchPosition } from "../formats/kv/queries.ts";
import { encodeJsonLine } from "./responses.ts";

/** The maximum size of the cached pages of all prefixes together. */
export const MAX_CACHE_BYTES = 16 << 20;
/** The maximum number of cached pages of one prefix, which bounds the search for a position. */
const MAX_PAGES_PER_PREFIX = 128;
/** The estimated memory that a cached page occupies in addition to its lines. */
const PAGE_OVERHEAD_BYTES = 512;

/** The encoded changes to a prefix from the position `start` up to, but excluding, `next`. */
export interface ChangePage {
  readonly start: WatchPosition;
  readonly next: WatchPosition;
  /** The changes, as one JSON object per line. */
  readonly lines: Uint8Array;
  /** The offset in `lines` of the first change of each revision, in ascending order. */
  readonly offsets: ReadonlyMap<number, number>;
}

/** A follower that waits for the page that covers its position. */
interface Waiter {
  readonly position: WatchPosition;
  readonly resolve: (page: ChangePage) => void;
  readonly reject: (error: unknown) => void;
}

/** Shares the polls and the pages of one prefix among its followers. */
export class PrefixFeed {
  /** The number of requests that use this feed. Its owner closes the feed after the last one. */
  followerCount = 0;
  readonly #kv: Pick<KvClient, "pollWatch">;
  readonly #prefix: Uint8Array;
  readonly #cache: PageCache;
  readonly #waiters = new Set<Waiter>();
  readonly #closing = new AbortController();
  /** The position of the current or next live poll. A follower before it lags behind. */
  #livePosition: WatchPosition = { from: 0, skip: 0 };
  #isPollingLive = false;
  #isCatchingUp = false;

  constructor(kv: Pick<KvClient, "pollWatch">, prefix: Uint8Array, cache: PageCache) {
    this.#kv = kv;
    this.#prefix = prefix;
    this.#cache = cache;
  }

  /**
   * Returns a page that covers `position`. It may start earlier, so send only {@link linesFrom}. If
   * nothing changes for about a second, the page is empty.
   *
   * @throws {RaftError} If the changes have been compacted or the store is unavailable.
   * @throws The reason of `signal` or of `close`.
   */
  async read(position: WatchPosition, signal?: AbortSignal): Promise<ChangePage> {
    this.#closing.signal.throwIfAborted();
    signal?.throwIfAborted();
    const cached = this.#cache.find(this, position);
    if (cached !== undefined) return cached;
    const { promise, resolve, reject } = Promise.withResolvers<ChangePage>();
    const waiter: Waiter = { position, resolve, reject };
    const removeAbortHandler = onAbort(signal, () => {
      this.#waiters.delete(waiter);
      reject(signal!.reason);
    });
    this.#waiters.add(waiter);
    void (this.#isLive(position) ? this.#pollLive() : this.#catchUp());
    return promise.finally(removeAbortHandler);
  }

  /**
   * Ends the polls, drops the cached pages, and fails all current and future reads with `error`.
   */
  close(error?: Error): void {
    this.#closing.abort(error);
    for (const waiter of this.#waiters) waiter.reject(this.#closing.signal.reason);
    this.#waiters.clear();
    this.#cache.deleteAll(this);
  }

  #isLive(position: WatchPosition): boolean {
    return compare(position, this.#livePosition) >= 0;
  }

  /** Polls for the followers that are furthest ahead, for as long as any of them waits. */
  async #pollLive(): Promise<void> {
    if (this.#isPollingLive) return;
    this.#isPollingLive = true;
    for (let first: Waiter | undefined; (first = this.#listWaiters(true)[0]);) {
      this.#livePosition = first.position;
      const next = await this.#poll(first.position);
      this.#livePosition = next ?? this.#livePosition;
      // The page may have passed a follower in the middle of a revision, which it does not cover.
      void this.#catchUp();
    }
    this.#isPollingLive = false;
  }

  /**
   * Polls for the followers that lag behind, in rounds, so that each gets its turn. A round begins
   * with the oldest position, because its page may cover the later ones.
   */
  async #catchUp(): Promise<void> {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    for (let round: Waiter[]; (round = this.#listWaiters(false)).length > 0;)
      for (const waiter of round) if (this.#waiters.has(waiter)) await this.#poll(waiter.position);
    this.#isCatchingUp = false;
  }

  /**
   * Returns the waiting followers that are live, or those that lag behind, oldest position first.
   */
  #listWaiters(isLive: boolean): Waiter[] {
    return [...this.#waiters]
      .filter(({ position }) => this.#isLive(position) === isLive)
      .sort((a, b) => compare(a.position, b.position));
  }

  /**
   * Reads one page, and gives it or the error to the waiting followers that it concerns.
   *
   * @returns The position after the page, or null after an error.
   */
  async #poll(start: WatchPosition): Promise<WatchPosition | null> {
    const { signal } = this.#closing;
    try {
      // After an outage, the HTTP clients should try another gateway.
      const options = { signal, onUnavailable: failOnOutage };
      const { events, next } = await this.#kv.pollWatch({ prefix: this.#prefix }, start, options);
      signal.throwIfAborted();
      const page = encodePage(events, start, next);
      // A page that does not advance would be returned to its follower again and again.
      if (compare(start, next) < 0) this.#cache.add(this, page);
      for (const waiter of this.#waiters)
        if (covers(page, waiter.position) && this.#waiters.delete(waiter)) waiter.resolve(page);
      return next;
    } catch (error) {
      // A compaction may not concern other positions. An outage concerns all followers that wait
      // for this kind of poll, whose timeouts would otherwise add up.
      const isConcerned = isRaftError(error, "COMPACTED")
        ? (position: WatchPosition): boolean => compare(position, start) === 0
        : (position: WatchPosition): boolean => this.#isLive(position) === this.#isLive(start);
      for (const waiter of this.#waiters)
        if (isConcerned(waiter.position) && this.#waiters.delete(waiter)) waiter.reject(error);
      return null;
    }
  }
}

/** Holds the recent pages of all prefixes. The pages that were cached first are evicted first. */
export class PageCache {
  /** The feed of each page, in the order in which the pages were cached. */
  readonly #feeds = new Map<ChangePage, PrefixFeed>();
  /** The pages of each feed, in the same order. */
  readonly #pages = new WeakMap<PrefixFeed, ChangePage[]>();
  #bytes = 0;

  /** Returns a page of `feed` that covers `position`, if there is one. */
  find(feed: PrefixFeed, position: WatchPosition): ChangePage | undefined {
    return this.#pages.get(feed)?.findLast((page) => covers(page, position));
  }

  /** Adds a page, and evicts the oldest ones if the cache is then too large. */
  add(feed: PrefixFeed, page: ChangePage): void {
    const pages = this.#pages.get(feed) ?? [];
    this.#pages.set(feed, pages);
    this.#feeds.set(page, feed);
    this.#bytes += estimateMemory(page);
    if (pages.push(page) > MAX_PAGES_PER_PREFIX) this.#deleteOldest(feed);
    while (this.#bytes > MAX_CACHE_BYTES) this.#deleteOldest(this.#feeds.values().next().value!);
  }

  /** Removes all pages of `feed`. */
  deleteAll(feed: PrefixFeed): void {
    while (this.#pages.get(feed)?.length) this.#deleteOldest(feed);
  }

  #deleteOldest(feed: PrefixFeed): void {
    const page = this.#pages.get(feed)!.shift()!;
    this.#feeds.delete(page);
    this.#bytes -= estimateMemory(page);
  }
}

/** Returns the lines of a page from a position that it covers on, without copying them. */
export function linesFrom({ lines, offsets }: ChangePage, { from }: WatchPosition): Uint8Array {
  for (const [revision, offset] of offsets) if (revision >= from) return lines.subarray(offset);
  return lines.subarray(lines.length);
}

/**
 * Reports whether a follower can continue with a page. It can enter the page only at the start of a
 * revision, because `skip` also counts the changes to other keys, which the page lacks.
 */
function covers({ start, next }: ChangePage, position: WatchPosition): boolean {
  const order = compare(start, position);
  return order === 0 || (order < 0 && position.skip === 0 && compare(position, next) < 0);
}

function compare(a: WatchPosition, b: WatchPosition): number {
  return a.from - b.from || a.skip - b.skip;
}

function encodePage(
  events: readonly KvEvent[],
  start: WatchPosition,
  next: WatchPosition,
): ChangePage {
  const offsets = new Map<number, number>();
  let length = 0;
  const lines = events.map((event) => {
    const line = encodeJsonLine(eventJson(event));
    if (!offsets.has(event.revision)) offsets.set(event.revision, length);
    length += line.length;
    return line;
  });
  return { start, next, lines: Buffer.concat(lines), offsets };
}

function estimateMemory({ lines }: ChangePage): number {
  return lines.length + PAGE_OVERHEAD_BYTES;
}

/**
 * Holds the requests `GET /kv?wait=` until their list changes. The requests for one prefix share a
 * loop:
 *
 *     read the list --> respond to those that --> wait for a change, a new request or the end
 *           ^           do not have it            of a request's wait, but at least 100 ms
 *           +---------------------------------------------------+
 *
 * A request gets only the result of a read that began after it arrived. An earlier read could be
 * older than the list that the client has from another gateway.
 *
 * The pause grows with the size of the list, so no prefix is read faster than one page per 100 ms.
 * A waiting loop retains only its revision, because there may be thousands of prefixes.
 */

import { onAbort } from "../base/abort.ts";
import { type Clock, sleep } from "../base/os/clock.ts";
import { MIN_LIST_INTERVAL_MS, waitForListChange } from "../client/kv/list-changes.ts";
import { isRaftError } from "../client/errors.ts";
import type { KvClient, KvPage, KvRawEntry } from "../client/kv/types.ts";
import { type KeyString, toKeyString } from "../formats/kv/keys.ts";
import { OVERHEAD_BYTES } from "../formats/kv/limits.ts";
import { BATCH_BYTES } from "../formats/kv/queries.ts";
import type { Semaphore } from "../client/semaphore.ts";
import { encodeList, listTag } from "./list-encoding.ts";
import { Problem } from "./problem.ts";

/** The size of the largest list that a request can wait for, as the quota counts it. */
const MAX_LIST_BYTES = 2 << 20;

/** The part of `KvClient` that reads a list and its changes. */
export type ListSource = Pick<KvClient, "listPages" | "pollWatch">;

/** A whole list at one revision. */
export interface TaggedList {
  readonly etag: string;
  /** Returns the encoded list. All callers get the same bytes. */
  readonly body: () => Uint8Array;
}

/** The terms on which a request waits. */
export interface WaitOptions {
  /** The ETags of the lists that the client already has. */
  readonly knownTags: readonly string[];
  readonly waitMs: number;
  /** Ends the wait, which then rejects with the signal's reason. */
  readonly signal: AbortSignal;
}

interface Waiter extends PromiseWithResolvers<TaggedList> {
  /** The ETags with which the request keeps waiting. None once its time is over. */
  knownTags: readonly string[];
}

/** The requests for one prefix. */
interface WaiterGroup {
  readonly waiters: Set<Waiter>;
  /** Makes the loop read again without waiting for a change. Each read replaces it. */
  wake: AbortController;
  /** The size of the pages that the current or latest read has received. */
  readBytes: number;
}

/** The requests that wait for lists. */
export class ListWaits {
  readonly #clock: Clock;
  readonly #reads: Semaphore;
  /** The prefixes whose loops run. A loop outlasts its last request, to pace the next one. */
  readonly #groups = new Map<KeyString, WaiterGroup>();

  /** @param reads - The limit on concurrent reads of a page of keys. */
  constructor(clock: Clock, reads: Semaphore) {
    this.#clock = clock;
    this.#reads = reads;
  }

  /**
   * Returns the list as soon as its ETag is not a known one, or else as it is after `waitMs`.
   *
   * @throws {Problem} 409 if the list exceeds `MAX_LIST_BYTES`.
   * @throws {RaftError} If the store is unavailable.
   */
  async wait(kv: ListSource, prefix: Uint8Array, options: WaitOptions): Promise<TaggedList> {
    const { waitMs, signal } = options;
    const knownTags = waitMs > 0 ? options.knownTags : [];
    signal.throwIfAborted();
    const running = this.#groups.get(toKeyString(prefix));
    const group: WaiterGroup = running ?? {
      waiters: new Set(),
      wake: new AbortController(),
      readBytes: 0,
    };
    const waiter: Waiter = { ...Promise.withResolvers<TaggedList>(), knownTags };
    group.waiters.add(waiter);
    group.wake.abort();
    if (running === undefined) void this.#serve(kv, prefix, group);
    const cancelTimer = this.#clock.after(waitMs, () => {
      waiter.knownTags = [];
      group.wake.abort();
    });
    const removeAbortHandler = onAbort(signal, () => {
      waiter.reject(signal.reason);
      if (group.waiters.delete(waiter) && group.waiters.size === 0) group.wake.abort();
    });
    try {
      return await waiter.promise;
    } finally {
      cancelTimer();
      removeAbortHandler();
    }
  }

  /** Runs the loop of a prefix until it has no requests. */
  async #serve(kv: ListSource, prefix: Uint8Array, group: WaiterGroup): Promise<void> {
    const { waiters } = group;
    this.#groups.set(toKeyString(prefix), group);
    while (waiters.size > 0) {
      const startedMs = this.#clock.monotonicMs();
      const { signal } = (group.wake = new AbortController());
      const revision = await this.#readAndRespond(kv, prefix, group);
      if (revision !== null && waiters.size > 0)
        await waitForListChange(kv, prefix, revision, signal);
      const intervalMs = MIN_LIST_INTERVAL_MS * Math.max(1, group.readBytes / BATCH_BYTES);
      await sleep(this.#clock, Math.max(0, startedMs + intervalMs - this.#clock.monotonicMs()));
    }
    this.#groups.delete(toKeyString(prefix));
  }

  /**
   * Reads the list, and gives it or the error to the current requests that do not have it.
   *
   * @returns The revision of the list, or null if the read has failed.
   */
  async #readAndRespond(
    kv: ListSource,
    prefix: Uint8Array,
    group: WaiterGroup,
  ): Promise<number | null> {
    const { waiters } = group;
    // Copy the tags too, because only a read that begins after the wait may confirm a 304.
    const served = Array.from(waiters, (waiter) => [waiter, waiter.knownTags] as const);
    try {
      const page = await this.#reads.run(() => readList(kv, prefix, group));
      let body: Uint8Array | undefined;
      const list: TaggedList = { etag: listTag(page), body: () => (body ??= encodeList(page)) };
      for (const [waiter, knownTags] of served)
        if (!knownTags.includes(list.etag) && waiters.delete(waiter)) waiter.resolve(list);
      return page.revision;
    } catch (error) {
      // After a compaction between two pages, the next read simply starts at a later revision.
      if (!isRaftError(error, "COMPACTED"))
        for (const [waiter] of served) if (waiters.delete(waiter)) waiter.reject(error);
      return null;
    }
  }
}

/** Reads all pages of a list as one, and records their size in `group`. */
async function readList(kv: ListSource, prefix: Uint8Array, group: WaiterGroup): Promise<KvPage> {
  const pages: KvPage[] = [];
  group.readBytes = 0;
  for await (const page of kv.listPages({ prefix }, {})) {
    pages.push(page);
    for (const entry of page.entries) group.readBytes += sizeOf(entry);
    if (group.readBytes > MAX_LIST_BYTES)
      throw new Problem(
        409,
        `The list has ${page.count} keys with more than ${MAX_LIST_BYTES >> 20} MiB, so 'wait' cannot compare it. Use a longer prefix, or follow=1.`,
      );
  }
  return { ...pages[0]!, entries: pages.flatMap(({ entries }) => entries) };
}

function sizeOf({ keyBytes, valueBytes }: KvRawEntry): number {
  return keyBytes.length + valueBytes.length + OVERHEAD_BYTES;
}

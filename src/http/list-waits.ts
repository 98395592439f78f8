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
 */

import { onAbort } from "../base/abort.ts";
import { type Clock, sleep } from "../base/os/clock.ts";
import { MIN_LIST_INTERVAL_MS, waitForListChange } from "../client/kv/list-changes.ts";
import type { KvClient } from "../client/kv/types.ts";
import { type KeyString, toKeyString } from "../formats/kv/keys.ts";
import type { Semaphore } from "./concurrency.ts";
import { encodeList, listTag } from "./list-encoding.ts";
import { Problem } from "./problem.ts";

/** The part of `KvClient` that reads a list and its changes. */
export type ListSource = Pick<KvClient, "listPage" | "pollWatch">;

/** A whole list at one revision. */
export interface TaggedList {
  readonly revision: number;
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
   * @throws {Problem} 409 if the list has more than one page.
   * @throws {RaftError} If the store is unavailable.
   */
  async wait(kv: ListSource, prefix: Uint8Array, options: WaitOptions): Promise<TaggedList> {
    const { knownTags, waitMs, signal } = options;
    signal.throwIfAborted();
    const running = this.#groups.get(toKeyString(prefix));
    const group: WaiterGroup = running ?? { waiters: new Set(), wake: new AbortController() };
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
      const pause = sleep(this.#clock, MIN_LIST_INTERVAL_MS);
      const { signal } = (group.wake = new AbortController());
      // Copy the tags too, because only a read that begins after the wait may confirm a 304.
      const served = Array.from(waiters, (waiter) => [waiter, waiter.knownTags] as const);
      try {
        const list = await this.#reads.run(() => readList(kv, prefix));
        for (const [waiter, knownTags] of served)
          if (!knownTags.includes(list.etag) && waiters.delete(waiter)) waiter.resolve(list);
        if (waiters.size > 0) await waitForListChange(kv, prefix, list.revision, signal);
      } catch (error) {
        for (const [waiter] of served) if (waiters.delete(waiter)) waiter.reject(error);
      }
      await pause;
    }
    this.#groups.delete(toKeyString(prefix));
  }
}

async function readList(kv: ListSource, prefix: Uint8Array): Promise<TaggedList> {
  const page = await kv.listPage(prefix, {});
  if (page.entries.length < page.count)
    throw new Problem(
      409,
      `The list has ${page.count} keys, and does not fit into one page, so 'wait' cannot compare it. Use a longer prefix, or follow=1.`,
    );
  let body: Uint8Array | undefined;
  return { revision: page.revision, etag: listTag(page), body: () => (body ??= encodeList(page)) };
}

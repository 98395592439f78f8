/** Streams the changes to the keys with a prefix, for `GET /kv?follow=1`. */

import { onAbort } from "../base/abort.ts";
import type { Clock } from "../base/os/clock.ts";
import { isRaftError } from "../client/errors.ts";
import type { KvClient } from "../client/kv/types.ts";
import { type KeyString, toKeyString } from "../formats/kv/keys.ts";
import type { WatchPosition } from "../formats/kv/queries.ts";
import { createStream, slicePage } from "./follow-stream.ts";
import { type ChangePage, linesFrom, PageCache, PrefixFeed } from "./prefix-feed.ts";
import { Problem, toStoreProblem } from "./problem.ts";
import { streamResponse } from "./responses.ts";
import type { HttpExchange, TransferBudget } from "./transfer-budget.ts";

/** The maximum number of requests that follow a prefix or wait at the same time. */
const MAX_FOLLOWERS = 4_096;

interface KvFeedDependencies {
  readonly budget: TransferBudget;
  readonly clock: Clock;
}

/** The part of `KvClient` that reads changes. */
export type ChangeSource = Pick<KvClient, "startWatch" | "pollWatch">;

/** A follower's use of the feed of its prefix, which ends when it is disposed. */
interface Subscription extends Disposable {
  readonly feed: PrefixFeed;
}

/** Runs one `PrefixFeed` for each prefix, limits the followers, and ends them at shutdown. */
export class KvFeed {
  readonly #deps: KvFeedDependencies;
  /** The feeds of the prefixes that have followers. */
  readonly #feeds = new Map<KeyString, PrefixFeed>();
  readonly #cache = new PageCache();
  #followerCount = 0;
  /** The controller that `close` aborts. Its reason is the error that every follower receives. */
  readonly #closing = new AbortController();

  constructor(deps: KvFeedDependencies) {
    this.#deps = deps;
  }

  /**
   * Responds with the changes from revision `from` on, by default with the future ones. The header
   * Raft-Next gives that revision. If the stream cannot continue, its last line is a JSON error
   * whose field `next` gives the revision at which to resume.
   *
   * @throws {Problem} 410 if `from` is beyond the store's next revision, or 429 if there are too
   *   many followers.
   * @throws {RaftError} If the changes have been compacted or the store is unavailable.
   */
  async follow(
    kv: ChangeSource,
    prefix: Uint8Array,
    from: number | undefined,
    exchange: HttpExchange,
  ): Promise<Response> {
    this.#checkLimit();
    // The stream has a subscription of its own, because after a HEAD request it never starts.
    using subscription = this.#subscribe(kv, prefix);
    const nextRevision = await this.#readNextRevision(kv, from);
    const start: WatchPosition = { from: from ?? nextRevision, skip: 0 };
    // Wait for the first page of the past, so that the status of the response can
    // report a compaction.
    const pending = start.from < nextRevision ? [await subscription.feed.read(start)] : [];
    const generate = (signal: AbortSignal): AsyncGenerator<Uint8Array, void> =>
      this.#generateLines(kv, prefix, start, pending, exchange, signal);
    const stream = createStream(generate, this.#deps, exchange);
    return streamResponse(stream, { "raft-next": String(start.from) });
  }

  /**
   * Runs a request that waits, and counts it like a follower.
   *
   * @param disconnected - The signal of the request.
   * @param wait - Gets a signal that is aborted if the client disconnects or the feed is closed.
   * @throws {Problem} 429 if there are too many followers.
   * @throws The error of `wait`, or the reason for which its signal was aborted.
   */
  async admit<T>(disconnected: AbortSignal, wait: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { signal: closing } = this.#closing;
    closing.throwIfAborted();
    this.#checkLimit();
    const ended = new AbortController();
    const handleDisconnect = (): void =>
      ended.abort(new Problem(400, "The client has disconnected."));
    if (disconnected.aborted) handleDisconnect();
    using cleanup = new DisposableStack();
    cleanup.defer(onAbort(disconnected, handleDisconnect));
    cleanup.defer(onAbort(closing, () => ended.abort(closing.reason)));
    this.#followerCount += 1;
    cleanup.defer(() => void (this.#followerCount -= 1));
    try {
      return await wait(ended.signal);
    } catch (error) {
      ended.signal.throwIfAborted();
      throw error;
    }
  }

  /** Ends all streams and waiting requests with `error`. */
  close(error: Error): void {
    this.#closing.abort(error);
    for (const feed of this.#feeds.values()) feed.close(error);
  }

  #checkLimit(): void {
    if (this.#followerCount < MAX_FOLLOWERS) return;
    throw new Problem(
      429,
      `This HTTP gateway has reached its limit of ${MAX_FOLLOWERS} requests that follow keys or wait. Retry later, or use another gateway.`,
    );
  }

  /** Returns the revision of the store's next change, and checks that `from` is not beyond it. */
  async #readNextRevision(kv: ChangeSource, from: number | undefined): Promise<number> {
    const { signal } = this.#closing;
    try {
      return await kv.startWatch({ from, signal });
    } catch (error) {
      signal.throwIfAborted();
      if (!isRaftError(error, "FUTURE_REVISION")) throw error;
      // As after a compaction, the follower must list the keys again.
      const { message, fields } = toStoreProblem(error);
      throw new Problem(410, message, fields);
    }
  }

  /**
   * Yields the lines from `start` on, and finally an error.
   *
   * @param pending - The first page, if it has been read. It is removed, so that it can be freed.
   */
  async *#generateLines(
    kv: ChangeSource,
    prefix: Uint8Array,
    start: WatchPosition,
    pending: ChangePage[],
    { checkUser }: HttpExchange,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void> {
    let position = start;
    try {
      using subscription = this.#subscribe(kv, prefix);
      for (;;) {
        const page = pending.pop() ?? (await subscription.feed.read(position, signal));
        const lines = linesFrom(page, position);
        if (lines.length > 0) await checkUser?.();
        yield* slicePage({ lines });
        position = page.next;
      }
    } catch (error) {
      if (signal.aborted) return;
      const { status, message, fields } = toStoreProblem(error);
      yield Buffer.from(new Problem(status, message, { ...fields, next: position.from }).json);
    }
  }

  /** Counts a follower of a prefix. The first one creates its feed, and the last one closes it. */
  #subscribe(kv: ChangeSource, prefix: Uint8Array): Subscription {
    this.#closing.signal.throwIfAborted();
    const name = toKeyString(prefix);
    const feed = this.#feeds.get(name) ?? new PrefixFeed(kv, prefix, this.#cache);
    this.#feeds.set(name, feed);
    this.#followerCount += 1;
    feed.followerCount += 1;
    const unsubscribe = (): void => {
      this.#followerCount -= 1;
      if (--feed.followerCount > 0) return;
      this.#feeds.delete(name);
      feed.close();
    };
    return { feed, [Symbol.dispose]: unsubscribe };
  }
}

/** Streams the changes to the keys with a prefix, for `GET /kv?follow=1`. */

import { onAbort } from "../base/abort.ts";
import type { Clock } from "../base/os/clock.ts";
import { isRaftError } from "../client/errors.ts";
import { eventJson } from "../client/json.ts";
import type { KvClient, KvEvent, KvWatchOptions } from "../client/kv/types.ts";
import { createStream, slicePage } from "./follow-stream.ts";
import { Problem, toStoreProblem } from "./problem.ts";
import { encodeJsonLine, streamResponse } from "./responses.ts";
import type { HttpExchange, TransferBudget } from "./transfer-budget.ts";

/** The maximum number of requests that follow a prefix at the same time. */
const MAX_FOLLOWERS = 4_096;

interface KvFeedDependencies {
  readonly budget: TransferBudget;
  readonly clock: Clock;
}

/** Runs one watch for each request, limits their number, and ends them at shutdown. */
export class KvFeed {
  readonly #deps: KvFeedDependencies;
  /** The controllers that end the running watches. */
  readonly #watches = new Set<AbortController>();
  /** The error that every follower receives after `close`. Null while the feed is open. */
  #closeError: Error | null = null;

  constructor(deps: KvFeedDependencies) {
    this.#deps = deps;
  }

  /**
   * Responds with the changes from revision `from` on, by default with the future ones. The header
   * Raft-Next gives that revision. If the stream cannot continue, its last line is a JSON error
   * whose field `next` gives the revision at which to resume.
   *
   * @throws {Problem} 429 if there are too many followers.
   * @throws {RaftError} If the changes have been compacted or the store is unavailable.
   */
  async follow(
    kv: KvClient,
    prefix: Uint8Array,
    from: number | undefined,
    exchange: HttpExchange,
  ): Promise<Response> {
    if (this.#watches.size >= MAX_FOLLOWERS)
      throw new Problem(
        429,
        `This HTTP gateway has reached its limit of ${MAX_FOLLOWERS} requests that follow keys. Retry later, or use another gateway.`,
      );
    const start = await this.#findStart(kv, prefix, from);
    const generate = (signal: AbortSignal) =>
      this.#generateLines(kv, prefix, start, exchange, signal);
    const stream = createStream(generate, this.#deps, exchange);
    return streamResponse(stream, { "raft-next": String(start) });
  }

  /** Ends all streams with `error`. */
  close(error: Error): void {
    this.#closeError = error;
    for (const watch of this.#watches) watch.abort();
  }

  /**
   * Returns the first revision of a stream. If the client has chosen it, waits for the store's
   * first reply, at most a second, so that the status of the response can report a compaction.
   */
  async #findStart(kv: KvClient, prefix: Uint8Array, from: number | undefined): Promise<number> {
    const known = new AbortController();
    let start = 0;
    const events = this.#watch(kv, prefix, {
      from,
      signal: known.signal,
      onStart(revision) {
        start = revision;
        if (from === undefined) known.abort();
      },
      onProgress: () => known.abort(),
    });
    await events.next().catch((error: unknown) => {
      if (!isRaftError(error, "FUTURE_REVISION")) throw error;
      const { message, fields } = toStoreProblem(error);
      throw new Problem(410, message, fields);
    });
    await events.return();
    return start;
  }

  async *#generateLines(
    kv: KvClient,
    prefix: Uint8Array,
    from: number,
    exchange: HttpExchange,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void> {
    let next = from;
    const onProgress = (revision: number): void => void (next = revision);
    try {
      for await (const event of this.#watch(kv, prefix, { from, signal, onProgress })) {
        await exchange.checkUser?.();
        // Stay at this revision, because more of its events may follow.
        next = event.revision;
        for (const chunk of slicePage({ lines: encodeJsonLine(eventJson(event)) })) {
          // While the client does not read, the watch holds the whole reply that has this event.
          this.#deps.budget.track(exchange, event.keyBytes.buffer.byteLength);
          yield chunk;
        }
      }
    } catch (error) {
      const { status, message, fields } = toStoreProblem(error);
      yield Buffer.from(new Problem(status, message, { ...fields, next }).json);
    }
  }

  /** Watches a prefix. Fails after an outage or `close`, so that the client can try elsewhere. */
  async *#watch(
    kv: KvClient,
    prefix: Uint8Array,
    options: KvWatchOptions,
  ): AsyncGenerator<KvEvent, void> {
    const watch = new AbortController();
    const removeAbortHandler = onAbort(options.signal, () => watch.abort());
    const onUnavailable = (reason: Error | null): void => {
      if (reason !== null) throw reason;
    };
    this.#watches.add(watch);
    try {
      if (this.#closeError === null && options.signal?.aborted !== true)
        yield* kv.watch({ prefix }, { ...options, signal: watch.signal, onUnavailable });
      if (this.#closeError !== null) throw this.#closeError;
    } finally {
      this.#watches.delete(watch);
      removeAbortHandler();
    }
  }
}

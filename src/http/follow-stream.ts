/** Produces the response bodies for `follow=1`, which stream entries or changes as they commit. */

import type { Clock } from "../base/os/clock.ts";
import type { LogFeed } from "./log-feed.ts";
import { STREAM_PAGE_LIMITS, type EncodedPage } from "./log-pages.ts";
import { Problem, toProblem } from "./problem.ts";
import { type HttpExchange, IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/**
 * The interval between keepalive bytes on an idle stream. It is shorter than the default idle
 * timeouts of HAProxy on Debian (50 s) and of nginx (60 s).
 */
const KEEPALIVE_INTERVAL_MS = 10_000;
/**
 * The keepalive byte, which is a space. JSON parsers skip a space before a line, but many of them
 * fail on an empty line.
 */
const KEEPALIVE = Uint8Array.of(32);

interface FollowStreamDependencies {
  readonly feed: LogFeed;
  readonly budget: TransferBudget;
  readonly clock: Clock;
}

/**
 * Streams `firstPage` and then every later entry, no faster than the HTTP client reads. If the
 * stream cannot continue, its last line is a JSON error whose field `next` gives the index at which
 * to resume.
 */
export function createFollowStream(
  firstPage: EncodedPage,
  deps: FollowStreamDependencies,
  exchange: HttpExchange,
): ReadableStream<Uint8Array> {
  return createStream(
    (signal) => generateChunks(firstPage, deps.feed, exchange, signal),
    deps,
    exchange,
  );
}

/**
 * Streams chunks no faster than the HTTP client reads, and keeps the connection alive between them.
 *
 * @param generate - Returns the chunks. Its signal is aborted when the client disconnects.
 */
export function createStream(
  generate: (signal: AbortSignal) => AsyncGenerator<Uint8Array, void>,
  { budget, clock }: Omit<FollowStreamDependencies, "feed">,
  exchange: HttpExchange,
): ReadableStream<Uint8Array> {
  const canceled = new AbortController();
  const chunks = generate(canceled.signal);
  return new ReadableStream(
    {
      async pull(controller) {
        budget.release(exchange);
        // Disable the idle timeout, so that a client may pause reading indefinitely. The transfer
        // budget sets a timeout again if it needs the memory.
        exchange.setIdleTimeout(0);
        const sendKeepalive = (): void => {
          if (canceled.signal.aborted) return;
          if (controller.desiredSize === 0) controller.enqueue(KEEPALIVE);
          cancelKeepalive = clock.after(KEEPALIVE_INTERVAL_MS, sendKeepalive);
        };
        let cancelKeepalive = clock.after(KEEPALIVE_INTERVAL_MS, sendKeepalive);
        const { done, value } = await chunks.next();
        cancelKeepalive();
        if (canceled.signal.aborted) return;
        if (done === true) {
          // Restore the idle timeout, because the connection may stay open after the response ends.
          exchange.setIdleTimeout(IDLE_TIMEOUT_S);
          return controller.close();
        }
        budget.trackChunk(exchange, value);
        controller.enqueue(value);
      },
      async cancel() {
        canceled.abort();
        // End the generator explicitly, because it cannot see the abort signal while it is
        // suspended at a `yield`.
        await chunks.return();
      },
    },
    { highWaterMark: 0 },
  );
}

async function* generateChunks(
  firstPage: EncodedPage,
  feed: LogFeed,
  { checkUser }: HttpExchange,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  yield* slicePage(firstPage);
  let { next } = firstPage;
  try {
    for await (const page of feed.subscribe(next, signal)) {
      await checkUser?.();
      yield* slicePage(page);
      ({ next } = page);
    }
  } catch (error) {
    const { status, message, fields } = toProblem(error);
    yield new TextEncoder().encode(new Problem(status, message, { ...fields, next }).json);
  }
}

/**
 * Splits a page that holds one large entry into smaller chunks, because Bun copies whatever part of
 * a chunk the socket does not accept.
 */
export function* slicePage({ lines }: Pick<EncodedPage, "lines">): Generator<Uint8Array, void> {
  for (let offset = 0; offset < lines.length; offset += STREAM_PAGE_LIMITS.bytes)
    yield lines.subarray(offset, offset + STREAM_PAGE_LIMITS.bytes);
}

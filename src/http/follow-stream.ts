/** The response body of `GET /log?follow=1`. */

import type { Clock } from "../os/clock.ts";
import type { LogFeed } from "./log-feed.ts";
import { STREAM_PAGE_LIMITS, type EncodedPage } from "./log-pages.ts";
import { Problem, toProblem } from "./problem.ts";
import { type HttpExchange, IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/** Below the default idle timeouts of HAProxy on Debian (50 s) and of nginx (60 s). */
const KEEPALIVE_INTERVAL_MS = 10_000;
/** JSON parsers skip a space before a line, but many of them fail on an empty line. */
const KEEPALIVE = Uint8Array.of(32);

interface FollowStreamDependencies {
  readonly feed: LogFeed;
  readonly budget: TransferBudget;
  readonly clock: Clock;
}

/**
 * Streams `firstPage` and then every later entry, no faster than the client reads. If the stream cannot
 * continue, its last line is the error, with the index at which to resume in `next`.
 */
export function createFollowStream(
  firstPage: EncodedPage,
  { feed, budget, clock }: FollowStreamDependencies,
  exchange: HttpExchange,
): ReadableStream<Uint8Array> {
  const canceled = new AbortController();
  const chunks = generateChunks(firstPage, feed, canceled.signal);
  return new ReadableStream(
    {
      async pull(controller) {
        budget.release(exchange);
        // A client may pause for as long as it likes, unless the budget needs its memory.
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
          // The connection may outlive the response.
          exchange.setIdleTimeout(IDLE_TIMEOUT_S);
          return controller.close();
        }
        // A chunk keeps its entire part in memory.
        budget.track(exchange, value.buffer.byteLength);
        controller.enqueue(value);
      },
      async cancel() {
        canceled.abort();
        // A generator that is suspended at a yield does not see the signal.
        await chunks.return();
      },
    },
    { highWaterMark: 0 },
  );
}

async function* generateChunks(
  firstPage: EncodedPage,
  feed: LogFeed,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  // Bun sends the response headers with the first byte of the body.
  yield* firstPage.lines.length > 0 ? slicePage(firstPage) : [KEEPALIVE];
  let { next } = firstPage;
  try {
    for await (const page of feed.subscribe(next, signal)) {
      yield* slicePage(page);
      ({ next } = page);
    }
  } catch (error) {
    const { status, message, fields } = toProblem(error);
    yield new TextEncoder().encode(new Problem(status, message, { ...fields, next }).json);
  }
}

/** Splits a part with one large entry, because the server copies what the socket does not take. */
function* slicePage({ lines }: EncodedPage): Generator<Uint8Array, void> {
  for (let offset = 0; offset < lines.length; offset += STREAM_PAGE_LIMITS.bytes)
    yield lines.subarray(offset, offset + STREAM_PAGE_LIMITS.bytes);
}

/** The response body of `GET /log?follow=1`. */

import type { Clock } from "../os/clock.ts";
import type { Following } from "./log-feed.ts";
import { FOLLOWED, type Part } from "./log-pages.ts";
import { Problem, problemOf } from "./problem.ts";
import { type Exchange, IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/** Below the default idle timeouts of HAProxy on Debian (50 s) and of nginx (60 s). */
const KEEPALIVE_INTERVAL_MS = 10_000;
/** JSON parsers skip a space before a line, but many of them fail on an empty line. */
const KEEPALIVE = Uint8Array.of(32);

interface Dependencies {
  readonly following: Following;
  readonly budget: TransferBudget;
  readonly clock: Clock;
}

/**
 * Streams `first` and then every later entry, no faster than the client reads. If the stream cannot
 * continue, its last line is the error, with the index at which to resume in `next`.
 */
export function followStream(
  first: Part,
  { following, budget, clock }: Dependencies,
  exchange: Exchange,
): ReadableStream<Uint8Array> {
  const cancelled = new AbortController();
  const chunks = chunksFrom(first, following, cancelled.signal);
  return new ReadableStream(
    {
      async pull(controller) {
        budget.release(exchange);
        // A client may pause for as long as it likes, unless the budget needs its memory.
        exchange.setIdleTimeout(0);
        const sendKeepalive = (): void => {
          if (cancelled.signal.aborted) return;
          if (controller.desiredSize === 0) controller.enqueue(KEEPALIVE);
          cancelKeepalive = clock.after(KEEPALIVE_INTERVAL_MS, sendKeepalive);
        };
        let cancelKeepalive = clock.after(KEEPALIVE_INTERVAL_MS, sendKeepalive);
        const { done, value } = await chunks.next();
        cancelKeepalive();
        if (cancelled.signal.aborted) return;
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
        cancelled.abort();
        // A generator that is suspended at a yield does not see the signal.
        await chunks.return();
      },
    },
    { highWaterMark: 0 },
  );
}

async function* chunksFrom(
  first: Part,
  following: Following,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  // Bun sends the response headers with the first byte of the body.
  yield* first.lines.length > 0 ? slicesOf(first) : [KEEPALIVE];
  let { next } = first;
  try {
    for await (const part of following.follow(next, signal)) {
      yield* slicesOf(part);
      ({ next } = part);
    }
  } catch (error) {
    const { status, message, fields } = problemOf(error);
    yield new TextEncoder().encode(new Problem(status, message, { ...fields, next }).json);
  }
}

/** Splits a part with one large entry, because the server copies what the socket does not take. */
function* slicesOf({ lines }: Part): Generator<Uint8Array, void> {
  for (let at = 0; at < lines.length; at += FOLLOWED.bytes)
    yield lines.subarray(at, at + FOLLOWED.bytes);
}

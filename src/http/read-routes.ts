/** Handles `GET /log` and `GET /log/INDEX`, which read entries from the log. */

import { parseTimeout } from "../base/parse.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Semaphore } from "../client/semaphore.ts";
import { createFollowStream, sharedResponse } from "./follow-stream.ts";
import type { LogFeed } from "./log-feed.ts";
import { STREAM_PAGE_LIMITS, type EncodedPage, readPage } from "./log-pages.ts";
import { Problem } from "./problem.ts";
import { parseQuery, indexParser, parseFlag } from "./query.ts";
import {
  bytesResponse,
  NDJSON_CONTENT_TYPE,
  streamResponse,
  storedBytesResponse,
} from "./responses.ts";
import type { RouteDependencies, RouteContext } from "./route-context.ts";
import { IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/** The maximum number of requests that follow the log or wait for a new entry at the same time. */
const MAX_SUBSCRIBERS = 4_096;

interface ReadDependencies extends Pick<RouteDependencies, "client" | "clock"> {
  /** The source of new entries for requests that wait for them. */
  readonly feed: LogFeed;
  /** The limit on concurrent reads of a range of the log. */
  readonly rangeReads: Semaphore;
  /** The limit on concurrent reads of a single entry. */
  readonly pointReads: Semaphore;
  readonly budget: TransferBudget;
}

/**
 * Handles `GET /log`. Responds with one page of entries, and gives the next index in the header
 * Raft-Next. With `wait=`, first waits for an entry if there is none. With `follow=1`, streams
 * entries until the client disconnects.
 *
 * @throws {Problem} 400 for an invalid query, 429 if too many requests are waiting, or 503 if the
 *   gateway is overloaded.
 * @throws {RaftError} If the entries have been trimmed or the cluster is unavailable.
 */
export async function handleReadLog(
  deps: ReadDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const { client, clock, feed, rangeReads, budget } = deps;
  const {
    from,
    follow,
    wait = 0,
  } = parseQuery(req, {
    from: indexParser(1),
    wait: (text) => parseTimeout(text, 0),
    follow: parseFlag,
  });
  const { signal } = req.raw;
  const limits = follow === true ? STREAM_PAGE_LIMITS : undefined;
  env.setIdleTimeout(0);
  try {
    const page = await rangeReads.run(() => readPage(client, from, signal, limits));
    const mustWait = page.lines.length === 0 && wait > 0;
    if ((follow === true || mustWait) && feed.subscriberCount >= MAX_SUBSCRIBERS)
      throw new Problem(
        429,
        `This HTTP gateway has reached its limit of ${MAX_SUBSCRIBERS} requests that wait for new entries (follow=1 or wait=). Retry later, or use another gateway.`,
      );
    budget.reserve(env, page.lines.length);
    if (follow === true) return streamResponse(createFollowStream(page, deps, env));
    if (!mustWait) return bytesResponse(page.lines, NDJSON_CONTENT_TYPE, nextHeader(page));
    const shared = await waitForEntries(feed, page, clock, wait, signal);
    await env.checkUser?.();
    return sharedResponse(shared.lines, NDJSON_CONTENT_TYPE, nextHeader(shared), deps, env);
  } finally {
    env.setIdleTimeout(IDLE_TIMEOUT_S);
  }
}

function nextHeader({ next }: EncodedPage): Record<string, string> {
  return { "raft-next": String(next) };
}

/**
 * Waits for the first client entries after `page`, and returns the page that contains them. Returns
 * an empty page if none is committed within `waitMs`.
 */
async function waitForEntries(
  feed: LogFeed,
  page: EncodedPage,
  clock: Clock,
  waitMs: number,
  signal: AbortSignal,
): Promise<EncodedPage> {
  const timeout = new AbortController();
  const cancel = clock.after(waitMs, () => timeout.abort());
  let latestPage = page;
  try {
    for await (const next of feed.subscribe(page.next, AbortSignal.any([signal, timeout.signal]))) {
      latestPage = next;
      if (next.lines.length > 0) break;
    }
  } finally {
    cancel();
  }
  return latestPage;
}

/**
 * Handles `GET /log/INDEX`. Responds with the exact bytes of one entry.
 *
 * @throws {Problem} 400 if the index is invalid, or 404 if it has no committed client entry.
 */
export async function handleReadEntry(
  { client, pointReads, budget }: ReadDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const text = req.param("index") ?? "";
  const index = indexParser(1)(text);
  if (!index.ok) throw new Problem(400, `Invalid index "${text}" in the path: ${index.rule}.`);
  const entry = await pointReads.run(() => client.entry(index.value));
  if (entry === null)
    throw new Problem(
      404,
      `There is no client entry at index ${index.value}. Either no entry has been committed at that index, or it holds an internal entry, such as a membership change.`,
    );
  budget.reserve(env, entry.length);
  return storedBytesResponse(entry);
}

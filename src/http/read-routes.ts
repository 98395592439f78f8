/** Handles `GET /log` and `GET /log/INDEX`, which read entries from the log. */

import { parseTimeout } from "../base/parse.ts";
import type { Clock } from "../os/clock.ts";
import { Semaphore } from "./concurrency.ts";
import { createFollowStream } from "./follow-stream.ts";
import { LogFeed } from "./log-feed.ts";
import { STREAM_PAGE_LIMITS, type EncodedPage, readPage } from "./log-pages.ts";
import { Problem } from "./problem.ts";
import { parseQuery, indexParser, parseFlag } from "./query.ts";
import { bytesResponse } from "./responses.ts";
import type { RouteDependencies, RouteContext } from "./route-context.ts";
import { IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/** Whoever follows, or waits for an entry. */
const MAX_SUBSCRIBERS = 4_096;
const NDJSON_CONTENT_TYPE = "application/x-ndjson";

interface ReadDependencies extends Pick<RouteDependencies, "client" | "clock"> {
  readonly feed: LogFeed;
  readonly rangeReads: Semaphore;
  readonly pointReads: Semaphore;
  readonly budget: TransferBudget;
}

export async function handleReadLog(
  deps: ReadDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const { client, clock, feed, rangeReads, budget } = deps;
  const { from, wait, follow } = parseQuery(req, {
    from: indexParser(1),
    wait: parseTimeout,
    follow: parseFlag,
  });
  const { signal } = req.raw;
  const limits = follow === true ? STREAM_PAGE_LIMITS : undefined;
  env.setIdleTimeout(0);
  try {
    let page = await rangeReads.run(() => readPage(client, from, signal, limits));
    const mustWait = page.lines.length === 0 && wait !== undefined;
    if ((follow === true || mustWait) && feed.subscriberCount >= MAX_SUBSCRIBERS)
      throw new Problem(
        429,
        `This HTTP gateway has reached its limit of ${MAX_SUBSCRIBERS} requests that wait for new entries (follow=1 or wait=). Retry later, or use another gateway.`,
      );
    budget.reserve(env, page.lines.length);
    if (follow === true) {
      // Without the second header, nginx holds back entries until its buffer is full.
      const headers = { "content-type": NDJSON_CONTENT_TYPE, "x-accel-buffering": "no" };
      return new Response(createFollowStream(page, deps, env), { headers });
    }
    if (mustWait) {
      page = await waitForEntries(feed, page, clock, wait, signal);
      budget.track(env, page.lines.length);
    }
    return bytesResponse(page.lines, NDJSON_CONTENT_TYPE, { "raft-next": String(page.next) });
  } finally {
    env.setIdleTimeout(IDLE_TIMEOUT_S);
  }
}

/** The first users' entries behind `page` if they come in time. */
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

/** The bytes as they were sent. A browser is not to take them for a page or a script. */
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
  const headers = { "x-content-type-options": "nosniff" };
  return bytesResponse(entry, "application/octet-stream", headers);
}

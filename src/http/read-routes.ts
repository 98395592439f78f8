/** Handles `GET /log` and `GET /log/INDEX`, which read entries from the log. */

import { parseTimeout } from "../base/parse.ts";
import type { Clock } from "../os/clock.ts";
import { Semaphore } from "./concurrency.ts";
import { followStream } from "./follow-stream.ts";
import { Following } from "./log-feed.ts";
import { FOLLOWED, type Part, readPart } from "./log-pages.ts";
import { Problem } from "./problem.ts";
import { readQuery, indexFrom, parseFlag } from "./query.ts";
import { bytesResponse } from "./responses.ts";
import type { Answering, RouteContext } from "./route-context.ts";
import { IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

/** Whoever follows, or waits for an entry. */
const FOLLOWERS_MAX = 4_096;
const NDJSON = "application/x-ndjson";

interface Reading extends Pick<Answering, "client" | "clock"> {
  readonly following: Following;
  readonly rangeReads: Semaphore;
  readonly pointReads: Semaphore;
  readonly budget: TransferBudget;
}

export async function readLog(reading: Reading, { req, env }: RouteContext): Promise<Response> {
  const { client, clock, following, rangeReads, budget } = reading;
  const { from, wait, follow } = readQuery(req, {
    from: indexFrom(1),
    wait: parseTimeout,
    follow: parseFlag,
  });
  const { signal } = req.raw;
  const size = follow === true ? FOLLOWED : undefined;
  env.setIdleTimeout(0);
  try {
    let part = await rangeReads.run(() => readPart(client, from, signal, size));
    const waits = part.lines.length === 0 && wait !== undefined;
    if ((follow === true || waits) && following.followers >= FOLLOWERS_MAX)
      throw new Problem(
        429,
        `This HTTP gateway has reached its limit of ${FOLLOWERS_MAX} requests that wait for new entries (follow=1 or wait=). Retry later, or use another gateway.`,
      );
    budget.reserve(env, part.lines.length);
    if (follow === true) {
      // Without the second header, nginx holds back entries until its buffer is full.
      const headers = { "content-type": NDJSON, "x-accel-buffering": "no" };
      return new Response(followStream(part, reading, env), { headers });
    }
    if (waits) {
      part = await nextPart(following, part, clock, wait, signal);
      budget.track(env, part.lines.length);
    }
    return bytesResponse(part.lines, NDJSON, { "raft-next": String(part.next) });
  } finally {
    env.setIdleTimeout(IDLE_TIMEOUT_S);
  }
}

/** The first users' entries behind `part` if they come in time. */
async function nextPart(
  following: Following,
  part: Part,
  clock: Clock,
  waitMs: number,
  signal: AbortSignal,
): Promise<Part> {
  const over = new AbortController();
  const cancel = clock.after(waitMs, () => over.abort());
  let last = part;
  try {
    for await (const next of following.follow(part.next, AbortSignal.any([signal, over.signal]))) {
      last = next;
      if (next.lines.length > 0) break;
    }
  } finally {
    cancel();
  }
  return last;
}

/** The bytes as they were sent. A browser is not to take them for a page or a script. */
export async function readEntry(
  { client, pointReads, budget }: Reading,
  { req, env }: RouteContext,
): Promise<Response> {
  const text = req.param("index") ?? "";
  const index = indexFrom(1)(text);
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

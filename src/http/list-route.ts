/** Handles `GET /kv`, which lists the keys with a prefix, waits for that list, or follows it. */

import { parseInteger } from "../base/parse.ts";
import { findBoundMistake, toPrefixRange } from "../client/kv/conversions.ts";
import type { KvClient, KvPage, KvListOptions } from "../client/kv/types.ts";
import { NO_BYTES } from "../formats/kv/keys.ts";
import { checkKeys } from "./access.ts";
import { readKnownListTags } from "./conditions.ts";
import { sharedResponse } from "./follow-stream.ts";
import { encodeList, listTag } from "./list-encoding.ts";
import { Problem } from "./problem.ts";
import {
  parseFlag,
  parseQuery,
  parseQueryKey,
  parseRevision,
  parseStartKey,
  parseWait,
} from "./query.ts";
import { bytesResponse } from "./responses.ts";
import type { KvDependencies, RouteContext } from "./route-context.ts";

const PARSERS = {
  prefix: parseQueryKey,
  start: parseStartKey,
  end: parseQueryKey,
  limit: (text: string) => parseInteger(text, "a number of keys", 1, Number.MAX_SAFE_INTEGER),
  revision: parseRevision,
  "keys-only": parseFlag,
  stale: parseFlag,
  follow: parseFlag,
  from: parseRevision,
  wait: parseWait,
};

/** Handles `GET /kv`. Responds with one page of keys, or with `follow=1` streams their changes. */
export async function handleList(
  kv: KvClient,
  deps: KvDependencies,
  context: RouteContext,
): Promise<Response> {
  const { req, env } = context;
  const { prefix = NO_BYTES, follow, from, ...listQuery } = parseQuery(req, PARSERS);
  checkKeys(env, "KV/Range", toPrefixRange(prefix));
  if (follow === true) {
    rejectOthers(listQuery, "follow=1, which takes only 'prefix' and 'from'");
    return deps.feed.follow(kv, prefix, from, env);
  }
  if (from !== undefined)
    throw new Problem(
      400,
      "The query parameter 'from' needs follow=1. To list from a key on, use 'start'. To list the keys at an earlier revision, use 'revision'.",
    );
  const { wait: waitMs, ...pageQuery } = listQuery;
  if (waitMs !== undefined) {
    rejectOthers(pageQuery, "'wait', which takes only 'prefix'");
    return waitForList(kv, deps, context, prefix, waitMs);
  }
  const { "keys-only": keysOnly, ...options } = pageQuery;
  const mistake = findBoundMistake(prefix, options);
  if (mistake !== null) throw new Problem(400, `The query parameter ${mistake}.`);
  const page = await deps.rangeReads.run(options.stale === true, () =>
    readPage(kv, prefix, { ...options, keysOnly }),
  );
  const isWhole =
    Object.keys(pageQuery).every((name) => name === "stale") && page.nextBytes === undefined;
  const etag = isWhole ? listTag(page) : null;
  if (etag !== null && readKnownListTags(req.raw.headers).includes(etag)) return notModified(etag);
  const isPartial = (options.start ?? NO_BYTES).length > 0 || options.end !== undefined;
  const body = encodeList(page, { keysOnly, isPartial });
  deps.budget.reserve(env, body.length);
  return bytesResponse(body, "application/json", etag === null ? {} : { etag });
}

/** Responds once the list differs from If-None-Match, or with 304 after `waitMs`. */
async function waitForList(
  kv: KvClient,
  deps: KvDependencies,
  { req, env }: RouteContext,
  prefix: Uint8Array,
  waitMs: number,
): Promise<Response> {
  const knownTags = readKnownListTags(req.raw.headers);
  const { etag, body } = await deps.feed.admit(req.raw.signal, (signal) =>
    deps.listWaits.wait(kv, prefix, { knownTags, waitMs, signal }),
  );
  await env.checkUser?.();
  if (knownTags.includes(etag)) return notModified(etag);
  return sharedResponse(body(), "application/json", { etag }, deps, env);
}

/** Reads as many keys as one reply of the store holds, and the first key that it leaves out. */
async function readPage(kv: KvClient, prefix: Uint8Array, options: KvListOptions): Promise<KvPage> {
  const page = await kv.listPage(prefix, options);
  const { entries, count, revision } = page;
  if (entries.length === count) return page;
  const start = Buffer.concat([entries.at(-1)!.keyBytes, Uint8Array.of(0)]);
  const rest = await kv.listPage(prefix, { ...options, start, revision, limit: 1, keysOnly: true });
  return { ...page, nextBytes: rest.entries[0]!.keyBytes };
}

/** Throws 400 if `query` has any parameter. `mode` describes the parameter that excludes them. */
function rejectOthers(query: object, mode: string): void {
  const [name] = Object.keys(query);
  if (name !== undefined)
    throw new Problem(400, `The query parameter '${name}' cannot be used with ${mode}.`);
}

function notModified(etag: string): Response {
  return new Response(null, { status: 304, headers: { etag } });
}

/** Handles the requests for `/kv` and `/kv/KEY`, which read and write the key-value store. */

import { parseInteger } from "../base/parse.ts";
import { fieldJson, keyValueJson } from "../client/json.ts";
import { findBoundMistake, toKeyRange, toPrefixRange } from "../client/kv/conversions.ts";
import { conditionFailedError } from "../client/kv/errors.ts";
import type { KvClient, KvList, KvListOptions } from "../client/kv/types.ts";
import { NO_BYTES } from "../formats/kv/keys.ts";
import { parseTtlSeconds } from "../formats/kv/ttl.ts";
import { checkKeys } from "./access.ts";
import { readValue } from "./body.ts";
import type { Semaphore } from "./concurrency.ts";
import { evaluateReadConditions, readWriteCondition } from "./conditions.ts";
import type { KvFeed } from "./kv-feed.ts";
import { Problem, toStoreProblem } from "./problem.ts";
import {
  parseFlag,
  parseQuery,
  parseQueryKey,
  parseRevision,
  parseStartKey,
  percentDecode,
} from "./query.ts";
import {
  bytesResponse,
  encodeJsonLine,
  formatEntityTag,
  jsonResponse,
  storedBytesResponse,
} from "./responses.ts";
import type { HttpRouter, RouteContext } from "./route-context.ts";
import { IDLE_TIMEOUT_S, type TransferBudget } from "./transfer-budget.ts";

const KEY_PATH = "/kv/";

interface KvDependencies {
  readonly feed: KvFeed;
  /** The limit on concurrent reads of a page of keys. */
  readonly rangeReads: Semaphore;
  /** The limit on concurrent reads of a single key. */
  readonly pointReads: Semaphore;
  readonly budget: TransferBudget;
}

type KvHandler = (kv: KvClient, deps: KvDependencies, context: RouteContext) => Promise<Response>;

/** Adds the routes of the key-value store. If `kv` is null, they respond with 403. */
export function addKvRoutes(app: HttpRouter, kv: KvClient | null, deps: KvDependencies): void {
  const route =
    (handle: KvHandler) =>
    async (context: RouteContext): Promise<Response> => {
      if (kv === null)
        throw new Problem(
          403,
          "This HTTP gateway does not serve the key-value store. To let its clients read and write keys, restart it with --http-kv (see 'raft help http the-key-value-store').",
        );
      // Disable the idle timeout, because each call of the store has its own, which may be longer.
      context.env.setIdleTimeout(0);
      try {
        return await handle(kv, deps, context);
      } catch (error) {
        const response = toStoreProblem(error).response();
        // The error for a failed condition contains the key's value.
        deps.budget.track(context.env, Number(response.headers.get("content-length")));
        return response;
      } finally {
        context.env.setIdleTimeout(IDLE_TIMEOUT_S);
      }
    };
  const keyPattern = `${KEY_PATH}:key{.*}`;
  app.get("/kv", route(handleList));
  app.get(keyPattern, route(handleGet));
  app.put(keyPattern, route(handlePut));
  app.delete(keyPattern, route(handleDelete));
}

/** Handles `GET /kv/KEY`. Responds with the exact bytes of the value. */
async function handleGet(
  kv: KvClient,
  { pointReads, budget }: KvDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const key = parseKey(req.path);
  const options = parseQuery(req, { revision: parseRevision });
  checkKeys(env, "KV/Range", toKeyRange(key));
  const entry = await pointReads.run(() => kv.get(key, options));
  if (entry === null) throw keyNotFoundProblem();
  const status = evaluateReadConditions(req.raw.headers, entry.revision);
  if (status === 412) throw conditionFailedError(entry);
  const headers = { etag: formatEntityTag(entry.revision) };
  if (status === 304) return new Response(null, { status, headers });
  budget.reserve(env, entry.valueBytes.length);
  return storedBytesResponse(entry.valueBytes, headers);
}

/** Handles `PUT /kv/KEY`. Stores the request body as the value. */
async function handlePut(
  kv: KvClient,
  { budget }: KvDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const key = parseKey(req.path);
  const { ttl } = parseQuery(req, { ttl: parseTtlSeconds });
  const condition = readWriteCondition(req.raw);
  checkKeys(env, "KV/Put", toKeyRange(key));
  // An upload that stalls must time out.
  env.setIdleTimeout(IDLE_TIMEOUT_S);
  const value = await readValue(req.raw, env, budget);
  env.setIdleTimeout(0);
  // The call outlives a client that disconnects, because after a failed condition it must still
  // revoke the lease.
  const ttlMs = ttl === undefined ? undefined : ttl * 1_000;
  const { revision, lease = null } = await kv.put(key, value, { ...condition, ttlMs });
  const headers = { etag: formatEntityTag(revision) };
  return jsonResponse({ ...fieldJson("key", key), revision, lease }, headers);
}

/** Handles `DELETE /kv/KEY`. */
async function handleDelete(
  kv: KvClient,
  _deps: KvDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const key = parseKey(req.path);
  parseQuery(req, {});
  const condition = readWriteCondition(req.raw);
  checkKeys(env, "KV/DeleteRange", toKeyRange(key));
  const { deleted, revision } = await kv.delete({ key }, condition);
  if (deleted === 0) throw keyNotFoundProblem();
  return jsonResponse({ deleted, revision });
}

/** Handles `GET /kv`. Responds with one page of keys, or with `follow=1` streams their changes. */
async function handleList(
  kv: KvClient,
  { feed, rangeReads, budget }: KvDependencies,
  { req, env }: RouteContext,
): Promise<Response> {
  const {
    prefix = NO_BYTES,
    follow,
    from,
    ...listQuery
  } = parseQuery(req, {
    prefix: parseQueryKey,
    start: parseStartKey,
    end: parseQueryKey,
    limit: (text: string) => parseInteger(text, "a number of keys", 1, Number.MAX_SAFE_INTEGER),
    revision: parseRevision,
    "keys-only": parseFlag,
    follow: parseFlag,
    from: parseRevision,
  });
  checkKeys(env, "KV/Range", toPrefixRange(prefix));
  if (follow === true) {
    const [name] = Object.keys(listQuery);
    if (name === undefined) return feed.follow(kv, prefix, from, env);
    throw new Problem(
      400,
      `The query parameter '${name}' cannot be used with follow=1, which takes only 'prefix' and 'from'.`,
    );
  }
  if (from !== undefined)
    throw new Problem(
      400,
      "The query parameter 'from' needs follow=1. To list from a key on, use 'start'. To list the keys at an earlier revision, use 'revision'.",
    );
  const { "keys-only": keysOnly, ...options } = listQuery;
  const mistake = findBoundMistake(prefix, options);
  if (mistake !== null) throw new Problem(400, `The query parameter ${mistake}.`);
  const page = await rangeReads.run(() => readPage(kv, prefix, { ...options, keysOnly }));
  const body = encodeJsonLine({
    revision: page.revision,
    keys: page.entries.map((entry) => ({
      ...keyValueJson(entry),
      ...(keysOnly && { value: undefined }),
    })),
    ...(page.nextBytes && fieldJson("next", page.nextBytes)),
  });
  budget.reserve(env, body.length);
  return bytesResponse(body, "application/json");
}

/** Reads as many keys as one reply of the store holds, and the first key that it leaves out. */
async function readPage(kv: KvClient, prefix: Uint8Array, options: KvListOptions): Promise<KvList> {
  const page = await kv.listPage(prefix, options);
  const { entries, count, revision } = page;
  if (entries.length === count) return page;
  const start = Buffer.concat([entries.at(-1)!.keyBytes, Uint8Array.of(0)]);
  const rest = await kv.listPage(prefix, { ...options, start, revision, limit: 1, keysOnly: true });
  return { ...page, nextBytes: rest.entries[0]!.keyBytes };
}

/** Returns the key in a path. Hono's own decoding would confuse `%FF` with `%25FF`. */
function parseKey(path: string): Uint8Array {
  const encoded = path.slice(KEY_PATH.length);
  if (encoded === "")
    throw new Problem(400, "The path has no key. Use /kv/KEY, or list the keys with 'GET /kv'.");
  const key = percentDecode(encoded);
  if (!key.ok) throw new Problem(400, `Invalid key "${encoded}" in the path: ${key.rule}.`);
  return key.value;
}

function keyNotFoundProblem(): Problem {
  return new Problem(404, "The key does not exist. To list the keys, use 'GET /kv?prefix=PREFIX'.");
}

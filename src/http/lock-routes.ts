/**
 * Handles the requests for `/locks/NAME`, and reads the lock that fences a write. The gateway holds
 * nothing once it has granted a lock, so the holder can renew and release it through any gateway.
 */

import { DEFAULT_TTL_MS, MAX_TTL_MS, MIN_TTL_MS } from "../base/limits.ts";
import { type Parsed, parseFailure, parseInteger } from "../base/parse.ts";
import { ignoreRaftError, isClusterReplaced, isRaftError } from "../client/errors.ts";
import { toPrefixRange } from "../client/kv/conversions.ts";
import type { KvClient } from "../client/kv/types.ts";
import { releaseLock, renewLock } from "../client/lock/by-token.ts";
import {
  formatHolder,
  type HeldLock,
  isLockName,
  LOCK_NAME_RULE,
  lockPrefix,
  LOCKS_PREFIX,
} from "../client/lock/keys.ts";
import { parseTtlSecondsBetween } from "../formats/kv/ttl.ts";
import { checkKeys } from "./access.ts";
import { Problem } from "./problem.ts";
import { parseQuery, parseQueryKey, parseWait, percentDecode } from "./query.ts";
import { jsonResponse } from "./responses.ts";
import type { KvDependencies, RouteContext } from "./route-context.ts";
import { type HttpExchange, IDLE_TIMEOUT_S } from "./transfer-budget.ts";

/** The start of the path of every lock. */
export const LOCK_PATH = "/locks/";

/** The parsers of the query parameters that fence a write. Pass their values to `readFence`. */
export const FENCE_PARSERS = {
  lock: (text: string, encoded: string): Parsed<string> => toLockName(parseQueryKey(text, encoded)),
  token: parseToken,
};

/**
 * Handles `POST /locks/NAME`. The request has a place in the queue only while it is open.
 *
 * @throws {Problem} 423 if another client still holds the lock after the wait.
 */
export async function handleAcquire(
  kv: KvClient,
  { client, feed }: KvDependencies,
  context: RouteContext,
): Promise<Response> {
  const { req, env } = context;
  const name = await readLockRequest(context);
  const query = parseQuery(req, { ttl: parseLockTtlMs, wait: parseWait });
  const options = { ttlMs: query.ttl ?? DEFAULT_TTL_MS, waitMs: query.wait ?? 0 };
  const origin = formatOrigin(env);
  try {
    return await feed.admit(req.raw.signal, async (signal) => {
      const { token, ttlMs } = await client.acquireHttpLock(name, origin, { ...options, signal });
      try {
        // During the wait, the client may have lost its permission or closed its connection.
        await env.checkUser?.();
        signal.throwIfAborted();
      } catch (error) {
        await releaseLock(kv, { name, token }).catch(ignoreRaftError);
        throw error;
      }
      return jsonResponse({ token, ttlMs });
    });
  } catch (error) {
    if (!isRaftError(error, "LOCK_BUSY")) throw error;
    const { lock } = error.details;
    throw new Problem(
      423,
      `The lock is held by ${formatHolder(lock)}. To wait for it, use the query parameter 'wait', such as wait=600s. Behind a proxy, repeat the request with wait=45s, although a waiter then loses its place each time.`,
      { holder: lock.holder },
    );
  }
}

/**
 * Handles `PUT /locks/NAME`.
 *
 * @throws {Problem} 404 if the lock is lost.
 */
export async function handleRenew(
  _kv: KvClient,
  { renewalKv }: KvDependencies,
  context: RouteContext,
): Promise<Response> {
  const lock = await readHeldLock(context);
  const ttlMs = await renewLock(renewalKv, lock);
  if (ttlMs === null) throw lockLostProblem(lock);
  return jsonResponse({ token: lock.token, ttlMs });
}

/**
 * Handles `DELETE /locks/NAME`.
 *
 * @throws {Problem} 404 if the lock is lost, or 504 if the outcome is unknown.
 */
export async function handleRelease(
  kv: KvClient,
  _deps: KvDependencies,
  context: RouteContext,
): Promise<Response> {
  const lock = await readHeldLock(context);
  const isLimited = (context.env.certified?.limits ?? null) !== null;
  const revision = await releaseLock(kv, lock, isLimited).catch((error: unknown) => {
    if (!isRaftError(error, "OUTCOME_UNKNOWN") || isClusterReplaced(error)) throw error;
    throw new Problem(504, "The cluster has not confirmed the release. It is safe to retry.");
  });
  if (revision === null) throw lockLostProblem(lock);
  return jsonResponse({ revision });
}

/**
 * Returns the lock that fences a write, or undefined if the write has no fence.
 *
 * @throws {Problem} 400 if the fence is incomplete, or 403 if the client may not read the lock's
 *   keys, about which the outcome of the write would tell.
 */
export function readFence(
  context: RouteContext,
  { lock: name, token }: { readonly lock?: string; readonly token?: number },
): HeldLock | undefined {
  if (name === undefined && token === undefined) return undefined;
  if (name === undefined || token === undefined)
    throw new Problem(400, "Nothing was changed, because a fence needs both 'lock' and 'token'.");
  checkKeys(context.env, "KV/Range", toPrefixRange(lockPrefix(name)));
  requireClusterId(context);
  return { name, token };
}

/**
 * Returns the words that tell a holder from the gateway's other clients, or null if it is local.
 */
function formatOrigin({ certified, remoteHost }: HttpExchange): string | null {
  if (certified !== undefined) return `with the certificate "${certified.name}"`;
  return remoteHost === undefined ? null : `from ${remoteHost}`;
}

/** Checks what all requests for a lock have in common, and returns the name in the path. */
async function readLockRequest(context: RouteContext): Promise<string> {
  const { req, env } = context;
  const encoded = req.path.slice(LOCK_PATH.length);
  const name = toLockName(percentDecode(encoded));
  if (!name.ok) throw new Problem(400, `Invalid lock name "${encoded}" in the path: ${name.rule}.`);
  checkKeys(env, "Lock/Lock", { name: Buffer.from(LOCKS_PREFIX + name.value) });
  // An unread body would stay in memory during a wait, and the client may expect it to have an
  // effect, like a condition.
  const hasCondition = req.raw.headers
    .keys()
    .some((key) => /^(if(-|$)|idempotency-key$)/.test(key));
  if (hasCondition || (await hasBody(context)))
    throw new Problem(
      400,
      "Nothing was changed, because a request for a lock takes no body, condition or Idempotency-Key. Put its parameters into the query.",
    );
  return name.value;
}

/** Reports whether a request has a body. A proxy may send one without a body as chunked. */
async function hasBody({ req: { raw }, env }: RouteContext): Promise<boolean> {
  if (!raw.headers.has("transfer-encoding")) return Number(raw.headers.get("content-length")) > 0;
  // A body that stalls must time out.
  env.setIdleTimeout(IDLE_TIMEOUT_S);
  for await (const chunk of raw.body ?? []) if (chunk.length > 0) return true;
  env.setIdleTimeout(0);
  return false;
}

/** Returns the lock that a renewal or a release names. */
async function readHeldLock(context: RouteContext): Promise<HeldLock> {
  const name = await readLockRequest(context);
  const { token } = parseQuery(context.req, { token: parseToken });
  if (token === undefined)
    throw new Problem(
      400,
      "The query parameter 'token' is missing. To acquire the lock and get a token, use POST.",
    );
  requireClusterId(context);
  return { name, token };
}

/**
 * Rejects a token without its cluster's ID, because a rebuilt or restored cluster can grant the
 * same token again. gateway.ts has already rejected a wrong ID.
 */
function requireClusterId({ req }: RouteContext): void {
  if (req.raw.headers.has("raft-cluster-id")) return;
  throw new Problem(
    400,
    "Nothing was changed, because a token needs the Raft-Cluster-Id header of the response that has granted it. Under 'raft lock', send the value of RAFT_CLUSTER_ID in that header.",
  );
}

function toLockName(bytes: Parsed<Uint8Array>): Parsed<string> {
  if (!bytes.ok) return bytes;
  const name = Buffer.from(bytes.value).toString();
  const isValid = isLockName(name) && Buffer.from(name).equals(bytes.value);
  return isValid ? { ok: true, value: name } : parseFailure(`expected UTF-8 of ${LOCK_NAME_RULE}`);
}

function parseToken(text: string): Parsed<number> {
  return parseInteger(text, "a fencing token", 1, Number.MAX_SAFE_INTEGER);
}

function parseLockTtlMs(text: string): Parsed<number> {
  const seconds = parseTtlSecondsBetween(text, MIN_TTL_MS, MAX_TTL_MS);
  return seconds.ok ? { ok: true, value: seconds.value * 1_000 } : seconds;
}

function lockLostProblem({ name, token }: HeldLock): Problem {
  return new Problem(
    404,
    `Fencing token ${token} does not hold the lock "${name}", or was not granted over HTTP. Stop the work under this lock.`,
    { lockLost: true },
  );
}

/** What each path answers. The names of parameters are those of the flags, the fields of answers
 *  those of `--json`. */

import { type Context, Hono, type HonoRequest } from "hono";
import { formatList } from "../base/lists.ts";
import { type Parsed, parseTimeout, parseInteger, parseFailure } from "../base/parse.ts";
import { printableJson } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { leaderJson, statusJson } from "../client/json.ts";
import type { Clock } from "../os/clock.ts";
import { isLeaseName } from "../protocol/leases.ts";
import { readEntries } from "./body.ts";
import { followStream } from "./follow-stream.ts";
import {
  coalesce,
  type Exchange,
  IDLE_TIMEOUT_S,
  Semaphore,
  type TransferBudget,
} from "./limits.ts";
import { FOLLOWED, Following, type Part, readPart } from "./log-pages.ts";
import { formatMetrics, METRICS_CONTENT_TYPE } from "./metrics.ts";
import { nodeJson, type NodeSnapshot, type OwnNode, type SnapshotKind } from "./own-node.ts";
import { isGeneratedId, Problem, problemOf } from "./problem.ts";

/** Whoever follows, or waits for an entry. */
const FOLLOWERS_MAX = 4_096;
/** Concurrent reads of a range. More of them take longer together than one after the other. */
const RANGE_READS_MAX = 4;
/** Concurrent reads of one entry, of the leader or of the cluster's status. */
const POINT_READS_MAX = 64;
const INDEX_MAX = Number.MAX_SAFE_INTEGER;
/** Monitors wait for about a second: a cluster that needs longer is not ready, ms. */
const READY_MS = 1_000;
/** A node that does not report its state within this time is considered frozen. */
const SNAPSHOT_TIMEOUT_MS = 2_000;
const NDJSON = "application/x-ndjson";

export interface Answering {
  readonly client: Pick<RaftClient, "send" | "pages" | "entry" | "leader" | "status">;
  /** The node that started this gateway; null for `raft http` and `raft up --local`. */
  readonly node: OwnNode | null;
  readonly version: string;
  readonly clock: Clock;
}

type Routes = Hono<{ Bindings: Exchange }>;
type RouteContext = Context<{ Bindings: Exchange }>;

/** Creates the router. When `stopping` is aborted, follow streams and long polls fail with 503. */
export function createRoutes(
  answering: Answering,
  budget: TransferBudget,
  stopping: AbortSignal,
): Routes {
  const { client, clock } = answering;
  const app: Routes = new Hono({ getPath: pathOf });
  const rangeReads = new Semaphore(RANGE_READS_MAX);
  const pointReads = new Semaphore(POINT_READS_MAX);
  const following = new Following(client, rangeReads);
  stopping.addEventListener("abort", () =>
    following.close(
      new Problem(
        503,
        "The HTTP gateway is shutting down. Retry later, or use the gateway of another node.",
      ),
    ),
  );
  const reading = { client, clock, following, rangeReads, pointReads, budget };
  app.post("/log", (context) => append(answering, budget, context));
  app.get("/log", (context) => readLog(reading, context));
  app.get("/log/:index", (context) => readEntry(reading, context));
  app.get("/leader", async () => json(leaderJson(await pointReads.run(() => client.leader()))));
  app.get("/cluster", async () => json(statusJson(await pointReads.run(() => client.status()))));
  addMonitoringRoutes(app, answering);
  app.notFound(({ req: { method, path } }) => {
    const has = (one: string): boolean => app.router.match(one, path)[0].length > 0;
    if (!has("GET")) {
      const paths = app.routes.flatMap((route) =>
        route.method === "GET" ? route.path.replace(":index", "INDEX") : [],
      );
      throw new Problem(
        404,
        `The path ${path} does not exist. The available paths are ${formatList(paths)}. Run 'raft help http' for the API reference.`,
      );
    }
    const allowed = [...(has("POST") ? ["POST"] : []), "GET", "HEAD", "OPTIONS"];
    const headers = { allow: allowed.join(", ") };
    if (method === "OPTIONS") return new Response(null, { status: 204, headers });
    throw new Problem(
      405,
      `The method ${method} is not allowed for ${path}. The allowed methods are ${formatList(allowed)}.`,
      {},
      headers,
    );
  });
  app.onError((error) => problemOf(error).response());
  return app;
}

/** Returns the path without the query. Bun's URL is relative if there is no valid Host header. */
export function pathOf({ url }: Pick<Request, "url">): string {
  return /^(?:https?:\/\/[^/]*)?([^?]*)/.exec(url)![1]!;
}

function json(value: Record<string, unknown>): Response {
  return bytesResponse(Buffer.from(`${printableJson(value)}\n`), "application/json");
}

/** Sets Content-Length explicitly, because a response to HEAD has no body to derive it from. */
function bytesResponse(body: Uint8Array, type: string, more?: Record<string, string>): Response {
  const headers = { "content-type": type, "content-length": String(body.length), ...more };
  return new Response(body, { headers });
}

// ---------------------------------------------------------------------------------------------
// Monitoring. These paths are public, so their cost to the node must not grow with the number of
// requests.

function addMonitoringRoutes(app: Routes, { client, node, version, clock }: Answering): void {
  const snapshot = coalesce(clock, async () => node && snapshotOf(node, "snapshot", clock));
  const checkReady = coalesce(clock, async () => {
    // Empty, and a majority confirms that nothing newer is missing.
    const options = { from: INDEX_MAX, node: node?.id, timeoutMs: READY_MS };
    for await (const _ of client.pages(options)) break;
  });
  const metrics = coalesce(clock, async () => {
    const state = node && (await snapshotOf(node, "metrics", clock));
    return Buffer.from(await formatMetrics(state, version));
  });
  const ready = async (): Promise<Response> => {
    await checkReady();
    return json({ ready: true });
  };
  // HAProxy checks health with OPTIONS, by default of the path "/".
  const methods = ["GET", "OPTIONS"];
  app.options("/", ready);
  app.on(methods, "/status", async () => {
    const state = await snapshot();
    if (state === null)
      throw new Problem(
        404,
        "GET /status describes a single node, so it is available only on a node that was started with 'raft up --id ID --http PORT'. For the status of all nodes, use GET /cluster.",
      );
    return json(nodeJson(state));
  });
  app.on(methods, "/livez", async () => {
    await snapshot();
    return json({ live: true });
  });
  app.on(methods, "/readyz", ready);
  app.on(methods, "/metrics", async () => bytesResponse(await metrics(), METRICS_CONTENT_TYPE));
}

/** Rejects with 503 if the node's event loop does not respond in time. */
function snapshotOf(node: OwnNode, kind: SnapshotKind, clock: Clock): Promise<NodeSnapshot> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(SNAPSHOT_TIMEOUT_MS, () => {
      const detail = `Node ${node.id} did not respond to its HTTP gateway within ${SNAPSHOT_TIMEOUT_MS / 1_000} s. The node's process may be suspended, overloaded or waiting for its disk.`;
      reject(new Problem(503, detail));
    });
    void node.snapshot(kind).then(resolve, reject).finally(cancel);
  });
}

// ---------------------------------------------------------------------------------------------
// Adding.

/** The body is an entry, or with `application/x-ndjson` one a line, all of them or none. Of these
 *  the answer names the first, and how many there are; the others follow it. */
async function append(
  { client, clock }: Answering,
  budget: TransferBudget,
  { req, env }: RouteContext,
): Promise<Response> {
  const {
    "if-last": ifLast,
    lock: name,
    token,
  } = readQuery(req, { "if-last": indexFrom(0), lock: parseName, token: parseToken });
  if ((name === undefined) !== (token === undefined))
    throw new Problem(
      400,
      "Nothing was appended, because the query parameters 'lock' and 'token' must be used together. Send the name of the lock and its fencing token, as in 'POST /log?lock=NAME&token=N'.",
    );
  const lock = name === undefined || token === undefined ? undefined : { name, token };
  const requestId = req.header("idempotency-key");
  if (requestId === "")
    throw new Problem(
      400,
      "Nothing was appended, because the Idempotency-Key header is empty. Send a value that is unique to this request, or omit the header.",
    );
  if (requestId !== undefined && isGeneratedId(requestId)) {
    throw new Problem(
      400,
      "Nothing was appended, because the Idempotency-Key has a format that is reserved for the request IDs that 'raft send' generates. Add a prefix to your keys, such as 'app-'.",
    );
  }
  const entries = await readEntries(req.raw, env, budget);
  // Bun delivers the body before it parses the bytes that follow. If those are invalid, as with a
  // Content-Length that is too small, it responds with 400 by itself and closes the connection.
  await new Promise<void>((resolve) => clock.defer(resolve));
  if (!env.isActive())
    throw new Problem(400, "Nothing was appended, because the connection was closed.");
  // The client's timeout applies from here on, and it may be longer than the idle timeout.
  env.setIdleTimeout(0);
  try {
    const receipt = await client.send(entries, { ifLast, lock, requestId });
    const { index, count, term, timeMs, duplicate } = receipt;
    return json({ index, count, term, timeMs, duplicate });
  } finally {
    env.setIdleTimeout(IDLE_TIMEOUT_S);
  }
}

// ---------------------------------------------------------------------------------------------
// Reading.

interface Reading extends Pick<Answering, "client" | "clock"> {
  readonly following: Following;
  readonly rangeReads: Semaphore;
  readonly pointReads: Semaphore;
  readonly budget: TransferBudget;
}

async function readLog(reading: Reading, { req, env }: RouteContext): Promise<Response> {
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
async function readEntry(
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

// ---------------------------------------------------------------------------------------------
// Parameters.

type Parse<T> = (text: string) => Parsed<T>;

/** The values of these parameters. Everything that is wrong is told at once, and a name that nobody
 *  knows is wrong, too. */
function readQuery<T extends Record<string, unknown>>(
  { url }: HonoRequest,
  known: { readonly [Name in keyof T]: Parse<T[Name]> },
): Partial<T> {
  const names = Object.keys(known);
  const values: Partial<Record<string, unknown>> = {};
  const problems: string[] = [];
  for (const [name, text] of new URLSearchParams(/\?.*/.exec(url)?.[0])) {
    if (Object.hasOwn(values, name))
      problems.push(`The query parameter '${name}' was given more than once.`);
    if (!names.includes(name)) {
      const supported = formatList(names.map((one) => `'${one}'`));
      problems.push(
        `Unknown query parameter '${name}'. The supported parameters are ${supported}.`,
      );
      continue;
    }
    const parsed = known[name]!(text);
    if (parsed.ok) values[name] = parsed.value;
    else
      problems.push(`Invalid value "${text}" for the query parameter '${name}': ${parsed.rule}.`);
  }
  if (problems.length > 0) throw new Problem(400, problems.join(" "));
  return values as Partial<T>;
}

function indexFrom(least: 0 | 1): Parse<LogIndex> {
  return (text) => parseInteger(text, "an index", least, INDEX_MAX);
}

function parseToken(text: string): Parsed<LogIndex> {
  return parseInteger(text, "a fencing token", 1, INDEX_MAX);
}

function parseName(text: string): Parsed<string> {
  return isLeaseName(text)
    ? { ok: true, value: text }
    : parseFailure("a lock name must be 1 to 64 bytes long and contain no control characters");
}

function parseFlag(text: string): Parsed<boolean> {
  return text === "1" ? { ok: true, value: true } : parseFailure("the only valid value is 1");
}

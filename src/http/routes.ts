/** What each path answers. The names of parameters are those of the flags, the fields of answers
 *  those of `--json`. */

import { Hono, type HonoRequest } from "hono";
import { splitLines } from "../base/lines.ts";
import { listOf } from "../base/lists.ts";
import { isName } from "../base/names.ts";
import { PAYLOADS_BYTES_MAX } from "../base/limits.ts";
import { type Parsed, parseTimeout, parseWhole, printableJson, wrong } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { leaderJson, statusJson } from "../client/json.ts";
import { checkEntries } from "../client/send-queue.ts";
import type { RunningNode } from "../node/types.ts";
import type { Clock } from "../transport/clock.ts";
import { metricsOf, nodeJson } from "./own-node.ts";
import { FOLLOWED, Following, type Part, readPart, Turnstile } from "./parts.ts";
import { Problem, problemOf } from "./problem.ts";

/** Whoever follows, or waits for an entry. */
const FOLLOWERS_MAX = 4_096;
const INDEX_MAX = Number.MAX_SAFE_INTEGER;
/** Monitors wait for about a second: a cluster that needs longer is not ready, ms. */
const READY_MS = 1_000;
const METHODS = ["POST", "GET"];
const SPACE = Uint8Array.of(32);

export interface Answering {
  readonly client: Pick<RaftClient, "send" | "pages" | "leader" | "status">;
  /** The node of this process; null: none runs in it. */
  readonly node: Pick<RunningNode, "report" | "measures"> | null;
  readonly version: string;
  readonly clock: Clock;
}

/** What comes with a request. */
interface Given {
  /** The connection may be silent from now on for as long as it likes, or not any more. */
  readonly allowSilence: (isAllowed: boolean) => void;
}

/** The paths, and where each is answered. */
export function createRoutes(answering: Answering): Hono<{ Bindings: Given }> {
  const { client, node, version, clock } = answering;
  const app = new Hono<{ Bindings: Given }>();
  const following = new Following(client, clock);
  const turnstile = new Turnstile();
  app.post("/log", ({ req }) => append(client, req));
  app.get("/log", async ({ req, env }) => {
    env.allowSilence(true);
    const answer = await readLog({ client, clock, following, turnstile }, req);
    // The connection outlives an answer that ends, and nothing may come on it any more.
    if (answer.headers.has("raft-next")) env.allowSilence(false);
    return answer;
  });
  app.get("/log/:index", ({ req }) => readEntry(client, req.param("index")));
  app.get("/leader", async () => json(leaderJson(await client.leader())));
  app.get("/cluster", async () => json(statusJson(await client.status())));
  app.get("/status", () => {
    if (node === null) throw new Problem(404, "no node runs in this process: ask for /cluster");
    return json(nodeJson(node));
  });
  // Whoever reads this has been answered by the loop that it asks for.
  app.get("/livez", () => json({ live: true }));
  app.get("/readyz", async () => {
    // Empty, and a majority confirms that nothing newer is missing.
    const options = { from: INDEX_MAX, node: node?.report().id, timeoutMs: READY_MS };
    for await (const _ of client.pages(options)) break;
    return json({ ready: true });
  });
  app.get("/metrics", async () => {
    const metrics = metricsOf(node, version);
    const headers = { "content-type": metrics.contentType };
    return new Response(await metrics.metrics(), { headers });
  });
  app.notFound(({ req }) => {
    const allowed = METHODS.filter((method) => app.router.match(method, req.path)[0].length > 0);
    if (allowed.length > 0) return notAllowed(req.method, req.path, allowed);
    const paths = [...new Set(app.routes.map(({ path }) => path))];
    return new Problem(404, `there is no ${req.path}, but ${listOf(paths)}`).response();
  });
  app.onError((error) => problemOf(error).response());
  return app;
}

function notAllowed(method: string, path: string, allowed: readonly string[]): Response {
  const response = new Problem(405, `${path} has ${listOf(allowed)}, not ${method}`).response();
  response.headers.set("allow", allowed.join(", "));
  return response;
}

function json(value: Record<string, unknown>): Response {
  const headers = { "content-type": "application/json" };
  return new Response(`${printableJson(value)}\n`, { headers });
}

// ---------------------------------------------------------------------------------------------
// Adding.

/** The body is an entry, or with `application/x-ndjson` one a line, all of them or none. Of these
 *  the answer names the first, and how many there are; the others follow it. */
async function append(client: Answering["client"], req: HonoRequest): Promise<Response> {
  const {
    "if-last": ifLast,
    lock: name,
    token,
  } = readQuery(req, { "if-last": indexFrom(0), lock: parseName, token: indexFrom(1) });
  if ((name === undefined) !== (token === undefined))
    throw new Problem(400, "lock and token go together: whose it is, and which claim");
  const lock = name === undefined || token === undefined ? undefined : { name, token };
  const requestId = req.header("idempotency-key");
  if (requestId === "") throw new Problem(400, "the Idempotency-Key is empty");
  const body = await bodyOf(req.raw);
  if (body.length === 0) throw new Problem(400, "the body is empty: it is the entry");
  const areLines = req.header("content-type")?.startsWith("application/x-ndjson") === true;
  const entries = areLines ? linesOf(body) : [body];
  try {
    checkEntries(entries);
  } catch (error) {
    throw new Problem(413, problemOf(error).message);
  }
  const receipt = await client.send(entries, { ifLast, lock, requestId });
  const { index, count, term, timeMs, duplicate } = receipt;
  return json({ index, count, term, timeMs, duplicate });
}

/** Of what is too large no more is read. */
async function bodyOf(request: Request): Promise<Uint8Array> {
  const length = Number(request.headers.get("content-length"));
  // As a stream it takes this process several times as long.
  if (length > 0 && length <= PAYLOADS_BYTES_MAX) return request.bytes();
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of request.body ?? []) {
    bytes += chunk.length;
    if (bytes > PAYLOADS_BYTES_MAX)
      throw new Problem(413, "not added: the body is larger than 1 MiB, send it in several");
    chunks.push(chunk);
  }
  return new Uint8Array(Buffer.concat(chunks));
}

/** Empty lines are entries, as they are for `raft send -`. */
function linesOf(body: Uint8Array): readonly Uint8Array[] {
  const { lines, rest } = splitLines(body);
  return rest.length > 0 ? [...lines, rest] : lines;
}

// ---------------------------------------------------------------------------------------------
// Reading.

interface Reading extends Pick<Answering, "client" | "clock"> {
  readonly following: Following;
  readonly turnstile: Turnstile;
}

async function readLog(
  { client, clock, following, turnstile }: Reading,
  req: HonoRequest,
): Promise<Response> {
  const { from, wait, follow } = readQuery(req, {
    from: indexFrom(1),
    wait: parseTimeout,
    follow: parseFlag,
  });
  const mayWait = follow === true || wait !== undefined;
  if (mayWait && following.followers >= FOLLOWERS_MAX)
    throw new Problem(429, `${FOLLOWERS_MAX} readers wait here already`);
  const { signal } = req.raw;
  const size = follow === true ? FOLLOWED : undefined;
  let part = await turnstile.pass(() => readPart(client, from, signal, size));
  if (follow === true) return linesResponse(followed(part, following));
  if (part.lines.length === 0 && wait !== undefined)
    part = await nextPart(following, part, clock, wait, signal);
  return linesResponse(part.lines, { "raft-next": String(part.next) });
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

/** `first`, and then whatever commits, as fast as it is read and no faster. */
function followed(first: Part, following: Following): ReadableStream<Uint8Array> {
  const gone = new AbortController();
  const chunks = linesFrom(first, following, gone.signal);
  return new ReadableStream(
    {
      async pull(controller) {
        for (;;) {
          const { done, value } = await chunks.next();
          if (done === true) return controller.close();
          if (value.length > 0) return controller.enqueue(value);
        }
      },
      async cancel() {
        gone.abort();
        // It may stand at a part that was given, where it hears of nothing.
        await chunks.return();
      },
    },
    { highWaterMark: 0 },
  );
}

async function* linesFrom(
  first: Part,
  following: Following,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  // The head of the answer leaves with its first byte. JSON passes over a space.
  yield first.lines.length > 0 ? first.lines : SPACE;
  try {
    for await (const { lines } of following.follow(first.next, signal)) yield lines;
  } catch (error) {
    // The status has been sent, so the last line says what went wrong.
    yield new TextEncoder().encode(problemOf(error).json);
  }
}

function linesResponse(
  lines: Uint8Array | ReadableStream<Uint8Array>,
  headers: Record<string, string> = {},
): Response {
  return new Response(lines, { headers: { "content-type": "application/x-ndjson", ...headers } });
}

/** The bytes as they were sent. A browser is not to take them for a page or a script. */
async function readEntry(client: Answering["client"], text: string): Promise<Response> {
  const index = indexFrom(1)(text);
  if (!index.ok) throw new Problem(400, index.rule);
  for await (const page of client.pages({ from: index.value, to: index.value })) {
    for (const { bytes } of page.entries()) {
      const headers = {
        "content-type": "application/octet-stream",
        "x-content-type-options": "nosniff",
      };
      return new Response(bytes, { headers });
    }
  }
  throw new Problem(404, `there is no entry ${index.value}, or it is the cluster's own`);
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
  for (const [name, text] of new URL(url).searchParams) {
    const parsed = names.includes(name)
      ? known[name]!(text)
      : wrong(`it is none of ${listOf(names)}`);
    if (parsed.ok) values[name] = parsed.value;
    else problems.push(`${name}=${text}: ${parsed.rule}`);
  }
  if (problems.length > 0) throw new Problem(400, problems.join("; "));
  return values as Partial<T>;
}

function indexFrom(least: 0 | 1): Parse<LogIndex> {
  return (text) => parseWhole(text, "an index", least, INDEX_MAX);
}

function parseName(text: string): Parsed<string> {
  return isName(text) ? { ok: true, value: text } : wrong("a name has 1 to 64 bytes of text");
}

function parseFlag(text: string): Parsed<boolean> {
  return text === "1" ? { ok: true, value: true } : wrong("this is 1, or left out");
}

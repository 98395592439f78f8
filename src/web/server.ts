/**
 * Serves the page and its API on the loopback interface, and decides which requests to accept. The
 * README explains the attacks that each check prevents.
 */

import { hostname } from "node:os";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { type Clock, sleep } from "../base/os/clock.ts";
import { randomId, systemEntropy } from "../base/os/entropy.ts";
import { isSameSecret } from "../base/os/secrets.ts";
import { bearerToken } from "../service/access.ts";
import { DescriptorGuard } from "../service/descriptors.ts";
import { listen } from "../service/listen.ts";
import type { Finding } from "../service/service.ts";
import { SCENARIO_NAMES, type ScenarioName } from "../teaching/playground/lessons.ts";
import { parseAction, parseEntriesRequest } from "./actions.ts";
import type {
  StaticContent,
  Action,
  ActionResult,
  EntriesRequest,
  EntriesResponse,
  LiveUpdate,
} from "./portable/api.ts";
import { CONTENT_SECURITY_POLICY, renderPage } from "./html.ts";
import { checkSender } from "./sender-check.ts";
import { parseKeysRequest } from "./keys.ts";
import type { KeysRequest, KeysResponse } from "./portable/keys-api.ts";

const LOOPBACK_HOST = "127.0.0.1";
/** The size limit of a request body. A list can name three keys of 1.5 MiB each, in base64. */
const MAX_BODY_BYTES = 7 << 20;
/** The size limit of an action. The largest is an append of a line of text. */
const MAX_ACTION_BYTES = 64 << 10;
/** The time that pending requests have to finish when the server closes. */
const DRAIN_TIMEOUT_MS = 500;

const SECURITY_HEADERS: Readonly<Record<string, string>> = {
  // A browser ignores `frame-ancestors` in the page's own <meta> element.
  "content-security-policy": `${CONTENT_SECURITY_POLICY}; frame-ancestors 'none'`,
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cache-control": "no-store",
};

const TOKEN_REQUIRED =
  "The token is missing or wrong. Open the complete address that raft printed, including its token. The token changes with every start.";
const SAVED_LINK_ADVICE =
  "A link that you have saved still works. Open the new address, choose Share, and paste the link there.";

/** The data and the actions of a running cluster. */
export interface LiveSource {
  /** Returns the current view of the cluster, with the events since `cursor`. */
  update(cursor: number): Promise<LiveUpdate>;
  /**
   * Performs an action. A failure of the cluster is a result, and not an error.
   *
   * @param generation - The generation for which the action is meant, or null for the current one.
   */
  perform(action: Action, generation: number | null): Promise<ActionResult>;
  /** Reads the labels of committed entries, unless the cluster of `generation` is gone. */
  entries(request: EntriesRequest, generation: number): Promise<EntriesResponse>;
  /** Reads or writes the key-value store, unless the cluster of `generation` has been replaced. */
  keys(request: KeysRequest, generation: number): Promise<KeysResponse>;
}

/** The scenarios of the playground that the user has finished. They outlast the server. */
export interface LessonStore {
  list(): readonly ScenarioName[];
  /** Adds a scenario. The store itself reports a failure to the user. */
  add(name: ScenarioName): void;
}

/** What the page shows: a running cluster, or content that is embedded in the page. */
export type PageContent =
  | { readonly live: LiveSource }
  | { readonly embedded: StaticContent; readonly lessons: LessonStore | null };

/** The user's choices about where the page can be reached. */
export interface PageAddress {
  /**
   * The TCP port, or null or 0 for a free one. There is no default port, because a browser trusts
   * whatever has used a port before (see the threat model in the README).
   */
  readonly port: number | null;
  /** The origin of a reverse proxy that may serve the page, or null. */
  readonly proxyOrigin: string | null;
}

/** A running server, as returned by {@link openPageServer}. */
export interface PageServer {
  readonly port: number;
  /** The address of the page. It contains the token, so it is a secret. */
  readonly url: string;
  /** A promise that resolves when the first request with the right token arrives. */
  readonly visited: Promise<void>;
  /** Returns the current problems of the port. */
  findings(): readonly Finding[];
  /** Stops listening, and gives the pending requests half a second to finish. */
  close(): Promise<void>;
}

/**
 * Starts a server with a new random token.
 *
 * @throws {ListenError} If the server cannot listen on the port.
 */
export function openPageServer(
  address: PageAddress,
  content: PageContent,
  clock: Clock,
): PageServer {
  const port = address.port ?? 0;
  const token = randomId(systemEntropy);
  const { promise: visited, resolve: markVisited } = Promise.withResolvers<void>();
  const router = createRouter(content, (presented) => {
    const isValid = presented !== undefined && isSameSecret(presented, token);
    if (isValid) markVisited();
    return isValid;
  });
  const server = listen("the server of the page", { host: LOOPBACK_HOST, port }, () =>
    Bun.serve({
      hostname: LOOPBACK_HOST,
      port,
      development: false,
      // With port reuse, another process could listen on the same port and receive the token.
      reusePort: false,
      maxRequestBodySize: MAX_BODY_BYTES,
      async fetch(request, server) {
        guard.makeRoomForRequest();
        const denial = checkSender(request.headers, hostname(), address.proxyOrigin);
        const response =
          denial === null
            ? await router.fetch(request, { server })
            : new Response(denial, { status: 403 });
        for (const [name, value] of Object.entries(SECURITY_HEADERS))
          response.headers.set(name, value);
        return response;
      },
      // Without this handler, Bun prints a stack trace.
      error: () => new Response("Internal error.", { status: 500 }),
    }),
  );
  const guard: DescriptorGuard = new DescriptorGuard(server, clock);
  // A browser does not send the fragment. A simulation's page contains its data, so the request for
  // the page itself must carry the token.
  const separator = "live" in content ? "#" : "?";
  return {
    port: server.port!,
    url: `http://${LOOPBACK_HOST}:${server.port}/${separator}token=${token}`,
    visited,
    findings: () => guard.findings(),
    async close() {
      guard.close();
      const drained = new AbortController();
      void server.stop().then(() => drained.abort());
      await sleep(clock, DRAIN_TIMEOUT_MS, drained.signal);
      void server.stop(true);
    },
  };
}

interface RouterEnvironment {
  readonly Bindings: { readonly server: Pick<Bun.Server<undefined>, "timeout"> };
}

function createRouter(
  content: PageContent,
  isToken: (presented: string | undefined) => boolean,
): Hono<RouterEnvironment> {
  const router = new Hono<RouterEnvironment>();
  router.notFound((c) =>
    c.text("Not found. The page is at /, so a reverse proxy must remove its path prefix.", 404),
  );
  router.onError((error, c) => c.text(`Internal error: ${error.message}`, 500));
  router.use("/api/*", async (c, next) => {
    if (!isToken(bearerToken(c.req.raw.headers)))
      return c.text(TOKEN_REQUIRED, 401, { "www-authenticate": 'Bearer realm="raft ui"' });
    // A response can take as long as the user's --timeout, which may exceed Bun's idle timeout.
    c.env.server.timeout(c.req.raw, 0);
    return next();
  });
  if ("embedded" in content) {
    const { embedded, lessons } = content;
    const denial =
      "story" in embedded ? TOKEN_REQUIRED : `${TOKEN_REQUIRED}\n\n${SAVED_LINK_ADVICE}`;
    router.get("/", (c) => {
      if (!isToken(c.req.query("token"))) return c.text(denial, 401);
      const stored = lessons && { finishedLessons: lessons.list() };
      return c.html(renderPage({ ...embedded, ...stored }));
    });
    if (lessons === null) return router;
    return router.put("/api/lessons/:name", (c) => {
      const name = SCENARIO_NAMES.find((known) => known === c.req.param("name"));
      if (name === undefined) return c.text("There is no lesson with this name.", 404);
      lessons.add(name);
      return c.body(null, 204);
    });
  }
  const page = renderPage(null);
  router.get("/", (c) => c.html(page));
  router.get("/api/live", async (c) => {
    const cursor = c.req.query("cursor") ?? "0";
    if (!/^\d{1,15}$/.test(cursor)) return c.text("The cursor must be a whole number.", 400);
    return Response.json(await content.live.update(Number(cursor)));
  });
  router.post("/api/entries", async (c) => {
    const request = parseEntriesRequest(await c.req.json<unknown>().catch(() => null));
    if (request === null) return c.text("The body is not a valid range of entries.", 400);
    return Response.json(await content.live.entries(request, Number(c.req.query("generation"))));
  });
  router.post("/api/keys", async (c) => {
    const request = parseKeysRequest(await c.req.json<unknown>().catch(() => null));
    if (request === null) return c.text("The body is not a valid request for keys.", 400);
    return Response.json(await content.live.keys(request, Number(c.req.query("generation"))));
  });
  const actionLimit = bodyLimit({
    maxSize: MAX_ACTION_BYTES,
    onError: (c) => c.text("The action is too large.", 413),
  });
  router.post("/api/action", actionLimit, async (c) => {
    const action = parseAction(await c.req.json<unknown>().catch(() => null));
    if (action === null) return c.text("The body is not a valid action.", 400);
    const generation = c.req.query("generation");
    return Response.json(
      await content.live.perform(action, generation === undefined ? null : Number(generation)),
    );
  });
  return router;
}

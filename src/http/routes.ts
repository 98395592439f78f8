/** Maps each path of the HTTP API to its handler, and rejects unknown paths and methods. */

import { Hono } from "hono";
import { formatList } from "../base/lists.ts";
import { leaderJson, statusJson } from "../client/json.ts";
import type { LeaderInfo } from "../client/types.ts";
import { handleAppend } from "./append-route.ts";
import { Semaphore } from "../client/semaphore.ts";
import { StoreReadSlots } from "./store-read-slots.ts";
import { SharedCalls } from "./concurrency.ts";
import { KvFeed } from "./kv-feed.ts";
import { addKvRoutes } from "./kv-routes.ts";
import { ListWaits } from "./list-waits.ts";
import { LogFeed } from "./log-feed.ts";
import { addMonitoringRoutes } from "./monitoring-routes.ts";
import { Problem, toProblem } from "./problem.ts";
import { handleReadLog, handleReadEntry } from "./read-routes.ts";
import { jsonResponse } from "./responses.ts";
import type { RouteDependencies, HttpRouter } from "./route-context.ts";
import type { TransferBudget } from "./transfer-budget.ts";

/**
 * The maximum number of concurrent reads of a range of the log, and of keys. A larger number of
 * reads finishes sooner in sequence than concurrently.
 */
const MAX_RANGE_READS = 4;
/**
 * The maximum number of concurrent requests for a single entry, the leader or the cluster status,
 * and for a single key.
 */
const MAX_POINT_READS = 64;

/** Creates the router. When `stopping` is aborted, follow streams and long polls fail with 503. */
export function createRouter(
  deps: RouteDependencies,
  budget: TransferBudget,
  stopping: AbortSignal,
): HttpRouter {
  const { client, clock } = deps;
  const app: HttpRouter = new Hono({ getPath: pathOf });
  const rangeReads = new Semaphore(MAX_RANGE_READS);
  const pointReads = new Semaphore(MAX_POINT_READS);
  const feed = new LogFeed(client, rangeReads);
  const kvFeed = new KvFeed({ budget, clock });
  stopping.addEventListener("abort", () => {
    const problem = new Problem(
      503,
      "The HTTP gateway is shutting down. Retry later, or use the gateway of another node.",
    );
    feed.close(problem);
    kvFeed.close(problem);
  });
  const readDeps = { client, clock, feed, rangeReads, pointReads, budget };
  app.post("/log", (context) => handleAppend(deps, budget, context));
  app.get("/log", (context) => handleReadLog(readDeps, context));
  app.get("/log/:index", (context) => handleReadEntry(readDeps, context));
  // The store has its own limits, so that its outage does not delay the reads of the log.
  const listReads = new StoreReadSlots(MAX_RANGE_READS);
  addKvRoutes(app, deps.kv, {
    client,
    fencedKv: client.separateKv(),
    largeKv: client.separateKv(),
    renewalKv: client.separateKv(),
    feed: kvFeed,
    listWaits: new ListWaits(clock, listReads.current),
    rangeReads: listReads,
    pointReads: new StoreReadSlots(MAX_POINT_READS),
    renewals: new SharedCalls(clock),
    budget,
    clock,
  });
  const leaderReads = new SharedCalls<LeaderInfo>(clock);
  const readLeader = (): Promise<LeaderInfo> => pointReads.run(() => client.leader());
  app.get("/leader", async () => jsonResponse(leaderJson(await leaderReads.run("", readLeader))));
  app.get("/cluster", async () =>
    jsonResponse(statusJson(await pointReads.run(() => client.status()))),
  );
  addMonitoringRoutes(app, deps);
  app.notFound(({ req: { method, path } }) => {
    const hasRoute = (routeMethod: string): boolean =>
      app.router.match(routeMethod === "HEAD" ? "GET" : routeMethod, path)[0].length > 0;
    if (!hasRoute("GET") && !hasRoute("POST")) {
      const patterns = app.routes.flatMap((route) =>
        route.method === "OPTIONS" ? [] : route.path,
      );
      const paths = Array.from(new Set(patterns), (pattern) =>
        pattern.replace(/:(\w+).*/, (_, name: string) => name.toUpperCase()),
      );
      throw new Problem(
        404,
        `The path ${path} does not exist. The available paths are ${formatList(paths)}. Run 'raft help http' for the API reference.`,
      );
    }
    const allowed = [...["POST", "PUT", "DELETE", "GET", "HEAD"].filter(hasRoute), "OPTIONS"];
    const headers = { allow: allowed.join(", ") };
    if (method === "OPTIONS") return new Response(null, { status: 204, headers });
    throw new Problem(
      405,
      `The method ${method} is not allowed for ${path}. The allowed methods are ${formatList(allowed)}.`,
      {},
      headers,
    );
  });
  app.onError((error) => {
    const problem = toProblem(error);
    if (problem.fields["clusterReplaced"] === true) deps.onClusterReplaced?.();
    return problem.response();
  });
  return app;
}

/**
 * Returns the path of a request without the query. This function does not use `new URL`, because
 * Bun's URL is relative if the request has no valid Host header.
 */
export function pathOf({ url }: Pick<Request, "url">): string {
  return /^(?:https?:\/\/[^/]*)?([^?]*)/.exec(url)![1]!;
}

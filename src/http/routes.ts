/** Maps each path of the HTTP API to its handler, and rejects unknown paths and methods. */

import { Hono } from "hono";
import { formatList } from "../base/lists.ts";
import { leaderJson, statusJson } from "../client/json.ts";
import { append } from "./append-route.ts";
import { Semaphore } from "./concurrency.ts";
import { Following } from "./log-feed.ts";
import { addMonitoringRoutes } from "./monitoring-routes.ts";
import { Problem, problemOf } from "./problem.ts";
import { readLog, readEntry } from "./read-routes.ts";
import { json } from "./responses.ts";
import type { Answering, Routes } from "./route-context.ts";
import type { TransferBudget } from "./transfer-budget.ts";

/** Concurrent reads of a range. More of them take longer together than one after the other. */
const RANGE_READS_MAX = 4;
/** Concurrent reads of one entry, of the leader or of the cluster's status. */
const POINT_READS_MAX = 64;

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

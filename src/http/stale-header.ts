/** Marks the responses whose data may be out of date with the header `Raft-Stale: 1`. */

import type { KvGetOptions } from "../client/kv/types.ts";
import type { RouteContext } from "./route-context.ts";

/** Returns the options of a read with an `onStale` that records a stale result in `context`. */
export function trackStale<Options extends KvGetOptions>(
  context: RouteContext,
  options: Options,
): Options {
  if (options.stale !== true) return options;
  return { ...options, onStale: () => context.set("isStale", true) };
}

/** Adds the header to a response of any status, if the request's read has had a stale result. */
export function markIfStale(context: RouteContext, response: Response): Response {
  if (context.get("isStale") === true) response.headers.set("raft-stale", "1");
  return response;
}

/** The types that the route handlers share. */

import type { Context, Hono } from "hono";
import type { RaftClient } from "../client/client.ts";
import type { Clock } from "../os/clock.ts";
import type { ParentNode } from "./parent-node.ts";
import type { HttpExchange } from "./transfer-budget.ts";

export interface RouteDependencies {
  readonly client: Pick<RaftClient, "send" | "pages" | "entry" | "leader" | "status">;
  /** The node that started this gateway; null for `raft http` and `raft up --local`. */
  readonly node: ParentNode | null;
  readonly version: string;
  readonly clock: Clock;
}

export type Router = Hono<{ Bindings: HttpExchange }>;
export type RouteContext = Context<{ Bindings: HttpExchange }>;

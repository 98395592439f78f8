/** The types that the route handlers share. */

import type { Context, Hono } from "hono";
import type { RaftClient } from "../client/client.ts";
import type { Clock } from "../os/clock.ts";
import type { OwnNode } from "./parent-node.ts";
import type { Exchange } from "./transfer-budget.ts";

export interface Answering {
  readonly client: Pick<RaftClient, "send" | "pages" | "entry" | "leader" | "status">;
  /** The node that started this gateway; null for `raft http` and `raft up --local`. */
  readonly node: OwnNode | null;
  readonly version: string;
  readonly clock: Clock;
}

export type Routes = Hono<{ Bindings: Exchange }>;
export type RouteContext = Context<{ Bindings: Exchange }>;

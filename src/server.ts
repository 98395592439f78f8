/**
 * The entry point of the package `raft-lan-server`, which runs a node as a child of the calling
 * process, on Node.js and on Bun. Cluster keys and `RaftError` come from `raft-lan`.
 */

export type { RunningNode } from "./npm/node-process.ts";
export { startNode, type StartOptions } from "./npm/start-node.ts";
export type { NodeEnd, NodeEvent } from "./node/events.ts";
export { StartError, type StartErrorCode } from "./node/start-error.ts";
export { DEFAULT_TIMINGS, type NodeMetrics, type NodeStats } from "./node/types.ts";

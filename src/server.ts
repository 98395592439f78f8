/**
 * The entry point `raft-lan/server`, which runs a node inside the calling process. A node needs
 * Bun. On Node.js this module loads, but `startNode` fails with `UNSUPPORTED_RUNTIME`.
 */

export { startNode, type StartOptions } from "./library/start-node.ts";
export type { NodeEnd, NodeEvent } from "./node/events.ts";
export { StartError, type StartErrorCode } from "./node/start-error.ts";
export { DEFAULT_TIMINGS, type RunningNode } from "./node/types.ts";

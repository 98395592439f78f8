/**
 * Defines the requests between a program that has called `startNode` and the process of its node.
 * They use the `Pipe` of the services. Both sides are the same release, so they need no versions.
 */

import type { Address } from "../base/hosts.ts";
import type { WallMs } from "../base/types.ts";
import type { NodeEnd, NodeEvent } from "../node/events.ts";
import type { StartErrorCode } from "../node/start-error.ts";
import type { NodeMetrics, NodeOptions, NodeStats } from "../node/types.ts";
import type { NodeReport } from "../formats/status-report.ts";
import type { PipeCodec } from "../service/pipe.ts";

/** The encoding of the requests. Node.js and Bun cannot read each other's structured clones. */
export const JSON_CODEC: PipeCodec = {
  serialize: (message) => Buffer.from(JSON.stringify(message)),
  deserialize: (bytes) => JSON.parse(bytes.toString()) as unknown,
};

/** The complete options of `startNode`, without its callbacks. */
export type ProgramSettings = Pick<
  NodeOptions,
  | "id"
  | "dataDir"
  | "initialVoters"
  | "peers"
  | "listen"
  | "port"
  | "loopbackOnly"
  | "isInsecure"
  | "mtuBytes"
  | "timings"
  | "multicastPort"
> & {
  readonly cluster: string;
  /** The cluster key in the format of a key file, or null if the cluster has none. */
  readonly keyText: string | null;
};

/** The requests that the program handles. */
export type ProgramMethods = {
  readonly settings: () => ProgramSettings;
  readonly started: (address: Address) => void;
  /** Announces a `StartError`. The process then exits. */
  readonly failed: (code: StartErrorCode, summary: string) => void;
  readonly event: (event: NodeEvent, wallMs: WallMs) => void;
  readonly beforeStop: () => Promise<void>;
  /** Announces why the node has ended. The process then exits. */
  readonly ended: (end: NodeEnd) => void;
};

/** The requests that the node's process handles, once it has announced its start. */
export type NodeMethods = {
  readonly stop: () => void;
  readonly report: () => NodeReport;
  /** Returns the statistics. Their histograms arrive as plain objects. */
  readonly stats: () => NodeStats;
  readonly metrics: () => Promise<NodeMetrics>;
};

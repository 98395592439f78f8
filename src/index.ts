/** The public library: a client of a cluster, a node in this process, and the types of what they
 *  give and take. */

import { version } from "../package.json";
import { DISCOVERY_PORT } from "./base/hosts.ts";
import { startNode as start } from "./node/start.ts";
import { DEFAULT_TIMINGS, type NodeOptions, type RunningNode } from "./node/types.ts";
import { systemEntropy } from "./os/entropy.ts";
import { generateKey as generateKeyFrom, type ClusterKey } from "./transport/key.ts";

export { RaftClient } from "./client/client.ts";
export type { AcquireResult, AcquireOptions, RenewOptions } from "./client/leases.ts";
export type { Entry, Session } from "./client/session.ts";
export {
  type ClusterStatus,
  type DiscoveredCluster,
  type RetentionInfo,
  type LeaderInfo,
  type LogEntry,
  type LogPage,
  type UnreachableDetails,
  type AppendResult,
  type NodeStatus,
} from "./client/types.ts";
export {
  isRaftError,
  RaftError,
  type RaftErrorCode,
  type RaftErrorDetails,
} from "./client/errors.ts";
export {
  type ClientOptions,
  type FollowOptions,
  type JoinOptions,
  type LogOptions,
  type SendOptions,
} from "./client/options.ts";
export { unauthenticatedKey } from "./transport/key.ts";
export { parseKeyFile, formatKeyFile } from "./transport/key-file.ts";
export type { ClusterKey } from "./transport/key.ts";
export type { Address } from "./base/hosts.ts";
export type { HeldLock, LeaseChange, LeaseKind, Lease } from "./protocol/leases.ts";
export type { ClusterId, RetentionPolicy, LogIndex, NodeId, Term, WallMs } from "./base/types.ts";
export type { Configuration, Member } from "./raft/types.ts";
export type { NodeReport, PeerReport } from "./protocol/status-report.ts";
export { type LeaseAction, LeaseDeadlines } from "./supervisor/lease-deadlines.ts";
export { DEFAULT_TIMINGS, StartError, type NodeOptions, type RunningNode } from "./node/types.ts";
export type { Fact } from "./diagnostics/diagnostics.ts";
export type { PeerName } from "./diagnostics/format.ts";
export type { NodeEnd, NodeEvent } from "./node/events.ts";

/** A fresh secret for a cluster of that name; `formatKeyFile` makes a file of it. */
export function generateKey(cluster: string): ClusterKey {
  return generateKeyFrom(cluster, systemEntropy);
}

/** Id, key and directory must be given; the rest is as `raft up` has it without flags, and
 *  silent. */
export type StartOptions = Pick<NodeOptions, "id" | "key" | "dataDir"> & Partial<NodeOptions>;

/** Starts a node in this process. Throws StartError when the directory, the port or the id cannot
 *  be had.
 *
 *  The directory is locked and read without a pause, and whatever else runs in this process stands
 *  still meanwhile, another node of it too: while its log is read; for 0.3 s where somebody holds
 *  it; for at most 6 s where a program that was looking at it has been suspended. `raft up` gives
 *  each node a process of its own. */
export function startNode(options: StartOptions): Promise<RunningNode> {
  return start({ ...DEFAULTS, ...options });
}

const DEFAULTS = {
  initialVoters: [1, 2, 3],
  foundersTyped: false,
  dataDirTyped: null,
  peers: [],
  listen: null,
  port: null,
  loopbackOnly: false,
  mtuBytes: null,
  timings: DEFAULT_TIMINGS,
  multicastPort: DISCOVERY_PORT,
  verbose: false,
  executable: "raft",
  version,
  onEvent: () => undefined,
} as const satisfies Partial<NodeOptions>;

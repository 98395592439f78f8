/**
 * The public API of the library: a client for a cluster, a node that runs inside the calling
 * process, and the functions that create keys. No other module is part of the API.
 *
 * Every function validates its arguments and reports an invalid one as a `RaftError` with the code
 * `INVALID_ARGUMENT`.
 *
 * @example
 * const key = unauthenticatedKey("demo");
 * const node = await startNode({ id: 1, key, dataDir: "demo-data", initialVoters: [1] });
 * const client = await RaftClient.connect({ key });
 * await client.send("hello");
 * await client.close();
 * await node.stop();
 */

export type { Address } from "./base/hosts.ts";
export type { ClusterId, LogIndex, NodeId, RetentionPolicy, Term, WallMs } from "./base/types.ts";
export { RaftClient } from "./client/client.ts";
export {
  isClusterReplaced,
  isRaftError,
  RaftError,
  type RaftErrorCode,
  type RaftErrorDetails,
} from "./client/errors.ts";
export type { AcquireOptions, AcquireResult, JobResult, RenewOptions } from "./client/leases.ts";
export type {
  AddMemberOptions,
  CallOptions,
  ClientOptions,
  FollowOptions,
  JoinOptions,
  LeaderOptions,
  LogOptions,
  PagesOptions,
  SendOptions,
  SetRetentionOptions,
  StopOptions,
} from "./client/options.ts";
export type {
  AppendResult,
  ClusterStatus,
  DiscoveredCluster,
  LeaderInfo,
  LogEntry,
  LogPage,
  NodeStatus,
  RetentionInfo,
  TransferResult,
  UnreachableDetails,
} from "./client/types.ts";
export { formatKeyFile, generateKey, parseKeyFile, unauthenticatedKey } from "./library/keys.ts";
export { startNode, type StartOptions } from "./library/start-node.ts";
export { StartError, type StartErrorCode } from "./node/start-error.ts";
export { DEFAULT_TIMINGS, type RunningNode } from "./node/types.ts";
export type { Configuration, Member, RaftTimings } from "./raft/types.ts";
export type { Entry, Session } from "./client/session.ts";
export type { ClusterKey } from "./transport/key.ts";
export type { HeldLock, LeaseChange, LeaseKind, Lease } from "./protocol/leases.ts";
export type { NodeReport, PeerReport } from "./protocol/status-report.ts";
export { type LeaseAction, LeaseDeadlines } from "./client/lease-deadlines.ts";
export type { Diagnostic } from "./diagnostics/diagnostics.ts";
export type { PeerName } from "./diagnostics/format.ts";
export type { NodeEnd, NodeEvent } from "./node/events.ts";

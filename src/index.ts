/**
 * The main entry point of the package `raft-lan`: a client for a cluster, and the functions that
 * create keys. It runs on Node.js and on Bun, so nothing that it imports may load a `bun:` module.
 * The other entry points are server.ts and testing.ts.
 *
 * Every function validates its arguments and reports an invalid one as a `RaftError` with the code
 * `INVALID_ARGUMENT`.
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
export type * from "./client/kv/types.ts";
export type {
  AddMemberOptions,
  CallOptions,
  ClientOptions,
  ConnectOptions,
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
  BackupStatus,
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
export { formatKeyFile, generateKey, parseKeyFile, unauthenticatedKey } from "./npm/keys.ts";
export type { Configuration, Member, RaftTimings } from "./raft/types.ts";
export type { Entry, Session } from "./client/session.ts";
export type { StateMachineReplica } from "./client/state-machine/replica.ts";
export type {
  ReplicaReadOptions,
  ReplicateOptions,
  SnapshotData,
  StateMachine,
} from "./client/state-machine/types.ts";
export type { ClusterKey } from "./network/transport/key.ts";
export type { HeldLock, LockInfo } from "./client/lock/keys.ts";
export type { NodeReport, PeerReport, ServiceReport, StoreUsage } from "./formats/status-report.ts";
export type { LockCallback, WithLockOptions } from "./client/lock/with-lock.ts";
export type { Diagnostic } from "./diagnostics/diagnostics.ts";
export type { PeerName } from "./diagnostics/format.ts";

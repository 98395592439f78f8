/** The basic types that all folders share: IDs, log positions, times and cluster-wide settings. */

/** The number that the user assigns to a node, from 1 to 999. */
export type NodeId = number;

/** A Raft term (§5.1). Terms start at 1, and 0 means that there has been no term yet. */
export type Term = number;

/** The position of an entry in the log (§5.3). Indexes start at 1, and 0 means no entry. */
export type LogIndex = number;

/**
 * The random ID of a data directory, as 32 lowercase hex digits. A wiped or copied directory gets a
 * new incarnation, so that the cluster does not mistake it for the original member.
 */
export type Incarnation = string;

/** The random ID of one run of a process, as 32 lowercase hex digits. */
export type BootId = string;

/** The first 16 bytes of the SHA-256 hash of a cluster's bootstrap record, as 32 hex digits. */
export type ClusterId = string;

/** A time in milliseconds on a monotonic clock. Only differences between two times matter. */
export type MonotonicMs = number;

/** A wall-clock time in milliseconds since 1970. The wall clock can jump in either direction. */
export type WallMs = number;

/** Identifies one run of one node. Every vote and acknowledgment is bound to such an identity. */
export interface NodeIdentity {
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  readonly bootId: BootId;
}

/**
 * The permanent definition of a cluster, from which its cluster ID is computed. Every initial
 * member must derive the same record independently, so it contains no local data such as a time.
 */
export interface BootstrapRecord {
  /** The name of the cluster. */
  readonly cluster: string;
  /** The nodes that created the cluster, sorted by node ID. */
  readonly initialMembers: readonly { readonly id: NodeId; readonly incarnation: Incarnation }[];
  /** The log from which the cluster was restored or recovered. Null if it started with no log. */
  readonly predecessor: Predecessor | null;
}

/** Describes the log that a cluster inherited through `raft restore` or `raft recover`. */
export interface Predecessor {
  /** The ID of the cluster that first created the log, even if the log was restored many times. */
  readonly clusterId: ClusterId;
  /** The index from which the cluster inherited all user entries. Earlier ones count as trimmed. */
  readonly firstIndex: LogIndex;
  /** The index of the last inherited entry. */
  readonly index: LogIndex;
  /** The term of the last inherited entry. */
  readonly term: Term;
  /** The checksum of the last inherited record. */
  readonly checksum: number;
  /**
   * The last index that the cluster skips after `index`. formats/successor.ts explains
   * why.
   */
  readonly gapEnd: LogIndex;
  /** The time from which `gapEnd` was derived, or null if the clock was unusable. */
  readonly clockMs: WallMs | null;
  /** The gaps that earlier restores and recoveries have left in the inherited log, oldest first. */
  readonly earlierGaps: readonly IndexGap[];
}

/** An inclusive range of indexes that a restore or recovery has skipped. */
export interface IndexGap {
  readonly from: LogIndex;
  readonly to: LogIndex;
}

/** The limits beyond which the cluster deletes its oldest entries automatically. */
export interface RetentionPolicy {
  /** The size limit in bytes, counted over the log's records instead of its files. Null if none. */
  readonly bytes: number | null;
  /** The age limit for entries in milliseconds. Null if there is no age limit. */
  readonly ageMs: number | null;
}

/**
 * Runs a node's callback for an external event, such as a timer, a datagram or a completed write.
 * If the callback throws, the runner stops the node instead of passing on the exception.
 */
export type CallbackRunner = (run: () => void) => void;

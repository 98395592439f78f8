/** Defines the results that the methods of `RaftClient` return. */

import type { Address } from "../base/hosts.ts";
import type { RetentionPolicy, LogIndex, NodeId, Term, WallMs } from "../base/types.ts";
import type { StoreRetention } from "../diagnostics/request-failures.ts";
import type { Diagnostic } from "../diagnostics/diagnostics.ts";
import type { InitialVotersGroup } from "../diagnostics/messages/bootstrap.ts";
import type { RelativeVersion } from "../network/discovery/beacon.ts";
import type { RevocationChange } from "../formats/revocations.ts";
import { type SnapshotDeclaration } from "../formats/store-log.ts";
import type { NodeReport, SuccessorNode } from "../formats/status-report.ts";
import type { Configuration, Member } from "../raft/types.ts";

/** The result of a successful append. */
export interface AppendResult {
  /** The index of the first appended entry. The other entries follow at consecutive indexes. */
  readonly index: LogIndex;
  /** The number of appended entries. */
  readonly count: number;
  /** The term in which the entries were appended. */
  readonly term: Term;
  /** The timestamp that the leader gave the entries, in milliseconds since the Unix epoch. */
  readonly timeMs: WallMs;
  /** True if an earlier call with the same request ID had already appended the entries. */
  readonly duplicate: boolean;
  /** The IDs of the nodes that had synced the entries to disk when the leader acknowledged them. */
  readonly persistedOn: readonly NodeId[];
  /** The time from the call to the acknowledgment, in milliseconds. */
  readonly tookMs: number;
  /**
   * For a command with a result, the first index and the encoded results of its whole record.
   *
   * @internal
   */
  readonly response?: { readonly index: LogIndex; readonly results: Uint8Array | null };
}

/** One committed entry of the log. */
export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  /** The timestamp that the leader gave the entry, in milliseconds since the Unix epoch. */
  readonly timeMs: WallMs;
  /**
   * "entry" if a client appended the entry. The other kinds are internal entries, which a read
   * returns only with the `all` option.
   */
  readonly kind:
    | ("entry" | "noop" | "configuration" | "trim" | "retention" | "format" | "backup")
    | ("copy" | "cleaning" | "revocation")
    | ("command" | "chunk" | "snapshot" | "clear");
  /** The entry's payload. */
  readonly bytes: Uint8Array;
  /** The new membership of the cluster. Set only if `kind` is "configuration". */
  readonly configuration?: Configuration;
  /** The index before which all entries were deleted. Set only if `kind` is "trim". */
  readonly firstEntry?: LogIndex;
  /** The index before which only user entries remain. Set only if `kind` is "cleaning". */
  readonly cleanedBefore?: LogIndex;
  /** The new retention policy. Set only if `kind` is "retention". */
  readonly retention?: RetentionPolicy;
  /**
   * The oldest release of raft that can read the log after this entry, such as 2003004 for version
   * 2.3.4. Set only if `kind` is "format".
   */
  readonly format?: number;
  /** The last index of the backup that was completed. Set only if `kind` is "backup". */
  readonly backedUpTo?: LogIndex;
  /** The change to the revoked certificates. Set only if `kind` is "revocation". */
  readonly revocationChange?: RevocationChange;
  /** The snapshot of the key-value store that is now complete. Set only if `kind` is "snapshot". */
  readonly snapshot?: SnapshotDeclaration;
  /** The revision at which the emptied store begins. Set only if `kind` is "clear". */
  readonly clear?: { readonly revision: number };
}

/**
 * A batch of consecutive entries. Reading pages is faster than reading single entries, because
 * awaiting a promise takes longer than decoding a small entry. A page is valid only until you
 * request the next page.
 */
export interface LogPage {
  /**
   * The index at which to continue reading. Never compute it from an entry's index: the page may
   * end with internal entries, and indexes jump after a restore or recovery.
   */
  readonly next: LogIndex;
  /**
   * True if the node that served this page has not learned the commit index from a leader, as after
   * a restart without a quorum. A stale read may then lack the node's latest entries.
   */
  readonly isCommitUnknown?: boolean;
  /** Returns copies of the entries in this page. The result may be empty. */
  entries(): readonly LogEntry[];
  /**
   * Returns the payloads of all entries in this page, each followed by a newline.
   *
   * To avoid an allocation, this method overwrites the page's own buffer. Do not call `lines` or
   * `entries` on this page afterward.
   */
  lines(): Uint8Array;
}

/** The retention policy of a cluster, and the part of the log that the cluster still stores. */
export interface RetentionInfo {
  readonly policy: RetentionPolicy;
  /**
   * The size above which the log is cleaned, in bytes, or null if `policy` has a size limit. A
   * cleaning deletes old internal entries, such as the commands of the store, and no user entry.
   */
  readonly defaultLimitBytes: number | null;
  /**
   * The entries that the key-value store needs to rebuild its state, or null if it has never been
   * used. The cluster does not trim those entries, whatever the retention policy says.
   */
  readonly store: StoreRetention | null;
  /** The index of the oldest retained entry. A read of an earlier index fails with `TRIMMED`. */
  readonly firstIndex: LogIndex;
  /** The index from which the log also has all internal entries. It is at least `firstIndex`. */
  readonly cleanedBefore: LogIndex;
  /** The index of the last committed entry, which may be an internal entry. */
  readonly lastIndex: LogIndex;
  /** The ranges of indexes (inclusive) that a restore or recovery skipped. They have no entries. */
  readonly gaps: readonly { readonly from: LogIndex; readonly to: LogIndex }[];
  /** The size of the log's records on each node's disk. */
  readonly bytes: number;
}

/**
 * The state of one node. A nullable field is null if its value is not known, for example because
 * the node is unreachable.
 */
export interface NodeStatus {
  readonly id: NodeId;
  /** The node's role in the configuration, or "none" if the node is not a member. */
  readonly member: Member["role"] | "none";
  /**
   * The node's current state. A "waiting" node is waiting for the bootstrap. An "undiscovered" node
   * is an initial member that no other node has connected to yet.
   */
  readonly role:
    | "leader"
    | "follower"
    | "pre-candidate"
    | "candidate"
    | "waiting"
    | "non-member"
    | "unreachable"
    | "undiscovered";
  readonly term: Term | null;
  readonly lastIndex: LogIndex | null;
  readonly commitIndex: LogIndex | null;
  /** The number of committed entries by which the node lags behind the leader. */
  readonly lag: number | null;
  /** The time since another node last received a message from this node, in milliseconds. */
  readonly lastContactMs: number | null;
  /** The time of day at which another node last received a message from this node. */
  readonly lastContactWallMs: WallMs | null;
  /**
   * Whether the node responds to this client, or was in contact with another node within the last
   * few heartbeat intervals. A reachable voter counts toward the quorum even if this client cannot
   * reach it.
   */
  readonly reachable: boolean;
  /**
   * The nodes that still receive this node's messages although it cannot communicate with the
   * leader in at least one direction. Null unless the node is cut off from the leader in this way.
   */
  readonly cutOff: readonly NodeId[] | null;
  /** Whether the node is unreachable because it announced a graceful shutdown. */
  readonly stopped: boolean;
  /** The round-trip time between the leader and the node, in milliseconds. */
  readonly rttMs: number | null;
  /** The typical duration of a sync of the node's log to disk, in milliseconds. */
  readonly fsyncMs: number | null;
  /** The longest stall of the node's event loop since the node started, in milliseconds. */
  readonly longestPauseMs: number | null;
  /** The election timeout in effect on the node, in milliseconds. Null if it is unknown. */
  readonly electionTimeoutMs: number | null;
  /**
   * The reason why the node uses a longer election timeout than the configured one, such as "a
   * commit took 900 ms". Null if it uses the configured timeout.
   */
  readonly electionTimeoutReason: string | null;
  /**
   * The time by which the node's wall clock is ahead of the client's, in milliseconds. It is
   * negative if the clock is behind, and too low by the time that the node's report took to arrive.
   */
  readonly clockOffsetMs: number | null;
  readonly address: Address | null;
  /** The name of the node's machine, such as "lab-07". */
  readonly host: string | null;
  readonly uptimeMs: number | null;
  readonly version: string | null;
  /** The index from which the node's log is complete. Before it, only user entries may remain. */
  readonly firstIndex: LogIndex | null;
  /** The reason why the node must not vote at present. Null if the node may vote. */
  readonly votingDisabledReason: string | null;
  /**
   * Whether the node's disk has lost entries that the node had acknowledged. Such a node must be
   * wiped and replaced.
   */
  readonly lostData: boolean;
  /** Whether the node's data directory is on a network file system. */
  readonly networkDisk: boolean;
  /**
   * Whether the node has too little free disk space for new entries. Such a node still votes, but
   * entries must commit without it.
   */
  readonly diskFull: boolean;
  /**
   * The time for which the node has stored nothing although it has entries to store, in
   * milliseconds. For a voter, the age of the oldest committed entry that it lacks also counts, but
   * may stop growing after a minute. Null if the node is at most a few seconds behind.
   */
  readonly stalledMs: number | null;
  /** Whether the node's log has corruption that is not repaired yet. */
  readonly corrupt: boolean;
  /** The node's disk usage. Null if the node does not respond. */
  readonly disk: NodeReport["disk"] | null;
  /**
   * Set if this member is unreachable and its node ID was last used by a new cluster, which
   * `raft restore` or `raft recover` has created. It describes the node in that cluster.
   */
  readonly successor?: SuccessorNode | undefined;
}

/** The state of a cluster, merged from the status reports of its reachable nodes. */
export interface ClusterStatus {
  /** The name of the cluster. */
  readonly cluster: string;
  /** "key" if the cluster requires a cluster key, or "none" if it has no authentication. */
  readonly auth: "none" | "key";
  /** False while the cluster is still waiting for its initial members. */
  readonly bootstrapped: boolean;
  /** The ID of the leader, or null if the reachable nodes know of none. */
  readonly leader: NodeId | null;
  /** The time since the leader was elected, in milliseconds. Null if it is not known. */
  readonly leaderSinceMs: number | null;
  readonly term: Term;
  /**
   * True if there is a leader, no member is still joining, and every voter is connected to the
   * others, may vote, makes progress, and has an intact log and free disk space. No service of a
   * member may be down, and the key-value store, if there is one, must accept reads and writes. No
   * TLS port may reject its clients because of a wrong clock or an expired certificate. No member
   * may be connected to a second cluster with the same name.
   */
  readonly healthy: boolean;
  /** The number of voters in the configuration. */
  readonly voters: number;
  readonly reachableVoters: number;
  /**
   * The number of voters that may fail without loss of quorum. Only voters that meet the conditions
   * of `healthy`, apart from those on services, count toward the quorum.
   */
  readonly failureTolerance: number;
  /** The initial members that must still start before the cluster can be bootstrapped. */
  readonly waitingFor: readonly NodeId[];
  /**
   * The conflicting lists of initial members with which the nodes were started. Null if the nodes
   * agree or the cluster has been bootstrapped.
   */
  readonly disagreement: readonly InitialVotersGroup[] | null;
  /**
   * The voters that have restarted without their data. Listed only if the other voters do not form
   * a quorum.
   */
  readonly votersWithoutData: readonly NodeId[];
  /** The last complete run of `raft backup`, or null if the cluster has had none. */
  readonly lastBackup: BackupStatus | null;
  /** The state of each known node, including unreachable members and running non-members. */
  readonly nodes: readonly NodeStatus[];
  /** The unprocessed status reports from which this status was merged. */
  readonly reports: readonly NodeReport[];
}

/** The time of a complete backup, by the clock that stamps the cluster's entries. */
export interface BackupStatus {
  /** The end of the run, in milliseconds since the Unix epoch. */
  readonly timeMs: WallMs;
  /** The time since then, in milliseconds. It is negative if the cluster's clock has gone back. */
  readonly ageMs: number;
  /** True if the backup is of the cluster from which this one was restored or recovered. */
  readonly inherited: boolean;
}

/** Identifies the leader of one term. */
export interface LeaderInfo {
  readonly id: NodeId;
  /** The leader's UDP address, or null if it is not known. */
  readonly address: Address | null;
  readonly term: Term;
}

/** The leader after a successful leadership transfer. */
export interface TransferResult extends LeaderInfo {
  /** True if the requested node was already the leader, so that nothing was changed. */
  readonly wasAlreadyLeader: boolean;
}

/** A cluster that the client has discovered on the network. */
export interface DiscoveredCluster {
  /** The name of the cluster. */
  readonly cluster: string;
  /** The cluster ID (32 hex digits), or null before bootstrap. */
  readonly clusterId: string | null;
  readonly auth: "none" | "key";
  /**
   * Whether the cluster has the same name as the client's cluster but a different cluster key. Also
   * true if it uses another protocol version, because keys depend on that version.
   */
  readonly keyDiffers: boolean;
  /** The cluster's protocol version relative to the client's. Communication requires "same". */
  readonly version: RelativeVersion;
  readonly leader: { readonly id: NodeId; readonly userHost: string } | null;
  /** The initial members that must still start before the cluster can be bootstrapped. */
  readonly waitingFor: readonly NodeId[];
  readonly nodes: readonly {
    readonly id: NodeId;
    readonly userHost: string;
    readonly address: Address;
  }[];
}

/**
 * Describes an unsuccessful search for a cluster. These are the details of an `UNREACHABLE` error.
 */
export interface UnreachableDetails {
  /** The name of the cluster that the client searched for. */
  readonly cluster: string;
  /**
   * The ID of a cluster of that name which the client has ignored, because the user's nodes on this
   * machine do not belong to it. To use that cluster, pass the ID as the option `clusterId`.
   */
  readonly unrelatedClusterId?: string;
  /** "key" if the client has a cluster key, or "none" if it has no authentication. */
  readonly auth: "none" | "key";
  /** The addresses of the local network interfaces from which the client searched. */
  readonly interfaces: readonly string[];
  /** The discovery methods that the client tried, such as "multicast" and "broadcast". */
  readonly methods: readonly string[];
  /** The duration of the search. */
  readonly seconds: number;
  /** The clusters that did respond to discovery, whatever their names and keys. */
  readonly discovered: readonly DiscoveredCluster[];
  /**
   * The obstacles that the client detected, such as a firewall, a different cluster key, or a peer
   * whose host name cannot be resolved.
   */
  readonly diagnostics: readonly Diagnostic[];
}

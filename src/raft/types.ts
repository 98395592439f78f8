/**
 * Defines the values that describe a Raft node, and the arguments and results of `Core` methods.
 * Messages are in messages.ts, and the core's output is in ready.ts.
 */

import type { Random } from "../base/random.ts";
import type {
  Incarnation,
  LogIndex,
  MonotonicMs,
  NodeId,
  NodeIdentity,
  Term,
} from "../base/types.ts";

/** A node in a cluster configuration (§6). */
export interface Member {
  readonly id: NodeId;
  /**
   * The random ID of the member's data directory. A node that has the same node ID but another data
   * directory does not count as this member.
   */
  readonly incarnation: Incarnation;
  /**
   * The member's role. Only a voter counts toward a quorum. A learner only copies the log. A
   * joining member is a learner that the leader promotes to voter once it has caught up (thesis
   * §4.2.1).
   */
  readonly role: "voter" | "learner" | "joining";
}

/** The members of the cluster from a given log index onward (§6). */
export interface Configuration {
  /** The index of the configuration entry, or 0 for the initial configuration. */
  readonly index: LogIndex;
  /** The members, sorted by node ID. */
  readonly members: readonly Member[];
}

/**
 * The candidate that a node voted for. The value includes the candidate's boot ID, so that two
 * processes running from copies of one data directory cannot share a vote.
 */
export type Vote = NodeIdentity;

/**
 * The current term and vote (Figure 2). A node must sync both to disk before it sends a message
 * that depends on them.
 */
export interface HardState {
  readonly term: Term;
  /** The candidate that this node voted for in `term`. Null if this node has not voted. */
  readonly votedFor: Vote | null;
}

/**
 * A sequence of consecutive log entries that have the same term. A run ends where the next run
 * begins, or at the end of the log.
 */
export interface TermRun {
  readonly firstIndex: LogIndex;
  readonly term: Term;
}

/** The role of a node (§5.1). A pre-candidate is a node that runs a pre-vote (thesis §9.6). */
export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** An ID that the core assigns to a disk write, and that the caller reports on completion. */
export type WriteId = number;

/**
 * The changes that the caller must make to a follower's log after `Core.step` has accepted an
 * AppendEntries or InstallSnapshot message. Truncation comes before appending.
 */
export interface AppendAction {
  /** The first index to delete from the log. Null if there is no conflict. */
  readonly truncateFrom: LogIndex | null;
  /** The first index to append from the message's records. Null if no record is new. */
  readonly appendFrom: LogIndex | null;
  /** True if the caller must replace the whole log with the snapshot in the message. */
  readonly installSnapshot: boolean;
}

/** The heartbeat interval and the range of the election timeout (§5.2, §5.6). */
export interface RaftTimings {
  /** The interval between heartbeats in milliseconds. It must be less than `electionMinMs`. */
  readonly heartbeatMs: number;
  /** The shortest election timeout in milliseconds. */
  readonly electionMinMs: number;
  /** The exclusive upper bound of the random election timeout, in milliseconds. */
  readonly electionMaxMs: number;
}

/** The limits that a leader applies to replication and to new proposals. */
export interface RaftLimits {
  /** The maximum number of unacknowledged bytes per follower. A lagging one gets 50% more. */
  readonly maxInflightBytes: number;
  /** The maximum size of the records in one AppendEntries message, unless one record is larger. */
  readonly maxAppendBytes: number;
  /** The maximum total size of uncommitted proposals. Further proposals are rejected as "busy". */
  readonly maxUncommittedBytes: number;
  /** The maximum number of uncommitted entries. Further proposals are rejected as "busy". */
  readonly maxUncommittedEntries: number;
}

/** The settings of a Raft core, and the state that the node recovered from disk. */
export interface CoreOptions {
  /** The identity of the local process. */
  readonly self: NodeIdentity;
  /** The term and vote that are stored on disk. */
  readonly hardState: HardState;
  /** The index of the last trimmed entry, which precedes the first entry in the log. */
  readonly baseIndex: LogIndex;
  /** The term of the entry at `baseIndex`. */
  readonly baseTerm: Term;
  /** The terms of the entries in the log, in log order. */
  readonly termRuns: readonly TermRun[];
  /** The index of the last entry in the log, or `baseIndex` if the log is empty. */
  readonly lastIndex: LogIndex;
  /**
   * The last index that is synced to disk. The default is `lastIndex`. It is lower at the first
   * start of a recovered cluster, whose first record is still in memory.
   */
  readonly durableIndex?: LogIndex;
  /**
   * The configuration as of `baseIndex`, followed by every configuration entry in the log. The list
   * is never empty.
   */
  readonly configurations: readonly Configuration[];
  /** The highest index that the node knows to be committed. It is at least `baseIndex`. */
  readonly commitIndex: LogIndex;
  /**
   * The commit index that this node must reach before it votes or campaigns, because its log was
   * corrupt and may lack acknowledged entries. It is 0 if the log is intact.
   */
  readonly minCommitIndexToVote: LogIndex;
  /**
   * False if a corrupt part of the log may contain a membership change. In that case `termRuns` and
   * `configurations` are only estimates, and the node neither votes nor campaigns until
   * `Core.reportLogRepaired` is called. The default is true.
   */
  readonly isLogStateKnown?: boolean;
  readonly timings: RaftTimings;
  readonly limits: RaftLimits;
  /** True to never lengthen the election timeout. Tests set this to provoke more elections. */
  readonly isTimeoutFixed?: boolean;
  /** The seed for the random election timeouts. */
  readonly seed: number;
  /** The source of the random election timeouts, in place of a generator that uses `seed`. */
  readonly random?: Random | undefined;
  /** The current time on the monotonic clock. */
  readonly nowMs: MonotonicMs;
}

/** The result of `Core.propose`: the position of the new entries, or the reason for rejection. */
export type ProposeResult =
  | { readonly ok: true; readonly firstIndex: LogIndex; readonly term: Term }
  | { readonly ok: false; readonly reason: "not leader" | "busy" | "transferring" };

/**
 * A requested change to the cluster's members (thesis §4.1).
 *
 * No change creates a voter directly. "add" and "promote" create a joining member, which the leader
 * promotes to voter once it has caught up.
 */
export type MembershipChange =
  | { readonly type: "add"; readonly id: NodeId; readonly incarnation: Incarnation }
  | { readonly type: "addLearner"; readonly id: NodeId; readonly incarnation: Incarnation }
  | { readonly type: "promote"; readonly id: NodeId }
  | { readonly type: "demote"; readonly id: NodeId }
  | { readonly type: "remove"; readonly id: NodeId }
  /**
   * Replaces a member with a node that has the same ID and a new data directory. A learner remains
   * a learner, and any other member becomes a joining member.
   */
  | { readonly type: "replace"; readonly id: NodeId; readonly incarnation: Incarnation };

/** The result of `Core.proposeConfiguration`: the new configuration, or a rejection. */
export type ConfigurationResult =
  | { readonly ok: true; readonly configuration: Configuration; readonly term: Term }
  | {
      readonly ok: false;
      /**
       * The kind of rejection. A "retryable" change may succeed later. An "invalid" change cannot
       * be applied to the current members.
       */
      readonly kind: "not leader" | "retryable" | "invalid";
      /** An explanation for the user. */
      readonly reason: string;
    };

/** The result of `Core.transferLeadership`. */
export interface TransferStartResult {
  /** True if this call started a leadership transfer. */
  readonly ok: boolean;
  /** An explanation for the user. */
  readonly reason: string;
  /**
   * The ID of the transferee, even if an earlier call started the transfer. Null if no transfer is
   * in progress.
   */
  readonly to: NodeId | null;
}

/**
 * Defines the output of the Raft core. The core performs no I/O, so it describes the writes and
 * sends that it needs in a `Ready` value, as etcd's Raft library does.
 */

import type { LogIndex, NodeId, NodeIdentity, Term } from "../base/types.ts";
import type { RaftMessage } from "./messages.ts";
import type { Configuration, HardState, Member, Role, WriteId } from "./types.ts";

/**
 * The work that the Raft core has produced since the previous call to `Core.takeReady`.
 *
 * README.md describes the order in which the caller must process the fields.
 */
export interface Ready {
  /**
   * A term and vote that the caller must sync to disk and then report with
   * `Core.reportHardStateWriteDone`. At most one such write is in progress at a time.
   */
  readonly hardState: { readonly writeId: WriteId; readonly hardState: HardState } | null;
  /**
   * Messages that the caller may send immediately. The core holds back any message that depends on
   * an unfinished disk write.
   */
  readonly messages: readonly OutgoingMessage[];
  /** AppendEntries messages that the caller must fill with records from the log and send. */
  readonly sends: readonly SendAction[];
  /** The followers that need trimmed entries. The caller must send an InstallSnapshot to each. */
  readonly snapshots: readonly {
    readonly to: NodeId;
    readonly term: Term;
    readonly round: number;
  }[];
  /** The new commit index. Null if the commit index has not advanced. */
  readonly committed: LogIndex | null;
  /**
   * The results of `Core.readIndex` calls. The caller may serve each read from the log up to
   * `index`. A null `index` means that the read failed and can be retried, because this node lost
   * leadership or did not commit an entry of its term in time.
   */
  readonly reads: readonly { readonly readId: number; readonly index: LogIndex | null }[];
  /** State changes that the caller may log or react to. */
  readonly events: readonly CoreEvent[];
  /**
   * An entry that the leader created itself. The core already counts the entry as part of the log,
   * so the caller must append it before any other entry.
   */
  readonly coreEntry: CoreEntry | null;
}

/**
 * An entry that the leader's core creates by itself: either the no-op that starts its term (§8), or
 * the configuration that promotes a joining member to voter. The caller proposes all other internal
 * entries, such as trims and cleanings.
 */
export interface CoreEntry {
  readonly index: LogIndex;
  readonly term: Term;
  /** The members of the new configuration. Null for a no-op entry. */
  readonly members: readonly Member[] | null;
}

/** A Raft message and its destination. */
export interface OutgoingMessage {
  readonly to: NodeId;
  /**
   * The process that sent the request, if the message is a reply. The caller must deliver the reply
   * only to that process, because a restarted process could mistake it for a reply to its own
   * request. Null if the message is for whichever process runs member `to`.
   */
  readonly replyTo: NodeIdentity | null;
  readonly message: RaftMessage;
}

/**
 * An instruction to read records from the log and send them in an AppendEntries message.
 *
 * The caller drops the instruction if the core's term is no longer `term`. Otherwise it sends the
 * message, even if there are no records to send, and then calls `Core.reportSent`.
 */
export interface SendAction {
  readonly to: NodeId;
  readonly term: Term;
  readonly round: number;
  /** The first index to send. The message starts with the record that contains this entry. */
  readonly fromIndex: LogIndex;
  /**
   * The size limit for the records in bytes, which can be 0 or less. The first record is sent even
   * if it is larger.
   */
  readonly maxBytes: number;
  /** The leader's commit index, to be sent as `leaderCommit`. */
  readonly commitIndex: LogIndex;
}

/** A decision or state change of the Raft core that the node may log or react to. */
export type CoreEvent =
  /** The role of this node changed. `votes` lists the nodes that elected a new leader. */
  | {
      readonly type: "role";
      readonly role: Role;
      readonly term: Term;
      readonly reason: string;
      readonly votes: readonly NodeId[];
    }
  /** This node learned of a new leader, or no longer knows a leader. */
  | {
      readonly type: "leader";
      readonly leader: NodeId | null;
      readonly term: Term;
      readonly reason: string;
    }
  /** This node decided on a request for a vote (§5.2) or a pre-vote (thesis §9.6). */
  | ({
      readonly type: "vote";
      readonly isPreVote: boolean;
      readonly candidate: NodeId;
      /** The term for which the candidate requested the vote. */
      readonly term: Term;
    } & VoteDecision)
  /**
   * This pre-candidate paused its campaign for `durationMs`, so that the pre-candidate `to`, which
   * has a lower ID, can win without a split vote.
   */
  | { readonly type: "yield"; readonly to: NodeId; readonly durationMs: number }
  /** A configuration was appended, was committed, or was restored by a log truncation. */
  | {
      readonly type: "configuration";
      readonly configuration: Configuration;
      readonly reason: "appended" | "committed" | "rolled back";
    }
  /** The leader sent the first TimeoutNow of a leadership transfer, or the transfer timed out. */
  | {
      readonly type: "transfer";
      readonly to: NodeId;
      readonly outcome: "ordered" | "timed out";
    }
  /** A follower deleted a conflicting entry and all that follow it (§5.3). */
  | {
      readonly type: "truncated";
      readonly firstIndex: LogIndex;
      readonly lastIndex: LogIndex;
      /** The term of the deleted entry at `firstIndex`. */
      readonly localEntryTerm: Term;
      /** The term of the leader's entry at `firstIndex`. */
      readonly leaderEntryTerm: Term;
    }
  /** The disk of node `peer`, which may be this node, lost acknowledged entries. */
  | {
      readonly type: "lostData";
      readonly peer: NodeId;
      readonly matchIndex: LogIndex;
      readonly durableIndex: LogIndex;
    }
  /** The local log and the log of node `peer` have different entries at the committed `index`. */
  | { readonly type: "diverged"; readonly peer: NodeId; readonly index: LogIndex };

/** A voter's decision on a request for a vote or a pre-vote, and the rule that determined it. */
export type VoteDecision =
  /** The candidate's log is at least as up to date as the voter's (§5.4.1). */
  | ({ readonly result: "granted"; readonly reason: "log up to date" } & LogComparison)
  /** The voter has already voted for this candidate in this term, and repeats its reply. */
  | { readonly result: "granted"; readonly reason: "repeated request" }
  /** The voter's log is more up to date than the candidate's (§5.4.1). */
  | ({ readonly result: "rejected"; readonly reason: "log outdated" } & LogComparison)
  /**
   * The requested term is below the voter's term (§5.1). A pre-vote is also rejected if the terms
   * are equal, because it asks about a term that has not begun yet.
   */
  | { readonly result: "rejected"; readonly reason: "stale term"; readonly currentTerm: Term }
  /** The voter has voted for another candidate in this term, possibly for itself (§5.2). */
  | { readonly result: "rejected"; readonly reason: "already voted"; readonly votedFor: NodeId }
  /** The voter has not voted in this term, but knows that the term already has a leader. */
  | { readonly result: "rejected"; readonly reason: "term has leader"; readonly leader: NodeId }
  /** The voter's log is corrupt or incomplete. `detail` is a clause such as "its disk lost ...". */
  | { readonly result: "rejected"; readonly reason: "voting disabled"; readonly detail: string }
  /**
   * The voter is the leader, or has heard from the leader within the shortest election timeout
   * (thesis §4.2.3).
   */
  | { readonly result: "deferred"; readonly reason: "live leader"; readonly leader: NodeId }
  /** The voter does not vote, because a restored or recovered cluster may have replaced its own. */
  | { readonly result: "deferred"; readonly reason: "abstaining" };

/** The last entries of the two logs that a voter compares (§5.4.1). */
export interface LogComparison {
  readonly candidateLastTerm: Term;
  readonly candidateLastIndex: LogIndex;
  readonly voterLastTerm: Term;
  readonly voterLastIndex: LogIndex;
}

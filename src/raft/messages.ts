/**
 * Defines the messages that Raft nodes exchange (Figure 2).
 *
 * The paper describes RPCs. Here, a request and its reply are separate messages, and the network
 * may lose, duplicate, delay or reorder them. Every request therefore has a sequence number, called
 * its round, which the reply echoes.
 */

import type { LogIndex, Term } from "../base/types.ts";
import type { Configuration, Member } from "./types.ts";

/** Any message that the Raft core sends or receives. */
export type RaftMessage =
  | PreVote
  | PreVoteReply
  | RequestVote
  | RequestVoteReply
  | AppendEntries
  | AppendEntriesReply
  | Heartbeat
  | HeartbeatReply
  | LostData
  | TimeoutNow
  | InstallSnapshot;

/** The fields that all Raft messages have. */
interface MessageBase<Type extends string> {
  readonly type: Type;
  /** The sender's current term. The pre-vote messages document their exceptions. */
  readonly term: Term;
  /**
   * A sequence number that a leader or candidate increases for each request or broadcast. A reply
   * echoes the number, so that the requester can recognize late and duplicate replies.
   */
  readonly round: number;
}

/** A candidate's request for a vote (§5.2). */
export interface RequestVote extends MessageBase<"vote"> {
  /** The index of the last entry in the candidate's log (§5.4.1). */
  readonly lastLogIndex: LogIndex;
  /** The term of the last entry in the candidate's log (§5.4.1). */
  readonly lastLogTerm: Term;
  /**
   * True if the leader asked the candidate to campaign (thesis §3.10). Voters then consider the
   * request even though they have a live leader.
   */
  readonly isLeadershipTransfer: boolean;
}

/** A voter's reply to RequestVote. */
export interface RequestVoteReply extends MessageBase<"voteReply"> {
  /**
   * The voter's decision. "deferred" means that the voter did not consider the request, because the
   * voter has a live leader (thesis §4.2.3) or is abstaining. The candidate may ask again.
   */
  readonly result: "granted" | "rejected" | "deferred";
}

/**
 * A request that asks whether the receiver would vote for the sender (thesis §9.6). Its `term` is
 * the term in which the sender would campaign, not the sender's current term.
 */
export interface PreVote extends MessageBase<"preVote"> {
  readonly lastLogIndex: LogIndex;
  readonly lastLogTerm: Term;
}

/**
 * A voter's reply to PreVote.
 *
 * In a rejection, `term` is the voter's current term, which the pre-candidate adopts if it is
 * higher. In other replies, `term` echoes the term of the request.
 */
export interface PreVoteReply extends MessageBase<"preVoteReply"> {
  /**
   * The voter's decision. "deferred" means that the voter has a live leader (thesis §4.2.3) or is
   * abstaining. The pre-candidate may ask again.
   */
  readonly result: "granted" | "rejected" | "deferred";
  /** The term of the PreVote request that this message replies to. */
  readonly requestTerm: Term;
}

/**
 * A leader's request to append entries to a follower's log (§5.3).
 *
 * The message holds only metadata. The encoded records are sent in the same network frame, but the
 * core never sees them.
 */
export interface AppendEntries extends MessageBase<"append"> {
  /** The index of the entry before the first record. It is 0 or the last index of a record. */
  readonly prevLogIndex: LogIndex;
  /** The term of the entry at `prevLogIndex`. */
  readonly prevLogTerm: Term;
  /** The leader's commit index. */
  readonly leaderCommit: LogIndex;
  /**
   * The records to append, at consecutive indexes. Empty if the leader only wants to check whether
   * the logs match at `prevLogIndex`.
   */
  readonly records: readonly RecordMetadata[];
}

/**
 * The indexes and term of a record, without its payload. A record is a group of consecutive entries
 * of one term that is stored, sent and truncated as a unit.
 */
export interface RecordMetadata {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly term: Term;
  /** The new list of members. Present only if the record is a configuration entry. */
  readonly members?: readonly Member[];
}

/** A follower's reply to AppendEntries or InstallSnapshot. */
export interface AppendEntriesReply extends MessageBase<"appendReply"> {
  /**
   * The outcome of the request:
   * - "matched": the follower's log equals the leader's up to `matchIndex`, and the follower has
   *   synced those entries to disk.
   * - "conflict": the logs do not match at `prevLogIndex`, or the request has an older term.
   * - "diverged": the logs differ at an index where Raft guarantees that they are equal.
   * - "lost data": the follower's disk has lost entries that the follower had acknowledged.
   *
   * After "diverged" or "lost data", the follower appends no more entries.
   */
  readonly result: "matched" | "conflict" | "diverged" | "lost data";
  /**
   * In a rejection, the `prevLogIndex` of the request, which lets the leader ignore a late reply to
   * an earlier probe. In a "matched" reply, the same value as `matchIndex`.
   */
  readonly prevLogIndex: LogIndex;
  /**
   * An index whose meaning depends on `result`:
   * - "matched": the last entry that is known to match the leader's log and is synced to disk.
   * - "conflict": 0, except in the reply to a LostData notice (see lost-data.ts).
   * - "diverged": the entry at which the logs differ.
   * - "lost data": the last entry that the follower had acknowledged.
   */
  readonly matchIndex: LogIndex;
  /**
   * A hint that tells the leader where to continue sending:
   * - "conflict": the highest index at which the two logs can still match (end of §5.3).
   * - "matched": the highest index known to match, including entries that the follower has not
   *   synced yet. The leader does not need to retransmit those entries.
   */
  readonly hintIndex: LogIndex;
  /** The term of the follower's entry at `hintIndex`. It is 0 in a "matched" reply. */
  readonly hintTerm: Term;
  /**
   * The last index that the follower has synced to disk. A value below an index that the follower
   * acknowledged earlier reveals that its disk has lost data.
   */
  readonly durableIndex: LogIndex;
}

/**
 * A leader's periodic message that prevents elections (§5.2), carries the commit index, and
 * confirms leadership for reads (thesis §6.4).
 *
 * The paper uses an empty AppendEntries for this purpose. As in etcd, the heartbeat is a separate
 * message here, and has no consistency check.
 */
export interface Heartbeat extends MessageBase<"heartbeat"> {
  /** The leader's commit index, capped at the matchIndex of the receiving follower. */
  readonly leaderCommit: LogIndex;
}

/** A follower's reply to a heartbeat. */
export interface HeartbeatReply extends MessageBase<"heartbeatReply"> {
  /** The last index that the follower has synced to disk. */
  readonly durableIndex: LogIndex;
  /** The follower's commit index. */
  readonly commitIndex: LogIndex;
}

/**
 * A leader's request to replace the log of a follower that needs trimmed entries (§7).
 *
 * The snapshot is the header of the leader's first segment file. Its bytes are sent in the same
 * network frame, but the core never sees them. The follower replies with an AppendEntriesReply.
 */
export interface InstallSnapshot extends MessageBase<"installSnapshot"> {
  /** The index of the last entry that the leader has trimmed from its log. */
  readonly lastIncludedIndex: LogIndex;
  /** The term of the entry at `lastIncludedIndex`. */
  readonly lastIncludedTerm: Term;
  /** The cluster configuration as of `lastIncludedIndex`. */
  readonly configuration: Configuration;
}

/** A leader's request that the receiver start an election immediately (thesis §3.10). */
export type TimeoutNow = MessageBase<"timeoutNow">;

/**
 * A leader's notice that the receiver's disk has lost acknowledged entries, so the receiver must
 * stop voting. The notice echoes the round of the reply that revealed the loss.
 */
export interface LostData extends MessageBase<"lostData"> {
  /** The last index that the receiver had acknowledged. The receiver checks its disk against it. */
  readonly matchIndex: LogIndex;
}

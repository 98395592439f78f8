/** Messages. */

import type { LogIndex, Term } from "../base/types.ts";
import type { Configuration, Member } from "./types.ts";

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

interface MessageBase<Type extends string> {
  readonly type: Type;
  readonly term: Term;
  /** Rises with everything that a leader or a candidate asks; echoed in replies. */
  readonly round: number;
}

/** §5.2. `isLeadershipTransfer`: the leader itself asked for this candidacy (TimeoutNow, thesis §3.10). */
export interface RequestVote extends MessageBase<"vote"> {
  readonly lastLogIndex: LogIndex;
  readonly lastLogTerm: Term;
  readonly isLeadershipTransfer: boolean;
}

export interface RequestVoteReply extends MessageBase<"voteReply"> {
  readonly result: "granted" | "rejected" | "deferred";
}

/** Asks whether a vote would be granted (thesis §9.6). `term` is the term it would campaign in. */
export interface PreVote extends MessageBase<"preVote"> {
  readonly lastLogIndex: LogIndex;
  readonly lastLogTerm: Term;
}

/** `term` is the refuser's current term if "rejected" (the asker adopts it); else an echo of the
 *  request's. */
export interface PreVoteReply extends MessageBase<"preVoteReply"> {
  /** withheld: a leader is alive here (thesis §4.2.3); the asker adopts nothing from that. */
  readonly result: "granted" | "rejected" | "deferred";
  /** The term that was asked for, echoed. */
  readonly requestTerm: Term;
}

/** AppendEntries with records (§5.3). The bytes travel beside this outline and never enter the
 *  core. */
export interface AppendEntries extends MessageBase<"append"> {
  /** The entry before the first record; always the last index of a record (or 0). */
  readonly prevLogIndex: LogIndex;
  readonly prevLogTerm: Term;
  readonly leaderCommit: LogIndex;
  /** Contiguous; may be empty (a probe). */
  readonly records: readonly RecordMetadata[];
}

/** The outline of one record in an append: what the core sees instead of payloads. */
export interface RecordMetadata {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly term: Term;
  /** Present when the record is a configuration entry. */
  readonly members?: readonly Member[];
}

/** matched: everything up to matchIndex is verified against this leader's log AND durable here.
 *  conflict: nothing matched at prevIndex; hint = where this log may agree (fast backtracking, §5.3
 *  end). Sent only once durable; the node never acknowledges from memory. lost data: this disk no
 *  longer holds what this node acknowledged, up to matchIndex; it appends nothing any more. */
export interface AppendEntriesReply extends MessageBase<"appendReply"> {
  readonly result: "matched" | "conflict" | "diverged" | "lost data";
  /** conflict: echo of the request's prevIndex, so a late conflict for another probe is ignored.
   *  matched: equal to matchIndex. */
  readonly prevLogIndex: LogIndex;
  readonly matchIndex: LogIndex;
  /** conflict: where this log may agree, at most min(prevIndex, last index here), and its term.
   *  matched: verified here, perhaps not durable yet (at least matchIndex); sending it again is no
   *  use. */
  readonly hintIndex: LogIndex;
  readonly hintTerm: Term;
  /** The highest index durable here; below the leader's matchIndex means that this disk lost
   *  data. */
  readonly durableIndex: LogIndex;
}

/** Keeps leadership, carries commitIndex (capped at what the follower is known to hold), serves
 *  ReadIndex. */
export interface Heartbeat extends MessageBase<"heartbeat"> {
  /** min(leader's commitIndex, this follower's matchIndex): all of it is verified. */
  readonly leaderCommit: LogIndex;
}

export interface HeartbeatReply extends MessageBase<"heartbeatReply"> {
  readonly durableIndex: LogIndex;
  readonly commitIndex: LogIndex;
}

/** InstallSnapshot (§7): here the head of the leader's first segment, which is the whole snapshot.
 *  The head's bytes travel beside this outline. Acknowledged by an AppendReply "matched" at
 *  lastIndex. */
export interface InstallSnapshot extends MessageBase<"installSnapshot"> {
  /** The entry before the leader's first retained one. */
  readonly lastIncludedIndex: LogIndex;
  readonly lastIncludedTerm: Term;
  readonly configuration: Configuration;
}

/** Leadership transfer: campaign at once (thesis §3.10). */
export type TimeoutNow = MessageBase<"timeoutNow">;

/** Answers a reply whose durable index is below what that member acknowledged to this leader, or
 *  itself said that it had acknowledged: it must not vote any more. Echoes the reply's round. */
export interface LostData extends MessageBase<"lostData"> {
  /** What it acknowledged; it checks its own disk against that. */
  readonly matchIndex: LogIndex;
}

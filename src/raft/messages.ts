/** Messages. */

import type { LogIndex, Term } from "../base/types.ts";
import type { Configuration, Member } from "./types.ts";

export type RaftMessage =
  | PreVoteRequest
  | PreVoteReply
  | VoteRequest
  | VoteReply
  | Append
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | LostData
  | TimeoutNow
  | InstallSnapshot;

interface Said<Type extends string> {
  readonly type: Type;
  readonly term: Term;
  /** Rises with everything that a leader or a candidate asks; echoed in replies. */
  readonly round: number;
}

/** §5.2. `ordered`: the leader itself asked for this candidacy (TimeoutNow, thesis §3.10). */
export interface VoteRequest extends Said<"vote"> {
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly ordered: boolean;
}

export interface VoteReply extends Said<"voteReply"> {
  readonly answer: "granted" | "refused" | "withheld";
}

/** Asks whether a vote would be granted (thesis §9.6). `term` is the term it would campaign in. */
export interface PreVoteRequest extends Said<"preVote"> {
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
}

/** `term` is the refuser's current term if "refused" (the asker adopts it); else an echo of the
 *  request's. */
export interface PreVoteReply extends Said<"preVoteReply"> {
  /** withheld: a leader is alive here (thesis §4.2.3); the asker adopts nothing from that. */
  readonly answer: "granted" | "refused" | "withheld";
  /** The term that was asked for, echoed. */
  readonly askedTerm: Term;
}

/** AppendEntries with records (§5.3). The bytes travel beside this outline and never enter the
 *  core. */
export interface Append extends Said<"append"> {
  /** The entry before the first record; always the last index of a record (or 0). */
  readonly prevIndex: LogIndex;
  readonly prevTerm: Term;
  readonly commitIndex: LogIndex;
  /** Contiguous; may be empty (a probe). */
  readonly records: readonly RecordOutline[];
}

/** The outline of one record in an append: what the core sees instead of payloads. */
export interface RecordOutline {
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
export interface AppendReply extends Said<"appendReply"> {
  readonly result: "matched" | "conflict" | "diverged" | "lost data";
  /** conflict: echo of the request's prevIndex, so a late conflict for another probe is ignored.
   *  matched: equal to matchIndex. */
  readonly prevIndex: LogIndex;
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
export interface Heartbeat extends Said<"heartbeat"> {
  /** min(leader's commitIndex, this follower's matchIndex): all of it is verified. */
  readonly commitIndex: LogIndex;
}

export interface HeartbeatReply extends Said<"heartbeatReply"> {
  readonly durableIndex: LogIndex;
  readonly commitIndex: LogIndex;
}

/** InstallSnapshot (§7): here the head of the leader's first segment, which is the whole snapshot.
 *  The head's bytes travel beside this outline. Acknowledged by an AppendReply "matched" at
 *  lastIndex. */
export interface InstallSnapshot extends Said<"installSnapshot"> {
  /** The entry before the leader's first retained one. */
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly configuration: Configuration;
}

/** Leadership transfer: campaign at once (thesis §3.10). */
export type TimeoutNow = Said<"timeoutNow">;

/** Answers a reply whose durable index is below what that member acknowledged to this leader, or
 *  itself said that it had acknowledged: it must not vote any more. Echoes the reply's round. */
export interface LostData extends Said<"lostData"> {
  /** What it acknowledged; it checks its own disk against that. */
  readonly matchIndex: LogIndex;
}

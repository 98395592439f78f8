/** What goes into the core and what comes out of it: values only. */

import type {
  Incarnation,
  LogIndex,
  MonotonicMs,
  NodeId,
  NodeIdentity,
  Term,
} from "../base/types.ts";

/** One node of a configuration (§6; learners: thesis §4.2.1). Counted by (id, incarnation).
 *  joining: a learner that wants a vote, and gets it from whoever leads once it has caught up. */
export interface Member {
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  readonly role: "voter" | "learner" | "joining";
}

/** The members in force from `index` on; index 0 is the founding record. Members sorted by id. */
export interface Configuration {
  readonly index: LogIndex;
  readonly members: readonly Member[];
}

/** Whom a vote went to. The boot id keeps two processes of one copied directory apart. */
export type Vote = NodeIdentity;

/** What must be durable before any message that depends on it (§5.1, Figure 2). */
export interface HardState {
  readonly term: Term;
  readonly votedFor: Vote | null;
}

/** The entries firstIndex..(next run - 1) are of this term. Runs are sorted and terms rise. */
export interface TermRun {
  readonly firstIndex: LogIndex;
  readonly term: Term;
}

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** Names one batch given to the disk. Completion counts only for what that batch wrote. */
export type WriteId = number;

/** What a follower's node must do with the bytes of the append that it just gave to `step`:
 *  first truncate (if not null), then append the records from `appendFrom` on (null: none of
 *  them). */
export interface AppendAction {
  readonly truncateFrom: LogIndex | null;
  readonly appendFrom: LogIndex | null;
  /** Replace the whole log by the snapshot head that came with the message. */
  readonly installSnapshot: boolean;
}

export interface RaftTimings {
  /** 10 to 5,000. */
  readonly heartbeatMs: number;
  /** Election timeouts are drawn from [electionMinMs, electionMaxMs). */
  readonly electionMinMs: number;
  readonly electionMaxMs: number;
}

export interface RaftLimits {
  readonly maxInflightBytes: number;
  readonly maxAppendBytes: number;
  readonly maxUncommittedBytes: number;
  readonly maxUncommittedEntries: number;
}

export interface CoreOptions {
  readonly self: NodeIdentity;
  readonly hardState: HardState;
  /** The entry before the first retained one. */
  readonly baseIndex: LogIndex;
  readonly baseTerm: Term;
  readonly termRuns: readonly TermRun[];
  readonly lastIndex: LogIndex;
  /** Oldest first: the one in force at baseIndex, then every configuration entry retained. Never
   *  empty. */
  readonly configurations: readonly Configuration[];
  /** Known committed from disk (a floor), at least baseIndex. */
  readonly commitIndex: LogIndex;
  /** Damage here: neither vote nor campaign until commitIndex reaches this (0: none). */
  readonly minCommitIndexToVote: LogIndex;
  /** False while damage may hide a change of members: runs and configurations are then a guess, and
   *  this node neither votes nor campaigns before `reportLogRepaired`. */
  readonly isMembershipKnown?: boolean;
  readonly timings: RaftTimings;
  readonly limits: RaftLimits;
  /** Seeds election timeouts. */
  readonly seed: number;
  readonly nowMs: MonotonicMs;
}

export type ProposeResult =
  | { readonly ok: true; readonly firstIndex: LogIndex; readonly term: Term }
  | { readonly ok: false; readonly reason: "not leader" | "busy" | "transferring" };

/** Nobody gets a vote by one of these: who is to have one is joining from then on. */
export type MembershipChange =
  | { readonly type: "add"; readonly id: NodeId; readonly incarnation: Incarnation }
  | { readonly type: "addLearner"; readonly id: NodeId; readonly incarnation: Incarnation }
  | { readonly type: "promote"; readonly id: NodeId }
  | { readonly type: "demote"; readonly id: NodeId }
  | { readonly type: "remove"; readonly id: NodeId }
  /** The old incarnation out, the new one in: a learner for a learner, else joining. */
  | { readonly type: "replace"; readonly id: NodeId; readonly incarnation: Incarnation };

export type ConfigurationResult =
  | { readonly ok: true; readonly configuration: Configuration; readonly term: Term }
  | {
      readonly ok: false;
      /** later: may be asked for again as it is; never: this change makes no sense. */
      readonly kind: "not leader" | "retryable" | "invalid";
      readonly reason: string;
    };

export interface TransferResult {
  /** This very order began it. */
  readonly ok: boolean;
  readonly reason: string;
  /** Who takes over, by this order or by an earlier one that is under way. */
  readonly to: NodeId | null;
}

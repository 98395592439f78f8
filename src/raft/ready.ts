/** Output. */

import type { LogIndex, NodeId, NodeIdentity, Term } from "../base/types.ts";
import type { RaftMessage } from "./messages.ts";
import type { Configuration, HardState, Member, Role, WriteId } from "./types.ts";

/** Everything the core wants done since the last `takeReady`. Messages in it may leave at once: the
 *  core itself holds back what depends on a write until `reportHardStateWriteDone` / `writeDone`. */
export interface Ready {
  /** Make this durable, then call hardStateDone(writeId). At most one is outstanding. */
  readonly hardState: { readonly writeId: WriteId; readonly hardState: HardState } | null;
  readonly messages: readonly OutgoingMessage[];
  readonly sends: readonly SendAction[];
  /** Peers whose next entry is no longer in this log: send them the first segment's head. */
  readonly snapshots: readonly {
    readonly to: NodeId;
    readonly term: Term;
    readonly round: number;
  }[];
  /** The commit index now, if it rose. */
  readonly committed: LogIndex | null;
  /** index null: the read failed (leadership lost, or no own-term commit in time); ask again. */
  readonly reads: readonly { readonly readId: number; readonly index: LogIndex | null }[];
  readonly events: readonly CoreEvent[];
  /** Append this record at its index. The core counts it as appended already. */
  readonly internalEntry: InternalEntry | null;
}

/** What a leader appends unasked: the no-op of its term (§8, thesis §6.4), or with `members` the
 *  configuration in which a joining member votes. */
export interface InternalEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly members: readonly Member[] | null;
}

export interface OutgoingMessage {
  readonly to: NodeId;
  /** A reply goes to the very process that asked, or nowhere: another process of that id must not
   *  count it. null: to the member of that id. */
  readonly replyTo: NodeIdentity | null;
  readonly message: RaftMessage;
}

/** Send records to `to`, starting with the record that contains `fromIndex`, up to `maxBytes` bytes
 *  (at least one record). Dropped by the node unless the core's term is still `term`; after
 *  sending, the node reports `core.sent(...)`. A `probe` with nothing to send still goes out (empty
 *  append). */
export interface SendAction {
  readonly to: NodeId;
  readonly term: Term;
  readonly round: number;
  readonly fromIndex: LogIndex;
  readonly maxBytes: number;
  readonly commitIndex: LogIndex;
}

export type CoreEvent =
  | {
      readonly type: "role";
      readonly role: Role;
      readonly term: Term;
      readonly reason: string;
      readonly votes: readonly NodeId[];
    }
  | {
      readonly type: "leader";
      readonly leader: NodeId | null;
      readonly term: Term;
      readonly reason: string;
    }
  | {
      readonly type: "configuration";
      readonly configuration: Configuration;
      readonly reason: "appended" | "committed" | "rolled back";
    }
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
  /** `peer` may be this node itself: its leader told it. */
  | {
      readonly type: "lostData";
      readonly peer: NodeId;
      readonly matchIndex: LogIndex;
      readonly durableIndex: LogIndex;
    }
  | { readonly type: "diverged"; readonly peer: NodeId; readonly index: LogIndex };

/** Copies the state of the Raft core for status reports, traces and tests. */

import type { LogIndex, MonotonicMs, NodeId, Term } from "../base/types.ts";
import { canCampaign, votingDisabledReason } from "./eligibility.ts";
import type { Progress } from "./progress.ts";
import type { CoreState } from "./state.ts";
import type { Configuration, Role, Vote } from "./types.ts";

/** A copy of the Raft core's state at one moment. */
export interface CoreStatus {
  readonly role: Role;
  readonly term: Term;
  readonly votedFor: Vote | null;
  readonly leader: NodeId | null;
  readonly lastIndex: LogIndex;
  /** The last index that this node has synced to disk. */
  readonly durableIndex: LogIndex;
  readonly commitIndex: LogIndex;
  /** The latest configuration in the log, which may be uncommitted. */
  readonly configuration: Configuration;
  /** The replication progress of every other member. Empty unless this node is the leader. */
  readonly peers: readonly PeerProgress[];
  /** The nodes that have granted this node's current vote or pre-vote request so far. */
  readonly votes: readonly NodeId[];
  /** The election timer (§5.2). Null on a leader and on a node that may not campaign. */
  readonly electionTimer: { readonly timeoutMs: number; readonly deadlineMs: MonotonicMs } | null;
  readonly electionTimeout: ElectionTimeoutStatus;
  /** The reason why this node may not vote, as text for the user. Null if its log is usable. */
  readonly votingDisabledReason: string | null;
  /** True if this node's disk lost acknowledged entries, so that the member must be replaced. */
  readonly hasLostData: boolean;
  /**
   * The longest time between two messages from the leader of the current term, in milliseconds. It
   * is 0 on the leader.
   */
  readonly longestContactGapMs: number;
}

/**
 * The election timeout that a node uses. It grows if the network or the disks are slow, and returns
 * to the configured value once the delays have stopped.
 */
export interface ElectionTimeoutStatus {
  /** The shortest election timeout in effect, in milliseconds. */
  readonly currentMs: number;
  /** The value of `--election-timeout`, which is the minimum of `currentMs`. */
  readonly configuredMs: number;
  /**
   * The reason why the election timeout is longer than configured, such as "a commit took 900 ms".
   * Null if it is not.
   */
  readonly reason: string | null;
}

/** The leader's view of how much of the log one follower has. */
type PeerProgress = Readonly<
  Pick<Progress, "id" | "state" | "matchIndex" | "nextIndex" | "lastContactMs">
>;

/** Returns a copy of the core's state, which later calls to the core do not modify. */
export function statusOf(state: CoreState): CoreStatus {
  const peers = [...(state.leadership?.peers.values() ?? [])].map((peer) => ({
    id: peer.id,
    state: peer.state,
    matchIndex: peer.matchIndex,
    nextIndex: peer.nextIndex,
    lastContactMs: peer.lastContactMs,
  }));
  return {
    role: state.role,
    term: state.hardState.term,
    votedFor: state.hardState.votedFor,
    leader: state.leader?.id ?? null,
    lastIndex: state.log.lastIndex,
    durableIndex: state.durability.durableIndex,
    commitIndex: state.commitIndex,
    configuration: state.configurations.latest,
    peers,
    votes: [...(state.candidacy?.granted.keys() ?? [])],
    electionTimer:
      state.leadership === null && canCampaign(state)
        ? { timeoutMs: state.electionTimeoutMs, deadlineMs: state.electionDeadlineMs }
        : null,
    electionTimeout: {
      currentMs: state.timings.electionMinMs,
      configuredMs: state.timeout.configured.electionMinMs,
      reason: state.timeout.reason,
    },
    votingDisabledReason: votingDisabledReason(state),
    hasLostData: state.lostRange !== null,
    longestContactGapMs: state.following.longestContactGapMs,
  };
}

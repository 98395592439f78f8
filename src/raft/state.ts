/**
 * Defines the state of a Raft node (Figure 2), and the helpers that all parts of the algorithm use.
 */

import { type Random, seededRandom } from "../base/random.ts";
import type {
  BootId,
  Incarnation,
  LogIndex,
  MonotonicMs,
  NodeId,
  NodeIdentity,
} from "../base/types.ts";
import { AdaptiveTimeout } from "./adaptive-timeout.ts";
import { DurabilityTracker } from "./durability.ts";
import { HardStateWriter } from "./hard-state.ts";
import { ConfigurationHistory, isVoter } from "./membership.ts";
import type { RaftMessage } from "./messages.ts";
import { Outbox } from "./outbox.ts";
import type { Progress } from "./progress.ts";
import type { RangeQueue } from "./range-queue.ts";
import { TermRuns } from "./term-runs.ts";
import type { CoreOptions, RaftLimits, RaftTimings, Role, WriteId } from "./types.ts";

/** The complete state of one Raft node. The functions in this folder read and modify it. */
export interface CoreState {
  /** The identity of the local process. */
  readonly self: NodeIdentity;
  /** The election timeout, which grows if peers that seemed to have crashed were only slow. */
  readonly timeout: AdaptiveTimeout;
  /** The timings in effect, short for `timeout.timings`. Every timer of the core uses them. */
  readonly timings: RaftTimings;
  readonly limits: RaftLimits;
  /** The seeded random number generator for election timeouts. */
  readonly random: Random;
  /** The index and term of each entry (log[] in Figure 2, without the commands). */
  readonly log: TermRuns;
  readonly configurations: ConfigurationHistory;
  /** The tracker of how much of the log is synced to disk. */
  readonly durability: DurabilityTracker;
  /** The current term and vote (currentTerm and votedFor in Figure 2). */
  readonly hardState: HardStateWriter;
  readonly outbox: Outbox;
  /** The number of unacknowledged bytes that each peer can receive. */
  readonly receiveWindows: Map<NodeId, number>;
  /** The rate at which each lagging peer may catch up, in bytes per millisecond. */
  readonly catchUpRates: Map<NodeId, number>;
  /** The bytes that each peer may receive without syncing them, while commits are stalled. */
  readonly stallAllowances: Map<NodeId, number>;
  /** The latest time that the caller has passed to the core. */
  nowMs: MonotonicMs;
  role: Role;
  /** The leader of the current term. Null if this node knows no leader. */
  leader: NodeIdentity | null;
  /** The time of the last message from a leader, or when this node started or stepped down. */
  leaderContactMs: MonotonicMs;
  /** The processes that this node last suspected of a crash. Null once one proves to be alive. */
  suspicion: Suspicion | null;
  /** The start times of the elections and pre-votes that recently ended undecided, by round. */
  readonly expiredCampaigns: Map<number, MonotonicMs>;
  /** The time at which the election timer expires (§5.2). */
  electionDeadlineMs: MonotonicMs;
  /** The timeout that was chosen when the election timer was last reset, in milliseconds. */
  electionTimeoutMs: number;
  /** The highest index known to be committed (Figure 2). */
  commitIndex: LogIndex;
  /** The commit index as of the last `Ready` that the caller took. */
  reportedCommitIndex: LogIndex;
  following: FollowerState;
  /** The state of the current election or pre-vote. Null unless this node is campaigning. */
  candidacy: CandidateState | null;
  /** The state that only a leader has. Null unless this node is the leader. */
  leadership: LeaderState | null;
  /** The commit index that this node must reach before it votes, because its log was corrupt. */
  minCommitIndexToVote: LogIndex;
  /** False while a corrupt part of the log may hide a membership change or the start of a term. */
  isLogStateKnown: boolean;
  /** The index at which the local log has diverged from another member's. Null if it has not. */
  divergedAt: LogIndex | null;
  /** The acknowledged entries that the local disk has lost. Null if no loss was detected. */
  lostRange: { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex } | null;
  /** The last acknowledged entry whose loss known corruption has explained, or 0. */
  explainedLossIndex: LogIndex;
  /** The index of the latest committed configuration that is known to exclude this node, or 0. */
  removedAtIndex: LogIndex;
  /**
   * True while this node neither votes nor campaigns because its cluster may have been replaced.
   */
  isAbstaining: boolean;
  /** The sequence number of this node's latest request or broadcast. Replies echo the number. */
  round: number;
  /** The ID of the most recent log or hard state write. */
  lastWriteId: WriteId;
  /** The start time of the hard state write in progress. Null if there is none. */
  hardStateWriteStartedMs: MonotonicMs | null;
}

/**
 * A record of peers that have stopped responding. If one of them responds again without having
 * restarted, it was only slow, and the election timeout may have to grow.
 */
interface Suspicion {
  /** The silent processes. A node that has crashed returns with a different boot ID. */
  readonly bootIds: readonly BootId[];
  /** The time at which the silence began. */
  readonly sinceMs: MonotonicMs;
  /** The description of the silence for `AdaptiveTimeout.recordDelay`. */
  readonly cause: string;
}

/** A follower's knowledge about the leader of the current term. It is reset in every new term. */
interface FollowerState {
  /** The index up to which the leader's messages have shown that the two logs match (§5.3). */
  verifiedIndex: LogIndex;
  /**
   * The highest round (request sequence number) received from the leader. Acknowledgments echo it,
   * so that the leader can tell their order.
   */
  latestRound: number;
  /** The leader process that receives acknowledgments. Null until its first message arrives. */
  ackTo: NodeIdentity | null;
  /** The index in the last acknowledgment that this follower sent. */
  ackedIndex: LogIndex;
  /** True if the next `Core.takeReady` must send an acknowledgment. */
  isAckDue: boolean;
  /**
   * The longest time between two messages from the leader, in milliseconds. It shows how close this
   * follower came to an election timeout.
   */
  longestContactGapMs: number;
}

/** The state of an election (§5.2) or a pre-vote (thesis §9.6) that this node has started. */
interface CandidateState {
  readonly isPreVote: boolean;
  /** The sequence number of the vote requests. Only replies that echo it are counted. */
  readonly round: number;
  /** True if the leader asked this node to campaign (thesis §3.10). */
  readonly isLeadershipTransfer: boolean;
  /** The nodes that granted the request, with their incarnations, in the order of their replies. */
  readonly granted: Map<NodeId, Incarnation>;
  /** The nodes that granted or rejected the request, and so need not be asked again. */
  readonly responded: Set<NodeId>;
  /** The time at which to repeat the unanswered requests. */
  resendAtMs: MonotonicMs;
  /**
   * The time until which this pre-candidate waits for a pre-candidate with a lower ID. Null if it
   * is not waiting.
   */
  yieldUntilMs: MonotonicMs | null;
  /** True if this pre-candidate has already waited for a competitor, which it does only once. */
  hasYielded: boolean;
}

/** A leadership transfer in progress (thesis §3.10). */
interface LeadershipTransfer {
  readonly transferee: NodeId;
  /** The time at which the leader aborts the transfer. */
  readonly deadlineMs: MonotonicMs;
  hasSentTimeoutNow: boolean;
  /** The earliest time at which the leader may send the next TimeoutNow. */
  resendAtMs: MonotonicMs;
}

/** A linearizable read that waits for a quorum to confirm this node's leadership. */
interface PendingRead {
  readonly readId: number;
  readonly receivedMs: MonotonicMs;
}

/** The volatile state of a leader (Figure 2). It is reinitialized after each election. */
export interface LeaderState {
  /**
   * The index of the no-op entry that started this term. Reads and membership changes wait until
   * that entry is committed (§8).
   */
  readonly noopIndex: LogIndex;
  /** The replication progress of every other member, including learners. */
  readonly peers: Map<NodeId, Progress>;
  /** The time of the next heartbeat broadcast. */
  heartbeatAtMs: MonotonicMs;
  /** The sizes of the proposals that are not committed yet. */
  readonly uncommitted: RangeQueue;
  /** The total size of all proposals in this term. */
  proposedBytes: number;
  /** The time at which the commit index last advanced. */
  lastCommitMs: MonotonicMs;
  /**
   * The entry whose time to commit is being measured, for the election timeout and to detect
   * stalled commits. Null if all entries are committed.
   */
  commitSample: { readonly index: LogIndex; readonly startedMs: MonotonicMs } | null;
  transfer: LeadershipTransfer | null;
  /**
   * The time at which a leadership transfer to each node last timed out. The leader prefers other
   * transferees, because such a node may be unable to campaign.
   */
  readonly transferFailedMs: Map<NodeId, MonotonicMs>;
  /** The reads that wait for the next round of heartbeats. */
  queuedReads: PendingRead[];
  /**
   * The heartbeat round that is confirming leadership, with its reads and their read index. Null if
   * no reads are being confirmed.
   */
  readRound: {
    readonly round: number;
    readonly index: LogIndex;
    readonly reads: PendingRead[];
  } | null;
}

/** Creates the state of a follower from the state that the node recovered from disk. */
export function createState(options: CoreOptions): CoreState {
  const configurations = new ConfigurationHistory(options.configurations);
  configurations.compact(options.commitIndex);
  const { baseIndex, baseTerm, lastIndex, isLogStateKnown = true } = options;
  // If corruption hides the terms of all entries, assume the term of the last trimmed entry.
  const areTermsUnknown = !isLogStateKnown && options.termRuns.length === 0;
  const runs = areTermsUnknown ? [{ firstIndex: baseIndex + 1, term: baseTerm }] : options.termRuns;
  return {
    self: options.self,
    timeout: new AdaptiveTimeout(options.timings, options.isTimeoutFixed),
    get timings() {
      return this.timeout.timings;
    },
    limits: options.limits,
    random: options.random ?? seededRandom(options.seed),
    log: new TermRuns(baseIndex, baseTerm, runs, lastIndex),
    configurations,
    durability: new DurabilityTracker(options.durableIndex ?? lastIndex),
    hardState: new HardStateWriter(options.hardState),
    outbox: new Outbox(),
    receiveWindows: new Map(),
    catchUpRates: new Map(),
    stallAllowances: new Map(),
    nowMs: options.nowMs,
    role: "follower",
    leader: null,
    leaderContactMs: options.nowMs,
    suspicion: null,
    expiredCampaigns: new Map(),
    electionDeadlineMs: options.nowMs,
    electionTimeoutMs: 0,
    commitIndex: options.commitIndex,
    reportedCommitIndex: options.commitIndex,
    following: createFollowerState(),
    candidacy: null,
    leadership: null,
    minCommitIndexToVote: options.minCommitIndexToVote,
    isLogStateKnown,
    divergedAt: null,
    lostRange: null,
    explainedLossIndex: 0,
    removedAtIndex: 0,
    isAbstaining: false,
    round: 0,
    lastWriteId: 0,
    hardStateWriteStartedMs: null,
  };
}

/** Creates the state of a follower that has received no message from the current leader yet. */
export function createFollowerState(): FollowerState {
  return {
    verifiedIndex: 0,
    latestRound: 0,
    ackTo: null,
    ackedIndex: 0,
    isAckDue: false,
    longestContactGapMs: 0,
  };
}

/**
 * Queues a message for sending. If the current term or vote is not synced to disk yet, the message
 * is held until it is (Figure 2).
 */
export function send(
  state: CoreState,
  to: NodeId,
  message: RaftMessage,
  replyTo: NodeIdentity | null = null,
): void {
  const outgoing = { to, replyTo, message };
  if (state.hardState.isPending) state.outbox.hold(outgoing);
  else state.outbox.addMessage(outgoing);
}

/** Queues a reply that may be delivered only to the process that sent the request. */
export function reply(state: CoreState, requester: NodeIdentity, message: RaftMessage): void {
  send(state, requester.id, message, requester);
}

/** Returns a new round, which is the sequence number for a request or broadcast. */
export function nextRound(state: CoreState): number {
  state.round += 1;
  return state.round;
}

/** Checks whether this node is a voter in the latest configuration. */
export function isSelfVoter(state: CoreState): boolean {
  return isVoter(state.configurations.latest, state.self.id, state.self.incarnation);
}

/**
 * Checks whether the leader has committed an entry in its own term. Linearizable reads (§8) and
 * membership changes must wait for that.
 */
export function hasCommittedInTerm(state: CoreState, leadership: LeaderState): boolean {
  return state.commitIndex >= leadership.noopIndex;
}

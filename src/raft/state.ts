/** The state of one core (Figure 2), and the few questions and moves that every section of the
 *  paper needs. */

import { type Random, seededRandom } from "../base/random.ts";
import type {
  Incarnation,
  LogIndex,
  MonotonicMs,
  NodeId,
  NodeIdentity,
  Term,
} from "../base/types.ts";
import { DurabilityTracker } from "./durability.ts";
import { HardStateWriter } from "./hard-state.ts";
import { ConfigurationHistory, isVoter } from "./membership.ts";
import type { RaftMessage } from "./messages.ts";
import { Outbox } from "./outbox.ts";
import type { Progress } from "./progress.ts";
import type { RangeQueue } from "./range-queue.ts";
import { TermRuns } from "./term-runs.ts";
import type { CoreOptions, RaftLimits, RaftTimings, Role, WriteId } from "./types.ts";

export interface CoreState {
  readonly self: NodeIdentity;
  readonly timings: RaftTimings;
  readonly limits: RaftLimits;
  readonly random: Random;
  readonly log: TermRuns;
  readonly configurations: ConfigurationHistory;
  readonly durability: DurabilityTracker;
  readonly hardState: HardStateWriter;
  readonly outbox: Outbox;
  readonly receiveWindows: Map<NodeId, number>;
  /** Old records for each peer, bytes a millisecond, while others commit. */
  readonly catchUpRates: Map<NodeId, number>;
  nowMs: MonotonicMs;
  role: Role;
  /** The leader of the current term as far as this process knows. */
  leader: NodeIdentity | null;
  leaderContactMs: MonotonicMs;
  /** The last term in which this process knew a leader; at first the one that it began with. */
  lastTermWithLeader: Term;
  electionDeadlineMs: MonotonicMs;
  commitIndex: LogIndex;
  /** The commit index that the node was last told. */
  reportedCommitIndex: LogIndex;
  following: FollowerState;
  candidacy: CandidateState | null;
  leadership: LeaderState | null;
  minCommitIndexToVote: LogIndex;
  isMembershipKnown: boolean;
  divergedAt: LogIndex | null;
  /** What this disk lost of what this node had acknowledged, as its leader told it. */
  lostRange: { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex } | null;
  /** The newest committed configuration without this node that it was shown; 0: none. */
  removedAtIndex: LogIndex;
  /** It neither votes nor campaigns, though nothing is wrong with its log. */
  isAbstaining: boolean;
  /** Rises with every request of this process. */
  round: number;
  lastWriteId: WriteId;
  hardStateWriteStartedMs: MonotonicMs | null;
}

/** What a follower knows of the leader of the current term; begins anew with every term. */
interface FollowerState {
  /** The log agrees with this leader's up to here (§5.3): not more than its messages proved. */
  verifiedIndex: LogIndex;
  /** The highest round heard from it: acknowledgements carry it, so their order can be told. */
  latestRound: number;
  /** Whom to acknowledge. */
  ackTo: NodeIdentity | null;
  /** The highest index acknowledged so far. */
  ackedIndex: LogIndex;
  /** An acknowledgement leaves with the next `takeReady`. */
  isAckDue: boolean;
  /** The longest time between two messages of this leader, ms: how near an election came. */
  longestContactGapMs: number;
}

/** A (pre-)candidacy under way (§5.2; thesis §9.6). */
interface CandidateState {
  readonly isPreVote: boolean;
  readonly round: number;
  /** The leader itself asked for it (thesis §3.10). */
  readonly isLeadershipTransfer: boolean;
  /** Who granted, once each, in the order of arrival; bound to an incarnation. */
  readonly granted: Map<NodeId, Incarnation>;
  readonly responded: Set<NodeId>;
  resendAtMs: MonotonicMs;
  /** A pre-candidate lets another one go first until then; null: not now. */
  yieldUntilMs: MonotonicMs | null;
  /** It did so once; not again in this candidacy. */
  hasYielded: boolean;
}

interface LeadershipTransfer {
  readonly transferee: NodeId;
  readonly deadlineMs: MonotonicMs;
  hasSentTimeoutNow: boolean;
  resendAtMs: MonotonicMs;
}

interface PendingRead {
  readonly readId: number;
  readonly receivedMs: MonotonicMs;
}

/** What only a leader has; born with its election and gone with it. */
export interface LeaderState {
  /** The no-op of this term: reads and membership changes wait until it is committed (§8). */
  readonly noopIndex: LogIndex;
  readonly peers: Map<NodeId, Progress>;
  heartbeatAtMs: MonotonicMs;
  /** When peers that fell behind are told a new commit index; Infinity when there is nothing to
   *  tell. */
  commitNoticeAtMs: MonotonicMs;
  readonly uncommitted: RangeQueue;
  /** All that was proposed, bytes. */
  proposedBytes: number;
  /** When the commit index rose last. */
  lastCommitMs: MonotonicMs;
  transfer: LeadershipTransfer | null;
  /** When somebody did not take over in time: it may be mute, or its disk hang. */
  readonly transferFailedMs: Map<NodeId, MonotonicMs>;
  queuedReads: PendingRead[];
  readRound: {
    readonly round: number;
    readonly index: LogIndex;
    readonly reads: PendingRead[];
  } | null;
}

export function createState(options: CoreOptions): CoreState {
  const configurations = new ConfigurationHistory(options.configurations);
  configurations.compact(options.commitIndex);
  const { baseIndex, baseTerm, lastIndex, isMembershipKnown: membersKnown = true } = options;
  // Damage may hide every run there is.
  const areTermsUnknown = !membersKnown && options.termRuns.length === 0;
  const runs = areTermsUnknown ? [{ firstIndex: baseIndex + 1, term: baseTerm }] : options.termRuns;
  return {
    self: options.self,
    timings: options.timings,
    limits: options.limits,
    random: seededRandom(options.seed),
    log: new TermRuns(baseIndex, baseTerm, runs, lastIndex),
    configurations,
    durability: new DurabilityTracker(lastIndex),
    hardState: new HardStateWriter(options.hardState),
    outbox: new Outbox(),
    receiveWindows: new Map(),
    catchUpRates: new Map(),
    nowMs: options.nowMs,
    role: "follower",
    leader: null,
    leaderContactMs: options.nowMs,
    lastTermWithLeader: options.hardState.term,
    electionDeadlineMs: options.nowMs,
    commitIndex: options.commitIndex,
    reportedCommitIndex: options.commitIndex,
    following: createFollowerState(),
    candidacy: null,
    leadership: null,
    minCommitIndexToVote: options.minCommitIndexToVote,
    isMembershipKnown: membersKnown,
    divergedAt: null,
    lostRange: null,
    removedAtIndex: 0,
    isAbstaining: false,
    round: 0,
    lastWriteId: 0,
    hardStateWriteStartedMs: null,
  };
}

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

/** Sends now, or as soon as the term and vote that the message speaks of are durable. */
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

/** The same, to the process that asked. */
export function reply(state: CoreState, requester: NodeIdentity, message: RaftMessage): void {
  send(state, requester.id, message, requester);
}

export function nextRound(state: CoreState): number {
  state.round += 1;
  return state.round;
}

export function isSelfVoter(state: CoreState): boolean {
  return isVoter(state.configurations.latest, state.self.id, state.self.incarnation);
}

/** The own-term rule that reads and membership changes share (§8; dissertation, single-server
 *  erratum). */
export function hasCommittedInTerm(state: CoreState, leadership: LeaderState): boolean {
  return state.commitIndex >= leadership.noopIndex;
}

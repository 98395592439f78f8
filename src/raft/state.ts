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
import { Durability } from "./durability.ts";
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
  readonly durability: Durability;
  readonly hard: HardStateWriter;
  readonly outbox: Outbox;
  readonly windows: Map<NodeId, number>;
  /** Old records for each peer, bytes a millisecond, while others commit. */
  readonly catchUpRates: Map<NodeId, number>;
  nowMs: MonotonicMs;
  role: Role;
  /** The leader of the current term as far as this process knows. */
  leader: NodeIdentity | null;
  leaderContactMs: MonotonicMs;
  /** The last term in which this process knew a leader; at first the one that it began with. */
  ledTerm: Term;
  electionDeadlineMs: MonotonicMs;
  commitIndex: LogIndex;
  /** The commit index that the node was last told. */
  commitTaken: LogIndex;
  following: Following;
  candidacy: Candidacy | null;
  leadership: Leadership | null;
  voteFromCommitIndex: LogIndex;
  membersKnown: boolean;
  divergedAt: LogIndex | null;
  /** What this disk lost of what this node had acknowledged, as its leader told it. */
  lost: { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex } | null;
  /** The newest committed configuration without this node that it was shown; 0: none. */
  leftOutAt: LogIndex;
  /** It neither votes nor campaigns, though nothing is wrong with its log. */
  abstains: boolean;
  /** Rises with every request of this process. */
  round: number;
  lastWriteId: WriteId;
  hardWriteStartedMs: MonotonicMs | null;
}

/** What a follower knows of the leader of the current term; begins anew with every term. */
interface Following {
  /** The log agrees with this leader's up to here (§5.3): not more than its messages proved. */
  verifiedIndex: LogIndex;
  /** The highest round heard from it: acknowledgements carry it, so their order can be told. */
  latestRound: number;
  /** Whom to acknowledge. */
  ackTo: NodeIdentity | null;
  /** The highest index acknowledged so far. */
  ackedIndex: LogIndex;
  /** An acknowledgement leaves with the next `takeReady`. */
  ackDue: boolean;
  /** The longest time between two messages of this leader, ms: how near an election came. */
  longestSilenceMs: number;
}

/** A (pre-)candidacy under way (§5.2; thesis §9.6). */
interface Candidacy {
  readonly preVote: boolean;
  readonly round: number;
  /** The leader itself asked for it (thesis §3.10). */
  readonly ordered: boolean;
  /** Who granted, once each, in the order of arrival; bound to an incarnation. */
  readonly granted: Map<NodeId, Incarnation>;
  readonly answered: Set<NodeId>;
  resendAtMs: MonotonicMs;
  /** A pre-candidate lets another one go first until then; null: not now. */
  asideUntilMs: MonotonicMs | null;
  /** It did so once; not again in this candidacy. */
  steppedAside: boolean;
}

interface Transfer {
  readonly to: NodeId;
  readonly deadlineMs: MonotonicMs;
  ordered: boolean;
  resendAtMs: MonotonicMs;
}

interface PendingRead {
  readonly readId: number;
  readonly sinceMs: MonotonicMs;
}

/** What only a leader has; born with its election and gone with it. */
export interface Leadership {
  /** The no-op of this term: reads and membership changes wait until it is committed (§8). */
  readonly noopIndex: LogIndex;
  readonly peers: Map<NodeId, Progress>;
  heartbeatAtMs: MonotonicMs;
  /** When peers that fell behind are told a new commit index; Infinity when there is nothing to
   *  tell. */
  tellCommitAtMs: MonotonicMs;
  readonly uncommitted: RangeQueue;
  /** All that was proposed, bytes. */
  grownBytes: number;
  /** When the commit index rose last. */
  committedMs: MonotonicMs;
  transfer: Transfer | null;
  /** When somebody did not take over in time: it may be mute, or its disk hang. */
  readonly heirFailedMs: Map<NodeId, MonotonicMs>;
  readsWaiting: PendingRead[];
  readsOpen: {
    readonly round: number;
    readonly index: LogIndex;
    readonly reads: PendingRead[];
  } | null;
}

export function createState(options: CoreOptions): CoreState {
  const configurations = new ConfigurationHistory(options.configurations);
  configurations.committed(options.commitIndex);
  const { baseIndex, baseTerm, lastIndex, membersKnown = true } = options;
  // Damage may hide every run there is.
  const isGuess = !membersKnown && options.runs.length === 0;
  const runs = isGuess ? [{ firstIndex: baseIndex + 1, term: baseTerm }] : options.runs;
  return {
    self: options.self,
    timings: options.timings,
    limits: options.limits,
    random: seededRandom(options.seed),
    log: new TermRuns(baseIndex, baseTerm, runs, lastIndex),
    configurations,
    durability: new Durability(lastIndex),
    hard: new HardStateWriter(options.hardState),
    outbox: new Outbox(),
    windows: new Map(),
    catchUpRates: new Map(),
    nowMs: options.nowMs,
    role: "follower",
    leader: null,
    leaderContactMs: options.nowMs,
    ledTerm: options.hardState.term,
    electionDeadlineMs: options.nowMs,
    commitIndex: options.commitIndex,
    commitTaken: options.commitIndex,
    following: freshFollowing(),
    candidacy: null,
    leadership: null,
    voteFromCommitIndex: options.voteFromCommitIndex,
    membersKnown,
    divergedAt: null,
    lost: null,
    leftOutAt: 0,
    abstains: false,
    round: 0,
    lastWriteId: 0,
    hardWriteStartedMs: null,
  };
}

export function freshFollowing(): Following {
  return {
    verifiedIndex: 0,
    latestRound: 0,
    ackTo: null,
    ackedIndex: 0,
    ackDue: false,
    longestSilenceMs: 0,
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
  if (state.hard.pending) state.outbox.hold(outgoing);
  else state.outbox.message(outgoing);
}

/** The same, to the process that asked. */
export function reply(state: CoreState, asker: NodeIdentity, message: RaftMessage): void {
  send(state, asker.id, message, asker);
}

export function nextRound(state: CoreState): number {
  state.round += 1;
  return state.round;
}

export function isSelfVoter(state: CoreState): boolean {
  return isVoter(state.configurations.inForce, state.self.id, state.self.incarnation);
}

/** The own-term rule that reads and membership changes share (§8; dissertation, single-server
 *  erratum). */
export function hasOwnTermCommit(state: CoreState, leadership: Leadership): boolean {
  return state.commitIndex >= leadership.noopIndex;
}

/** The state of one core (Figure 2), and the few questions and moves that every section of the
 *  paper needs. */

import { formatNodes } from "../base/lists.ts";
import { type Random, seededRandom } from "../base/random.ts";
import type {
  Incarnation,
  LogIndex,
  MonotonicMs,
  NodeId,
  NodeIdentity,
  Term,
} from "../base/types.ts";
import { Durability, HardStateWriter, TermRuns } from "./persistent-state.ts";
import type { Progress, RangeQueue } from "./progress.ts";
import { ConfigurationHistory, isVoter } from "./membership.ts";
import type {
  CoreEvent,
  CoreOptions,
  OutgoingMessage,
  OwnRecord,
  RaftLimits,
  RaftMessage,
  RaftTimings,
  Ready,
  Role,
  SendOrder,
  WriteId,
} from "./types.ts";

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

/** Starts the election timer anew with a fresh random timeout (§5.2, split votes), or with a
 *  multiple of one. */
export function resetElectionTimer(state: CoreState, patience = 1): void {
  const { electionMinMs, electionMaxMs } = state.timings;
  const timeoutMs = electionMinMs + state.random() * (electionMaxMs - electionMinMs);
  state.electionDeadlineMs = state.nowMs + patience * timeoutMs;
}

/** How many timeouts whoever has just voted waits for the outcome. The candidate's vote and then
 *  the others' have to reach their disks first. Where that takes longer than a timeout, each
 *  election would be overtaken by the next one, for ever: so after each one that came to nothing
 *  the next gets twice the time. */
export function votePatience(state: CoreState): number {
  const fruitless = state.hard.term - state.ledTerm - 1;
  return 2 ** Math.min(Math.max(fruitless, 0), PATIENCE_DOUBLINGS_MAX);
}

export function nextRound(state: CoreState): number {
  state.round += 1;
  return state.round;
}

export function isSelfVoter(state: CoreState): boolean {
  return isVoter(state.configurations.inForce, state.self.id, state.self.incarnation);
}

/** Why this node neither votes nor campaigns, as a sentence, or null. */
export function muteReason(state: CoreState): string | null {
  if (state.lost !== null)
    return `its disk lost ${renderRange(state.lost)}, which it had acknowledged`;
  if (state.divergedAt !== null)
    return `its log differs from the leader's log at committed index ${state.divergedAt}`;
  if (!state.membersKnown) {
    return "it cannot be sure who the members are, because its log has corrupt entries that may include a membership change";
  }
  if (state.commitIndex < state.voteFromCommitIndex) {
    return `corruption was found in its log, so it must first learn that index ${state.voteFromCommitIndex} is committed`;
  }
  return null;
}

/** A disk that owes a write for so many of the longest election timeouts is stalled. */
const STALLED_TIMEOUTS = 4;

const PATIENCE_DOUBLINGS_MAX = 2;

/** How long this node's disk has been stalled, or null: a leader or candidate that cannot write is
 *  of no use in the long run, however well it sends heartbeats. In the short run it is: the
 *  others commit, so an election would only add to what a saturated disk costs. */
export function stalledDiskMs(state: CoreState): number | null {
  const oldestMs = oldestWriteMs(state);
  if (oldestMs === null || state.nowMs < stallDeadlineMs(state)) return null;
  return state.nowMs - oldestMs;
}

/** When this node's disk counts as stalled if the oldest write does not end; Infinity without
 *  one. */
export function stallDeadlineMs(state: CoreState): MonotonicMs {
  const oldestMs = oldestWriteMs(state);
  return oldestMs === null ? Infinity : oldestMs + STALLED_TIMEOUTS * state.timings.electionMaxMs;
}

/** When the oldest write under way began, of log or hard state. */
function oldestWriteMs(state: CoreState): MonotonicMs | null {
  const logMs = state.durability.oldestStartedMs;
  if (logMs === null || state.hardWriteStartedMs === null) return logMs ?? state.hardWriteStartedMs;
  return Math.min(logMs, state.hardWriteStartedMs);
}

/** A node that an uncommitted entry removes still campaigns, counting the others only: it may be
 *  the only one whose log is complete enough to commit that entry (thesis §4.2.2). Once it is known
 *  committed the others have it, and do without this node until a later one names it. */
export function canCampaign(state: CoreState): boolean {
  const { id, incarnation } = state.self;
  if (state.leftOutAt > 0 && state.configurations.inForce.index <= state.leftOutAt) return false;
  if (!state.configurations.mayHaveVoter(id, incarnation)) return false;
  if (state.abstains) return false;
  return muteReason(state) === null && stalledDiskMs(state) === null;
}

/** Formats the reason for a role change after an election timeout. */
export function renderSilence(state: CoreState): string {
  const silence = renderMs(state.nowMs - state.leaderContactMs);
  const leader = state.leader === null ? "any leader" : `leader ${state.leader.id}`;
  return `no heartbeat from ${leader} for ${silence} (election timeout)`;
}

/** Formats the reason for becoming a follower after a reply from a later term (§5.1). */
export function renderHigherTerm(sender: NodeId, term: Term): string {
  return `node ${sender} replied with a higher term (${term})`;
}

/** Names the leader of the current term, or nobody, and says so once per term. */
export function setLeader(
  state: CoreState,
  leader: NodeIdentity | null,
  reason: string,
  entersTerm = false,
): void {
  const before = state.leader?.id ?? null;
  state.leader = leader;
  if (leader !== null) state.ledTerm = state.hard.term;
  if ((leader?.id ?? null) === before && (leader === null || !entersTerm)) return;
  state.outbox.event({ type: "leader", leader: leader?.id ?? null, term: state.hard.term, reason });
}

/** The own-term rule that reads and membership changes share (§8; dissertation, single-server
 *  erratum). */
export function hasOwnTermCommit(state: CoreState, leadership: Leadership): boolean {
  return state.commitIndex >= leadership.noopIndex;
}

export function lastTermOf(state: CoreState): Term {
  return state.log.lastTerm;
}

// ---------------------------------------------------------------------------------------------
// Pieces of the sentences in which the core gives its reasons.

/** "no node", "node 2", "nodes 2, 3 and 4". */
export function renderNodes(ids: readonly NodeId[]): string {
  return ids.length === 0 ? "no node" : formatNodes(ids);
}

/** "340 ms". */
export function renderMs(durationMs: number): string {
  return `${Math.round(durationMs)} ms`;
}

/** "entry 4", "entries 4 to 5". */
function renderRange(range: {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
}): string {
  const { firstIndex, lastIndex } = range;
  return firstIndex === lastIndex ? `entry ${firstIndex}` : `entries ${firstIndex} to ${lastIndex}`;
}

// ---------------------------------------------------------------------------------------------
// What the core wants done, collected until the node takes it.

/** Messages that wait for a hard state write; the oldest is dropped beyond this, like a lost
 *  datagram. */
const HELD_MAX = 128;

const NONE: readonly never[] = Object.freeze([]);

/** Empty lists are shared and frozen, so a turn without output allocates next to nothing. */
class Outbox {
  #messages: OutgoingMessage[] = [];
  #held: OutgoingMessage[] = [];
  #sends: SendOrder[] = [];
  #snapshots: { to: NodeId; term: Term; round: number }[] = [];
  #reads: { readId: number; index: LogIndex | null }[] = [];
  #events: CoreEvent[] = [];
  /** What the node has not appended yet. */
  own: OwnRecord | null = null;

  message(outgoing: OutgoingMessage): void {
    this.#messages.push(outgoing);
  }

  /** Keeps a message until the hard state is durable. */
  hold(outgoing: OutgoingMessage): void {
    if (this.#held.length >= HELD_MAX) this.#held.shift();
    this.#held.push(outgoing);
  }

  /** The hard state is durable: what waited for it may leave. */
  releaseHeld(): void {
    for (const held of this.#held) this.#messages.push(held);
    this.#held = [];
  }

  /** A new term began before the messages of the old one could leave. */
  dropHeld(): void {
    this.#held = [];
  }

  send(order: SendOrder): void {
    this.#sends.push(order);
  }

  snapshot(to: NodeId, term: Term, round: number): void {
    this.#snapshots.push({ to, term, round });
  }

  read(readId: number, index: LogIndex | null): void {
    this.#reads.push({ readId, index });
  }

  event(event: CoreEvent): void {
    this.#events.push(event);
  }

  take(hardState: Ready["hardState"], committed: LogIndex | null): Ready {
    const ready: Ready = {
      hardState,
      messages: this.#messages.length === 0 ? NONE : this.#messages,
      sends: this.#sends.length === 0 ? NONE : this.#sends,
      snapshots: this.#snapshots.length === 0 ? NONE : this.#snapshots,
      committed,
      reads: this.#reads.length === 0 ? NONE : this.#reads,
      events: this.#events.length === 0 ? NONE : this.#events,
      own: this.own,
    };
    if (this.#messages.length > 0) this.#messages = [];
    if (this.#sends.length > 0) this.#sends = [];
    if (this.#snapshots.length > 0) this.#snapshots = [];
    if (this.#reads.length > 0) this.#reads = [];
    if (this.#events.length > 0) this.#events = [];
    this.own = null;
    return ready;
  }
}

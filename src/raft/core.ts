/** The core: one member's part in Raft. Values in, values out; see README.md for the contract.
 *
 *  This file decides what happens; the sections of the paper are in the files beside it. */

import { assert } from "../base/assert.ts";
import type { LogIndex, MonotonicMs, NodeId, NodeIdentity, Term } from "../base/types.ts";
import {
  maybeScheduleAck,
  handleAppendEntries,
  handleHeartbeat,
  markDiverged,
  maybeSendAck,
} from "./append-entries.ts";
import { advanceCommitIndex } from "./commit.ts";
import { maybePromote, proposeConfiguration } from "./configuration-change.ts";
import { resetElectionTimer } from "./election-timer.ts";
import { handleRequestVoteReply, handleRequestVote } from "./election.ts";
import { canCampaign } from "./eligibility.ts";
import { handleInstallSnapshot } from "./install-snapshot.ts";
import { assertInvariants } from "./invariants.ts";
import { handleLostData } from "./lost-data.ts";
import { majorityOf, votersOf } from "./membership.ts";
import type { RaftMessage } from "./messages.ts";
import { handlePreVoteReply, handlePreVote } from "./pre-vote.ts";
import { enqueueRead } from "./read-index.ts";
import type { Ready } from "./ready.ts";
import {
  handleAppendEntriesReply,
  handleHeartbeatReply,
  handlePeerRestarted,
  handleSent,
  scheduleSends,
} from "./replication.ts";
import { becomeFollower, countOwnVote } from "./roles.ts";
import { type CoreState, createState, isSelfVoter } from "./state.ts";
import { type CoreStatus, statusOf } from "./status.ts";
import { nextDeadlineMs, tick } from "./timers.ts";
import { beginTransfer, handleTimeoutNow } from "./transfer.ts";
import type {
  AppendAction,
  Configuration,
  ConfigurationResult,
  CoreOptions,
  MembershipChange,
  ProposeResult,
  Role,
  TermRun,
  TransferResult,
  WriteId,
} from "./types.ts";

export class Core {
  readonly #state: CoreState;

  /** Goes on from what its disk held: everything recovered is durable, nobody leads yet. */
  constructor(options: CoreOptions) {
    const state = createState(options);
    this.#state = state;
    assert(
      options.hardState.term >= state.log.lastTerm,
      `the recovered term ${options.hardState.term} is older than the last entry's term ${state.log.lastTerm}`,
    );
    resetElectionTimer(state);
    // Nobody else can lead a cluster of one: there is nobody to wait for.
    const isOnlyVoter = isSelfVoter(state) && votersOf(this.configuration).length === 1;
    if (isOnlyVoter && canCampaign(state)) state.electionDeadlineMs = state.nowMs;
    assertInvariants(this.#state);
  }

  get term(): Term {
    return this.#state.hardState.term;
  }

  get role(): Role {
    return this.#state.role;
  }

  get leader(): NodeId | null {
    return this.#state.leader?.id ?? null;
  }

  get lastIndex(): LogIndex {
    return this.#state.log.lastIndex;
  }

  get commitIndex(): LogIndex {
    return this.#state.commitIndex;
  }

  get durableIndex(): LogIndex {
    return this.#state.durability.durableIndex;
  }

  /** Proposed in this leadership and not committed; 0 on any other node. */
  get uncommittedBytes(): number {
    return this.#state.leadership?.uncommitted.bytes ?? 0;
  }

  get configuration(): Configuration {
    return this.#state.configurations.latest;
  }

  /** When the oldest unfinished write of the log or the hard state began, or Infinity if there is
   *  none. */
  get oldestWriteStartedMs(): MonotonicMs {
    const { durability, hardStateWriteStartedMs: hardWriteStartedMs } = this.#state;
    return Math.min(durability.oldestStartedMs ?? Infinity, hardWriteStartedMs ?? Infinity);
  }

  /** Whether this log is known to differ from another member's at a committed index. */
  get isDiverged(): boolean {
    return this.#state.divergedAt !== null;
  }

  /** False while damage hides entries: the terms of these are a guess then. */
  get areTermsKnown(): boolean {
    return this.#state.isMembershipKnown;
  }

  /** A message that came in from a met peer. For `append` and `installSnapshot` the node has
   *  verified the records' chain among themselves; `checksumMismatchIndex` names an index where (index,
   *  term) agree but the chain does not (divergence), or null. Returns what to do with the bytes,
   *  at once. */
  step(
    from: NodeIdentity,
    message: RaftMessage,
    nowMs: MonotonicMs,
    checksumMismatchIndex: LogIndex | null = null,
  ): AppendAction | null {
    const state = this.#state;
    this.#advanceTime(nowMs);
    // A message in this node's own name comes from a copy of its data; the node deals with that.
    if (from.id === state.self.id) return null;
    const action = dispatch(state, from, message, checksumMismatchIndex);
    assertInvariants(this.#state);
    return action;
  }

  /** Call at or after nextDeadlineMs(). */
  tick(nowMs: MonotonicMs): void {
    this.#advanceTime(nowMs);
    tick(this.#state);
    assertInvariants(this.#state);
  }

  nextDeadlineMs(): MonotonicMs {
    return nextDeadlineMs(this.#state);
  }

  /** Reserves indexes for one record of `entryCount` entries, `bytes` long; the node then makes and
   *  appends it. */
  propose(entryCount: number, bytes: number): ProposeResult {
    const state = this.#state;
    const { leadership, limits, log } = state;
    assert(entryCount >= 1, "a proposed record has no entries");
    if (leadership === null) return { ok: false, reason: "not leader" };
    if (leadership.transfer !== null) return { ok: false, reason: "transferring" };
    const uncommittedEntries = log.lastIndex - state.commitIndex + entryCount;
    const uncommittedBytes = leadership.uncommitted.bytes + bytes;
    // A record that is larger than the bound passes when nothing else waits.
    const isBusy =
      uncommittedEntries > limits.maxUncommittedEntries ||
      uncommittedBytes > limits.maxUncommittedBytes;
    // Until the node has taken the no-op it cannot append behind it.
    if ((isBusy && !leadership.uncommitted.isEmpty) || state.outbox.internalEntry !== null) {
      return { ok: false, reason: "busy" };
    }
    const firstIndex = log.lastIndex + 1;
    log.append(firstIndex + entryCount - 1, state.hardState.term);
    leadership.uncommitted.push(log.lastIndex, bytes);
    leadership.proposedBytes += bytes;
    return { ok: true, firstIndex, term: state.hardState.term };
  }

  /** The node then makes and appends a configuration record at configuration.index.
   *  `expectedIndex`: compare-and-set. */
  proposeConfiguration(change: MembershipChange, expectedIndex: LogIndex): ConfigurationResult {
    const result = proposeConfiguration(this.#state, change, expectedIndex);
    assertInvariants(this.#state);
    return result;
  }

  /** The read is answered through Ready.reads; false: this node does not lead. */
  readIndex(readId: number, nowMs: MonotonicMs): boolean {
    this.#advanceTime(nowMs);
    const { leadership } = this.#state;
    if (leadership !== null) enqueueRead(this.#state, leadership, readId);
    return leadership !== null;
  }

  /** to = null: the best caught-up voter. */
  transferLeadership(to: NodeId | null, nowMs: MonotonicMs): TransferResult {
    this.#advanceTime(nowMs);
    const { leadership } = this.#state;
    if (leadership === null) return { ok: false, reason: "the node is not the leader", to: null };
    return beginTransfer(this.#state, leadership, to);
  }

  /** Everything appended so far is in the batch now given to the disk. */
  reportLogWriteStarted(): WriteId {
    const state = this.#state;
    state.lastWriteId += 1;
    // The node has not seen a no-op that still waits in the outbox, so its batch cannot hold it.
    const lastIndex =
      state.outbox.internalEntry === null
        ? state.log.lastIndex
        : state.outbox.internalEntry.index - 1;
    state.durability.startWrite(state.lastWriteId, lastIndex, state.nowMs);
    return state.lastWriteId;
  }

  reportLogWriteDone(writeId: WriteId, nowMs: MonotonicMs): void {
    const state = this.#state;
    this.#advanceTime(nowMs);
    state.durability.completeWrite(writeId);
    if (state.leadership !== null) advanceCommitIndex(state, state.leadership);
    else maybeScheduleAck(state);
    assertInvariants(this.#state);
  }

  reportHardStateWriteDone(writeId: WriteId, nowMs: MonotonicMs): void {
    const state = this.#state;
    this.#advanceTime(nowMs);
    state.hardState.completeWrite(writeId);
    state.hardStateWriteStartedMs = null;
    if (state.hardState.isPending) return;
    state.outbox.releaseHeld();
    countOwnVote(state);
    assertInvariants(this.#state);
  }

  /** Reports what a SendOrder became: lastIndex = prevIndex when it was an empty probe. */
  reportSent(
    to: NodeId,
    term: Term,
    prevLogIndex: LogIndex,
    lastIndex: LogIndex,
    bytes: number,
    nowMs: MonotonicMs,
  ): void {
    const state = this.#state;
    this.#advanceTime(nowMs);
    if (state.leadership === null || term !== state.hardState.term) return;
    handleSent(state, state.leadership, to, prevLogIndex, lastIndex, bytes);
  }

  /** A new process of that member was met: back to Probe. */
  reportPeerRestarted(peer: NodeIdentity, nowMs: MonotonicMs): void {
    this.#advanceTime(nowMs);
    if (this.#state.leadership !== null) handlePeerRestarted(this.#state.leadership, peer);
  }

  /** The peer's receive window, bytes, from HELLO; and what it is sent of the committed log in a
   *  millisecond, bytes, while others commit. */
  setPeerLimits(id: NodeId, bytes: number, catchUpBytesPerMs: number): void {
    this.#state.receiveWindows.set(id, bytes);
    this.#state.catchUpRates.set(id, catchUpBytesPerMs);
  }

  /** The node's agreement check found that `peer` holds another chain at `index`, which both know
   *  committed: from now on this node neither votes nor appends. */
  reportDivergence(peer: NodeId, index: LogIndex): void {
    markDiverged(this.#state, peer, index);
  }

  /** A member showed a configuration that is committed at that index and does not name this node:
   *  it does not campaign until a later one is in its log. */
  reportRemoved(configurationIndex: LogIndex): void {
    const state = this.#state;
    state.removedAtIndex = Math.max(state.removedAtIndex, configurationIndex);
    if (state.candidacy === null || canCampaign(state)) return;
    becomeFollower(state, state.hardState.term, null, "this node is no longer a cluster member");
  }

  /** While `isAbstaining` this node neither votes nor campaigns, for its cluster may be over. Whoever
   *  leads goes on. */
  setAbstaining(isAbstaining: boolean): void {
    const state = this.#state;
    state.isAbstaining = isAbstaining;
    if (!isAbstaining || state.candidacy === null) return;
    const reason = "a restored or recovered cluster may have replaced this cluster";
    becomeFollower(state, state.hardState.term, null, reason);
  }

  /** The log begins behind `baseIndex` now, an entry of `baseTerm`: what is before it is gone from
   *  this disk. Does nothing where that is known. */
  reportLogTrimmed(baseIndex: LogIndex, baseTerm: Term): void {
    const { log } = this.#state;
    if (baseIndex <= log.baseIndex) return;
    log.trim(baseIndex, baseTerm);
    assertInvariants(this.#state);
  }

  /** Damage counts from now on as if a start had found it: no vote until it is repaired or known to
   *  be committed. `mayHideMembership`: a truncation has reached back behind it. */
  reportLogCorrupt(mayHideMembership: boolean): void {
    const state = this.#state;
    assert(!mayHideMembership || state.leadership === null, "the log of a leader was truncated");
    if (mayHideMembership) state.isMembershipKnown = false;
    state.minCommitIndexToVote = Math.max(state.minCommitIndexToVote, state.log.lastIndex);
    if (state.role === "follower") return;
    becomeFollower(state, state.hardState.term, null, "this node's log has corrupt entries");
  }

  /** No damage hides members any more: what the log says. `isComplete`: every entry that was ever held
   *  is here again, so `minCommitIndexToVote` is over. */
  reportLogRepaired(
    termRuns: readonly TermRun[],
    configurations: readonly Configuration[],
    isComplete: boolean,
  ): void {
    const state = this.#state;
    if (isComplete) state.minCommitIndexToVote = 0;
    if (state.isMembershipKnown) return;
    assert(state.leadership === null, "a node became leader without knowing the membership");
    state.log.replaceRuns(termRuns);
    const hasConfigurationChanged = state.configurations.replaceAll(configurations);
    state.configurations.compact(state.commitIndex);
    state.isMembershipKnown = true;
    if (hasConfigurationChanged) {
      const { configuration } = this;
      state.outbox.addEvent({ type: "configuration", configuration, reason: "appended" });
    }
    assertInvariants(this.#state);
  }

  /** The term of a retained entry (or of baseIndex); undefined when unknown here. */
  termAt(index: LogIndex): Term | undefined {
    return this.#state.log.termAt(index);
  }

  /** What this leader counts as matched and durable at that peer; null: it does not lead, or there
   *  is no such peer. */
  matchIndexOf(id: NodeId): LogIndex | null {
    return this.#state.leadership?.peers.get(id)?.matchIndex ?? null;
  }

  /** Ids of the voters whose durable log holds `index`, for receipts. Empty while fewer than a
   *  majority are known to: a new leader may know that an older entry is committed before it has
   *  heard who holds it. */
  persistedOn(index: LogIndex): readonly NodeId[] {
    const { leadership, self } = this.#state;
    const nodeIds: NodeId[] = [];
    let voterCount = 0;
    for (const { id, role } of this.configuration.members) {
      if (role !== "voter") continue;
      voterCount += 1;
      const peer = leadership?.peers.get(id);
      const peerIndex = peer === undefined || peer.state === "lost data" ? 0 : peer.matchIndex;
      if ((id === self.id ? this.durableIndex : peerIndex) >= index) nodeIds.push(id);
    }
    return nodeIds.length < majorityOf(voterCount) ? [] : nodeIds;
  }

  takeReady(): Ready {
    const state = this.#state;
    if (state.leadership !== null) {
      maybePromote(state, state.leadership);
      scheduleSends(state, state.leadership);
    } else maybeSendAck(state);
    const hardState = state.hardState.takeWrite(() => {
      state.hardStateWriteStartedMs = state.nowMs;
      state.lastWriteId += 1;
      return state.lastWriteId;
    });
    const committed = state.commitIndex > state.reportedCommitIndex ? state.commitIndex : null;
    state.reportedCommitIndex = state.commitIndex;
    return state.outbox.takeReady(hardState, committed);
  }

  status(): CoreStatus {
    return statusOf(this.#state);
  }

  /** Time never runs backwards here, whatever the caller's clock does. */
  #advanceTime(nowMs: MonotonicMs): void {
    if (nowMs > this.#state.nowMs) this.#state.nowMs = nowMs;
  }
}

/** One message, by its type. */
function dispatch(
  state: CoreState,
  from: NodeIdentity,
  message: RaftMessage,
  checksumMismatchIndex: LogIndex | null,
): AppendAction | null {
  switch (message.type) {
    case "append":
      return handleAppendEntries(state, from, message, checksumMismatchIndex);
    case "installSnapshot":
      return handleInstallSnapshot(state, from, message);
    case "preVote":
      handlePreVote(state, from, message);
      return null;
    case "preVoteReply":
      handlePreVoteReply(state, from, message);
      return null;
    case "vote":
      handleRequestVote(state, from, message);
      return null;
    case "voteReply":
      handleRequestVoteReply(state, from, message);
      return null;
    case "appendReply":
      handleAppendEntriesReply(state, from, message);
      return null;
    case "heartbeat":
      handleHeartbeat(state, from, message);
      return null;
    case "heartbeatReply":
      handleHeartbeatReply(state, from, message);
      return null;
    case "lostData":
      handleLostData(state, from, message);
      return null;
    case "timeoutNow":
      handleTimeoutNow(state, from, message);
      return null;
  }
}

/**
 * Provides `Core`, the entry point to the Raft algorithm. Its methods pass each input to the file
 * that implements the relevant section of the paper.
 */

import { assert } from "../base/assert.ts";
import type { LogIndex, MonotonicMs, NodeId, NodeIdentity, Term } from "../base/types.ts";
import {
  maybeScheduleAck,
  handleAppendEntries,
  handleCommitReport,
  handleHeartbeat,
  markDiverged,
  maybeSendAck,
} from "./append-entries.ts";
import { advanceCommitIndex } from "./commit.ts";
import { maybePromote, proposeConfiguration } from "./configuration-change.ts";
import {
  detectFalseAlarm,
  measureVoteSync,
  recordExpiredCampaign,
  sampleCommitDelay,
} from "./delays.ts";
import { isSyncingVote, resetElectionTimer } from "./election-timer.ts";
import { handleRequestVoteReply, handleRequestVote } from "./election.ts";
import { canCampaign } from "./eligibility.ts";
import { handleInstallSnapshot } from "./install-snapshot.ts";
import { assertInvariants } from "./invariants.ts";
import { handleLostData } from "./lost-data.ts";
import { majorityOf, votersOf } from "./membership.ts";
import type { RaftMessage } from "./messages.ts";
import { handlePreVoteReply, handlePreVote } from "./pre-vote.ts";
import { enqueueRead } from "./read-index.ts";
import type { CoreEvent, Ready } from "./ready.ts";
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
import { expireElectionTimer, nextDeadlineMs, tick } from "./timers.ts";
import { beginTransfer, handleTimeoutNow } from "./transfer.ts";
import type {
  AppendAction,
  Configuration,
  ConfigurationResult,
  CoreOptions,
  MembershipChange,
  ProposeResult,
  RaftTimings,
  Role,
  TermRun,
  TransferStartResult,
  WriteId,
} from "./types.ts";

/**
 * One node's Raft state machine, comparable to `RawNode` in etcd.
 *
 * The core has no clock, disk or network, and never sees the payload of an entry. The caller passes
 * in messages, the time and the results of I/O. After each call, the caller collects the resulting
 * work with `takeReady`. README.md describes the rules that the caller must follow.
 */
export class Core {
  readonly #state: CoreState;

  /** Creates a follower from the state recovered from disk. */
  constructor(options: CoreOptions) {
    const state = createState(options);
    this.#state = state;
    assert(
      options.hardState.term >= state.log.lastTerm,
      `the recovered term ${options.hardState.term} is older than the last entry's term ${state.log.lastTerm}`,
    );
    resetElectionTimer(state);
    // The only voter campaigns immediately, because no other node can be the leader.
    const isOnlyVoter = isSelfVoter(state) && votersOf(this.configuration).length === 1;
    if (isOnlyVoter && canCampaign(state)) state.electionDeadlineMs = state.nowMs;
    assertInvariants(this.#state);
  }

  /** The current term (currentTerm in Figure 2). */
  get term(): Term {
    return this.#state.hardState.term;
  }

  /** The current role of this node. */
  get role(): Role {
    return this.#state.role;
  }

  /** The ID of the leader of the current term. Null if this node knows no leader. */
  get leader(): NodeId | null {
    return this.#state.leader?.id ?? null;
  }

  /** The index of the last entry in the log, which may not be on disk yet. */
  get lastIndex(): LogIndex {
    return this.#state.log.lastIndex;
  }

  /** The highest index that this node knows to be committed (Figure 2). */
  get commitIndex(): LogIndex {
    return this.#state.commitIndex;
  }

  /** The last index that this node has synced to disk. */
  get durableIndex(): LogIndex {
    return this.#state.durability.durableIndex;
  }

  /**
   * The total size of this leader's uncommitted proposals. It is 0 if this node is not the leader.
   */
  get uncommittedBytes(): number {
    return this.#state.leadership?.uncommitted.bytes ?? 0;
  }

  /** The latest configuration in the log. It applies even before it is committed (§6). */
  get configuration(): Configuration {
    return this.#state.configurations.latest;
  }

  /**
   * The start time of the oldest unfinished write of the log or the hard state. Infinity if no
   * write is in progress.
   */
  get oldestWriteStartedMs(): MonotonicMs {
    const { durability, hardStateWriteStartedMs } = this.#state;
    return Math.min(durability.oldestStartedMs ?? Infinity, hardStateWriteStartedMs ?? Infinity);
  }

  /** True if the local log is known to differ from another member's log at a committed index. */
  get isDiverged(): boolean {
    return this.#state.divergedAt !== null;
  }

  /**
   * False while corrupt entries are unreadable. The terms (`termAt`) and the membership are then
   * only estimates. This is the core's copy of `DiskLog.isStateKnown`.
   */
  get isLogStateKnown(): boolean {
    return this.#state.isLogStateKnown;
  }

  /**
   * The heartbeat interval and election timeouts in effect. The timeouts are longer than configured
   * if the network or the disks were recently slow.
   */
  get timings(): RaftTimings {
    return this.#state.timings;
  }

  /** The latest time that the caller has passed to the core. */
  get nowMs(): MonotonicMs {
    return this.#state.nowMs;
  }

  /**
   * The events that have occurred since the last call to `takeReady`, which will also return them.
   * A caller can read this list after each input to learn which input caused which event.
   */
  get pendingEvents(): readonly CoreEvent[] {
    return this.#state.outbox.events;
  }

  /**
   * Processes a message from another node.
   *
   * For AppendEntries and InstallSnapshot, the caller must already have verified the checksums of
   * the bytes that came with the message.
   *
   * @param checksumMismatchIndex - An index at which the message and the local log have the same
   *   term but different checksums, which means that the logs have diverged. Null if there is none.
   * @returns The changes that the caller must make to the log before its next call to the core, or
   *   null if there are none.
   */
  step(
    from: NodeIdentity,
    message: RaftMessage,
    nowMs: MonotonicMs,
    checksumMismatchIndex: LogIndex | null = null,
  ): AppendAction | null {
    const state = this.#state;
    this.#advanceTime(nowMs);
    // A message with this node's own ID comes from a process that runs on a copy of the data
    // directory. The core ignores the message and leaves the duplicate ID to the caller.
    if (from.id === state.self.id) return null;
    detectFalseAlarm(state, from);
    const action = dispatch(state, from, message, checksumMismatchIndex);
    assertInvariants(this.#state);
    return action;
  }

  /** Processes all expired timers. Call this method at or after `nextDeadlineMs()`. */
  tick(nowMs: MonotonicMs): void {
    this.#advanceTime(nowMs);
    tick(this.#state);
    assertInvariants(this.#state);
  }

  /**
   * Makes the election timer expire now, like `Campaign` in etcd. Safety never depends on timing
   * (§5.6), so this is allowed at any time.
   *
   * @returns True if a pre-vote has started. False if the timer is not running, because this node
   *   leads, may not campaign or is syncing its vote.
   */
  expireElectionTimer(nowMs: MonotonicMs): boolean {
    this.#advanceTime(nowMs);
    const hasExpired = expireElectionTimer(this.#state);
    assertInvariants(this.#state);
    return hasExpired;
  }

  /** Whether the node neither votes nor campaigns at present. See `setAbstaining`. */
  get isAbstaining(): boolean {
    return this.#state.isAbstaining;
  }

  /** Returns the time at which the caller must next call `tick`. */
  nextDeadlineMs(): MonotonicMs {
    return nextDeadlineMs(this.#state);
  }

  /**
   * Reserves log indexes for one record of client entries. On success, the caller must encode the
   * record and append it to the log before its next call to the core.
   *
   * @param entryCount - The number of entries in the record, at least 1.
   * @param bytes - The size of the encoded record.
   */
  propose(entryCount: number, bytes: number): ProposeResult {
    const state = this.#state;
    const { leadership, limits, log } = state;
    assert(entryCount >= 1, "a proposed record has no entries");
    if (leadership === null) return { ok: false, reason: "not leader" };
    if (leadership.transfer !== null) return { ok: false, reason: "transferring" };
    const uncommittedEntries = log.lastIndex - state.commitIndex + entryCount;
    const uncommittedBytes = leadership.uncommitted.bytes + bytes;
    // The limits apply only while other proposals are uncommitted. Otherwise, a record that is
    // larger than a limit could never be appended.
    const isBusy =
      uncommittedEntries > limits.maxUncommittedEntries ||
      uncommittedBytes > limits.maxUncommittedBytes;
    // A proposal must also wait until the caller has taken the leader's internal entry (such as the
    // no-op), because the caller appends entries in index order.
    if ((isBusy && !leadership.uncommitted.isEmpty) || state.outbox.coreEntry !== null) {
      return { ok: false, reason: "busy" };
    }
    const firstIndex = log.lastIndex + 1;
    log.append(firstIndex + entryCount - 1, state.hardState.term);
    leadership.uncommitted.push(log.lastIndex, bytes);
    leadership.proposedBytes += bytes;
    return { ok: true, firstIndex, term: state.hardState.term };
  }

  /**
   * Starts a membership change (thesis §4.1). On success, the caller must append a configuration
   * record at the index of the returned configuration.
   *
   * @param expectedIndex - The index of the configuration that the change is based on. The change
   *   is rejected if a different configuration is now the latest.
   */
  proposeConfiguration(change: MembershipChange, expectedIndex: LogIndex): ConfigurationResult {
    const result = proposeConfiguration(this.#state, change, expectedIndex);
    assertInvariants(this.#state);
    return result;
  }

  /**
   * Starts a linearizable read (thesis §6.4). The result appears later in `Ready.reads`.
   *
   * @param readId - A number that the caller chooses to identify the result.
   * @returns False if this node is not the leader, in which case no result follows.
   */
  readIndex(readId: number, nowMs: MonotonicMs): boolean {
    this.#advanceTime(nowMs);
    const { leadership } = this.#state;
    if (leadership !== null) enqueueRead(this.#state, leadership, readId);
    return leadership !== null;
  }

  /**
   * Starts a leadership transfer (thesis §3.10).
   *
   * @param to - The ID of the transferee, or null to let the leader choose the most suitable voter.
   */
  transferLeadership(to: NodeId | null, nowMs: MonotonicMs): TransferStartResult {
    this.#advanceTime(nowMs);
    const { leadership } = this.#state;
    if (leadership === null) return { ok: false, reason: "the node is not the leader", to: null };
    return beginTransfer(this.#state, leadership, to);
  }

  /**
   * Records that the caller has started to write all entries appended so far to disk.
   *
   * @returns The ID to pass to `reportLogWriteDone`.
   */
  reportLogWriteStarted(): WriteId {
    const state = this.#state;
    state.lastWriteId += 1;
    // The write cannot include an internal entry that the caller has not taken from the outbox yet.
    const lastIndex =
      state.outbox.coreEntry === null ? state.log.lastIndex : state.outbox.coreEntry.index - 1;
    state.durability.startWrite(state.lastWriteId, lastIndex, state.nowMs);
    return state.lastWriteId;
  }

  /**
   * Records that a log write is synced to disk, which may commit or acknowledge its entries. Writes
   * must complete in the order in which they started.
   */
  reportLogWriteDone(writeId: WriteId, nowMs: MonotonicMs): void {
    const state = this.#state;
    this.#advanceTime(nowMs);
    state.durability.completeWrite(writeId);
    if (state.leadership !== null) advanceCommitIndex(state, state.leadership);
    else maybeScheduleAck(state);
    assertInvariants(this.#state);
  }

  /**
   * Records that the write requested by `Ready.hardState` is synced to disk. If the term and vote
   * have not changed again, this releases the messages that were waiting for the write.
   */
  reportHardStateWriteDone(writeId: WriteId, nowMs: MonotonicMs): void {
    const state = this.#state;
    this.#advanceTime(nowMs);
    if (isSyncingVote(state)) state.electionDeadlineMs = state.nowMs + state.electionTimeoutMs;
    state.hardState.completeWrite(writeId);
    measureVoteSync(state, state.hardStateWriteStartedMs ?? state.nowMs);
    state.hardStateWriteStartedMs = null;
    if (state.hardState.isPending) return;
    state.outbox.releaseHeld();
    countOwnVote(state);
    assertInvariants(this.#state);
  }

  /**
   * Records which entries the caller sent for a `SendAction`.
   *
   * @param term - The term of the `SendAction`.
   * @param lastIndex - The last index sent. Equal to `prevLogIndex` if the message had no records.
   * @param bytes - The total size of the records sent.
   */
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

  /**
   * Records that the entry with this index and term is committed, as a leader has told a client.
   * A follower that has the entry then need not wait for the leader's next message.
   */
  reportCommitted(index: LogIndex, term: Term): void {
    handleCommitReport(this.#state, index, term);
    assertInvariants(this.#state);
  }

  /**
   * Records a new connection to a peer, which has either restarted or only reconnected. A leader
   * then probes the peer's log again or repeats its snapshot, because the messages in flight are
   * lost.
   */
  reportPeerRestarted(peer: NodeIdentity, nowMs: MonotonicMs): void {
    this.#advanceTime(nowMs);
    if (this.#state.leadership !== null) handlePeerRestarted(this.#state.leadership, peer);
  }

  /**
   * Records that a peer has announced its shutdown. A leader then no longer counts on that peer for
   * a membership change or a leadership transfer, however recently it has replied.
   */
  reportPeerStopped({ id, incarnation, bootId }: NodeIdentity): void {
    const peer = this.#state.leadership?.peers.get(id);
    if (peer?.incarnation === incarnation) peer.stoppedBootId = bootId;
  }

  /**
   * Records a sign of life from a peer other than a Raft message. Followers exchange no Raft
   * messages, so this is how they learn that a leader that they have replaced had not crashed.
   */
  reportPeerAlive(peer: NodeIdentity, nowMs: MonotonicMs): void {
    this.#advanceTime(nowMs);
    detectFalseAlarm(this.#state, peer);
  }

  /**
   * Sets the flow control limits for one peer.
   *
   * @param windowBytes - The number of unacknowledged bytes that the peer can receive.
   * @param catchUpBytesPerMs - The rate at which the peer may catch up on committed entries while
   *   the cluster is committing new entries without it.
   */
  setPeerLimits(id: NodeId, windowBytes: number, catchUpBytesPerMs: number): void {
    this.#state.receiveWindows.set(id, windowBytes);
    this.#state.catchUpRates.set(id, catchUpBytesPerMs);
  }

  /**
   * Sets the number of bytes that a voter may receive without syncing them, while commits are
   * stalled. The voter keeps them in memory. The default is 0, which leaves only its usual window.
   */
  setStallAllowance(id: NodeId, bytes: number): void {
    this.#state.stallAllowances.set(id, bytes);
  }

  /**
   * Records that the local log and the log of `peer` have different checksums at the committed
   * `index`. From now on, this node neither votes nor accepts entries from a leader.
   */
  reportDivergence(peer: NodeId, index: LogIndex): void {
    markDiverged(this.#state, peer, index);
  }

  /**
   * Records that another member has a committed configuration that excludes this node. This node
   * does not campaign until its log contains a later configuration.
   */
  reportRemoved(configurationIndex: LogIndex): void {
    const state = this.#state;
    state.removedAtIndex = Math.max(state.removedAtIndex, configurationIndex);
    if (state.candidacy === null || canCampaign(state)) return;
    becomeFollower(state, state.hardState.term, null, "this node is no longer a cluster member");
  }

  /**
   * Stops or resumes voting and campaigning. A node abstains while a restored or recovered cluster
   * may have replaced its cluster. An abstaining leader remains the leader.
   */
  setAbstaining(isAbstaining: boolean): void {
    const state = this.#state;
    state.isAbstaining = isAbstaining;
    if (!isAbstaining || state.candidacy === null) return;
    // If the votes still arrive, the voters were only slow, and the election timeout must grow.
    recordExpiredCampaign(state, state.candidacy.round);
    const reason = "a restored or recovered cluster may have replaced this cluster";
    becomeFollower(state, state.hardState.term, null, reason);
  }

  /**
   * Records that the entries up to and including `baseIndex` have been deleted from disk (§7). Does
   * nothing if the core already knows that.
   *
   * @param baseTerm - The term of the entry at `baseIndex`.
   */
  reportLogTrimmed(baseIndex: LogIndex, baseTerm: Term): void {
    const { log } = this.#state;
    if (baseIndex <= log.baseIndex) return;
    log.trim(baseIndex, baseTerm);
    assertInvariants(this.#state);
  }

  /**
   * Records that corrupt entries were found while the node was running. The node becomes a
   * follower, and does not vote until its log is repaired or is known to be committed.
   *
   * @param mayHideMembership - True if the node can no longer determine the configuration, because
   *   a truncation has made it depend on the corrupt entries.
   */
  reportLogCorrupt(mayHideMembership: boolean): void {
    const state = this.#state;
    assert(!mayHideMembership || state.leadership === null, "the log of a leader was truncated");
    if (mayHideMembership) state.isLogStateKnown = false;
    state.minCommitIndexToVote = Math.max(state.minCommitIndexToVote, state.log.lastIndex);
    if (state.role === "follower") return;
    becomeFollower(state, state.hardState.term, null, "this node's log has corrupt entries");
  }

  /**
   * Records that a repair has made the terms and configurations in the log readable again.
   *
   * @param termRuns - The terms of the entries, as read from the repaired log.
   * @param configurations - The configurations, as read from the repaired log.
   * @param isComplete - True if the log again has every entry that it ever had. The node may then
   *   vote without waiting for the commit index to advance.
   */
  reportLogRepaired(
    termRuns: readonly TermRun[],
    configurations: readonly Configuration[],
    isComplete: boolean,
  ): void {
    const state = this.#state;
    if (isComplete) state.minCommitIndexToVote = 0;
    if (state.isLogStateKnown) return;
    assert(state.leadership === null, "a node became leader without knowing the membership");
    state.log.replaceRuns(termRuns);
    const hasConfigurationChanged = state.configurations.replaceAll(configurations);
    state.configurations.compact(state.commitIndex);
    state.isLogStateKnown = true;
    if (hasConfigurationChanged) {
      const { configuration } = this;
      state.outbox.addEvent({ type: "configuration", configuration, reason: "appended" });
    }
    assertInvariants(this.#state);
  }

  /**
   * Returns the term of the entry at `index`. Returns undefined if `index` is after the end of the
   * log or before the last trimmed entry.
   */
  termAt(index: LogIndex): Term | undefined {
    return this.#state.log.termAt(index);
  }

  /** Returns the terms of the newest entries, as at most `count` runs, oldest first. */
  newestTermRuns(count: number): readonly TermRun[] {
    return this.#state.log.newest(count);
  }

  /**
   * Returns the last index that follower `id` has acknowledged (matchIndex in Figure 2). Returns
   * null if this node is not the leader or has no such follower.
   */
  matchIndexOf(id: NodeId): LogIndex | null {
    return this.#state.leadership?.peers.get(id)?.matchIndex ?? null;
  }

  /**
   * Returns the IDs of the voters that are known to have synced the entry at `index`.
   *
   * The list is empty if it would have fewer nodes than a quorum. That can happen even for a
   * committed entry, because a new leader may not have heard from its followers yet.
   */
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

  /**
   * Returns and clears the work that the core has produced. Call this method after every input, and
   * again until the result has no `sends`.
   */
  takeReady(): Ready {
    const state = this.#state;
    if (state.leadership !== null) {
      sampleCommitDelay(state, state.leadership);
      maybePromote(state, state.leadership);
      scheduleSends(state, state.leadership);
    } else maybeSendAck(state);
    const hardState = state.hardState.takeWrite(() => {
      state.hardStateWriteStartedMs = state.nowMs;
      state.lastWriteId += 1;
      return state.lastWriteId;
    });
    assertInvariants(state);
    const committed = state.commitIndex > state.reportedCommitIndex ? state.commitIndex : null;
    state.reportedCommitIndex = state.commitIndex;
    return state.outbox.takeReady(hardState, committed);
  }

  /** Returns a copy of the core's state for status reports. */
  status(): CoreStatus {
    return statusOf(this.#state);
  }

  /** Updates the core's time. Ignores an earlier time, so that the time never goes backward. */
  #advanceTime(nowMs: MonotonicMs): void {
    if (nowMs > this.#state.nowMs) this.#state.nowMs = nowMs;
    this.#state.timeout.expireDelays(nowMs);
  }
}

/** Calls the handler for the type of `message`. */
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

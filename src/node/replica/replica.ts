/** A node as a member of its cluster: the core, its log, and everybody who waits for an answer. The
 *  loop (event-loop.ts) carries out with it what the core answers. */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";
import type { Address } from "../../base/hosts.ts";
import type { LogIndex, MonotonicMs, NodeId, NodeIdentity, Term } from "../../base/types.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import { MAINTENANCE_SLACK_MS, type Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import { encodeFormat, encodeMembers } from "../../protocol/control-command.ts";
import { CURRENT_FORMAT, versionToFormat } from "../../protocol/format.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { LeaseRequest } from "../../protocol/leases.ts";
import {
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  PAYLOADS_OFFSET,
  RECORD_KIND,
  type RecordKind,
} from "../../protocol/record.ts";
import type { RetentionRequest } from "../../protocol/requests.ts";
import type { NodeHealth } from "../../protocol/status-report.ts";
import { Core } from "../../raft/core.ts";
import type { RaftMessage } from "../../raft/messages.ts";
import type {
  CoreEvent,
  OutgoingMessage,
  InternalEntry,
  Ready,
  SendAction,
} from "../../raft/ready.ts";
import type { MembershipChange, RaftTimings } from "../../raft/types.ts";
import type { LogStore } from "../../storage/log/store.ts";
import type { OpenedStore } from "../../storage/open.ts";
import type { Endpoint } from "../../transport/endpoint.ts";
import type { Connection } from "../../transport/types.ts";
import { awaitedSuccessorOf } from "../bootstrap/successors.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { Emit } from "../events.ts";
import { recordLogPosition } from "../log-positions.ts";
import type { OutgoingRequests } from "../outgoing-requests.ts";
import type { Peers } from "../peers.ts";
import { type Respond, rejection } from "../responses.ts";
import type { LoopScheduler } from "../scheduler.ts";
import { type NodeMetrics, DEFAULT_LIMITS } from "../types.ts";
import { AppendQueue } from "./append-queue.ts";
import { catchUpBytesPerMs, isCatchUp } from "./catch-up.ts";
import { ClusterClock } from "./cluster-clock.ts";
import { CorruptionTracker } from "./corruption-tracker.ts";
import { DiskQuorum } from "./disk-quorum.ts";
import { DivergenceCheck } from "./divergence-check.ts";
import { validateRaftFrame } from "./frame-validation.ts";
import { GroupCommit } from "./group-commit.ts";
import type { PendingResponse } from "./internal-entries.ts";
import { LeadershipTransfer } from "./leadership-transfer.ts";
import { LeaseManager } from "./lease-manager.ts";
import { ReadQueue } from "./read-queue.ts";
import { Replication } from "./replication.ts";
import { LogTrimmer } from "./log-trimmer.ts";
import { Scrubber } from "./scrubber.ts";
import { StallWatch } from "./stall-watch.ts";
import { assertStoredTermMatches } from "./term-check.ts";

/** How much a member holds in memory, for whoever looks on, such as a simulation. */
export interface ReplicaSizes {
  /** Requests that wait for their turn, and records that wait for commitment. */
  readonly held: number;
  readonly waiting: number;
  /** Records in memory, bytes. */
  readonly cacheBytes: number;
  /** Clients remembered. */
  readonly sessions: number;
  readonly connections: number;
  /** Sent by this process so far. */
  readonly datagramsOut: number;
}

/** The dependencies of `Replica`. */
export interface ReplicaDependencies {
  readonly self: NodeIdentity;
  readonly timings: RaftTimings;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly endpoint: Pick<Endpoint, "send" | "nodeConnection" | "connections" | "counters">;
  /** The number of bytes that a peer may have in flight to this node. */
  readonly receiveWindowBytes: number;
  /** Returns the size limit for a datagram to the given address, in bytes. */
  readonly maxDatagramBytes: (address: Address) => number;
  readonly peers: Pick<Peers, "connectionTo" | "leaderConnection" | "logPositions">;
  readonly outgoing: Pick<OutgoingRequests, "send">;
  readonly directory: Pick<DataDirectory, "identity" | "availableBytes">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
  readonly emit: Emit;
}

export class Replica {
  readonly core: Core;
  readonly log: LogStore;
  readonly reads: ReadQueue;
  readonly appends: AppendQueue;
  readonly scrubber: Scrubber;
  /** The highest index that a leader is known to have committed. It exceeds this node's commit
   *  index while the node catches up. */
  leaderCommitIndex: LogIndex = 0;
  readonly #deps: ReplicaDependencies;
  readonly #store: OpenedStore;
  readonly #diskQuorum: DiskQuorum;
  readonly #clusterClock: ClusterClock;
  readonly #trimmer: LogTrimmer;
  readonly #leases: LeaseManager;
  /** Whoever waits for a record of the cluster itself to be committed. */
  #pendingChanges: (PendingResponse & { readonly respond: Respond; readonly term?: Term })[] = [];
  readonly #corruptionTracker: CorruptionTracker;
  readonly #divergenceCheck: DivergenceCheck;
  readonly #stallWatch: StallWatch;
  readonly #replication: Replication;
  readonly #groupCommit: GroupCommit;
  /** For followers that are behind. */
  #catchUpActions: SendAction[] = [];
  readonly #leadershipTransfer: LeadershipTransfer;
  #nextPeriodicTasksMs: MonotonicMs = 0;
  /** A leader that has sent what this node cannot go on with, and until when it is not heeded. */
  #ignoredLeader: { readonly id: NodeId; readonly untilMs: MonotonicMs } = { id: 0, untilMs: 0 };

  constructor(deps: ReplicaDependencies, store: OpenedStore) {
    const { self, clock, entropy, timings, receiveWindowBytes } = deps;
    const { endpoint, maxDatagramBytes, peers, outgoing, directory, scheduler } = deps;
    const { log } = store;
    this.#deps = deps;
    this.#store = store;
    this.#groupCommit = new GroupCommit(receiveWindowBytes);
    this.#leadershipTransfer = new LeadershipTransfer(self.id, timings.electionMaxMs);
    this.log = log;
    this.core = new Core({
      self,
      hardState: store.hardState,
      baseIndex: log.baseIndex,
      baseTerm: log.baseTerm,
      termRuns: [...log.state.termRuns],
      lastIndex: log.lastIndex,
      configurations: [...log.state.configurations],
      commitIndex: log.baseIndex,
      minCommitIndexToVote: store.minCommitIndexToVote,
      isMembershipKnown: log.isStateKnown,
      timings,
      limits: DEFAULT_LIMITS,
      seed: entropy(4).reduce((seed, byte) => seed * 256 + byte, 0),
      nowMs: clock.monotonicMs(),
    });
    const { core } = this;
    const append = this.proposeInternalEntry.bind(this);
    const reads = new ReadQueue({ core, log, peers, outgoing });
    const diskQuorum = new DiskQuorum({ self, core, log, directory });
    const clusterClock = new ClusterClock({ self, clock, core, log });
    this.reads = reads;
    this.#diskQuorum = diskQuorum;
    this.#clusterClock = clusterClock;
    this.#replication = new Replication({ core, log, endpoint, maxDatagramBytes });
    this.appends = new AppendQueue({
      core,
      log,
      reads,
      diskQuorum,
      clusterClock,
      clock,
      scheduler,
    });
    this.#trimmer = new LogTrimmer({ core, log, clusterClock, append });
    this.#leases = new LeaseManager({ timings, core, log, reads, directory, clock, append });
    this.#corruptionTracker = new CorruptionTracker({
      timings,
      core,
      store,
      peers,
      endpoint,
      directory,
    });
    this.scrubber = new Scrubber(log, clock);
    this.#divergenceCheck = new DivergenceCheck(this.core, log);
    this.#stallWatch = new StallWatch(this.core);
  }

  get sizes(): ReplicaSizes {
    const { endpoint } = this.#deps;
    const { datagramsOut } = endpoint.counters;
    const connections = endpoint.connections().length;
    return { ...this.appends.sizes, ...this.log.sizes, connections, datagramsOut };
  }

  nextDeadlineMs(): MonotonicMs {
    return Math.min(
      this.core.nextDeadlineMs(),
      this.log.nextDeadlineMs(),
      this.reads.nextDeadlineMs(),
      this.appends.nextDeadlineMs(),
      this.#leases.nextDeadlineMs(),
      this.#trimmer.nextDeadlineMs(),
      this.#corruptionTracker.nextDeadlineMs(),
      this.scrubber.nextDeadlineMs(),
      this.log.headerScrubber.nextDeadlineMs() + MAINTENANCE_SLACK_MS,
      this.#groupCommit.nextDeadlineMs(),
      this.#nextPeriodicTasksMs + MAINTENANCE_SLACK_MS,
    );
  }

  /** A node was met, perhaps anew: what it can take at once, and how fast it may catch up. It is
   *  told the time here, for it may lead in a moment, and its first entry has one. */
  handleConnection(connection: Connection, isNew: boolean, nowMs: MonotonicMs): void {
    const { remote } = connection;
    if (remote.kind !== "node") return;
    this.#deps.endpoint.send(connection, this.#resourceReport());
    if (isNew) this.core.reportPeerRestarted(remote.identity, nowMs);
    const { id, receiveWindowBytes } = remote.hello;
    const bytesPerMs = catchUpBytesPerMs(this.#deps.maxDatagramBytes(remote.address));
    this.core.setPeerLimits(id, receiveWindowBytes, bytesPerMs);
  }

  /** An operator's change of members. Answered once it is committed, or refused. */
  handleMembershipChange(
    change: MembershipChange,
    expectedIndex: LogIndex,
    respond: Respond,
  ): void {
    const proposed = this.core.proposeConfiguration(change, expectedIndex);
    if (!proposed.ok)
      return respond(rejection(MEMBERSHIP_REJECTION_CODES[proposed.kind], proposed.reason));
    const { configuration, term } = proposed;
    this.appendInternalEntry({ ...configuration, term });
    const response = { type: "done", text: "", configuration } as const;
    this.#pendingChanges.push({ index: configuration.index, term, response, respond });
  }

  /** An operator's wish about what is kept of the log. Answered once it is committed, or
   *  refused. */
  handleRetentionRequest(request: RetentionRequest, respond: Respond): void {
    const pending = this.#trimmer.handleRequest(request);
    const isDryRun = request.type === "retention" && request.replacesIndex === null;
    if (isDryRun) respond(pending.response);
    else this.#respondWhenEffective(pending, respond);
  }

  /** What a client wants to know of names, or to become of one. */
  handleLeaseRequest(request: LeaseRequest, respond: Respond, nowMs: MonotonicMs): void {
    const pending = this.#leases.handleRequest(request, respond, nowMs);
    if (pending !== null) this.#respondWhenEffective(pending, respond);
  }

  #respondWhenEffective(pending: PendingResponse, respond: Respond): void {
    if (this.#hasTakenEffect(pending)) respond(pending.response);
    else this.#pendingChanges.push({ ...pending, respond });
  }

  /** Reports whether a request is committed and the entries that it deletes can no longer be read
   *  on this node. */
  #hasTakenEffect({ index, response }: PendingResponse): boolean {
    const firstEntry = response.type === "retained" ? response.firstEntry : 0;
    return index <= this.core.commitIndex && firstEntry <= this.log.firstEntry;
  }

  /** A frame of a met node. Requests and responses are not the member's. */
  handleFrame(from: Connection, peer: NodeIdentity, frame: Frame, nowMs: MonotonicMs): void {
    switch (frame.type) {
      case "raft":
        return this.#handleRaftFrame(peer, frame, nowMs);
      case "logChecksum":
        if (this.#divergenceCheck.isDivergent(frame))
          this.core.reportDivergence(peer.id, frame.index);
        return;
      case "trimNotice":
        return this.#divergenceCheck.handleTrimNotice(frame.firstEntry);
      case "resourceReport":
        this.#clusterClock.handleReport(peer.incarnation, frame.wallMs, nowMs);
        return this.#diskQuorum.handleReport(peer.incarnation, frame.fullAtBytes, nowMs);
      case "repairRequest":
        return this.#corruptionTracker.handleRepairRequest(from, frame);
      case "repairResponse":
        return this.#corruptionTracker.handleRepairResponse(frame);
      default:
        return;
    }
  }

  #handleRaftFrame(
    peer: NodeIdentity,
    frame: Extract<Frame, { type: "raft" }>,
    nowMs: MonotonicMs,
  ): void {
    const { message } = frame;
    const problem = validateRaftFrame(frame, this.log);
    if (problem !== null) return this.#reportInvalidMessage(peer.id, "a Raft message", problem);
    recordLogPosition(this.#deps.peers.logPositions, peer, message);
    const isFromLeader = LEADER_MESSAGE_TYPES.has(message.type);
    if (isFromLeader && peer.id === this.#ignoredLeader.id && nowMs < this.#ignoredLeader.untilMs)
      return;
    // The trim that caused a snapshot is itself a committed entry after that snapshot.
    if (message.type === "installSnapshot") this.#recordLeaderCommit(message.lastIncludedIndex + 1);
    if (message.type === "append") {
      this.#recordLeaderCommit(message.leaderCommit);
      const corruption = this.#replication.handleAppendEntries(peer, frame, message, nowMs);
      if (corruption !== null) {
        // A majority that cannot take it elects another one meanwhile.
        const { electionMaxMs } = this.#deps.timings;
        this.#ignoredLeader = { id: peer.id, untilMs: nowMs + 2 * electionMaxMs };
        return this.#reportInvalidMessage(peer.id, "an AppendEntries request", corruption);
      }
    } else {
      // A snapshot replaces the log, too, unless the log holds its last entry.
      if (message.type === "installSnapshot")
        assertStoredTermMatches(this.core, this.log, message.lastIncludedIndex);
      const action = this.core.step(peer, message, nowMs);
      if (action?.installSnapshot === true && frame.bytes !== undefined)
        this.log.installSnapshot(new Uint8Array(frame.bytes));
      if (message.type === "heartbeatReply")
        this.#divergenceCheck.recordPeerCommit(peer.id, message.commitIndex);
    }
    if (isFromLeader && message.term === this.core.term) this.reads.lastLeaderContactMs = nowMs;
  }

  #recordLeaderCommit(index: LogIndex): void {
    this.leaderCommitIndex = Math.max(this.leaderCommitIndex, index);
  }

  #reportInvalidMessage(from: NodeId, description: string, reason: string): void {
    const text = `rejected ${description} from node ${from} because it is invalid: ${reason}`;
    this.#deps.emit({ type: "notice", topic: "message rejected", text });
  }

  /** What is due by now: elections and heartbeats, requests and reads that have waited too long. */
  tick(nowMs: MonotonicMs): void {
    this.reads.beginIteration();
    this.core.reportLogTrimmed(this.log.baseIndex, this.log.baseTerm);
    if (nowMs >= this.core.nextDeadlineMs()) this.core.tick(nowMs);
    if (nowMs >= this.log.nextDeadlineMs()) this.log.tick(nowMs);
    if (nowMs >= this.appends.nextDeadlineMs()) this.appends.tick(nowMs);
    if (nowMs >= this.reads.nextDeadlineMs()) this.reads.processPending(nowMs);
    if (nowMs >= this.#leases.nextDeadlineMs()) this.#leases.expireLeases(nowMs);
    if (nowMs >= this.#trimmer.nextDeadlineMs()) this.#trimmer.tick(nowMs);
    if (this.#pendingChanges.length > 0) this.#respondToEffectiveChanges();
    this.#corruptionTracker.tick(nowMs);
    if (nowMs >= this.scrubber.nextDeadlineMs()) this.scrubber.tick();
    if (nowMs >= this.log.headerScrubber.nextDeadlineMs()) this.log.headerScrubber.tick(nowMs);
    const shouldTransfer =
      !this.log.acceptsEntries || this.log.isSnapshotCorrupt || buggify("yield");
    this.#leadershipTransfer.maybeTransfer(
      this.core,
      shouldTransfer ? this.#diskQuorum.votersWithSpace(nowMs) : null,
      nowMs,
    );
    if (nowMs >= this.#nextPeriodicTasksMs) this.#runPeriodicTasks(nowMs);
  }

  /** Members tell each other of their machines, for each may lead next; a leader lets go of what is
   *  not kept any more, and compares its log with those of its followers. */
  #runPeriodicTasks(nowMs: MonotonicMs): void {
    this.#nextPeriodicTasksMs = nowMs + PERIODIC_TASKS_INTERVAL_MS;
    this.#clusterClock.update(nowMs);
    this.#diskQuorum.update(nowMs);
    this.#store.hardStateStore.scrub();
    for (const { id } of this.core.configuration.members)
      this.#send(this.#connectionTo(id), this.#resourceReport());
    if (this.core.role !== "leader") return;
    this.#stallWatch.sample(nowMs);
    this.#maybeRaiseFormat(nowMs);
    this.#applyRetention(nowMs);
    for (const { to, frame } of this.#divergenceCheck.framesToSend())
      this.#send(this.#connectionTo(to), frame);
  }

  /** Returns the frame that reports this node's wall clock and disk limit to another member. */
  #resourceReport(): Frame {
    const fullAtBytes = this.#diskQuorum.localLimitBytes();
    return { type: "resourceReport", wallMs: this.#deps.clock.wallMs(), fullAtBytes };
  }

  /** Trims the log if the retention policy requires it, and reports the trim once it is
   *  committed. */
  #applyRetention(nowMs: MonotonicMs): void {
    const previousTrimIndex = this.log.state.summary.trim.index;
    this.#trimmer.applyRetentionPolicy(nowMs);
    const { index, firstEntry } = this.log.state.summary.trim;
    if (index === previousTrimIndex) return;
    this.#respondWhenEffective(
      { index, response: { type: "retained", firstEntry } },
      ({ type }) => {
        if (type === "retained") this.#deps.emit({ type: "trimmed", firstIndex: firstEntry });
      },
    );
  }

  /** What this release has brought is written once all members are here and know it. Until then
   *  each can go back to the release before. */
  #maybeRaiseFormat(nowMs: MonotonicMs): void {
    if (this.log.state.summary.format >= CURRENT_FORMAT) return;
    const { self, peers } = this.#deps;
    const isReady = this.core.configuration.members.every(({ id, incarnation }) => {
      const handleConnection = peers.connectionTo(id, incarnation);
      if (
        handleConnection?.remote.kind !== "node" ||
        nowMs - handleConnection.lastContactMs > PERIODIC_TASKS_INTERVAL_MS
      )
        return id === self.id;
      return versionToFormat(handleConnection.remote.hello.version) >= CURRENT_FORMAT;
    });
    if (isReady) this.proposeInternalEntry(RECORD_KIND.format, encodeFormat(CURRENT_FORMAT));
  }

  /** What people should know of this member's disk and clock. */
  get facts(): readonly Fact[] {
    const facts: Fact[] = this.core.role === "leader" ? [...this.#trimmer.facts] : [];
    return [...facts, ...this.#corruptionTracker.facts];
  }

  /** The corruption that this member has found and repaired since it started. */
  get corruption(): NodeMetrics["corruption"] {
    return this.#corruptionTracker.metrics;
  }

  /** Reports the conditions that keep this member, or its followers, from counting toward fault
   *  tolerance. */
  health(nowMs: MonotonicMs): NodeHealth {
    const { core, log } = this;
    return {
      writePendingMs: Math.max(0, nowMs - core.oldestWriteStartedMs),
      diverged: core.isDiverged,
      superseded: awaitedSuccessorOf(this.#deps.directory.identity.successors) !== undefined,
      corrupt: log.repair.corruptRanges.length > 0,
      corruptHeader: log.headerScrubber.corrupt.length > 0,
      intactFrom: log.repair.intactFrom,
      stalledPeers: this.#stallWatch.stalled(nowMs),
    };
  }

  /** Term and vote start towards the disk. */
  writeHardState({ writeId, hardState }: NonNullable<Ready["hardState"]>): void {
    const { clock, scheduler } = this.#deps;
    this.#store.hardStateStore.write(hardState, () => {
      this.core.reportHardStateWriteDone(writeId, clock.monotonicMs());
      scheduler.schedule();
    });
  }

  /** Appends a record of the cluster itself, such as a trim, that is no change of members. Gives
   *  its index; null: this node does not lead, or takes nothing now. */
  proposeInternalEntry(kind: RecordKind, payload: Uint8Array): LogIndex | null {
    const proposed = this.core.propose(1, PAYLOADS_OFFSET + payload.length);
    if (!proposed.ok) return null;
    this.#appendInternalRecord(kind, proposed.firstIndex, proposed.term, payload);
    return proposed.firstIndex;
  }

  /** A record that the core has made: the first of a leader, or other members. */
  appendInternalEntry({ index, term, members }: InternalEntry): void {
    if (members === null) this.#appendInternalRecord(RECORD_KIND.noop, index, term, EMPTY);
    else this.#appendInternalRecord(RECORD_KIND.configuration, index, term, encodeMembers(members));
  }

  send({ to, replyTo, message }: OutgoingMessage): void {
    const connection =
      replyTo === null ? this.#connectionTo(to) : this.#connectionToProcess(replyTo);
    this.#send(connection, { type: "raft", message });
  }

  /** Entries for a follower. Old ones wait until everything else has left. */
  sendEntries(action: SendAction, nowMs: MonotonicMs): void {
    if (isCatchUp(action)) this.#catchUpActions.push(action);
    else this.#sendAppendEntries(action, nowMs);
  }

  /** The head of this log, for a follower that is further behind than the log reaches. */
  sendSnapshot({ to, term, round }: Ready["snapshots"][number]): void {
    const connection = this.#connectionTo(to);
    const lastIndex = this.log.baseIndex;
    const lastTerm = this.core.termAt(lastIndex);
    // The core orders it again.
    if (connection === undefined || lastTerm === undefined || this.log.isInstalling) return;
    const bytes = this.log.readSnapshot();
    if (bytes === null) return;
    const message: RaftMessage = {
      type: "installSnapshot",
      term,
      round,
      lastIncludedIndex: lastIndex,
      lastIncludedTerm: lastTerm,
      configuration: this.log.state.configurations[0] ?? this.core.configuration,
    };
    this.#send(connection, { type: "raft", message, bytes });
  }

  /** The core has taken or lost the lead, or follows another leader. */
  handleCoreEvent(event: CoreEvent, nowMs: MonotonicMs): void {
    if (event.type === "role")
      this.#leases.handleRoleChange(event.role === "leader" ? nowMs : null);
    if (event.type === "role" && event.role !== "leader") {
      this.appends.handleLeadershipLost();
      const text = "the node lost leadership before it could confirm the change";
      for (const { index, term, response, respond } of this.#pendingChanges.splice(0)) {
        // A leader that removes itself steps down at the moment when the change is committed.
        const isCommitted =
          term !== undefined && index <= this.core.commitIndex && this.core.termAt(index) === term;
        respond(isCommitted ? response : rejection("unknown", text));
      }
    }
    if (event.type === "leader" && event.leader !== null) this.reads.handleLeaderChange(nowMs);
  }

  /** Whoever waited for an entry up to there is answered. */
  handleCommit(commitIndex: LogIndex, nowMs: MonotonicMs): void {
    this.log.markCommitted(commitIndex);
    this.appends.handleCommit(commitIndex, nowMs);
    if (this.#pendingChanges.length > 0) this.#respondToEffectiveChanges();
    this.reads.processPending(nowMs);
  }

  /** Everything appended starts towards the disk, unless a write is in flight or what is committed
   *  already waits for more (GroupCommit). */
  writeRecords(nowMs: MonotonicMs): void {
    if (this.#groupCommit.shouldDelayWrite(this.core, this.log, nowMs)) return;
    const { clock, scheduler } = this.#deps;
    this.log.flush(
      () => this.core.reportLogWriteStarted(),
      (writeId) => {
        this.core.reportLogWriteDone(writeId, clock.monotonicMs());
        scheduler.schedule();
      },
    );
  }

  /** True while followers wait for old entries. */
  get hasPendingCatchUp(): boolean {
    return this.#catchUpActions.length > 0;
  }

  /** Old entries for followers that are behind. Returns their bytes. */
  sendCatchUp(nowMs: MonotonicMs): number {
    const actions = this.#catchUpActions;
    this.#catchUpActions = [];
    return actions.reduce((bytes, action) => bytes + this.#sendAppendEntries(action, nowMs), 0);
  }

  #send(to: Connection | undefined, frame: Frame): void {
    if (to !== undefined) this.#deps.endpoint.send(to, frame);
  }

  #sendAppendEntries(action: SendAction, nowMs: MonotonicMs): number {
    return this.#replication.sendAppendEntries(action, this.#connectionTo(action.to), nowMs);
  }

  #respondToEffectiveChanges(): void {
    // After a change of role the same indexes may hold other records; `handleLeaderChange` responds.
    if (this.core.role !== "leader") return;
    const effective = this.#pendingChanges.filter((pending) => this.#hasTakenEffect(pending));
    this.#pendingChanges = this.#pendingChanges.filter((pending) => !this.#hasTakenEffect(pending));
    for (const { respond, response } of effective) respond(response);
  }

  /** A record that no client sent. The core has counted it already. */
  #appendInternalRecord(
    kind: RecordKind,
    firstIndex: LogIndex,
    term: Term,
    payload: Uint8Array,
  ): void {
    const { lastIndex, lastChecksum } = this.log;
    assert(firstIndex === lastIndex + 1, `own record at ${firstIndex} after ${lastIndex}`);
    const timeMs = this.#clusterClock.timeMs();
    const fields = { firstIndex, term, kind, timeMs, clientId: NO_CLIENT, firstSequence: 0 };
    this.log.append(encodeRecord(fields, encodePayloads([payload]), lastChecksum));
  }

  /** A member is its (id, incarnation): another process of that id gets nothing that was meant for
   *  it. */
  #connectionTo(id: NodeId): Connection | undefined {
    const configured = this.core.configuration.members.find((member) => member.id === id);
    if (configured === undefined) return undefined;
    return this.#deps.peers.connectionTo(id, configured.incarnation);
  }

  /** Who asked may not be in this node's configuration (yet): a member that was replaced while this
   *  one was away. */
  #connectionToProcess({ id, bootId }: NodeIdentity): Connection | undefined {
    return this.#deps.endpoint.nodeConnection(id, (identity) => identity.bootId === bootId);
  }
}

const EMPTY = new Uint8Array(0);
const PERIODIC_TASKS_INTERVAL_MS = 1_000;

const MEMBERSHIP_REJECTION_CODES = {
  "not leader": "not leader",
  retryable: "configuration changed",
  invalid: "bad request",
} as const;

const LEADER_MESSAGE_TYPES: ReadonlySet<RaftMessage["type"]> = new Set([
  "append",
  "heartbeat",
  "installSnapshot",
]);

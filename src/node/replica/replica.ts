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
import { catchUpBytesPerMs, isOld } from "./catch-up.ts";
import { ClusterClock } from "./cluster-clock.ts";
import { CorruptionTracker } from "./corruption-tracker.ts";
import { DiskQuorum } from "./disk-quorum.ts";
import { DivergenceCheck } from "./divergence-check.ts";
import { raftProblem } from "./frame-validation.ts";
import { GroupCommit } from "./group-commit.ts";
import type { Pending } from "./internal-entries.ts";
import { LeadershipTransfer } from "./leadership-transfer.ts";
import { Names } from "./lease-manager.ts";
import { Reads } from "./read-queue.ts";
import { Replication } from "./replication.ts";
import { Keeping } from "./log-trimmer.ts";
import { Scrubber } from "./scrubber.ts";
import { StallWatch } from "./stall-watch.ts";
import { assertTermHeld } from "./term-check.ts";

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
  readonly reads: Reads;
  readonly appends: AppendQueue;
  readonly scrub: Scrubber;
  /** The highest index that a leader is known to have committed. It exceeds this node's commit
   *  index while the node catches up. */
  leaderCommitIndex: LogIndex = 0;
  readonly #deps: ReplicaDependencies;
  readonly #store: OpenedStore;
  readonly #diskQuorum: DiskQuorum;
  readonly #clusterClock: ClusterClock;
  readonly #keeping: Keeping;
  readonly #names: Names;
  /** Whoever waits for a record of the cluster itself to be committed. */
  #operators: (Pending & { readonly answer: Respond; readonly term?: Term })[] = [];
  readonly #corruptionTracker: CorruptionTracker;
  readonly #chainCheck: DivergenceCheck;
  readonly #stallWatch: StallWatch;
  readonly #replication: Replication;
  readonly #groupCommit: GroupCommit;
  /** For followers that are behind. */
  #catchUpOrders: SendAction[] = [];
  readonly #handOver: LeadershipTransfer;
  #secondMs: MonotonicMs = 0;
  /** A leader that has sent what this node cannot go on with, and until when it is not heeded. */
  #unheeded: { readonly id: NodeId; readonly untilMs: MonotonicMs } = { id: 0, untilMs: 0 };

  constructor(deps: ReplicaDependencies, store: OpenedStore) {
    const { self, clock, entropy, timings, receiveWindowBytes } = deps;
    const { endpoint, maxDatagramBytes, peers, outgoing, directory, scheduler } = deps;
    const { log } = store;
    this.#deps = deps;
    this.#store = store;
    this.#groupCommit = new GroupCommit(receiveWindowBytes);
    this.#handOver = new LeadershipTransfer(self.id, timings.electionMaxMs);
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
    const append = this.appendOwn.bind(this);
    const reads = new Reads({ core, log, peers, outgoing });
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
    this.#keeping = new Keeping({ core, log, clusterClock, append });
    this.#names = new Names({ timings, core, log, reads, directory, clock, append });
    this.#corruptionTracker = new CorruptionTracker({
      timings,
      core,
      store,
      peers,
      endpoint,
      directory,
    });
    this.scrub = new Scrubber(log, clock);
    this.#chainCheck = new DivergenceCheck(this.core, log);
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
      this.#names.nextDeadlineMs(),
      this.#keeping.nextDeadlineMs(),
      this.#corruptionTracker.nextDeadlineMs(),
      this.scrub.nextDeadlineMs(),
      this.log.headerScrubber.nextDeadlineMs() + MAINTENANCE_SLACK_MS,
      this.#groupCommit.nextDeadlineMs(),
      this.#secondMs + MAINTENANCE_SLACK_MS,
    );
  }

  /** A node was met, perhaps anew: what it can take at once, and how fast it may catch up. It is
   *  told the time here, for it may lead in a moment, and its first entry has one. */
  met(connection: Connection, isNew: boolean, nowMs: MonotonicMs): void {
    const { remote } = connection;
    if (remote.kind !== "node") return;
    this.#deps.endpoint.send(connection, this.#resourceReport());
    if (isNew) this.core.reportPeerRestarted(remote.identity, nowMs);
    const { id, receiveWindowBytes } = remote.hello;
    const bytesPerMs = catchUpBytesPerMs(this.#deps.maxDatagramBytes(remote.address));
    this.core.setPeerLimits(id, receiveWindowBytes, bytesPerMs);
  }

  /** An operator's change of members. Answered once it is committed, or refused. */
  offerConfiguration(change: MembershipChange, expectedIndex: LogIndex, answer: Respond): void {
    const proposed = this.core.proposeConfiguration(change, expectedIndex);
    if (!proposed.ok)
      return answer(rejection(CONFIGURATION_REFUSALS[proposed.kind], proposed.reason));
    const { configuration, term } = proposed;
    this.appendOfCore({ ...configuration, term });
    const response = { type: "done", text: "", configuration } as const;
    this.#operators.push({ index: configuration.index, term, response, answer });
  }

  /** An operator's wish about what is kept of the log. Answered once it is committed, or
   *  refused. */
  offerKeep(request: RetentionRequest, answer: Respond): void {
    const pending = this.#keeping.offer(request);
    const isTrial = request.type === "retention" && request.replacesIndex === null;
    if (isTrial) answer(pending.response);
    else this.#answerWhenTrue(pending, answer);
  }

  /** What a client wants to know of names, or to become of one. */
  offerName(ask: LeaseRequest, answer: Respond, nowMs: MonotonicMs): void {
    const pending = this.#names.offer(ask, answer, nowMs);
    if (pending !== null) this.#answerWhenTrue(pending, answer);
  }

  #answerWhenTrue(pending: Pending, answer: Respond): void {
    if (this.#hasTakenEffect(pending)) answer(pending.response);
    else this.#operators.push({ ...pending, answer });
  }

  /** Reports whether a request is committed and the entries that it deletes can no longer be read
   *  on this node. */
  #hasTakenEffect({ index, response }: Pending): boolean {
    const firstEntry = response.type === "retained" ? response.firstEntry : 0;
    return index <= this.core.commitIndex && firstEntry <= this.log.firstEntry;
  }

  /** A frame of a met node. Requests and responses are not the member's. */
  takeFrame(from: Connection, peer: NodeIdentity, frame: Frame, nowMs: MonotonicMs): void {
    switch (frame.type) {
      case "raft":
        return this.#takeRaft(peer, frame, nowMs);
      case "logChecksum":
        if (this.#chainCheck.differs(frame)) this.core.reportDivergence(peer.id, frame.index);
        return;
      case "trimNotice":
        return this.#chainCheck.letGo(frame.firstEntry);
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

  #takeRaft(peer: NodeIdentity, frame: Extract<Frame, { type: "raft" }>, nowMs: MonotonicMs): void {
    const { message } = frame;
    const problem = raftProblem(frame, this.log);
    if (problem !== null) return this.#dropped(peer.id, "a Raft message", problem);
    recordLogPosition(this.#deps.peers.logPositions, peer, message);
    const isLeaders = LEADERS_OWN.has(message.type);
    if (isLeaders && peer.id === this.#unheeded.id && nowMs < this.#unheeded.untilMs) return;
    // The trim that caused a snapshot is itself a committed entry after that snapshot.
    if (message.type === "installSnapshot") this.#noteLeaderCommit(message.lastIncludedIndex + 1);
    if (message.type === "append") {
      this.#noteLeaderCommit(message.leaderCommit);
      const damage = this.#replication.takeAppend(peer, frame, message, nowMs);
      if (damage !== null) {
        // A majority that cannot take it elects another one meanwhile.
        const { electionMaxMs } = this.#deps.timings;
        this.#unheeded = { id: peer.id, untilMs: nowMs + 2 * electionMaxMs };
        return this.#dropped(peer.id, "an AppendEntries request", damage);
      }
    } else {
      // A snapshot replaces the log, too, unless the log holds its last entry.
      if (message.type === "installSnapshot")
        assertTermHeld(this.core, this.log, message.lastIncludedIndex);
      const order = this.core.step(peer, message, nowMs);
      if (order?.installSnapshot === true && frame.bytes !== undefined)
        this.log.installSnapshot(new Uint8Array(frame.bytes));
      if (message.type === "heartbeatReply")
        this.#chainCheck.peerCommitted(peer.id, message.commitIndex);
    }
    if (isLeaders && message.term === this.core.term) this.reads.leaderHeardMs = nowMs;
  }

  #noteLeaderCommit(index: LogIndex): void {
    this.leaderCommitIndex = Math.max(this.leaderCommitIndex, index);
  }

  #dropped(from: NodeId, what: string, reason: string): void {
    const text = `rejected ${what} from node ${from} because it is invalid: ${reason}`;
    this.#deps.emit({ type: "notice", topic: "message rejected", text });
  }

  /** What is due by now: elections and heartbeats, requests and reads that have waited too long. */
  tick(nowMs: MonotonicMs): void {
    this.reads.beginTurn();
    this.core.reportLogTrimmed(this.log.baseIndex, this.log.baseTerm);
    if (nowMs >= this.core.nextDeadlineMs()) this.core.tick(nowMs);
    if (nowMs >= this.log.nextDeadlineMs()) this.log.tick(nowMs);
    if (nowMs >= this.appends.nextDeadlineMs()) this.appends.tick(nowMs);
    if (nowMs >= this.reads.nextDeadlineMs()) this.reads.sweep(nowMs);
    if (nowMs >= this.#names.nextDeadlineMs()) this.#names.look(nowMs);
    if (nowMs >= this.#keeping.nextDeadlineMs()) this.#keeping.tick(nowMs);
    if (this.#operators.length > 0) this.#answerOperators();
    this.#corruptionTracker.tick(nowMs);
    if (nowMs >= this.scrub.nextDeadlineMs()) this.scrub.tick();
    if (nowMs >= this.log.headerScrubber.nextDeadlineMs()) this.log.headerScrubber.tick(nowMs);
    const shouldTransfer =
      !this.log.acceptsEntries || this.log.isSnapshotCorrupt || buggify("yield");
    this.#handOver.maybeTransfer(
      this.core,
      shouldTransfer ? this.#diskQuorum.votersWithSpace(nowMs) : null,
      nowMs,
    );
    if (nowMs >= this.#secondMs) this.#everySecond(nowMs);
  }

  /** Members tell each other of their machines, for each may lead next; a leader lets go of what is
   *  not kept any more, and compares its log with those of its followers. */
  #everySecond(nowMs: MonotonicMs): void {
    this.#secondMs = nowMs + SECOND_MS;
    this.#clusterClock.update(nowMs);
    this.#diskQuorum.update(nowMs);
    this.#store.hardStateStore.scrub();
    for (const { id } of this.core.configuration.members)
      this.#send(this.#connectionTo(id), this.#resourceReport());
    if (this.core.role !== "leader") return;
    this.#stallWatch.sample(nowMs);
    this.#maybeRaiseFormat(nowMs);
    this.#applyRetention(nowMs);
    for (const { to, frame } of this.#chainCheck.due()) this.#send(this.#connectionTo(to), frame);
  }

  /** Returns the frame that reports this node's wall clock and disk limit to another member. */
  #resourceReport(): Frame {
    const fullAtBytes = this.#diskQuorum.localLimitBytes();
    return { type: "resourceReport", wallMs: this.#deps.clock.wallMs(), fullAtBytes };
  }

  /** Trims the log if the retention policy requires it, and reports the trim once it is
   *  committed. */
  #applyRetention(nowMs: MonotonicMs): void {
    const before = this.log.state.summary.trim.index;
    this.#keeping.look(nowMs);
    const { index, firstEntry } = this.log.state.summary.trim;
    if (index === before) return;
    this.#answerWhenTrue({ index, response: { type: "retained", firstEntry } }, ({ type }) => {
      if (type === "retained") this.#deps.emit({ type: "trimmed", firstIndex: firstEntry });
    });
  }

  /** What this release has brought is written once all members are here and know it. Until then
   *  each can go back to the release before. */
  #maybeRaiseFormat(nowMs: MonotonicMs): void {
    if (this.log.state.summary.format >= CURRENT_FORMAT) return;
    const { self, peers } = this.#deps;
    const isReady = this.core.configuration.members.every(({ id, incarnation }) => {
      const met = peers.connectionTo(id, incarnation);
      if (met?.remote.kind !== "node" || nowMs - met.lastContactMs > SECOND_MS)
        return id === self.id;
      return versionToFormat(met.remote.hello.version) >= CURRENT_FORMAT;
    });
    if (isReady) this.appendOwn(RECORD_KIND.format, encodeFormat(CURRENT_FORMAT));
  }

  /** What people should know of this member's disk and clock. */
  get facts(): readonly Fact[] {
    const facts: Fact[] = this.core.role === "leader" ? [...this.#keeping.facts] : [];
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
  appendOwn(kind: RecordKind, payload: Uint8Array): LogIndex | null {
    const proposed = this.core.propose(1, PAYLOADS_OFFSET + payload.length);
    if (!proposed.ok) return null;
    this.#appendOwn(kind, proposed.firstIndex, proposed.term, payload);
    return proposed.firstIndex;
  }

  /** A record that the core has made: the first of a leader, or other members. */
  appendOfCore({ index, term, members }: InternalEntry): void {
    if (members === null) this.#appendOwn(RECORD_KIND.noop, index, term, EMPTY);
    else this.#appendOwn(RECORD_KIND.configuration, index, term, encodeMembers(members));
  }

  send({ to, replyTo, message }: OutgoingMessage): void {
    const connection =
      replyTo === null ? this.#connectionTo(to) : this.#connectionToProcess(replyTo);
    this.#send(connection, { type: "raft", message });
  }

  /** Entries for a follower. Old ones wait until everything else has left. */
  sendEntries(order: SendAction, nowMs: MonotonicMs): void {
    if (isOld(order)) this.#catchUpOrders.push(order);
    else this.#fulfil(order, nowMs);
  }

  /** The head of this log, for a follower that is further behind than the log reaches. */
  sendHead({ to, term, round }: Ready["snapshots"][number]): void {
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
  leaderChanged(event: CoreEvent, nowMs: MonotonicMs): void {
    if (event.type === "role") this.#names.leads(event.role === "leader" ? nowMs : null);
    if (event.type === "role" && event.role !== "leader") {
      this.appends.leadershipLost();
      const text = "the node lost leadership before it could confirm the change";
      for (const { index, term, response, answer } of this.#operators.splice(0)) {
        // A leader that removes itself steps down at the moment when the change is committed.
        const isCommitted =
          term !== undefined && index <= this.core.commitIndex && this.core.termAt(index) === term;
        answer(isCommitted ? response : rejection("unknown", text));
      }
    }
    if (event.type === "leader" && event.leader !== null) this.reads.leaderChanged(nowMs);
  }

  /** Whoever waited for an entry up to there is answered. */
  committed(commitIndex: LogIndex, nowMs: MonotonicMs): void {
    this.log.markCommitted(commitIndex);
    this.appends.committed(commitIndex, nowMs);
    if (this.#operators.length > 0) this.#answerOperators();
    this.reads.sweep(nowMs);
  }

  /** Everything appended starts towards the disk, unless a write is in flight or what is committed
   *  already waits for more (GroupCommit). */
  writeRecords(nowMs: MonotonicMs): void {
    if (this.#groupCommit.goesOn(this.core, this.log, nowMs)) return;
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
  get owesOld(): boolean {
    return this.#catchUpOrders.length > 0;
  }

  /** Old entries for followers that are behind. Returns their bytes. */
  sendOld(nowMs: MonotonicMs): number {
    const orders = this.#catchUpOrders;
    this.#catchUpOrders = [];
    return orders.reduce((bytes, order) => bytes + this.#fulfil(order, nowMs), 0);
  }

  #send(to: Connection | undefined, frame: Frame): void {
    if (to !== undefined) this.#deps.endpoint.send(to, frame);
  }

  #fulfil(order: SendAction, nowMs: MonotonicMs): number {
    return this.#replication.fulfilSendOrder(order, this.#connectionTo(order.to), nowMs);
  }

  #answerOperators(): void {
    // After a change of role the same indexes may hold other records; `leaderChanged` responds.
    if (this.core.role !== "leader") return;
    const decided = this.#operators.filter((pending) => this.#hasTakenEffect(pending));
    this.#operators = this.#operators.filter((pending) => !this.#hasTakenEffect(pending));
    for (const { answer, response } of decided) answer(response);
  }

  /** A record that no client sent. The core has counted it already. */
  #appendOwn(kind: RecordKind, firstIndex: LogIndex, term: Term, payload: Uint8Array): void {
    const { lastIndex, lastChecksum: lastChain } = this.log;
    assert(firstIndex === lastIndex + 1, `own record at ${firstIndex} after ${lastIndex}`);
    const timeMs = this.#clusterClock.timeMs();
    const fields = { firstIndex, term, kind, timeMs, clientId: NO_CLIENT, firstSequence: 0 };
    this.log.append(encodeRecord(fields, encodePayloads([payload]), lastChain));
  }

  /** A member is its (id, incarnation): another process of that id gets nothing that was meant for
   *  it. */
  #connectionTo(id: NodeId): Connection | undefined {
    const named = this.core.configuration.members.find((member) => member.id === id);
    if (named === undefined) return undefined;
    return this.#deps.peers.connectionTo(id, named.incarnation);
  }

  /** Who asked may not be in this node's configuration (yet): a member that was replaced while this
   *  one was away. */
  #connectionToProcess({ id, bootId }: NodeIdentity): Connection | undefined {
    return this.#deps.endpoint.nodeConnection(id, (identity) => identity.bootId === bootId);
  }
}

const EMPTY = new Uint8Array(0);
const SECOND_MS = 1_000;

const CONFIGURATION_REFUSALS = {
  "not leader": "not leader",
  retryable: "configuration changed",
  invalid: "bad request",
} as const;

const LEADERS_OWN: ReadonlySet<RaftMessage["type"]> = new Set([
  "append",
  "heartbeat",
  "installSnapshot",
]);

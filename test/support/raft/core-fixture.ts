/** Runs a single Raft core while the test plays all other nodes, and builds the test's messages. */

import { Core } from "../../../src/raft/core.ts";
import type { LogIndex, NodeId, NodeIdentity, Term } from "../../../src/base/types.ts";
import type {
  AppendAction,
  Configuration,
  CoreOptions,
  HardState,
  Vote,
} from "../../../src/raft/types.ts";
import type { CoreEvent, OutgoingMessage, SendAction } from "../../../src/raft/ready.ts";
import type { RaftMessage, RecordMetadata } from "../../../src/raft/messages.ts";
import { identityOf, LIMITS, membersOf, runsOf, TIMINGS } from "./node-fixture.ts";

/**
 * The initial state of a `CoreFixture`. The default is node 1 of three voters with an empty log.
 */
export interface CoreFixtureOptions extends Partial<Omit<CoreOptions, "self" | "hardState">> {
  readonly id?: NodeId;
  readonly voters?: readonly NodeId[];
  readonly learners?: readonly NodeId[];
  readonly joining?: readonly NodeId[];
  /** The term of each entry in the initial log. */
  readonly log?: readonly Term[];
  readonly term?: Term;
  readonly votedFor?: Vote | null;
}

/** Returns the metadata of a record, which by default contains one entry. */
export function recordOf(firstIndex: LogIndex, term: Term, lastIndex = firstIndex): RecordMetadata {
  return { firstIndex, lastIndex, term };
}

/** Drives one Raft core and collects its output, for tests of how it handles single messages. */
export class CoreFixture {
  readonly core: Core;
  nowMs = 1000;
  /** True if disk writes complete immediately. If false, the test must complete them. */
  autoSync = true;
  messages: OutgoingMessage[] = [];
  /** The instructions to send records that the test has not reported as sent yet. */
  sends: SendAction[] = [];
  events: CoreEvent[] = [];
  reads = new Map<number, LogIndex | null>();
  /** The writes of the term and vote that have not completed yet. */
  hardStateWrites: { readonly writeId: number; readonly hardState: HardState }[] = [];
  /** The IDs of the nodes to which the core asked to send a snapshot. */
  snapshotsTo: NodeId[] = [];
  /** The change to the log that the core requested for the most recent message. */
  appendAction: AppendAction | null = null;

  constructor(options: CoreFixtureOptions = {}) {
    const { id = 1, voters = [1, 2, 3], learners, joining, log = [], votedFor = null } = options;
    const { baseIndex = 0, baseTerm = 0, term = log.at(-1) ?? baseTerm } = options;
    this.core = new Core({
      self: identityOf(id),
      hardState: { term, votedFor },
      baseIndex,
      baseTerm,
      termRuns: runsOf(
        log.map((entryTerm, position) => recordOf(baseIndex + 1 + position, entryTerm)),
      ),
      lastIndex: baseIndex + log.length,
      configurations: [{ index: 0, members: membersOf(voters, learners, joining) }],
      commitIndex: baseIndex,
      minCommitIndexToVote: 0,
      timings: TIMINGS,
      limits: { ...LIMITS, maxUncommittedBytes: 10_000, maxUncommittedEntries: 100 },
      seed: 7,
      nowMs: this.nowMs,
      ...options,
    });
  }

  /** Delivers a message to the core, and returns the messages that the core sends as a result. */
  step(
    from: NodeId | NodeIdentity,
    message: RaftMessage,
    checksumMismatchIndex: LogIndex | null = null,
  ): readonly RaftMessage[] {
    const identity = typeof from === "number" ? identityOf(from) : from;
    this.appendAction = this.core.step(identity, message, this.nowMs, checksumMismatchIndex);
    return this.drain();
  }

  /** Advances the clock, ticks the core, and returns the messages that the core sends. */
  advance(durationMs: number): readonly RaftMessage[] {
    this.nowMs += durationMs;
    this.core.tick(this.nowMs);
    return this.drain();
  }

  /**
   * Collects the core's output, and completes all disk writes if `autoSync` is set. Returns the
   * messages that the core sent.
   */
  drain(): readonly RaftMessage[] {
    const out: OutgoingMessage[] = [];
    for (;;) {
      const ready = this.core.takeReady();
      out.push(...ready.messages);
      this.sends.push(...ready.sends);
      this.events.push(...ready.events);
      this.snapshotsTo.push(...ready.snapshots.map(({ to }) => to));
      for (const read of ready.reads) this.reads.set(read.readId, read.index);
      if (ready.hardState !== null) this.hardStateWrites.push(ready.hardState);
      if (!this.autoSync) break;
      const hardStateWrite = this.hardStateWrites.pop();
      if (hardStateWrite !== undefined)
        this.core.reportHardStateWriteDone(hardStateWrite.writeId, this.nowMs);
      const hasUnsyncedEntries = this.core.durableIndex < this.core.lastIndex;
      if (hasUnsyncedEntries)
        this.core.reportLogWriteDone(this.core.reportLogWriteStarted(), this.nowMs);
      if (hardStateWrite === undefined && !hasUnsyncedEntries) break;
    }
    this.messages.push(...out);
    return out.map((outgoing) => outgoing.message);
  }

  /** Proposes the given number of 100-byte entries, one per record, and collects the output. */
  propose(entries = 1): void {
    for (let i = 0; i < entries; i++) this.core.propose(1, 100);
    this.drain();
  }

  /** Completes the oldest write of the term and vote, and returns the messages that it releases. */
  finishHardStateWrite(): readonly RaftMessage[] {
    const write = this.hardStateWrites.shift();
    if (write === undefined) throw new Error("no hard state write is in progress");
    this.core.reportHardStateWriteDone(write.writeId, this.nowMs);
    return this.drain();
  }

  /** Makes the core win an election in the next term with the votes of `voterIds`. */
  becomeLeader(voterIds: readonly NodeId[] = [2]): this {
    this.advance(TIMINGS.electionMaxMs);
    for (const id of voterIds) this.grantLast(id, "preVote");
    for (const id of voterIds) this.grantLast(id, "vote");
    if (this.core.role !== "leader")
      throw new Error(`the node was not elected, and its role is ${this.core.role}`);
    return this;
  }

  /**
   * Reports sends until none remain for node `to`. Returns the round of each message to that node.
   */
  sendAllTo(to: NodeId): readonly number[] {
    const rounds: number[] = [];
    while (this.sends.some((send) => send.to === to))
      rounds.push(...this.sendAll().flatMap((send) => (send.to === to ? [send.round] : [])));
    return rounds;
  }

  /** Reports each pending `SendAction` as sent with one entry, and returns those actions. */
  sendAll(bytes = 100): readonly SendAction[] {
    const actions = this.sends;
    this.sends = [];
    for (const { to, term, fromIndex } of actions) {
      const isEmpty = fromIndex > this.core.lastIndex;
      const lastIndex = isEmpty ? fromIndex - 1 : fromIndex;
      this.core.reportSent(to, term, fromIndex - 1, lastIndex, isEmpty ? 0 : bytes, this.nowMs);
    }
    this.drain();
    return actions;
  }

  /**
   * Delivers a heartbeat reply from follower `id`, which reports entry 1 as synced and committed.
   * By default, the reply is to the latest request.
   */
  replyToHeartbeat(id: NodeId, round = this.lastRound()): readonly RaftMessage[] {
    const { term } = this.core;
    return this.step(id, { type: "heartbeatReply", term, round, durableIndex: 1, commitIndex: 1 });
  }

  /** Advances the clock by `durationMs` while the given followers reply to every heartbeat. */
  advanceWithReplies(durationMs: number, responders: readonly NodeId[]): void {
    for (let ms = 0; ms < durationMs; ms += TIMINGS.heartbeatMs) {
      this.advance(TIMINGS.heartbeatMs);
      for (const id of responders) this.replyToHeartbeat(id);
    }
  }

  /** Delivers `times` heartbeat replies from follower `id`, and advances 50 ms after each. */
  replyRepeatedly(id: NodeId, times: number, round?: number): void {
    for (let i = 0; i < times; i++) {
      this.replyToHeartbeat(id, round);
      this.advance(50);
    }
  }

  /**
   * Delivers an acknowledgment from follower `id` of all entries up to `matchIndex`, in reply to
   * the latest request. `extra` overrides fields of the reply.
   */
  ack(
    id: NodeId | NodeIdentity,
    matchIndex: LogIndex,
    extra: Partial<RaftMessage> = {},
  ): readonly RaftMessage[] {
    return this.step(id, {
      type: "appendReply",
      term: this.core.term,
      round: this.lastRound(),
      result: "matched",
      prevLogIndex: matchIndex,
      matchIndex,
      hintIndex: 0,
      hintTerm: 0,
      durableIndex: matchIndex,
      ...extra,
    } as RaftMessage);
  }

  /** Returns the highest round (request sequence number) that the core has used so far. */
  lastRound(): number {
    const rounds = [
      ...this.messages.map((outgoing) => outgoing.message.round),
      ...this.sends.map((send) => send.round),
    ];
    return Math.max(0, ...rounds);
  }

  /** Returns the latest message of the given type that the core sent to node `id`, if any. */
  lastTo(id: NodeId, type: RaftMessage["type"]): RaftMessage | undefined {
    return this.messages.findLast(({ to, message }) => to === id && message.type === type)?.message;
  }

  /** Delivers a reply from node `id` that grants the latest pre-vote or vote request to it. */
  grantLast(id: NodeId, type: "preVote" | "vote"): void {
    const request = this.lastTo(id, type);
    if (request === undefined) return;
    const { term, round } = request;
    if (type === "preVote") {
      this.step(id, { type: "preVoteReply", term, round, result: "granted", requestTerm: term });
    } else {
      this.step(id, { type: "voteReply", term, round, result: "granted" });
    }
  }
}

/** Builds a RequestVote message from a candidate with the given last entry. */
export function vote(term: Term, lastIndex: LogIndex, lastTerm: Term): RaftMessage {
  return {
    type: "vote",
    term,
    round: 1,
    lastLogIndex: lastIndex,
    lastLogTerm: lastTerm,
    isLeadershipTransfer: false,
  };
}

/** Builds a PreVote message from a pre-candidate with the given last entry. */
export function preVote(term: Term, lastIndex: LogIndex, lastTerm: Term): RaftMessage {
  return { type: "preVote", term, round: 1, lastLogIndex: lastIndex, lastLogTerm: lastTerm };
}

/** Builds a heartbeat from the leader of `term`. */
export function heartbeat(term: Term, leaderCommit: LogIndex): RaftMessage {
  return { type: "heartbeat", term, round: 1, leaderCommit };
}

/**
 * Builds an AppendEntries message from the leader of `term`.
 *
 * @param entries - The records to append. A number stands for a single entry of that term.
 */
export function append(
  term: Term,
  prevLogIndex: LogIndex,
  prevLogTerm: Term,
  entries: readonly (Term | RecordMetadata)[],
  leaderCommit: LogIndex = 0,
): RaftMessage {
  const records = entries.map((entry, position) =>
    typeof entry === "number" ? recordOf(prevLogIndex + 1 + position, entry) : entry,
  );
  return {
    type: "append",
    term,
    round: 1,
    prevLogIndex,
    prevLogTerm,
    leaderCommit,
    records,
  };
}

/** Builds an InstallSnapshot message for a snapshot that ends at `lastIndex`. */
export function snapshot(
  term: Term,
  lastIndex: LogIndex,
  lastTerm: Term,
  configuration: Configuration = { index: 0, members: membersOf([1, 2, 3]) },
): RaftMessage {
  return {
    type: "installSnapshot",
    term,
    round: 1,
    lastIncludedIndex: lastIndex,
    lastIncludedTerm: lastTerm,
    configuration,
  };
}

/**
 * Returns the leader of three voters, with a committed no-op followed by the given number of
 * unacknowledged entries.
 */
export function createLeader(entries = 0): CoreFixture {
  const node = new CoreFixture().becomeLeader();
  node.sendAll();
  node.ack(2, 1);
  node.propose(entries);
  return node;
}

/** Delivers a reply in which follower `from` reports that its log differs at `prevLogIndex`. */
export function replyWithConflict(
  node: CoreFixture,
  from: NodeId,
  round: number,
  prevLogIndex: LogIndex,
  hintIndex: LogIndex,
  hintTerm: Term,
): void {
  const hint = { hintIndex, hintTerm, durableIndex: hintIndex };
  node.ack(from, 0, { result: "conflict", round, prevLogIndex, ...hint });
}

/** One core and a script that plays everybody else: for rules about single messages. */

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

export interface SoloOptions extends Partial<Omit<CoreOptions, "self" | "hardState">> {
  readonly id?: NodeId;
  readonly voters?: readonly NodeId[];
  readonly learners?: readonly NodeId[];
  readonly joining?: readonly NodeId[];
  /** The term of each entry. */
  readonly log?: readonly Term[];
  readonly term?: Term;
  readonly votedFor?: Vote | null;
}

/** A record of one entry, or of all up to `lastLogIndex`. */
export function recordOf(firstIndex: LogIndex, term: Term, lastIndex = firstIndex): RecordMetadata {
  return { firstIndex, lastIndex, term };
}

export class Solo {
  readonly core: Core;
  nowMs = 1000;
  /** When false the script ends the writes. */
  autoDisk = true;
  messages: OutgoingMessage[] = [];
  sends: SendAction[] = [];
  events: CoreEvent[] = [];
  reads = new Map<number, LogIndex | null>();
  hardWrites: { readonly writeId: number; readonly hardState: HardState }[] = [];
  snapshotsTo: NodeId[] = [];
  order: AppendAction | null = null;

  constructor(options: SoloOptions = {}) {
    const { id = 1, voters = [1, 2, 3], learners, joining, log = [], votedFor = null } = options;
    const { baseIndex = 0, baseTerm = 0, term = log.at(-1) ?? baseTerm } = options;
    this.core = new Core({
      self: identityOf(id),
      hardState: { term, votedFor },
      baseIndex,
      baseTerm,
      termRuns: runsOf(log.map((each, at) => recordOf(baseIndex + 1 + at, each))),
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

  /** Gives a message in and returns what goes out. */
  step(
    from: NodeId | NodeIdentity,
    message: RaftMessage,
    chainDiffersAt: LogIndex | null = null,
  ): readonly RaftMessage[] {
    const identity = typeof from === "number" ? identityOf(from) : from;
    this.order = this.core.step(identity, message, this.nowMs, chainDiffersAt);
    return this.settle();
  }

  pass(durationMs: number): readonly RaftMessage[] {
    this.nowMs += durationMs;
    this.core.tick(this.nowMs);
    return this.settle();
  }

  /** Takes what is ready, and with `autoDisk` ends every write. Returns the messages that went
   *  out. */
  settle(): readonly RaftMessage[] {
    const out: OutgoingMessage[] = [];
    for (;;) {
      const ready = this.core.takeReady();
      out.push(...ready.messages);
      this.sends.push(...ready.sends);
      this.events.push(...ready.events);
      this.snapshotsTo.push(...ready.snapshots.map(({ to }) => to));
      for (const read of ready.reads) this.reads.set(read.readId, read.index);
      if (ready.hardState !== null) this.hardWrites.push(ready.hardState);
      if (!this.autoDisk) break;
      const hardWrite = this.hardWrites.pop();
      if (hardWrite !== undefined)
        this.core.reportHardStateWriteDone(hardWrite.writeId, this.nowMs);
      const isLogBehind = this.core.durableIndex < this.core.lastIndex;
      if (isLogBehind) this.core.reportLogWriteDone(this.core.reportLogWriteStarted(), this.nowMs);
      if (hardWrite === undefined && !isLogBehind) break;
    }
    this.messages.push(...out);
    return out.map((outgoing) => outgoing.message);
  }

  /** Proposes so many entries of 100 bytes, each by itself, and takes what is ready then. */
  propose(entries = 1): void {
    for (let i = 0; i < entries; i++) this.core.propose(1, 100);
    this.settle();
  }

  finishHardWrite(): readonly RaftMessage[] {
    const write = this.hardWrites.shift();
    if (write === undefined) throw new Error("no hard state write is under way");
    this.core.reportHardStateWriteDone(write.writeId, this.nowMs);
    return this.settle();
  }

  /** Becomes leader with the votes of `others`, in the term after the current one. */
  lead(others: readonly NodeId[] = [2]): this {
    this.pass(TIMINGS.electionMaxMs);
    for (const id of others) this.answerLast(id, "preVote");
    for (const id of others) this.answerLast(id, "vote");
    if (this.core.role !== "leader") throw new Error(`not elected but ${this.core.role}`);
    return this;
  }

  /** Sends all that is ordered for `to`; the round of each append. */
  sendAllTo(to: NodeId): readonly number[] {
    const rounds: number[] = [];
    while (this.sends.some((send) => send.to === to))
      rounds.push(...this.sendAll().flatMap((send) => (send.to === to ? [send.round] : [])));
    return rounds;
  }

  /** Reports every open order as sent: one record of one entry each. */
  sendAll(bytes = 100): readonly SendAction[] {
    const orders = this.sends;
    this.sends = [];
    for (const { to, term, fromIndex } of orders) {
      const isEmpty = fromIndex > this.core.lastIndex;
      const lastIndex = isEmpty ? fromIndex - 1 : fromIndex;
      this.core.reportSent(to, term, fromIndex - 1, lastIndex, isEmpty ? 0 : bytes, this.nowMs);
    }
    this.settle();
    return orders;
  }

  /** The follower `id` answers a heartbeat, the newest one: it holds, and knows committed, the
   *  first entry. */
  answerHeartbeat(id: NodeId, round = this.lastRound()): readonly RaftMessage[] {
    const { term } = this.core;
    return this.step(id, { type: "heartbeatReply", term, round, durableIndex: 1, commitIndex: 1 });
  }

  /** Time passes, and these answer every heartbeat. */
  passAnswered(durationMs: number, answering: readonly NodeId[]): void {
    for (let ms = 0; ms < durationMs; ms += TIMINGS.heartbeatMs) {
      this.pass(TIMINGS.heartbeatMs);
      for (const id of answering) this.answerHeartbeat(id);
    }
  }

  /** So many times `id` alone answers a heartbeat, and 50 ms pass. */
  answerAlone(id: NodeId, times: number, round?: number): void {
    for (let i = 0; i < times; i++) {
      this.answerHeartbeat(id, round);
      this.pass(50);
    }
  }

  /** The follower `id` acknowledges everything up to `matchIndex` under the newest round. */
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

  /** The highest round that went out so far. */
  lastRound(): number {
    const rounds = [
      ...this.messages.map((outgoing) => outgoing.message.round),
      ...this.sends.map((send) => send.round),
    ];
    return Math.max(0, ...rounds);
  }

  lastTo(id: NodeId, type: RaftMessage["type"]): RaftMessage | undefined {
    return this.messages.findLast(({ to, message }) => to === id && message.type === type)?.message;
  }

  answerLast(id: NodeId, type: "preVote" | "vote"): void {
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

export function preVote(term: Term, lastIndex: LogIndex, lastTerm: Term): RaftMessage {
  return { type: "preVote", term, round: 1, lastLogIndex: lastIndex, lastLogTerm: lastTerm };
}

export function heartbeat(term: Term, commitIndex: LogIndex): RaftMessage {
  return { type: "heartbeat", term, round: 1, leaderCommit: commitIndex };
}

/** `entries`: the term of each, or whole records. */
export function append(
  term: Term,
  prevIndex: LogIndex,
  prevTerm: Term,
  entries: readonly (Term | RecordMetadata)[],
  commitIndex: LogIndex = 0,
): RaftMessage {
  const records = entries.map((entry, at) =>
    typeof entry === "number" ? recordOf(prevIndex + 1 + at, entry) : entry,
  );
  return {
    type: "append",
    term,
    round: 1,
    prevLogIndex: prevIndex,
    prevLogTerm: prevTerm,
    leaderCommit: commitIndex,
    records,
  };
}

/** The head of a log that begins behind `lastLogIndex`. */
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

/** A leader of three whose no-op is committed, with `entries` more that nobody acknowledged. */
export function leading(entries = 0): Solo {
  const solo = new Solo().lead();
  solo.sendAll();
  solo.ack(2, 1);
  solo.propose(entries);
  return solo;
}

/** The follower `from` finds nothing at `prevLogIndex`. */
export function conflict(
  solo: Solo,
  from: NodeId,
  round: number,
  prevIndex: LogIndex,
  hintIndex: LogIndex,
  hintTerm: Term,
): void {
  const hint = { hintIndex, hintTerm, durableIndex: hintIndex };
  solo.ack(from, 0, { result: "conflict", round, prevLogIndex: prevIndex, ...hint });
}

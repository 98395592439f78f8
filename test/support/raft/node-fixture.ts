/** One node of a test cluster: what it holds in memory, what on disk, and the core that runs it. */

import { Core } from "../../../src/raft/core.ts";
import { memberOf, votersOf } from "../../../src/raft/membership.ts";
import type { LogIndex, MonotonicMs, NodeId, NodeIdentity, Term } from "../../../src/base/types.ts";
import type {
  Configuration,
  HardState,
  Member,
  RaftLimits,
  RaftTimings,
  TermRun,
  WriteId,
} from "../../../src/raft/types.ts";
import type { CoreEvent } from "../../../src/raft/ready.ts";
import type { RaftMessage, RecordMetadata } from "../../../src/raft/messages.ts";

export interface LogRecord extends RecordMetadata {
  readonly payload: string;
}

/** What a log begins behind: the last entry that is gone, and the members in force there. */
export interface Base {
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly configuration: Configuration;
}

export interface Envelope {
  readonly from: NodeIdentity;
  readonly to: NodeId;
  /** Another process of that id does not get it. */
  readonly replyTo?: NodeIdentity | null;
  readonly message: RaftMessage;
}

export interface ClusterOptions {
  readonly voters: readonly NodeId[];
  readonly learners?: readonly NodeId[];
  /** Nodes that run but are not members. */
  readonly outsiders?: readonly NodeId[];
  readonly seed?: number;
  /** The term of each entry that a node starts with. */
  readonly logs?: Readonly<Record<number, readonly Term[]>>;
  readonly terms?: Readonly<Record<number, Term>>;
  readonly trace?: (line: string) => void;
}

export const TIMINGS: RaftTimings = { heartbeatMs: 50, electionMinMs: 300, electionMaxMs: 600 };
export const LIMITS: RaftLimits = {
  maxInflightBytes: 1000,
  maxAppendBytes: 400,
  maxUncommittedBytes: 100_000,
  maxUncommittedEntries: 1000,
};

export function identityOf(id: NodeId, incarnation = `i${id}`, bootId = `b${id}`): NodeIdentity {
  return { id, incarnation, bootId };
}

export function membersOf(
  voters: readonly NodeId[],
  learners: readonly NodeId[] = [],
  joining: readonly NodeId[] = [],
): readonly Member[] {
  const inRole = (ids: readonly NodeId[], role: Member["role"]): readonly Member[] =>
    ids.map((id) => ({ id, incarnation: `i${id}`, role }));
  return [
    ...inRole(voters, "voter"),
    ...inRole(learners, "learner"),
    ...inRole(joining, "joining"),
  ].sort((a, b) => a.id - b.id);
}

/** Where the terms of a log begin. */
export function runsOf(records: readonly RecordMetadata[]): readonly TermRun[] {
  return records
    .filter(({ term }, at) => records[at - 1]?.term !== term)
    .map(({ firstIndex, term }) => ({ firstIndex, term }));
}

/** Bytes that each test record is said to have. */
export const RECORD_BYTES = 100;

export class TestNode {
  readonly id: NodeId;
  identity: NodeIdentity;
  core: Core;
  up = true;
  boots = 1;
  /** In memory; what a crash leaves of it is `durableLog`. */
  log: LogRecord[];
  base: Base;
  durableLog: readonly LogRecord[];
  durableBase: Base;
  logWrite: {
    readonly id: WriteId;
    readonly log: readonly LogRecord[];
    readonly base: Base;
  } | null = null;
  hard: HardState;
  hardWrite: { readonly id: WriteId; readonly hardState: HardState } | null = null;
  /** Writes end by themselves when true. */
  autoDisk = true;
  commitIndex: LogIndex = 0;
  readonly reads = new Map<number, LogIndex | null>();
  readonly events: CoreEvent[] = [];
  readonly #seed: number;

  constructor(id: NodeId, options: ClusterOptions, founding: Configuration, nowMs: MonotonicMs) {
    const terms = options.logs?.[id] ?? [];
    this.id = id;
    this.identity = identityOf(id, `i${id}`, `b${id}.1`);
    this.durableLog = terms.map((term, at) => {
      return { firstIndex: at + 1, lastIndex: at + 1, term, payload: `old ${at + 1}.${term}` };
    });
    this.log = [...this.durableLog];
    this.base = this.durableBase = { lastIndex: 0, lastTerm: 0, configuration: founding };
    this.hard = { term: options.terms?.[id] ?? terms.at(-1) ?? 0, votedFor: null };
    this.#seed = (options.seed ?? 1) * 1000 + id * 10;
    this.core = this.#startCore(nowMs);
  }

  /** Another process goes on from the disk. */
  restart(nowMs: MonotonicMs): void {
    this.boots += 1;
    this.identity = { ...this.identity, bootId: `b${this.id}.${this.boots}` };
    this.log = [...this.durableLog];
    this.base = this.durableBase;
    const lastTerm = this.log.at(-1)?.term ?? this.base.lastTerm;
    if (lastTerm > this.hard.term) this.hard = { term: lastTerm, votedFor: null };
    this.commitIndex = this.base.lastIndex;
    this.core = this.#startCore(nowMs);
    this.up = true;
  }

  #startCore(nowMs: MonotonicMs): Core {
    const { lastIndex: baseIndex, lastTerm: baseTerm, configuration } = this.durableBase;
    const configurations = this.durableLog.flatMap(({ firstIndex: index, members }) =>
      members === undefined ? [] : [{ index, members }],
    );
    return new Core({
      self: this.identity,
      hardState: this.hard,
      baseIndex,
      baseTerm,
      termRuns: runsOf(this.durableLog),
      lastIndex: this.durableLog.at(-1)?.lastIndex ?? baseIndex,
      configurations: [configuration, ...configurations],
      commitIndex: baseIndex,
      minCommitIndexToVote: 0,
      timings: TIMINGS,
      limits: LIMITS,
      seed: this.#seed + this.boots,
      nowMs,
    });
  }
}

/** Whole records from the one that contains `from`, at least one, up to `bytesMax`. */
export function readRecords(
  log: readonly LogRecord[],
  from: LogIndex,
  bytesMax: number,
): readonly LogRecord[] {
  const at = log.findIndex((record) => record.lastIndex >= from);
  if (at < 0) return [];
  return log.slice(at, at + Math.max(1, Math.floor(bytesMax / RECORD_BYTES)));
}

/** The voters of the configuration that a node holds in force. */
export function voterIds(core: Core): readonly NodeId[] {
  return votersOf(core.configuration).map((member) => member.id);
}

export function roleIn(core: Core, id: NodeId): Member["role"] | null {
  return memberOf(core.configuration, id)?.role ?? null;
}

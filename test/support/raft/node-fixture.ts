/** Models one node of a `ClusterFixture`, and provides the settings that the Raft tests share. */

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

/** A log record with a payload that identifies it. */
export interface LogRecord extends RecordMetadata {
  readonly payload: string;
}

/** The last entry that was trimmed from a log, and the configuration as of that entry. */
export interface LogBase {
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly configuration: Configuration;
}

/** A Raft message on the fake network. */
export interface Envelope {
  readonly from: NodeIdentity;
  readonly to: NodeId;
  /** The only process that may receive this message, if it is a reply. */
  readonly replyTo?: NodeIdentity | null;
  readonly message: RaftMessage;
}

/** The initial state of a `ClusterFixture`. */
export interface ClusterFixtureOptions {
  readonly voters: readonly NodeId[];
  readonly learners?: readonly NodeId[];
  /** The IDs of nodes that run but are not in the initial configuration. */
  readonly nonMembers?: readonly NodeId[];
  readonly seed?: number;
  /** True if the nodes never lengthen their election timeouts. */
  readonly isTimeoutFixed?: boolean;
  /** The term of each entry in a node's initial log, by node ID. */
  readonly logs?: Readonly<Record<number, readonly Term[]>>;
  /** The initial term of each node, by node ID. The default is the term of its last entry. */
  readonly terms?: Readonly<Record<number, Term>>;
  /** A callback that receives one line of text for each thing that happens in the cluster. */
  readonly trace?: (line: string) => void;
}

/** The heartbeat interval and election timeouts of the cores in the Raft tests. */
export const TIMINGS: RaftTimings = { heartbeatMs: 50, electionMinMs: 300, electionMaxMs: 600 };
/** The replication limits of the cores in the Raft tests, small enough for tests to reach them. */
export const LIMITS: RaftLimits = {
  maxInflightBytes: 1000,
  maxAppendBytes: 400,
  maxUncommittedBytes: 100_000,
  maxUncommittedEntries: 1000,
};

/**
 * Returns the identity of a test node. By default, node 2 has incarnation "i2" and boot ID "b2".
 */
export function identityOf(id: NodeId, incarnation = `i${id}`, bootId = `b${id}`): NodeIdentity {
  return { id, incarnation, bootId };
}

/** Returns a sorted list of members with the given roles and their default incarnations. */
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

/** Returns the first index of each term in a list of records. */
export function runsOf(records: readonly RecordMetadata[]): readonly TermRun[] {
  return records
    .filter(({ term }, position) => records[position - 1]?.term !== term)
    .map(({ firstIndex, term }) => ({ firstIndex, term }));
}

/** The size that the tests report to the core for every record. */
export const RECORD_BYTES = 100;

/**
 * One node of a test cluster: a Raft core, its log in memory, and the contents of its fake disk.
 */
export class NodeFixture {
  readonly id: NodeId;
  identity: NodeIdentity;
  core: Core;
  isRunning = true;
  bootCount = 1;
  /** The log in memory. A crash reduces it to `durableLog`. */
  log: LogRecord[];
  base: LogBase;
  durableLog: readonly LogRecord[];
  durableBase: LogBase;
  /** The log write in progress, with the log as it was when the write started. */
  logWrite: {
    readonly id: WriteId;
    readonly log: readonly LogRecord[];
    readonly base: LogBase;
  } | null = null;
  hardState: HardState;
  hardStateWrite: { readonly id: WriteId; readonly hardState: HardState } | null = null;
  /** True if disk writes complete immediately. If false, the test must complete them. */
  autoSync = true;
  commitIndex: LogIndex = 0;
  /** The read index of each finished read, by read ID. Null if the read failed. */
  readonly reads = new Map<number, LogIndex | null>();
  readonly events: CoreEvent[] = [];
  readonly #seed: number;
  readonly #isTimeoutFixed: boolean;

  constructor(
    id: NodeId,
    options: ClusterFixtureOptions,
    initialConfiguration: Configuration,
    nowMs: MonotonicMs,
  ) {
    const terms = options.logs?.[id] ?? [];
    this.id = id;
    this.identity = identityOf(id, `i${id}`, `b${id}.1`);
    this.durableLog = terms.map((term, position) => {
      return {
        firstIndex: position + 1,
        lastIndex: position + 1,
        term,
        payload: `old ${position + 1}.${term}`,
      };
    });
    this.log = [...this.durableLog];
    this.base = this.durableBase = {
      lastIndex: 0,
      lastTerm: 0,
      configuration: initialConfiguration,
    };
    this.hardState = { term: options.terms?.[id] ?? terms.at(-1) ?? 0, votedFor: null };
    this.#isTimeoutFixed = options.isTimeoutFixed ?? false;
    this.#seed = (options.seed ?? 1) * 1000 + id * 10;
    this.core = this.#startCore(nowMs);
  }

  /** Starts a new process with a new core from the contents of the node's disk. */
  restart(nowMs: MonotonicMs): void {
    this.bootCount += 1;
    this.identity = { ...this.identity, bootId: `b${this.id}.${this.bootCount}` };
    this.log = [...this.durableLog];
    this.base = this.durableBase;
    const lastTerm = this.log.at(-1)?.term ?? this.base.lastTerm;
    if (lastTerm > this.hardState.term) this.hardState = { term: lastTerm, votedFor: null };
    this.commitIndex = this.base.lastIndex;
    this.core = this.#startCore(nowMs);
    this.isRunning = true;
  }

  #startCore(nowMs: MonotonicMs): Core {
    const { lastIndex: baseIndex, lastTerm: baseTerm, configuration } = this.durableBase;
    const configurations = this.durableLog.flatMap(({ firstIndex: index, members }) =>
      members === undefined ? [] : [{ index, members }],
    );
    const core = new Core({
      self: this.identity,
      hardState: this.hardState,
      baseIndex,
      baseTerm,
      termRuns: runsOf(this.durableLog),
      lastIndex: this.durableLog.at(-1)?.lastIndex ?? baseIndex,
      configurations: [configuration, ...configurations],
      commitIndex: baseIndex,
      minCommitIndexToVote: 0,
      timings: TIMINGS,
      isTimeoutFixed: this.#isTimeoutFixed,
      limits: LIMITS,
      seed: this.#seed + this.bootCount,
      nowMs,
    });
    for (const { id } of configuration.members) core.setStallAllowance(id, Infinity);
    return core;
  }
}

/**
 * Returns the records that fit in `maxBytes`, starting with the record that contains index `from`.
 * The first record is returned even if it is larger.
 */
export function readRecords(
  log: readonly LogRecord[],
  from: LogIndex,
  maxBytes: number,
): readonly LogRecord[] {
  const position = log.findIndex((record) => record.lastIndex >= from);
  if (position < 0) return [];
  return log.slice(position, position + Math.max(1, Math.floor(maxBytes / RECORD_BYTES)));
}

/** Returns the IDs of the voters in the core's latest configuration. */
export function voterIds(core: Core): readonly NodeId[] {
  return votersOf(core.configuration).map((member) => member.id);
}

/** Returns the role of node `id` in the core's latest configuration, or null for a non-member. */
export function roleIn(core: Core, id: NodeId): Member["role"] | null {
  return memberOf(core.configuration, id)?.role ?? null;
}

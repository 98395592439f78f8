/** Members, disks and commits as an invariant sees them, doctored to show what must never be. */

import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { Replica as NodeMember, ReplicaSizes } from "../../../src/node/replica/replica.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import type { Configuration, Member, Role, Vote } from "../../../src/raft/types.ts";
import type { CommitAdvance, DurableRecord } from "./durable-state.ts";
import type { FaultyMachine } from "./host.ts";
import type { InvariantCheck, Observations, Invariant } from "./invariant-monitor.ts";

export function incarnationOf(id: NodeId): string {
  return String(id).padStart(32, "0");
}

export function configurationOf(index: LogIndex, ...ids: readonly NodeId[]): Configuration {
  const members = ids.map((id): Member => ({ id, incarnation: incarnationOf(id), role: "voter" }));
  return { index, members };
}

/** A record of one entry; `checksum` stands for its contents. */
export function recordOf(
  index: LogIndex,
  term: Term,
  checksum: number,
  more: Partial<DurableRecord> & { readonly sequence?: number } = {},
): DurableRecord {
  const { sequence = index, ...rest } = more;
  const clientId = "c".repeat(32);
  const place = { firstIndex: index, lastIndex: index, count: 1, firstSequence: sequence };
  const header = {
    ...place,
    term,
    checksum,
    clientId,
    kind: RECORD_KIND.user,
    timeMs: 0,
    bytes: 80,
  };
  const configuration = configurationOf(0, 1, 2, 3);
  const nothing = { previous: null, firstEntry: null, leaseChange: null, payloads: [] };
  return { header, configuration, bodyHash: `${checksum}`, ...nothing, ...rest };
}

/** A member, its core and its log in one: what it looks like can be changed while an invariant
 *  watches. */
export class FakeReplica {
  role: Role = "follower";
  term: Term = 1;
  commitIndex: LogIndex = 0;
  durableIndex: LogIndex = 0;
  firstEntry: LogIndex = 1;
  /** Of the log from entry 1 on. */
  checksums: readonly number[] = [];
  areTermsKnown = true;
  sizes: Partial<ReplicaSizes> = {};
  readonly matchIndexes = new Map<NodeId, LogIndex>();
  readonly core = this;
  readonly log = this;
  readonly baseIndex = 0;
  readonly repair = { corruptRanges: [] };
  readonly isStateKnown = true;
  readonly configuration = configurationOf(0, 1, 2, 3);

  constructor(overrides: Partial<FakeReplica> = {}) {
    Object.assign(this, overrides);
  }

  get asMember(): NodeMember {
    return this as unknown as NodeMember;
  }

  get lastIndex(): LogIndex {
    return this.checksums.length;
  }

  get lastChecksum(): number {
    return this.checksums.at(-1) ?? 0;
  }

  checksumAt(index: LogIndex): ReturnType<NodeMember["log"]["checksumAt"]> {
    const checksum = this.checksums[index - 1];
    return checksum === undefined ? undefined : { checksum, lastIndex: index };
  }

  matchIndexOf(id: NodeId): LogIndex | null {
    return this.matchIndexes.get(id) ?? null;
  }

  termAt(): Term {
    return 1;
  }
}

/** Disks by node, and the cluster around them, under the eyes of one invariant. */
export class InvariantFixture {
  readonly logs = new Map<NodeId, readonly DurableRecord[]>();
  readonly votes = new Map<NodeId, ReadonlyMap<Term, readonly Vote[]>>();
  hardState: { readonly term: Term; readonly votedFor: Vote | null } | null = null;
  readonly conflicts: (readonly [DurableRecord, DurableRecord])[] = [];
  readonly configurations: DurableRecord[] = [];
  /** The last record that is committed. */
  tip: DurableRecord | null = null;
  nowMs = 0;
  securityBreach: string | null = null;
  readonly electionTimeoutMs = 600;
  readonly machines = new Map();
  readonly plan = {
    ...{ clients: 1, concurrency: 1, timings: { heartbeatMs: 50 } },
    limits: { maxSessions: 64, maxCacheBytes: 65_536 },
  };
  readonly #check: InvariantCheck;
  readonly #disks = new Map<NodeId, object>();

  constructor(invariant: Invariant) {
    const disks = {
      tree: this,
      of: ({ id }: FaultyMachine) => this.#diskOf(id),
      disksOfVoter: (id: NodeId) => [this.#diskOf(id)],
      hasRecord: (id: NodeId, _: string, record: DurableRecord) =>
        this.logs.get(id)?.includes(record) === true,
    };
    this.#check = invariant.createCheck({
      cluster: this,
      disks,
      committed: this,
    } as unknown as Observations);
  }

  get lastIndex(): LogIndex {
    return this.tip?.header.lastIndex ?? 0;
  }

  /** What is said of a member after an event of its, by default on node 1. */
  onStateChange(replica: FakeReplica, id = 1): string | null | undefined {
    return this.#check.onStateChange?.(machineOf(id), replica.asMember);
  }

  onSample(replica: FakeReplica): string | null | undefined {
    return this.#check.onSample?.(machineOf(1), replica.asMember);
  }

  onSync(): string | null | undefined {
    return this.#check.onSync?.(machineOf(1), "");
  }

  onRunEnd(): string | null | undefined {
    return this.#check.onRunEnd?.();
  }

  onCommit(commit: Partial<CommitAdvance>): string | null | undefined {
    const replica = new FakeReplica().asMember;
    const nothing = { index: 1, term: 1, recordEnd: 1, record: null, newRecords: [] };
    return this.#check.onCommit?.({
      machine: machineOf(1),
      replica,
      ...nothing,
      ...commit,
    });
  }

  #diskOf(id: NodeId): object {
    const known = this.#disks.get(id);
    if (known !== undefined) return known;
    const { logs, votes } = this;
    const hardState = () => this.hardState;
    const disk = {
      incarnation: incarnationOf(id),
      log: {
        at: (index: LogIndex) =>
          logs.get(id)?.find(({ header }) => header.lastIndex === index) ?? null,
      },
      get votes() {
        return votes.get(id) ?? new Map();
      },
      get hardState() {
        const held = hardState();
        return held === null ? null : { counter: 1, hardState: held };
      },
    };
    this.#disks.set(id, disk);
    return disk;
  }
}

function machineOf(id: NodeId): FaultyMachine {
  return { id, node: null } as unknown as FaultyMachine;
}

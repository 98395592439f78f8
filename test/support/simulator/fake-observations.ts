/** Members, disks and commits as an invariant sees them, doctored to show what must never be. */

import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { Replica, ReplicaSizes } from "../../../src/node/replica/replica.ts";
import { RECORD_KIND } from "../../../src/protocol/record.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { Configuration, Member, Role, Vote } from "../../../src/raft/types.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import { stub } from "../stub.ts";
import type { Commit, DurableRecord } from "./durable-state.ts";
import type { Machine } from "./host.ts";
import type { Check, Evidence, Invariant } from "./invariant-monitor.ts";

export function incarnationOf(id: NodeId): string {
  return String(id).padStart(32, "0");
}

export function configurationOf(index: LogIndex, ...ids: readonly NodeId[]): Configuration {
  const members = ids.map((id): Member => ({ id, incarnation: incarnationOf(id), role: "voter" }));
  return { index, members };
}

/** A record of one entry; `chain` stands for its contents. */
export function recordOf(
  index: LogIndex,
  term: Term,
  chain: number,
  more: Partial<DurableRecord> & { readonly sequence?: number } = {},
): DurableRecord {
  const { sequence = index, ...rest } = more;
  const clientId = "c".repeat(32);
  const place = { firstIndex: index, lastIndex: index, count: 1, firstSequence: sequence };
  const head = {
    ...place,
    term,
    checksum: chain,
    clientId,
    kind: RECORD_KIND.user,
    timeMs: 0,
    bytes: 80,
  };
  const configuration = configurationOf(0, 1, 2, 3);
  const nothing = { before: null, firstEntry: null, change: null, payloads: [] };
  return { head, configuration, bodyHash: `${chain}`, ...nothing, ...rest };
}

/** The members of the Raft core that the invariants read. */
type ObservedCore = Pick<
  Core,
  | "role"
  | "term"
  | "commitIndex"
  | "durableIndex"
  | "lastIndex"
  | "configuration"
  | "areTermsKnown"
  | "matchIndexOf"
  | "termAt"
>;

/** The members of the log that the invariants read. */
type ObservedLog = Pick<
  LogStore,
  | "baseIndex"
  | "firstEntry"
  | "lastIndex"
  | "lastChecksum"
  | "checksumAt"
  | "repair"
  | "isStateKnown"
>;

/** A member, its core and its log in one: what it looks like can be changed while an invariant
 *  watches. */
export class DoctoredMember implements ObservedCore, ObservedLog {
  role: Role = "follower";
  term: Term = 1;
  commitIndex: LogIndex = 0;
  durableIndex: LogIndex = 0;
  firstEntry: LogIndex = 1;
  /** Of the log from entry 1 on. */
  chains: readonly number[] = [];
  areTermsKnown = true;
  sizes: Partial<ReplicaSizes> = {};
  readonly matched = new Map<NodeId, LogIndex>();
  readonly core: ObservedCore = this;
  readonly log: ObservedLog = this;
  readonly baseIndex = 0;
  readonly repair = stub<LogStore["repair"]>({ corruptRanges: [] });
  readonly isStateKnown = true;
  readonly configuration = configurationOf(0, 1, 2, 3);

  constructor(looks: Partial<DoctoredMember> = {}) {
    Object.assign(this, looks);
  }

  get asMember(): Replica {
    return stub<Replica>(this);
  }

  get lastIndex(): LogIndex {
    return this.chains.length;
  }

  get lastChecksum(): number {
    return this.chains.at(-1) ?? 0;
  }

  checksumAt(index: LogIndex): ReturnType<LogStore["checksumAt"]> {
    const chain = this.chains[index - 1];
    return chain === undefined ? undefined : { checksum: chain, lastIndex: index };
  }

  matchIndexOf(id: NodeId): LogIndex | null {
    return this.matched.get(id) ?? null;
  }

  termAt(): Term {
    return 1;
  }
}

/** Disks by node, and the cluster around them, under the eyes of one invariant. */
export class DoctoredWorld {
  readonly logs = new Map<NodeId, readonly DurableRecord[]>();
  readonly votes = new Map<NodeId, ReadonlyMap<Term, readonly Vote[]>>();
  hardState: { readonly term: Term; readonly votedFor: Vote | null } | null = null;
  readonly conflicts: (readonly [DurableRecord, DurableRecord])[] = [];
  readonly configurations: DurableRecord[] = [];
  /** The last record that is committed. */
  tip: DurableRecord | null = null;
  nowMs = 0;
  breach: string | null = null;
  readonly electionMs = 600;
  readonly machines = new Map();
  readonly plan = {
    ...{ clients: 1, outstanding: 1, timings: { heartbeatMs: 50 } },
    limits: { maxSessions: 64, maxCacheBytes: 65_536 },
  };
  readonly #check: Check;
  readonly #disks = new Map<NodeId, object>();

  constructor(invariant: Invariant) {
    const disks = {
      tree: this,
      of: ({ id }: Machine) => this.#diskOf(id),
      had: (id: NodeId) => [this.#diskOf(id)],
      holds: (id: NodeId, _: string, record: DurableRecord) =>
        this.logs.get(id)?.includes(record) === true,
    };
    this.#check = invariant.watch({ cluster: this, disks, committed: this } as unknown as Evidence);
  }

  get lastIndex(): LogIndex {
    return this.tip?.head.lastIndex ?? 0;
  }

  /** What is said of a member after an event of its, by default on node 1. */
  turned(member: DoctoredMember, id = 1): string | null | undefined {
    return this.#check.turned?.(machineOf(id), member.asMember);
  }

  sampled(member: DoctoredMember): string | null | undefined {
    return this.#check.sampled?.(machineOf(1), member.asMember);
  }

  synced(): string | null | undefined {
    return this.#check.synced?.(machineOf(1), "");
  }

  ended(): string | null | undefined {
    return this.#check.ended?.();
  }

  committed(commit: Partial<Commit>): string | null | undefined {
    const member = new DoctoredMember().asMember;
    const nothing = { index: 1, term: 1, recordEnd: 1, record: null, fresh: [] };
    return this.#check.committed?.({ machine: machineOf(1), member, ...nothing, ...commit });
  }

  #diskOf(id: NodeId): object {
    const known = this.#disks.get(id);
    if (known !== undefined) return known;
    const { logs, votes } = this;
    const hardState = () => this.hardState;
    const disk = {
      incarnation: incarnationOf(id),
      log: {
        at: (index: LogIndex) => logs.get(id)?.find(({ head }) => head.lastIndex === index) ?? null,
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

function machineOf(id: NodeId): Machine {
  return stub<Machine>({ id, process: null });
}

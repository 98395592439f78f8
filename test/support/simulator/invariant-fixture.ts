/** Runs one invariant against handmade replicas, disks and commits, to show that it can fail. */

import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import type { TracedMessage } from "../../../src/formats/trace/events.ts";
import type { Vote } from "../../../src/raft/types.ts";
import { stub } from "../stub.ts";
import type { CommitAdvance, CommittedLog } from "./committed-log.ts";
import type { DurableDisk, DurableDisks } from "./durable-disks.ts";
import { incarnationOf, configurationOf, FakeReplica } from "./fake-replica.ts";
import type { FaultyCluster } from "./faulty-cluster.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import type { InvariantCheck, Invariant } from "./invariants/invariant.ts";
import { ProtectedEntries } from "./protected-entries.ts";
import type { DurableRecord } from "./record-tree.ts";

/**
 * Returns a durable record with one user entry. Records with different checksums count as having
 * different contents.
 */
export function recordOf(
  index: LogIndex,
  term: Term,
  checksum: number,
  overrides: Partial<DurableRecord> & { readonly sequence?: number } = {},
): DurableRecord {
  const { sequence = index, ...rest } = overrides;
  const clientId = "c".repeat(32);
  const position = { firstIndex: index, lastIndex: index, count: 1, firstSequence: sequence };
  const header = {
    ...position,
    term,
    checksum,
    clientId,
    kind: RECORD_KIND.client,
    timeMs: 0,
    bytes: 80,
  };
  const configuration = configurationOf(0, 1, 2, 3);
  const defaults = {
    previous: null,
    firstEntry: null,
    cleaning: null,
    namedEntries: [],
    copiedHashes: [],
    leaseChange: null,
    payloads: [],
    storeControl: {},
    storePayloads: [],
  };
  return { header, configuration, bodyHash: `${checksum}`, ...defaults, ...rest };
}

/**
 * Feeds handmade state to one invariant. The fields stand in for the cluster, the disks and the
 * committed log. Each `on...` method calls the invariant's hook of the same name, and returns the
 * violation, null if there is none, or undefined if the invariant lacks that hook.
 */
export class InvariantFixture {
  /** The durable records on the disk of each node. */
  readonly logs = new Map<NodeId, readonly DurableRecord[]>();
  /** The durable votes on the disk of each node, by term. */
  readonly votes = new Map<NodeId, ReadonlyMap<Term, readonly Vote[]>>();
  /** The term and vote that every disk reports as its newest. */
  hardState: { readonly term: Term; readonly votedFor: Vote | null } | null = null;
  readonly conflicts: (readonly [DurableRecord, DurableRecord])[] = [];
  readonly configurations: DurableRecord[] = [];
  /** The last committed record. */
  tip: DurableRecord | null = null;
  nowMs = 0;
  securityBreach: string | null = null;
  readonly electionTimeoutMs = 600;
  readonly machines = new Map<NodeId, FaultyMachine>();
  readonly plan = {
    clients: 1,
    concurrency: 1,
    timings: { heartbeatMs: 50 },
    limits: { maxSessions: 64, maxCacheBytes: 65_536 },
  };
  readonly #check: InvariantCheck;
  readonly #disks = new Map<NodeId, DurableDisk>();

  constructor(invariant: Invariant) {
    const disks = stub<DurableDisks>({
      tree: this,
      of: ({ id }) => this.#diskOf(id),
      disksOfVoter: (id) => this.#disksOfVoter(id),
      hasRecord: (id, _incarnation, record) => this.logs.get(id)?.includes(record) === true,
    });
    const cluster = stub<FaultyCluster>(this);
    const committed = stub<CommittedLog>(this);
    const protectedEntries = new ProtectedEntries(disks);
    this.#check = invariant.createCheck({ cluster, disks, committed, protectedEntries });
  }

  get lastIndex(): LogIndex {
    return this.tip?.header.lastIndex ?? 0;
  }

  termAt(index: LogIndex): Term | undefined {
    return index === this.lastIndex ? this.tip?.header.term : undefined;
  }

  /** Reports to the invariant that the state of `replica`, which runs as node `id`, has changed. */
  onStateChange(replica: FakeReplica, id = 1): string | null | undefined {
    return this.#check.onStateChange?.(machineOf(id), replica.asReplica);
  }

  onSample(replica: FakeReplica): string | null | undefined {
    return this.#check.onSample?.(machineOf(1), replica.asReplica);
  }

  /** Reports to the invariant that node 1 sends `message` to node 2. */
  onSend(message: TracedMessage, replica = new FakeReplica()): string | null | undefined {
    return this.#check.onSend?.(machineOf(1), replica.asReplica, 2, message);
  }

  onSync(): string | null | undefined {
    return this.#check.onSync?.(machineOf(1), "");
  }

  onRunEnd(): string | null | undefined {
    return this.#check.onRunEnd?.();
  }

  onCommit(commit: Partial<CommitAdvance>): string | null | undefined {
    const replica = new FakeReplica().asReplica;
    const defaults = { index: 1, term: 1, recordEnd: 1, record: null, newRecords: [] };
    return this.#check.onCommit?.({
      machine: machineOf(1),
      replica,
      ...defaults,
      ...commit,
    });
  }

  *#disksOfVoter(id: NodeId): Generator<DurableDisk> {
    yield this.#diskOf(id);
  }

  #diskOf(id: NodeId): DurableDisk {
    const known = this.#disks.get(id);
    if (known !== undefined) return known;
    const { logs, votes } = this;
    const hardState = () => this.hardState;
    const at = (index: LogIndex) =>
      logs.get(id)?.find(({ header }) => header.lastIndex === index) ?? null;
    const disk = stub<DurableDisk>({
      incarnation: incarnationOf(id),
      log: {
        at,
        checksumAt: (index: LogIndex) => at(index)?.header.checksum ?? null,
        get lastIndex() {
          return logs.get(id)?.at(-1)?.header.lastIndex ?? 0;
        },
      },
      get votes() {
        return new Map([...(votes.get(id) ?? [])].map(([term, cast]) => [term, [...cast]]));
      },
      get hardState() {
        const stored = hardState();
        return stored === null ? null : { counter: 1, hardState: stored };
      },
    });
    this.#disks.set(id, disk);
    return disk;
  }
}

function machineOf(id: NodeId): FaultyMachine {
  return stub<FaultyMachine>({ id, node: null });
}

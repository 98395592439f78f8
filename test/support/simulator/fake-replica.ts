/**
 * Provides a fake replica whose state a test can set freely, to show that safety checks can fail.
 */

import type { LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { Replica, ReplicaSizes } from "../../../src/node/replica/replica.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { Configuration, Member, Role, TermRun } from "../../../src/raft/types.ts";
import type { DiskLog } from "../../../src/storage/log/disk-log.ts";
import { stub } from "../stub.ts";

/** The members of the Raft core that the invariants read. */
type ObservedCore = Pick<
  Core,
  | "role"
  | "term"
  | "commitIndex"
  | "durableIndex"
  | "lastIndex"
  | "configuration"
  | "isLogStateKnown"
  | "matchIndexOf"
  | "newestTermRuns"
  | "termAt"
>;

/** The members of the log that the invariants read. */
type ObservedLog = Pick<
  DiskLog,
  | "baseIndex"
  | "firstReadableIndex"
  | "lastIndex"
  | "lastChecksum"
  | "checksumAt"
  | "repair"
  | "isStateKnown"
>;

/**
 * A replica, its Raft core and its log in one mutable object. A test changes the fields to simulate
 * correct or incorrect behavior.
 */
export class FakeReplica implements ObservedCore, ObservedLog {
  role: Role = "follower";
  term: Term = 1;
  commitIndex: LogIndex = 0;
  durableIndex: LogIndex = 0;
  baseIndex: LogIndex = 0;
  firstReadableIndex: LogIndex = 1;
  /** The chained checksum of each log entry, starting at index 1. The length is the last index. */
  checksums: readonly number[] = [];
  termRuns: readonly TermRun[] = [{ firstIndex: 1, term: 1 }];
  isLogStateKnown = true;
  sizes: Partial<ReplicaSizes> = {};
  readonly matchIndexes = new Map<NodeId, LogIndex>();
  readonly core: ObservedCore = this;
  readonly log: ObservedLog = this;
  readonly repair = stub<DiskLog["repair"]>({ corruptRanges: [] });
  readonly isStateKnown = true;
  readonly configuration = configurationOf(0, 1, 2, 3);

  constructor(overrides: Partial<FakeReplica> = {}) {
    Object.assign(this, overrides);
  }

  /** This fake with the type `Replica`, for passing it to the code under test. */
  get asReplica(): Replica {
    return stub<Replica>(this);
  }

  get lastIndex(): LogIndex {
    return this.checksums.length;
  }

  get lastChecksum(): number {
    return this.checksums.at(-1) ?? 0;
  }

  checksumAt(index: LogIndex): ReturnType<DiskLog["checksumAt"]> {
    const checksum = this.checksums[index - 1];
    return checksum === undefined ? undefined : { checksum, lastIndex: index };
  }

  matchIndexOf(id: NodeId): LogIndex | null {
    return this.matchIndexes.get(id) ?? null;
  }

  newestTermRuns(): readonly TermRun[] {
    return this.termRuns;
  }

  termAt(index: LogIndex): Term | undefined {
    if (index < this.baseIndex) return undefined;
    return this.termRuns.findLast(({ firstIndex }) => firstIndex <= index)?.term ?? 1;
  }
}

/** Returns a fixed incarnation for node `id`. */
export function incarnationOf(id: NodeId): string {
  return String(id).padStart(32, "0");
}

/** Returns a configuration at log index `index` in which all the nodes in `ids` are voters. */
export function configurationOf(index: LogIndex, ...ids: readonly NodeId[]): Configuration {
  const members = ids.map((id): Member => ({ id, incarnation: incarnationOf(id), role: "voter" }));
  return { index, members };
}

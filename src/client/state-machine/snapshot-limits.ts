/** Defines when replicas write snapshots, and in pieces of what size. */

/** The limits for snapshots. Programs use `SNAPSHOT_LIMITS`, and simulations use smaller values. */
export interface SnapshotLimits {
  /** The growth of the log since the last snapshot below which no snapshot is due, in bytes. */
  readonly minLogBytes: number;
  /** The same threshold as a multiple of the last snapshot's size (thesis §5.1.2). Both apply. */
  readonly growthFactor: number;
  /** The time that must have passed since the last chunk or attempt before a new attempt begins. */
  readonly quietMs: number;
  /** The upper bound of the random delay that keeps replicas from writing at the same time. */
  readonly maxJitterMs: number;
  /** The size of the content of a chunk, in bytes. */
  readonly chunkBytes: number;
}

/** The limits that a replica uses in production. */
export const SNAPSHOT_LIMITS: SnapshotLimits = {
  minLogBytes: 16e6,
  growthFactor: 4,
  quietMs: 10_000,
  maxJitterMs: 5_000,
  // Leave room for the headers, so that two chunks fit into one page of a read.
  chunkBytes: (256 << 10) - 128,
};

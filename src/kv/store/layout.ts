/** Defines the sizes of the parts in which a store keeps its data. README.md has a diagram. */

/**
 * How a store arranges its data in memory. No result depends on it, so replicas may differ. Tests
 * use tiny values, with which a few commands split leaves and move records.
 */
export interface Layout {
  /** The size of a full-grown buffer of records, in bytes. It is a multiple of 8, up to 1 MiB. */
  readonly bufferBytes: number;
  /** The number of versions that fit into a leaf of the index. It is even, and at least 2. */
  readonly leafEntries: number;
  /**
   * The number of keys up to which a revocation always sorts the keys of its lease. For a larger
   * lease that has a large share of all keys, it is faster to filter the whole index.
   */
  readonly maxSortedLeaseKeys: number;
}

/** The layout of every store outside the tests. */
export const DEFAULT_LAYOUT: Layout = {
  bufferBytes: 1 << 20,
  leafEntries: 256,
  maxSortedLeaseKeys: 20_000,
};

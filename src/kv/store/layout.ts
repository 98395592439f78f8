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
   * The number of keys up to which the keys of a lease are put in order by sorting. For a larger
   * lease, it is faster to filter the whole index.
   */
  readonly maxSortedLeaseKeys: number;
}

/** The layout of every store outside the tests. */
export const DEFAULT_LAYOUT: Layout = {
  bufferBytes: 1 << 20,
  leafEntries: 256,
  maxSortedLeaseKeys: 20_000,
};

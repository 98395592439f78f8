/**
 * Defines the limits of the store. They decide the results of commands, so every replica must use
 * the same values, and a later release must not change them for existing commands.
 */

/**
 * The maximum size of a transaction of the key-value store, in operations.
 *
 * A transaction has three lists: conditions, operations on success, and operations on failure. As
 * in etcd, only the longest list counts. For example, 2 conditions, 5 puts on success and 1 read on
 * failure count as 5. Each nested transaction is counted in the same way and added to the total.
 */
export const MAX_TXN_OPERATIONS = 128;

/**
 * The number of keys that the conditions, ranges and deletions of one transaction may cover
 * together in a store of any size. Comparing values counts as further keys.
 */
export const MIN_TXN_KEYS = 500_000;

/**
 * The number of times that one transaction may cover the whole store, if that is more than
 * {@link MIN_TXN_KEYS}. It lets a transaction compare, read and delete all keys.
 */
export const MAX_TXN_SCANS = 3;

/** The number of bytes of values whose comparison counts as much as examining one key. */
export const COMPARED_BYTES_PER_KEY = 1_000;

/** The smallest quota, in bytes. It has room for five of the largest requests. */
export const MIN_QUOTA_BYTES = 8_000_000;

/** The largest quota, in bytes. It equals etcd's default. */
export const MAX_QUOTA_BYTES = 2 ** 31;

/**
 * The largest request, both as uncompressed Protocol Buffers and as a command, in bytes. It is
 * etcd's default of 1.5 MiB, and fits into one log entry. The sender of a command checks this
 * limit, and the replicas do not.
 */
export const MAX_REQUEST_BYTES = 1_572_864;

/**
 * The shortest TTL of a lease, in seconds. The store raises a shorter one to this value. Only the
 * etcd port passes such a TTL on, and the other interfaces reject it.
 */
export const MIN_LEASE_TTL_SECONDS = 2;

/** The longest TTL of a lease, in seconds. A longer one is rejected, as in etcd. */
export const MAX_LEASE_TTL_SECONDS = 9_000_000_000;

/**
 * The bytes that each stored version of a key, and each lease, adds to the size of the store in
 * addition to any key and value.
 */
export const OVERHEAD_BYTES = 100;

/** The limits on the size of a store, in bytes. */
export interface SizeLimits {
  /** The quota of a new store, until a `setQuota` command changes it. */
  readonly defaultQuotaBytes: number;
  /**
   * The size that the history (old values and records of deletions) may always reach. Automatic
   * compaction starts only above it.
   */
  readonly maxHistoryBytes: number;
  /**
   * The share of the quota that the history (old values and records of deletions) may reach before
   * even recent revisions are compacted.
   */
  readonly historyShare: number;
}

/** The limits of the key-value store. Only tests use other values. */
export const SIZE_LIMITS: SizeLimits = {
  defaultQuotaBytes: 512_000_000,
  maxHistoryBytes: 16_000_000,
  historyShare: 0.25,
};

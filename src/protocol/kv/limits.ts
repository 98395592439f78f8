/**
 * Defines the limits of the store. They decide the results of commands, so every replica must use
 * the same values, and a later release must not change them for existing commands.
 */

/**
 * The number of operations that a transaction may have, including all nested transactions. As in
 * etcd, each transaction counts as the length of its longest list.
 */
export const MAX_TXN_OPERATIONS = 128;

/**
 * Returns the size of the versions that the key ranges of one transaction may cover, in bytes. It
 * is enough to compare, read and delete all keys of a store of `storeBytes`. It does not depend on
 * the unused quota, because the servers of a small store may not have the memory for a full one.
 */
export function maxTxnReadBytes(storeBytes: number): number {
  return Math.max(150_000_000, 3 * storeBytes);
}

/** The smallest quota, in bytes. It has room for five of the largest requests. */
export const MIN_QUOTA_BYTES = 8_000_000;

/** The largest quota, in bytes. It equals etcd's default. */
export const MAX_QUOTA_BYTES = 2 ** 31;

/**
 * The largest request, both as uncompressed Protocol Buffers and as a command, in bytes. It is
 * etcd's default of 1.5 MiB. The sender of a command checks this limit, and the replicas do not.
 */
export const MAX_REQUEST_BYTES = 1_572_864;

/**
 * The largest command that is appended as one log entry, in bytes. A larger one is split into two
 * parts, which only an upgraded store accepts.
 */
export const MAX_UNSPLIT_BYTES = 1_000_000;

/** The shortest TTL of a lease, in seconds. A shorter one is raised to this value. */
export const MIN_LEASE_TTL_SECONDS = 2;

/** The longest TTL of a lease, in seconds. A longer one is rejected, as in etcd. */
export const MAX_LEASE_TTL_SECONDS = 9_000_000_000;

/** The size that each version and each lease counts in addition to its key and value, in bytes. */
export const OVERHEAD_BYTES = 100;

/** The limits on the size of a store, in bytes. */
export interface SizeLimits {
  /** The quota of release 1.1.0, which applies until the store is upgraded. */
  readonly legacyQuotaBytes: number;
  /** The quota of an upgraded store, until a `setQuota` command changes it. */
  readonly defaultQuotaBytes: number;
  /** The size of the superseded versions and tombstones up to which no write compacts them. */
  readonly maxHistoryBytes: number;
  /** The most history that an automatic compaction retains until the store is upgraded. */
  readonly legacyRetainedBytes: number;
  /** The size beyond which an upgraded store compacts recent history, as a share of the quota. */
  readonly historyShare: number;
}

/** The limits of the state machine `etcd`. Only tests use other values. */
export const SIZE_LIMITS: SizeLimits = {
  legacyQuotaBytes: 48_000_000,
  defaultQuotaBytes: 512_000_000,
  maxHistoryBytes: 16_000_000,
  legacyRetainedBytes: 8_000_000,
  historyShare: 0.25,
};

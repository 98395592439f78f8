/** Defines `KvEntry`. Both types.ts and `RaftError` need it, and types.ts imports `RaftError`. */

/** One version of a key. */
export interface KvEntry {
  /** The key, decoded as UTF-8. For binary data, use `keyBytes`. */
  readonly key: string;
  /** The value, decoded as UTF-8. For binary data, use `valueBytes`. */
  readonly value: string;
  readonly keyBytes: Uint8Array;
  readonly valueBytes: Uint8Array;
  /** The revision that wrote this version. etcd calls it the mod revision. */
  readonly revision: number;
  /** The revision that created the key, after its most recent deletion. */
  readonly createRevision: number;
  /** The number of puts since the key was created, counting the one that created it. */
  readonly version: number;
  /** The ID of the lease with which the key expires, or null if the key is permanent. */
  readonly lease: string | null;
}

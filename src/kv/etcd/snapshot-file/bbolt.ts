/**
 * Defines the file format of bbolt, the database in which etcd stores its keys
 * (https://github.com/etcd-io/bbolt). A file is an array of pages. Pages 0 and 1 are meta pages,
 * which point to a B+ tree of buckets. Each bucket is a further B+ tree. A node of a tree takes one
 * or more consecutive pages:
 *
 *     | header | element 0 | element 1 | ... | key 0 | value 0 | key 1 | value 1 | ...
 *
 * All integers are little-endian.
 */

/** The first field of a meta page. */
export const BBOLT_MAGIC = 0xed0c_daed;
/** The only version of the format that etcd 3 has used. */
export const BBOLT_VERSION = 2;

/** The byte offsets in the header of a node. `overflow` is the number of pages after the first. */
export const HEADER = { pageId: 0, type: 8, count: 10, overflow: 12, end: 16 } as const;
/** The values of the `type` field of a header. */
export const PAGE_TYPE = { branch: 1, leaf: 2, meta: 4, freeList: 16 } as const;

/** The byte offsets in a meta page. */
export const META = {
  magic: 16,
  version: 20,
  pageBytes: 24,
  rootPageId: 32,
  freeListPageId: 48,
  pageCount: 56,
  transactionId: 64,
  checksum: 72,
  end: 80,
} as const;

/** The size of an element, in both a branch and a leaf. */
export const ELEMENT_BYTES = 16;
/** The byte offsets in an element of a branch. `keyOffset` counts from the start of the element. */
export const BRANCH = { keyOffset: 0, keyBytes: 4, childPageId: 8 } as const;
/** The byte offsets in an element of a leaf. `keyOffset` counts from the start of the element. */
export const LEAF = { isBucket: 0, keyOffset: 4, keyBytes: 8, valueBytes: 12 } as const;

/**
 * The size of the value that describes a bucket. It starts with the page ID of the bucket's root.
 * If that ID is 0, the bucket is inline: its only leaf follows in the same value.
 */
export const BUCKET_BYTES = 16;

/** A key of a bucket, and its value. */
export interface BucketEntry {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** Returns the checksum of a meta page, which is the 64-bit FNV-1a hash of its fields. */
export function metaChecksum(page: Buffer): bigint {
  let hash = 0xcbf2_9ce4_8422_2325n;
  for (const byte of page.subarray(META.magic, META.checksum))
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100_0000_01b3n);
  return hash;
}

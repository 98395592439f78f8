/** Limits that several folders keep to: what one of them lets in, the others must let through. */

/** The largest node id; the smallest is 1. */
export const MAX_NODE_ID = 999;

/** Members of a cluster, learners included, and so its founders too. */
export const MAX_MEMBERS = 16;

/** The smallest limit on the size of its datagrams that a node accepts, in bytes. */
export const MIN_MTU_BYTES = 576;

/** The largest entry, bytes. */
export const MAX_ENTRY_BYTES = 1_048_576;

/** Entries in one append request, and so in one record. */
export const MAX_ENTRIES_PER_RECORD = 16_384;

/** The array of payloads of one record, bytes: one entry of the largest size, or many small. */
export const MAX_PAYLOADS_BYTES = MAX_ENTRY_BYTES + 65_536;

/** A disk of that size is never filled: so much of it stays free. */
export function diskReserveBytes(diskBytes: number): number {
  return Math.min(diskBytes / 20, 512e6);
}

/** The name of a cluster, which stands in commands that people paste. */
export function isClusterName(value: unknown): value is string {
  return typeof value === "string" && /^[a-zA-Z0-9][a-zA-Z0-9._-]{0,31}$/.test(value);
}

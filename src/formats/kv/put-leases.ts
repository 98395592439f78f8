/**
 * Defines the ID of the lease that a put with a TTL creates for its key. The leader recognizes such
 * a lease by its ID, and revokes it once the key has been overwritten or deleted.
 *
 *     0 | 1 | kept | checksum of the key (25 bits) | random (36 bits)
 *
 * A *kept* lease comes from `KvClient.keep` or `renew=1`, which find it through its key for each
 * renewal. No program therefore needs it once the key is gone.
 *
 * These IDs are at least 2^62, which exceeds those that the store chooses. An etcd client can
 * choose any ID, but a random one matches a given key with a probability of only 2^-26.
 */

import { crc32 } from "../bytes.ts";
import type { LeaseId } from "./messages.ts";

const RANDOM_BITS = 36;
const CHECKSUM_BITS = 25;
const MIN_PUT_LEASE_ID = 1n << 62n;
const KEPT_BIT = 1n << 61n;

/** Returns the ID for the lease of a put of `key`, given a random integer of at least 36 bits. */
export function putLeaseId(key: Uint8Array, random: number, isKept = false): LeaseId {
  return highBitsFor(key) | (isKept ? KEPT_BIT : 0n) | BigInt.asUintN(RANDOM_BITS, BigInt(random));
}

/** Reports whether a put of any key may have created a lease. */
export function mayBePutLease(id: LeaseId): boolean {
  return id >= MIN_PUT_LEASE_ID;
}

/** Reports whether a put of `key` has created a lease. Other keys may have been attached since. */
export function isPutLeaseOf(id: LeaseId, key: Uint8Array): boolean {
  return (id & ~KEPT_BIT) - BigInt.asUintN(RANDOM_BITS, id) === highBitsFor(key);
}

/**
 * Reports whether the lease of a put is a kept one. For any other lease, the result is arbitrary.
 */
export function isKeptLease(id: LeaseId): boolean {
  return (id & KEPT_BIT) !== 0n;
}

function highBitsFor(key: Uint8Array): bigint {
  const checksum = BigInt.asUintN(CHECKSUM_BITS, BigInt(crc32(key)));
  return MIN_PUT_LEASE_ID | (checksum << BigInt(RANDOM_BITS));
}

/**
 * Defines the ID of the lease that a put with a TTL creates for its key. The leader recognizes such
 * a lease by its ID, and revokes it once the key has been overwritten or deleted.
 *
 *     0 | 1 | 0 | checksum of the key (25 bits) | random (36 bits)
 *
 * These IDs are at least 2^62, which exceeds those that the store chooses. An etcd client can
 * choose any ID, but a random one matches a given key with a probability of only 2^-27.
 */

import { crc32 } from "../bytes.ts";
import type { LeaseId } from "./messages.ts";

const RANDOM_BITS = 36;
const CHECKSUM_BITS = 25;
const MIN_PUT_LEASE_ID = 1n << 62n;

/** Returns the ID for the lease of a put of `key`, given a random integer of at least 36 bits. */
export function putLeaseId(key: Uint8Array, random: number): LeaseId {
  return highBitsFor(key) | BigInt.asUintN(RANDOM_BITS, BigInt(random));
}

/** Reports whether a put of any key may have created a lease. */
export function mayBePutLease(id: LeaseId): boolean {
  return id >= MIN_PUT_LEASE_ID;
}

/** Reports whether a put of `key` has created a lease. Other keys may have been attached since. */
export function isPutLeaseOf(id: LeaseId, key: Uint8Array): boolean {
  return id - BigInt.asUintN(RANDOM_BITS, id) === highBitsFor(key);
}

function highBitsFor(key: Uint8Array): bigint {
  const checksum = BigInt.asUintN(CHECKSUM_BITS, BigInt(crc32(key)));
  return MIN_PUT_LEASE_ID | (checksum << BigInt(RANDOM_BITS));
}

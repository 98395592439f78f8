/**
 * Chooses the lease ID for a put with a TTL, and revokes the lease that such a put replaces.
 * A program that renews a key with puts would otherwise fill the store with empty leases.
 *
 * Renewing the key's lease instead would need a read before the put. It would also let the previous
 * writer, which knows the lease's ID, renew or delete the new value.
 */

import { type Entropy, randomSenderId } from "../../base/os/entropy.ts";
import { crc32 } from "../../formats/bytes.ts";
import { encodeCommand, WITHOUT_KEYS } from "../../formats/kv/commands.ts";
import type { KeyValue, LeaseId } from "../../formats/kv/messages.ts";
import type { TimeLimit } from "../call.ts";
import { ignoreRaftError } from "../errors.ts";
import type { SessionGroup } from "../session-group.ts";
import { Session } from "../session.ts";

/** The number of low bits of a lease's ID that are random. The higher bits are the key's tag. */
const RANDOM_BITS = 36;
/** The number of bits of the key's checksum in a tag. */
const CHECKSUM_BITS = 26;
/** The longest time by which a revocation delays the result of a put that has already succeeded. */
const REVOKE_TIMEOUT_MS = 1_000;

/** The leases of one client's puts with a TTL. */
export class TtlLeases {
  readonly #group: SessionGroup;
  /**
   * The session of the revocations, or null before the first. A node rejects a request as a whole,
   * so a revocation that it does not permit must not share a request with the program's writes.
   */
  #session: Session | null = null;

  constructor(group: SessionGroup) {
    this.#group = group;
  }

  /**
   * Revokes the lease of a key's previous version, if a put with a TTL has created it for that key.
   * The store refuses if any key is attached to the lease when it applies the command. A failure is
   * ignored, because the lease then expires by itself.
   */
  async maybeRevoke({ key, lease }: KeyValue, { deadlineMs, signal }: TimeLimit): Promise<void> {
    if (lease >> BigInt(RANDOM_BITS) !== tagOf(key)) return;
    const command = encodeCommand({ type: "revoke", id: lease, caller: WITHOUT_KEYS });
    const remainingMs = deadlineMs - this.#group.rpc.clock.monotonicMs();
    const timeoutMs = Math.min(REVOKE_TIMEOUT_MS, remainingMs);
    if (timeoutMs <= 0) return;
    this.#session ??= new Session(this.#group, "command");
    await this.#session.send(command, { timeoutMs, signal }).catch(ignoreRaftError);
  }
}

/** Returns a new ID for the lease of a put with a TTL, which `maybeRevoke` recognizes. */
export function randomTtlLeaseId(key: Uint8Array, entropy: Entropy): LeaseId {
  const random = BigInt.asUintN(RANDOM_BITS, BigInt(randomSenderId(entropy)));
  return (tagOf(key) << BigInt(RANDOM_BITS)) | random;
}

/**
 * Returns the high bits of the IDs of a key's leases: a one, and then a checksum of the key. These
 * IDs are thus at least 2^62, which exceeds those that the store chooses for a user's leases.
 */
function tagOf(key: Uint8Array): bigint {
  return (1n << BigInt(CHECKSUM_BITS)) | BigInt.asUintN(CHECKSUM_BITS, BigInt(crc32(key)));
}

/** Holds the leases, and the keys that are attached to each. It has no clock. */

import type { LogIndex } from "../../base/types.ts";
import type { KeyValue, LeaseId } from "../messages.ts";
import { type KeyString, toKeyString } from "./keys.ts";

/** A lease of the key-value store. A renewal replaces the object instead of changing it. */
export interface StoreLease {
  readonly id: LeaseId;
  /** The granted time to live, in seconds. */
  readonly ttl: number;
  /** The log index of the latest grant or renewal. An expiry must name it to take effect. */
  readonly renewalIndex: LogIndex;
}

/** The leases of a store. */
export class LeaseRegistry {
  readonly #leases = new Map<LeaseId, StoreLease>();
  /** The attached keys of each lease that has had any. */
  readonly #keys = new Map<LeaseId, Set<KeyString>>();

  /** The number of leases. */
  get size(): number {
    return this.#leases.size;
  }

  /** Returns a lease, or null if it does not exist. */
  get(id: LeaseId): StoreLease | null {
    return this.#leases.get(id) ?? null;
  }

  /** Returns all leases, in the order in which they were granted. */
  list(): StoreLease[] {
    return [...this.#leases.values()];
  }

  /** Returns the keys that are attached to a lease, in byte order. */
  keysOf(id: LeaseId): KeyString[] {
    return [...(this.#keys.get(id) ?? [])].sort();
  }

  /** Adds a lease, or replaces it after a renewal. */
  set(lease: StoreLease): void {
    this.#leases.set(lease.id, lease);
  }

  /** Removes a lease. */
  delete(id: LeaseId): void {
    this.#leases.delete(id);
    this.#keys.delete(id);
  }

  /** Attaches a key to its lease, if it has one. */
  attach({ key, lease }: Pick<KeyValue, "key" | "lease">): void {
    if (lease === 0n) return;
    const keys = this.#keys.get(lease);
    if (keys === undefined) this.#keys.set(lease, new Set([toKeyString(key)]));
    else keys.add(toKeyString(key));
  }

  /** Detaches a key from its lease, if it has one. */
  detach({ key, lease }: KeyValue): void {
    if (lease !== 0n) this.#keys.get(lease)?.delete(toKeyString(key));
  }
}

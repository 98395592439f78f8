/** Holds the leases and their ages. It has no clock. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import type { LeaseId } from "../../protocol/kv/messages.ts";

/** A lease of the key-value store. A renewal replaces the object instead of changing it. */
export interface StoreLease {
  readonly id: LeaseId;
  /** The granted time to live, in seconds. */
  readonly ttl: number;
  /** The log index of the latest grant or renewal. An expiry must name it to take effect. */
  readonly renewalIndex: LogIndex;
}

/**
 * What the log shows about the time since the last renewal of a lease. Only a server that starts
 * reads it. No result of a command depends on it.
 */
export interface LeaseAge {
  /**
   * The time since the lease's last renewal, as far as checkpoint commands have recorded it in the
   * log. The true age is at least as high.
   */
  readonly ageMs: number;
  /**
   * The longest period since the lease's last renewal that no checkpoint command has recorded in
   * the log. It is treated as a cluster outage.
   */
  readonly outageMs: number;
  /** The leader's time at the renewal, or at the last checkpoint that counted. */
  readonly recordedAtMs: WallMs;
}

/** A lease with its age, as a snapshot stores it. */
export interface AgedLease extends StoreLease {
  readonly age: LeaseAge;
}

/** Returns the longest period between a renewal and `untilMs` that no checkpoint has counted. */
export function longestOutageMs({ outageMs, recordedAtMs }: LeaseAge, untilMs: WallMs): number {
  return Math.max(outageMs, untilMs - recordedAtMs);
}

/** The leases of a store. */
export class LeaseRegistry {
  readonly #leases = new Map<LeaseId, StoreLease>();
  readonly #ages = new Map<LeaseId, LeaseAge>();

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

  /** Adds a lease, or replaces it after a renewal. */
  set(lease: StoreLease, age: LeaseAge): void {
    this.#leases.set(lease.id, lease);
    this.#ages.set(lease.id, age);
  }

  /** Returns the recorded age of an existing lease. */
  ageOf(id: LeaseId): LeaseAge {
    return this.#ages.get(id)!;
  }

  /** Adds `elapsedMs` to the age of each lease that has not been renewed after `sinceIndex`. */
  addAge(sinceIndex: LogIndex, elapsedMs: number, nowMs: WallMs): void {
    for (const { id, renewalIndex } of this.#leases.values()) {
      if (renewalIndex > sinceIndex) continue;
      const age = this.ageOf(id);
      const outageMs = longestOutageMs(age, nowMs - elapsedMs);
      this.#ages.set(id, { ageMs: age.ageMs + elapsedMs, outageMs, recordedAtMs: nowMs });
    }
  }

  /** Gives every lease its full TTL again. */
  resetAges(): void {
    for (const [id, age] of this.#ages) this.#ages.set(id, { ...age, ageMs: 0 });
  }

  /** Removes a lease. */
  delete(id: LeaseId): void {
    this.#leases.delete(id);
    this.#ages.delete(id);
  }
}

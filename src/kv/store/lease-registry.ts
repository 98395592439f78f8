/** Holds the leases and their ages. It has no clock. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import type { LeaseCheckpoint } from "../../formats/kv/commands.ts";
import type { LeaseId } from "../../formats/kv/messages.ts";

/** A lease of the key-value store. A `renew` command replaces the object instead of changing it. */
export interface StoreLease {
  readonly id: LeaseId;
  /** The granted time to live, in seconds. */
  readonly ttl: number;
  /** True if the lease gets no grace period, because its holder stops when it cannot renew. */
  readonly noGrace: boolean;
  /** The name in the certificate of the client that has granted it, or "" if it had none. */
  readonly owner: string;
  /** The index of the last `grant` or `renew` command. An expiry must name it to take effect. */
  readonly renewalIndex: LogIndex;
}

/**
 * What the log shows about the time since the last renewal of a lease. Only a new leader
 * reads it. No result of a command depends on it.
 */
export interface LeaseAge {
  /**
   * The time since the lease's last renewal, as far as checkpoint commands have recorded it in the
   * log. The true age is at least as high.
   */
  readonly ageMs: number;
  /**
   * The longest period since the lease's last renewal in which the cluster may have been
   * unavailable. It determines the grace period.
   */
  readonly outageMs: number;
  /** The leader's time at the last `grant`, `renew` or `checkpoint` command for the lease. */
  readonly recordedAtMs: WallMs;
}

/** A lease with its age, as a snapshot stores it. */
export interface AgedLease extends StoreLease {
  readonly age: LeaseAge;
}

/**
 * Returns the longest outage between the last renewal of a lease and `untilMs`. Any period that no
 * checkpoint has counted is an outage, unless it precedes `availableAtMs`.
 */
export function longestOutageMs(age: LeaseAge, availableAtMs: WallMs, untilMs: WallMs): number {
  return Math.max(age.outageMs, untilMs - Math.max(age.recordedAtMs, availableAtMs));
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
  addAge({ sinceIndex, elapsedMs, availableAtMs }: LeaseCheckpoint, nowMs: WallMs): void {
    for (const { id, renewalIndex } of this.#leases.values()) {
      if (renewalIndex > sinceIndex) continue;
      const age = this.ageOf(id);
      const outageMs = longestOutageMs(age, availableAtMs, nowMs - elapsedMs);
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

/** Holds the leases and their ages. It has no clock. */

import type { LogIndex, WallMs } from "../../base/types.ts";
import type { LeaseCheckpoint } from "../../formats/kv/commands.ts";
import type { LeaseId } from "../../formats/kv/messages.ts";
import { LargeMap } from "./large-map.ts";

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

/** The leases at one moment, for a snapshot. Later commands do not change them. */
export interface LeaseContents {
  readonly leases: readonly StoreLease[];
  /** Returns the age of the lease at a position of `leases`. */
  readonly leaseAgeAt: (position: number) => LeaseAge;
}

/**
 * An age in one field, because a store can have millions of leases. Most have no recorded age or
 * outage, and need only `recordedAtMs`. The others share objects, which never change.
 */
type PackedAge = WallMs | LeaseAge;

/** A checkpoint replaces the age in place, so callers get this object only as a `StoreLease`. */
type AgedLease = StoreLease & { age: PackedAge };

/** The number of owners' names, and the number of ages, that are shared between leases. */
const MAX_SHARED = 1_024;

/**
 * Returns the longest outage between the last renewal of a lease and `untilMs`. Any period that no
 * checkpoint has counted is an outage, unless it precedes `availableAtMs`.
 */
export function longestOutageMs(age: LeaseAge, availableAtMs: WallMs, untilMs: WallMs): number {
  return Math.max(age.outageMs, untilMs - Math.max(age.recordedAtMs, availableAtMs));
}

/** The leases of a store. */
export class LeaseRegistry {
  readonly #leases = new LargeMap<LeaseId, AgedLease>();
  /** One copy of each recent owner's name. Every decoded command has a copy of its own. */
  readonly #owners = new Map<string, string>();
  /** One recent age for each `ageMs`. The leases that a leader has inherited age together. */
  readonly #ages = new Map<number, LeaseAge>();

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
    return this.#leases.toArray();
  }

  /** Adds a lease, or replaces it after a renewal. */
  set(lease: StoreLease, age: LeaseAge): void {
    const { id, ttl, noGrace, renewalIndex } = lease;
    const owner = this.#shareOwner(lease.owner);
    // Name each field, because the runtime allocates a larger object for a spread.
    this.#leases.set(id, { id, ttl, noGrace, owner, renewalIndex, age: this.#pack(age) });
  }

  /** Returns the recorded age of an existing lease. */
  ageOf(id: LeaseId): LeaseAge {
    return unpack(this.#leases.get(id)!.age);
  }

  /** Returns the leases as they are now. It creates no object for each. */
  contents(): LeaseContents {
    const leases = this.#leases.toArray();
    const ages = leases.map(({ age }) => age);
    return { leases, leaseAgeAt: (position) => unpack(ages[position]!) };
  }

  /** Adds `elapsedMs` to the age of each lease that has not been renewed after `sinceIndex`. */
  addAge({ sinceIndex, elapsedMs, availableAtMs }: LeaseCheckpoint, nowMs: WallMs): void {
    this.#changeAges(sinceIndex, (age) => ({
      ageMs: age.ageMs + elapsedMs,
      outageMs: longestOutageMs(age, availableAtMs, nowMs - elapsedMs),
      recordedAtMs: nowMs,
    }));
  }

  /** Gives every lease its full TTL again. */
  resetAges(): void {
    this.#changeAges(Infinity, (age) => ({ ...age, ageMs: 0 }));
  }

  /** Removes a lease. */
  delete(id: LeaseId): void {
    this.#leases.delete(id);
  }

  /**
   * Changes the age of each lease that has not been renewed after `sinceIndex`. Neighbors usually
   * have the same age, so most of them take the result of the lease before.
   */
  #changeAges(sinceIndex: LogIndex, change: (age: LeaseAge) => LeaseAge): void {
    let before: PackedAge | null = null;
    let after: PackedAge = 0;
    this.#leases.forEach((lease) => {
      if (lease.renewalIndex > sinceIndex) return;
      if (lease.age !== before) {
        before = lease.age;
        after = this.#pack(change(unpack(before)));
      }
      lease.age = after;
    });
  }

  #pack(age: LeaseAge): PackedAge {
    const { ageMs, outageMs, recordedAtMs } = age;
    if (ageMs === 0 && outageMs === 0) return recordedAtMs;
    const shared = this.#ages.get(ageMs);
    if (shared?.outageMs === outageMs && shared.recordedAtMs === recordedAtMs) return shared;
    if (this.#ages.size === MAX_SHARED) this.#ages.clear();
    this.#ages.set(ageMs, age);
    return age;
  }

  #shareOwner(owner: string): string {
    const shared = this.#owners.get(owner);
    if (shared !== undefined) return shared;
    if (this.#owners.size === MAX_SHARED) this.#owners.clear();
    this.#owners.set(owner, owner);
    return owner;
  }
}

function unpack(age: PackedAge): LeaseAge {
  return typeof age === "number" ? { ageMs: 0, outageMs: 0, recordedAtMs: age } : age;
}

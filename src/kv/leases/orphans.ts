/**
 * Decides when a leader revokes an *orphan*: the lease of a put with a TTL whose key has been
 * overwritten or deleted. README.md explains why that is safe.
 */

import { buggify } from "../../base/buggify.ts";
import type { StoreCommand } from "../../formats/kv/commands.ts";
import type { LeaseId } from "../../formats/kv/messages.ts";
import { isKeptLease, mayBePutLease } from "../../formats/kv/put-leases.ts";
import { LargeMap } from "../store/large-map.ts";
import type { StoreLease } from "../store/lease-registry.ts";
import type { Store } from "../store/store.ts";
import { TICK_MS } from "./lease-timers.ts";

/** The time for which an orphan outlives its key, so that a program can still start to renew it. */
export const ORPHAN_DELAY_MS = 10_000;
/** The maximum number of revocations in flight. */
const MAX_REVOCATION_BATCH = 500;
/** The maximum number of orphans that one step examines. */
const MAX_EXAMINED = 10_000;
/** A caller that may write no key. The store refuses its `revoke` if the lease has any key. */
const CALLER_WITHOUT_KEYS = { name: "", prefixes: [] };

/** The orphans of one leadership. All times are on the lessor's `LeaseClock`. */
export class OrphanLeases {
  readonly #store: Store;
  readonly #isInherited: (lease: StoreLease) => boolean;
  /** The orphans by the time from which they may be revoked, earliest first. */
  readonly #waiting = new Map<number, LeaseId[]>();
  /**
   * The time from which each orphan may be revoked. It moves if the lease loses its key again. It
   * is Infinity for the lease of a put that has been renewed, because a program may still use it.
   */
  readonly #dueMs = new LargeMap<LeaseId, number>();
  /** The orphans whose revocation has been proposed, and may not have been applied. */
  readonly #revoking = new Set<LeaseId>();

  /** @param isInherited - Reports whether an earlier lessor may have renewed a lease. */
  constructor(store: Store, isInherited: (lease: StoreLease) => boolean) {
    this.#store = store;
    this.#isInherited = isInherited;
  }

  /** Adds the leases whose keys a command has overwritten or deleted. */
  add(ids: readonly LeaseId[], nowMs: number): void {
    const delayMs = buggify("early revocation") ? 0 : ORPHAN_DELAY_MS;
    const dueMs = Math.ceil((nowMs + delayMs) / TICK_MS) * TICK_MS;
    const waiting = this.#waiting.get(dueMs) ?? [];
    this.#waiting.set(dueMs, waiting);
    for (const id of ids) {
      if (this.#dueMs.get(id) === Infinity) continue;
      this.#dueMs.set(id, dueMs);
      waiting.push(id);
    }
  }

  /** Exempts an existing lease from later revocations, because a client has tried to renew it. */
  handleRenewal(id: LeaseId): void {
    if (mayBePutLease(id) && !isKeptLease(id)) this.#dueMs.set(id, Infinity);
  }

  /** Forgets a lease that has been revoked or has expired. */
  handleRemoval(id: LeaseId): void {
    this.#dueMs.delete(id);
  }

  /** Reports whether a revocation of the lease may be in flight. No renewal can void it. */
  isRevoking(id: LeaseId): boolean {
    return this.#revoking.has(id);
  }

  /**
   * Returns the next revocations that are due. It returns the same ones again until
   * `handleApplied` is called, because a write that has failed may still take effect.
   */
  nextBatch(nowMs: number): StoreCommand[] {
    let examined = 0;
    const hasRoom = (): boolean =>
      this.#revoking.size < MAX_REVOCATION_BATCH && examined++ < MAX_EXAMINED;
    for (const [dueMs, ids] of this.#waiting) {
      if (dueMs > nowMs) break;
      while (ids.length > 0 && hasRoom()) {
        const id = ids.pop()!;
        if (this.#dueMs.get(id) !== dueMs) continue;
        this.#dueMs.delete(id);
        if (this.#isUnused(id)) this.#revoking.add(id);
      }
      if (ids.length > 0) break;
      this.#waiting.delete(dueMs);
    }
    const caller = CALLER_WITHOUT_KEYS;
    return Array.from(this.#revoking, (id) => ({ type: "revoke", id, caller }));
  }

  /** Notes that the store has applied the commands of the last `nextBatch`. */
  handleApplied(): void {
    this.#revoking.clear();
  }

  #isUnused(id: LeaseId): boolean {
    const lease = this.#store.lease(id);
    if (lease === null || this.#store.maxLeaseKeys(id) > 0) return false;
    return isKeptLease(id) || !this.#isInherited(lease);
  }
}

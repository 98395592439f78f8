/** Tracks which keys are attached to each lease. */

import type { LeaseId } from "../../formats/kv/messages.ts";
import { LargeMap } from "./large-map.ts";
import { type RecordAddress, LINK, NO_ADDRESS, type Records } from "./records.ts";

/**
 * The current versions of each lease, in unordered, doubly linked lists. The links are fields of
 * the records, so a key needs no object, and a large deletion detaches its keys without a search.
 */
export class LeaseKeys {
  readonly #records: Records;
  /** The first record of each lease that has keys. */
  readonly #heads = new LargeMap<LeaseId, RecordAddress>();

  constructor(records: Records) {
    this.#records = records;
  }

  /**
   * Adds the record at `address` to the front of its lease's list. Does nothing if it has no lease.
   * Call this method when the record becomes the current version of its key.
   */
  attach(address: RecordAddress): void {
    const lease = this.#records.lease(address);
    if (lease === 0n) return;
    this.#join(lease, address, this.#heads.get(lease) ?? NO_ADDRESS);
    this.#join(lease, NO_ADDRESS, address);
  }

  /**
   * Removes the record at `address` from its lease's list. Call this method when the record stops
   * being the current version of its key.
   *
   * @returns The ID of the lease, or 0 if the record has none.
   */
  detach(address: RecordAddress): LeaseId {
    const records = this.#records;
    const lease = records.lease(address);
    if (lease !== 0n)
      this.#join(lease, records.link(address, LINK.previous), records.link(address, LINK.next));
    return lease;
  }

  /** Detaches all versions of a lease, without visiting them. None of them may stay current. */
  detachAll(id: LeaseId): void {
    this.#heads.delete(id);
  }

  /** Returns the current versions of a lease in no particular order, but at most `limit`. */
  list(id: LeaseId, limit = Infinity): RecordAddress[] {
    const addresses: RecordAddress[] = [];
    let address = this.#heads.get(id) ?? NO_ADDRESS;
    for (; address !== NO_ADDRESS; address = this.#records.link(address, LINK.next))
      if (addresses.push(address) >= limit) break;
    return addresses;
  }

  /** Returns the current versions of a lease in key order, or null if there are over `limit`. */
  sorted(id: LeaseId, limit: number): RecordAddress[] | null {
    const addresses = this.list(id, limit + 1);
    if (addresses.length > limit) return null;
    return addresses.sort((a, b) => this.#records.compareKeys(a, b));
  }

  /** Returns true if the keys of all current versions of a lease pass a test. */
  every(id: LeaseId, test: (key: Uint8Array) => boolean): boolean {
    const records = this.#records;
    let address = this.#heads.get(id) ?? NO_ADDRESS;
    for (; address !== NO_ADDRESS; address = records.link(address, LINK.next))
      if (!test(records.key(address))) return false;
    return true;
  }

  /** Makes `next` follow `previous`. `NO_ADDRESS` stands for the start or the end of the list. */
  #join(lease: LeaseId, previous: RecordAddress, next: RecordAddress): void {
    if (next !== NO_ADDRESS) this.#records.setLink(next, LINK.previous, previous);
    if (previous !== NO_ADDRESS) this.#records.setLink(previous, LINK.next, next);
    else if (next !== NO_ADDRESS) this.#heads.set(lease, next);
    else this.#heads.delete(lease);
  }
}

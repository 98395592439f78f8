/** Tracks which keys are attached to each lease. */

import { ALL_KEYS } from "../../protocol/kv/keys.ts";
import type { LeaseId } from "../../protocol/kv/messages.ts";
import type { KeyHistory } from "./key-history.ts";
import type { KeyIndex } from "./key-index.ts";

/**
 * The number of keys up to which the keys of a lease are put in order by sorting. For a larger
 * lease, it is faster to filter the whole index.
 */
const MAX_SORTED_KEYS = 20_000;

/**
 * The keys of each lease, in unordered lists. Each key knows its position in its list, so a large
 * deletion detaches its keys without any lookup.
 */
export class LeaseKeys {
  readonly #lists = new Map<LeaseId, KeyHistory[]>();

  /** Attaches a key to the lease of its current version, if that has one. */
  attach(history: KeyHistory): void {
    const { lease } = history.current!;
    if (lease === 0n) return;
    let list = this.#lists.get(lease);
    if (list === undefined) this.#lists.set(lease, (list = []));
    history.leaseList = list;
    history.leasePosition = list.push(history) - 1;
  }

  /** Detaches a key from its lease, if it has one. Call it before the current version changes. */
  detach(history: KeyHistory): void {
    const list = history.leaseList;
    if (list === null) return;
    const last = list[list.length - 1]!;
    list[history.leasePosition] = last;
    last.leasePosition = history.leasePosition;
    list.pop();
    history.leaseList = null;
    if (list.length === 0) this.#lists.delete(history.current!.lease);
  }

  /** Iterates over the keys of a lease in key order, in batches. The caller may delete them. */
  *batches(id: LeaseId, index: KeyIndex): Generator<KeyHistory[]> {
    const list = this.#lists.get(id) ?? [];
    if (list.length <= MAX_SORTED_KEYS) yield list.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    else
      for (const batch of index.batches(ALL_KEYS, "existing"))
        yield batch.filter(({ leaseList }) => leaseList === list);
  }
}

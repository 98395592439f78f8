/** Stores the addresses at which peers may be running. */

import { type Address, formatAddress } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";

/**
 * The interval at which an address without a connection is dialed again. Because both nodes keep
 * dialing, they can connect even if both have firewalls that drop unsolicited datagrams.
 */
const REDIAL_INTERVAL_MS = 5_000;

/** The capacity of the address book. When the book is full, the oldest address is evicted. */
const MAX_ADDRESSES = 256;

/**
 * The addresses to dial, from `--peers` and from this or earlier connections to members. An address
 * is only a hint, because a peer is trusted only after a handshake.
 */
export class AddressBook {
  readonly #entries = new Map<string, { readonly address: Address; dialedMs: MonotonicMs }>();

  /** Adds an address, unless it is already known. */
  add(address: Address): void {
    const key = formatAddress(address);
    if (this.#entries.has(key)) return;
    this.#entries.set(key, { address, dialedMs: -Infinity });
    const oldest = this.#entries.keys().next();
    if (this.#entries.size > MAX_ADDRESSES && !oldest.done) this.#entries.delete(oldest.value);
  }

  /**
   * Returns the addresses that have no connection and have not been dialed recently, and marks them
   * as dialed.
   */
  takeDue(isConnected: (address: Address) => boolean, nowMs: MonotonicMs): Address[] {
    const due: Address[] = [];
    for (const entry of this.#entries.values()) {
      if (nowMs - entry.dialedMs < REDIAL_INTERVAL_MS || isConnected(entry.address)) continue;
      entry.dialedMs = nowMs;
      due.push(entry.address);
    }
    return due;
  }
}

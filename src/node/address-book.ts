/** Stores the addresses at which peers may be running. */

import { type Address, formatAddress } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";

/** Known or typed addresses are dialed again this often while not connected, so that two stateful
 *  firewalls that drop everything unasked let the pair through to each other. */
const REDIAL_INTERVAL_MS = 5_000;

/** More addresses than any cluster has; the one added longest ago makes room. */
const MAX_ADDRESSES = 256;

/** Addresses worth dialing: typed, remembered, heard. Hints only; a node is believed after it
 *  was met. */
export class AddressBook {
  readonly #entries = new Map<string, { readonly address: Address; dialedMs: MonotonicMs }>();

  add(address: Address): void {
    const key = formatAddress(address);
    if (this.#entries.has(key)) return;
    this.#entries.set(key, { address, dialedMs: -Infinity });
    const oldest = this.#entries.keys().next();
    if (this.#entries.size > MAX_ADDRESSES && !oldest.done) this.#entries.delete(oldest.value);
  }

  /** Those to dial now: never, or not for a while, and nobody is met there. */
  takeDue(isConnected: (address: Address) => boolean, nowMs: MonotonicMs): Address[] {
    const takeDue: Address[] = [];
    for (const entry of this.#entries.values()) {
      if (nowMs - entry.dialedMs < REDIAL_INTERVAL_MS || isConnected(entry.address)) continue;
      entry.dialedMs = nowMs;
      takeDue.push(entry.address);
    }
    return takeDue;
  }
}

/** Stores the addresses at which peers may be running. */

import { type Address, formatAddress } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";

/** Known or typed addresses are dialed again this often while not connected, so that two stateful
 *  firewalls that drop everything unasked let the pair through to each other. */
const DIAL_AGAIN_MS = 5_000;

/** More addresses than any cluster has; the one added longest ago makes room. */
const ADDRESSES_MAX = 256;

/** Addresses worth dialing: typed, remembered, heard. Hints only; a node is believed after it
 *  was met. */
export class AddressBook {
  readonly #dialedMs = new Map<string, { readonly address: Address; dialedMs: MonotonicMs }>();

  add(address: Address): void {
    const key = formatAddress(address);
    if (this.#dialedMs.has(key)) return;
    this.#dialedMs.set(key, { address, dialedMs: -Infinity });
    const oldest = this.#dialedMs.keys().next();
    if (this.#dialedMs.size > ADDRESSES_MAX && !oldest.done) this.#dialedMs.delete(oldest.value);
  }

  /** Those to dial now: never, or not for a while, and nobody is met there. */
  due(isMet: (address: Address) => boolean, nowMs: MonotonicMs): Address[] {
    const due: Address[] = [];
    for (const known of this.#dialedMs.values()) {
      if (nowMs - known.dialedMs < DIAL_AGAIN_MS || isMet(known.address)) continue;
      known.dialedMs = nowMs;
      due.push(known.address);
    }
    return due;
  }
}

/** Split from a larger file. */

import { type Address, externalAddress } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Beacon } from "./beacon.ts";
import { dropOldest } from "./bounded-map.ts";

export interface Hint {
  readonly beacon: Beacon;
  readonly address: Address;
  readonly heardMs: MonotonicMs;
}

export const HEARD_MAX = 256;
/** A voice that was not heard for so long is not reported any more. */
export const HEARD_MS_MAX = 120_000;

/** The latest beacon of each process of each cluster. The one heard longest ago makes room. */
export class HeardTable {
  readonly #hints = new Map<string, Hint>();

  /** A goodbye removes what was heard of that process. */
  add(hint: Hint): void {
    const { cluster, keyTag, id, bootId } = hint.beacon;
    const key = `${cluster} ${keyTag} ${id} ${bootId}`;
    const before = this.#hints.get(key);
    this.#hints.delete(key);
    if (hint.beacon.bye) return;
    const known = before === undefined ? [] : [before.address];
    this.#hints.set(key, { ...hint, address: externalAddress(hint.address, known) });
    dropOldest(this.#hints, HEARD_MAX);
  }

  list(nowMs: MonotonicMs): readonly Hint[] {
    for (const [key, hint] of this.#hints) {
      if (nowMs - hint.heardMs > HEARD_MS_MAX) this.#hints.delete(key);
    }
    return [...this.#hints.values()];
  }
}

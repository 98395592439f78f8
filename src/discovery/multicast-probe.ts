/** Split from a larger file. */

import type { MonotonicMs } from "../base/types.ts";

/** One lost datagram proves nothing. */
const TRIES_MIN = 2;
/** The own voice comes back within this time or not at all; tries closer together count as one. */
const ECHO_MS = 250;

/** Whether the own multicast comes back, per interface. */
export class SelfHearing {
  readonly #unheard = new Map<string, { tries: number; lastMs: MonotonicMs }>();

  sent(address: string, nowMs: MonotonicMs): void {
    const before = this.#unheard.get(address);
    if (before !== undefined && nowMs - before.lastMs < ECHO_MS) return;
    this.#unheard.set(address, { tries: (before?.tries ?? 0) + 1, lastMs: nowMs });
  }

  heard(address: string): void {
    this.#unheard.delete(address);
  }

  /** Which of these interfaces have stayed silent for at least two tries. */
  deaf(addresses: readonly string[], nowMs: MonotonicMs): readonly string[] {
    return addresses.filter((address) => {
      const silent = this.#unheard.get(address);
      if (silent === undefined) return false;
      const finished = nowMs - silent.lastMs >= ECHO_MS ? silent.tries : silent.tries - 1;
      return finished >= TRIES_MIN;
    });
  }

  /** Interfaces that are gone are forgotten. */
  keep(addresses: readonly string[]): void {
    for (const address of this.#unheard.keys()) {
      if (!addresses.includes(address)) this.#unheard.delete(address);
    }
  }
}

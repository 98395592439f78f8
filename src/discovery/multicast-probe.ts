/** Split from a larger file. */

import type { MonotonicMs } from "../base/types.ts";

/** One lost datagram proves nothing. */
const MIN_FAILED_PROBES = 2;
/** The own voice comes back within this time or not at all; tries closer together count as one. */
const ECHO_TIMEOUT_MS = 250;

/** Whether the own multicast comes back, per interface. */
export class MulticastProbe {
  readonly #unanswered = new Map<string, { probes: number; lastMs: MonotonicMs }>();

  recordSent(address: string, nowMs: MonotonicMs): void {
    const previous = this.#unanswered.get(address);
    if (previous !== undefined && nowMs - previous.lastMs < ECHO_TIMEOUT_MS) return;
    this.#unanswered.set(address, { probes: (previous?.probes ?? 0) + 1, lastMs: nowMs });
  }

  recordEcho(address: string): void {
    this.#unanswered.delete(address);
  }

  /** Which of these interfaces have stayed silent for at least two tries. */
  blockedInterfaces(addresses: readonly string[], nowMs: MonotonicMs): readonly string[] {
    return addresses.filter((address) => {
      const unanswered = this.#unanswered.get(address);
      if (unanswered === undefined) return false;
      const timedOut =
        nowMs - unanswered.lastMs >= ECHO_TIMEOUT_MS ? unanswered.probes : unanswered.probes - 1;
      return timedOut >= MIN_FAILED_PROBES;
    });
  }

  /** Interfaces that are gone are forgotten. */
  retainInterfaces(addresses: readonly string[]): void {
    for (const address of this.#unanswered.keys()) {
      if (!addresses.includes(address)) this.#unanswered.delete(address);
    }
  }
}

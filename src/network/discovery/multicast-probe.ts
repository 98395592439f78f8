/** Detects network interfaces on which multicast is blocked, typically by a firewall. */

import type { MonotonicMs } from "../../base/types.ts";

/**
 * The number of multicast queries that must fail to loop back before an interface counts as
 * blocked. A single query can be lost by chance.
 */
const MIN_FAILED_PROBES = 2;
/**
 * The time within which a process receives its own multicast query, if multicast works. Queries
 * that are closer together than this count as one probe.
 */
const ECHO_TIMEOUT_MS = 250;

/** Tracks, for each interface, whether this process receives its own multicast queries. */
export class MulticastProbe {
  readonly #unanswered = new Map<string, { probes: number; lastMs: MonotonicMs }>();

  /** Records that a multicast query was sent on the interface `address`. */
  recordSent(address: string, nowMs: MonotonicMs): void {
    const previous = this.#unanswered.get(address);
    if (previous !== undefined && nowMs - previous.lastMs < ECHO_TIMEOUT_MS) return;
    this.#unanswered.set(address, { probes: (previous?.probes ?? 0) + 1, lastMs: nowMs });
  }

  /** Records that this process received its own multicast query from the interface `address`. */
  recordEcho(address: string): void {
    this.#unanswered.delete(address);
  }

  /**
   * Returns the interfaces among `addresses` on which at least two probes in a row have timed out.
   */
  blockedInterfaces(addresses: readonly string[], nowMs: MonotonicMs): readonly string[] {
    return addresses.filter((address) => {
      const unanswered = this.#unanswered.get(address);
      if (unanswered === undefined) return false;
      const timedOut =
        nowMs - unanswered.lastMs >= ECHO_TIMEOUT_MS ? unanswered.probes : unanswered.probes - 1;
      return timedOut >= MIN_FAILED_PROBES;
    });
  }

  /** Discards the state of all interfaces that are not in `addresses`. */
  retainInterfaces(addresses: readonly string[]): void {
    for (const address of this.#unanswered.keys()) {
      if (!addresses.includes(address)) this.#unanswered.delete(address);
    }
  }
}

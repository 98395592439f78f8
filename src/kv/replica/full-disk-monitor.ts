/**
 * Detects that a full disk keeps a service's store stale while the rest of the cluster goes on. The
 * service then closes its etcd port (../etcd/port.ts).
 *
 *                the node lags on a full disk, and a read fails
 *     normal  ----------------------------------------------------->  stale
 *             <-----------------------------------------------------
 *              a read succeeds, or the node has space but no leader
 *
 * Only a linearizable read shows whether the store is current. A full node serves the first few
 * entries from memory, and each election brings it a few more, however far behind it is.
 */

import { ignoreReplicaError } from "./errors.ts";
import type { NodeLink } from "./node-link.ts";

/** The time within which a service with current data obtains a read index. */
const READ_TIMEOUT_MS = 2_000;

/**
 * Decides whether a service is stale. It needs no replica, because a service that starts on a
 * lagging node cannot load one. It sends no request while the node is healthy.
 */
export class FullDiskMonitor {
  readonly #link: NodeLink;
  readonly #isLoading: () => boolean;
  readonly #onChange: (isStale: boolean) => void;
  #isStale = false;
  #isReading = false;

  /** @param isLoading - Reports whether the service is loading the store, which fails any read. */
  constructor(link: NodeLink, isLoading: () => boolean, onChange: (isStale: boolean) => void) {
    this.#link = link;
    this.#isLoading = isLoading;
    this.#onChange = onChange;
  }

  /** Acts on a new state of the node, which arrives at least once a second. */
  handleState(): void {
    // Like any survivor of a lost quorum, the service must offer serializable reads and snapshots.
    if (!this.#link.node!.isOwnDiskFull && !this.#link.hasLeader) this.#update(false);
    else if ((this.#isSuspect || this.#isStale) && !this.#isReading) void this.#read();
  }

  /** Whether the full disk would be the cause if a read failed now. */
  get #isSuspect(): boolean {
    return this.#link.node!.lagsOnFullDisk && !this.#isLoading();
  }

  async #read(): Promise<void> {
    const link = this.#link;
    const { term } = link.node!;
    const limits = { deadlineMs: link.clock.monotonicMs() + READ_TIMEOUT_MS, term: null };
    this.#isReading = true;
    const response = await link.call({ type: "readIndex" }, limits).catch(ignoreReplicaError);
    this.#isReading = false;
    if (response !== null) this.#update(false);
    // A read that has met an election proves nothing, because it can fail on any node.
    else if (this.#isSuspect && link.node!.term === term) this.#update(true);
  }

  #update(isStale: boolean): void {
    if (isStale === this.#isStale) return;
    this.#isStale = isStale;
    this.#onChange(isStale);
  }
}

/**
 * Tells a separate `raft http` whether its cluster requires the key yet. During the rotation to a
 * first key, the gateway's own key file cannot tell, because no step gives it the finished one.
 */

import { MAX_ABSENCE_MS, type Operation } from "../base/access.ts";
import { isLoopback } from "../base/hosts.ts";
import type { Clock } from "../base/os/clock.ts";
import type { RaftClient } from "../client/client.ts";
import { isRaftError } from "../client/errors.ts";
import type { ClusterStatus } from "../client/types.ts";

/** The time for which an answer of the nodes counts, and for which a request waits for one. */
const ANSWER_MS = 2_000;

/** Asks the nodes what a client of this machine may do without the key. */
export class KeyRequirement {
  readonly #client: Pick<RaftClient, "status">;
  readonly #localHosts: () => readonly string[];
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** True once a node has required the key. That is final, because a key cannot be removed. */
  #isRequired = false;
  #status: Promise<ClusterStatus | null> = Promise.resolve(null);
  #askedMs = -Infinity;

  /** @param localHosts - Returns the IP addresses of this machine. */
  constructor(
    client: Pick<RaftClient, "status">,
    localHosts: () => readonly string[],
    clock: Pick<Clock, "monotonicMs">,
  ) {
    this.#client = client;
    this.#localHosts = localHosts;
    this.#clock = clock;
  }

  /**
   * Reports whether the nodes would perform an operation for this machine without the key, so that
   * the gateway lends nothing if it serves every user. Resolves with false if no node responds.
   */
  async isOptionalFor(operation: Operation): Promise<boolean> {
    const status = this.#isRequired ? null : await this.#fetchStatus();
    if (status === null) return false;
    this.#isRequired ||= status.reports.some(({ auth }) => auth === "key");
    if (this.#isRequired || status.reports.length === 0) return false;
    if (operation === "append" || status.reports.some(({ isInsecure }) => isInsecure === true))
      return true;
    const isLocal = (host: string): boolean =>
      isLoopback(host) || this.#localHosts().includes(host);
    return status.nodes
      .filter(({ member }) => member !== "none")
      .filter(({ reachable, lastContactMs: ms }) => reachable || (ms ?? Infinity) < MAX_ABSENCE_MS)
      .some(({ address }) => address !== null && isLocal(address.host));
  }

  #fetchStatus(): Promise<ClusterStatus | null> {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#askedMs + ANSWER_MS) return this.#status;
    this.#askedMs = nowMs;
    return (this.#status = this.#client.status({ timeoutMs: ANSWER_MS }).catch((error: unknown) => {
      if (isRaftError(error)) return null;
      throw error;
    }));
  }
}

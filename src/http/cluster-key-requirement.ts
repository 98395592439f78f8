/**
 * Tells a gateway whether its cluster has finished a key rotation. Its own key file cannot tell,
 * because a rotation waits only for members, and the gateway works on any machine.
 */

import { MAX_ABSENCE_MS, type Operation } from "../base/access.ts";
import { isLoopback } from "../base/hosts.ts";
import type { Clock } from "../base/os/clock.ts";
import type { RaftClient } from "../client/client.ts";
import { isRaftError } from "../client/errors.ts";
import { listDroppedKeys } from "../client/status/keys.ts";
import type { ClusterStatus } from "../client/types.ts";
import { fingerprintsOf } from "../network/transport/key-change.ts";
import { type ClusterKey, withoutPreviousKey } from "../network/transport/key.ts";

/** The time for which an answer of the nodes counts, and for which a request waits for one. */
const ANSWER_MS = 2_000;

/** Asks the nodes what a client of this machine may do without the newest key. */
export class ClusterKeyRequirement {
  readonly #client: Pick<RaftClient, "status">;
  readonly #localHosts: () => readonly string[];
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** True once a node has required the key. That is final, because a key cannot be removed. */
  #isRequired = false;
  /** The fingerprint of the key that the gateway may go on accepting as the previous one. */
  #confirmedKey: string | null = null;
  /** The fingerprint of the last key that a member has dropped. That is final too. */
  #droppedKey: string | null = null;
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

  /**
   * Resolves with `key`, but without its previous key if a member has dropped that. A gateway that
   * starts during a rotation also leaves that key out until a member has responded.
   */
  async withoutDroppedKey(key: ClusterKey): Promise<ClusterKey> {
    const { current, previous } = fingerprintsOf(key);
    if (previous === null) this.#confirmedKey = current;
    else if (previous !== this.#droppedKey) {
      const reports = (await this.#fetchStatus())?.reports ?? [];
      if (reports.some(({ state }) => state === "member")) this.#confirmedKey = previous;
      if (listDroppedKeys(reports, [{ current, previous }]).length > 0) this.#droppedKey = previous;
    }
    const isAccepted = previous === this.#confirmedKey && previous !== this.#droppedKey;
    return isAccepted ? key : withoutPreviousKey(key);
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

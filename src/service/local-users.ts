/**
 * Applies the rules of base/access.ts to the clients of a plain TCP port, which show no credential.
 * The service itself has the cluster's trust, so it must not lend that to every account.
 */

import { type AccessPolicy, dependsOnUser, findRefusal, type Operation } from "../base/access.ts";
import type { Clock } from "../base/os/clock.ts";
import { type SocketOwner, toLocalUser } from "../base/os/posix/socket-owner.ts";

/** The time after which a change to the key file's permissions, or to a group, takes effect. */
const READER_CACHE_MS = 1_000;

/** The dependencies of {@link LocalUsers}. */
export interface LocalUsersOptions {
  /** Returns the current policy, which changes when a cluster gets its first key. */
  readonly policy: () => AccessPolicy;
  /** Reports whether an account may read the key file. It may access the disk. */
  readonly mayReadKey: (uid: number) => boolean;
  /** The user and host name of this process, such as "ana@lab-07". */
  readonly userHost: string;
  /** True for a `raft http` that no node has started, to which `--insecure` does not apply. */
  readonly isStandalone?: boolean;
  /** Implements {@link LocalUsers.isOpenToAll}. */
  readonly isOpenToAll: (operation: Operation) => Promise<boolean>;
  readonly clock: Pick<Clock, "monotonicMs">;
}

/** Decides which accounts of this machine may use the data through a port. */
export class LocalUsers {
  readonly #options: LocalUsersOptions;
  readonly #readers = new Map<number, boolean>();
  #readersUntilMs = -Infinity;

  constructor(options: LocalUsersOptions) {
    this.#options = options;
  }

  /** Whether some accounts are refused now. If not, a port need not look up its clients. */
  get isRestricted(): boolean {
    return dependsOnUser(this.#options.policy());
  }

  /**
   * Reports whether a gateway serves an operation to the accounts that `findDenial`
   * rejects, because the cluster does not require its first key yet. It may ask the nodes.
   */
  isOpenToAll(operation: Operation): Promise<boolean> {
    return this.#options.isOpenToAll(operation);
  }

  /**
   * Returns the text with which to reject a request for data, or null if the request is allowed.
   *
   * @param remedy - The sentence that says how another account can use this port despite a key.
   */
  findDenial(owner: SocketOwner, remedy: string): string | null {
    const policy = this.#options.policy();
    let user = toLocalUser(owner, policy);
    if (user === "other" && policy.hasKey && typeof owner === "number" && this.#isReader(owner))
      user = "key reader";
    const sender = { credential: "none", isOnMemberMachine: true, user } as const;
    const refusal = findRefusal(policy, sender, "data");
    if (refusal === null) return null;
    const { userHost, isStandalone = false } = this.#options;
    if (refusal === "unidentified user")
      return `Access is denied, because this demo serves only root and ${userHost}, and cannot identify the client's user. That happens if a Windows program reaches a demo in WSL. To serve every user, ${isStandalone ? "use the demo's own --http port, and " : ""}restart the demo with --insecure.`;
    if (refusal === "foreign demo" && isStandalone)
      return `Access is denied, because this demo belongs to ${userHost}, whose separate 'raft http' serves other users only with --http-token-file. If the demo runs with --insecure, start your own 'raft http' on another port. Otherwise, start your own demo: raft up --local 3 --cluster NAME.`;
    if (refusal === "foreign demo")
      return `Access is denied, because this demo belongs to ${userHost}. Start your own with another port and a name of its own: raft up --local 3 --cluster NAME. Its owner can share it with --insecure.`;
    const reason =
      typeof owner === "number"
        ? `the client's user (ID ${owner}) may not read the cluster's key file, or not enter a directory above it`
        : "the cluster has a cluster key, and the server cannot identify the client's user";
    return `Access is denied, because ${reason}. This port serves only root, ${userHost} and the readers of that file. ${remedy}`;
  }

  #isReader(uid: number): boolean {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs >= this.#readersUntilMs) {
      this.#readers.clear();
      this.#readersUntilMs = nowMs + READER_CACHE_MS;
    }
    const isReader = this.#readers.get(uid) ?? this.#options.mayReadKey(uid);
    this.#readers.set(uid, isReader);
    return isReader;
  }
}

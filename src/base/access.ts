/**
 * Decides who gets in. Each port of a node asks this file, unless it requires a token or a
 * certificate, and words the refusal itself. The table in this file's test is the specification,
 * and guarantees.md says the same for users. Performs no I/O.
 *
 * Without a cluster key, addresses and accounts stand in for a credential. They keep honest
 * neighbors apart, but prove nothing against a forged datagram.
 */

/** The settings of a node that decide whom it serves. */
export interface AccessPolicy {
  /** True if the cluster requires a key. */
  readonly hasKey: boolean;
  /** True with `--insecure`, which serves a sender without a credential wherever it is. */
  readonly isInsecure: boolean;
  /** True if `raft up --local` has created the cluster. */
  readonly isDemo: boolean;
}

/**
 * What a request needs.
 *
 * - "monitor": The status, the leader, the health or the metrics. No reply has an entry or a key.
 * - "append": New user entries.
 * - "data": Any other use of the entries, the store, the locks or the traces.
 * - "admin": A change of the cluster itself, such as stopping a node.
 */
export type Operation = "monitor" | "append" | "data" | "admin";

/**
 * The account that owns a socket on the node's machine.
 *
 * - "owner": Root, or the account that runs the node.
 * - "key reader": Another account that may read the key file.
 * - "other": Any other account.
 * - "unidentified": The system tells owners, but not this one. A Windows program that reaches WSL,
 *   for example, has no socket in Linux.
 * - "unknown": The system does not tell, or the socket is on another machine.
 */
export type LocalUser = "owner" | "key reader" | "other" | "unidentified" | "unknown";

/** What a port knows about the sender of a request. */
export interface Sender {
  /** The strongest proof that the sender has shown. */
  readonly credential: "cluster key" | "client key" | "none";
  /** True if the request comes from the machine of a member, or from a container on it. */
  readonly isOnMemberMachine: boolean;
  /** The sender's account. It matters only if {@link dependsOnUser} is true. */
  readonly user: LocalUser;
}

/**
 * The reason for a refusal.
 *
 * - "needs cluster key": The sender's credential allows only the use of the data.
 * - "needs credential": The cluster has a key, which the sender's account may not read.
 * - "foreign demo": The demo belongs to another account.
 * - "unidentified user": The demo cannot tell whether the sender's account is its own.
 * - "foreign machine": The cluster has no key, and the sender's machine has no member.
 */
export type Refusal =
  | "needs cluster key"
  | "needs credential"
  | "foreign demo"
  | "unidentified user"
  | "foreign machine";

/** Returns the reason why `sender` may not perform an operation, or null if it may. */
export function findRefusal(
  policy: AccessPolicy,
  sender: Sender,
  operation: Operation,
): Refusal | null {
  const { credential, isOnMemberMachine, user } = sender;
  if (operation === "monitor" || credential === "cluster key") return null;
  if (credential === "client key") {
    if (operation !== "admin") return null;
    // Until a first key is required, its holder keeps the rights that it had without that key.
    const withoutKey: Sender = { ...sender, credential: "none" };
    const isAdmin = !policy.hasKey && findRefusal(policy, withoutKey, operation) === null;
    return isAdmin ? null : "needs cluster key";
  }
  if ((user === "other" || user === "unidentified") && dependsOnUser(policy)) {
    if (policy.hasKey) return "needs credential";
    return user === "other" ? "foreign demo" : "unidentified user";
  }
  if (isOnMemberMachine || operation === "append") return null;
  return policy.isInsecure && operation === "data" ? null : "foreign machine";
}

/** Reports whether a port must look up the account of a local sender that has no credential. */
export function dependsOnUser({ hasKey, isInsecure, isDemo }: AccessPolicy): boolean {
  return hasKey || (isDemo && !isInsecure);
}

/** The default name of a cluster. Unrelated groups on one network may all use it. */
export const DEFAULT_CLUSTER = "raft";

/** The time after the last contact with a member's machine for which its addresses count. */
export const MAX_ABSENCE_MS = 30 * 60_000;

/** What a node without data knows about the group with which its user means to bootstrap. */
export interface BootstrapGroup {
  /** True if the user has chosen a cluster name, a key or peers, which tell groups apart. */
  readonly isIdentified: boolean;
  /** The name of the account that runs the node, or "" if it has none, as in many containers. */
  readonly account: string;
}

/**
 * Reports whether a node needs its user's consent to bootstrap with nodes of these accounts. An
 * account without a name may be the same account. Letter case is ignored, as Windows ignores it.
 */
export function needsConsent(
  { isIdentified, account }: BootstrapGroup,
  peerAccounts: readonly string[],
): boolean {
  if (isIdentified || account === "") return false;
  return peerAccounts.some(
    (other) => other !== "" && other.toLowerCase() !== account.toLowerCase(),
  );
}

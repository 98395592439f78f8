/**
 * Recognizes empty nodes that may belong to another group than the cluster that they have found.
 * The usual advice would give such a node the log, or delete the log for its sake. Performs no I/O.
 */

import { DEFAULT_CLUSTER, needsConsent } from "../base/access.ts";
import { splitUserHost } from "../base/hosts.ts";
import { formatList } from "../base/lists.ts";
import { capitalize } from "../base/text.ts";
import { formatPeer, type PeerName } from "./format.ts";
import { wordsFor } from "./remedies.ts";

/** The part of a diagnostic about empty nodes that warns of their accounts. */
export interface OtherAccounts {
  /** The empty nodes whose accounts are no known member's. Undefined if there is none. */
  readonly otherAccounts?: readonly PeerName[];
}

/**
 * Returns the empty nodes whose accounts are no known member's. The result is empty if a name or a
 * key identifies the cluster, or if no member's account is known.
 *
 * @param members - The members. Those whose `userHost` is null are ignored.
 */
export function findOtherAccounts<Node extends Pick<PeerName, "userHost">>(
  { cluster, auth }: { readonly cluster: string; readonly auth: "none" | "key" },
  emptyNodes: readonly Node[],
  members: readonly Pick<PeerName, "userHost">[],
): readonly Node[] {
  const isIdentified = cluster !== DEFAULT_CLUSTER || auth === "key";
  const known = members.flatMap(({ userHost }) =>
    userHost === null ? [] : splitUserHost(userHost).user,
  );
  if (known.length === 0) return [];
  return emptyNodes.filter(({ userHost }) => {
    const { user } = splitUserHost(userHost ?? "");
    return known.every((account) => needsConsent({ isIdentified, account }, [user]));
  });
}

/** Formats the warning that precedes any advice about `nodes`. It suits both groups as readers. */
export function formatOtherAccounts(nodes: readonly PeerName[]): string {
  const { s, they } = wordsFor(nodes);
  const names = capitalize(formatList(nodes.map((node) => formatPeer(node))));
  return `${names} run${s} under another account than the running members. If ${they} belong${s} to another group, that group must restart its nodes with its own --cluster NAME.`;
}

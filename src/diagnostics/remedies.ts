/** Formats the advice that the messages of several diagnostics share. Performs no I/O. */

import { isLoopback } from "../base/hosts.ts";
import { formatList, formatNodes } from "../base/lists.ts";
import type { NodeId } from "../base/types.ts";
import type { CommandSuggestions } from "./command-suggestions.ts";
import { formatHost, type PeerName } from "./format.ts";

const SINGULAR = { is: "is", was: "was", has: "has", they: "it", them: "it", their: "its", s: "s" };
const PLURAL = {
  is: "are",
  was: "were",
  has: "have",
  they: "they",
  them: "them",
  their: "their",
  s: "",
};

/**
 * Returns the words with which a message refers to one or several nodes. `nodes` is their name,
 * such as "nodes 2 and 3", and `s` is the ending of a verb.
 */
export function wordsFor(nodes: readonly (NodeId | PeerName)[]) {
  const ids = nodes.map((node) => (typeof node === "number" ? node : node.id));
  return { nodes: formatNodes(ids), ...(ids.length === 1 ? SINGULAR : PLURAL) };
}

/** Formats the quoted command that prints a section of a guide, for use within a sentence. */
export function guide(
  { executable }: CommandSuggestions,
  section: string,
  name = "troubleshooting",
): string {
  return `'${executable} help ${name} ${section}'`;
}

/** Says where nodes run, such as " on lab-08 and lab-09". Empty unless every machine is known. */
export function onHosts(peers: readonly PeerName[]): string {
  if (peers.some(({ userHost, address }) => userHost === null && address === null)) return "";
  return ` on ${formatList([...new Set(peers.map((peer) => formatHost(peer, false)))])}`;
}

/** Names the machines of some nodes as alternatives: "the machine of node 1, 2 or 3". */
export function formatMachineOf(ids: readonly NodeId[]): string {
  return `the machine of node ${formatList(ids, "or")}`;
}

/**
 * Explains how to restart unreachable nodes. It names no command, because only the user knows how
 * they were started. `stopped` is true if they are known to have been shut down.
 */
export function restartAdvice(peers: readonly PeerName[], stopped: boolean): string {
  const { nodes, they, is } = wordsFor(peers);
  const start = `Start ${nodes} again${onHosts(peers)}, with the command that you used before.`;
  const isLocal = peers.every(({ address }) => address !== null && isLoopback(address.host));
  return stopped || isLocal ? start : `${start} If ${they} ${is} still running, check the network.`;
}

/**
 * Returns a clause that tells the user to restart nodes without their data. It gives `wipe` the
 * cluster and the ID of a single node, but no paths, because they depend on each node's machine.
 *
 * Use it only for nodes without entries, or for a user who gives up a log on purpose. For any other
 * node, use {@link formatSaveClause}.
 */
export function formatWipeClause(
  peers: readonly PeerName[],
  { executable, cluster }: CommandSuggestions,
): string {
  const { nodes, their, them } = wordsFor(peers);
  const id = peers.length === 1 ? ` ${peers[0]!.id}` : "";
  return `stop ${nodes}${onHosts(peers)}, permanently delete ${their} data with '${executable} wipe${id} --cluster ${cluster}', and start ${them} again`;
}

/**
 * Returns a clause that tells the user to wipe the stopped node `id` and keep a copy of its data.
 * A member may have the last copy of some entries, even if the other members form a quorum.
 *
 * @param data - The words with which the clause refers to the node's data.
 */
export function formatSaveClause(
  id: NodeId,
  { executable, cluster }: CommandSuggestions,
  data = "its data",
): string {
  return `move ${data} aside with '${executable} wipe ${id} --cluster ${cluster} --save-old old-node-${id}'`;
}

/** Explains how to replace a member whose data cannot be repaired. */
export function rebuildAdvice(peer: PeerName, suggestions: CommandSuggestions): string {
  return `To rebuild a node from the other members, stop node ${peer.id}${onHosts([peer])}, ${formatSaveClause(peer.id, suggestions)}, and start it again. It then prints the command that lets it rejoin.`;
}

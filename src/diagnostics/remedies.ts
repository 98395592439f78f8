/** Formats the advice that the messages of several diagnostics share. Performs no I/O. */

import { isLoopback } from "../base/hosts.ts";
import { diskReserveBytes, MAX_MEMBERS } from "../base/limits.ts";
import { formatList, formatNodes } from "../base/lists.ts";
import type { LogIndex, NodeId } from "../base/types.ts";
import { LOG_LIMITS } from "../storage/types.ts";
import { type CommandSuggestions, idOf, isOneToN, SAME_OPTIONS } from "./command-suggestions.ts";
import { advice, formatHost, lines, onHost, type PeerName, formatSize } from "./format.ts";

/** The way to stop a node that runs in a terminal. */
export const CTRL_C = "Ctrl-C";

/** The sentence before the command that starts the nodes of `up --local`. */
export const START_LOCAL_SENTENCE =
  "To start the nodes that are not running, with the options that they had:";

/**
 * Explains how to restart an unreachable node. `stopped` is true if the node is known to have been
 * shut down.
 */
export function restartAdvice(
  peer: PeerName,
  stopped: boolean,
  suggestions: CommandSuggestions,
): string {
  const { localSize } = suggestions;
  if (localSize !== null && peer.id <= localSize)
    return advice(START_LOCAL_SENTENCE, suggestions.up(peer));
  // `up --local` starts only the initial members.
  const start = suggestions.forLocal(null).up(peer);
  // A service has its options in its unit.
  const options = start.startsWith("sudo systemctl ") ? "" : `, ${SAME_OPTIONS}`;
  if (stopped)
    return advice(`To start node ${peer.id} again, run this ${onHost(peer)}${options}:`, start);
  const isRemote = peer.address === null || !isLoopback(peer.address.host);
  return lines(
    advice(`If node ${peer.id} is stopped, start it ${onHost(peer)}${options}:`, start),
    isRemote && `If node ${peer.id} is running, check the network.`,
  );
}

/** Names the machines of some nodes as alternatives: "the machine of node 1, 2 or 3". */
export function formatMachineOf(ids: readonly NodeId[]): string {
  return `the machine of node ${formatList(ids, "or")}`;
}

/**
 * Returns the smallest `--size` that selects `voters` and the further node `id`. Returns null if
 * `--size` cannot have selected those voters, or cannot reach the ID.
 */
export function sizeThatIncludes(id: NodeId, voters: readonly NodeId[]): number | null {
  return isOneToN(voters) && id > voters.length && id <= MAX_MEMBERS ? id : null;
}

/** Names `--size` for a reader who may have more nodes than the message knows of. */
export function formatSizeChoice(size: number): string {
  return `--size ${size} (or the number of your nodes, if you have more)`;
}

/** Offers a size limit for the log as an alternative to freeing disk space. */
export function retentionAdvice(bytes: number, suggestions: CommandSuggestions): string {
  return suggestions.adminAdvice(
    `Alternatively, limit the log to ${formatSize(bytes)}. This permanently deletes the oldest entries on all nodes:`,
    `retention ${formatSize(bytes).replace(" ", "")}`,
  );
}

/**
 * Returns a clause that tells the user which voters to start with their original data, in order to
 * regain a quorum.
 */
export function formatRegainQuorumClause(ids: readonly NodeId[]): string {
  if (ids.length === 1) return `start ${formatNodes(ids)} with its original data`;
  const sorted = ids.toSorted((a, b) => a - b);
  return `start enough of ${formatNodes(sorted)} with their original data to form a quorum`;
}

/**
 * Suggests `raft recover` for the case that data is permanently lost. The text refers to "that
 * data", so it must follow a sentence about the data that a quorum needs.
 */
export function recoverAdvice(
  node: NodeId | PeerName,
  machine: string,
  suggestions: CommandSuggestions,
): string {
  return advice(
    `If that data is permanently lost, create a new cluster from the log of node ${idOf(node)}, and then add the other nodes to it. Acknowledged entries that are not in that log will be lost. Run the following on ${machine}:`,
    suggestions.recover(node),
  );
}

/** A running node, with the machine that it runs on and the way to stop it. */
export interface NodeLocation {
  readonly node: NodeId | PeerName;
  readonly machine: string;
  /** The way to stop the node, which is {@link CTRL_C} or a command. Null if it is not known. */
  readonly stopMethod: string | null;
}

/** Returns the location of another node, for which the way to stop it is not known. */
export function locationOf(peer: PeerName): NodeLocation {
  return { node: peer, machine: formatHost(peer, false), stopMethod: null };
}

/** Returns a clause that tells the user to stop the node. */
export function formatStopClause({ node, stopMethod }: NodeLocation): string {
  return `stop node ${idOf(node)}${stopMethod === CTRL_C ? " with Ctrl-C" : ""}`;
}

/**
 * Returns a list with the command that stops the node. The list is empty if the node is stopped
 * with Ctrl-C, or if no command is known.
 */
export function stopCommands({ stopMethod }: NodeLocation): readonly string[] {
  return stopMethod === null || stopMethod === CTRL_C ? [] : [stopMethod];
}

/** Explains how to restart a node without its data. `purpose` starts the sentence. */
export function wipeAdvice(
  purpose: string,
  location: NodeLocation,
  suggestions: CommandSuggestions,
): string {
  return advice(
    `${purpose}, ${formatStopClause(location)}, delete its data (including its copy of the log), and start it again ${SAME_OPTIONS}. Run the following on ${location.machine}:`,
    ...stopCommands(location),
    suggestions.wipe(location.node),
    suggestions.up(location.node),
  );
}

/** Explains how to replace a member whose data cannot be repaired. */
export function rebuildAdvice(peer: PeerName, suggestions: CommandSuggestions): string {
  return lines(
    wipeAdvice("To rebuild the node from the other members", locationOf(peer), suggestions),
    advice(
      `Then add the wiped node in place of the old node ${peer.id} by running this on the machine of any other member:`,
      suggestions.command(`members replace ${peer.id}`),
    ),
  );
}

/** Says how much free space a node needs on a disk of this size in order to accept entries. */
export function formatSpaceNeeded(diskBytes: number): string {
  const { minSegmentBytes, maxSegmentBytes } = LOG_LIMITS;
  const reserveBytes = Math.max(diskReserveBytes(diskBytes), 2 * minSegmentBytes);
  return `A node keeps ${formatSize(reserveBytes)} free as a reserve, and needs another ${formatSize(minSegmentBytes)} to ${formatSize(maxSegmentBytes)} for its next log file.`;
}

/**
 * Explains how to trim the log up to `intactFrom`, the first index after corruption that cannot be
 * repaired. The text continues a sentence and ends with a command.
 */
export function trimCorruptionAdvice(
  intactFrom: LogIndex,
  suggestions: CommandSuggestions,
): string {
  return suggestions.adminAdvice(
    `new members cannot join until the corrupt entries are trimmed. To permanently delete all entries before index ${intactFrom}, including the intact ones:`,
    `trim --before ${intactFrom}`,
  );
}

/** Advice that several diagnostics share. Pure. */

import { isLoopback } from "../base/hosts.ts";
import { diskReserveBytes } from "../base/limits.ts";
import { formatNodes } from "../base/lists.ts";
import type { LogIndex, NodeId } from "../base/types.ts";
import { LOG_LIMITS } from "../storage/types.ts";
import { type Hints, idOf } from "./command-suggestions.ts";
import { advice, hostText, lines, onHost, type PeerName, sizeText } from "./format.ts";

/** The way to stop a node that runs in a terminal. */
export const CTRL_C = "Ctrl-C";

/** The sentence before the command that starts the nodes of `up --local`. */
export const START_LOCAL = "To start the nodes that are not running:";

/** Explains how to bring back an unreachable node. `stopped` means that it was shut down. */
export function restartAdvice(peer: PeerName, stopped: boolean, hints: Hints): string {
  const start = hints.up(peer);
  if (hints.local !== null) return advice(START_LOCAL, start);
  if (stopped) return advice(`To start node ${peer.id} again, run this ${onHost(peer)}:`, start);
  const isRemote = peer.address === null || !isLoopback(peer.address.host);
  return lines(
    advice(`If node ${peer.id} is stopped, start it ${onHost(peer)}:`, start),
    isRemote && `If node ${peer.id} is running, check the network.`,
  );
}

/** Offers a size limit for the log as an alternative to freeing disk space. */
export function retentionAdvice(bytes: number, hints: Hints): string {
  return advice(
    `Alternatively, limit the log to ${sizeText(bytes)}. This permanently deletes the oldest entries on all nodes:`,
    hints.command(`retention ${sizeText(bytes).replace(" ", "")}`),
  );
}

/** Returns a clause that says which of these voters must come back with their data. */
export function regainQuorumText(ids: readonly NodeId[]): string {
  if (ids.length === 1) return `start ${formatNodes(ids)} with its original data`;
  const sorted = ids.toSorted((a, b) => a - b);
  return `start enough of ${formatNodes(sorted)} with their original data to form a quorum`;
}

/** Offers `raft recover`. Must follow a sentence about the data that a quorum needs. */
export function recoverAdvice(node: NodeId | PeerName, machine: string, hints: Hints): string {
  return advice(
    `If that data is permanently lost, create a new cluster from the log of node ${idOf(node)}, and then add the other nodes to it. Acknowledged entries that are not in that log will be lost. Run the following on ${machine}:`,
    hints.recover(node),
  );
}

/** A running node, with the machine that it runs on and the way to stop it. */
export interface Site {
  readonly node: NodeId | PeerName;
  readonly machine: string;
  /** {@link CTRL_C}, a command, or null if unknown. */
  readonly ending: string | null;
}

/** Returns the site of another node. */
export function siteOf(peer: PeerName): Site {
  return { node: peer, machine: hostText(peer, false), ending: null };
}

/** Returns a clause that tells the user to stop the node. */
export function stopText({ node, ending }: Site): string {
  return `stop node ${idOf(node)}${ending === CTRL_C ? " with Ctrl-C" : ""}`;
}

/** Returns the command that stops the node, if one is needed and known. */
export function stopCommands({ ending }: Site): readonly string[] {
  return ending === null || ending === CTRL_C ? [] : [ending];
}

/** Explains how to restart a node without its data. `purpose` starts the sentence. */
export function wipeAdvice(purpose: string, site: Site, hints: Hints): string {
  return advice(
    `${purpose}, ${stopText(site)}, delete its data (including its copy of the log), and start it again. Run the following on ${site.machine}:`,
    ...stopCommands(site),
    hints.wipe(site.node),
    hints.up(site.node),
  );
}

/** Explains how to replace a member whose data cannot be repaired. */
export function rebuildAdvice(peer: PeerName, hints: Hints): string {
  return lines(
    wipeAdvice("To rebuild the node from the other members", siteOf(peer), hints),
    advice(
      `Then add the wiped node in place of the old node ${peer.id} by running this on the machine of any other member:`,
      hints.command(`members replace ${peer.id}`),
    ),
  );
}

/** Says how much free space a node needs on a disk of this size in order to accept entries. */
export function spaceNeededText(diskBytes: number): string {
  const { minSegmentBytes: minSegmentBytes, maxSegmentBytes: maxSegmentBytes } = LOG_LIMITS;
  const reserveBytes = Math.max(diskReserveBytes(diskBytes), 2 * minSegmentBytes);
  return `A node keeps ${sizeText(reserveBytes)} free as a reserve, and needs another ${sizeText(minSegmentBytes)} to ${sizeText(maxSegmentBytes)} for its next log file.`;
}

/** Explains how to get rid of corruption that cannot be repaired, given the first index after it.
 *  The text continues a sentence and ends with a command. */
export function withoutDamageText(from: LogIndex, hints: Hints): string {
  return advice(
    `new members cannot join until the corrupt entries are trimmed. To permanently delete all entries before index ${from}, including the intact ones:`,
    hints.command(`trim --before ${from}`),
  );
}

/**
 * Diagnostics for a cluster that has a successor, which is a new cluster that `raft recover` or
 * `raft restore` created from its log.
 */

import type { ClusterId, LogIndex, NodeId } from "../../base/types.ts";
import { SAME_OPTIONS } from "../command-suggestions.ts";
import {
  advice,
  formatEntryCount,
  lines,
  onHost,
  type PeerName,
  shellQuote,
  shortId,
} from "../format.ts";
import { type MessageTable, localNodeLocation } from "../message-context.ts";
import { stopCommands, formatStopClause } from "../remedies.ts";
import { formatTwoClusters, twoClustersAdvice } from "../request-failures.ts";

/** Any of the successor diagnostics that this file describes. */
export type SuccessorDiagnostic =
  | SupersededDiagnostic
  | SuccessorMissingDiagnostic
  | MovedToSuccessorDiagnostic
  | TwoClustersDiagnostic;

/**
 * Reports that the local node belongs to a cluster that a recovered or restored cluster has
 * replaced.
 */
export interface SupersededDiagnostic {
  readonly type: "superseded";
  readonly id: NodeId;
  /** The ID of the replaced cluster, to which the local node belongs. */
  readonly clusterId: ClusterId;
  /** The ID of the recovered or restored cluster. */
  readonly successor: ClusterId;
  /**
   * The number of entries at the end of the local log that the successor does not have. Null if the
   * last index that the two logs have in common is not known.
   */
  readonly entries: number | null;
  /**
   * The index of the first local entry that the successor does not have. Meaningless if `entries`
   * is null.
   */
  readonly firstUniqueIndex: LogIndex;
  /** The path of the local node's data directory. */
  readonly dataDir: string;
}

/**
 * Reports that the nodes do not vote because a successor has replaced their cluster, although no
 * node of the successor is reachable.
 */
export interface SuccessorMissingDiagnostic {
  readonly type: "successor missing";
  readonly successor: ClusterId;
}

/** Reports a member that is not running, and whose node ID was last used in a successor cluster. */
export interface MovedToSuccessorDiagnostic {
  readonly type: "moved to successor";
  readonly peer: PeerName;
  readonly successor: ClusterId;
}

/** Reports that two running clusters have the same name. */
export interface TwoClustersDiagnostic {
  readonly type: "two clusters";
  /** One node of each cluster. */
  readonly peers: readonly [PeerName, PeerName];
  /**
   * The position in `peers` of the node whose cluster was created from the other cluster's log.
   * Null if neither cluster is known to be the successor of the other.
   */
  readonly newer: 0 | 1 | null;
}

/** The function that formats the message of each successor diagnostic. */
export const SUCCESSOR_MESSAGES: MessageTable<SuccessorDiagnostic> = {
  superseded: ({ id, clusterId, successor, entries, firstUniqueIndex, dataDir }, context) => {
    const { suggestions } = context;
    const [oldId, newId] = [shortId(clusterId), shortId(successor)];
    const comparison =
      entries === null
        ? `Its last entries may be missing from cluster ${newId}.`
        : entries === 0
          ? `It has no newer entries than cluster ${newId}, but it may have the only intact copy of older entries.`
          : `It has ${formatEntryCount(entries)} that cluster ${newId} does not have.`;
    const logCommand = `${suggestions.executable} log --offline ${shellQuote(dataDir)}`;
    const location = { ...localNodeLocation(context), node: id };
    return lines(
      `node ${id} belongs to cluster ${oldId}, which was replaced by the recovered or restored cluster ${newId}`,
      `The node will keep running, but it does not vote. ${comparison}`,
      suggestions.adminAdvice(
        `If cluster ${newId} has been deleted, do not wipe node ${id}. Put cluster ${oldId} back into service:`,
        "resume",
      ),
      // Always advise saving the whole log, because only the ends of the two logs were compared.
      // The successor cluster may have lost or trimmed any earlier entry.
      advice(
        `Otherwise, ${formatStopClause(location)} and save its log. Run the following on ${location.machine}:`,
        ...stopCommands(location),
        `${logCommand} --json > ${oldId}-${id}.jsonl`,
      ),
      "That file omits the key-value store. To keep it, add --save-old DIR to the wipe command below.",
      entries !== 0 &&
        advice(
          `To read the entries that cluster ${newId} ${entries === null ? "may lack" : "lacks"}:`,
          entries === null ? `${logCommand} -n 100` : `${logCommand} --from ${firstUniqueIndex}`,
        ),
      // The command that adds the node is not known yet, because only a wiped node can learn
      // whether the successor cluster has a member with the same ID.
      advice(
        `To move node ${id} to cluster ${newId}, delete its data, including its log, and start it again ${SAME_OPTIONS}. The node then prints the command that adds it as a member:`,
        suggestions.wipe(id),
        suggestions.up(id),
      ),
    );
  },

  "successor missing": ({ successor }, { suggestions }) =>
    lines(
      `the nodes do not vote because this cluster was replaced by cluster ${shortId(successor)}`,
      `Cluster ${shortId(successor)} was recovered or restored from this cluster's log, but none of its nodes is reachable. If you still use it, start its nodes.`,
      suggestions.adminAdvice(
        `If cluster ${shortId(successor)} has been deleted, do not wipe any node. Put this cluster back into service:`,
        "resume",
      ),
    ),

  "moved to successor": ({ peer, successor }, { suggestions }) =>
    lines(
      `node ${peer.id} ${onHost(peer, false)} now belongs to cluster ${shortId(successor)}, which was recovered or restored from this cluster`,
      `Do not start node ${peer.id} with the data of cluster ${shortId(successor)}. Both clusters have the same name, and clients refuse to work while both are running.`,
      `If the data that node ${peer.id} had in this cluster still exists, start the node with that data.`,
      advice(
        `Otherwise, delete the node's data, including the log of cluster ${shortId(successor)}, and start it again ${SAME_OPTIONS}. The wipe command shows the data directory and asks for confirmation. To save the data first, add --save-old DIR. Run the following ${onHost(peer, false)}:`,
        suggestions.wipe(peer),
        suggestions.up(peer),
      ),
      advice(
        `Then add the wiped node in place of the old node ${peer.id} by running this on the machine of any other member:`,
        suggestions.command(`members replace ${peer.id}`),
      ),
    ),

  // Both clusters have entries, so the message does not suggest wiping either.
  "two clusters": (diagnostic, { cluster, suggestions }) =>
    lines(formatTwoClusters(diagnostic, cluster), twoClustersAdvice(suggestions)),
};

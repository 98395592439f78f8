/**
 * Diagnostics for nodes that are joining the cluster, or that cannot take part in it as members.
 */

import { formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { formatHourAndMinute } from "../../base/os/clock.ts";
import { advice, formatCount, lines, onHost, type PeerName, formatPeer } from "../format.ts";
import type { MessageContext, MessageTable } from "../message-context.ts";
import type { OtherAccounts } from "../other-accounts.ts";
import { formatMachineOf, formatSaveClause, guide, wordsFor } from "../remedies.ts";
import { formatMemberExists, memberExistsAdvice } from "../request-failures.ts";

/** Any of the membership diagnostics that this file describes. */
export type MembershipDiagnostic =
  | JoiningDiagnostic
  | TooFewVotersDiagnostic
  | MemberTooOldDiagnostic
  | DuplicateIdDiagnostic
  | IdInUseDiagnostic
  | NonMemberDiagnostic
  | WrongIdDiagnostic
  | DataMismatchDiagnostic
  | DataCopiedDiagnostic;

/** Reports the progress of a joining member, which copies the log and then becomes a voter. */
export interface JoiningDiagnostic {
  readonly type: "joining";
  readonly id: NodeId;
  /** The number of committed entries that the joining member has stored. */
  readonly entries: number;
  /** The number of committed entries in the leader's log. */
  readonly totalEntries: number;
  /**
   * The IDs of the unresponsive nodes that delay the promotion. These are either voters or the
   * joining member itself.
   */
  readonly waitingFor: readonly NodeId[];
}

/**
 * Reports a recovered or restored cluster that cannot tolerate a failure, because it has fewer
 * voters than its predecessor had.
 */
export interface TooFewVotersDiagnostic {
  readonly type: "too few voters";
  /** The current number of voters. */
  readonly voters: number;
  /** The number of voters that the predecessor cluster had. */
  readonly intendedVoters: number;
}

/** Reports a member that stores no new entries because its release cannot read the log's format. */
export interface MemberTooOldDiagnostic {
  readonly type: "member too old";
  readonly id: NodeId;
  /** The release that the member runs, such as "2.0.0". */
  readonly version: string;
  /** The oldest release that can read the log. */
  readonly requiredVersion: string;
}

/** Reports a second process that uses the node ID of a running member. */
export interface DuplicateIdDiagnostic extends OtherAccounts {
  readonly type: "duplicate id";
  /** The second process. */
  readonly peer: PeerName;
}

/** Reports that the local node is shutting down because another running node has the same ID. */
export interface IdInUseDiagnostic extends OtherAccounts {
  readonly type: "id in use";
  /** The node that was using the ID first. */
  readonly peer: PeerName;
  /** The time at which the other node was started. */
  readonly sinceMs: WallMs;
  /** True if the local node is a member of another cluster than the other node is. */
  readonly hasOtherLog: boolean;
  /** The certainty that the other node has replaced this one, or null if it has not. */
  readonly replacement: "certain" | "possible" | null;
}

/** Reports running nodes that have not been added to the cluster, or that have been removed. */
export interface NonMemberDiagnostic extends OtherAccounts {
  readonly type: "non-member";
  readonly ids: readonly NodeId[];
  /** The IDs of the cluster's current members. */
  readonly members: readonly NodeId[];
  /** True if they have been members, in which case the message does not suggest adding them. */
  readonly wasRemoved?: boolean;
}

/** Reports an empty node whose machine has the data of a member that is not running. */
export interface WrongIdDiagnostic {
  readonly type: "wrong id";
  readonly id: NodeId;
  /** The stopped member whose data is on the node's machine. */
  readonly stored: StoredNode;
}

/** A node whose data is on the machine that reports it. Only that machine knows its commands. */
export interface StoredNode {
  readonly id: NodeId;
  /** The command that starts the node with its data. */
  readonly startCommand: string;
  /** The command that deletes its data. */
  readonly wipeCommand: string;
}

/**
 * Reports nodes that cannot rejoin because the cluster has different data directories on record for
 * their IDs.
 */
export interface DataMismatchDiagnostic extends OtherAccounts {
  readonly type: "data mismatch";
  readonly ids: readonly NodeId[];
  /** The time at which the cluster was bootstrapped. Null if it is not known. */
  readonly createdAtMs: WallMs | null;
}

/**
 * Reports a node that may not vote because its data directory is a copy of a member's directory.
 */
export interface DataCopiedDiagnostic {
  readonly type: "data copied";
  readonly id: NodeId;
  /**
   * The IDs of the voters that are running without their original data, including this node. The
   * list is empty if the other voters could still form a quorum and register the copy.
   */
  readonly lost: readonly NodeId[];
}

/** The function that formats the message of each membership diagnostic. */
export const MEMBERSHIP_MESSAGES: MessageTable<MembershipDiagnostic> = {
  joining: ({ id, entries, totalEntries, waitingFor }) => {
    const percent = Math.floor((100 * entries) / Math.max(1, totalEntries));
    const heading = `node ${id} is joining the cluster and has copied ${percent}% of the log`;
    if (waitingFor.length === 0)
      return lines(heading, "It will become a voter automatically when it has caught up.");
    if (waitingFor.includes(id))
      return lines(
        heading,
        "It is not responding. It will become a voter when it responds and has caught up.",
      );
    return lines(
      heading,
      `It will not become a voter until ${formatNodes(waitingFor)} ${waitingFor.length === 1 ? "responds or is" : "respond or are"} removed, because another voter would increase the quorum size.`,
    );
  },

  "too few voters": ({ voters, intendedVoters }, { suggestions }) =>
    lines(
      `this cluster has only ${formatCount(voters, "voter")}, but it was recovered or restored from a cluster that had ${intendedVoters}`,
      `It cannot tolerate the failure of any voter. Add more nodes, as described in ${guide(suggestions, "add-the-other-nodes", "operations")}.`,
    ),

  "member too old": ({ id, version, requiredVersion }) =>
    lines(
      `node ${id} runs raft ${version}, but the cluster's log requires raft ${requiredVersion} or later`,
      `The node cannot store new entries. Its data is intact. Stop it, replace its executable with the newer one, and start it again.`,
    ),

  "duplicate id": ({ peer, otherAccounts }) =>
    lines(
      `a second node with ID ${peer.id} was started ${onHost(peer)}`,
      `Each node needs its own ID, so restart that one with a different --id.${otherAccounts === undefined ? " If it belongs to another group, each group must instead restart all of its nodes with its own --cluster NAME." : ""}`,
    ),

  "id in use": (diagnostic, context) =>
    diagnostic.replacement === null
      ? formatIdInUse(diagnostic, context)
      : formatReplaced(diagnostic, context),

  "non-member": ({ ids, members, wasRemoved }, { cluster, suggestions }) => {
    const { nodes, they, them, is, was } = wordsFor(ids);
    if (wasRemoved === true)
      return lines(
        `${nodes} ${was} removed from cluster "${cluster}", but ${they} ${is} still running`,
        suggestions.adminAdvice(`To stop ${them}:`, `stop ${ids.join(" ")}`),
      );
    return lines(
      `${nodes} ${ids.length === 1 ? "is not a member" : "are not members"} of cluster "${cluster}" (member IDs: ${members.join(", ")})`,
      advice(
        `${capitalize(they)} ${is} running and waiting to be added. To add ${them}, run this on ${formatMachineOf(members)}:`,
        suggestions.command(`members add ${ids.join(" ")}`),
      ),
    );
  },

  "wrong id": ({ id, stored }, { machine }) =>
    lines(
      `node ${id} has no data, but ${machine} has the data of node ${stored.id}, which is not running`,
      advice(
        `To continue with that data, stop the empty node, and run on ${machine}:`,
        stored.startCommand,
      ),
      advice(
        "Only if you no longer need that data, permanently delete it instead:",
        stored.wipeCommand,
      ),
    ),

  "data mismatch": ({ ids, createdAtMs }, { cluster, suggestions }) =>
    lines(formatMemberExists(ids, cluster, createdAtMs), memberExistsAdvice(ids, suggestions)),

  "data copied": ({ id, lost }, { suggestions }) =>
    lines(
      `node ${id} cannot vote because its data directory is a copy`,
      `The directory was moved, restored or cloned. If another process still uses the original, node ${id} could vote twice in one term.`,
      lost.length === 0
        ? advice(
            "If the original is no longer in use, register the copy by running this on the machine of any other member:",
            suggestions.command(`members replace ${id}`),
          )
        : `The cluster has no quorum without the original data of ${formatNodes(lost)}. If that data is gone, see ${guide(suggestions, "recover-from-a-surviving-node", "operations")}.`,
    ),
};

// The message suggests no ID, because this node does not know all that are taken.
function formatIdInUse(
  { peer, sinceMs, hasOtherLog, otherAccounts }: IdInUseDiagnostic,
  { cluster }: MessageContext,
): string {
  return lines(
    `node ${peer.id} of cluster "${cluster}" is already running`,
    `${capitalize(formatPeer(peer, true))} was started at ${formatHourAndMinute(sinceMs)}, and each node needs its own ID.`,
    // Another ID or cluster name would start an empty node, and leave this node's log behind.
    hasOtherLog
      ? "That node belongs to a different cluster with the same name. To continue with this node's data, stop all nodes of that cluster, and start this node again."
      : `Start this node with an --id that no other node of yours has.${otherAccounts === undefined ? " If that node belongs to another group, instead restart all of your nodes with your own --cluster NAME." : ""}`,
  );
}

function formatReplaced(
  { peer, replacement }: IdInUseDiagnostic,
  { cluster, suggestions }: MessageContext,
): string {
  const isCertain = replacement === "certain";
  const wipe = formatSaveClause(peer.id, suggestions, "this node's data");
  return lines(
    `node ${peer.id} of cluster "${cluster}" ${isCertain ? "was" : "may have been"} replaced, and now runs ${onHost(peer)}`,
    isCertain
      ? `The data on this machine belongs to the old member. Leave that node running, and ${wipe}.`
      : `Both nodes have been the member with ID ${peer.id}. If this node is the newer one, stop the other one, and start this one again. Otherwise, ${wipe}.`,
  );
}

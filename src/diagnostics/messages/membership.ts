/**
 * Diagnostics for nodes that are joining the cluster, or that cannot take part in it as members.
 */

import { formatNodes } from "../../base/lists.ts";
import { DEFAULT_VOTER_COUNT } from "../../base/peer-spec.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { formatHourAndMinute } from "../../os/clock.ts";
import { type CommandSuggestions, SAME_OPTIONS } from "../command-suggestions.ts";
import { advice, formatCount, lines, onHost, type PeerName, formatPeer } from "../format.ts";
import type { MessageContext, MessageTable } from "../message-context.ts";
import {
  CTRL_C,
  formatMachineOf,
  formatSizeChoice,
  recoverAdvice,
  sizeThatIncludes,
} from "../remedies.ts";
import { formatMemberExists, memberExistsAdvice } from "../request-failures.ts";

/** Any of the membership diagnostics that this file describes. */
export type MembershipDiagnostic =
  | JoiningDiagnostic
  | TooFewVotersDiagnostic
  | MemberTooOldDiagnostic
  | DuplicateIdDiagnostic
  | IdInUseDiagnostic
  | NonMemberDiagnostic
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
export interface DuplicateIdDiagnostic {
  readonly type: "duplicate id";
  /** The second process. */
  readonly peer: PeerName;
}

/** Reports that the local node is shutting down because another running node has the same ID. */
export interface IdInUseDiagnostic {
  readonly type: "id in use";
  /** The node that was using the ID first. */
  readonly peer: PeerName;
  /** The time at which the other node was started. */
  readonly sinceMs: WallMs;
  /** A node ID that is not known to be in use. */
  readonly freeId: NodeId;
  /**
   * True if the cluster has been bootstrapped, so that a node with `freeId` must be added to it.
   */
  readonly isBootstrapped: boolean;
  /** True if the local node is a member of another cluster than the other node is. */
  readonly hasOtherLog: boolean;
  /** The certainty that the other node has replaced this one, or null if it has not. */
  readonly replacement: "certain" | "possible" | null;
}

/** Reports a running node that has not been added to the cluster, or that has been removed. */
export interface NonMemberDiagnostic {
  readonly type: "non-member";
  readonly id: NodeId;
  /** The IDs of the cluster's current members. */
  readonly members: readonly NodeId[];
  /** True if the node has been a member, in which case the message does not suggest adding it. */
  readonly wasRemoved?: boolean;
}

/**
 * Reports a node that cannot rejoin because the cluster has a different data directory on record
 * for its ID.
 */
export interface DataMismatchDiagnostic {
  readonly type: "data mismatch";
  readonly id: NodeId;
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
      suggestions.adminAdvice(
        "It cannot tolerate the failure of any voter. Start more nodes, then add each one by its node ID:",
        "members add ID",
      ),
    ),

  "member too old": ({ id, version, requiredVersion }) =>
    lines(
      `node ${id} runs raft ${version}, but the cluster's log requires raft ${requiredVersion} or later`,
      `The node cannot store new entries. Its data is intact. Stop it, replace its executable with the newer one, and start it again.`,
    ),

  "duplicate id": ({ peer }) =>
    lines(
      `a second node with ID ${peer.id} was started ${onHost(peer)}`,
      "If it belongs to another group, each group must restart all of its nodes with its own --cluster NAME.",
      "Otherwise, stop the second node if it is still running, or start it with a different --id.",
    ),

  "id in use": (diagnostic, context) =>
    diagnostic.replacement === null
      ? formatIdInUse(diagnostic, context)
      : formatReplaced(diagnostic, context),

  "non-member": ({ id, members, wasRemoved }, { self, cluster, suggestions, stopMethod }) => {
    const stop = (id === self ? stopMethod : null) ?? suggestions.command(`stop ${id}`);
    const place = id === self ? "" : suggestions.adminPlace;
    if (wasRemoved === true)
      return lines(
        `node ${id} was removed from cluster "${cluster}", but it is still running`,
        advice(`To stop it${place}:`, stop),
      );
    return lines(
      `node ${id} is not a member of cluster "${cluster}" (member IDs: ${members.join(", ")})`,
      advice(
        `It is running and waiting to be added. To add it, run this on ${formatMachineOf(members)}:`,
        suggestions.command(`members add ${id}`),
      ),
      stop === CTRL_C
        ? "If it should not join, stop it with Ctrl-C."
        : advice(`If it should not join, stop it${place}:`, stop),
      startOverAdvice(id, members, suggestions),
    );
  },

  "data mismatch": ({ id, createdAtMs }, { cluster, suggestions, self }) =>
    lines(
      formatMemberExists(id, cluster, createdAtMs, id === self),
      memberExistsAdvice(id, suggestions),
    ),

  "data copied": ({ id, lost }, { suggestions }) =>
    lines(
      `node ${id} cannot vote because its data directory is a copy`,
      `The directory was moved, restored or cloned. If another process still uses the original directory, node ${id} could vote twice in one term. The node will keep running without a vote.`,
      lost.length === 0
        ? advice(
            `If the original directory is no longer in use, register the copy as node ${id} by running this on the machine of any other member:`,
            suggestions.command(`members replace ${id}`),
          )
        : lines(
            `The cluster cannot register the copy as node ${id}, because it has no quorum without the original data of ${formatNodes(lost)}.`,
            recoverAdvice(id, `the machine of node ${id}`, suggestions),
          ),
    ),
};

/**
 * Explains how to get a new cluster of nodes 1 to `id`, for a user who has omitted `--size`.
 * Returns false if the IDs do not look like that mistake. In particular, the first member of a
 * restored cluster must never be told to start over.
 */
function startOverAdvice(
  id: NodeId,
  members: readonly NodeId[],
  suggestions: CommandSuggestions,
): string | false {
  const size = sizeThatIncludes(id, members);
  if (size === null || members.length < DEFAULT_VOTER_COUNT || suggestions.localSize !== null)
    return false;
  return lines(
    advice(
      `Alternatively, start over with --size ${size}, which works only for a new cluster. To do so, first stop the nodes and delete all of the cluster's data. Run this on every machine:`,
      suggestions.command("stop all"),
      suggestions.command("wipe all"),
    ),
    advice(
      `Then start each node with its own --id and ${formatSizeChoice(size)}, such as:`,
      suggestions.up(id, ` --size ${size}`),
    ),
  );
}

function formatIdInUse(
  { peer, sinceMs, freeId, isBootstrapped, hasOtherLog }: IdInUseDiagnostic,
  { cluster, suggestions }: MessageContext,
): string {
  const heading = lines(
    `node ${peer.id} of cluster "${cluster}" is already running`,
    `${capitalize(formatPeer(peer, true))} was started at ${formatHourAndMinute(sinceMs)}, and each node needs its own ID.`,
  );
  // Another ID or cluster name would start an empty node, and leave this node's log behind.
  if (hasOtherLog)
    return lines(
      heading,
      `That node belongs to a different cluster with the same name. To continue with this node's data, stop all nodes of that cluster, and start this node again ${SAME_OPTIONS}.`,
    );
  return lines(
    heading,
    advice(
      "If that node belongs to another group, choose your own cluster name, and restart all of your nodes with it:",
      suggestions.upInCluster(peer.id, "NAME"),
    ),
    advice("If that node is yours, start this node with an unused ID:", suggestions.up(freeId)),
    isBootstrapped &&
      suggestions.adminAdvice("Then add it to the cluster:", `members add ${freeId}`),
  );
}

function formatReplaced(
  { peer, replacement }: IdInUseDiagnostic,
  { cluster, suggestions }: MessageContext,
): string {
  const { id } = peer;
  const isCertain = replacement === "certain";
  return lines(
    `node ${id} of cluster "${cluster}" ${isCertain ? "was" : "may have been"} replaced, and now runs ${onHost(peer)}`,
    isCertain
      ? "Leave that node running. The data on this machine belongs to the old member."
      : `Both nodes have been the member with ID ${id}. If this node is the newer one, stop the other one, and start this one again.`,
    advice(
      isCertain ? "To delete that data:" : "If this node is the older one, delete its data:",
      suggestions.wipe(id),
    ),
  );
}

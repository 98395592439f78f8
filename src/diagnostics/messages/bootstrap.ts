/** Diagnostics for a cluster that cannot be bootstrapped from its initial members. */

import { formatList, formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { initialVotersFlag } from "../command-suggestions.ts";
import {
  advice,
  formatDay,
  formatEntryCount,
  lines,
  type PeerName,
  formatPeer,
} from "../format.ts";
import { type MessageTable, localNodeLocation } from "../message-context.ts";
import {
  recoverAdvice,
  formatMachineOf,
  formatRegainQuorumClause,
  formatSizeChoice,
  locationOf,
  sizeThatIncludes,
  START_LOCAL_SENTENCE,
  wipeAdvice,
} from "../remedies.ts";

/** Any of the bootstrap diagnostics that this file describes. */
export type BootstrapDiagnostic =
  | NotBootstrappedDiagnostic
  | InitialMembersMismatchDiagnostic
  | NotInitialMemberDiagnostic
  | OlderClusterDiagnostic
  | BootstrapConflictDiagnostic;

/** Reports that the bootstrap is waiting for some of the initial members to connect. */
export interface NotBootstrappedDiagnostic {
  readonly type: "not bootstrapped";
  /** The IDs of the initial members that have not connected yet. */
  readonly ids: readonly NodeId[];
  /** The initial voters, which a suggested command must repeat before the bootstrap. */
  readonly initialVoters?: readonly NodeId[];
}

/** Reports that the nodes were started with different lists of initial members. */
export interface InitialMembersMismatchDiagnostic {
  readonly type: "initial members mismatch";
  /** The nodes, grouped by the list that they were started with. The largest group is first. */
  readonly groups: readonly InitialVotersGroup[];
}

/**
 * Reports a node that is not an initial member and has not discovered a bootstrapped cluster to
 * join.
 */
export interface NotInitialMemberDiagnostic {
  readonly type: "not initial member";
  readonly id: NodeId;
  readonly initialVoters: readonly NodeId[];
}

/**
 * Reports that a node with the data of an older cluster prevents empty nodes from bootstrapping a
 * new cluster. The older cluster has the same name and no quorum.
 */
export interface OlderClusterDiagnostic {
  readonly type: "older cluster";
  /**
   * The other node. It is the empty node if `selfIsOlder` is true, and otherwise a member of the
   * older cluster.
   */
  readonly peer: PeerName;
  /** The time at which the older cluster was bootstrapped. Null if it is not known. */
  readonly createdAtMs: WallMs | null;
  /** The number of entries in the older cluster's log. Null if it is not known. */
  readonly entries: number | null;
  /** The IDs of the older cluster's members that are not connected. */
  readonly otherMembers: readonly NodeId[];
  /**
   * The IDs of the older cluster's voters that have restarted without their data. The list is empty
   * if the remaining voters could still form a quorum.
   */
  readonly lost: readonly NodeId[];
  /** True if the local node is a member of the older cluster, and false if it is an empty node. */
  readonly selfIsOlder: boolean;
}

/**
 * Reports that other nodes have accepted a different bootstrap record (the list of initial members)
 * than the local node. This happens if a node is wiped during the bootstrap.
 */
export interface BootstrapConflictDiagnostic {
  readonly type: "bootstrap conflict";
  /**
   * The conflicting nodes that have not become members. They have no entries, so they can be wiped.
   */
  readonly peers: readonly PeerName[];
  /** The conflicting nodes that have already become members of their cluster. */
  readonly members: readonly PeerName[];
  /** True if the local node has already become a member of its cluster. */
  readonly selfIsMember: boolean;
}

/** The nodes that were started with the same list of initial voters. */
export interface InitialVotersGroup {
  readonly initialVoters: readonly NodeId[];
  /** The IDs of the nodes that were started with this list, in ascending order. */
  readonly nodeIds: readonly NodeId[];
}

/** The function that formats the message of each bootstrap diagnostic. */
export const BOOTSTRAP_MESSAGES: MessageTable<BootstrapDiagnostic> = {
  "not bootstrapped": ({ ids, initialVoters }, { suggestions }) => {
    const start = `Start ${ids.length === 1 ? "the" : "each"} missing node on another machine or in another terminal:`;
    return lines(
      `waiting for ${formatNodes(ids)} to start`,
      "The cluster is bootstrapped when all of its initial members are running.",
      advice(
        suggestions.localSize === null ? start : START_LOCAL_SENTENCE,
        ...new Set(ids.map((id) => suggestions.upWithVoters(id, initialVoters))),
      ),
      ...(suggestions.hasEtcdPort && suggestions.localSize === null
        ? ["Add --etcd and its related options for each node that should serve etcd clients."]
        : []),
    );
  },

  "initial members mismatch": ({ groups }, { suggestions }) => {
    // Every node must recommend the same list, although each sees other groups. A longer list is
    // the more likely intent, because the usual mistake is to omit --size on one machine.
    const longest = groups
      .map(({ initialVoters }) => initialVoters)
      .toSorted((a, b) => b.length - a.length || (a.join() < b.join() ? -1 : 1))[0]!;
    const flag = initialVotersFlag(longest);
    const others = groups
      .flatMap(({ initialVoters, nodeIds }) =>
        initialVoters.join() === longest.join() ? [] : nodeIds,
      )
      .toSorted((a, b) => a - b);
    return lines(
      "cannot bootstrap the cluster because the nodes disagree on its initial members",
      ...groups.map(
        ({ initialVoters, nodeIds }) =>
          `${capitalize(formatNodes(nodeIds))} ${nodeIds.length === 1 ? "uses" : "use"} ${initialVotersFlag(initialVoters)}.`,
      ),
      "Restart the nodes that have the wrong setting with the right one.",
      others.every((id) => longest.includes(id)) &&
        advice(
          `If ${flag} is right, stop ${formatNodes(others)}, and start ${others.length === 1 ? "it" : "each"} again on its own machine, with the other options that it had:`,
          ...others.map((id) => suggestions.forLocal(null).up(id, ` ${flag}`)),
        ),
    );
  },

  "not initial member": ({ id, initialVoters }, { cluster, suggestions }) => {
    const size = sizeThatIncludes(id, initialVoters);
    const voters = `--voters ${[...initialVoters, id].toSorted((a, b) => a - b).join(",")}`;
    return lines(
      `node ${id} is not an initial member of cluster "${cluster}" (initial members: ${initialVoters.join(", ")})`,
      advice(
        `To make it one, stop all nodes before the cluster is bootstrapped. Then start each with its own --id and ${size === null ? "the same --voters" : formatSizeChoice(size)}, such as:`,
        suggestions.up(id, size === null ? ` ${voters}` : ` --size ${size}`),
      ),
      advice(
        `Or leave it running until the cluster has been bootstrapped, and then run this on ${formatMachineOf(initialVoters)}:`,
        suggestions.command(`members add ${id}`),
      ),
    );
  },

  "older cluster": (diagnostic, context) => {
    const { peer, createdAtMs, entries, otherMembers, lost, selfIsOlder } = diagnostic;
    const { cluster, suggestions, self } = context;
    const [older, empty] = selfIsOlder
      ? [`node ${self}`, formatPeer(peer)]
      : [formatPeer(peer), `node ${self}`];
    const details = [
      ...(createdAtMs === null ? [] : [`created ${formatDay(createdAtMs)}`]),
      ...(entries === null ? [] : [formatEntryCount(entries)]),
    ];
    const detailText = details.length === 0 ? "" : ` (${details.join(", ")})`;
    const olderNode = selfIsOlder ? localNodeLocation(context) : locationOf(peer);
    const emptyId = selfIsOlder ? peer.id : self;
    const keepSentence = `To keep the older cluster, ${formatRegainQuorumClause([...lost, ...otherMembers])}.`;
    return lines(
      `${older} belongs to an older cluster "${cluster}"${detailText}, but ${empty} has an empty data directory`,
      "The older cluster has no quorum, and its data prevents the bootstrap of a new one.",
      lost.length > 0
        ? lines(keepSentence, recoverAdvice(olderNode.node, olderNode.machine, suggestions))
        : suggestions.adminAdvice(
            `To keep the older cluster, ${formatRegainQuorumClause(otherMembers)}. Then add the empty node ${emptyId} in place of the old node ${emptyId}:`,
            `members replace ${emptyId}`,
          ),
      // The older cluster's node may have the last copy of the log, so the advice to wipe it comes
      // last.
      wipeAdvice("To discard the older cluster and its entries instead", olderNode, suggestions),
    );
  },

  "bootstrap conflict": ({ peers, members, selfIsMember }, context) => {
    const others = formatList([...members, ...peers].map((peer) => formatPeer(peer)));
    const locations = [
      ...(selfIsMember ? [] : [localNodeLocation(context)]),
      ...peers.map(locationOf),
    ];
    return lines(
      `there are two conflicting attempts to bootstrap cluster "${context.cluster}"`,
      `${capitalize(others)} accepted a different initial configuration than node ${context.self}. This happens if a node is wiped during the bootstrap, or if two nodes have the same ID.`,
      selfIsMember || members.length > 0
        ? "The nodes named below have not become members and have no entries, so it is safe to wipe them."
        : `Neither attempt has completed. Node ${context.self} has no entries, so it is safe to wipe it. Wipe another node only if its own output also says that it is safe.`,
      ...locations.map((location) =>
        wipeAdvice("To retry the bootstrap", location, context.suggestions),
      ),
    );
  },
};

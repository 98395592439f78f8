/**
 * Diagnostics for nodes that cannot find or reach each other, or that have incompatible settings.
 */

import { formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import type { ClusterId, NodeId } from "../../base/types.ts";
import type { RelativeVersion } from "../../discovery/beacon.ts";
import { formatDuration } from "../durations.ts";
import { clusterFlag, formatKeyLocation } from "../command-suggestions.ts";
import { advice, lines, type PeerName, formatPeer } from "../format.ts";
import type { MessageTable } from "../message-context.ts";
import { formatOtherCluster, type OtherCluster } from "../other-cluster.ts";
import { formatKeyCopyAdvice } from "./keys.ts";

/** Any of the network diagnostics that this file describes. */
export type NetworkDiagnostic =
  | VersionMismatchDiagnostic
  | KeyMismatchDiagnostic
  | MulticastBlockedDiagnostic
  | DiscoveryFailedDiagnostic
  | PeerBlockedDiagnostic
  | TimingMismatchDiagnostic
  | ClusterNameMismatchDiagnostic
  | UndiscoveredDiagnostic
  | LeaderLinkDownDiagnostic
  | FollowerLinkDownDiagnostic;

/** Reports a node with this cluster's name that uses an incompatible network protocol. */
export interface VersionMismatchDiagnostic {
  readonly type: "version mismatch";
  /** The IP address of the other node. */
  readonly host: string;
  /** Whether the other node's version is older or newer than the local version. */
  readonly version: Exclude<RelativeVersion, "same">;
}

/** Reports a node that has this cluster's name but does not accept the local key. */
export interface KeyMismatchDiagnostic {
  readonly type: "key mismatch";
  /** The IP address of the other node. */
  readonly host: string;
  /**
   * How the keys differ. The cause is "client key rejected" instead of "different keys" if the
   * local key is a client key, which only allows reads, appends and locks.
   */
  readonly cause: "different keys" | "client key rejected" | "no local key" | "no remote key";
  /** The fingerprints of both keys, and the side that has a leader, if exactly one has. */
  readonly keys?: Readonly<{ local: string; remote: string; leader: "local" | "remote" | null }>;
  /** All discovered nodes that differ in this way. `hasLeader` refers to the nodes with its key. */
  readonly nodes?: readonly Readonly<{
    id: NodeId;
    clusterId: ClusterId | null;
    fingerprint: string;
    hasLeader: boolean;
  }>[];
}

/**
 * Reports that this machine does not receive its own multicast packets. The usual cause is a
 * firewall that drops unsolicited datagrams.
 */
export interface MulticastBlockedDiagnostic {
  readonly type: "multicast blocked";
  /** The IP address of the network interface on which multicast is blocked. */
  readonly interface: string;
  /** The address to suggest for `--peers`. Null if no other machine has been discovered. */
  readonly suggestedHost: string | null;
}

/** Reports an error during discovery, such as a host name that cannot be resolved. */
export interface DiscoveryFailedDiagnostic {
  readonly type: "discovery failed";
  /** The complete error message. */
  readonly text: string;
}

/** Reports an initial member that the local node cannot reach, although another node can. */
export interface PeerBlockedDiagnostic {
  readonly type: "peer blocked";
  /** The ID of a node that can reach the blocked member. */
  readonly reachableFrom: NodeId;
  /** The ID of the initial member that the local node cannot reach. */
  readonly blockedId: NodeId;
}

/** Reports a peer whose heartbeat interval or election timeout differs from the local node's. */
export interface TimingMismatchDiagnostic {
  readonly type: "timing mismatch";
  readonly peer: PeerName;
  /** The peer's timing settings, written as flags of `raft up`. */
  readonly peerFlags: string;
  /** The local node's timing settings, written as flags of `raft up`. */
  readonly localFlags: string;
}

/**
 * Reports that nodes for which the local node is waiting were discovered under other cluster names.
 */
export interface ClusterNameMismatchDiagnostic {
  readonly type: "cluster name mismatch";
  /** One discovered node for each of the other cluster names. */
  readonly discovered: readonly OtherCluster[];
}

/** Reports expected nodes that have never responded, if discovery has found no specific cause. */
export interface UndiscoveredDiagnostic {
  readonly type: "undiscovered";
  readonly ids: readonly NodeId[];
  /** The comma-separated addresses of this machine, which the other nodes can pass to `--peers`. */
  readonly localHost: string;
}

/** Reports a member that is running but cannot communicate with the leader. */
export interface LeaderLinkDownDiagnostic {
  readonly type: "leader link down";
  readonly id: NodeId;
  readonly leader: NodeId;
  /** The IDs of the other nodes that still receive messages from the member. */
  readonly reachableFrom: readonly NodeId[];
}

/** Reports two followers that can both reach the leader, but cannot reach each other. */
export interface FollowerLinkDownDiagnostic {
  readonly type: "follower link down";
  readonly ids: readonly [NodeId, NodeId];
}

/** The ports that a firewall must allow, as the messages name them. */
const PORTS = "UDP ports 7400-7499";
/** The maximum number of other clusters that a message lists, because beacons can be forged. */
const MAX_LISTED_CLUSTERS = 3;

/** The function that formats the message of each network diagnostic. */
export const NETWORK_MESSAGES: MessageTable<NetworkDiagnostic> = {
  "version mismatch": ({ host, version }, { suggestions }) =>
    lines(
      `the node at ${host} runs ${version === "older" ? "an older" : "a newer"} version of raft with an incompatible network protocol`,
      "The two versions cannot be in one cluster, or serve each other's clients. To use the cluster of that node, use the same executable as it does.",
      version === "older"
        ? advice(
            "Do not just replace its executable. To move its data to this version, see:",
            `${suggestions.executable} help changelog move-from-an-earlier-build`,
          )
        : "Before you replace the executable of a node that has data, read the change log of the newer version.",
    ),

  "key mismatch": ({ host, cause, keys }, { self, cluster, suggestions, machine }) => {
    const node = `the node at ${host}`;
    // The command runs on another machine, where the options of this one would name wrong files.
    const clientKey = `${suggestions.executable} key client${clusterFlag(cluster)}`;
    const directions = { local: { from: machine, to: host }, remote: { from: host, to: machine } };
    switch (cause) {
      case "different keys":
        return lines(
          `${node} uses a different cluster key for "${cluster}"`,
          keys !== undefined &&
            `Its key has the fingerprint ${keys.remote}, and the key on ${machine} has ${keys.local}.`,
          "If that node belongs to another cluster, change no key file.",
          formatKeyCopyAdvice(keys?.leader ? directions[keys.leader] : null),
        );
      case "client key rejected":
        return lines(
          `${node} does not accept the client key in ${suggestions.keyFile}`,
          advice(
            `Replace that file with the client.key that this command writes on ${host} (add --key-file FILE if the node there has that option):`,
            clientKey,
          ),
        );
      case "no local key":
        return lines(
          `${node} requires a cluster key for "${cluster}", but none was found on ${machine}`,
          `Copy raft.key from ${host} to ${machine}${self === 0 ? "" : `, then restart node ${self}`}. ${formatKeyLocation(cluster)}`,
          self === 0 &&
            advice(
              `If you only need to append and read, copy a client key instead. To create one, run this on ${host}:`,
              clientKey,
            ),
        );
      case "no remote key":
        return lines(
          `${node} runs cluster "${cluster}" with no authentication, but ${machine} uses a cluster key`,
          `To use the cluster key, copy ${suggestions.keyFile} to ${host}, and restart the node there. ${formatKeyLocation(cluster)}`,
          keys?.leader !== "local" &&
            `To run without authentication instead, remove ${suggestions.keyFile} from ${machine}${self === 0 ? "" : `, and restart node ${self} with --key-file off`}.`,
        );
    }
  },

  "multicast blocked": ({ interface: interfaceAddress, suggestedHost }, { machine, self }) =>
    lines(
      `${machine} does not receive its own multicast packets on ${interfaceAddress}`,
      "Its firewall is probably dropping them, which prevents the automatic discovery of nodes.",
      // A node needs addresses on both sides, because such a firewall admits only replies.
      self === 0
        ? `Allow ${PORTS} in the firewall, or add --peers ${suggestedHost ?? "HOST"} to the command to contact another machine directly.`
        : `Allow ${PORTS} in the firewall. If you may not, add the other machines to this node's --peers, and start every other node with --peers ${interfaceAddress}`,
    ),

  "discovery failed": ({ text }) => text,

  "peer blocked": ({ reachableFrom, blockedId }, { self }) =>
    lines(
      `node ${self} cannot reach node ${blockedId}, although node ${reachableFrom} can`,
      `A firewall is probably blocking the traffic. Allow ${PORTS} on both machines.`,
    ),

  "timing mismatch": ({ peer, peerFlags, localFlags }, { self }) =>
    lines(
      `${formatPeer(peer)} and node ${self} have different timing settings`,
      `Node ${peer.id} uses ${peerFlags}.`,
      `Node ${self} uses ${localFlags}.`,
      "These settings must be the same on every node. Restart the node that has the wrong ones.",
    ),

  "cluster name mismatch": ({ discovered }, { cluster, suggestions, self, machine }) =>
    lines(
      `node ${self} and a node that it is waiting for may have been started with different cluster names`,
      `Node ${self} uses the name "${cluster}". All nodes of a cluster must use the same --cluster name.`,
      ...discovered
        .slice(0, MAX_LISTED_CLUSTERS)
        .map((other) => formatOtherCluster(other, { self, suggestions, machine })),
      discovered.length > MAX_LISTED_CLUSTERS &&
        advice(
          `To list all ${discovered.length} discovered clusters:`,
          `${suggestions.executable} clusters`,
        ),
    ),

  undiscovered: ({ ids, localHost }, { suggestions }, durationSeconds) => {
    const heading = `no response from ${formatNodes(ids)} for ${formatDuration(durationSeconds * 1_000)}`;
    const firewall = `If ${ids.length === 1 ? "it is" : "they are"} running, a firewall is probably blocking the traffic. Allow ${PORTS}`;
    if (suggestions.localSize !== null)
      return lines(heading, `${firewall} on the loopback interface.`);
    return lines(
      heading,
      `${firewall} on every machine.`,
      `If the network has no multicast, start every other node with its usual options and --peers ${localHost}`,
    );
  },

  // This message suggests no command, because the node is running and only the network is at fault.
  "leader link down": ({ id, leader, reachableFrom }) =>
    lines(
      `node ${id} is running but cannot communicate with the leader, node ${leader}`,
      reachableFrom.length > 0 &&
        `${capitalize(formatNodes(reachableFrom))} still ${reachableFrom.length === 1 ? "receives" : "receive"} messages from node ${id}.`,
      `Check the network between nodes ${id} and ${leader}, and allow ${PORTS} in both directions.`,
    ),

  "follower link down": ({ ids }) =>
    lines(
      `${formatNodes(ids)} cannot reach each other`,
      "If the current leader fails, they may be unable to elect a new one.",
      `Check the network between them, and allow ${PORTS} in both directions.`,
    ),
};

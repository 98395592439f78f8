/**
 * Diagnostics for nodes that cannot find or reach each other, or that have incompatible settings.
 */

import { formatNodes } from "../../base/lists.ts";
import type { NodeId } from "../../base/types.ts";
import type { RelativeVersion } from "../../discovery/beacon.ts";
import { formatDuration } from "../durations.ts";
import { advice, capitalized, lines, type PeerName, peerText } from "../format.ts";
import type { MessageTable } from "../message-context.ts";
import { formatOtherCluster, type OtherCluster } from "../other-cluster.ts";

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
  readonly type: "other version";
  /** The IP address of the other node. */
  readonly host: string;
  /** Whether the other node's version is older or newer than the local version. */
  readonly version: Exclude<RelativeVersion, "same">;
}

/** Reports a node that has this cluster's name but does not accept the local key. */
export interface KeyMismatchDiagnostic {
  readonly type: "other key";
  /** The IP address of the other node. */
  readonly host: string;
  /**
   * How the keys differ. The cause is "client key rejected" instead of "different keys" if the
   * local key is a client key, which only allows reads, appends and locks.
   */
  readonly keyed: "both" | "client" | "theirs" | "ours";
}

/**
 * Reports that this machine does not receive its own multicast packets. The usual cause is a
 * firewall that drops unsolicited datagrams.
 */
export interface MulticastBlockedDiagnostic {
  readonly type: "own multicast unheard";
  /** The IP address of the network interface on which multicast is blocked. */
  readonly interface: string;
  /** The address to suggest for `--peers`. Null if no other machine has been discovered. */
  readonly tryHost: string | null;
}

/** Reports an error during discovery, such as a host name that cannot be resolved. */
export interface DiscoveryFailedDiagnostic {
  readonly type: "problem";
  /** The complete error message. */
  readonly text: string;
}

/** Reports an initial member that the local node cannot reach, although another node can. */
export interface PeerBlockedDiagnostic {
  readonly type: "not between them";
  /** The ID of a node that can reach the blocked member. */
  readonly hears: NodeId;
  /** The ID of the initial member that the local node cannot reach. */
  readonly unheard: NodeId;
}

/** Reports a peer whose heartbeat interval or election timeout differs from the local node's. */
export interface TimingMismatchDiagnostic {
  readonly type: "other timings";
  readonly peer: PeerName;
  /** The peer's timing settings, written as flags of `raft up`. */
  readonly theirs: string;
  /** The local node's timing settings, written as flags of `raft up`. */
  readonly ours: string;
}

/**
 * Reports that nodes for which the local node is waiting were discovered under other cluster names.
 */
export interface ClusterNameMismatchDiagnostic {
  readonly type: "other clusters";
  /** One discovered node for each of the other cluster names. */
  readonly heard: readonly OtherCluster[];
}

/** Reports expected nodes that have never responded, if discovery has found no specific cause. */
export interface UndiscoveredDiagnostic {
  readonly type: "unheard";
  readonly ids: readonly NodeId[];
  /** The address of this machine, which the other nodes can pass to `--peers`. */
  readonly ownHost: string;
}

/** Reports a member that is running but cannot communicate with the leader. */
export interface LeaderLinkDownDiagnostic {
  readonly type: "cut off";
  readonly id: NodeId;
  readonly leader: NodeId;
  /** The IDs of the other nodes that still receive messages from the member. */
  readonly heardBy: readonly NodeId[];
}

/** Reports two followers that can both reach the leader, but cannot reach each other. */
export interface FollowerLinkDownDiagnostic {
  readonly type: "broken link";
  readonly ids: readonly [NodeId, NodeId];
}

/** The ports that a firewall must allow, as the messages name them. */
const PORTS = "UDP ports 7400-7499";
/** The maximum number of other clusters that a message lists, because beacons can be forged. */
const MAX_LISTED_CLUSTERS = 3;

/** The function that formats the message of each network diagnostic. */
export const NETWORK_MESSAGES: MessageTable<NetworkDiagnostic> = {
  "other version": ({ host, version }, { machine }) => {
    const [from, to] = version === "older" ? [machine, host] : [host, machine];
    return lines(
      `the node at ${host} runs ${version === "older" ? "an older" : "a newer"} version of raft with an incompatible network protocol`,
      `Copy the newer raft executable from ${from} to ${to}, and use it instead of the older one.`,
    );
  },

  "other key": ({ host, keyed }, { self, cluster, hints, machine }) => {
    const node = `the node at ${host}`;
    const clientKey = hints.command("key client");
    switch (keyed) {
      case "both":
        return lines(
          `${node} uses a different key for cluster "${cluster}"`,
          `If that node belongs to your cluster, use the same raft.key file on ${host} and ${machine}.`,
        );
      case "client":
        return lines(
          `${node} does not accept the client key in ${hints.keyFile}`,
          advice(
            `Replace that file with a new client key. To create one, run this on ${host}:`,
            clientKey,
          ),
        );
      case "theirs":
        return lines(
          `${node} requires a key for cluster "${cluster}", but no key was found on ${machine}`,
          `Copy raft.key from ${host} to the directory of the raft executable on ${machine}${self === 0 ? "" : `, then restart node ${self}`}.`,
          self === 0 &&
            advice(
              `If you only need to append and read, copy a client key instead. To create one, run this on ${host}:`,
              clientKey,
            ),
        );
      case "ours":
        return lines(
          `${node} runs cluster "${cluster}" with no authentication, but ${machine} uses a key`,
          `To use the key, copy ${hints.keyFile} to the directory of the raft executable on ${host}, and restart the node there.`,
          `To run without authentication instead, remove ${hints.keyFile} from ${machine}.`,
        );
    }
  },

  "own multicast unheard": ({ interface: own, tryHost }, { machine }) =>
    lines(
      `${machine} does not receive its own multicast packets on ${own}`,
      "Its firewall is probably dropping them, which prevents the automatic discovery of nodes.",
      `Allow ${PORTS} in the firewall, or add --peers ${tryHost ?? "HOST"} to the command to contact another machine directly.`,
    ),

  problem: ({ text }) => text,

  "not between them": ({ hears, unheard }, { self }) =>
    lines(
      `node ${self} cannot reach node ${unheard}, although node ${hears} can`,
      `A firewall is probably blocking the traffic. Allow ${PORTS} on both machines, or restart node ${self} with --peers HOST, where HOST is the address of node ${unheard}.`,
    ),

  "other timings": ({ peer, theirs, ours }, { self }) =>
    lines(
      `${peerText(peer)} and node ${self} have different timing settings`,
      `Node ${peer.id} uses ${theirs}.`,
      `Node ${self} uses ${ours}.`,
      "These settings must be the same on every node. Restart the node that has the wrong ones.",
    ),

  "other clusters": ({ heard }, { cluster, hints, self, machine }) =>
    lines(
      `node ${self} and a node that it is waiting for may have been started with different cluster names`,
      `Node ${self} uses the name "${cluster}". All nodes of a cluster must use the same --cluster name.`,
      ...heard
        .slice(0, MAX_LISTED_CLUSTERS)
        .map((other) => formatOtherCluster(other, { self, hints, machine })),
      heard.length > MAX_LISTED_CLUSTERS &&
        advice(`To list all ${heard.length} discovered clusters:`, `${hints.executable} clusters`),
    ),

  unheard: ({ ids, ownHost }, { hints, self }, seconds) => {
    const heading = `no response from ${formatNodes(ids)} for ${formatDuration(seconds * 1_000)}`;
    const firewall = `If ${ids.length === 1 ? "it is" : "they are"} running, a firewall is probably blocking the traffic. Allow ${PORTS}`;
    if (hints.local !== null) return lines(heading, `${firewall} on the loopback interface.`);
    const theirs = ids.map((id) => `HOST-OF-${id}`).join(",");
    return lines(
      heading,
      `${firewall} on every machine.`,
      advice(
        `Alternatively, give the machines each other's addresses with --peers. Restart node ${self} with:`,
        hints.up(self, ` --peers ${theirs}`),
      ),
      advice(
        `Then restart ${formatNodes(ids)} with:`,
        ...ids.map((id) => hints.up(id, ` --peers ${ownHost}`)),
      ),
    );
  },

  // The node is running, so no command helps.
  "cut off": ({ id, leader, heardBy }) =>
    lines(
      `node ${id} is running but cannot communicate with the leader, node ${leader}`,
      heardBy.length > 0 &&
        `${capitalized(formatNodes(heardBy))} still ${heardBy.length === 1 ? "receives" : "receive"} messages from node ${id}.`,
      `Check the network between nodes ${id} and ${leader}, and allow ${PORTS} in both directions.`,
    ),

  "broken link": ({ ids }) =>
    lines(
      `${formatNodes(ids)} cannot reach each other`,
      "If the current leader fails, they may be unable to elect a new one.",
      `Check the network between them, and allow ${PORTS} in both directions.`,
    ),
};

/**
 * Diagnostics for nodes that cannot find or reach each other, or that have incompatible settings.
 */

import { familyOf } from "../../base/hosts.ts";
import { formatNodes } from "../../base/lists.ts";
import type { ClusterId, NodeId } from "../../base/types.ts";
import type { RelativeVersion } from "../../network/discovery/beacon.ts";
import { formatDuration } from "../durations.ts";
import { formatKeyLocation } from "../command-suggestions.ts";
import { advice, formatRemoteName, lines } from "../format.ts";
import type { MessageContext, MessageTable } from "../message-context.ts";
import { guide, wordsFor } from "../remedies.ts";
import { formatKeyCopyAdvice } from "./keys.ts";

/** Any of the network diagnostics that this file describes. */
export type NetworkDiagnostic =
  | VersionMismatchDiagnostic
  | KeyMismatchDiagnostic
  | FamilyMismatchDiagnostic
  | UnusablePeerDiagnostic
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

/** Reports that the running nodes of one cluster use different IP families. */
export interface FamilyMismatchDiagnostic {
  readonly type: "family mismatch";
  readonly ipv4Ids: readonly NodeId[];
  readonly ipv6Ids: readonly NodeId[];
}

/** Reports that the local node cannot contact a peer, whose address is in the other IP family. */
export interface UnusablePeerDiagnostic {
  readonly type: "unusable peer";
  /** The peer's address, from `--peers` or from an earlier run of the node. */
  readonly host: string;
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

/** Reports nodes whose heartbeat interval or election timeout differs from that of most nodes. */
export interface TimingMismatchDiagnostic {
  readonly type: "timing mismatch";
  readonly ids: readonly NodeId[];
  /** The largest group of nodes that have the same settings. */
  readonly otherIds: readonly NodeId[];
  /** The settings of that group, written as flags of `raft up`. */
  readonly flags: string;
}

/** A node that was discovered under another cluster name. */
export interface OtherCluster {
  readonly id: NodeId;
  /**
   * The node that runs without a cluster key although the other node has one. Null if both nodes or
   * neither have a key.
   */
  readonly missingKey: "local" | "remote" | null;
  /** The IP address of the discovered node. */
  readonly host: string;
  /** The cluster name that the discovered node uses. */
  readonly cluster: string;
  /** The user and machine that run the discovered node, such as "ana@lab-08". */
  readonly userHost: string;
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

/** Reports members that are running but cannot communicate with the leader. */
export interface LeaderLinkDownDiagnostic {
  readonly type: "leader link down";
  readonly ids: readonly NodeId[];
  readonly leader: NodeId;
}

/** Reports pairs of followers that can both reach the leader, but cannot reach each other. */
export interface FollowerLinkDownDiagnostic {
  readonly type: "follower link down";
  readonly links: readonly (readonly [NodeId, NodeId])[];
}

/** The ports that a firewall must allow, as the messages name them. */
const PORTS = "UDP ports 7400-7499";
const FIREWALL_SECTION = "firewalls-and-networks-without-multicast";
/** The remedy for two nodes that have never met, because no other node knows a usable address. */
const NEVER_MET_ADVICE =
  "If they have never been in contact, as behind NAT or in containers, add the address of one to --peers of the other.";

/** The end of a sentence that tells the user of an IPv4 node how to choose IPv6. */
export const IPV6_REMEDY =
  "start every node with --listen :: and a cluster key, because the internet may be able to reach an IPv6 address.";

/** The function that formats the message of each network diagnostic. */
export const NETWORK_MESSAGES: MessageTable<NetworkDiagnostic> = {
  "version mismatch": ({ host, version }, { isProgram }) =>
    lines(
      `the node at ${host} runs ${version === "older" ? "an older" : "a newer"} version of raft with an incompatible network protocol`,
      isProgram === true
        ? `Install the version of the library that 'raft version' prints on ${host}.`
        : "Use the same executable as it does. Before you replace the executable of a node that has data, read the change log of the newer version.",
    ),

  "key mismatch": (diagnostic, context) => {
    if (context.isProgram === true) return formatProgramKeyMismatch(diagnostic, context);
    const { host, cause, keys } = diagnostic;
    const { self, cluster, suggestions, machine } = context;
    const node = `the node at ${host}`;
    const directions = { local: { from: machine, to: host }, remote: { from: host, to: machine } };
    switch (cause) {
      case "different keys":
        return lines(
          `${node} uses a different cluster key for "${cluster}"`,
          keys !== undefined &&
            `Its key has the fingerprint ${keys.remote}, and the key on ${machine} has ${keys.local}.`,
          `${formatKeyCopyAdvice(keys?.leader ? directions[keys.leader] : null)} If that node belongs to another group, change no key file.`,
        );
      case "client key rejected":
        return lines(
          `${node} does not accept the client key in ${suggestions.keyFile}`,
          `Replace that file with a new one from '${suggestions.executable} key client --cluster ${cluster}' on ${host}.`,
        );
      case "no local key":
        return lines(
          `${node} requires a cluster key for "${cluster}", but none was found on ${machine}`,
          `Copy raft.key from ${host} to ${machine}${self === 0 ? "" : `, then restart node ${self}`}. ${formatKeyLocation(cluster)}`,
          self === 0 &&
            `If you may not read that file, ask its owner for a client key from '${suggestions.executable} key client --cluster ${cluster}', and name your copy in RAFT_KEY_FILE.`,
        );
      case "no remote key":
        return lines(
          `${node} runs cluster "${cluster}" with no authentication, but ${machine} uses a cluster key`,
          `Copy ${suggestions.keyFile} to ${host}, and restart the node there. ${formatKeyLocation(cluster)}`,
          keys?.leader !== "local" &&
            `If the cluster should have no key, ${formatKeyRemoval(context)}`,
        );
    }
  },

  "family mismatch": ({ ipv4Ids, ipv6Ids }, { suggestions }) =>
    lines(
      `the nodes use different IP families: IPv6 on ${formatNodes(ipv6Ids)}, and IPv4 on ${formatNodes(ipv4Ids)}`,
      "A node talks only to the nodes of its own family, which --listen chooses.",
      `Start every node with --listen ::, or none of them. See ${guide(suggestions, "ipv6", "getting-started")}.`,
    ),

  "unusable peer": ({ host }, { self }) =>
    familyOf(host) === "IPv6"
      ? lines(
          `node ${self} uses IPv4, so it cannot contact its peer at ${host}`,
          `If the cluster should use IPv6, ${IPV6_REMEDY}`,
          "Otherwise, name an IPv4 address of another node in --peers.",
        )
      : lines(
          `node ${self} uses IPv6 because of --listen, so it cannot contact its peer at ${host}`,
          "Every node needs --listen ::. Without multicast, also name an IPv6 address of another node in --peers.",
        ),

  "multicast blocked": ({ interface: address, suggestedHost }, context) => {
    const { machine, self, suggestions, isProgram } = context;
    const host = suggestedHost ?? "HOST";
    const addPeer =
      isProgram === true
        ? `use the option peers: ["${host}"]`
        : `add --peers ${host} to the command`;
    return lines(
      `${machine} does not receive its own multicast packets on ${address}`,
      "Its firewall is probably dropping them, which prevents the automatic discovery of nodes.",
      self === 0
        ? `Allow ${PORTS} in the firewall, or ${addPeer} to contact another machine directly.`
        : `Allow ${PORTS} in the firewall. If you may not, use --peers as described in ${guide(suggestions, FIREWALL_SECTION, "getting-started")}.`,
    );
  },

  "discovery failed": ({ text }) => text,

  "peer blocked": ({ reachableFrom, blockedId }, { self }) =>
    lines(
      `node ${self} cannot reach node ${blockedId}, although node ${reachableFrom} can`,
      `A firewall may be blocking the traffic. Allow ${PORTS} on both machines.`,
      `Behind NAT or in a container, add the address of node ${blockedId} to --peers of node ${self}.`,
    ),

  "timing mismatch": ({ ids, otherIds, flags }) => {
    const { nodes, has } = wordsFor(ids);
    return lines(
      `${nodes} ${has} different timing settings than ${formatNodes(otherIds)}`,
      `They must be the same on every node. Unless you are changing them on all nodes, restart ${nodes} with ${flags}.`,
    );
  },

  "cluster name mismatch": ({ discovered }, { cluster, suggestions, self, machine }) => {
    // Only one node is named, because beacons can be forged in any number.
    const { id, host, userHost, missingKey, cluster: name } = discovered[0]!;
    const rest = discovered.length > 1 ? ` '${suggestions.executable} clusters' lists more.` : "";
    // The key file also sets the cluster name, so a node that lacks it usually has the wrong name.
    const remedies = {
      local: `node ${self} lacks the key file, which sets the name. Copy raft.key from ${host} to ${machine}, next to the executable, and restart node ${self}`,
      remote: `it lacks the key file, which sets the name. Copy ${suggestions.keyFile} from ${machine} to ${host}, next to the executable, and restart node ${id}`,
      neither: "restart the node that has the wrong name with the right --cluster",
    };
    return lines(
      `nodes ${self} and ${id} may have been started with different cluster names`,
      `Node ${self} uses "${cluster}", and node ${id} at ${host} (${formatRemoteName(userHost)}) uses "${name}".${rest}`,
      `If both are yours, ${remedies[missingKey ?? "neither"]}. Otherwise, start your own node ${id}.`,
    );
  },

  undiscovered: ({ ids, localHost }, { self, suggestions }, durationSeconds) => {
    const { nodes, they, is } = wordsFor(ids);
    return lines(
      `no response from ${nodes} for ${formatDuration(durationSeconds * 1_000)}`,
      `If ${they} ${is} running${familyOf(localHost) === "IPv6" ? " with --listen ::" : ""}, the network has no multicast, or a firewall blocks ${PORTS}.`,
      `Restart node ${self} with --peers and the address of one other node (its own is ${localHost}). The others need no restart.`,
      `If --peers does not help, as on a campus Wi-Fi or in WSL or a VM, see ${guide(suggestions, "machines-that-cannot-reach-each-other", "getting-started")}.`,
    );
  },

  "leader link down": ({ ids, leader }) => {
    const { nodes, is } = wordsFor(ids);
    return lines(
      `${nodes} ${is} running but cannot communicate with the leader, node ${leader}`,
      `Check the network between them, and allow ${PORTS} in both directions.`,
      NEVER_MET_ADVICE,
    );
  },

  "follower link down": ({ links }) =>
    lines(
      `${links.map((ids) => formatNodes(ids)).join(", and ")} cannot reach each other`,
      "If the current leader fails, they may be unable to elect a new one.",
      `Check the network between them, and allow ${PORTS} in both directions.`,
      NEVER_MET_ADVICE,
    ),
};

/**
 * Says how a node or a command stops using its key. `--key-file off` alone is not enough for a file
 * in a default place, because that value only restores the search.
 */
function formatKeyRemoval({ self, suggestions, machine }: MessageContext): string {
  if (self === 0 && suggestions.isKeyNamed) return "use --key-file off instead.";
  const restart = self === 0 ? "" : `, and restart node ${self} with --key-file off`;
  return `move ${suggestions.keyFile} away on ${machine} instead${restart}. Any other cluster that uses that file then needs --key-file FILE.`;
}

/**
 * Formats a key mismatch for a program. The remedy is a client key, because the cluster key would
 * also let the program's machine run a node and change the cluster. The message does not name the
 * program's current key file, because the key may come from the option `key`.
 */
function formatProgramKeyMismatch(
  { host, cause, keys }: KeyMismatchDiagnostic,
  { cluster, suggestions }: MessageContext,
): string {
  const node = `the node at ${host}`;
  const clientKeyAdvice = advice(
    `If that node is yours, run this command on its machine, copy the resulting client.key to this machine, and set the option keyFile or RAFT_KEY_FILE to its path:`,
    suggestions.command("key client"),
  );
  switch (cause) {
    case "no local key":
      return lines(
        `${node} requires a cluster key or client key for "${cluster}", but this program has none`,
        clientKeyAdvice,
      );
    case "client key rejected":
      return lines(`${node} does not accept this program's client key`, clientKeyAdvice);
    case "different keys":
      return lines(
        `${node} uses a different cluster key for "${cluster}"`,
        keys !== undefined &&
          `Its key has the fingerprint ${keys.remote}, and this program's key has ${keys.local}.`,
        clientKeyAdvice,
      );
    case "no remote key":
      return lines(
        `${node} runs cluster "${cluster}" with no authentication, but this program has a cluster key or client key`,
        "If that node is yours, give it the cluster key, and start it again.",
        keys?.leader !== "local" &&
          `Only if the cluster should have no cluster key, connect with the option key: unauthenticatedKey("${cluster}"), and without keyFile. The client then ignores RAFT_PEERS, so list any peers in the option peers.`,
      );
  }
}

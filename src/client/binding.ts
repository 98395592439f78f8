/**
 * Binds a client to one cluster ID, and decides what nodes of other clusters mean to it.
 *
 * A name and a key do not identify a cluster: `raft restore`, `raft recover` and a new bootstrap
 * all create another cluster under the same name. The client binds to the first cluster that shows
 * it a leader or a committed entry, and never changes. The cluster ID of a node comes from its
 * hello, and a process keeps the ID once it has one, so checking the connection checks every
 * request on it.
 */

import type { ClusterId, MonotonicMs } from "../base/types.ts";
import { type PeerName, peerText, shortId } from "../diagnostics/format.ts";
import { formatTwoClusters } from "../diagnostics/request-failures.ts";
import type { Response } from "../protocol/requests.ts";
import { whichIsSuccessor } from "../storage/directory/successor.ts";
import type { NodeConnection } from "../transport/types.ts";
import { RaftError } from "./errors.ts";
import { isUnresponsive } from "./failure-detector.ts";
import type { ClientNetwork } from "./network.ts";

/** Time that the client's own cluster has to respond after another cluster appears. */
const REPLACEMENT_GRACE_MS = 500;
/** Time that the client's own nodes have to discover a successor that the client has found. */
const SUCCESSOR_GRACE_MS = 1_500;

/** Holds the cluster ID of one client, and classifies its connections and responses by it. */
export class ClusterBinding {
  readonly #wire: ClientNetwork;
  readonly #name: string;
  #clusterId: ClusterId | null;
  /** When the client accepted the first response from its own cluster. */
  #firstResponseMs: MonotonicMs = Infinity;
  /** The time at which the client connected to a second cluster; null if there is none. */
  #contestedSinceMs: MonotonicMs | null = null;

  /** @param clusterId - The cluster to bind to, or null for the first one that responds. */
  constructor(wire: ClientNetwork, name: string, clusterId: ClusterId | null) {
    this.#wire = wire;
    this.#name = name;
    this.#clusterId = clusterId;
  }

  /** The ID of the client's cluster; null until the client is bound. */
  get clusterId(): ClusterId | null {
    return this.#clusterId;
  }

  /** Whether the client is connected to a second cluster. The caller must then poll all nodes,
   *  because `conflict` depends on which of them still respond. */
  get isContested(): boolean {
    return this.#contestedSinceMs !== null;
  }

  /** Whether the node is known to belong to the client's cluster. */
  isOwn(node: NodeConnection): boolean {
    return this.#clusterId !== null && clusterOf(node) === this.#clusterId;
  }

  /** Whether the node is known to belong to another cluster. */
  isForeign(node: NodeConnection): boolean {
    return this.#clusterId !== null && clusterOf(node) !== null && !this.isOwn(node);
  }

  /** Updates `isContested` from the current connections. */
  update(nowMs: MonotonicMs): void {
    const ids = new Set([this.#clusterId, ...this.#activeNodes().map(clusterOf)]);
    ids.delete(null);
    this.#contestedSinceMs = ids.size > 1 ? (this.#contestedSinceMs ?? nowMs) : null;
  }

  /** Returns whether the client may use a response, and binds the client if it is the first one
   *  that comes from a cluster's log. */
  accept(from: NodeConnection, response: Response, nowMs: MonotonicMs): boolean {
    if (this.#isHelloOutdated(from, response)) {
      this.#wire.reconnect(from);
      return false;
    }
    if (this.isOwn(from)) {
      this.#firstResponseMs = Math.min(this.#firstResponseMs, nowMs);
      return true;
    }
    // Operators must be able to see and stop a superseded node through any client.
    if (isSuperseded(from) && response.type !== "records" && response.type !== "entries")
      return true;
    if (this.#clusterId !== null) return !this.isForeign(from);
    if (!showsLog(from, response)) return true;
    if (this.conflict(nowMs) !== null) return false;
    this.#clusterId = clusterOf(from);
    this.#firstResponseMs = nowMs;
    this.update(nowMs);
    return true;
  }

  /** Returns the reason why no request may be sent (exit code 8): two clusters respond, or only
   *  another cluster does. Returns null otherwise. Both conditions can end. */
  conflict(nowMs: MonotonicMs): RaftError | null {
    if (this.#contestedSinceMs === null) return null;
    // A node that was last heard long before the other cluster appeared must respond first.
    const sinceMs = this.#contestedSinceMs - REPLACEMENT_GRACE_MS;
    const responsive = this.#activeNodes().filter(
      (node) => node.lastContactMs >= sinceMs && !isUnresponsive(node, nowMs),
    );
    const first = responsive.find((node) => this.isOwn(node)) ?? responsive[0];
    if (first === undefined) return null;
    if (this.isForeign(first))
      return nowMs - this.#contestedSinceMs < REPLACEMENT_GRACE_MS ? null : this.#replaced(first);
    const second = responsive.find((node) => clusterOf(node) !== clusterOf(first));
    if (second === undefined) return null;
    const newer = whichIsSuccessor(
      first.remote.hello.bootstrapRecord,
      second.remote.hello.bootstrapRecord,
    );
    // Nodes without a leader leave service as soon as they discover their successor. A client that
    // was already running waits for that, so that it reports the replacement and not a conflict.
    const mayBeReplaced = newer === 1 && this.#firstResponseMs < sinceMs;
    if (mayBeReplaced && nowMs - this.#contestedSinceMs < SUCCESSOR_GRACE_MS) return null;
    const advice = "Nothing was changed. Retry when only one of the clusters is running.";
    const details = { peers: [peerNameOf(first), peerNameOf(second)], newer } as const;
    const summary = formatTwoClusters(details, this.#name);
    return new RaftError("AMBIGUOUS_CLUSTER", summary, { details, advice });
  }

  /** Nodes that belong to a cluster which, as far as they know, has not been superseded. */
  #activeNodes(): readonly NodeConnection[] {
    return this.#wire.nodes().filter((node) => clusterOf(node) !== null && !isSuperseded(node));
  }

  /** A node sends a client its hello only in the handshake. This detects that the node has since
   *  been bootstrapped, has stopped waiting for a successor, or may have begun to wait for one. */
  #isHelloOutdated(node: NodeConnection, response: Response): boolean {
    if (clusterOf(node) === null) return showsLog(node, response);
    if (response.type !== "leader") return false;
    if (response.leader !== null) return isSuperseded(node);
    if (!this.isContested) return false;
    const { bootstrapRecord: founding, successors: children } = node.remote.hello;
    return this.#activeNodes().some(
      (other) =>
        whichIsSuccessor(other.remote.hello.bootstrapRecord, founding) === 0 &&
        !children.some(({ clusterId }) => clusterId === clusterOf(other)),
    );
  }

  #replaced(other: NodeConnection): RaftError {
    const [own, theirs] = [this.#clusterId, clusterOf(other)].map((id) => id && shortId(id));
    const summary =
      `cluster "${this.#name}" has been replaced by a new cluster with the same name\n` +
      `This client was using the old cluster (ID ${own}), which no longer responds. ` +
      `The client can reach only the new cluster (ID ${theirs}), through ${peerText(peerNameOf(other))}. ` +
      "The new cluster was restored, recovered or bootstrapped again, so it may lack entries of the old one.";
    const advice =
      "Nothing was changed, and this client will not switch to the new cluster. To use the new cluster, check what its log contains, then connect a new client.";
    return new RaftError("CLUSTER_REPLACED", summary, { advice });
  }
}

/** Whether the node waits because a successor of its cluster has been restored or recovered. */
export function isSuperseded({ remote: { hello } }: NodeConnection): boolean {
  return hello.successors.some(({ resumed }) => !resumed);
}

function clusterOf({ remote }: NodeConnection): ClusterId | null {
  return remote.hello.clusterId;
}

/** Whether the response shows that its sender has a leader or a log. */
function showsLog({ remote }: NodeConnection, response: Response): boolean {
  switch (response.type) {
    case "leader":
      return response.leader !== null || response.commitIndex > 0;
    case "status": {
      const { id, leader, commitIndex } = response.report;
      return id === remote.identity.id && (leader !== null || commitIndex > 0);
    }
    case "rejected":
      return response.leader !== null || response.code === "trimmed";
    default:
      return response.type !== "done";
  }
}

function peerNameOf({ remote: { hello, address } }: NodeConnection): PeerName {
  return { id: hello.id, userHost: hello.userHost, address, dataDir: hello.dataDir };
}

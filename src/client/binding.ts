/**
 * Binds a client to one cluster ID, and decides how the client treats the nodes of other clusters.
 *
 * A name and a key do not identify a cluster, because a restore, a recovery or a new bootstrap
 * creates another cluster with the same name. The client binds to the first cluster that shows it a
 * leader or a committed entry, and never switches. A node states its cluster ID in the handshake
 * and keeps that ID until it exits, so checking a connection covers every request on that
 * connection.
 */

import type { ClusterId, MonotonicMs } from "../base/types.ts";
import { type PeerName, formatPeer, shortId } from "../diagnostics/format.ts";
import { formatTwoClusters } from "../diagnostics/request-failures.ts";
import type { Response } from "../formats/responses.ts";
import type { NodeReport } from "../formats/status-report.ts";
import { whichIsSuccessor } from "../formats/successor.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import type { ClientNetwork } from "./environment.ts";
import { RaftError } from "./errors.ts";
import { isLate } from "./failure-detector.ts";

/** The time that the client's own cluster has to respond after another cluster appears. */
const REPLACEMENT_GRACE_MS = 500;
/**
 * The time that the nodes of the client's cluster have to discover a successor cluster (one that
 * was restored or recovered from their log) after the client has found it.
 */
const SUCCESSOR_GRACE_MS = 1_500;
/**
 * The time for which a node may seem unresponsive after the client has reconnected to it. After
 * many handshakes, the node can discard the newest session, which the client then has to replace.
 */
const RECONNECT_GRACE_MS = 1_000;

/** Holds the cluster ID of one client, and classifies its connections and responses by it. */
export class ClusterBinding {
  readonly #network: ClientNetwork;
  readonly #name: string;
  #clusterId: ClusterId | null;
  /** The time at which the client accepted the first response from its own cluster. */
  #firstResponseMs: MonotonicMs = Infinity;
  /** The time at which the client connected to a second cluster; null if there is none. */
  #contestedSinceMs: MonotonicMs | null = null;
  /** The time at which a response from the client's own cluster last made the client reconnect. */
  #reconnectedMs: MonotonicMs = -Infinity;
  /** The empty nodes whose own status reports have shown another cluster name. */
  readonly #nodesOfOtherNames = new WeakSet<NodeConnection>();

  /**
   * Creates the binding for a client of the cluster called `name`.
   *
   * @param clusterId - The cluster to bind to, or null for the first cluster that responds.
   */
  constructor(network: ClientNetwork, name: string, clusterId: ClusterId | null) {
    this.#network = network;
    this.#name = name;
    this.#clusterId = clusterId;
  }

  /** The ID of the client's cluster; null until the client is bound. */
  get clusterId(): ClusterId | null {
    return this.#clusterId;
  }

  /**
   * Whether the client is connected to a second cluster. The caller must then poll all nodes,
   * because `conflict` depends on which of them still respond.
   */
  get isContested(): boolean {
    return this.#contestedSinceMs !== null;
  }

  /** Reports whether the node is known to belong to the client's cluster. */
  isOwn(node: NodeConnection): boolean {
    return this.#clusterId !== null && clusterOf(node) === this.#clusterId;
  }

  /** Reports whether the node is known to belong to another cluster. */
  isForeign(node: NodeConnection): boolean {
    if (this.#nodesOfOtherNames.has(node)) return true;
    return this.#clusterId !== null && clusterOf(node) !== null && !this.isOwn(node);
  }

  /** Updates `isContested` from the current connections. */
  update(nowMs: MonotonicMs): void {
    const ids = new Set([this.#clusterId, ...this.#activeNodes().map(clusterOf)]);
    ids.delete(null);
    this.#contestedSinceMs = ids.size > 1 ? (this.#contestedSinceMs ?? nowMs) : null;
  }

  /**
   * Reports whether the client may use a response. If the client is not bound yet and the response
   * shows a leader or a log, binds the client to the sender's cluster.
   */
  accept(from: NodeConnection, response: Response, nowMs: MonotonicMs): boolean {
    if (this.#isHelloOutdated(from, response)) {
      // A superseded node does not count in `conflict`, so waiting for it would never end.
      if (this.isOwn(from) && !isSuperseded(from)) this.#reconnectedMs = nowMs;
      this.#network.reconnect(from);
      return false;
    }
    if (response.type === "status" && hasOtherName(from, response.report, this.#name)) {
      // A relayed report says nothing about the node that has relayed it.
      if (response.report.id === from.remote.identity.id) this.#nodesOfOtherNames.add(from);
      return false;
    }
    if (this.isOwn(from)) {
      this.#firstResponseMs = Math.min(this.#firstResponseMs, nowMs);
      return true;
    }
    // Operators must be able to inspect and stop a node whose cluster has been replaced, using any
    // client.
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

  /**
   * Returns the error that prevents the client from sending requests, or null if there is none. The
   * code is `AMBIGUOUS_CLUSTER` if two clusters respond, and `CLUSTER_REPLACED` if only another
   * cluster responds. Both conditions can end.
   */
  conflict(nowMs: MonotonicMs): RaftError | null {
    if (this.#contestedSinceMs === null) return null;
    // Ignore nodes that have not responded since shortly before the second cluster appeared.
    const sinceMs = this.#contestedSinceMs - REPLACEMENT_GRACE_MS;
    const responsive = this.#activeNodes().filter(
      (node) => node.lastContactMs >= sinceMs && !isLate(node, nowMs),
    );
    const first = responsive.find((node) => this.isOwn(node)) ?? responsive[0];
    if (first === undefined) return null;
    if (this.isForeign(first)) {
      const isTooEarly =
        nowMs - this.#contestedSinceMs < REPLACEMENT_GRACE_MS ||
        nowMs - this.#reconnectedMs < RECONNECT_GRACE_MS;
      return isTooEarly ? null : this.#replacedError(first);
    }
    const second = responsive.find((node) => clusterOf(node) !== clusterOf(first));
    if (second === undefined) return null;
    const newer = whichIsSuccessor(
      first.remote.hello.bootstrapRecord,
      second.remote.hello.bootstrapRecord,
    );
    // Nodes without a leader stop serving requests as soon as they discover a cluster that was
    // restored or recovered from theirs. A client that was already running waits for this, so that
    // it reports the replacement instead of a name conflict.
    const mayBeReplaced = newer === 1 && this.#firstResponseMs < sinceMs;
    if (mayBeReplaced && nowMs - this.#contestedSinceMs < SUCCESSOR_GRACE_MS) return null;
    const advice = "Nothing was changed. Retry when only one of the clusters is running.";
    const details = { peers: [peerNameOf(first), peerNameOf(second)], newer } as const;
    const summary = formatTwoClusters(details, this.#name);
    return new RaftError("AMBIGUOUS_CLUSTER", summary, { details, advice });
  }

  /**
   * Returns the connected nodes that belong to a cluster and do not know that it has been replaced.
   */
  #activeNodes(): readonly NodeConnection[] {
    return this.#network.nodes().filter((node) => clusterOf(node) !== null && !isSuperseded(node));
  }

  /**
   * Reports whether a response shows that the node's state has changed since the handshake, which
   * is the only time that a node describes itself to a client. The node may have been bootstrapped
   * since then, or may have started or stopped waiting because a restored or recovered cluster
   * replaced its own.
   */
  #isHelloOutdated(node: NodeConnection, response: Response): boolean {
    if (clusterOf(node) === null) return showsLog(node, response);
    if (response.type !== "leader") return false;
    if (response.leader !== null) return isSuperseded(node);
    if (!this.isContested) return false;
    const { bootstrapRecord, successors } = node.remote.hello;
    return this.#activeNodes().some(
      (other) =>
        whichIsSuccessor(other.remote.hello.bootstrapRecord, bootstrapRecord) === 0 &&
        !successors.some(({ clusterId }) => clusterId === clusterOf(other)),
    );
  }

  #replacedError(other: NodeConnection): RaftError {
    const [ownId, otherId] = [this.#clusterId, clusterOf(other)].map((id) => id && shortId(id));
    const summary =
      `cluster "${this.#name}" has been replaced by a new cluster with the same name\n` +
      `This client was using the old cluster (ID ${ownId}), which no longer responds. ` +
      `The client can reach only the new cluster (ID ${otherId}), through ${formatPeer(peerNameOf(other))}. ` +
      "The new cluster was restored, recovered or bootstrapped again, so it may lack entries of the old one.";
    const advice =
      "Nothing was changed, and this client will not switch to the new cluster. To use the new cluster, check what its log contains, then connect a new client.";
    return new RaftError("CLUSTER_REPLACED", summary, { advice });
  }
}

/**
 * Reports whether the node has stopped serving requests because a restored or recovered cluster has
 * replaced its own.
 */
export function isSuperseded({ remote: { hello } }: NodeConnection): boolean {
  return hello.successors.some(({ resumed }) => !resumed);
}

/**
 * Reports whether an empty node has sent a status report with another cluster name than `name`. The
 * transport cannot reject such a node, because its hello names no cluster (WIRE.md, rule 12).
 */
export function hasOtherName(from: NodeConnection, report: NodeReport, name: string): boolean {
  return clusterOf(from) === null && report.cluster !== name;
}

function clusterOf({ remote }: NodeConnection): ClusterId | null {
  return remote.hello.clusterId;
}

/** Reports whether the response shows that its sender has a leader or a log. */
function showsLog({ remote }: NodeConnection, response: Response): boolean {
  switch (response.type) {
    case "leader":
      return response.leader !== null || response.commitIndex > 0;
    case "status": {
      const { id, leader, commitIndex } = response.report;
      return id === remote.identity.id && (leader !== null || commitIndex > 0);
    }
    case "trace": {
      const { state } = response.report;
      return state !== null && (state.leader !== null || state.commitIndex > 0);
    }
    case "rejected":
      return response.leader !== null || response.code === "trimmed";
    default:
      return response.type !== "done";
  }
}

function peerNameOf({ remote: { hello, address } }: NodeConnection): PeerName {
  return { id: hello.id, userHost: hello.userHost, address };
}

/** The table of an endpoint's connections, with its size limits and eviction policy. */

import { assert } from "../../base/assert.ts";
import { type Address, isSameAddress } from "../../base/hosts.ts";
import type { BootId, MonotonicMs, NodeId, NodeIdentity } from "../../base/types.ts";
import type { NodeHello } from "../../formats/hello.ts";
import type { Peer } from "./peer.ts";
import { isNode, type NodeConnection } from "./types.ts";

/** The maximum number of clients that can be connected to one node. */
export const MAX_CLIENT_CONNECTIONS = 4_096;
/**
 * The maximum number of connections to nodes. A cluster has at most 16 members; the rest is for
 * non-members, nodes of other clusters, and processes that have since restarted.
 */
export const MAX_NODE_CONNECTIONS = 64;
/**
 * The time without contact after which another process with the same node ID may replace the active
 * process for that ID.
 */
export const ACTIVE_PEER_TIMEOUT_MS = 2_000;

/** A filter that selects among several connected processes that use the same node ID. */
export type NodePredicate = (identity: NodeIdentity, hello: NodeHello) => boolean;

/**
 * Indexes the connected processes by boot ID and by node ID.
 *
 * Several processes can use the same node ID, for example after a configuration mistake. One of
 * them is the *active* process for that ID, which lookups by node ID return.
 */
export class ConnectionTable {
  /** All connected nodes and clients, by boot ID. */
  readonly peers = new Map<BootId, Peer>();
  readonly #activeByNodeId = new Map<NodeId, Peer>();
  /** The connected nodes, except processes that use this node's own ID. */
  nodePeers: readonly (Peer & NodeConnection)[] = [];

  /**
   * Returns the active node at `address`. If there are several, returns the one with the latest
   * contact.
   */
  byAddress(address: Address): Peer | undefined {
    const candidates = [...this.#activeByNodeId.values()].filter(({ current }) =>
      isSameAddress(current.address, address),
    );
    return candidates.toSorted((a, b) => b.lastContactMs - a.lastContactMs)[0];
  }

  /**
   * Returns the active process for a node ID. If `matches` rejects that process, returns another
   * process with the same node ID that it accepts.
   */
  byNode(id: NodeId, matches?: NodePredicate): Peer | undefined {
    const active = this.#activeByNodeId.get(id);
    if (active === undefined || matches === undefined) return active;
    const isMatch = ({ remote }: Peer): boolean =>
      remote.kind === "node" && remote.identity.id === id && matches(remote.identity, remote.hello);
    return isMatch(active) ? active : this.nodePeers.find(isMatch);
  }

  /**
   * Adds a peer to the table. Call `maybeActivate` to make it the active process for its node ID.
   */
  add(peer: Peer): void {
    assert(!this.peers.has(peer.bootId), "a process has two connections");
    this.peers.set(peer.bootId, peer);
    if (isNode(peer) && !peer.hasDuplicateId) this.nodePeers = [...this.nodePeers, peer];
    assert(
      this.nodePeers.length <= MAX_NODE_CONNECTIONS &&
        this.peers.size <= MAX_NODE_CONNECTIONS + MAX_CLIENT_CONNECTIONS,
      "the table of connections exceeds its limit",
    );
  }

  /**
   * Closes and removes a peer. If it was the active process for its node ID, the newest other
   * process with that ID becomes active.
   */
  remove(peer: Peer): void {
    assert(this.peers.get(peer.bootId) === peer, "a connection was closed twice");
    this.nodePeers = this.nodePeers.filter((other) => other !== peer);
    peer.closed = true;
    peer.receiver.expireStalled(Infinity);
    this.peers.delete(peer.bootId);
    const id = peer.hello?.id;
    if (id === undefined || this.#activeByNodeId.get(id) !== peer) return;
    this.#activeByNodeId.delete(id);
    const next = this.nodePeers.findLast(({ remote }) => remote.identity.id === id);
    if (next !== undefined) this.#activeByNodeId.set(id, next);
  }

  /**
   * Returns the peer to evict before another node or client can be added, or null if the table is
   * not full. The choice is the longest-idle peer on the host that has the most connections.
   */
  evictionCandidate(kind: "node" | "client"): Peer | null {
    const limit = kind === "client" ? MAX_CLIENT_CONNECTIONS : MAX_NODE_CONNECTIONS;
    if (this.peers.size < limit) return null;
    const sameKind = [...this.peers.values()].filter((peer) => peer.remote.kind === kind);
    if (sameKind.length < limit) return null;
    const byHost = Map.groupBy(sameKind, ({ remote }) => remote.address.host);
    const busiestHost = [...byHost.values()].reduce((a, b) => (a.length >= b.length ? a : b));
    return busiestHost.reduce((a, b) => (a.lastContactMs <= b.lastContactMs ? a : b));
  }

  /**
   * Returns the other connected processes that ran on the same data directory as the sender of
   * `hello`.
   */
  otherBoots(hello: NodeHello): (Peer & { readonly hello: NodeHello })[] {
    return [...this.peers.values()].filter((other): other is Peer & { hello: NodeHello } => {
      if (other.hello?.id !== hello.id || other.bootId === hello.bootId) return false;
      return other.hello.incarnation === hello.incarnation;
    });
  }

  /**
   * Makes `peer` the active process for its node ID, unless the currently active process was in
   * contact recently.
   */
  maybeActivate(peer: Peer, id: NodeId, nowMs: MonotonicMs): void {
    assert(
      !peer.closed && !peer.hasDuplicateId,
      "a closed connection, or one with this node's own ID, was about to become active",
    );
    const active = this.#activeByNodeId.get(id);
    if (active === undefined || nowMs - active.lastContactMs >= ACTIVE_PEER_TIMEOUT_MS)
      this.#activeByNodeId.set(id, peer);
  }

  /**
   * Makes `peer` the active process for its node ID if the active process has become unresponsive
   * and `peer` was in contact more recently.
   */
  maybeReplaceActive(peer: Peer, nowMs: MonotonicMs): void {
    const id = peer.hello?.id;
    if (id === undefined || peer.hasDuplicateId) return;
    if (peer.lastContactMs > (this.#activeByNodeId.get(id)?.lastContactMs ?? 0))
      this.maybeActivate(peer, id, nowMs);
  }
}

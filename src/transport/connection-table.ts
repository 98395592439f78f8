/** Split from a larger file. */

import { type Address, isSameAddress } from "../base/hosts.ts";
import { groupBy } from "../base/lists.ts";
import type { BootId, MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import type { NodeHello } from "../protocol/hello.ts";
import { Peer } from "./peer.ts";
import { isNode, type NodeConnection } from "./types.ts";

/** Clients that a node hears at once. */
export const MAX_CLIENT_CONNECTIONS = 4_096;
/** Members are at most 16; the others are strangers, founders of other clusters, earlier boots. */
export const MAX_NODE_CONNECTIONS = 64;
/** Heard within this time: nothing replaces it. */
export const ACTIVE_PEER_TIMEOUT_MS = 2_000;

/** Whether that process of a node is the one that is wanted. */
export type NodePredicate = (identity: NodeIdentity, hello: NodeHello) => boolean;

/** Who was met: every process by its boot id, and for each node id the one that counts. */
export class ConnectionTable {
  readonly peers = new Map<BootId, Peer>();
  readonly #activeByNodeId = new Map<NodeId, Peer>();
  /** All but clients, and those that claim this node's own id. */
  nodePeers: readonly (Peer & NodeConnection)[] = [];

  /** Who was heard last at that address, of the processes that count for their node ids. */
  byAddress(address: Address): Peer | undefined {
    const candidates = [...this.#activeByNodeId.values()].filter(({ current }) =>
      isSameAddress(current.address, address),
    );
    return candidates.toSorted((a, b) => b.lastContactMs - a.lastContactMs)[0];
  }

  /** The process that counts for `id`; if that one does not fit, another one of that id that
   *  does. */
  byNode(id: NodeId, matches?: NodePredicate): Peer | undefined {
    const active = this.#activeByNodeId.get(id);
    if (active === undefined || matches === undefined) return active;
    const isMatch = ({ remote }: Peer): boolean =>
      remote.kind === "node" && remote.identity.id === id && matches(remote.identity, remote.hello);
    return isMatch(active) ? active : this.nodePeers.find(isMatch);
  }

  add(peer: Peer): void {
    this.peers.set(peer.bootId, peer);
    if (isNode(peer) && !peer.hasDuplicateId) this.nodePeers = [...this.nodePeers, peer];
  }

  remove(peer: Peer): void {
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

  /** Who must leave before one more of a kind is added: the longest silent of the machine that has
   *  most of them, or nobody. */
  evictionCandidate(kind: "node" | "client"): Peer | null {
    const limit = kind === "client" ? MAX_CLIENT_CONNECTIONS : MAX_NODE_CONNECTIONS;
    if (this.peers.size < limit) return null;
    const sameKind = [...this.peers.values()].filter((peer) => peer.remote.kind === kind);
    if (sameKind.length < limit) return null;
    const byHost = groupBy(sameKind, ({ remote }) => remote.address.host);
    const busiestHost = [...byHost.values()].reduce((a, b) => (a.length >= b.length ? a : b));
    return busiestHost.reduce((a, b) => (a.lastContactMs <= b.lastContactMs ? a : b));
  }

  /** Other processes on the same directory. A later one ends the earlier ones. */
  otherBoots(hello: NodeHello): (Peer & { readonly hello: NodeHello })[] {
    return [...this.peers.values()].filter((other): other is Peer & { hello: NodeHello } => {
      if (other.hello?.id !== hello.id || other.bootId === hello.bootId) return false;
      return other.hello.incarnation === hello.incarnation;
    });
  }

  /** Makes it *the* process of its node id, unless another one is alive. */
  maybeActivate(peer: Peer, id: NodeId, nowMs: MonotonicMs): void {
    const active = this.#activeByNodeId.get(id);
    if (active === undefined || nowMs - active.lastContactMs >= ACTIVE_PEER_TIMEOUT_MS)
      this.#activeByNodeId.set(id, peer);
  }

  /** Lets a live process take the place of a silent one. */
  maybeReplaceActive(peer: Peer, nowMs: MonotonicMs): void {
    const id = peer.hello?.id;
    if (id === undefined || peer.hasDuplicateId) return;
    if (peer.lastContactMs > (this.#activeByNodeId.get(id)?.lastContactMs ?? 0))
      this.maybeActivate(peer, id, nowMs);
  }
}

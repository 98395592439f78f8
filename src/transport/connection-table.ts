/** Split from a larger file. */

import { type Address, isSameAddress } from "../base/hosts.ts";
import { groupBy } from "../base/lists.ts";
import type { BootId, MonotonicMs, NodeId, NodeIdentity } from "../base/types.ts";
import type { NodeHello } from "../protocol/hello.ts";
import { Peer } from "./peer.ts";
import { isNode, type NodeConnection } from "./types.ts";

/** Clients that a node hears at once. */
export const CLIENTS_MAX = 4_096;
/** Members are at most 16; the others are strangers, founders of other clusters, earlier boots. */
export const NODES_MAX = 64;
/** Heard within this time: nothing replaces it. */
export const LIVE_MS = 2_000;

/** Whether that process of a node is the one that is wanted. */
export type Fits = (identity: NodeIdentity, hello: NodeHello) => boolean;

/** Who was met: every process by its boot id, and for each node id the one that counts. */
export class ConnectionTable {
  readonly peers = new Map<BootId, Peer>();
  readonly #nodes = new Map<NodeId, Peer>();
  /** All but clients, and those that claim this node's own id. */
  ofNodes: readonly (Peer & NodeConnection)[] = [];

  /** Who was heard last at that address, of the processes that count for their node ids. */
  at(address: Address): Peer | undefined {
    const there = [...this.#nodes.values()].filter(({ current }) =>
      isSameAddress(current.address, address),
    );
    return there.toSorted((a, b) => b.lastHeardMs - a.lastHeardMs)[0];
  }

  /** The process that counts for `id`; if that one does not fit, another one of that id that
   *  does. */
  byNode(id: NodeId, fits?: Fits): Peer | undefined {
    const placed = this.#nodes.get(id);
    if (placed === undefined || fits === undefined) return placed;
    const isIt = ({ remote }: Peer): boolean =>
      remote.kind === "node" && remote.identity.id === id && fits(remote.identity, remote.hello);
    return isIt(placed) ? placed : this.ofNodes.find(isIt);
  }

  add(peer: Peer): void {
    this.peers.set(peer.bootId, peer);
    if (isNode(peer) && !peer.double) this.ofNodes = [...this.ofNodes, peer];
  }

  remove(peer: Peer): void {
    this.ofNodes = this.ofNodes.filter((other) => other !== peer);
    peer.closed = true;
    peer.receiver.forget(Infinity);
    this.peers.delete(peer.bootId);
    const id = peer.hello?.id;
    if (id === undefined || this.#nodes.get(id) !== peer) return;
    this.#nodes.delete(id);
    const next = this.ofNodes.findLast(({ remote }) => remote.identity.id === id);
    if (next !== undefined) this.#nodes.set(id, next);
  }

  /** Who must leave before one more of a kind is added: the longest silent of the machine that has
   *  most of them, or nobody. */
  surplus(kind: "node" | "client"): Peer | null {
    const most = kind === "client" ? CLIENTS_MAX : NODES_MAX;
    if (this.peers.size < most) return null;
    const alike = [...this.peers.values()].filter((peer) => peer.remote.kind === kind);
    if (alike.length < most) return null;
    const byHost = groupBy(alike, ({ remote }) => remote.address.host);
    const crowd = [...byHost.values()].reduce((a, b) => (a.length >= b.length ? a : b));
    return crowd.reduce((a, b) => (a.lastHeardMs <= b.lastHeardMs ? a : b));
  }

  /** Other processes on the same directory. A later one ends the earlier ones. */
  otherBoots(hello: NodeHello): (Peer & { readonly hello: NodeHello })[] {
    return [...this.peers.values()].filter((other): other is Peer & { hello: NodeHello } => {
      if (other.hello?.id !== hello.id || other.bootId === hello.bootId) return false;
      return other.hello.incarnation === hello.incarnation;
    });
  }

  /** Makes it *the* process of its node id, unless another one is alive. */
  place(peer: Peer, id: NodeId, nowMs: MonotonicMs): void {
    const placed = this.#nodes.get(id);
    if (placed === undefined || nowMs - placed.lastHeardMs >= LIVE_MS) this.#nodes.set(id, peer);
  }

  /** Lets a live process take the place of a silent one. */
  tidy(peer: Peer, nowMs: MonotonicMs): void {
    const id = peer.hello?.id;
    if (id === undefined || peer.double) return;
    if (peer.lastHeardMs > (this.#nodes.get(id)?.lastHeardMs ?? 0)) this.place(peer, id, nowMs);
  }
}

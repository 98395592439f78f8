/** Which nodes can be reached, and which of them is believed to lead.
 *
 *  Discovery gives addresses to dial and nothing else; a node counts once it is met. Who leads is
 *  believed by term: a hint of a higher term wins, and a node that denies leading a term is not
 *  believed to lead that term again, whoever says so (two followers may name each other). */

import { type Address, isLoopback } from "../base/hosts.ts";
import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import { MAX_UNICAST_ADDRESSES, type DiscoveryReport } from "../discovery/discovery.ts";
import type { LeaderHint, Response } from "../protocol/responses.ts";
import { hasKeyTag, type ClusterKey } from "../transport/key.ts";
import type { Connection, NodeConnection } from "../transport/types.ts";
import { type ClusterBinding, isSuperseded } from "./binding.ts";
import type { ClientNetwork } from "./environment.ts";
import type { ReceivedReport } from "./status-reports.ts";

/** The network is asked no more often than this. */
const MIN_DISCOVERY_INTERVAL_MS = 1_000;
/** A denial of leadership is believed this long: a leader of that term may still be finding out. */
const LEADERSHIP_DENIAL_TTL_MS = 200;

/** Returns true for the nodes that may receive a request. */
export type NodeFilter = (node: NodeConnection) => boolean;

export class LeaderTracker {
  readonly binding: ClusterBinding;
  /** A filter that accepts only the nodes of the cluster to which the client is bound. */
  readonly isOwn: NodeFilter = (node) => this.binding.isOwn(node);
  /** The key in use, which changes during a key rotation. */
  key: ClusterKey;
  readonly #wire: ClientNetwork;
  readonly #onChange: () => void;
  readonly #addresses: Address[] = [];
  #lastDiscoveryMs: MonotonicMs = -Infinity;
  #leader: LeaderHint | null = null;
  /** Since when #leader is what it is. */
  #leaderSinceMs: MonotonicMs = 0;
  #denial: { readonly id: NodeId; readonly term: number; readonly untilMs: MonotonicMs } | null =
    null;
  /** The highest commitIndex heard from any node of the cluster. */
  #commitIndex: LogIndex = 0;
  /** Whoever was born then, or before, may be forgotten by now. */
  #evictedUpTo: LogIndex = 0;
  /** What each node said of itself last. */
  readonly #reports = new Map<NodeId, ReceivedReport & { readonly atMs: MonotonicMs }>();
  /** Addresses of this machine. */
  #localHosts: ReadonlySet<string> = new Set();

  /** `onChange`: a node was met, another leader is believed, or there is a `sessionStartIndex` now. */
  constructor(wire: ClientNetwork, key: ClusterKey, binding: ClusterBinding, onChange: () => void) {
    this.binding = binding;
    this.#wire = wire;
    this.key = key;
    this.#onChange = onChange;
  }

  get leader(): LeaderHint | null {
    return this.#leader;
  }

  get leaderSinceMs(): MonotonicMs {
    return this.#leaderSinceMs;
  }

  /** Since when a session is that begins now: an index that is committed. Null: none is known that
   *  is late enough. */
  get sessionStartIndex(): LogIndex | null {
    // 0 is said by who knows nothing yet; the log's first entry is nobody's.
    return this.#commitIndex > this.#evictedUpTo ? this.#commitIndex : null;
  }

  /** The cluster has forgotten a session that was born then. */
  handleSessionExpired(startIndex: LogIndex): void {
    this.#evictedUpTo = Math.max(this.#evictedUpTo, startIndex);
  }

  /** What nodes said of themselves since then, each its last words. */
  reportsSince(sinceMs: MonotonicMs): readonly (ReceivedReport & { readonly atMs: MonotonicMs })[] {
    return [...this.#reports.values()].filter(({ atMs }) => atMs >= sinceMs);
  }

  /** Also several under one id. */
  connections(): readonly NodeConnection[] {
    return this.#wire.nodes();
  }

  /** Met nodes: this machine's first, then the nearest. With `isEligible`, only those that satisfy
   *  it. Nodes in service in another cluster are never included. */
  nodes(isEligible?: NodeFilter): readonly NodeConnection[] {
    const isLocal = ({ remote: { address } }: Connection): boolean =>
      isLoopback(address.host) || this.#localHosts.has(address.host);
    return this.connections()
      .filter((node) => this.connection(node.remote.identity.id, isEligible) === node)
      .sort(
        (a, b) => Number(isLocal(b)) - Number(isLocal(a)) || (a.rttMs ?? 1e9) - (b.rttMs ?? 1e9),
      );
  }

  /** Of two processes under one id the one that was heard last: the other has ended, or will be
   *  told so. One that waits for a new cluster counts only where there is no other. */
  connection(id: NodeId, isEligible?: NodeFilter): NodeConnection | undefined {
    let best: NodeConnection | undefined;
    for (const node of this.connections()) {
      if (node.remote.identity.id !== id || isEligible?.(node) === false) continue;
      if (this.binding.isForeign(node) && !isSuperseded(node)) continue;
      if (best === undefined || isPreferred(node, best)) best = node;
    }
    return best;
  }

  /** Asks the network, whose beacons come back, and dials every known address, at most once a
   *  second. */
  discover(nowMs: MonotonicMs): void {
    if (nowMs - this.#lastDiscoveryMs < MIN_DISCOVERY_INTERVAL_MS) return;
    this.#lastDiscoveryMs = nowMs;
    this.#wire.query();
    for (const address of this.#addresses) this.#wire.dial(address);
  }

  /** Typed or remembered: dialed for as long as nodes are looked for. */
  addAddress(address: Address): void {
    if (this.#addresses.push(address) > MAX_UNICAST_ADDRESSES) this.#addresses.shift();
    this.#wire.dial(address);
  }

  dial(address: Address): void {
    this.#wire.dial(address);
  }

  handleConnected(nowMs: MonotonicMs): void {
    this.#localHosts = new Set(this.#wire.report().interfaces);
    this.binding.update(nowMs);
    this.#onChange();
  }

  /** A beacon of our cluster's name: worth one question, for anybody can make a beacon. */
  handleDiscovered({ beacon, address }: DiscoveredNode): void {
    if (beacon.cluster === this.key.cluster && !beacon.isShuttingDown) this.#wire.dial(address, 1);
  }

  /** What any answer says of the cluster. */
  handleResponse(from: NodeConnection, response: Response, nowMs: MonotonicMs): void {
    const { remote, rttMs } = from;
    // Terms and indexes mean nothing outside their cluster.
    if (this.binding.isOwn(from)) {
      if ("commitIndex" in response && response.commitIndex > this.#commitIndex) {
        const couldStartSession = this.sessionStartIndex !== null;
        this.#commitIndex = response.commitIndex;
        if (!couldStartSession && this.sessionStartIndex !== null) this.#onChange();
      }
      if (response.type === "leader") this.handleLeaderHint(response.leader, nowMs);
    }
    if (response.type !== "status") return;
    const { report: discoveryReport } = response;
    const isOwn = remote.identity.id === discoveryReport.id;
    const measured = {
      rttMs: isOwn ? rttMs : null,
      heartbeatMs: isOwn ? remote.hello.timings.heartbeatMs : null,
    };
    this.#reports.set(discoveryReport.id, { report: discoveryReport, atMs: nowMs, ...measured });
  }

  /** Handles a node's report of the current leader. */
  handleLeaderHint(hint: LeaderHint | null, nowMs: MonotonicMs): void {
    if (hint === null) return;
    const known = this.#leader;
    const denial = this.#denial;
    if (denial?.id === hint.id && denial.term === hint.term && nowMs < denial.untilMs) return;
    if (known !== null && hint.term <= known.term) {
      if (hint.id === known.id && hint.term === known.term && known.address === null)
        this.#leader = hint;
      return;
    }
    this.#leader = hint;
    this.#leaderSinceMs = nowMs;
    // Also when it seems to be met: that may have been a process before this one.
    if (hint.address !== null) this.#wire.dial(hint.address);
    this.#onChange();
  }

  /** Node `id` says that it does not lead. */
  handleNotLeader(id: NodeId, nowMs: MonotonicMs): void {
    if (this.#leader?.id !== id) return;
    this.#denial = { id, term: this.#leader.term, untilMs: nowMs + LEADERSHIP_DENIAL_TTL_MS };
    this.#leader = null;
    this.#leaderSinceMs = nowMs;
  }

  /** What discovery tried and heard. */
  discoveryReport(): DiscoveryReport {
    return this.#wire.report();
  }

  /** Whether a second cluster under this name says that it is there, and none of it was met yet. */
  hasDiscoveredOtherCluster(): boolean {
    const handleConnected = this.connections().map(({ remote }) => remote.hello.clusterId);
    return this.discoveryReport().discovered.some(({ beacon: { cluster, keyTag, clusterId } }) => {
      const hasSameNameAndKey = cluster === this.key.cluster && hasKeyTag(this.key, keyTag);
      return hasSameNameAndKey && clusterId !== null && !handleConnected.includes(clusterId);
    });
  }
}

function isPreferred(node: NodeConnection, other: NodeConnection): boolean {
  if (isSuperseded(node) !== isSuperseded(other)) return isSuperseded(other);
  return node.lastContactMs >= other.lastContactMs;
}

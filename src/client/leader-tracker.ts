/**
 * Tracks the nodes to which a client is connected, and which of them is the leader.
 *
 * Discovery only supplies addresses. A node counts as known once the handshake with it has
 * completed.
 *
 * Nodes report the leader together with its term, and the report with the highest term wins. If a
 * node denies being the leader, the tracker briefly ignores reports that name that node for the
 * same term. Otherwise two followers that name each other would redirect the client in a loop.
 */

import { type Address, externalAddress, familyOf, isLoopback } from "../base/hosts.ts";
import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { DiscoveredNode } from "../network/discovery/discovered-nodes.ts";
import { MAX_UNICAST_ADDRESSES, type DiscoveryReport } from "../network/discovery/discovery.ts";
import type { LeaderHint, Response } from "../formats/responses.ts";
import { hasKeyTag, type ClusterKey } from "../network/transport/key.ts";
import type { Connection, NodeConnection } from "../network/transport/types.ts";
import { type ClusterBinding, isSuperseded } from "./binding.ts";
import type { ClientNetwork } from "./environment.ts";
import type { ReceivedReport } from "./status/reports.ts";

/** The shortest time between two discovery queries. */
const MIN_DISCOVERY_INTERVAL_MS = 1_000;
/**
 * How long the client believes a node that denies being the leader. The time is short because the
 * node may be about to learn that it has won the election.
 */
const LEADERSHIP_DENIAL_TTL_MS = 200;

/** Returns true for the nodes that may receive a request. */
export type NodeFilter = (node: NodeConnection) => boolean;

/**
 * A client's view of the cluster: its connections, the leader, the commit index and the latest
 * status reports.
 */
export class LeaderTracker {
  readonly binding: ClusterBinding;
  /** A filter that accepts only the nodes of the cluster to which the client is bound. */
  readonly isOwn: NodeFilter = (node) => this.binding.isOwn(node);
  /** The key in use, which changes during a key rotation. */
  key: ClusterKey;
  readonly #network: ClientNetwork;
  readonly #onChange: () => void;
  /** The configured and cached addresses, which are dialed again in every round of discovery. */
  readonly #addresses: Address[] = [];
  #lastDiscoveryMs: MonotonicMs = -Infinity;
  #leader: LeaderHint | null = null;
  /** The time at which the client learned of the current leader, or learned that it has none. */
  #leaderSinceMs: MonotonicMs = 0;
  /**
   * The node that most recently denied being the leader, and the term to which the denial applies.
   */
  #denial: { readonly id: NodeId; readonly term: number; readonly untilMs: MonotonicMs } | null =
    null;
  /** The highest commit index that any node of the client's cluster has reported. */
  #commitIndex: LogIndex = 0;
  /**
   * The highest start index of a session that the cluster has reported as expired. A new session
   * must start after this index.
   */
  #evictedUpTo: LogIndex = 0;
  /** The latest status report of each node, with the time at which it arrived. */
  readonly #reports = new Map<NodeId, ReceivedReport & { readonly atMs: MonotonicMs }>();
  /** The IP addresses of the local host. */
  #localHosts: readonly string[] = [];

  /**
   * @param onChange - Called when a node connects, a new leader becomes known, or
   *   `sessionStartIndex` becomes available.
   */
  constructor(
    network: ClientNetwork,
    key: ClusterKey,
    binding: ClusterBinding,
    onChange: () => void,
  ) {
    this.binding = binding;
    this.#network = network;
    this.key = key;
    this.#onChange = onChange;
  }

  /** The leader of the highest known term. Null if the client knows of no leader. */
  get leader(): LeaderHint | null {
    return this.#leader;
  }

  /** The time at which the client learned of the current leader, or learned that it has none. */
  get leaderSinceMs(): MonotonicMs {
    return this.#leaderSinceMs;
  }

  /**
   * A committed index at which a new session can start. Null if the client knows no commit index
   * that is later than the start of every expired session.
   */
  get sessionStartIndex(): LogIndex | null {
    // A commit index of 0 is never used, because it only means that the node knows of no committed
    // entry yet.
    return this.#commitIndex > this.#evictedUpTo ? this.#commitIndex : null;
  }

  /** Records that the cluster has expired a session that started at `startIndex`. */
  handleSessionExpired(startIndex: LogIndex): void {
    this.#evictedUpTo = Math.max(this.#evictedUpTo, startIndex);
  }

  /** Returns the latest status report of each node whose report arrived at or after `sinceMs`. */
  reportsSince(sinceMs: MonotonicMs): readonly (ReceivedReport & { readonly atMs: MonotonicMs })[] {
    return [...this.#reports.values()].filter(({ atMs }) => atMs >= sinceMs);
  }

  /** Returns all connections to nodes. Several connections can have the same node ID. */
  connections(): readonly NodeConnection[] {
    return this.#network.nodes();
  }

  /** Returns the nodes that have the cluster's name, but another log than the user's own nodes. */
  unrelatedNodes(): readonly NodeConnection[] {
    return this.#network.unrelatedNodes();
  }

  /**
   * Returns one connection per node ID: local nodes first, and then in order of round-trip time.
   * Leaves out nodes that are serving another cluster.
   *
   * @param isEligible - An additional filter for the nodes.
   */
  nodes(isEligible?: NodeFilter): readonly NodeConnection[] {
    const isLocal = ({ remote: { address } }: Connection): boolean =>
      isLoopback(address.host) || this.#localHosts.includes(address.host);
    return this.connections()
      .filter((node) => this.connection(node.remote.identity.id, isEligible) === node)
      .sort(
        (a, b) => Number(isLocal(b)) - Number(isLocal(a)) || (a.rttMs ?? 1e9) - (b.rttMs ?? 1e9),
      );
  }

  /**
   * Returns the connection to node `id`, or undefined if there is none.
   *
   * If two processes have that ID, this method prefers the one with the latest contact, because the
   * other has exited or will be told to exit. A node whose cluster has been superseded is chosen
   * only if there is no other.
   */
  connection(id: NodeId, isEligible?: NodeFilter): NodeConnection | undefined {
    let best: NodeConnection | undefined;
    for (const node of this.connections()) {
      if (node.remote.identity.id !== id || isEligible?.(node) === false) continue;
      if (this.binding.isForeign(node) && !isSuperseded(node)) continue;
      if (best === undefined || isPreferred(node, best)) best = node;
    }
    return best;
  }

  /**
   * Sends a discovery query and dials every known address. Does nothing if discovery already ran in
   * the last second.
   */
  discover(nowMs: MonotonicMs): void {
    if (nowMs - this.#lastDiscoveryMs < MIN_DISCOVERY_INTERVAL_MS) return;
    this.#lastDiscoveryMs = nowMs;
    this.#network.query();
    for (const address of this.#addresses) this.#network.dial(address);
  }

  /** Dials a configured or cached address, now and in every later round of discovery. */
  addAddress(address: Address): void {
    if (this.#addresses.push(address) > MAX_UNICAST_ADDRESSES) this.#addresses.shift();
    this.#network.dial(address);
  }

  /** Starts a handshake with the node at `address`. */
  dial(address: Address): void {
    this.#network.dial(address);
  }

  /** Handles a completed handshake, or a node that is now reached at another address. */
  handleConnected(nowMs: MonotonicMs): void {
    this.#localHosts = this.#network.report().interfaces;
    this.binding.update(nowMs);
    this.#onChange();
  }

  /**
   * Dials a discovered node that has the cluster's name. Tries only once, because any host can
   * forge a discovery beacon.
   */
  handleDiscovered({ beacon, address }: DiscoveredNode): void {
    if (beacon.cluster === this.key.cluster && !beacon.isShuttingDown)
      this.#network.dial(address, 1);
  }

  /** Records the commit index, the leader or the status report that a response contains. */
  handleResponse(from: NodeConnection, response: Response, clock: Clock): void {
    const nowMs = clock.monotonicMs();
    const { remote, rttMs } = from;
    // Ignore terms and indexes from other clusters, because they are not comparable.
    if (this.binding.isOwn(from)) {
      if ("commitIndex" in response && response.commitIndex > this.#commitIndex) {
        const couldStartSession = this.sessionStartIndex !== null;
        this.#commitIndex = response.commitIndex;
        if (!couldStartSession && this.sessionStartIndex !== null) this.#onChange();
      }
      if (response.type === "leader") this.handleLeaderHint(response.leader, nowMs);
    }
    if (response.type !== "status") return;
    const { report } = response;
    const isDirect = remote.identity.id === report.id;
    const measured = {
      receivedWallMs: clock.wallMs(),
      rttMs: isDirect ? rttMs : null,
      heartbeatMs: isDirect ? remote.hello.timings.heartbeatMs : null,
    };
    const address = isDirect ? this.addressOf(from, report.address) : report.address;
    this.#reports.set(report.id, { report: { ...report, address }, atMs: nowMs, ...measured });
  }

  /**
   * Returns the address to show for a node. For a node on another machine, this is the address at
   * which the client has reached it, because `reported` may be only the node's own guess.
   */
  addressOf({ remote }: NodeConnection, reported: Address | null): Address {
    // Behind a router that translates between the families (NAT64), the address would suggest a
    // mix.
    if (reported !== null && familyOf(reported.host) !== familyOf(remote.address.host))
      return reported;
    const advertised = [reported ?? remote.address, ...remote.hello.addresses];
    return externalAddress(remote.address, advertised, this.#localHosts);
  }

  /** Handles a node's report of the current leader. */
  handleLeaderHint(hint: LeaderHint | null, nowMs: MonotonicMs): void {
    if (hint === null) return;
    const current = this.#leader;
    const denial = this.#denial;
    if (denial?.id === hint.id && denial.term === hint.term && nowMs < denial.untilMs) return;
    if (current !== null && hint.term <= current.term) {
      if (hint.id === current.id && hint.term === current.term && current.address === null)
        this.#leader = hint;
      return;
    }
    this.#leader = hint;
    this.#leaderSinceMs = nowMs;
    // Dial the leader even if a connection exists, because the connection may lead to an earlier
    // process of that node.
    if (hint.address !== null) this.#network.dial(hint.address);
    this.#onChange();
  }

  /** Handles a response in which node `id` denies being the leader. */
  handleNotLeader(id: NodeId, nowMs: MonotonicMs): void {
    if (this.#leader?.id !== id) return;
    this.#denial = { id, term: this.#leader.term, untilMs: nowMs + LEADERSHIP_DENIAL_TTL_MS };
    this.#leader = null;
    this.#leaderSinceMs = nowMs;
  }

  /** Returns the methods that discovery has tried and the nodes that it has found. */
  discoveryReport(): DiscoveryReport {
    return this.#network.report();
  }

  /**
   * Reports whether discovery has found a node with the same name and key of which the nodes in
   * `reports` may not know. It belongs to another cluster to which the client has no connection
   * yet, or it has just announced itself but has no report, as a node of the other IP family does.
   */
  hasDiscoveredOutsider(reports: readonly ReceivedReport[], nowMs: MonotonicMs): boolean {
    const connectedIds = [...this.connections(), ...this.unrelatedNodes()].map(
      ({ remote }) => remote.hello.clusterId,
    );
    return this.discoveryReport().discovered.some(({ beacon, receivedMs }) => {
      const { cluster, keyTag, clusterId, id } = beacon;
      if (cluster !== this.key.cluster || !hasKeyTag(this.key, keyTag)) return false;
      if (clusterId !== null && !connectedIds.includes(clusterId)) return true;
      const isRecent = nowMs - receivedMs < MIN_DISCOVERY_INTERVAL_MS;
      return isRecent && !reports.some(({ report }) => report.id === id);
    });
  }
}

/** Reports whether `node` is a better choice than `other`, which has the same node ID. */
function isPreferred(node: NodeConnection, other: NodeConnection): boolean {
  if (isSuperseded(node) !== isSuperseded(other)) return isSuperseded(other);
  return node.lastContactMs >= other.lastContactMs;
}

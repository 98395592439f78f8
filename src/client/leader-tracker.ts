/** Which nodes can be reached, and which of them is believed to lead.
 *
 *  Discovery gives addresses to dial and nothing else; a node counts once it is met. Who leads is
 *  believed by term: a hint of a higher term wins, and a node that denies leading a term is not
 *  believed to lead that term again, whoever says so (two followers may name each other). */

import { type Address, isLoopback } from "../base/hosts.ts";
import { groupBy } from "../base/lists.ts";
import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { type Beacon, relativeVersion } from "../discovery/beacon.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import { MAX_UNICAST_ADDRESSES, type DiscoveryReport } from "../discovery/discovery.ts";
import type { LeaderHint, Response } from "../protocol/requests.ts";
import { hasKeyTag, type ClusterKey } from "../transport/key.ts";
import type { Connection, NodeConnection } from "../transport/types.ts";
import { type ClusterBinding, isSuperseded } from "./binding.ts";
import type { ClientWire } from "./network.ts";
import type { Heard } from "./status.ts";
import type { DiscoveredCluster } from "./types.ts";

/** The network is asked no more often than this. */
const QUERY_EVERY_MS = 1_000;
/** A denial of leadership is believed this long: a leader of that term may still be finding out. */
const DENIAL_MS = 200;

/** Returns true for the nodes that may receive a request. */
export type NodeFilter = (node: NodeConnection) => boolean;

export class Finder {
  readonly binding: ClusterBinding;
  /** The key in use, which changes during a key rotation. */
  key: ClusterKey;
  readonly #wire: ClientWire;
  readonly #onChange: () => void;
  readonly #addresses: Address[] = [];
  #queriedMs: MonotonicMs = -Infinity;
  #leader: LeaderHint | null = null;
  /** Since when #leader is what it is. */
  #leaderSinceMs: MonotonicMs = 0;
  #denied: { readonly id: NodeId; readonly term: number; readonly untilMs: MonotonicMs } | null =
    null;
  /** The highest commitIndex heard from any node of the cluster. */
  #commitIndex: LogIndex = 0;
  /** Whoever was born then, or before, may be forgotten by now. */
  #evictedUpTo: LogIndex = 0;
  /** What each node said of itself last. */
  readonly #heard = new Map<NodeId, Heard & { readonly atMs: MonotonicMs }>();
  /** Addresses of this machine. */
  #ownHosts: ReadonlySet<string> = new Set();

  /** `onChange`: a node was met, another leader is believed, or there is a `sessionStart` now. */
  constructor(wire: ClientWire, key: ClusterKey, binding: ClusterBinding, onChange: () => void) {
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
  get sessionStart(): LogIndex | null {
    // 0 is said by who knows nothing yet; the log's first entry is nobody's.
    return this.#commitIndex > this.#evictedUpTo ? this.#commitIndex : null;
  }

  /** The cluster has forgotten a session that was born then. */
  forgot(bornAt: LogIndex): void {
    this.#evictedUpTo = Math.max(this.#evictedUpTo, bornAt);
  }

  /** What nodes said of themselves since then, each its last words. */
  heardSince(ms: MonotonicMs): readonly (Heard & { readonly atMs: MonotonicMs })[] {
    return [...this.#heard.values()].filter(({ atMs }) => atMs >= ms);
  }

  /** Also several under one id. */
  all(): readonly NodeConnection[] {
    return this.#wire.nodes();
  }

  /** Met nodes: this machine's first, then the nearest. With `isEligible`, only those that satisfy
   *  it. Nodes in service in another cluster are never included. */
  nodes(isEligible?: NodeFilter): readonly NodeConnection[] {
    const isLocal = ({ remote: { address } }: Connection): boolean =>
      isLoopback(address.host) || this.#ownHosts.has(address.host);
    return this.all()
      .filter((node) => this.connection(node.remote.identity.id, isEligible) === node)
      .sort(
        (a, b) => Number(isLocal(b)) - Number(isLocal(a)) || (a.rttMs ?? 1e9) - (b.rttMs ?? 1e9),
      );
  }

  /** Of two processes under one id the one that was heard last: the other has ended, or will be
   *  told so. One that waits for a new cluster counts only where there is no other. */
  connection(id: NodeId, isEligible?: NodeFilter): NodeConnection | undefined {
    let latest: NodeConnection | undefined;
    for (const node of this.all()) {
      if (node.remote.identity.id !== id || isEligible?.(node) === false) continue;
      if (this.binding.isForeign(node) && !isSuperseded(node)) continue;
      if (latest === undefined || isBefore(node, latest)) latest = node;
    }
    return latest;
  }

  /** Asks the network, whose beacons come back, and dials every known address, at most once a
   *  second. */
  look(nowMs: MonotonicMs): void {
    if (nowMs - this.#queriedMs < QUERY_EVERY_MS) return;
    this.#queriedMs = nowMs;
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

  met(nowMs: MonotonicMs): void {
    this.#ownHosts = new Set(this.#wire.report().interfaces);
    this.binding.update(nowMs);
    this.#onChange();
  }

  /** A beacon of our cluster's name: worth one question, for anybody can make a beacon. */
  hinted({ beacon, address }: DiscoveredNode): void {
    if (beacon.cluster === this.key.cluster && !beacon.isShuttingDown) this.#wire.dial(address, 1);
  }

  /** What any answer says of the cluster. */
  learn(from: NodeConnection, response: Response, nowMs: MonotonicMs): void {
    const { remote, rttMs } = from;
    // Terms and indexes mean nothing outside their cluster.
    if (this.binding.isOwn(from)) {
      if ("commitIndex" in response && response.commitIndex > this.#commitIndex) {
        const couldBegin = this.sessionStart !== null;
        this.#commitIndex = response.commitIndex;
        if (!couldBegin && this.sessionStart !== null) this.#onChange();
      }
      if (response.type === "leader") this.heardLeader(response.leader, nowMs);
    }
    if (response.type !== "status") return;
    const { report } = response;
    const isOwn = remote.identity.id === report.id;
    const measured = {
      rttMs: isOwn ? rttMs : null,
      heartbeatMs: isOwn ? remote.hello.timings.heartbeatMs : null,
    };
    this.#heard.set(report.id, { report, atMs: nowMs, ...measured });
  }

  /** Handles a node's report of the current leader. */
  heardLeader(hint: LeaderHint | null, nowMs: MonotonicMs): void {
    if (hint === null) return;
    const known = this.#leader;
    const denied = this.#denied;
    if (denied?.id === hint.id && denied.term === hint.term && nowMs < denied.untilMs) return;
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
  deniesLeading(id: NodeId, nowMs: MonotonicMs): void {
    if (this.#leader?.id !== id) return;
    this.#denied = { id, term: this.#leader.term, untilMs: nowMs + DENIAL_MS };
    this.#leader = null;
    this.#leaderSinceMs = nowMs;
  }

  /** What discovery tried and heard. */
  report(): DiscoveryReport {
    return this.#wire.report();
  }

  /** Whether a second cluster under this name says that it is there, and none of it was met yet. */
  hearsAnother(): boolean {
    const met = this.all().map(({ remote }) => remote.hello.clusterId);
    return this.report().discovered.some(({ beacon: { cluster, keyTag, clusterId } }) => {
      const isOurs = cluster === this.key.cluster && hasKeyTag(this.key, keyTag);
      return isOurs && clusterId !== null && !met.includes(clusterId);
    });
  }
}

function isBefore(node: NodeConnection, other: NodeConnection): boolean {
  if (isSuperseded(node) !== isSuperseded(other)) return isSuperseded(other);
  return node.lastContactMs >= other.lastContactMs;
}

// ---------------------------------------------------------------------------------------------
// Which clusters can be heard on this network, from beacons: for `raft clusters` and for
// errors.

/** One row per cluster name, key and cluster ID, sorted by name; nodes sorted by id. */
export function heardClusters(
  hints: readonly DiscoveredNode[],
  own: ClusterKey,
): readonly DiscoveredCluster[] {
  const groups = new Map<string, DiscoveredNode[]>();
  for (const hint of hints) {
    if (hint.beacon.isShuttingDown) continue;
    const { cluster, keyTag, wireVersion } = hint.beacon;
    const name = `${cluster} ${keyTag} ${wireVersion}`;
    groups.set(name, [...(groups.get(name) ?? []), hint]);
  }
  return [...groups.values()]
    .flatMap(splitByClusterId)
    .map((group) => oneCluster(group, own))
    .sort((a, b) => (a.cluster < b.cluster ? -1 : 1));
}

/** Separates clusters that have the same name and key. If there is only one, nodes that have no
 *  cluster ID yet are counted as part of it. */
function splitByClusterId(
  hints: readonly DiscoveredNode[],
): readonly (readonly DiscoveredNode[])[] {
  const groups = groupBy(hints, ({ beacon }) => beacon.clusterId);
  return groups.size - Number(groups.has(null)) > 1 ? [...groups.values()] : [hints];
}

/** `hints`: one at least. */
function oneCluster(hints: readonly DiscoveredNode[], own: ClusterKey): DiscoveredCluster {
  const nodes = hints.toSorted((a, b) => a.beacon.id - b.beacon.id);
  const beacons = nodes.map(({ beacon }) => beacon);
  const first = beacons[0]!;
  const { cluster, auth, keyTag } = first;
  const version = relativeVersion(first);
  return {
    cluster,
    clusterId: beacons.find(({ clusterId }) => clusterId !== null)?.clusterId ?? null,
    auth,
    keyDiffers: cluster === own.cluster && (version !== "same" || !hasKeyTag(own, keyTag)),
    version,
    leader: leaderOf(beacons),
    waitingFor: waitingFor(beacons),
    nodes: nodes.map(({ beacon, address }) => ({
      id: beacon.id,
      userHost: beacon.userHost,
      address,
    })),
  };
}

/** The leader of the highest term that anybody announces. */
function leaderOf(beacons: readonly Beacon[]): DiscoveredCluster["leader"] {
  let best: { readonly id: number; readonly term: number } | null = null;
  for (const { id, state } of beacons) {
    if (state.type !== "leader" && state.type !== "member") continue;
    const leader = state.type === "leader" ? id : state.leader;
    if (leader === null) continue;
    if (best === null || state.term > best.term) best = { id: leader, term: state.term };
  }
  if (best === null) return null;
  return { id: best.id, userHost: beacons.find(({ id }) => id === best.id)?.userHost ?? "" };
}

/** What every waiting founder misses: those that only some have not met yet are there. */
function waitingFor(beacons: readonly Beacon[]): readonly number[] {
  const heard = new Set(beacons.map(({ id }) => id));
  const missing = beacons.flatMap(({ state }) => (state.type === "waiting" ? state.for : []));
  return [...new Set(missing)].filter((id) => !heard.has(id)).sort((a, b) => a - b);
}

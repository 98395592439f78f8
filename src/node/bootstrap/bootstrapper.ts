/** Founding, admission and fencing: what the formation decides is made durable, shown and told to
 *  people here. */

import { assert } from "../../base/assert.ts";
import { isLoopback, splitUserHost } from "../../base/hosts.ts";
import type {
  ClusterId,
  BootstrapRecord,
  MonotonicMs,
  NodeId,
  WallMs,
  NodeIdentity,
} from "../../base/types.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import type { Beacon } from "../../discovery/beacon.ts";
import type { DiscoveredNode } from "../../discovery/discovered-nodes.ts";
import type { DiscoveryReport } from "../../discovery/discovery.ts";
import type { Clock } from "../../os/clock.ts";
import type { Frame } from "../../protocol/frames.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import type { Core } from "../../raft/core.ts";
import { majorityOf, votersOf } from "../../raft/membership.ts";
import type { Configuration } from "../../raft/types.ts";
import { ACTIVE_PEER_TIMEOUT_MS } from "../../transport/connection-table.ts";
import type { Endpoint } from "../../transport/endpoint.ts";
import type { Connection } from "../../transport/types.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { Emit } from "../events.ts";
import { KEEP_ALIVE_MS, type Peers } from "../peers.ts";
import type { NodeOptions } from "../types.ts";
import {
  formationFacts,
  nameOf,
  otherTimings,
  type PresentCluster,
} from "./bootstrap-diagnostics.ts";
import type { Founder } from "./bootstrap-record.ts";
import type { BootstrapState } from "./bootstrap-state.ts";
import { type Child, childrenHeard, heirOf } from "./successors.ts";
import type { SupersededReport } from "./superseded.ts";

/** Whoever is there has answered by then. */
const LISTEN_MS = 1_000;

/** Nobody is said to be waited for before. */
const ANSWERED_MS = 500;

type Shown = Configuration & Pick<NodeHello, "clusterId" | "createdAtMs">;

/** The dependencies of `Bootstrapper`. */
export interface BootstrapperDependencies {
  readonly options: Pick<NodeOptions, "key" | "timings" | "loopbackOnly">;
  readonly self: NodeIdentity;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly endpoint: Pick<Endpoint, "nodes" | "send" | "helloChanged">;
  readonly peers: Pick<Peers, "memories" | "connectionTo" | "nameOf" | "localAddress">;
  readonly directory: Pick<
    DataDirectory,
    "identity" | "clusterId" | "isCopy" | "writeFounding" | "writeChildren" | "becomeMember"
  >;
  readonly bootstrapState: BootstrapState;
  /** The source of the diagnostics for a cluster that has been superseded. */
  readonly superseded: Pick<SupersededReport, "facts">;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () =>
    | Pick<
        Core,
        | "role"
        | "leader"
        | "term"
        | "commitIndex"
        | "configuration"
        | "setAbstaining"
        | "reportRemoved"
      >
    | undefined;
  readonly emit: Emit;
}

/** Whatever comes in may make this node a member: then the founding record is returned by which it
 *  is one from now on, else null. */
export class Bootstrapper {
  readonly #deps: BootstrapperDependencies;
  /** Founders for whom a "met" event was emitted. */
  readonly #met = new Set<NodeId>();
  readonly #startedMs: MonotonicMs;
  /** For whom it was last told that this node waits. */
  #waitsFor = "";
  /** The newest committed configuration that a member of that cluster showed: an older one is late
   *  and says nothing. */
  #shown: Shown = { clusterId: null, createdAtMs: null, index: 0, members: [] };
  /** The cluster that had a leader while this node runs. */
  #living: ClusterId | null = null;
  /** Until then nobody knows whether this cluster was founded anew while the node was away. */
  #listensUntilMs: MonotonicMs = -Infinity;

  constructor(deps: BootstrapperDependencies) {
    this.#deps = deps;
    this.#startedMs = deps.clock.monotonicMs();
  }

  /** Call it when a member that was one before has begun. It listens before it votes. */
  start(): BootstrapRecord | null {
    this.#listensUntilMs = this.#deps.clock.monotonicMs() + LISTEN_MS;
    this.#heedChildren();
    return this.advance();
  }

  /** A met node's hello, first or changed. */
  handleHello(hello: NodeHello): BootstrapRecord | null {
    const { bootstrapState, emit } = this.#deps;
    // At once: all may have signed before this node looks around.
    if (this.#waits && bootstrapState.founderIds.includes(hello.id) && !this.#met.has(hello.id)) {
      this.#met.add(hello.id);
      emit({ type: "met", peer: nameOf(hello) });
    }
    return this.advance();
  }

  get #waits(): boolean {
    const { standing } = this.#deps.bootstrapState;
    return standing === "waiting" || standing === "signed";
  }

  /** A member's committed configuration. It admits this node when it names this very incarnation
   *  and no other founding is known here; else this node stands outside: wiped, doubled, removed or
   *  never let in. */
  handleMembershipNotice(
    hello: NodeHello,
    fence: Extract<Frame, { type: "membershipNotice" }>,
  ): BootstrapRecord | null {
    const { directory, bootstrapState, self, emit } = this.#deps;
    const core = this.#deps.core();
    const { clusterId, configuration } = fence;
    const { index, members } = configuration;
    if (clusterId !== (core === undefined ? hello.clusterId : directory.clusterId)) return null;
    if (clusterId === this.#shown.clusterId && index < this.#shown.index) return null;
    if (core !== undefined && core.configuration.index > index) return null;
    const { createdAtMs, bootstrapRecord: founding } = hello;
    this.#shown = { clusterId, createdAtMs, ...configuration };
    const named = members.find((member) => isSame(member, self));
    if (named === undefined) core?.reportRemoved(index);
    if (
      named === undefined ||
      !hello.isMember ||
      founding === null ||
      !bootstrapState.admits(founding)
    )
      return null;
    bootstrapState.admitted(founding);
    const record = this.#makeDurable(createdAtMs);
    emit({ type: "admitted", role: named.role });
    return record;
  }

  /** What tells a member that it is none any more. One that was let in again hears of it through
   *  its log, not by a fence. */
  get #removal(): Fact | null {
    const { self, directory } = this.#deps;
    const own = this.#deps.core()?.configuration;
    const { clusterId, createdAtMs, index, members } = this.#shown;
    const names = (of: Configuration): boolean => of.members.some((one) => isSame(one, self));
    if (own === undefined || clusterId !== directory.clusterId || names(this.#shown)) return null;
    if (own.index > index && names(own)) return null;
    const { id } = self;
    const ids = members.map((member) => member.id);
    return ids.includes(id)
      ? { type: "fenced", id, createdAtMs }
      : { type: "outside", id, members: ids };
  }

  get isNonMember(): boolean {
    return this.#removal !== null || this.#deps.directory.isCopy || this.#heir !== undefined;
  }

  get #heir(): Child | undefined {
    return heirOf(this.#deps.directory.identity.successors);
  }

  /** This node gives no vote while its cluster may be over: it waits for a child, or listens for
   *  one. That it does at its start, and while it hears no other voter, and for a moment after; but
   *  not where all members are there. */
  #heedChildren(): void {
    const { self, bootstrapState, directory, peers, endpoint, clock } = this.#deps;
    const core = this.#deps.core();
    const { bootstrapRecord: founding, successors: known } = directory.identity;
    if (core === undefined || founding === null) return;
    const nowMs = clock.monotonicMs();
    const leads = core.role === "leader";
    const children = childrenHeard(known, founding, leads, bootstrapState.processes);
    if (JSON.stringify(children) !== JSON.stringify(known)) {
      directory.writeChildren(children);
      endpoint.helloChanged(nowMs);
    }
    const { configuration } = core;
    const missing = configuration.members.filter(({ id, incarnation }) => {
      const heardMs = peers.connectionTo(id, incarnation)?.lastContactMs ?? -Infinity;
      return id !== self.id && nowMs - heardMs >= ACTIVE_PEER_TIMEOUT_MS;
    });
    const others = votersOf(configuration).filter(({ id }) => id !== self.id);
    if (others.length > 0 && others.every((voter) => missing.includes(voter)))
      this.#listensUntilMs = nowMs + LISTEN_MS;
    // Also a learner may have founded a child.
    const listens = missing.length > 0 && nowMs < this.#listensUntilMs;
    core.setAbstaining(this.#heir !== undefined || listens);
  }

  /**
   * Stops waiting for the given successor clusters, durably. The other members learn this from the
   * node's hello.
   *
   * This cannot violate Raft's guarantees within this cluster, because a waiting node only
   * withholds its vote. The risk is that a successor is still in use.
   *
   * @returns A successor with which this node had recent contact, in which case nothing is changed;
   *   otherwise null.
   */
  resume(successors: readonly ClusterId[], nowMs: MonotonicMs): ClusterId | null {
    const { directory, endpoint } = this.#deps;
    for (const { remote, lastContactMs: lastHeardMs } of endpoint.nodes()) {
      const { clusterId } = remote.hello;
      const isRunning = nowMs - lastHeardMs < KEEP_ALIVE_MS + ACTIVE_PEER_TIMEOUT_MS;
      if (isRunning && clusterId !== null && successors.includes(clusterId)) return clusterId;
    }
    directory.writeChildren(
      directory.identity.successors.map(({ clusterId, resumed }) => ({
        clusterId,
        resumed: resumed || successors.includes(clusterId),
      })),
    );
    endpoint.helloChanged(nowMs);
    return null;
  }

  /** Those who wait outside hear of it: when one is committed, and again with each keep-alive,
   *  because that word may be lost. */
  broadcastMembership(): void {
    for (const connection of this.#deps.endpoint.nodes())
      this.maybeSendMembership(connection, connection.remote.hello);
  }

  /** What stands in the way now. */
  diagnose(discovery: DiscoveryReport): readonly Fact[] {
    const { options, bootstrapState, peers, directory } = this.#deps;
    this.#heedChildren();
    const heir = this.#heir;
    if (heir !== undefined) return this.#deps.superseded.facts(heir);
    this.#tellMissing();
    const timings = otherTimings(bootstrapState.processes, options.timings);
    const { host } = peers.localAddress();
    const around = formationFacts(bootstrapState, {
      discovery,
      key: options.key,
      ownHost: isLoopback(host) && !options.loopbackOnly ? null : host,
      cluster: this.#cluster(discovery),
      unmet: discovery.discovered.filter(({ beacon: { clusterId, id, bootId } }) => {
        const isMet = peers.memories.get(id)?.hello.bootId === bootId;
        return clusterId === directory.clusterId && !isMet;
      }),
    });
    const facts = [...timings, ...around];
    const removal = this.#removal;
    // Whoever fences may be one of too few: that is told as the older cluster.
    const isTold = facts.some(({ type }) => type === "older cluster" || type === "copied");
    return removal === null || (removal.type === "fenced" && isTold) ? facts : [...facts, removal];
  }

  /** For whom this node waits: once. */
  #tellMissing(): void {
    const { self, bootstrapState, clock, emit } = this.#deps;
    // Those who run answer in that time, and may say that the cluster is there.
    const isFounded = bootstrapState.processes.some(({ isMember: member }) => member);
    const isEarly = clock.monotonicMs() < this.#startedMs + ANSWERED_MS;
    if (!this.#waits || isFounded || isEarly) return;
    const ids = bootstrapState.founderIds.filter((id) => id !== self.id && !this.#met.has(id));
    if (ids.length === 0 || this.#waitsFor === ids.join()) return;
    this.#waitsFor = ids.join();
    emit({ type: "fact", fact: { type: "not founded", ids }, seconds: 0 });
  }

  /** This node's cluster, or the one that has shown itself to it; null: none. */
  #cluster({ discovered }: DiscoveryReport): PresentCluster | null {
    const { bootstrapState, directory } = this.#deps;
    const core = this.#deps.core();
    const clusterId = core === undefined ? this.#shown.clusterId : directory.clusterId;
    if (clusterId === null) return null;
    const saysSo = ({ beacon }: DiscoveredNode): boolean =>
      beacon.clusterId === clusterId &&
      bootstrapState.processes.some(({ bootId }) => bootId === beacon.bootId) &&
      knowsLeader(beacon);
    const isLed = core === undefined ? discovered.some(saysSo) : core.leader !== null;
    if (isLed) this.#living = clusterId;
    const own = core?.configuration ?? this.#shown;
    const { members } = own.index < this.#shown.index ? this.#shown : own;
    return { clusterId, members, lives: this.#living === clusterId };
  }

  /** Goes by who is met now. Whose connection has ended is met no more, for a process that was
   *  killed says no goodbye. The others hear of it: they sign with nobody who has met two of one
   *  id. */
  advance(): BootstrapRecord | null {
    const { bootstrapState, endpoint, clock } = this.#deps;
    const before = bootstrapState.processes.length;
    bootstrapState.look(endpoint.nodes().map(({ remote }) => remote.hello));
    const record = this.#makeDurable(null);
    if (record !== null) this.#sayFounded(record);
    if (bootstrapState.processes.length < before) endpoint.helloChanged(clock.monotonicMs());
    return record;
  }

  /** What the formation has decided: before anybody hears of it, and once each. `createdAtMs`: when
   *  the cluster was founded, as the member has it that admits this node; null: now. */
  #makeDurable(createdAtMs: WallMs | null): BootstrapRecord | null {
    const { bootstrapState, directory, endpoint, clock } = this.#deps;
    const { record, member } = bootstrapState;
    const { identity } = directory;
    const becomesMember = member && !identity.member;
    if (record === null || (identity.bootstrapRecord !== null && !becomesMember)) return null;
    if (identity.bootstrapRecord === null)
      directory.writeFounding(record, createdAtMs ?? clock.wallMs());
    if (becomesMember) directory.becomeMember(record);
    endpoint.helloChanged(clock.monotonicMs());
    return becomesMember ? record : null;
  }

  #sayFounded(record: BootstrapRecord): void {
    const { peers, directory, emit } = this.#deps;
    const founders = record.initialMembers.map(({ id }) => peers.nameOf(id));
    const users = new Set(founders.map(({ userHost }) => splitUserHost(userHost ?? "").user));
    assert(directory.clusterId !== null, "founded with a cluster id");
    emit({
      type: "founded",
      cluster: record.cluster,
      clusterId: directory.clusterId,
      founders,
      canLose: founders.length - majorityOf(founders.length),
      mixed: users.size > 1,
    });
  }

  /** Shows the configuration to a node that it does not name, or that does not know yet that it
   *  does. Only a committed one is shown. */
  maybeSendMembership(connection: Connection, hello: NodeHello): void {
    const { directory, endpoint } = this.#deps;
    const core = this.#deps.core();
    const { clusterId } = directory;
    if (core === undefined || clusterId === null) return;
    const { configuration, term, commitIndex } = core;
    const named = configuration.members.find((member) => member.id === hello.id);
    const settled = named?.incarnation === hello.incarnation && hello.isMember;
    if (settled || commitIndex < configuration.index) return;
    endpoint.send(connection, { type: "membershipNotice", clusterId, term, configuration });
  }
}

function knowsLeader({ state }: Beacon): boolean {
  return state.type === "leader" || (state.type === "member" && state.leader !== null);
}

function isSame(one: Founder, other: Founder): boolean {
  return one.id === other.id && one.incarnation === other.incarnation;
}

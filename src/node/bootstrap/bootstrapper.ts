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
import { KEEP_ALIVE_INTERVAL_MS, type Peers } from "../peers.ts";
import type { NodeOptions } from "../types.ts";
import {
  diagnoseBootstrap,
  nameOf,
  diagnoseTimings,
  type ObservedCluster,
} from "./bootstrap-diagnostics.ts";
import type { InitialMember } from "./bootstrap-record.ts";
import type { BootstrapState } from "./bootstrap-state.ts";
import { type KnownSuccessor, mergeSuccessors, awaitedSuccessorOf } from "./successors.ts";
import type { SupersededReport } from "./superseded.ts";

/** Whoever is there has answered by then. */
const SUCCESSOR_WAIT_MS = 1_000;

/** Nobody is said to be waited for before. */
const WAITING_REPORT_DELAY_MS = 500;

type MembershipNotice = Configuration & Pick<NodeHello, "clusterId" | "createdAtMs">;

/** The dependencies of `Bootstrapper`. */
export interface BootstrapperDependencies {
  readonly options: Pick<NodeOptions, "key" | "timings" | "loopbackOnly">;
  readonly self: NodeIdentity;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly endpoint: Pick<Endpoint, "nodes" | "send" | "helloChanged">;
  readonly peers: Pick<Peers, "known" | "connectionTo" | "nameOf" | "localAddress">;
  readonly directory: Pick<
    DataDirectory,
    | "identity"
    | "clusterId"
    | "isCopy"
    | "writeBootstrapRecord"
    | "writeSuccessorClusters"
    | "becomeMember"
  >;
  readonly bootstrapState: BootstrapState;
  /** The source of the diagnostics for a cluster that has been superseded. */
  readonly superseded: Pick<SupersededReport, "diagnostics">;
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
  /** Founders for whom a "peer connected" event was emitted. */
  readonly #reportedConnected = new Set<NodeId>();
  readonly #startedMs: MonotonicMs;
  /** For whom it was last told that this node waits. */
  #reportedWaitingFor = "";
  /** The newest committed configuration that a member of that cluster showed: an older one is late
   *  and says nothing. */
  #latestNotice: MembershipNotice = { clusterId: null, createdAtMs: null, index: 0, members: [] };
  /** The cluster that had a leader while this node runs. */
  #activeClusterId: ClusterId | null = null;
  /** Until then nobody knows whether this cluster was founded anew while the node was away. */
  #abstainUntilMs: MonotonicMs = -Infinity;

  constructor(deps: BootstrapperDependencies) {
    this.#deps = deps;
    this.#startedMs = deps.clock.monotonicMs();
  }

  /** Call it when a member that was one before has begun. It listens before it votes. */
  start(): BootstrapRecord | null {
    this.#abstainUntilMs = this.#deps.clock.monotonicMs() + SUCCESSOR_WAIT_MS;
    this.#updateAbstention();
    return this.advance();
  }

  /** A met node's hello, first or changed. */
  handleHello(hello: NodeHello): BootstrapRecord | null {
    const { bootstrapState, emit } = this.#deps;
    // At once: all may have signed before this node looks around.
    if (
      this.#isBootstrapping &&
      bootstrapState.effectiveVoters.includes(hello.id) &&
      !this.#reportedConnected.has(hello.id)
    ) {
      this.#reportedConnected.add(hello.id);
      emit({ type: "peer connected", peer: nameOf(hello) });
    }
    return this.advance();
  }

  get #isBootstrapping(): boolean {
    const { phase: standing } = this.#deps.bootstrapState;
    return standing === "waiting" || standing === "accepted";
  }

  /** A member's committed configuration. It admits this node when it names this very incarnation
   *  and no other founding is known here; else this node stands outside: wiped, doubled, removed or
   *  never let in. */
  handleMembershipNotice(
    hello: NodeHello,
    notice: Extract<Frame, { type: "membershipNotice" }>,
  ): BootstrapRecord | null {
    const { directory, bootstrapState, self, emit } = this.#deps;
    const core = this.#deps.core();
    const { clusterId, configuration } = notice;
    const { index, members } = configuration;
    if (clusterId !== (core === undefined ? hello.clusterId : directory.clusterId)) return null;
    if (clusterId === this.#latestNotice.clusterId && index < this.#latestNotice.index) return null;
    if (core !== undefined && core.configuration.index > index) return null;
    const { createdAtMs, bootstrapRecord } = hello;
    this.#latestNotice = { clusterId, createdAtMs, ...configuration };
    const entry = members.find((member) => isSameMember(member, self));
    if (entry === undefined) core?.reportRemoved(index);
    if (
      entry === undefined ||
      !hello.isMember ||
      bootstrapRecord === null ||
      !bootstrapState.canJoin(bootstrapRecord)
    )
      return null;
    bootstrapState.join(bootstrapRecord);
    const record = this.#persist(createdAtMs);
    emit({ type: "role changed", role: entry.role });
    return record;
  }

  /** What tells a member that it is none any more. One that was let in again hears of it through
   *  its log, not by a fence. */
  get #removalDiagnostic(): Fact | null {
    const { self, directory } = this.#deps;
    const local = this.#deps.core()?.configuration;
    const { clusterId, createdAtMs, index, members } = this.#latestNotice;
    const includesSelf = (configuration: Configuration): boolean =>
      configuration.members.some((member) => isSameMember(member, self));
    if (
      local === undefined ||
      clusterId !== directory.clusterId ||
      includesSelf(this.#latestNotice)
    )
      return null;
    if (local.index > index && includesSelf(local)) return null;
    const { id } = self;
    const ids = members.map((member) => member.id);
    return ids.includes(id)
      ? { type: "fenced", id, createdAtMs }
      : { type: "outside", id, members: ids };
  }

  get isNonMember(): boolean {
    return (
      this.#removalDiagnostic !== null ||
      this.#deps.directory.isCopy ||
      this.#awaitedSuccessor !== undefined
    );
  }

  get #awaitedSuccessor(): KnownSuccessor | undefined {
    return awaitedSuccessorOf(this.#deps.directory.identity.successors);
  }

  /** This node gives no vote while its cluster may be over: it waits for a child, or listens for
   *  one. That it does at its start, and while it hears no other voter, and for a moment after; but
   *  not where all members are there. */
  #updateAbstention(): void {
    const { self, bootstrapState, directory, peers, endpoint, clock } = this.#deps;
    const core = this.#deps.core();
    const { bootstrapRecord, successors: known } = directory.identity;
    if (core === undefined || bootstrapRecord === null) return;
    const nowMs = clock.monotonicMs();
    const isLeader = core.role === "leader";
    const successors = mergeSuccessors(known, bootstrapRecord, isLeader, bootstrapState.hellos);
    if (JSON.stringify(successors) !== JSON.stringify(known)) {
      directory.writeSuccessorClusters(successors);
      endpoint.helloChanged(nowMs);
    }
    const { configuration } = core;
    const missing = configuration.members.filter(({ id, incarnation }) => {
      const contactMs = peers.connectionTo(id, incarnation)?.lastContactMs ?? -Infinity;
      return id !== self.id && nowMs - contactMs >= ACTIVE_PEER_TIMEOUT_MS;
    });
    const others = votersOf(configuration).filter(({ id }) => id !== self.id);
    if (others.length > 0 && others.every((voter) => missing.includes(voter)))
      this.#abstainUntilMs = nowMs + SUCCESSOR_WAIT_MS;
    // Also a learner may have founded a child.
    const isWaiting = missing.length > 0 && nowMs < this.#abstainUntilMs;
    core.setAbstaining(this.#awaitedSuccessor !== undefined || isWaiting);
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
      const isRunning = nowMs - lastHeardMs < KEEP_ALIVE_INTERVAL_MS + ACTIVE_PEER_TIMEOUT_MS;
      if (isRunning && clusterId !== null && successors.includes(clusterId)) return clusterId;
    }
    directory.writeSuccessorClusters(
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
    this.#updateAbstention();
    const successor = this.#awaitedSuccessor;
    if (successor !== undefined) return this.#deps.superseded.diagnostics(successor);
    this.#maybeReportWaiting();
    const timings = diagnoseTimings(bootstrapState.hellos, options.timings);
    const { host } = peers.localAddress();
    const problems = diagnoseBootstrap(bootstrapState, {
      discovery,
      key: options.key,
      localHost: isLoopback(host) && !options.loopbackOnly ? null : host,
      cluster: this.#observedCluster(discovery),
      unconnected: discovery.discovered.filter(({ beacon: { clusterId, id, bootId } }) => {
        const wasConnected = peers.known.get(id)?.hello.bootId === bootId;
        return clusterId === directory.clusterId && !wasConnected;
      }),
    });
    const diagnostics = [...timings, ...problems];
    const removal = this.#removalDiagnostic;
    // Whoever fences may be one of too few: that is told as the older cluster.
    const isCovered = diagnostics.some(({ type }) => type === "older cluster" || type === "copied");
    return removal === null || (removal.type === "fenced" && isCovered)
      ? diagnostics
      : [...diagnostics, removal];
  }

  /** For whom this node waits: once. */
  #maybeReportWaiting(): void {
    const { self, bootstrapState, clock, emit } = this.#deps;
    // Those who run answer in that time, and may say that the cluster is there.
    const isBootstrapped = bootstrapState.hellos.some(({ isMember: member }) => member);
    const isEarly = clock.monotonicMs() < this.#startedMs + WAITING_REPORT_DELAY_MS;
    if (!this.#isBootstrapping || isBootstrapped || isEarly) return;
    const ids = bootstrapState.effectiveVoters.filter(
      (id) => id !== self.id && !this.#reportedConnected.has(id),
    );
    if (ids.length === 0 || this.#reportedWaitingFor === ids.join()) return;
    this.#reportedWaitingFor = ids.join();
    emit({ type: "diagnostic", diagnostic: { type: "not founded", ids }, durationSeconds: 0 });
  }

  /** This node's cluster, or the one that has shown itself to it; null: none. */
  #observedCluster({ discovered }: DiscoveryReport): ObservedCluster | null {
    const { bootstrapState, directory } = this.#deps;
    const core = this.#deps.core();
    const clusterId = core === undefined ? this.#latestNotice.clusterId : directory.clusterId;
    if (clusterId === null) return null;
    const reportsLeader = ({ beacon }: DiscoveredNode): boolean =>
      beacon.clusterId === clusterId &&
      bootstrapState.hellos.some(({ bootId }) => bootId === beacon.bootId) &&
      knowsLeader(beacon);
    const hasLeader = core === undefined ? discovered.some(reportsLeader) : core.leader !== null;
    if (hasLeader) this.#activeClusterId = clusterId;
    const local = core?.configuration ?? this.#latestNotice;
    const { members } = local.index < this.#latestNotice.index ? this.#latestNotice : local;
    return { clusterId, members, isActive: this.#activeClusterId === clusterId };
  }

  /** Goes by who is met now. Whose connection has ended is met no more, for a process that was
   *  killed says no goodbye. The others hear of it: they sign with nobody who has met two of one
   *  id. */
  advance(): BootstrapRecord | null {
    const { bootstrapState, endpoint, clock } = this.#deps;
    const before = bootstrapState.hellos.length;
    bootstrapState.update(endpoint.nodes().map(({ remote }) => remote.hello));
    const record = this.#persist(null);
    if (record !== null) this.#reportBootstrapped(record);
    if (bootstrapState.hellos.length < before) endpoint.helloChanged(clock.monotonicMs());
    return record;
  }

  /** What the formation has decided: before anybody hears of it, and once each. `createdAtMs`: when
   *  the cluster was founded, as the member has it that admits this node; null: now. */
  #persist(createdAtMs: WallMs | null): BootstrapRecord | null {
    const { bootstrapState, directory, endpoint, clock } = this.#deps;
    const { record, isMember: member } = bootstrapState;
    const { identity } = directory;
    const becomesMember = member && !identity.member;
    if (record === null || (identity.bootstrapRecord !== null && !becomesMember)) return null;
    if (identity.bootstrapRecord === null)
      directory.writeBootstrapRecord(record, createdAtMs ?? clock.wallMs());
    if (becomesMember) directory.becomeMember(record);
    endpoint.helloChanged(clock.monotonicMs());
    return becomesMember ? record : null;
  }

  #reportBootstrapped(record: BootstrapRecord): void {
    const { peers, directory, emit } = this.#deps;
    const initialMembers = record.initialMembers.map(({ id }) => peers.nameOf(id));
    const users = new Set(initialMembers.map(({ userHost }) => splitUserHost(userHost ?? "").user));
    assert(directory.clusterId !== null, "founded with a cluster id");
    emit({
      type: "bootstrapped",
      cluster: record.cluster,
      clusterId: directory.clusterId,
      initialMembers,
      faultTolerance: initialMembers.length - majorityOf(initialMembers.length),
      hasMixedUsers: users.size > 1,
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
    const entry = configuration.members.find((member) => member.id === hello.id);
    const isUpToDate = entry?.incarnation === hello.incarnation && hello.isMember;
    if (isUpToDate || commitIndex < configuration.index) return;
    endpoint.send(connection, { type: "membershipNotice", clusterId, term, configuration });
  }
}

function knowsLeader({ state }: Beacon): boolean {
  return state.type === "leader" || (state.type === "member" && state.leader !== null);
}

function isSameMember(member: InitialMember, other: InitialMember): boolean {
  return member.id === other.id && member.incarnation === other.incarnation;
}

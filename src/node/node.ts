/**
 * The composition root of a node: creates its components and connects them.
 *
 *     bootstrapping ──bootstrap completes, or a member adds this node──> member ──> shut down
 *
 * The replica exists only from the moment when the node becomes a member, so the other components
 * receive a function that returns it.
 */

import { Histogram, LATENCY_BOUNDS_MS } from "../base/histogram.ts";
import type { Address } from "../base/hosts.ts";
import type { BootstrapRecord, MonotonicMs, NodeIdentity } from "../base/types.ts";
import type { Fact } from "../diagnostics/diagnostics.ts";
import type { Beacon } from "../discovery/beacon.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { NodeReport } from "../protocol/status-report.ts";
import type { CoreEvent } from "../raft/ready.ts";
import { Endpoint } from "../transport/endpoint.ts";
import type { UdpSocket } from "../transport/types.ts";
import { Announcer } from "./announcer.ts";
import { BootstrapState } from "./bootstrap/bootstrap-state.ts";
import { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import { SupersededReport } from "./bootstrap/superseded.ts";
import type { DataDirectory } from "./data-directory.ts";
import { DiagnosticTracker } from "./diagnostic-tracker.ts";
import { Dispatcher } from "./dispatcher.ts";
import type { NodeEnvironment } from "./environment.ts";
import { EventLoop } from "./event-loop.ts";
import type { NodeEnd, Emit } from "./events.ts";
import { Maintenance } from "./maintenance.ts";
import { MemberWatch } from "./member-watch.ts";
import { collectMetrics } from "./metrics.ts";
import { OutgoingRequests } from "./outgoing-requests.ts";
import { PauseMonitor } from "./pause-monitor.ts";
import { Peers } from "./peers.ts";
import { Replica } from "./replica/replica.ts";
import { RequestRouter } from "./request-router.ts";
import { LoopScheduler } from "./scheduler.ts";
import { SelfDescription } from "./self-description.ts";
import { Shutdown } from "./shutdown.ts";
import { formatCoreEvent } from "./trace.ts";
import type { NodeMetrics, NodeStats, RunningNode, NodeOptions } from "./types.ts";

/** The resources that `startNode` acquires before it creates a node. */
export interface NodeResources {
  readonly env: NodeEnvironment;
  /** The data directory, already locked. */
  readonly directory: DataDirectory;
  /** The socket for all encrypted traffic. Its host may be 0.0.0.0. */
  readonly socket: UdpSocket;
  /** The node ID, the incarnation of the data directory and the boot ID of this process. */
  readonly self: NodeIdentity;
  readonly emit: Emit;
}

/** One running node. It owns the replica and all other components. */
export class RaftNode implements RunningNode {
  /** The receiver of all network input. */
  readonly dispatcher: Dispatcher;
  /** The loop that acts on the input and drives the replica. */
  readonly loop: EventLoop;
  readonly #options: NodeOptions;
  readonly #resources: NodeResources;
  readonly #maxDatagramBytes: (address: Address) => number;
  readonly #receiveWindowBytes: number;
  readonly #endpoint: Endpoint;
  readonly #outgoing: OutgoingRequests;
  readonly #scheduler: LoopScheduler;
  readonly #diagnostics = new DiagnosticTracker();
  readonly #peers: Peers;
  readonly #description: SelfDescription;
  readonly #shutdown: Shutdown;
  readonly #bootstrapper: Bootstrapper;
  readonly #router: RequestRouter;
  readonly #announcer: Announcer;
  readonly #maintenance: Maintenance;
  #discovery: Discovery | null = null;
  #replica: Replica | null = null;
  #memberWatch: MemberWatch | null = null;
  #leaderChanges = 0;

  constructor(options: NodeOptions, resources: NodeResources) {
    const { env, directory, socket, self, emit } = resources;
    const { clock, userHost } = env;
    const { entropy } = env.discovery;
    const { id, key, listen, timings } = options;
    const { identity } = directory;
    const receiveWindowBytes = Math.floor(socket.receiveBufferBytes / 2);
    const maxDatagramBytes = env.datagramSizeLimits(options.mtuBytes);
    const localHosts = () => (listen === null ? env.localHosts(options.loopbackOnly) : [listen]);
    const replica = () => this.#replica;
    const core = () => this.#replica?.core;
    const log = () => this.#replica?.log;
    const discovery = () => this.#discovery;
    const startReplica = this.#startReplica.bind(this);
    const diagnostics = this.#diagnostics;

    const endpoint = new Endpoint({
      key,
      self: { kind: "node", identity: self },
      entropy,
      receiveWindowBytes,
      maxDatagramBytes,
      hello: () => this.#description.hello(),
      pendingRequestBytes: () => this.#replica?.appends.pendingRequestBytes ?? 0,
      transmit: (datagram, address, plaintext) => socket.send(datagram, address, plaintext),
      onHello: (connection, hello, isNew) => this.dispatcher.handleHello(connection, hello, isNew),
      onFrame: (connection, frame, nowMs) => this.dispatcher.handleFrame(connection, frame, nowMs),
      onDuplicateId: (hello, address, isRepeated) =>
        this.#shutdown.handleDuplicateId(hello, address, isRepeated),
    });
    const bootstrapState = new BootstrapState({
      cluster: key.cluster,
      id,
      incarnation: self.incarnation,
      initialVoters: options.initialVoters,
      record: identity.bootstrapRecord,
      isMember: identity.member,
    });
    const pauses = new PauseMonitor(timings.electionMinMs - timings.heartbeatMs, env.cpuTimeMs);
    const scheduler = new LoopScheduler(clock, pauses, () => this.loop.runIteration());
    const outgoing = new OutgoingRequests(endpoint);
    const peers = new Peers({
      options,
      userHost,
      localHosts,
      socket,
      endpoint,
      directory,
      core,
    });
    const announcer = new Announcer({ peers, discovery, core });
    const description = new SelfDescription({
      options,
      self,
      userHost,
      localHosts,
      receiveWindowBytes,
      clock,
      socket,
      endpoint,
      peers,
      directory,
      bootstrapState,
      diagnostics,
      pauses,
      replica,
    });
    const shutdown = new Shutdown({
      options,
      clock,
      socket,
      endpoint,
      peers,
      directory,
      scheduler,
      description,
      discovery,
      core,
      log,
      emit,
    });
    const superseded = new SupersededReport({ options, clock, endpoint, outgoing, directory, log });
    const bootstrapper = new Bootstrapper({
      options,
      self,
      clock,
      endpoint,
      peers,
      directory,
      bootstrapState,
      superseded,
      core,
      emit,
    });
    const router = new RequestRouter({
      self,
      userHost,
      clock,
      endpoint,
      peers,
      outgoing,
      directory,
      bootstrapState,
      bootstrapper,
      description,
      shutdown,
      replica,
      emit,
    });
    const maintenance = new Maintenance({
      endpoint,
      peers,
      directory,
      outgoing,
      router,
      bootstrapper,
      diagnostics,
      diagnose: (nowMs) => this.#diagnose(nowMs),
      core,
      startReplica,
      emit,
    });
    this.dispatcher = new Dispatcher({
      options,
      clock,
      socket,
      endpoint,
      peers,
      router,
      outgoing,
      bootstrapper,
      maintenance,
      scheduler,
      shutdown,
      discovery,
      replica,
      startReplica,
      emit,
    });
    this.loop = new EventLoop({
      clock,
      endpoint,
      scheduler,
      pauses,
      maintenance,
      announcer,
      replica,
      onCoreEvent: (event, nowMs) => this.#handleCoreEvent(event, nowMs),
      emit,
    });

    this.#options = options;
    this.#resources = resources;
    this.#maxDatagramBytes = maxDatagramBytes;
    this.#receiveWindowBytes = receiveWindowBytes;
    this.#endpoint = endpoint;
    this.#outgoing = outgoing;
    this.#scheduler = scheduler;
    this.#peers = peers;
    this.#description = description;
    this.#shutdown = shutdown;
    this.#bootstrapper = bootstrapper;
    this.#router = router;
    this.#announcer = announcer;
    this.#maintenance = maintenance;
  }

  /** The local replica. Null until this node has bootstrapped or joined a cluster. */
  get replica(): Replica | null {
    return this.#replica;
  }

  /** A promise that resolves with the reason when the node has ended. */
  get ended(): Promise<NodeEnd> {
    return this.#shutdown.ended;
  }

  /** The address at which other nodes and clients can reach this node. */
  get address(): Address {
    return this.#peers.localAddress();
  }

  /**
   * Opens the log if this node is already a member, and schedules the first iteration.
   *
   * @throws {StartError} If the log in the data directory cannot be used.
   */
  start(discovery: Discovery): void {
    this.#discovery = discovery;
    const { identity, isCopy } = this.#resources.directory;
    if (identity.member || isCopy) this.#startReplica(identity.bootstrapRecord);
    this.enter(() => this.#startReplica(this.#bootstrapper.start()));
    this.#scheduler.schedule();
  }

  /**
   * Runs the callback of a timer, a datagram or a completed write. If the callback throws, this node
   * shuts down and reports the error, but the program that embeds the node keeps running.
   */
  enter(run: () => void): void {
    try {
      run();
    } catch (error) {
      void this.#shutdown.fail(error);
    }
  }

  /** Returns the beacon with which this node currently responds to discovery queries. */
  beacon(): Beacon {
    return this.#description.beacon(this.#shutdown.isShuttingDown || this.#shutdown.isClosed);
  }

  /** Returns the current status of this node. */
  report(): NodeReport {
    return this.#description.report();
  }

  /** Returns the counters and latency histograms that this process has collected. */
  stats(): NodeStats {
    const replica = this.replica;
    return {
      longestSilenceMs: replica?.core.status().longestContactGapMs ?? 0,
      leaderChanges: this.#leaderChanges,
      syncs: replica?.log.syncLatency ?? new Histogram(LATENCY_BOUNDS_MS),
      appends: replica?.appends.commitLatency ?? new Histogram(LATENCY_BOUNDS_MS),
    };
  }

  /** Collects the values for a Prometheus scrape. */
  metrics(): Promise<NodeMetrics> {
    const { env, socket, self } = this.#resources;
    return collectMetrics({
      self,
      timings: this.#options.timings,
      clock: env.clock,
      socket,
      endpoint: this.#endpoint,
      peers: this.#peers,
      router: this.#router,
      scheduler: this.#scheduler,
      replica: () => this.#replica,
    });
  }

  /** Shuts the node down gracefully. */
  stop(): Promise<void> {
    return this.#shutdown.stop();
  }

  /** Stops the node immediately, as if it had crashed. */
  kill(): void {
    void this.#shutdown.close({ type: "killed" });
  }

  /**
   * Opens the log and creates the replica, so that this node can vote, lead and serve clients.
   *
   * Does nothing if `record` is null or the replica exists. A hello that arrives before `start` may
   * already have made this node a member.
   */
  #startReplica(record: BootstrapRecord | null): void {
    if (record === null || this.#replica !== null) return;
    const { env, directory, self, emit } = this.#resources;
    const { clock } = env;
    const { timings } = this.#options;
    const nowMs = clock.monotonicMs();
    const store = directory.openStore(
      record,
      (text) => void this.#shutdown.close({ type: "disk", text }),
    );
    for (const text of store.notes) emit({ type: "notice", topic: "recovery", text });
    const replica = new Replica(
      {
        self,
        timings,
        clock,
        entropy: env.discovery.entropy,
        endpoint: this.#endpoint,
        receiveWindowBytes: this.#receiveWindowBytes,
        maxDatagramBytes: this.#maxDatagramBytes,
        peers: this.#peers,
        outgoing: this.#outgoing,
        directory,
        scheduler: this.#scheduler,
        emit,
      },
      store,
    );
    this.#replica = replica;
    this.#memberWatch = new MemberWatch({
      self,
      timings,
      clock,
      core: replica.core,
      leaderCommitIndex: () => replica.leaderCommitIndex,
      peers: this.#peers,
      bootstrapper: this.#bootstrapper,
      diagnostics: this.#diagnostics,
      emit,
    });
    for (const connection of this.#endpoint.connections())
      replica.handleConnection(connection, true, nowMs);
    this.#scheduler.schedule();
  }

  /** Informs clients, non-members and the event listener of a change in the Raft core. */
  #handleCoreEvent(event: CoreEvent, nowMs: MonotonicMs): void {
    this.#maintenance.handleCoreEvent();
    if (event.type === "leader") {
      const hasLeader = event.leader !== null;
      this.#peers.leaderSinceMs = hasLeader ? nowMs : null;
      this.#announcer.handleLeaderChange(nowMs);
      if (hasLeader) {
        this.#leaderChanges += 1;
        this.#router.notifyClientsOfLeader();
      }
    }
    if (event.type === "configuration" && event.reason === "committed")
      this.#bootstrapper.broadcastMembership();
    if (!this.#shutdown.isShuttingDown) this.#memberWatch?.handleCoreEvent(event, nowMs);
    // The role event has already reported that this node is the leader.
    const isRedundant = event.type === "leader" && event.leader === this.#options.id;
    if (this.#options.verbose && !isRedundant)
      this.#resources.emit({ type: "trace", source: "core", text: formatCoreEvent(event) });
  }

  /** Collects the current problems from all components. */
  #diagnose(nowMs: MonotonicMs): readonly Fact[] {
    const discovery = this.#discovery;
    return [
      ...(discovery === null ? [] : this.#bootstrapper.diagnose(discovery.report())),
      // A node that is shutting down does not report unresponsive members.
      ...(this.#shutdown.isShuttingDown ? [] : (this.#memberWatch?.check(nowMs) ?? [])),
      ...(this.#replica?.facts ?? []),
      ...this.#description.diagnostics,
    ];
  }
}

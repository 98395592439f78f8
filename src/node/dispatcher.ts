/** Passes each incoming datagram, frame, hello and announcement to the component that handles it. */

import type { Address } from "../base/hosts.ts";
import type { BootstrapRecord, MonotonicMs } from "../base/types.ts";
import { isDiscoveryDatagram } from "../discovery/beacon.ts";
import type { DiscoveredNode } from "../discovery/discovered-nodes.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { HostRateLimiter } from "../discovery/rate-limiter.ts";
import type { Clock } from "../os/clock.ts";
import type { Frame } from "../protocol/frames.ts";
import type { NodeHello } from "../protocol/hello.ts";
import type { Endpoint } from "../transport/endpoint.ts";
import { hasKeyTag } from "../transport/key.ts";
import type { Connection, UdpSocket } from "../transport/types.ts";
import type { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import type { Emit } from "./events.ts";
import type { Maintenance } from "./maintenance.ts";
import type { OutgoingRequests } from "./outgoing-requests.ts";
import type { Peers } from "./peers.ts";
import { Replica } from "./replica/replica.ts";
import type { RequestRouter } from "./request-router.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { Shutdown } from "./shutdown.ts";
import { MessageTrace } from "./trace.ts";
import type { NodeOptions } from "./types.ts";

/** The dependencies of `Dispatcher`. */
export interface DispatcherDependencies {
  readonly options: Pick<NodeOptions, "id" | "key" | "verbose">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly socket: Pick<UdpSocket, "send">;
  readonly endpoint: Pick<Endpoint, "receive" | "dial" | "disconnect" | "helloChanged">;
  readonly peers: Peers;
  readonly router: Pick<RequestRouter, "handleRequest">;
  readonly outgoing: Pick<OutgoingRequests, "handleResponse">;
  readonly bootstrapper: Bootstrapper;
  readonly maintenance: Pick<Maintenance, "checkSoon">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
  readonly shutdown: Pick<Shutdown, "isClosed">;
  /** Returns the discovery service, or null until its sockets are open. */
  readonly discovery: () => Pick<Discovery, "receive"> | null;
  /** Returns the replica, or null until this node has bootstrapped or joined a cluster. */
  readonly replica: () => Pick<Replica, "takeFrame" | "met"> | null;
  /** Starts the replica, unless `record` is null or the replica is already running. */
  readonly startReplica: (record: BootstrapRecord | null) => void;
  readonly emit: Emit;
}

/** Handles network input immediately, and schedules an iteration of the event loop to act on it. */
export class Dispatcher {
  readonly #deps: DispatcherDependencies;
  /** Beacons that lead to a question. */
  readonly #dialLimiter = new HostRateLimiter();
  readonly #messageTrace = new MessageTrace();

  constructor(deps: DispatcherDependencies) {
    this.#deps = deps;
  }

  /** A datagram of the data socket: discovery's, or sealed. */
  handleDatagram(datagram: Uint8Array, from: Address): void {
    const { shutdown, socket, endpoint, scheduler } = this.#deps;
    if (shutdown.isClosed) return;
    if (isDiscoveryDatagram(datagram)) {
      const reply = this.#deps.discovery()?.receive(datagram, from) ?? null;
      if (reply !== null) socket.send(reply, from);
    } else endpoint.receive(datagram, from, this.#deps.clock.monotonicMs());
    scheduler.schedule();
  }

  /** What was in a datagram. */
  handleFrame(connection: Connection, frame: Frame, nowMs: MonotonicMs): void {
    const { router, outgoing, bootstrapper, peers, endpoint, options } = this.#deps;
    const { remote } = connection;
    if (frame.type === "request") return router.handleRequest(connection, frame, nowMs);
    if (frame.type === "response")
      return outgoing.handleResponse(connection, frame.requestId, frame.body, nowMs);
    if (remote.kind !== "node") return;
    if (frame.type === "membershipNotice")
      return this.#deps.startReplica(bootstrapper.handleMembershipNotice(remote.hello, frame));
    if (frame.type === "shutdown") {
      peers.handleShutdown(remote.identity, nowMs);
      this.#deps.maintenance.checkSoon();
      endpoint.disconnect(connection);
      // Nothing is signed any more with a process that has gone.
      return this.#deps.startReplica(bootstrapper.advance());
    }
    const replica = this.#deps.replica();
    if (options.verbose && frame.type === "raft" && replica !== null) {
      const { message, bytes } = frame;
      const text = this.#messageTrace.line(options.id, remote.identity.id, message, bytes);
      if (text !== null) this.#deps.emit({ type: "trace", source: "message", text });
    }
    replica?.takeFrame(connection, remote.identity, frame, nowMs);
  }

  /** A node was met, or what a met one says of itself has changed. */
  handleHello(connection: Connection, hello: NodeHello, isNew: boolean): void {
    const { peers, endpoint, bootstrapper, scheduler } = this.#deps;
    if (peers.hasShutDown(hello.bootId)) return endpoint.disconnect(connection);
    const nowMs = this.#deps.clock.monotonicMs();
    peers.handleHello(hello, connection.remote.address, nowMs);
    this.#deps.startReplica(bootstrapper.handleHello(hello));
    bootstrapper.maybeSendMembership(connection, hello);
    this.#deps.replica()?.met(connection, isNew, nowMs);
    if (isNew) endpoint.helloChanged(nowMs);
    this.#deps.maintenance.checkSoon();
    scheduler.schedule();
  }

  /** Somebody says where a node is. */
  handleDiscovered({ beacon, address }: DiscoveredNode): void {
    const { options, peers, endpoint, shutdown, scheduler } = this.#deps;
    const { key } = options;
    if (shutdown.isClosed || beacon.isShuttingDown) return;
    if (beacon.cluster !== key.cluster || !hasKeyTag(key, beacon.keyTag)) return;
    const nowMs = this.#deps.clock.monotonicMs();
    if (peers.isInContact(beacon.id, beacon.bootId, nowMs)) return;
    // Once, and not for ever new ones: anybody can make a beacon.
    if (!this.#dialLimiter.tryConsume(address.host, nowMs)) return;
    endpoint.dial(address, nowMs, 1);
    scheduler.schedule();
  }

  /** One that was typed or is remembered: dialed until somebody is met there. */
  handleAddress(address: Address): void {
    this.#deps.peers.addAddress(address);
    this.#deps.maintenance.checkSoon();
    this.#deps.scheduler.schedule();
  }
}

/** Passes each incoming datagram, frame and discovered address to the component that handles it. */

import type { Address } from "../base/hosts.ts";
import type { BootstrapRecord, MonotonicMs } from "../base/types.ts";
import { isDiscoveryDatagram } from "../network/discovery/beacon.ts";
import type { DiscoveredNode } from "../network/discovery/discovered-nodes.ts";
import type { Discovery } from "../network/discovery/discovery.ts";
import { HostRateLimiter } from "../network/discovery/rate-limiter.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Frame } from "../formats/frames.ts";
import type { NodeHello } from "../formats/hello.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import { hasKeyTag } from "../network/transport/key.ts";
import type { Connection, UdpSocket } from "../network/transport/types.ts";
import type { AddressHints } from "./address-hints.ts";
import type { Bootstrapper } from "./bootstrap/bootstrapper.ts";
import type { Maintenance } from "./maintenance.ts";
import type { OutgoingRequests } from "./outgoing-requests.ts";
import type { Peers } from "./peers.ts";
import type { Replica } from "./replica/replica.ts";
import type { RequestQueue } from "./request-queue.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { Shutdown } from "./shutdown.ts";
import type { NodeOptions } from "./types.ts";

/** The dependencies of `Dispatcher`. */
export interface DispatcherDependencies {
  readonly options: Pick<NodeOptions, "key">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly socket: Pick<UdpSocket, "send">;
  readonly endpoint: Pick<Endpoint, "receive" | "dial" | "disconnect" | "helloChanged">;
  readonly peers: Peers;
  readonly addressHints: Pick<AddressHints, "handleHints">;
  readonly requests: Pick<RequestQueue, "handleRequest">;
  readonly outgoing: Pick<OutgoingRequests, "handleResponse">;
  readonly bootstrapper: Bootstrapper;
  readonly maintenance: Pick<Maintenance, "checkSoon">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
  readonly shutdown: Pick<Shutdown, "isClosed">;
  /** Returns the discovery service, or null until its sockets are open. */
  readonly discovery: () => Pick<Discovery, "receive"> | null;
  /** Returns the replica, or null until this node has bootstrapped or joined a cluster. */
  readonly replica: () => Pick<Replica, "core" | "handleConnection" | "handleFrame"> | null;
  /** Starts the replica, unless `record` is null or the replica is already running. */
  readonly startReplica: (record: BootstrapRecord | null) => void;
}

/** Handles network input immediately, and schedules an iteration of the event loop to act on it. */
export class Dispatcher {
  readonly #deps: DispatcherDependencies;
  /** The per-host limit on the handshakes that discovery beacons can trigger. */
  readonly #dialLimiter = new HostRateLimiter();

  constructor(deps: DispatcherDependencies) {
    this.#deps = deps;
  }

  /**
   * Passes a datagram to discovery if it is a discovery message, and otherwise to the encrypted
   * transport.
   */
  handleDatagram(datagram: Uint8Array, from: Address): void {
    const { shutdown, socket, endpoint, scheduler } = this.#deps;
    if (shutdown.isClosed) return;
    if (isDiscoveryDatagram(datagram)) {
      const reply = this.#deps.discovery()?.receive(datagram, from) ?? null;
      if (reply !== null) socket.send(reply, from);
    } else endpoint.receive(datagram, from, this.#deps.clock.monotonicMs());
    scheduler.schedule();
  }

  /** Routes a frame that the transport has decrypted and decoded. */
  handleFrame(connection: Connection, frame: Frame, nowMs: MonotonicMs): void {
    const { requests, outgoing, bootstrapper, peers, endpoint } = this.#deps;
    const { remote } = connection;
    if (frame.type === "request") return requests.handleRequest(connection, frame, nowMs);
    if (frame.type === "response")
      return outgoing.handleResponse(connection, frame.attemptId, frame.body, nowMs);
    if (remote.kind !== "node") return;
    if (frame.type === "membershipNotice")
      return this.#deps.startReplica(bootstrapper.handleMembershipNotice(remote.hello, frame));
    if (frame.type === "addressHints") {
      peers.handleAddressHints(remote.identity, frame.hints);
      return this.#deps.addressHints.handleHints(frame.hints, remote.address, nowMs);
    }
    if (frame.type === "shutdown") {
      peers.handleShutdown(remote.identity, nowMs);
      this.#deps.replica()?.core.reportPeerStopped(remote.identity);
      this.#deps.maintenance.checkSoon();
      endpoint.disconnect(connection);
      // Update the bootstrap state now, so that a stopped process is not included in a new cluster.
      return this.#deps.startReplica(bootstrapper.advance());
    }
    this.#deps.replica()?.handleFrame(connection, remote.identity, frame, nowMs);
  }

  /**
   * Handles a hello, which a peer sends to describe itself when it connects and whenever its state
   * changes.
   *
   * @param isNew - True if the connection has just been established.
   */
  handleHello(connection: Connection, hello: NodeHello, isNew: boolean): void {
    const { peers, endpoint, bootstrapper, scheduler } = this.#deps;
    if (peers.hasShutDown(hello.bootId)) return endpoint.disconnect(connection);
    const nowMs = this.#deps.clock.monotonicMs();
    peers.handleHello(hello, connection.remote.address, nowMs);
    this.#deps.startReplica(bootstrapper.handleHello(hello));
    bootstrapper.maybeSendMembership(connection, hello);
    this.#deps.replica()?.handleConnection(connection, isNew, nowMs);
    if (isNew) endpoint.helloChanged(nowMs);
    this.#deps.maintenance.checkSoon();
    scheduler.schedule();
  }

  /** Connects to a node that discovery has found, if its cluster name and key match this node's. */
  handleDiscovered({ beacon, address }: DiscoveredNode): void {
    const { options, peers, endpoint, shutdown, scheduler } = this.#deps;
    const { key } = options;
    if (shutdown.isClosed || beacon.isShuttingDown) return;
    if (beacon.cluster !== key.cluster || !hasKeyTag(key, beacon.keyTag)) return;
    const nowMs = this.#deps.clock.monotonicMs();
    if (peers.isInContact(beacon.id, beacon.bootId, nowMs)) return;
    // Beacons are not authenticated, so limit the rate of handshakes and make only one attempt.
    if (!this.#dialLimiter.tryConsume(address.host, nowMs)) return;
    endpoint.dial(address, nowMs, 1);
    scheduler.schedule();
  }

  /**
   * Adds an address from `--peers` or from a previous run. The node keeps dialing the address until
   * a peer responds there.
   */
  handleAddress(address: Address): void {
    this.#deps.peers.addAddress(address);
    this.#deps.maintenance.checkSoon();
    this.#deps.scheduler.schedule();
  }
}

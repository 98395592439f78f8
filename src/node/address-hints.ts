/**
 * Passes the addresses of this node's peers on to the other peers, so that one reachable node is
 * enough to find all nodes on a network without multicast.
 *
 * A node gets up to two hints about each other node. The *observed* address is the source of that
 * node's datagrams. It is useless if a NAT router or a container's proxy has replaced it, as it
 * does for two nodes in one room whose common peer is outside. The *declared* address comes from
 * that node's hello, and is useless outside its own network. Only the receiver can find out which
 * works.
 *
 * The receiver dials a hint when it arrives, and never stores it. A hint therefore needs no expiry,
 * and cannot displace an address from `--peers` or from an earlier connection. The sender repeats
 * its hints with each keep-alive. As with a beacon, only the handshake decides which process is at
 * an address.
 *
 * A node whose machine has several addresses also lists all of them, as hints about itself. The
 * receiver does not dial those. It [serves the clients](member-machines.ts) that send from them.
 */

import {
  type Address,
  formatAddress,
  isLoopback,
  isSameAddress,
  nearestHosts,
} from "../base/hosts.ts";
import type { BootId, MonotonicMs } from "../base/types.ts";
import { HostRateLimiter } from "../network/discovery/rate-limiter.ts";
import type { AddressHint } from "../formats/frames.ts";
import type { NodeHello } from "../formats/hello.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import { UNRESPONSIVE_TIMEOUT_MS } from "../network/transport/peer.ts";
import type { NodeConnection, UdpSocket } from "../network/transport/types.ts";
import type { DataDirectory } from "./data-directory.ts";

/** The most addresses that a node lists for its machine, which leaves room for the other hints. */
const MAX_MACHINE_HOSTS = 24;

/** The dependencies of `AddressHints`. */
export interface AddressHintsDependencies {
  /** The boot ID of this process. */
  readonly bootId: BootId;
  /** Returns the IP addresses at which this node listens. */
  readonly localHosts: () => readonly string[];
  /** Returns all addresses of this machine in the node's family, with the external ones first. */
  readonly machineHosts: () => readonly string[];
  readonly socket: Pick<UdpSocket, "address">;
  readonly endpoint: Pick<Endpoint, "nodes" | "send" | "dial">;
  readonly directory: Pick<DataDirectory, "clusterId">;
}

/** Sends hints about the connected nodes, and dials the hints that other nodes send. */
export class AddressHints {
  readonly #deps: AddressHintsDependencies;
  /** The limit on the handshakes that the hints from one host can trigger. */
  readonly #dialLimiter = new HostRateLimiter();
  /** The processes and addresses that the latest hints described, as text for comparison. */
  #lastShared = "";
  /** Whether this machine has ever had several addresses, so that the peers need every change. */
  #hasHadSeveralHosts = false;

  constructor(deps: AddressHintsDependencies) {
    this.#deps = deps;
  }

  /**
   * Tells each responsive peer the addresses of the others, if a peer or an address has changed
   * since the last call.
   *
   * @param isRepeatDue - Sends the hints even without a change, because a hint or its handshake may
   *   have been lost.
   */
  maybeShare(isRepeatDue: boolean, nowMs: MonotonicMs): void {
    const responsive = this.#responsiveNodes(nowMs);
    const own = this.#hintsAboutMachine();
    const shared = responsive
      .map(({ remote }) => `${remote.identity.bootId} ${formatAddress(remote.address)}`)
      .concat(own.map(({ address }) => address.host))
      .join();
    if (shared === this.#lastShared && !isRepeatDue) return;
    this.#lastShared = shared;
    for (const receiver of responsive) {
      const hints = own.concat(responsive.flatMap((each) => this.#hintsAbout(each, receiver)));
      if (hints.length > 0) this.#deps.endpoint.send(receiver, { type: "addressHints", hints });
    }
  }

  /** Dials the hinted processes to which this node has no responsive connection. */
  handleHints(hints: readonly AddressHint[], from: Address, nowMs: MonotonicMs): void {
    const connected = this.#responsiveNodes(nowMs).map(({ remote }) => remote.identity.bootId);
    for (const { bootId, address } of hints) {
      if (bootId === this.#deps.bootId || connected.includes(bootId)) continue;
      if (isLoopback(address.host) && !this.#isLocal(from)) continue;
      // Without a cluster key, any process can send hints. Limit the rate of handshakes and make
      // only one attempt, so that hints cannot direct a flood at a third machine.
      if (!this.#dialLimiter.tryConsume(from.host, nowMs)) return;
      this.#deps.endpoint.dial(address, nowMs, 1);
    }
  }

  /** Returns a hint for each external address of this machine, or none if it has only one. */
  #hintsAboutMachine(): readonly AddressHint[] {
    const { bootId, machineHosts, socket } = this.#deps;
    const hosts = externalHosts(machineHosts()).slice(0, MAX_MACHINE_HOSTS);
    this.#hasHadSeveralHosts ||= hosts.length > 1;
    if (!this.#hasHadSeveralHosts) return [];
    return hosts.map((host) => ({ bootId, address: { host, port: socket.address.port } }));
  }

  /** Returns the hints, at most two, that tell `receiver` where `subject` may be. */
  #hintsAbout(
    { remote: subject }: NodeConnection,
    { remote: receiver }: NodeConnection,
  ): readonly AddressHint[] {
    if (!this.#mayIntroduce(subject.hello, receiver.hello)) return [];
    const observed = subject.address;
    const declared = nearestDeclaredAddress(subject.hello, receiver.hello);
    // A proxy can make a remote node appear local, but not at the port that the node declares.
    const isReceiverLocal =
      this.#isLocal(receiver.address) &&
      receiver.hello.addresses.some(({ port }) => port === receiver.address.port);
    const isDistinct = declared !== undefined && !isSameAddress(declared, observed);
    return (isDistinct ? [observed, declared] : [observed])
      .filter(({ host }) => isReceiverLocal || !isLoopback(host))
      .map((address) => ({ bootId: subject.identity.bootId, address }));
  }

  /**
   * Reports whether two nodes should connect. One wrong `--peers` must not connect all nodes of two
   * groups that use the same cluster name. Two processes with one ID would even make one exit.
   */
  #mayIntroduce(a: NodeHello, b: NodeHello): boolean {
    const isOursOrNew = ({ clusterId }: NodeHello): boolean =>
      clusterId === null || clusterId === this.#deps.directory.clusterId;
    return a.id !== b.id && (a.clusterId === b.clusterId || (isOursOrNew(a) && isOursOrNew(b)));
  }

  #responsiveNodes(nowMs: MonotonicMs): readonly NodeConnection[] {
    return this.#deps.endpoint
      .nodes()
      .filter(({ unansweredSinceMs }) => nowMs - unansweredSinceMs < UNRESPONSIVE_TIMEOUT_MS);
  }

  #isLocal({ host }: Address): boolean {
    return isLoopback(host) || this.#deps.localHosts().includes(host);
  }
}

/**
 * Returns the address in the hello of `subject` that is most likely on a network of `receiver`, or
 * undefined if other machines can reach none of its addresses.
 */
function nearestDeclaredAddress(subject: NodeHello, receiver: NodeHello): Address | undefined {
  const [subjectHosts, receiverHosts] = [externalHostsOf(subject), externalHostsOf(receiver)];
  // An address that both declare, such as Vagrant's 10.0.2.15, would lead the receiver to itself.
  // That is right only if the nodes share a machine, in which case no other address remains.
  const own = subjectHosts.filter((host) => !receiverHosts.includes(host));
  const references = receiverHosts.filter((host) => !subjectHosts.includes(host));
  const [nearest] = nearestHosts(own.length > 0 ? own : subjectHosts, references);
  return subject.addresses.find(({ host }) => host === nearest);
}

function externalHostsOf({ addresses }: NodeHello): readonly string[] {
  return externalHosts(addresses.map(({ host }) => host));
}

/** Returns a machine's hosts without loopback and the container bridges that follow it. */
function externalHosts(hosts: readonly string[]): readonly string[] {
  const loopbackAt = hosts.findIndex(isLoopback);
  return loopbackAt < 0 ? hosts : hosts.slice(0, loopbackAt);
}

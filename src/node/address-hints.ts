/**
 * Passes the addresses of this node's peers on to the other peers, so that one reachable node is
 * enough to find all nodes on a network without multicast.
 *
 * The receiver dials a hint when it arrives, and never stores it. A hint therefore needs no expiry,
 * and cannot displace an address from `--peers` or from an earlier connection. The sender repeats
 * its hints with each keep-alive. As with a beacon, only the handshake decides which process is at
 * an address.
 */

import { type Address, formatAddress, isLoopback, nearestHosts } from "../base/hosts.ts";
import type { BootId, MonotonicMs } from "../base/types.ts";
import { HostRateLimiter } from "../network/discovery/rate-limiter.ts";
import type { AddressHint } from "../network/protocol/frames.ts";
import type { NodeHello } from "../network/protocol/hello.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import { UNRESPONSIVE_TIMEOUT_MS } from "../network/transport/peer.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import type { DataDirectory } from "./data-directory.ts";

/** The dependencies of `AddressHints`. */
export interface AddressHintsDependencies {
  /** The boot ID of this process. */
  readonly bootId: BootId;
  /** Returns the IP addresses of this machine. */
  readonly localHosts: () => readonly string[];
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
    const shared = responsive
      .map(({ remote }) => `${remote.identity.bootId} ${formatAddress(remote.address)}`)
      .join();
    if (shared === this.#lastShared && !isRepeatDue) return;
    this.#lastShared = shared;
    for (const receiver of responsive) {
      const hints = responsive.flatMap((subject) => this.#hintAbout(subject, receiver) ?? []);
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

  /** Returns the hint that tells `receiver` where `subject` is, or null if it should get none. */
  #hintAbout(
    { remote: subject }: NodeConnection,
    { remote: receiver }: NodeConnection,
  ): AddressHint | null {
    if (!this.#mayIntroduce(subject.hello, receiver.hello)) return null;
    const { bootId } = subject.identity;
    const { address } = subject;
    if (!this.#isLocal(address) || this.#isLocal(receiver.address)) return { bootId, address };
    // A local node responds at each of its addresses, but the receiver may reach only one.
    const hosts = subject.hello.addresses.flatMap(({ host }) => (isLoopback(host) ? [] : host));
    const [host] = nearestHosts(hosts, [receiver.address.host]);
    return host === undefined ? null : { bootId, address: { host, port: address.port } };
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

/**
 * Simulates a LAN as directed links between hosts. A link can drop, duplicate, delay, corrupt or
 * truncate datagrams, and can have limited bandwidth. The datagrams are the encrypted bytes that
 * the production code sends.
 */

import { type Address, formatAddress } from "../../base/hosts.ts";
import type { Random } from "../../base/random.ts";
import type { MonotonicMs } from "../../base/types.ts";
import type { Lan, LanOptions } from "../../network/discovery/multicast-socket.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import type { UdpSocket } from "../../network/transport/types.ts";
import type { OpenUdpResult, UdpSocketOptions } from "../../network/transport/udp-socket.ts";
import type { SimProcess } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";

/**
 * The delay, fault rates and capacity of a network link. Probabilities range from 0 to 1, and each
 * fault is drawn independently for every datagram.
 */
export interface LinkQuality {
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
  /** The probability that a datagram is dropped. */
  readonly loss: number;
  /** The probability that a datagram arrives twice, each time after a normal link delay. */
  readonly duplicate: number;
  /** The probability that a second copy of a datagram arrives up to `maxLateDelayMs` later. */
  readonly lateDuplicate: number;
  readonly maxLateDelayMs: number;
  /** The probability that a datagram is delayed long enough to arrive after later datagrams. */
  readonly reorder: number;
  /** The probability that one byte of a datagram is changed. */
  readonly corrupt: number;
  /** The probability that the end of a datagram is cut off. */
  readonly truncate: number;
  /** The size limit of the link. Larger datagrams are dropped. */
  readonly maxDatagramBytes: number;
  /**
   * The bandwidth of the link. A host has one queue for all its limited links, as a network
   * interface has, so its datagrams to one peer delay those to the others.
   */
  readonly bytesPerMs: number;
  /** The depth of that queue. A datagram is dropped if it would wait for longer. */
  readonly maxQueueMs: number;
}

/** A link with a typical LAN delay, unlimited bandwidth and no faults. */
export const HEALTHY_LINK: LinkQuality = {
  minDelayMs: 0.05,
  maxDelayMs: 0.3,
  loss: 0,
  duplicate: 0,
  lateDuplicate: 0,
  maxLateDelayMs: 0,
  reorder: 0,
  corrupt: 0,
  truncate: 0,
  maxDatagramBytes: 65_507,
  bytesPerMs: Infinity,
  maxQueueMs: 50,
};

/** The kinds of fault that the simulated network can inflict on a datagram. */
export type NetworkFault =
  | "lost"
  | "duplicated"
  | "duplicated late"
  | "delayed"
  | "corrupted"
  | "truncated"
  | "too large"
  | "queue full"
  | "partitioned";

/**
 * Decides what happens to a datagram at the end of its link. Returns 0 to deliver it, Infinity to
 * drop it, or the milliseconds after which the network calls the function again.
 */
export type ArrivalCheck = () => number;

interface NetworkObserver {
  /** Called when a socket is opened or closed, so that code that awaits the result can continue. */
  readonly requestMicrotaskFlush: () => void;
  /** Called for each fault of a datagram. `link` has the form "FROM_HOST>TO_HOST". */
  readonly onFault: (fault: NetworkFault, link: string, datagram: Uint8Array) => void;
  /** Called just before a datagram is delivered to the socket at `to`. */
  readonly onArrival: (from: Address, to: Address, datagram: Uint8Array) => void;
}

/** The size of the Ethernet, IPv4 and UDP headers, which also use the bandwidth of a link. */
const PACKET_OVERHEAD_BYTES = 42;
const MAX_REORDER_DELAY_MS = 20;
const FIRST_EPHEMERAL_PORT = 40_000;

/** The receiving side of an open socket. */
interface Receiver {
  readonly process: SimProcess;
  /** The address of the socket. `changeHost` replaces it if the machine gets a new IP address. */
  address: Address;
  /** The socket's address as text, which is its key in `#receivers`. */
  key: string;
  readonly onDatagram: (datagram: Uint8Array, from: Address) => void;
  /** The number of bytes that wait in the receive buffer while the process is paused. */
  bufferedBytes: number;
}

/** A socket for multicast discovery. Several processes on one host can share the discovery port. */
interface DiscoverySocket {
  readonly port: number;
  readonly receiver: Receiver;
}

/** A simulated network that provides UDP and discovery sockets to simulated processes. */
export class SimNetwork {
  /** The quality of every link that has not been given its own with `setQuality`. */
  quality: LinkQuality = HEALTHY_LINK;
  /**
   * The receive buffer size of every socket. While a process is paused, datagrams that do not fit
   * into its buffer are dropped.
   */
  receiveBufferBytes = 1_048_576;
  /**
   * A callback that sees every unicast datagram when it is sent. The callback must copy the bytes
   * to keep them, because the sender reuses its buffer.
   */
  recorder:
    | ((from: Address, to: Address, datagram: Uint8Array, plaintext?: Uint8Array) => void)
    | null = null;
  /**
   * A callback that chooses faults for individual datagrams between two hosts. It returns the
   * additional delay in milliseconds, or Infinity to drop the datagram.
   */
  interceptor: ((from: Address, to: Address, datagram: Uint8Array) => number) | null = null;
  /**
   * A callback for each datagram that has entered a link between two hosts. With its result, it can
   * still drop or delay the datagram while that is in flight.
   */
  onDeparture:
    | ((from: Address, to: Address, datagram: Uint8Array) => ArrivalCheck | undefined)
    | null = null;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #observer: NetworkObserver;
  readonly #receivers = new Map<string, Receiver>();
  readonly #discoverySockets = new Set<DiscoverySocket>();
  /** The links that have their own quality. Each key has the form "FROM_HOST>TO_HOST". */
  readonly #qualities = new Map<string, LinkQuality>();
  readonly #cutLinks = new Set<string>();
  /** The time at which each host with limited bandwidth will have sent all its queued datagrams. */
  readonly #busyUntilMs = new Map<string, MonotonicMs>();
  #nextPort = FIRST_EPHEMERAL_PORT;

  constructor(scheduler: Scheduler, random: Random, observer: NetworkObserver) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#observer = observer;
  }

  /** Drops all datagrams from host `from` to host `to`. The opposite direction is not affected. */
  cut(from: string, to: string): void {
    this.#cutLinks.add(`${from}>${to}`);
  }

  /** Restores the link from host `from` to host `to` after `cut`. */
  heal(from: string, to: string): void {
    this.#cutLinks.delete(`${from}>${to}`);
  }

  /** Restores all links that have been cut. */
  healAll(): void {
    this.#cutLinks.clear();
  }

  /**
   * Sets the quality of the link from host `from` to host `to`. Null restores the default quality.
   */
  setQuality(from: string, to: string, quality: LinkQuality | null): void {
    if (quality === null) this.#qualities.delete(`${from}>${to}`);
    else this.#qualities.set(`${from}>${to}`, quality);
  }

  /** Restores the default quality on all links. */
  resetQualities(): void {
    this.#qualities.clear();
  }

  /** Returns the socket factories that a node or client needs to run in `process` on `host`. */
  environmentFor(process: SimProcess, host: string, entropy: Entropy) {
    return {
      openUdpSocket: (options: UdpSocketOptions) => this.openUdpSocket(process, host, options),
      discovery: {
        entropy,
        resolve: () => Promise.resolve(),
        openLan: (options: LanOptions) => this.#openLan(process, host, options),
      },
    };
  }

  /**
   * Opens a UDP socket for `process`. Fails with EADDRINUSE if a live process has the same address.
   */
  openUdpSocket(
    process: SimProcess,
    host: string,
    options: UdpSocketOptions,
  ): Promise<OpenUdpResult> {
    this.#observer.requestMicrotaskFlush();
    const address = { host, port: options.port === 0 ? this.#nextPort++ : options.port };
    if (this.#receivers.get(formatAddress(address))?.process.alive === true) {
      const reason = `cannot listen on ${formatAddress(address)}: EADDRINUSE`;
      return Promise.resolve({ ok: false, code: "EADDRINUSE", reason });
    }
    const receiver = this.#listen(process, address, options.onDatagram);
    const socket: UdpSocket = {
      address,
      receiveBufferBytes: this.receiveBufferBytes,
      send: (datagram, to, plaintext) =>
        this.send(process, receiver.address, to, datagram, plaintext),
      close: () => this.#close(receiver),
    };
    return Promise.resolve({ ok: true, socket });
  }

  #openLan(process: SimProcess, host: string, options: LanOptions): Promise<Lan> {
    this.#observer.requestMicrotaskFlush();
    const unicast = (datagram: Uint8Array, to: Address): void =>
      this.send(process, receiver.address, to, datagram);
    const receiver = this.#listen(process, { host, port: this.#nextPort++ }, (datagram, from) =>
      options.onDatagram(datagram, from, (reply) => unicast(reply, from)),
    );
    const socket: DiscoverySocket = { port: options.port, receiver };
    this.#discoverySockets.add(socket);
    const sendToAll = (datagram: Uint8Array): void => {
      for (const other of this.#discoverySockets) {
        if (other.port !== options.port) continue;
        this.#transmit(process, receiver.address, other.receiver, datagram);
      }
    };
    return Promise.resolve({
      problem: null,
      interfaces: () => [receiver.address.host],
      multicast: (_interface, datagram, sent) => {
        sendToAll(datagram);
        sent();
      },
      broadcast: (_interface, datagram) => {
        sendToAll(datagram);
        return true;
      },
      unicast,
      close: () => {
        this.#discoverySockets.delete(socket);
        return this.#close(receiver);
      },
    });
  }

  #listen(process: SimProcess, address: Address, onDatagram: Receiver["onDatagram"]): Receiver {
    const receiver = {
      process,
      address,
      key: formatAddress(address),
      onDatagram,
      bufferedBytes: 0,
    };
    this.#receivers.set(receiver.key, receiver);
    return receiver;
  }

  #close({ key }: Receiver): Promise<void> {
    this.#observer.requestMicrotaskFlush();
    this.#receivers.delete(key);
    return Promise.resolve();
  }

  /** Changes the IP address of a machine while its processes keep running, as DHCP can. */
  changeHost(from: string, to: string): void {
    for (const [key, receiver] of this.#receivers) {
      if (receiver.address.host !== from) continue;
      this.#receivers.delete(key);
      receiver.address = { host: to, port: receiver.address.port };
      receiver.key = formatAddress(receiver.address);
      this.#receivers.set(receiver.key, receiver);
    }
  }

  /** Closes all sockets of a process, as the operating system does when the process dies. */
  closeSocketsOf(process: SimProcess): void {
    for (const [key, receiver] of this.#receivers) {
      if (receiver.process === process) this.#receivers.delete(key);
    }
    for (const socket of this.#discoverySockets)
      if (socket.receiver.process === process) this.#discoverySockets.delete(socket);
  }

  /** Sends a datagram over the simulated link. Drops the datagram if no socket is open at `to`. */
  send(
    process: SimProcess,
    from: Address,
    to: Address,
    datagram: Uint8Array,
    plaintext?: Uint8Array,
  ): void {
    this.recorder?.(from, to, datagram, plaintext);
    const receiver = this.#receiverAt(to);
    if (receiver !== undefined) this.#transmit(process, from, receiver, datagram);
  }

  /**
   * Delivers a forged datagram to the socket at `to`, with `from` as its source address. Partitions
   * and link faults do not apply.
   */
  inject(from: Address, to: Address, datagram: Uint8Array): void {
    const receiver = this.#receiverAt(to);
    if (receiver !== undefined) this.#deliverAfter(0, from, receiver, datagram.slice());
  }

  /** Returns the addresses of all open data and discovery sockets on `host`. */
  listeningAddresses(host: string): readonly Address[] {
    return [...this.#receivers.values()]
      .map(({ address }) => address)
      .filter((at) => at.host === host);
  }

  #receiverAt(to: Address): Receiver | undefined {
    const receiver = this.#receivers.get(formatAddress(to));
    if (receiver !== undefined) return receiver;
    // A unicast to a shared discovery port reaches only one of the sockets that share the port.
    for (const { port, receiver: candidate } of this.#discoverySockets)
      if (candidate.address.host === to.host && port === to.port) return candidate;
    return undefined;
  }

  #transmit(process: SimProcess, from: Address, to: Receiver, sent: Uint8Array): void {
    if (!process.alive) return;
    if (from.host === to.address.host) return this.#deliverAfter(0.01, from, to, sent.slice());
    const link = `${from.host}>${to.address.host}`;
    if (this.#cutLinks.size > 0 && this.#cutLinks.has(link))
      return this.#observer.onFault("partitioned", link, sent);
    const chosenDelayMs = this.interceptor?.(from, to.address, sent) ?? 0;
    if (chosenDelayMs === Infinity) return this.#observer.onFault("lost", link, sent);
    if (chosenDelayMs > 0) this.#observer.onFault("delayed", link, sent);
    const quality = this.#qualities.get(link) ?? this.quality;
    if (this.#drawFault(quality.loss, "lost", link, sent)) return;
    if (sent.length > quality.maxDatagramBytes)
      return this.#observer.onFault("too large", link, sent);
    let delayMs = chosenDelayMs + this.#drawDelay(quality);
    if (quality.bytesPerMs !== Infinity) {
      const queueMs = this.#enqueue(from.host, sent.length + PACKET_OVERHEAD_BYTES, quality);
      if (queueMs > quality.maxQueueMs) return this.#observer.onFault("queue full", link, sent);
      delayMs += queueMs;
    }
    if (this.#drawFault(quality.duplicate, "duplicated", link, sent)) {
      this.#deliverAfter(this.#drawDelay(quality), from, to, sent.slice());
    }
    if (this.#drawFault(quality.lateDuplicate, "duplicated late", link, sent)) {
      this.#deliverAfter(this.#random() * quality.maxLateDelayMs, from, to, sent.slice());
    }
    if (this.#drawFault(quality.reorder, "delayed", link, sent))
      delayMs += this.#random() * MAX_REORDER_DELAY_MS;
    const check = this.onDeparture?.(from, to.address, sent);
    this.#deliverAfter(delayMs, from, to, this.#maybeCorrupt(sent, quality, link), check);
  }

  #maybeCorrupt(sent: Uint8Array, quality: LinkQuality, link: string): Uint8Array {
    // Always copy the datagram, because the sender may reuse its buffer, and because two receivers
    // must not share a buffer.
    let datagram = sent.slice();
    if (this.#drawFault(quality.corrupt, "corrupted", link, sent) && datagram.length > 0) {
      const at = Math.floor(this.#random() * datagram.length);
      datagram[at] = (datagram[at] ?? 0) ^ (1 + Math.floor(this.#random() * 255));
    }
    if (this.#drawFault(quality.truncate, "truncated", link, sent)) {
      datagram = datagram.slice(0, Math.floor(this.#random() * datagram.length));
    }
    return datagram;
  }

  #deliverAfter(
    delayMs: number,
    from: Address,
    to: Receiver,
    datagram: Uint8Array,
    check?: ArrivalCheck,
  ): void {
    this.#scheduler.at(this.#scheduler.nowMs + delayMs, () => {
      const furtherMs = check?.() ?? 0;
      if (furtherMs === Infinity) return;
      if (furtherMs > 0) return this.#deliverAfter(furtherMs, from, to, datagram, check);
      // Look up the socket at the time of delivery, because a restarted process receives the
      // datagrams that were sent to the previous process at the same address.
      const receiver = this.#receivers.get(to.key);
      if (receiver === undefined) return;
      if (receiver.process.paused) {
        if (receiver.bufferedBytes + datagram.length > this.receiveBufferBytes) {
          const link = `${from.host}>${receiver.address.host}`;
          return this.#observer.onFault("queue full", link, datagram);
        }
        receiver.bufferedBytes += datagram.length;
      }
      receiver.process.deliver(() => {
        receiver.bufferedBytes = 0;
        this.#observer.onArrival(from, receiver.address, datagram);
        receiver.onDatagram(datagram, from);
      });
    });
  }

  /**
   * Returns the time that a host needs to send its queue and `bytes` more bytes, in milliseconds.
   * Adds the bytes to the queue only if that time is within the limit.
   */
  #enqueue(host: string, bytes: number, { bytesPerMs, maxQueueMs }: LinkQuality): number {
    const { nowMs } = this.#scheduler;
    const startMs = Math.max(nowMs, this.#busyUntilMs.get(host) ?? 0);
    const endMs = startMs + bytes / bytesPerMs;
    if (endMs - nowMs <= maxQueueMs) this.#busyUntilMs.set(host, endMs);
    return endMs - nowMs;
  }

  #drawDelay({ minDelayMs, maxDelayMs }: LinkQuality): number {
    return minDelayMs + this.#random() * (maxDelayMs - minDelayMs);
  }

  /**
   * Returns true with the given probability, and in that case reports the fault to the observer.
   */
  #drawFault(probability: number, fault: NetworkFault, link: string, sent: Uint8Array): boolean {
    if (probability === 0 || this.#random() >= probability) return false;
    this.#observer.onFault(fault, link, sent);
    return true;
  }
}

/** A LAN of directed links between hosts: every datagram crosses one, and may be lost, doubled,
 *  late, damaged, cut short or too much for the link. Datagrams are the sealed bytes that the
 *  production code made. */

import { type Address, formatAddress } from "../base/hosts.ts";
import type { Random } from "../base/random.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Lan, LanOptions } from "../discovery/multicast-socket.ts";
import type { Entropy } from "../os/entropy.ts";
import type { UdpSocket } from "../transport/types.ts";
import type { OpenUdpResult, UdpSocketOptions } from "../transport/udp-socket.ts";
import type { SimProcess } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";

/** How a link treats its datagrams; probabilities are 0 to 1, each on its own. */
export interface LinkQuality {
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
  readonly loss: number;
  /** A copy arrives as well, on its own delay. */
  readonly duplicate: number;
  /** A copy arrives as well, up to this much later. */
  readonly lateDuplicate: number;
  readonly maxLateDelayMs: number;
  /** It is held back long enough for others to overtake it. */
  readonly reorder: number;
  /** A byte is changed. */
  readonly corrupt: number;
  /** The end is cut off. */
  readonly truncate: number;
  /** Larger ones are lost. */
  readonly maxDatagramBytes: number;
  /** What does not fit into a queue of 50 ms at this rate is lost. */
  readonly bytesPerMs: number;
}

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
};

/** What the network did to datagrams, by kind. */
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

interface NetworkObserver {
  /** A socket is opened or closed: whoever waits for that goes on. */
  readonly requestMicrotaskFlush: () => void;
  /** `link`: the hosts of a directed link, "from>to". */
  readonly onFault: (fault: NetworkFault, link: string, datagram: Uint8Array) => void;
  /** A datagram is about to be taken in at `to`. */
  readonly onArrival: (from: Address, to: Address, datagram: Uint8Array) => void;
}

const MAX_QUEUE_DELAY_MS = 50;
const MAX_REORDER_DELAY_MS = 20;
const FIRST_EPHEMERAL_PORT = 40_000;

interface Receiver {
  readonly process: SimProcess;
  /** Another one after its machine has moved. */
  address: Address;
  key: string;
  readonly onDatagram: (datagram: Uint8Array, from: Address) => void;
  /** Bytes that wait for a paused process. */
  bufferedBytes: number;
}

/** A socket for discovery; others on its host may share the port. */
interface DiscoverySocket {
  readonly port: number;
  readonly receiver: Receiver;
}

export class SimNetwork {
  /** What holds for a link without a quality of its own. */
  quality: LinkQuality = HEALTHY_LINK;
  /** The receive buffer of every socket; larger bursts while a process is paused are lost. */
  receiveBufferBytes = 1_048_576;
  /** Sees every unicast that is sent; the bytes are its sender's and must be copied to be kept. */
  recorder:
    | ((from: Address, to: Address, datagram: Uint8Array, plaintext?: Uint8Array) => void)
    | null = null;
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #observer: NetworkObserver;
  readonly #receivers = new Map<string, Receiver>();
  readonly #discoverySockets = new Set<DiscoverySocket>();
  /** Directed links, "from>to" by host. */
  readonly #qualities = new Map<string, LinkQuality>();
  readonly #cutLinks = new Set<string>();
  readonly #busyUntilMs = new Map<string, MonotonicMs>();
  #nextPort = FIRST_EPHEMERAL_PORT;

  constructor(scheduler: Scheduler, random: Random, observer: NetworkObserver) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#observer = observer;
  }

  cut(from: string, to: string): void {
    this.#cutLinks.add(`${from}>${to}`);
  }

  heal(from: string, to: string): void {
    this.#cutLinks.delete(`${from}>${to}`);
  }

  healAll(): void {
    this.#cutLinks.clear();
  }

  setQuality(from: string, to: string, quality: LinkQuality | null): void {
    if (quality === null) this.#qualities.delete(`${from}>${to}`);
    else this.#qualities.set(`${from}>${to}`, quality);
  }

  resetQualities(): void {
    this.#qualities.clear();
  }

  /** What a process on that host has of it. */
  environmentFor(process: SimProcess, host: string, entropy: Entropy) {
    return {
      openUdpSocket: (options: UdpSocketOptions) => this.openUdpSocket(process, host, options),
      discovery: {
        entropy,
        resolve: () => Promise.resolve(null),
        openLan: (options: LanOptions) => this.#openLan(process, host, options),
      },
    };
  }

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

  /** The machine gets another address while its processes run, as from DHCP. */
  changeHost(from: string, to: string): void {
    for (const [key, receiver] of this.#receivers) {
      if (receiver.address.host !== from) continue;
      this.#receivers.delete(key);
      receiver.address = { host: to, port: receiver.address.port };
      receiver.key = formatAddress(receiver.address);
      this.#receivers.set(receiver.key, receiver);
    }
  }

  /** The sockets of a process that ended without closing them. */
  closeSocketsOf(process: SimProcess): void {
    for (const [key, receiver] of this.#receivers) {
      if (receiver.process === process) this.#receivers.delete(key);
    }
    for (const socket of this.#discoverySockets)
      if (socket.receiver.process === process) this.#discoverySockets.delete(socket);
  }

  /** From a socket to wherever it is addressed: to nobody, when nobody listens there. */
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

  /** A datagram out of nowhere, said to be from `from`: whoever listens at `to` gets it. */
  inject(from: Address, to: Address, datagram: Uint8Array): void {
    const receiver = this.#receiverAt(to);
    if (receiver !== undefined) this.#deliverAfter(0, from, receiver, datagram.slice());
  }

  /** Where somebody listens on a host, data ports and discovery's. */
  listeningAddresses(host: string): readonly Address[] {
    return [...this.#receivers.values()]
      .map(({ address }) => address)
      .filter((at) => at.host === host);
  }

  #receiverAt(to: Address): Receiver | undefined {
    const receiver = this.#receivers.get(formatAddress(to));
    if (receiver !== undefined) return receiver;
    // The discovery port of a host: one of those who share it hears a unicast.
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
    const quality = this.#qualities.get(link) ?? this.quality;
    if (this.#drawFault(quality.loss, "lost", link, sent)) return;
    if (sent.length > quality.maxDatagramBytes)
      return this.#observer.onFault("too large", link, sent);
    let delayMs = this.#drawDelay(quality);
    if (quality.bytesPerMs !== Infinity) {
      const queueMs = this.#enqueue(link, sent.length, quality.bytesPerMs);
      if (queueMs > MAX_QUEUE_DELAY_MS) return this.#observer.onFault("queue full", link, sent);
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
    this.#deliverAfter(delayMs, from, to, this.#maybeCorrupt(sent, quality, link));
  }

  #maybeCorrupt(sent: Uint8Array, quality: LinkQuality, link: string): Uint8Array {
    // A copy always: the sender may use its buffer again, and two receivers may not share one.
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

  #deliverAfter(delayMs: number, from: Address, to: Receiver, datagram: Uint8Array): void {
    this.#scheduler.at(this.#scheduler.nowMs + delayMs, () => {
      // Whoever listens there by now: a process that was started again hears what was meant for the
      // one before it.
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

  #enqueue(link: string, bytes: number, bytesPerMs: number): number {
    const { nowMs } = this.#scheduler;
    const startMs = Math.max(nowMs, this.#busyUntilMs.get(link) ?? 0);
    const endMs = startMs + bytes / bytesPerMs;
    if (endMs - nowMs <= MAX_QUEUE_DELAY_MS) this.#busyUntilMs.set(link, endMs);
    return endMs - nowMs;
  }

  #drawDelay({ minDelayMs, maxDelayMs }: LinkQuality): number {
    return minDelayMs + this.#random() * (maxDelayMs - minDelayMs);
  }

  #drawFault(probability: number, fault: NetworkFault, link: string, sent: Uint8Array): boolean {
    if (probability === 0 || this.#random() >= probability) return false;
    this.#observer.onFault(fault, link, sent);
    return true;
  }
}

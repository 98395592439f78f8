/** The sockets of discovery: the other one of two files that open sockets.
 *
 *  - One listening socket on the discovery port, shared by all nodes of a machine (`reuseAddr`),
 *    a member of the group on every interface. Each of them gets every multicast and broadcast
 *    datagram; a unicast datagram to that port reaches only one of them.
 *  - One sending socket per interface, bound to its address, because a socket has one outgoing
 *    interface. Answers come back to it by unicast.
 *  - One more for unicast questions, bound to no interface: the kernel chooses.
 *
 *  Only IPv4 literals that were enumerated are passed to the kernel (a name joins the wrong
 *  interface silently). Snooping switches without a querier forget a group after some 260 s, so
 *  it is left and joined again. */

import type { Socket } from "node:dgram";
import { type Address, isLoopback } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import { ipv4Interfaces } from "../os/host.ts";
import { codeOf, createUdpSocket, sendDatagram } from "../transport/udp-socket.ts";

export const GROUP = "239.255.82.70";
/** The kernel takes at most this many memberships a socket. */
const INTERFACES_MAX = 20;
const TTL = 1;
const EVERYWHERE = "0.0.0.0";
export const SCAN_MS = 5_000;
export const REJOIN_MS = 120_000;

export interface LanOptions {
  /** Where the data socket listens: everything leaves from there, so that its source says where the
   *  node is. 0.0.0.0: from every interface. */
  readonly host: string;
  /** 7400 unless tests choose another. */
  readonly port: number;
  /** `answer` sends to the datagram's source from the socket at which it arrived, if that one
   *  speaks for `host`. On loopback only what comes from this machine is handed on. */
  readonly onDatagram: (
    datagram: Uint8Array,
    from: Address,
    answer: (reply: Uint8Array) => void,
  ) => void;
  /** An address that this machine did not have before. */
  readonly onInterface: (address: string) => void;
  readonly now: () => MonotonicMs;
  readonly after: (delayMs: number, run: () => void) => () => void;
}

/** Sends and hears on every interface. Sending never throws; a refused send is lost like any
 *  datagram. */
export interface Lan {
  /** Addresses of the interfaces in use now; loopback last. */
  interfaces(): readonly string[];
  /** `sent` when the kernel took it. */
  multicast(address: string, datagram: Uint8Array, sent: () => void): void;
  /** False on an interface that has no broadcast address. */
  broadcast(address: string, datagram: Uint8Array): boolean;
  unicast(datagram: Uint8Array, to: Address): void;
  /** Why the discovery port cannot be heard, as a sentence; null when it can. */
  readonly problem: string | null;
  close(): Promise<void>;
}

/** Opens what can be opened. A discovery port that is taken by another program is a `problem`,
 *  not an error: asking still works. */
export async function openLan(options: LanOptions): Promise<Lan> {
  const lan = new InterfaceSockets(options);
  await lan.open();
  return lan;
}

interface Interface {
  readonly address: string;
  readonly broadcast: string | null;
}

/** What is used of this machine's interfaces; loopback last. */
function enumerate(host: string): readonly Interface[] {
  const all = ipv4Interfaces();
  const isAll = host === EVERYWHERE;
  const own = all.filter(({ address }) => isLoopback(address) && (isAll || isLoopback(host)));
  const others = all.filter(({ address, internal }) => !internal && (isAll || address === host));
  return [...others.slice(0, INTERFACES_MAX - 1), ...own.slice(0, 1)].map(
    ({ address, netmask, internal }) => ({
      address,
      broadcast: internal ? null : broadcastOf(address, netmask),
    }),
  );
}

/** The directed broadcast address, or null where a network of one or two hosts has none. */
export function broadcastOf(address: string, netmask: string): string | null {
  const host = address.split(".").map(Number);
  const mask = netmask.split(".").map(Number);
  if (netmask === "255.255.255.255" || netmask === "255.255.255.254") return null;
  return host.map((part, at) => part | (~(mask[at] ?? 255) & 255)).join(".");
}

class InterfaceSockets implements Lan {
  readonly #options: LanOptions;
  readonly #senders = new Map<
    string,
    { readonly socket: Socket; readonly broadcast: string | null }
  >();
  readonly #joined = new Set<string>();
  #listener: Socket | null = null;
  #asker: Socket | null = null;
  #cancelScan: () => void = () => {};
  #joinedMs: MonotonicMs = 0;
  #closed = false;
  problem: string | null = null;

  constructor(options: LanOptions) {
    this.#options = options;
  }

  async open(): Promise<void> {
    const { port, host } = this.#options;
    const listener = await this.#bind(EVERYWHERE, port, true);
    if (typeof listener === "string") {
      this.problem =
        `cannot open UDP port ${port} for discovery (${listener})\n` +
        "This process cannot receive discovery queries or announcements. Check whether another program is using the port.";
    } else {
      this.#listener = listener;
    }
    const asker = await this.#bind(host, 0, false);
    if (typeof asker !== "string") this.#asker = asker;
    await this.#scan();
  }

  interfaces(): readonly string[] {
    return [...this.#senders.keys()].sort((a, b) => Number(isLoopback(a)) - Number(isLoopback(b)));
  }

  multicast(address: string, datagram: Uint8Array, sent: () => void): void {
    const sender = this.#senders.get(address);
    if (sender === undefined) return;
    const to = { host: GROUP, port: this.#options.port };
    // Refused where the address is gone: the machine may have another one.
    sendDatagram(sender.socket, datagram, to, (code) => (code === null ? sent() : this.#scanIn(0)));
  }

  broadcast(address: string, datagram: Uint8Array): boolean {
    const sender = this.#senders.get(address);
    if (sender === undefined || sender.broadcast === null) return false;
    const to = { host: sender.broadcast, port: this.#options.port };
    sendDatagram(sender.socket, datagram, to, ignored);
    return true;
  }

  unicast(datagram: Uint8Array, to: Address): void {
    if (this.#asker !== null) sendDatagram(this.#asker, datagram, to, ignored);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancelScan();
    const senders = [...this.#senders.values()].map(({ socket }) => socket);
    this.#senders.clear();
    const open = [this.#listener, this.#asker, ...senders].filter((socket) => socket !== null);
    await Promise.all(open.map(closed));
  }

  /** Interfaces come and go: cables, Wi-Fi, sleeping laptops. */
  async #scan(): Promise<void> {
    const { host, now } = this.#options;
    const found = enumerate(host);
    const addresses = found.map(({ address }) => address);
    for (const [address, { socket }] of this.#senders) {
      if (addresses.includes(address)) continue;
      this.#senders.delete(address);
      void closed(socket);
    }
    this.#join(addresses, now());
    await Promise.all(
      found.filter(({ address }) => !this.#senders.has(address)).map((one) => this.#addSender(one)),
    );
    this.#scanIn(SCAN_MS);
  }

  #scanIn(delayMs: number): void {
    this.#cancelScan();
    if (!this.#closed) this.#cancelScan = this.#options.after(delayMs, () => void this.#scan());
  }

  #join(addresses: readonly string[], nowMs: MonotonicMs): void {
    const again = nowMs - this.#joinedMs >= REJOIN_MS;
    if (again) this.#joinedMs = nowMs;
    for (const address of this.#joined) {
      if (!again && addresses.includes(address)) continue;
      attempt(() => this.#listener?.dropMembership(GROUP, address));
      this.#joined.delete(address);
    }
    for (const address of addresses) {
      if (this.#joined.has(address)) continue;
      if (attempt(() => this.#listener?.addMembership(GROUP, address))) this.#joined.add(address);
    }
  }

  async #addSender(one: Interface): Promise<void> {
    const { host } = this.#options;
    const socket = await this.#bind(host === EVERYWHERE ? one.address : host, 0, false);
    if (typeof socket === "string") return;
    if (this.#closed || this.#senders.has(one.address)) return closed(socket);
    // Where the system refuses one of them, the others still help: without multicast, broadcast.
    attempt(() => socket.setMulticastTTL(TTL));
    attempt(() => socket.setMulticastLoopback(true));
    attempt(() => socket.setMulticastInterface(one.address));
    if (one.broadcast !== null) attempt(() => socket.setBroadcast(true));
    this.#senders.set(one.address, { socket, broadcast: one.broadcast });
    this.#options.onInterface(one.address);
  }

  /** A bound socket, or the system's code. */
  #bind(address: string, port: number, shared: boolean): Promise<Socket | string> {
    const { host, onDatagram } = this.#options;
    const socket = createUdpSocket((datagram, from) => {
      if (this.#closed || (isLoopback(host) && !isLoopback(from.host))) return;
      const speaker = shared && host !== EVERYWHERE ? (this.#asker ?? socket) : socket;
      onDatagram(datagram, from, (reply) => sendDatagram(speaker, reply, from, ignored));
    }, shared);
    return new Promise((resolve) => {
      socket.on("error", (error) => resolve(codeOf(error)));
      if (!attempt(() => socket.bind({ address, port, exclusive: !shared }, () => resolve(socket))))
        resolve("EINVAL");
    });
  }
}

/** A datagram that is refused is lost like any other. */
function ignored(): void {}

/** False when the system refuses: interfaces vanish at any moment, and a closed socket throws. */
function attempt(run: () => void): boolean {
  try {
    run();
    return true;
  } catch {
    return false;
  }
}

function closed(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    if (!attempt(() => socket.close(() => resolve()))) resolve();
  });
}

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
import { socketErrorCode, createUdpSocket, sendDatagram } from "../transport/udp-socket.ts";

export const MULTICAST_GROUP = "239.255.82.70";
/** The kernel takes at most this many memberships a socket. */
const MAX_INTERFACES = 20;
const MULTICAST_TTL = 1;
const ANY_ADDRESS = "0.0.0.0";
export const SCAN_INTERVAL_MS = 5_000;
export const REJOIN_INTERVAL_MS = 120_000;

export interface LanOptions {
  /** Where the data socket listens: everything leaves from there, so that its source says where the
   *  node is. 0.0.0.0: from every interface. */
  readonly host: string;
  /** 7400 unless tests choose another. */
  readonly port: number;
  /** `sendReply` sends to the datagram's source from the socket at which it arrived, if that one
   *  speaks for `host`. On loopback only what comes from this machine is handed on. */
  readonly onDatagram: (
    datagram: Uint8Array,
    from: Address,
    sendReply: (reply: Uint8Array) => void,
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
  /** `onSent` when the kernel took it. */
  multicast(address: string, datagram: Uint8Array, onSent: () => void): void;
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

interface NetworkInterface {
  readonly address: string;
  readonly broadcast: string | null;
}

/** What is used of this machine's interfaces; loopback last. */
function listInterfaces(host: string): readonly NetworkInterface[] {
  const all = ipv4Interfaces();
  const usesAllInterfaces = host === ANY_ADDRESS;
  const loopback = all.filter(
    ({ address }) => isLoopback(address) && (usesAllInterfaces || isLoopback(host)),
  );
  const others = all.filter(
    ({ address, internal }) => !internal && (usesAllInterfaces || address === host),
  );
  return [...others.slice(0, MAX_INTERFACES - 1), ...loopback.slice(0, 1)].map(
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
  return host.map((octet, index) => octet | (~(mask[index] ?? 255) & 255)).join(".");
}

class InterfaceSockets implements Lan {
  readonly #options: LanOptions;
  readonly #senders = new Map<
    string,
    { readonly socket: Socket; readonly broadcast: string | null }
  >();
  readonly #joined = new Set<string>();
  #listener: Socket | null = null;
  #unicastSocket: Socket | null = null;
  #cancelScan: () => void = () => {};
  #joinedMs: MonotonicMs = 0;
  #closed = false;
  problem: string | null = null;

  constructor(options: LanOptions) {
    this.#options = options;
  }

  async open(): Promise<void> {
    const { port, host } = this.#options;
    const listener = await this.#bind(ANY_ADDRESS, port, true);
    if (typeof listener === "string") {
      this.problem =
        `cannot open UDP port ${port} for discovery (${listener})\n` +
        "This process cannot receive discovery queries or announcements. Check whether another program is using the port.";
    } else {
      this.#listener = listener;
    }
    const unicastSocket = await this.#bind(host, 0, false);
    if (typeof unicastSocket !== "string") this.#unicastSocket = unicastSocket;
    await this.#scan();
  }

  interfaces(): readonly string[] {
    return [...this.#senders.keys()].sort((a, b) => Number(isLoopback(a)) - Number(isLoopback(b)));
  }

  multicast(address: string, datagram: Uint8Array, onSent: () => void): void {
    const sender = this.#senders.get(address);
    if (sender === undefined) return;
    const to = { host: MULTICAST_GROUP, port: this.#options.port };
    // Refused where the address is gone: the machine may have another one.
    sendDatagram(sender.socket, datagram, to, (code) =>
      code === null ? onSent() : this.#scheduleScan(0),
    );
  }

  broadcast(address: string, datagram: Uint8Array): boolean {
    const sender = this.#senders.get(address);
    if (sender === undefined || sender.broadcast === null) return false;
    const to = { host: sender.broadcast, port: this.#options.port };
    sendDatagram(sender.socket, datagram, to, ignoreResult);
    return true;
  }

  unicast(datagram: Uint8Array, to: Address): void {
    if (this.#unicastSocket !== null) sendDatagram(this.#unicastSocket, datagram, to, ignoreResult);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancelScan();
    const senders = [...this.#senders.values()].map(({ socket }) => socket);
    this.#senders.clear();
    const open = [this.#listener, this.#unicastSocket, ...senders].filter(
      (socket) => socket !== null,
    );
    await Promise.all(open.map(closeSocket));
  }

  /** Interfaces come and go: cables, Wi-Fi, sleeping laptops. */
  async #scan(): Promise<void> {
    const { host, now } = this.#options;
    const found = listInterfaces(host);
    const addresses = found.map(({ address }) => address);
    for (const [address, { socket }] of this.#senders) {
      if (addresses.includes(address)) continue;
      this.#senders.delete(address);
      void closeSocket(socket);
    }
    this.#join(addresses, now());
    await Promise.all(
      found.filter(({ address }) => !this.#senders.has(address)).map((nic) => this.#addSender(nic)),
    );
    this.#scheduleScan(SCAN_INTERVAL_MS);
  }

  #scheduleScan(delayMs: number): void {
    this.#cancelScan();
    if (!this.#closed) this.#cancelScan = this.#options.after(delayMs, () => void this.#scan());
  }

  #join(addresses: readonly string[], nowMs: MonotonicMs): void {
    const isRejoinDue = nowMs - this.#joinedMs >= REJOIN_INTERVAL_MS;
    if (isRejoinDue) this.#joinedMs = nowMs;
    for (const address of this.#joined) {
      if (!isRejoinDue && addresses.includes(address)) continue;
      tryCall(() => this.#listener?.dropMembership(MULTICAST_GROUP, address));
      this.#joined.delete(address);
    }
    for (const address of addresses) {
      if (this.#joined.has(address)) continue;
      if (tryCall(() => this.#listener?.addMembership(MULTICAST_GROUP, address)))
        this.#joined.add(address);
    }
  }

  async #addSender(nic: NetworkInterface): Promise<void> {
    const { host } = this.#options;
    const socket = await this.#bind(host === ANY_ADDRESS ? nic.address : host, 0, false);
    if (typeof socket === "string") return;
    if (this.#closed || this.#senders.has(nic.address)) return closeSocket(socket);
    // Where the system refuses one of them, the others still help: without multicast, broadcast.
    tryCall(() => socket.setMulticastTTL(MULTICAST_TTL));
    tryCall(() => socket.setMulticastLoopback(true));
    tryCall(() => socket.setMulticastInterface(nic.address));
    if (nic.broadcast !== null) tryCall(() => socket.setBroadcast(true));
    this.#senders.set(nic.address, { socket, broadcast: nic.broadcast });
    this.#options.onInterface(nic.address);
  }

  /** A bound socket, or the system's code. */
  #bind(address: string, port: number, shared: boolean): Promise<Socket | string> {
    const { host, onDatagram } = this.#options;
    const socket = createUdpSocket((datagram, from) => {
      if (this.#closed || (isLoopback(host) && !isLoopback(from.host))) return;
      const replySocket = shared && host !== ANY_ADDRESS ? (this.#unicastSocket ?? socket) : socket;
      onDatagram(datagram, from, (reply) => sendDatagram(replySocket, reply, from, ignoreResult));
    }, shared);
    return new Promise((resolve) => {
      socket.on("error", (error) => resolve(socketErrorCode(error)));
      if (!tryCall(() => socket.bind({ address, port, exclusive: !shared }, () => resolve(socket))))
        resolve("EINVAL");
    });
  }
}

/** A datagram that is refused is lost like any other. */
function ignoreResult(): void {}

/** False when the system refuses: interfaces vanish at any moment, and a closed socket throws. */
function tryCall(run: () => void): boolean {
  try {
    run();
    return true;
  } catch {
    return false;
  }
}

function closeSocket(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    if (!tryCall(() => socket.close(() => resolve()))) resolve();
  });
}

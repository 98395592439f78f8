/**
 * Manages the sockets that discovery uses. Each IP family in use has the following ones.
 *
 * - One listening socket is bound to the discovery port and joins the multicast group on every
 *   interface. All processes on a host share that port (`reuseAddr`). Each of them receives every
 *   multicast and broadcast datagram, but only one receives a unicast datagram.
 * - Each interface has its own sending socket, because a socket has only one outgoing multicast
 *   interface. Replies return to that socket by unicast.
 * - One more socket sends unicast queries, for which the kernel chooses the interface.
 *
 * An interface is identified by its address. In IPv4, a name would silently join the group on the
 * wrong interface. In IPv6, the system wants a name, but the senders are still bound to addresses,
 * because their source would otherwise be link-local.
 */

import type { Socket } from "node:dgram";
import { type Address, familyOf, isLoopback, isWildcard, WILDCARD_HOST } from "../../base/hosts.ts";
import type { MonotonicMs } from "../../base/types.ts";
import { interfaceAddresses } from "../../base/os/host.ts";
import { socketErrorCode, createUdpSocket, sendDatagram } from "../transport/udp-socket.ts";

/**
 * The multicast groups to which queries and announcements are sent. That of IPv6 is a transient
 * group of link scope (RFC 4291 §2.7), whose last 32 bits are those of the IPv4 group.
 */
export const MULTICAST_GROUPS = { IPv4: "239.255.82.70", IPv6: "ff12::efff:5246" } as const;
/** The maximum number of interfaces to use. The kernel allows 20 group memberships per socket. */
const MAX_INTERFACES = 20;
const MULTICAST_TTL = 1;
/** The interval between checks for network interfaces that have appeared or disappeared. */
export const SCAN_INTERVAL_MS = 5_000;
/**
 * The interval at which the socket leaves and rejoins the multicast group. A switch with IGMP
 * snooping but no querier forgets a membership after about 260 seconds.
 */
export const REJOIN_INTERVAL_MS = 120_000;

/** The addresses, callbacks and timers for the discovery sockets. */
export interface LanOptions {
  /**
   * The address of the node's data socket, or 0.0.0.0 or :: for all interfaces. Discovery datagrams
   * are sent from this address, because receivers take their source as the node's address.
   */
  readonly host: string;
  /** The data socket's address in the other family, if it has one. */
  readonly secondHost?: string | undefined;
  /** The discovery port, which is 7400 except in tests. */
  readonly port: number;
  /**
   * Called for each received datagram. `sendReply` sends a datagram back to its source, from an
   * address that matches `host`. If `host` is a loopback address, datagrams from other hosts are
   * ignored.
   */
  readonly onDatagram: (
    datagram: Uint8Array,
    from: Address,
    sendReply: (reply: Uint8Array) => void,
  ) => void;
  /** Called with the address of each newly usable network interface. */
  readonly onInterface: (address: string) => void;
  readonly now: () => MonotonicMs;
  readonly after: (delayMs: number, run: () => void) => () => void;
}

/**
 * The discovery sockets on all interfaces. Sending never throws: a datagram that the kernel rejects
 * is treated as lost.
 */
export interface Lan {
  /** Returns the addresses of the interfaces in use, with loopback last. */
  interfaces(): readonly string[];
  /**
   * Sends a datagram to the multicast group on the interface `address`, and calls `onSent` if the
   * kernel accepts it.
   */
  multicast(address: string, datagram: Uint8Array, onSent: () => void): void;
  /**
   * Broadcasts a datagram on the interface `address`. Returns false if the interface has no
   * broadcast address.
   */
  broadcast(address: string, datagram: Uint8Array): boolean;
  /** Sends a datagram to a single address. */
  unicast(datagram: Uint8Array, to: Address): void;
  /** A message that explains why the discovery port could not be opened, or null if it is open. */
  readonly problem: string | null;
  close(): Promise<void>;
}

/**
 * Opens the discovery sockets. If another program holds the discovery port, this sets `problem`
 * instead of failing, because sending queries still works.
 */
export async function openLan(options: LanOptions): Promise<Lan> {
  const { host, secondHost } = options;
  const first = new InterfaceSockets(options);
  const second =
    secondHost === undefined ? null : new InterfaceSockets({ ...options, host: secondHost });
  await Promise.all([first.open(), second?.open()]);
  if (second === null) return first;
  const lanOf = (address: string): Lan => (familyOf(address) === familyOf(host) ? first : second);
  return {
    // The second family is optional, so its absence is no problem.
    problem: first.problem,
    interfaces: () => [...first.interfaces(), ...second.interfaces()].sort(byLoopbackLast),
    multicast: (address, datagram, onSent) => lanOf(address).multicast(address, datagram, onSent),
    broadcast: (address, datagram) => lanOf(address).broadcast(address, datagram),
    unicast: (datagram, to) => lanOf(to.host).unicast(datagram, to),
    close: async () => void (await Promise.all([first.close(), second.close()])),
  };
}

function byLoopbackLast(a: string, b: string): number {
  return Number(isLoopback(a)) - Number(isLoopback(b));
}

interface NetworkInterface {
  readonly address: string;
  /** The text by which the multicast options of a socket select this interface. */
  readonly selector: string;
  readonly broadcast: string | null;
}

/**
 * Returns the network interfaces to use for a node that listens on `host`, with loopback last.
 * Loopback has multicast only in IPv4, and only IPv4 has broadcast.
 */
function listInterfaces(host: string): readonly NetworkInterface[] {
  const all = interfaceAddresses(familyOf(host));
  const usesAllInterfaces = isWildcard(host);
  const others = all
    .filter(({ address, internal }) => !internal && (usesAllInterfaces || address === host))
    .slice(0, MAX_INTERFACES - 1);
  if (familyOf(host) === "IPv6")
    return others.map(({ address, zone }) => ({
      address,
      selector: `::%${zone}`,
      broadcast: null,
    }));
  const loopback = all.filter(
    ({ address }) => isLoopback(address) && (usesAllInterfaces || isLoopback(host)),
  );
  return [...others, ...loopback.slice(0, 1)].map(({ address, netmask, internal }) => ({
    address,
    selector: address,
    broadcast: internal ? null : broadcastOf(address, netmask),
  }));
}

/**
 * Returns the directed broadcast address of a subnet, or null for a /31 or /32 subnet, which has
 * none.
 */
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
  readonly #group: string;
  /** The selectors of the interfaces on which the listener has joined the group. */
  readonly #joined = new Set<string>();
  #listener: Socket | null = null;
  #unicastSocket: Socket | null = null;
  #cancelScan: () => void = () => {};
  #joinedMs: MonotonicMs = 0;
  #closed = false;
  problem: string | null = null;

  constructor(options: LanOptions) {
    this.#options = options;
    this.#group = MULTICAST_GROUPS[familyOf(options.host)];
  }

  async open(): Promise<void> {
    const { port, host } = this.#options;
    const listener = await this.#bind(WILDCARD_HOST[familyOf(host)], port, true);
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
    return [...this.#senders.keys()].sort(byLoopbackLast);
  }

  multicast(address: string, datagram: Uint8Array, onSent: () => void): void {
    const sender = this.#senders.get(address);
    if (sender === undefined) return;
    const to = { host: this.#group, port: this.#options.port };
    // The send fails if the interface has lost its address. Rescan immediately, because the host
    // may have a new address.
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

  /**
   * Updates the sockets to match the current interfaces, which change when a cable is plugged in,
   * Wi-Fi reconnects or a laptop wakes up.
   */
  async #scan(): Promise<void> {
    const { host, now } = this.#options;
    const found = listInterfaces(host);
    const addresses = found.map(({ address }) => address);
    for (const [address, { socket }] of this.#senders) {
      if (addresses.includes(address)) continue;
      this.#senders.delete(address);
      void closeSocket(socket);
    }
    this.#join(
      found.map(({ selector }) => selector),
      now(),
    );
    await Promise.all(
      found.filter(({ address }) => !this.#senders.has(address)).map((nic) => this.#addSender(nic)),
    );
    this.#scheduleScan(SCAN_INTERVAL_MS);
  }

  #scheduleScan(delayMs: number): void {
    this.#cancelScan();
    if (!this.#closed) this.#cancelScan = this.#options.after(delayMs, () => void this.#scan());
  }

  #join(selectors: readonly string[], nowMs: MonotonicMs): void {
    const isRejoinDue = nowMs - this.#joinedMs >= REJOIN_INTERVAL_MS;
    if (isRejoinDue) this.#joinedMs = nowMs;
    for (const selector of this.#joined) {
      if (!isRejoinDue && selectors.includes(selector)) continue;
      tryCall(() => this.#listener?.dropMembership(this.#group, selector));
      this.#joined.delete(selector);
    }
    for (const selector of selectors) {
      if (this.#joined.has(selector)) continue;
      if (tryCall(() => this.#listener?.addMembership(this.#group, selector)))
        this.#joined.add(selector);
    }
  }

  async #addSender(nic: NetworkInterface): Promise<void> {
    const { host } = this.#options;
    const socket = await this.#bind(isWildcard(host) ? nic.address : host, 0, false);
    if (typeof socket === "string") return;
    if (this.#closed || this.#senders.has(nic.address)) return closeSocket(socket);
    // Continue if the system rejects an option. For example, broadcast can work without multicast.
    tryCall(() => socket.setMulticastTTL(MULTICAST_TTL));
    tryCall(() => socket.setMulticastLoopback(true));
    tryCall(() => socket.setMulticastInterface(nic.selector));
    if (nic.broadcast !== null) tryCall(() => socket.setBroadcast(true));
    this.#senders.set(nic.address, { socket, broadcast: nic.broadcast });
    this.#options.onInterface(nic.address);
  }

  /**
   * Creates and binds a socket. Returns the socket, or the system's error code if binding fails.
   */
  #bind(address: string, port: number, shared: boolean): Promise<Socket | string> {
    const { host, onDatagram } = this.#options;
    const socket = createUdpSocket(
      familyOf(host),
      (datagram, from) => {
        if (this.#closed || (isLoopback(host) && !isLoopback(from.host))) return;
        const replySocket = shared && !isWildcard(host) ? (this.#unicastSocket ?? socket) : socket;
        onDatagram(datagram, from, (reply) => sendDatagram(replySocket, reply, from, ignoreResult));
      },
      shared,
    );
    return new Promise((resolve) => {
      let isBound = false;
      const fail = (code: string): void => {
        if (isBound) return;
        void closeSocket(socket);
        resolve(code);
      };
      const succeed = (): void => {
        isBound = true;
        resolve(socket);
      };
      socket.on("error", (error) => fail(socketErrorCode(error)));
      // Without `exclusive`, the workers of `node:cluster` would share one socket, and each
      // datagram would reach only one of them. The option does not affect `reuseAddr`.
      if (!tryCall(() => socket.bind({ address, port, exclusive: true }, succeed))) fail("EINVAL");
    });
  }
}

/** Ignores the result of a send, because discovery treats a failed send like a lost datagram. */
function ignoreResult(): void {}

/**
 * Runs a socket operation and returns false if it throws. It can throw at any time, because an
 * interface may have disappeared or the socket may be closed.
 */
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

/** Finding nodes: asks by multicast, broadcast and unicast, answers those who ask, and keeps
 *  what was heard.
 *
 *  Everything here is a hint. A beacon can be made by anybody and be old; an address counts
 *  after a handshake. */

import { type Address, formatAddress, isIpv4 } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import { type Entropy, randomId, systemEntropy } from "../os/clock.ts";
import {
  type Beacon,
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
  type Query,
  type QueryMethod,
} from "./beacon.ts";
import { evictOldest } from "./bounded-map.ts";
import { DiscoveredNodes, type DiscoveredNode } from "./discovered-nodes.ts";
import { MulticastProbe } from "./multicast-probe.ts";
import { type Lan, type LanOptions, openLan } from "./multicast-socket.ts";
import { expandPeer, parsePeers } from "./peer-addresses.ts";
import { TokenBucket, HostRateLimiter } from "./rate-limiter.ts";
import { type Resolve, systemResolve } from "./resolver.ts";

/** What was tried and heard, for error messages ("asked on 10.0.0.7 and 127.0.0.1, by multicast
 *  and broadcast"). */
export interface DiscoveryReport {
  /** Addresses of this machine that were asked on; loopback last. */
  readonly interfaces: readonly string[];
  readonly methods: readonly ("multicast" | "broadcast" | "peers" | "remembered")[];
  /** Everything heard in the last two minutes, other clusters too; latest per (cluster, key, id,
   *  process). */
  readonly discovered: readonly DiscoveredNode[];
  /** Interfaces on which this machine does not hear its own multicast (after at least two
   *  tries). */
  readonly multicastBlocked: readonly string[];
  /** Sentences: names that are not known, a discovery port that cannot be opened. */
  readonly problems: readonly string[];
}

export interface DiscoveryOptions {
  /** The address that the data socket listens on: one of this machine's, or 0.0.0.0 for all. */
  readonly host: string;
  /** Typed and remembered addresses; a bare host means ports 7401 to 7409. */
  readonly peers: readonly string[];
  readonly remembered: readonly Address[];
  /** What this node says of itself now; null for a client (asks only). */
  readonly beacon: (() => Beacon) | null;
  readonly onDiscovered: (node: DiscoveredNode) => void;
  /** An address to dial, once: typed ("host" stands for its ports 7401 to 7409), remembered, or
   *  found for a typed name, however late. Comes with `query` or after it. */
  readonly onAddress: (address: Address) => void;
  /** 7400 unless tests choose another. */
  readonly multicastPort: number;
  readonly now: () => MonotonicMs;
  readonly after: (delayMs: number, run: () => void) => () => void;
}

/** Multicast goes first; whoever was answered in this time has closed or does not mind. */
const BROADCAST_DELAY_MS = 100;
/** While nodes are looked for, a name is looked up again after this time: it may be known by then,
 *  or have another address. */
const LOOKUP_INTERVAL_MS = 10_000;
/** So many names are looked up at a time: each takes a process. */
const MAX_CONCURRENT_LOOKUPS = 8;
/** Datagrams that are opened: a flood on the discovery port must not hold up the log, which needs
 *  no discovery. */
const DECODE_BURST = 4_000;
const DECODE_PER_SECOND = 2_000;
/** Typed and remembered addresses that are asked, at most; the one known longest makes room. */
export const MAX_UNICAST_ADDRESSES = 640;

/** What discovery needs of its environment besides time; a simulation brings its own. */
export interface DiscoveryEnvironment {
  readonly entropy: Entropy;
  readonly openLan: (options: LanOptions) => Promise<Lan>;
  readonly resolve: Resolve;
}

export const systemDiscovery: DiscoveryEnvironment = {
  entropy: systemEntropy,
  openLan,
  resolve: systemResolve,
};

/** Nothing in it throws for what the network does. */
export class Discovery {
  readonly #options: DiscoveryOptions;
  readonly #env: DiscoveryEnvironment;
  readonly #specifiedPeers: ReturnType<typeof parsePeers>;
  readonly #senderId: string;
  readonly #discovered = new DiscoveredNodes();
  readonly #decodeLimiter = new TokenBucket(DECODE_BURST, DECODE_PER_SECOND);
  readonly #replyLimiter = new HostRateLimiter();
  readonly #multicastProbe = new MulticastProbe();
  readonly #lookups = new Map<
    string,
    { readonly isResolved: boolean; readonly nextLookupMs: number }
  >();
  /** Typed, remembered and resolved ones, by their text. */
  readonly #addresses = new Map<string, Address>();
  readonly #methods = new Set<DiscoveryReport["methods"][number]>();
  #lan: Lan | null = null;
  #cancelBroadcast: (() => void) | null = null;

  private constructor(options: DiscoveryOptions, env: DiscoveryEnvironment) {
    this.#options = options;
    this.#env = env;
    this.#senderId = randomId(env.entropy);
    this.#specifiedPeers = parsePeers(options.peers);
  }

  /** Opens the sockets and begins to listen; asks nothing by itself. Peers that cannot be parsed
   *  are left out and stand in the report's problems (the executable refuses them before). */
  static async open(options: DiscoveryOptions, env: DiscoveryEnvironment): Promise<Discovery> {
    const discovery = new Discovery(options, env);
    discovery.#lan = await env.openLan({
      host: options.host,
      port: options.multicastPort,
      now: options.now,
      after: options.after,
      onInterface: (address) => {
        if (discovery.#lan !== null) options.after(0, () => discovery.#queryByMulticast(address));
      },
      onDatagram: (datagram, from, sendReply) => {
        const reply = discovery.receive(datagram, from);
        if (reply !== null) sendReply(reply);
      },
    });
    return discovery;
  }

  /** Ask now: multicast, broadcast, unicast to peers; answers come as hints. */
  query(): void {
    const lan = this.#lan;
    if (lan === null) return;
    this.#multicastProbe.retainInterfaces(lan.interfaces());
    for (const address of lan.interfaces()) this.#queryByMulticast(address);
    this.#cancelBroadcast ??= this.#options.after(BROADCAST_DELAY_MS, () =>
      this.#queryByBroadcast(),
    );
    this.#queryKnownAddresses();
  }

  /** Say the beacon now, by multicast: a leader after its no-op commits (as a burst) and every 3
   *  s; BYE on exit. */
  announce(): void {
    const lan = this.#lan;
    const beacon = this.#options.beacon?.();
    if (lan === null || beacon === undefined) return;
    const datagram = encodeBeacon(beacon, this.#env.entropy);
    for (const address of lan.interfaces()) lan.multicast(address, datagram, () => {});
  }

  /** A discovery datagram (isDiscoveryDatagram) that arrived at the node's data socket. Returns
   *  the answer that this socket must send back to `from`, or null. */
  receive(datagram: Uint8Array, from: Address): Uint8Array | null {
    if (!this.#decodeLimiter.tryConsume(this.#options.now())) return null;
    const decoded = decodeDiscovery(datagram);
    if (typeof decoded === "string") return null;
    if (decoded.type === "beacon") {
      this.#handleBeacon(decoded.beacon, from);
      return null;
    }
    const { query } = decoded;
    if (query.senderId === this.#senderId) {
      if (query.method === "multicast") this.#multicastProbe.recordEcho(query.interface);
      return null;
    }
    if (query.beacon !== null) this.#handleBeacon(query.beacon, from);
    const beacon = this.#options.beacon?.();
    if (beacon === undefined || !this.#replyLimiter.tryConsume(from.host, this.#options.now()))
      return null;
    return encodeBeacon(beacon, this.#env.entropy);
  }

  report(): DiscoveryReport {
    const interfaces = this.#lan?.interfaces() ?? [];
    const nowMs = this.#options.now();
    const problem = this.#lan?.problem ?? null;
    const unresolved = [...this.#lookups].filter(([, { isResolved: isKnown }]) => !isKnown);
    return {
      interfaces,
      methods: (["multicast", "broadcast", "peers", "remembered"] as const).filter((method) =>
        this.#methods.has(method),
      ),
      discovered: this.#discovered.list(nowMs),
      multicastBlocked:
        problem === null ? this.#multicastProbe.blockedInterfaces(interfaces, nowMs) : [],
      problems: [
        ...(problem === null ? [] : [problem]),
        ...this.#specifiedPeers.problems,
        ...unresolved.map(
          ([name]) => `cannot resolve the --peers host "${name}" to an IPv4 address`,
        ),
      ],
    };
  }

  async close(): Promise<void> {
    this.#cancelBroadcast?.();
    const lan = this.#lan;
    this.#lan = null;
    await lan?.close();
  }

  #handleBeacon(beacon: Beacon, from: Address): void {
    if (beacon.bootId === this.#options.beacon?.().bootId) return;
    const node = {
      beacon,
      address: { host: from.host, port: beacon.port },
      receivedMs: this.#options.now(),
    };
    this.#discovered.add(node);
    this.#options.onDiscovered(node);
  }

  #encodeQuery(method: QueryMethod, address: string): Uint8Array {
    const query: Query = {
      senderId: this.#senderId,
      interface: address,
      method,
      beacon: this.#options.beacon?.() ?? null,
    };
    return encodeQuery(query, this.#env.entropy);
  }

  #queryByMulticast(address: string): void {
    if (this.#lan === null) return;
    this.#methods.add("multicast");
    this.#lan.multicast(address, this.#encodeQuery("multicast", address), () =>
      this.#multicastProbe.recordSent(address, this.#options.now()),
    );
  }

  #queryByBroadcast(): void {
    this.#cancelBroadcast = null;
    const lan = this.#lan;
    if (lan === null) return;
    for (const address of lan.interfaces()) {
      if (lan.broadcast(address, this.#encodeQuery("broadcast", address)))
        this.#methods.add("broadcast");
    }
  }

  /** Unicast to every data port that was typed or is remembered, and to the discovery port of
   *  its host (one of the nodes there hears that). */
  #queryKnownAddresses(): void {
    if (this.#specifiedPeers.peers.length > 0) this.#methods.add("peers");
    if (this.#options.remembered.length > 0) this.#methods.add("remembered");
    this.#queryByUnicast([...this.#addresses.values()]);
    for (const peer of this.#specifiedPeers.peers) {
      if (isIpv4(peer.host)) this.#addAddresses(expandPeer(peer, peer.host));
      else this.#maybeResolve(peer.host);
    }
    this.#addAddresses(this.#options.remembered);
  }

  #queryByUnicast(addresses: readonly Address[]): void {
    const discoveryPorts = addresses.map(({ host }) => ({
      host,
      port: this.#options.multicastPort,
    }));
    for (const to of distinct([...addresses, ...discoveryPorts])) {
      this.#lan?.unicast(this.#encodeQuery("unicast", "0.0.0.0"), to);
    }
  }

  /** Tells and asks those that are new. */
  #addAddresses(addresses: readonly Address[]): void {
    const fresh = addresses.filter((address) => !this.#addresses.has(formatAddress(address)));
    for (const address of fresh) {
      this.#addresses.set(formatAddress(address), address);
      evictOldest(this.#addresses, MAX_UNICAST_ADDRESSES);
      this.#options.onAddress(address);
    }
    this.#queryByUnicast(fresh);
  }

  /** One lookup of a name at a time. An address that it had is kept. */
  #maybeResolve(name: string): void {
    const known = this.#lookups.get(name);
    if (known !== undefined && this.#options.now() < known.nextLookupMs) return;
    const running = [...this.#lookups.values()].filter(
      ({ nextLookupMs }) => nextLookupMs === Infinity,
    );
    if (running.length >= MAX_CONCURRENT_LOOKUPS) return;
    const wasResolved = known?.isResolved ?? false;
    this.#lookups.set(name, { isResolved: wasResolved, nextLookupMs: Infinity });
    const handleResult = (host: string | null): void => {
      const nextLookupMs = this.#options.now() + LOOKUP_INTERVAL_MS;
      this.#lookups.set(name, { isResolved: wasResolved || host !== null, nextLookupMs });
      if (host === null || this.#lan === null) return;
      for (const peer of this.#specifiedPeers.peers)
        if (peer.host === name) this.#addAddresses(expandPeer(peer, host));
    };
    // Through the clock, as all that comes from outside and may break.
    void this.#env.resolve(name).then((host) => this.#options.after(0, () => handleResult(host)));
  }
}

function distinct(addresses: readonly Address[]): readonly Address[] {
  return [...new Map(addresses.map((address) => [formatAddress(address), address])).values()];
}

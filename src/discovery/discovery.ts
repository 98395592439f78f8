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
  type QueryWay,
} from "./beacon.ts";
import { dropOldest } from "./bounded-map.ts";
import { HeardTable, type Hint } from "./discovered-nodes.ts";
import { SelfHearing } from "./multicast-probe.ts";
import { type Lan, type LanOptions, openLan } from "./multicast-socket.ts";
import { expandPeer, parsePeers } from "./peer-addresses.ts";
import { Allowance, HostLimit } from "./rate-limiter.ts";
import { type Resolve, systemResolve } from "./resolver.ts";

/** What was tried and heard, for error messages ("asked on 10.0.0.7 and 127.0.0.1, by multicast
 *  and broadcast"). */
export interface DiscoveryReport {
  /** Addresses of this machine that were asked on; loopback last. */
  readonly interfaces: readonly string[];
  readonly ways: readonly ("multicast" | "broadcast" | "peers" | "remembered")[];
  /** Everything heard in the last two minutes, other clusters too; latest per (cluster, key, id,
   *  process). */
  readonly heard: readonly Hint[];
  /** Interfaces on which this machine does not hear its own multicast (after at least two
   *  tries). */
  readonly deaf: readonly string[];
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
  readonly onHint: (hint: Hint) => void;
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
const LOOK_UP_AGAIN_MS = 10_000;
/** So many names are looked up at a time: each takes a process. */
const LOOK_UPS_MAX = 8;
/** Datagrams that are opened: a flood on the discovery port must not hold up the log, which needs
 *  no discovery. */
const OPENED_BURST = 4_000;
const OPENED_PER_SECOND = 2_000;
/** Typed and remembered addresses that are asked, at most; the one known longest makes room. */
export const ADDRESSES_MAX = 640;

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
  readonly #typed: ReturnType<typeof parsePeers>;
  readonly #voice: string;
  readonly #heard = new HeardTable();
  readonly #opened = new Allowance(OPENED_BURST, OPENED_PER_SECOND);
  readonly #limit = new HostLimit();
  readonly #selfHearing = new SelfHearing();
  readonly #names = new Map<string, { readonly isKnown: boolean; readonly againMs: number }>();
  /** Typed, remembered and resolved ones, by their text. */
  readonly #addresses = new Map<string, Address>();
  readonly #ways = new Set<DiscoveryReport["ways"][number]>();
  #lan: Lan | null = null;
  #cancelBroadcast: (() => void) | null = null;

  private constructor(options: DiscoveryOptions, env: DiscoveryEnvironment) {
    this.#options = options;
    this.#env = env;
    this.#voice = randomId(env.entropy);
    this.#typed = parsePeers(options.peers);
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
        if (discovery.#lan !== null) options.after(0, () => discovery.#askByMulticast(address));
      },
      onDatagram: (datagram, from, answer) => {
        const reply = discovery.receive(datagram, from);
        if (reply !== null) answer(reply);
      },
    });
    return discovery;
  }

  /** Ask now: multicast, broadcast, unicast to peers; answers come as hints. */
  query(): void {
    const lan = this.#lan;
    if (lan === null) return;
    this.#selfHearing.keep(lan.interfaces());
    for (const address of lan.interfaces()) this.#askByMulticast(address);
    this.#cancelBroadcast ??= this.#options.after(BROADCAST_DELAY_MS, () => this.#askByBroadcast());
    this.#askKnown();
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
    if (!this.#opened.take(this.#options.now())) return null;
    const decoded = decodeDiscovery(datagram);
    if (typeof decoded === "string") return null;
    if (decoded.type === "beacon") {
      this.#hear(decoded.beacon, from);
      return null;
    }
    const { query } = decoded;
    if (query.voice === this.#voice) {
      if (query.way === "multicast") this.#selfHearing.heard(query.interface);
      return null;
    }
    if (query.beacon !== null) this.#hear(query.beacon, from);
    const beacon = this.#options.beacon?.();
    if (beacon === undefined || !this.#limit.allows(from.host, this.#options.now())) return null;
    return encodeBeacon(beacon, this.#env.entropy);
  }

  report(): DiscoveryReport {
    const interfaces = this.#lan?.interfaces() ?? [];
    const nowMs = this.#options.now();
    const problem = this.#lan?.problem ?? null;
    const unknown = [...this.#names].filter(([, { isKnown }]) => !isKnown);
    return {
      interfaces,
      ways: (["multicast", "broadcast", "peers", "remembered"] as const).filter((way) =>
        this.#ways.has(way),
      ),
      heard: this.#heard.list(nowMs),
      deaf: problem === null ? this.#selfHearing.deaf(interfaces, nowMs) : [],
      problems: [
        ...(problem === null ? [] : [problem]),
        ...this.#typed.problems,
        ...unknown.map(([name]) => `cannot resolve the --peers host "${name}" to an IPv4 address`),
      ],
    };
  }

  async close(): Promise<void> {
    this.#cancelBroadcast?.();
    const lan = this.#lan;
    this.#lan = null;
    await lan?.close();
  }

  #hear(beacon: Beacon, from: Address): void {
    if (beacon.bootId === this.#options.beacon?.().bootId) return;
    const hint = {
      beacon,
      address: { host: from.host, port: beacon.port },
      heardMs: this.#options.now(),
    };
    this.#heard.add(hint);
    this.#options.onHint(hint);
  }

  #question(way: QueryWay, address: string): Uint8Array {
    const query: Query = {
      voice: this.#voice,
      interface: address,
      way,
      beacon: this.#options.beacon?.() ?? null,
    };
    return encodeQuery(query, this.#env.entropy);
  }

  #askByMulticast(address: string): void {
    if (this.#lan === null) return;
    this.#ways.add("multicast");
    this.#lan.multicast(address, this.#question("multicast", address), () =>
      this.#selfHearing.sent(address, this.#options.now()),
    );
  }

  #askByBroadcast(): void {
    this.#cancelBroadcast = null;
    const lan = this.#lan;
    if (lan === null) return;
    for (const address of lan.interfaces()) {
      if (lan.broadcast(address, this.#question("broadcast", address))) this.#ways.add("broadcast");
    }
  }

  /** Unicast to every data port that was typed or is remembered, and to the discovery port of
   *  its host (one of the nodes there hears that). */
  #askKnown(): void {
    if (this.#typed.peers.length > 0) this.#ways.add("peers");
    if (this.#options.remembered.length > 0) this.#ways.add("remembered");
    this.#ask([...this.#addresses.values()]);
    for (const peer of this.#typed.peers) {
      if (isIpv4(peer.host)) this.#learn(expandPeer(peer, peer.host));
      else this.#lookUp(peer.host);
    }
    this.#learn(this.#options.remembered);
  }

  #ask(addresses: readonly Address[]): void {
    const discoveryPorts = addresses.map(({ host }) => ({
      host,
      port: this.#options.multicastPort,
    }));
    for (const to of distinct([...addresses, ...discoveryPorts])) {
      this.#lan?.unicast(this.#question("unicast", "0.0.0.0"), to);
    }
  }

  /** Tells and asks those that are new. */
  #learn(addresses: readonly Address[]): void {
    const fresh = addresses.filter((address) => !this.#addresses.has(formatAddress(address)));
    for (const address of fresh) {
      this.#addresses.set(formatAddress(address), address);
      dropOldest(this.#addresses, ADDRESSES_MAX);
      this.#options.onAddress(address);
    }
    this.#ask(fresh);
  }

  /** One lookup of a name at a time. An address that it had is kept. */
  #lookUp(name: string): void {
    const known = this.#names.get(name);
    if (known !== undefined && this.#options.now() < known.againMs) return;
    const running = [...this.#names.values()].filter(({ againMs }) => againMs === Infinity);
    if (running.length >= LOOK_UPS_MAX) return;
    const wasKnown = known?.isKnown ?? false;
    this.#names.set(name, { isKnown: wasKnown, againMs: Infinity });
    const learn = (host: string | null): void => {
      const againMs = this.#options.now() + LOOK_UP_AGAIN_MS;
      this.#names.set(name, { isKnown: wasKnown || host !== null, againMs });
      if (host === null || this.#lan === null) return;
      for (const peer of this.#typed.peers)
        if (peer.host === name) this.#learn(expandPeer(peer, host));
    };
    // Through the clock, as all that comes from outside and may break.
    void this.#env.resolve(name).then((host) => this.#options.after(0, () => learn(host)));
  }
}

function distinct(addresses: readonly Address[]): readonly Address[] {
  return [...new Map(addresses.map((address) => [formatAddress(address), address])).values()];
}

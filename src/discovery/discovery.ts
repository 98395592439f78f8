/** Finding nodes: asks by multicast, broadcast and unicast, answers those who ask, and keeps
 *  what was heard.
 *
 *  Everything here is a hint. A beacon can be made by anybody and be old; an address counts
 *  after a handshake. */

import { execFile } from "node:child_process";
import {
  type Address,
  addressText,
  isIpv4,
  outerAddress,
  parsePeer,
  PEER_FORMS,
  type PeerSpec,
  usualPort,
} from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import { type Entropy, randomId, systemEntropy } from "../os/clock.ts";
import { WIRE_VERSION } from "../transport/datagram.ts";
import {
  type Beacon,
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
  type Query,
  type QueryWay,
} from "./beacon.ts";
import { type Lan, type LanOptions, openLan } from "./multicast-socket.ts";

/** What another executable is beside this one, by the wire that it speaks. */
export type RelativeVersion = "same" | "older" | "newer";

export interface Hint {
  readonly beacon: Beacon;
  readonly address: Address;
  readonly heardMs: MonotonicMs;
}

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
    const fresh = addresses.filter((address) => !this.#addresses.has(addressText(address)));
    for (const address of fresh) {
      this.#addresses.set(addressText(address), address);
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
  return [...new Map(addresses.map((address) => [addressText(address), address])).values()];
}

// ---------------------------------------------------------------------------------------------
// What was heard, how often strangers are answered, and whether this machine hears itself. Pure:
// tables with limits; time is an argument.

export const HEARD_MAX = 256;
/** A voice that was not heard for so long is not reported any more. */
export const HEARD_MS_MAX = 120_000;

/** The latest beacon of each process of each cluster. The one heard longest ago makes room. */
export class HeardTable {
  readonly #hints = new Map<string, Hint>();

  /** A goodbye removes what was heard of that process. */
  add(hint: Hint): void {
    const { cluster, keyTag, id, bootId } = hint.beacon;
    const key = `${cluster} ${keyTag} ${id} ${bootId}`;
    const before = this.#hints.get(key);
    this.#hints.delete(key);
    if (hint.beacon.bye) return;
    const known = before === undefined ? [] : [before.address];
    this.#hints.set(key, { ...hint, address: outerAddress(hint.address, known) });
    dropOldest(this.#hints, HEARD_MAX);
  }

  list(nowMs: MonotonicMs): readonly Hint[] {
    for (const [key, hint] of this.#hints) {
      if (nowMs - hint.heardMs > HEARD_MS_MAX) this.#hints.delete(key);
    }
    return [...this.#hints.values()];
  }
}

/** In a table of more than `sizeMax` rows the one that was set first makes room. */
function dropOldest(table: Map<string, unknown>, sizeMax: number): void {
  if (table.size > sizeMax) table.delete(table.keys().next().value!);
}

export function relativeVersion({ wireVersion }: Beacon): RelativeVersion {
  if (wireVersion === WIRE_VERSION) return "same";
  return wireVersion < WIRE_VERSION ? "older" : "newer";
}

/** So many at once, and so many a second for ever. */
class Allowance {
  readonly #burst: number;
  readonly #perSecond: number;
  #left: number;
  #atMs: MonotonicMs = 0;

  constructor(burst: number, perSecond: number) {
    this.#burst = burst;
    this.#perSecond = perSecond;
    this.#left = burst;
  }

  /** True, and counted, while there is one left. */
  take(nowMs: MonotonicMs): boolean {
    const elapsedMs = Math.max(0, nowMs - this.#atMs);
    this.#left = Math.min(this.#burst, this.#left + (elapsedMs * this.#perSecond) / 1_000);
    this.#atMs = nowMs;
    if (this.#left < 1) return false;
    this.#left -= 1;
    return true;
  }
}

/** Answers to one host: bursts of a whole lab that starts at once, then this many a second. */
const HOST_BURST = 64;
const HOST_PER_SECOND = 64;
/** All answers together: a forged source must not make a node an amplifier. */
const TOTAL_BURST = 512;
const TOTAL_PER_SECOND = 512;
const HOSTS_MAX = 256;

/** Says how often hosts are served: each of them, and all together. */
export class HostLimit {
  readonly #hosts = new Map<string, Allowance>();
  readonly #total = new Allowance(TOTAL_BURST, TOTAL_PER_SECOND);

  /** True, and counted, when this host may be served now. */
  allows(host: string, nowMs: MonotonicMs): boolean {
    const known = this.#hosts.get(host);
    const allowance = known ?? new Allowance(HOST_BURST, HOST_PER_SECOND);
    this.#hosts.delete(host);
    this.#hosts.set(host, allowance);
    dropOldest(this.#hosts, HOSTS_MAX);
    return allowance.take(nowMs) && this.#total.take(nowMs);
  }
}

/** One lost datagram proves nothing. */
const TRIES_MIN = 2;
/** The own voice comes back within this time or not at all; tries closer together count as one. */
const ECHO_MS = 250;

/** Whether the own multicast comes back, per interface. */
export class SelfHearing {
  readonly #unheard = new Map<string, { tries: number; lastMs: MonotonicMs }>();

  sent(address: string, nowMs: MonotonicMs): void {
    const before = this.#unheard.get(address);
    if (before !== undefined && nowMs - before.lastMs < ECHO_MS) return;
    this.#unheard.set(address, { tries: (before?.tries ?? 0) + 1, lastMs: nowMs });
  }

  heard(address: string): void {
    this.#unheard.delete(address);
  }

  /** Which of these interfaces have stayed silent for at least two tries. */
  deaf(addresses: readonly string[], nowMs: MonotonicMs): readonly string[] {
    return addresses.filter((address) => {
      const silent = this.#unheard.get(address);
      if (silent === undefined) return false;
      const finished = nowMs - silent.lastMs >= ECHO_MS ? silent.tries : silent.tries - 1;
      return finished >= TRIES_MIN;
    });
  }

  /** Interfaces that are gone are forgotten. */
  keep(addresses: readonly string[]): void {
    for (const address of this.#unheard.keys()) {
      if (!addresses.includes(address)) this.#unheard.delete(address);
    }
  }
}

// ---------------------------------------------------------------------------------------------
// `--peers`: the addresses that typed hosts stand for.

/** A bare HOST is asked on the data ports of the ids 1 to 9. */
const BARE_HOST_IDS = [1, 2, 3, 4, 5, 6, 7, 8, 9] as const;
/** Typed peers beyond this are an error: it is a command line, not a list of a network. */
export const PEERS_MAX = 64;

/** All that are right, and a sentence for each that is not. */
export function parsePeers(texts: readonly string[]): {
  readonly peers: readonly PeerSpec[];
  readonly problems: readonly string[];
} {
  const peers = texts.flatMap((text) => parsePeer(text) ?? []);
  const wrong = texts.filter((text) => parsePeer(text) === null);
  const problems = wrong.map((text) => `invalid --peers value "${text}": expected ${PEER_FORMS}`);
  if (peers.length > PEERS_MAX)
    problems.push(`--peers lists ${peers.length} hosts, but only the first ${PEERS_MAX} are used`);
  return { peers: peers.slice(0, PEERS_MAX), problems };
}

/** The data ports of a peer on a host that is known by its address. */
export function expandPeer(peer: PeerSpec, host: string): readonly Address[] {
  const ports = peer.port === null ? BARE_HOST_IDS.map((id) => usualPort(id)) : [peer.port];
  return ports.map((port) => ({ host, port }));
}

/** Finds the IPv4 address of a name; null when there is none. May take seconds. */
type Resolve = (name: string) => Promise<string | null>;

/** A silent name server is asked for no longer than this. */
const RESOLVE_MS_MAX = 30_000;

/** Run by this runtime in a process of its own. */
const LOOK_UP = `require("node:dns").lookup(process.argv[1], { family: 4 }, (_, address = "") =>
  process.stdout.write(address));`;

/** Asks the system, which knows what no name server does: /etc/hosts, mDNS (lab-07.local) and what
 *  else is set up. It may be silent for ten seconds, and in this process each question would hold
 *  one of the few threads in which the log is synced. */
export function systemResolve(name: string): Promise<string | null> {
  return new Promise((resolve) => {
    const options = {
      // A compiled executable runs a script of others only if it is told to be the runtime.
      env: { ...process.env, BUN_BE_BUN: "1" },
      // The runtime reads settings from the folder where it is started.
      cwd: "/",
      timeout: RESOLVE_MS_MAX,
    };
    execFile(process.execPath, ["-e", LOOK_UP, name], options, (_, address) =>
      resolve(isIpv4(address) ? address : null),
    );
  });
}

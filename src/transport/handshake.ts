/** The connections of a process and how they are made: the five datagrams of WIRE.md, and its rules
 *  1 to 5. Whom a connection leads to, and on which of them data goes, is the endpoint's. */

import { timingSafeEqual } from "node:crypto";
import { type Address, formatAddress, isSameAddress } from "../base/hosts.ts";
import { decode, encode } from "../base/schema.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Entropy } from "../os/clock.ts";
import { introduction, type Introduction } from "../protocol/hello.ts";
import { hexOf, numberIn } from "./bytes.ts";
import {
  connectionKeys,
  type ConnectionKeys,
  KEY_BYTES,
  macOf,
  type Pair,
  pairOf,
  sharedSecret,
} from "./crypto.ts";
import {
  type Header,
  isOpeningSealed,
  isShortSealed,
  kinds,
  type Opening,
  openingMac,
  readAsk,
  readCookie,
  readHeader,
  readOpening,
  writeAsk,
  writeOpening,
  writeShort,
} from "./datagram.ts";
import { type ClusterKey, keysOf } from "./key.ts";
import type { Peer } from "./peer.ts";
import { Session } from "./secure-session.ts";
import type { Outlet } from "./types.ts";

/** A process uses a season for half of this time, and forgets it after all of it. */
const SEASON_MS = 10_000;
const ATTEMPTS_MAX = 256;
const TRIES_MAX = 10;
const RETRY_MIN_MS = 50;
/** A client whose node has fallen silent is one of thousands, and that node may only be late. */
const RETRY_CROWD_MS = 400;
const RETRY_MAX_MS = 1_000;
/** A session beside the one in use, and how many of them a process has at most. */
const SPARE_MS = 10_000;
const SPARES_MAX = 4;

export interface HandshakeOptions extends Outlet {
  readonly key: ClusterKey;
  /** A client asks, and is not asked. */
  readonly isNode: boolean;
  readonly entropy: Entropy;
  /** That process is here, now, at the session's address, and has the key. */
  readonly onMet: (session: Session<Peer>, introduction: Introduction, nowMs: MonotonicMs) => void;
  /** It asks whether this side still uses the connection that it uses: an answer on it says so. */
  readonly onAsked: (peer: Peer, nowMs: MonotonicMs) => void;
  /** What a process that was met says. */
  readonly onData: (
    peer: Peer,
    session: Session<Peer>,
    counter: number,
    body: Uint8Array,
    nowMs: MonotonicMs,
  ) => void;
}

/** One address that is asked. */
interface Attempt {
  readonly connection: number;
  readonly address: Address;
  askedMs: MonotonicMs;
  /** Leads there, and may stay. */
  inUse: Session<Peer> | null;
  /** The same cookie leads to the same keys, however often it comes. */
  season: Season | null;
  triesLeft: number;
  /** So many cookies from other addresses lead to a question there. */
  othersLeft: number;
  retryMs: number;
  nextMs: MonotonicMs;
  /** One for each cookie that came, the latest last. Whichever is accepted is the connection: the
   *  other side changes its cookies, and may take longer than that to answer. */
  readonly opened: { readonly session: Session<Peer>; readonly opening: Opening }[];
}

/** What a process asks and answers with for a while. */
interface Season {
  readonly pair: Pair;
  /** Shared by it and the nodes' pair, for each of the keys. */
  readonly withNodes: ReadonlyMap<ClusterKey, Uint8Array>;
  /** Makes its cookies. */
  readonly secret: Uint8Array;
  readonly madeMs: MonotonicMs;
  /** Connections that its cookies have opened: each opens one. */
  readonly used: Set<number>;
  /** Keys by the MAC of the OPEN that they were made for: a changed copy costs no second time. */
  readonly keys: Map<string, ConnectionKeys>;
}

export class Handshake {
  /** By this side's number. */
  readonly #sessions = new Map<number, Session<Peer>>();
  readonly #options: HandshakeOptions;
  #keys: readonly ClusterKey[];
  readonly #attempts = new Map<number, Attempt>();
  readonly #counter = { last: 0 };
  #seasons: readonly Season[] = [];

  constructor(options: HandshakeOptions) {
    this.#options = options;
    this.#keys = keysOf(options.key);
  }

  /** Uses `key` for all further handshakes, and abandons those in progress. */
  setKey(key: ClusterKey): void {
    this.#keys = keysOf(key);
    this.#seasons = [];
    this.#attempts.clear();
  }

  /** Asks whoever is at that address so many times, unless it is being asked. `inUse`: the
   *  connection that leads there and may stay. Whoever still has it answers on it, and no other one
   *  is made: that costs both sides ten times as much, and thousands of clients ask at once when a
   *  node has stood still. */
  ask(
    address: Address,
    nowMs: MonotonicMs,
    triesMax = TRIES_MAX,
    inUse: Session<Peer> | null = null,
    othersMax = triesMax,
  ): void {
    const attempts = [...this.#attempts.values()];
    const known = attempts.find((attempt) => isSameAddress(attempt.address, address));
    const isAsked = known !== undefined && known.triesLeft > 0;
    const attempt = known ?? this.#begin(address, attempts);
    if (attempt.opened.length > 0) return;
    attempt.triesLeft = Math.max(attempt.triesLeft, triesMax);
    attempt.othersLeft = Math.max(attempt.othersLeft, othersMax);
    attempt.inUse = inUse;
    if (isAsked) return;
    const retryMs = inUse === null || this.#options.isNode ? RETRY_MIN_MS : RETRY_CROWD_MS;
    Object.assign(attempt, { retryMs, askedMs: nowMs });
    this.#say(attempt, nowMs);
    // A millisecond in a fresh process, while the question is on its way.
    if (inUse === null) this.#season(nowMs);
  }

  tick(nowMs: MonotonicMs): void {
    const isOver = ({ madeMs }: Season): boolean => nowMs >= madeMs + SEASON_MS;
    if (this.#seasons.some(isOver))
      this.#seasons = this.#seasons.filter((season) => !isOver(season));
    for (const attempt of this.#attempts.values()) {
      if (nowMs < attempt.nextMs) continue;
      const { triesLeft, inUse, askedMs } = attempt;
      const isAnswered = inUse !== null && inUse.dataMs > askedMs;
      if (triesLeft > 0 && !isAnswered) this.#say(attempt, nowMs);
      else this.#attempts.delete(attempt.connection);
    }
  }

  nextDeadlineMs(): MonotonicMs {
    let next = Number.POSITIVE_INFINITY;
    for (const attempt of this.#attempts.values()) next = Math.min(next, attempt.nextMs);
    return next;
  }

  receive(datagram: Uint8Array, from: Address, nowMs: MonotonicMs): void {
    const { drop, onData } = this.#options;
    const header = readHeader(datagram);
    if (typeof header === "string") return drop(header);
    if (header.kind === kinds.ask) return this.#handleAsk(datagram, header, from, nowMs);
    if (header.kind === kinds.cookie) return this.#handleCookie(datagram, header, from, nowMs);
    if (header.kind === kinds.accept) return this.#handleAccept(datagram, header, nowMs);
    const session = this.#sessions.get(header.connection);
    const peer = session?.peer ?? null;
    if (session === undefined || peer === null || peer.closed) {
      if (header.kind === kinds.open) return this.#handleOpen(datagram, header, from, nowMs);
      // What overtakes the ACCEPT is lost, and no copy of it is news afterwards.
      for (const asked of this.#attempts.get(header.connection)?.opened ?? [])
        asked.session.open(datagram, header);
      return drop("no such connection");
    }
    const body = session.open(datagram, header);
    if (typeof body === "string") return drop(body);
    // The opener says it again until it has heard that.
    if (header.kind === kinds.open) return this.accept(session);
    session.dataMs = nowMs;
    onData(peer, session, header.counter, body, nowMs);
  }

  /** Answers an OPEN. */
  accept(session: Session<Peer>): void {
    this.#options.transmit(session.seal(kinds.accept, this.#introduction()), session.address);
  }

  /** Its other end is nobody to talk to. */
  refuse(session: Session<Peer>): void {
    this.#sessions.delete(session.start.local);
  }

  /** Forgets sessions that are over, or not used any more. Those on which the other still speaks
   *  stay longest. */
  sweep(nowMs: MonotonicMs): void {
    const spares = new Map<Peer, number>();
    for (const session of [...this.#sessions.values()].toSorted((a, b) => b.dataMs - a.dataMs)) {
      const { peer, dataMs, start } = session;
      if (peer === null) continue;
      const isOver = peer.closed || session.isOver(nowMs);
      const isSpare = peer.current !== session;
      const livelier = spares.get(peer) ?? 0;
      if (isSpare) spares.set(peer, livelier + 1);
      const isUnused = nowMs - Math.max(dataMs, start.madeMs) >= SPARE_MS;
      if (isOver || (isSpare && (isUnused || livelier >= SPARES_MAX))) this.refuse(session);
    }
  }

  #handleAsk(
    datagram: Uint8Array,
    { connection }: Header,
    from: Address,
    nowMs: MonotonicMs,
  ): void {
    const { isNode, transmit, drop, onAsked } = this.#options;
    if (!isNode) return drop("a client was asked");
    const key = this.#keys.find(({ client }) => isShortSealed(client, datagram));
    if (key === undefined) return drop("other cluster or key");
    const inUse = this.#sessions.get(readAsk(datagram));
    const peer = inUse?.peer;
    if (peer?.closed === false && peer.current === inUse && isSameAddress(from, inUse.address))
      return onAsked(peer, nowMs);
    const season = this.#season(nowMs);
    const content = [season.pair.publicKey, cookieOf(season, from, connection)];
    transmit(writeShort(key.client, kinds.cookie, connection, content), from);
  }

  #handleCookie(datagram: Uint8Array, header: Header, from: Address, nowMs: MonotonicMs): void {
    const { drop } = this.#options;
    const attempt = this.#attempts.get(header.connection);
    if (attempt === undefined) return drop("a cookie that nobody asked for");
    const key = this.#keys.find(({ client }) => isShortSealed(client, datagram));
    if (key === undefined) return drop("other cluster or key");
    // It has several addresses, or somebody hands on what others said.
    if (!isSameAddress(from, attempt.address))
      return attempt.othersLeft-- > 0 ? this.ask(from, nowMs, 1, null, 0) : drop("replayed");
    const isFirst = attempt.opened.length === 0;
    if (!isFirst && attempt.triesLeft <= 0) return;
    const season = (attempt.season ??= this.#season(nowMs));
    const [offered, cookie] = readCookie(datagram);
    if (attempt.opened.some(({ opening }) => timingSafeEqual(opening.cookie, cookie))) return;
    const said = writeOpening(attempt.connection, season.pair.publicKey);
    const roleKey = key.node?.key ?? key.client;
    const shared = sharedSecret(season.pair, offered);
    if (shared === null) return drop("a public key without a secret");
    const { address } = attempt;
    const ends = { local: attempt.connection, remote: numberIn(cookie), address };
    const session = new Session<Peer>(
      { opened: true, ...ends, hasNodeKey: key.node !== null, madeMs: nowMs },
      connectionKeys(roleKey, [shared, season.withNodes.get(key)!], [offered, cookie, said]),
      this.#counter,
    );
    // Whoever has the key is there, however it was found.
    if (isFirst) Object.assign(attempt, { triesLeft: TRIES_MAX, retryMs: RETRY_MIN_MS });
    attempt.opened.push({ session, opening: { said, cookie, roleKey } });
    this.#countTry(attempt, nowMs);
    this.#open(attempt);
  }

  /** An OPEN for a connection that is not there yet. */
  #handleOpen(datagram: Uint8Array, header: Header, from: Address, nowMs: MonotonicMs): void {
    const { key, isNode, drop } = this.#options;
    if (!isNode || key.node === null) return drop("a client was asked");
    const said = readOpening(datagram);
    const remote = numberIn(said);
    const season = this.#seasons.find(
      (one) =>
        numberIn(cookieOf(one, from, remote)) === header.connection &&
        nowMs < one.madeMs + SEASON_MS,
    );
    if (season === undefined) return drop("a cookie of somebody else");
    const cookie = cookieOf(season, from, remote);
    const roles = this.#keys.flatMap(({ client, node }) =>
      node === null
        ? []
        : [
            { node, role: node.key },
            { node, role: client },
          ],
    );
    const found = roles.find(({ role }) => isOpeningSealed(role, cookie, datagram));
    if (found === undefined) return drop("other cluster or key");
    const { node, role: roleKey } = found;
    if (season.used.has(header.connection)) return drop("replayed");
    const proof = hexOf(openingMac(datagram));
    let keys = season.keys.get(proof);
    if (keys === undefined) {
      const opener = said.subarray(-KEY_BYTES);
      const shared = [season.pair, node.pair].map((pair) => sharedSecret(pair, opener));
      if (!shared.every((secret) => secret !== null)) return drop("a public key without a secret");
      keys = connectionKeys(roleKey, shared, [season.pair.publicKey, cookie, said]);
      season.keys.set(proof, keys);
    }
    const hasNodeKey = roleKey === node.key;
    const session = new Session<Peer>(
      { opened: false, local: header.connection, remote, address: from, hasNodeKey, madeMs: nowMs },
      keys,
      this.#counter,
    );
    const introduction = this.#read(session.open(datagram, header));
    if (introduction === null) return;
    if (introduction.hello !== null && !hasNodeKey) return drop("a client that says it is a node");
    season.used.add(header.connection);
    this.#sessions.set(header.connection, session);
    this.#options.onMet(session, introduction, nowMs);
  }

  #handleAccept(datagram: Uint8Array, header: Header, nowMs: MonotonicMs): void {
    const attempt = this.#attempts.get(header.connection);
    if (attempt === undefined) return this.#options.drop("nobody waits for that answer");
    for (const { session } of attempt.opened) {
      const body = session.open(datagram, header);
      const introduction = typeof body === "string" ? null : this.#read(body);
      if (introduction === null) continue;
      this.#attempts.delete(attempt.connection);
      this.#sessions.set(attempt.connection, session);
      return this.#options.onMet(session, introduction, nowMs);
    }
    this.#options.drop("seal");
  }

  #season(nowMs: MonotonicMs): Season {
    const { entropy } = this.#options;
    let [season] = this.#seasons;
    if (season === undefined || nowMs >= season.madeMs + SEASON_MS / 2) {
      const pair = pairOf(entropy(KEY_BYTES));
      const withNodes = new Map(this.#keys.map((key) => [key, sharedSecret(pair, key.nodes)!]));
      const kept = { used: new Set<number>(), keys: new Map<string, ConnectionKeys>() };
      season = { pair, withNodes, secret: entropy(KEY_BYTES), madeMs: nowMs, ...kept };
      this.#seasons = [season, ...this.#seasons];
    }
    return season;
  }

  /** The oldest of those that wait for the last answer make room: a flood of beacons hides
   *  nobody. */
  #begin(address: Address, attempts: readonly Attempt[]): Attempt {
    if (attempts.length >= ATTEMPTS_MAX) {
      const isLast = ({ triesLeft, opened }: Attempt): boolean =>
        triesLeft === 0 && opened.length === 0;
      this.#attempts.delete((attempts.find(isLast) ?? attempts[0]!).connection);
    }
    const connection = numberIn(this.#options.entropy(4));
    const retries = { triesLeft: 0, othersLeft: 0, retryMs: RETRY_MIN_MS, askedMs: 0, nextMs: 0 };
    const none = { inUse: null, season: null, opened: [] };
    const attempt: Attempt = { connection, address, ...retries, ...none };
    this.#attempts.set(connection, attempt);
    return attempt;
  }

  #say(attempt: Attempt, nowMs: MonotonicMs): void {
    const { transmit } = this.#options;
    const { connection, inUse, address } = attempt;
    this.#countTry(attempt, nowMs);
    // Whoever understands both answers twice, with one cookie.
    for (const { client } of this.#keys)
      transmit(writeAsk(client, connection, inUse?.start.remote ?? 0), address);
    // The cookie may be that of a process which has ended since, so both are said again.
    this.#open(attempt);
  }

  #open({ opened, address }: Attempt): void {
    const latest = opened.at(-1);
    if (latest === undefined) return;
    const { session, opening } = latest;
    this.#options.transmit(session.seal(kinds.open, this.#introduction(), opening), address);
  }

  #introduction(): Uint8Array {
    return encode(introduction, this.#options.introduction());
  }

  /** The last one waits for the longest way. */
  #countTry(attempt: Attempt, nowMs: MonotonicMs): void {
    attempt.triesLeft--;
    const waitMs = attempt.triesLeft > 0 ? attempt.retryMs : RETRY_MAX_MS;
    attempt.nextMs = nowMs + jittered(waitMs, this.#options.entropy);
    attempt.retryMs = Math.min(attempt.retryMs * 2, RETRY_MAX_MS);
  }

  #read(opened: Uint8Array | string): Introduction | null {
    const said = typeof opened === "string" ? opened : decode(introduction, opened);
    if (typeof said !== "string") return said;
    this.#options.drop(said);
    return null;
  }
}

/** Half of it is fixed and half drawn, so that two who started together drift apart. */
function jittered(delayMs: number, entropy: Entropy): number {
  return (delayMs * (256 + entropy(1)[0]!)) / 512;
}

/** What only whoever hears at that address can know. */
function cookieOf({ secret }: Season, from: Address, connection: number): Uint8Array {
  return macOf(secret, new TextEncoder().encode(`${formatAddress(from)} ${connection}`));
}

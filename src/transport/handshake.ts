/** The connections of a process and how they are made: the five datagrams of WIRE.md, and its rules
 *  1 to 5. Whom a sessionIndex leads to, and on which of them data goes, is the endpoint's. */

import { timingSafeEqual } from "node:crypto";
import { type Address, formatAddress, isSameAddress } from "../base/hosts.ts";
import { decode, encode } from "../base/schema.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { Entropy } from "../os/clock.ts";
import { peerInfoSchema, type PeerInfo } from "../protocol/hello.ts";
import { toHex, readUint32 } from "./bytes.ts";
import {
  deriveSessionKeys,
  type SessionKeys,
  KEY_BYTES,
  computeMac,
  type KeyPair,
  keyPairFrom,
  sharedSecret,
} from "./crypto.ts";
import {
  type DatagramHeader,
  verifyInitiationMac,
  verifyCookieMessage,
  MESSAGE_TYPE,
  type InitiationFields,
  readInitiationMac,
  readCurrentIndex,
  readCookieReply,
  readHeader,
  readInitiationCleartext,
  writeCookieRequest,
  writeInitiationCleartext,
  writeCookieMessage,
} from "./datagram.ts";
import { type ClusterKey, acceptedKeys } from "./key.ts";
import type { Peer } from "./peer.ts";
import { SecureSession } from "./secure-session.ts";
import type { EndpointContext } from "./types.ts";

/** A process uses a season for half of this time, and forgets it after all of it. */
const KEY_EPOCH_LIFETIME_MS = 10_000;
const MAX_PENDING_HANDSHAKES = 256;
const MAX_ATTEMPTS = 10;
const MIN_RETRY_DELAY_MS = 50;
/** A client whose node has fallen silent is one of thousands, and that node may only be late. */
const CLIENT_PROBE_RETRY_DELAY_MS = 400;
const MAX_RETRY_DELAY_MS = 1_000;
/** A session beside the one in use, and how many of them a process has at most. */
const SPARE_SESSION_TIMEOUT_MS = 10_000;
const MAX_SPARE_SESSIONS = 4;

export interface HandshakeOptions extends EndpointContext {
  readonly key: ClusterKey;
  /** A client asks, and is not asked. */
  readonly isNode: boolean;
  readonly entropy: Entropy;
  /** That process is here, now, at the session's address, and has the key. */
  readonly onEstablished: (
    session: SecureSession<Peer>,
    peerInfo: PeerInfo,
    nowMs: MonotonicMs,
  ) => void;
  /** It asks whether this side still uses the sessionIndex that it uses: an answer on it says so. */
  readonly onProbe: (peer: Peer, nowMs: MonotonicMs) => void;
  /** What a process that was met says. */
  readonly onData: (
    peer: Peer,
    session: SecureSession<Peer>,
    counter: number,
    body: Uint8Array,
    nowMs: MonotonicMs,
  ) => void;
}

/** One address that is asked. */
interface PendingHandshake {
  readonly localIndex: number;
  readonly address: Address;
  startedMs: MonotonicMs;
  /** Leads there, and may stay. */
  currentSession: SecureSession<Peer> | null;
  /** The same cookie leads to the same keys, however often it comes. */
  epoch: KeyEpoch | null;
  attemptsLeft: number;
  /** So many cookies from other addresses lead to a question there. */
  redirectsLeft: number;
  retryDelayMs: number;
  nextAttemptMs: MonotonicMs;
  /** One for each cookie that came, the latest last. Whichever is accepted is the sessionIndex: the
   *  other side changes its cookies, and may take longer than that to answer. */
  readonly candidates: {
    readonly session: SecureSession<Peer>;
    readonly initiation: InitiationFields;
  }[];
}

/** What a process asks and answers with for a while. */
interface KeyEpoch {
  readonly ephemeral: KeyPair;
  /** Shared by it and the nodes' pair, for each of the keys. */
  readonly staticSecrets: ReadonlyMap<ClusterKey, Uint8Array>;
  /** Makes its cookies. */
  readonly cookieSecret: Uint8Array;
  readonly createdMs: MonotonicMs;
  /** Connections that its cookies have opened: each opens one. */
  readonly usedIndexes: Set<number>;
  /** Keys by the MAC of the OPEN that they were made for: a changed copy costs no second time. */
  readonly sessionKeys: Map<string, SessionKeys>;
}

export class Handshake {
  /** By this side's number. */
  readonly #sessions = new Map<number, SecureSession<Peer>>();
  readonly #options: HandshakeOptions;
  #keys: readonly ClusterKey[];
  readonly #pending = new Map<number, PendingHandshake>();
  readonly #counter = { last: 0 };
  #epochs: readonly KeyEpoch[] = [];

  constructor(options: HandshakeOptions) {
    this.#options = options;
    this.#keys = acceptedKeys(options.key);
  }

  /** Uses `key` for all further handshakes, and abandons those in progress. */
  setKey(key: ClusterKey): void {
    this.#keys = acceptedKeys(key);
    this.#epochs = [];
    this.#pending.clear();
  }

  /** Asks whoever is at that address so many times, unless it is being asked. `currentSession`: the
   *  sessionIndex that leads there and may stay. Whoever still has it answers on it, and no other one
   *  is made: that costs both sides ten times as much, and thousands of clients ask at once when a
   *  node has stood still. */
  initiate(
    address: Address,
    nowMs: MonotonicMs,
    maxAttempts = MAX_ATTEMPTS,
    currentSession: SecureSession<Peer> | null = null,
    maxRedirects = maxAttempts,
  ): void {
    const handshakes = [...this.#pending.values()];
    const existing = handshakes.find((handshake) => isSameAddress(handshake.address, address));
    const isInProgress = existing !== undefined && existing.attemptsLeft > 0;
    const handshake = existing ?? this.#addPending(address, handshakes);
    if (handshake.candidates.length > 0) return;
    handshake.attemptsLeft = Math.max(handshake.attemptsLeft, maxAttempts);
    handshake.redirectsLeft = Math.max(handshake.redirectsLeft, maxRedirects);
    handshake.currentSession = currentSession;
    if (isInProgress) return;
    const retryDelayMs =
      currentSession === null || this.#options.isNode
        ? MIN_RETRY_DELAY_MS
        : CLIENT_PROBE_RETRY_DELAY_MS;
    Object.assign(handshake, { retryDelayMs, startedMs: nowMs });
    this.#sendAttempt(handshake, nowMs);
    // A millisecond in a fresh process, while the question is on its way.
    if (currentSession === null) this.#currentEpoch(nowMs);
  }

  tick(nowMs: MonotonicMs): void {
    const isExpired = ({ createdMs }: KeyEpoch): boolean =>
      nowMs >= createdMs + KEY_EPOCH_LIFETIME_MS;
    if (this.#epochs.some(isExpired))
      this.#epochs = this.#epochs.filter((epoch) => !isExpired(epoch));
    for (const handshake of this.#pending.values()) {
      if (nowMs < handshake.nextAttemptMs) continue;
      const { attemptsLeft, currentSession, startedMs } = handshake;
      const isAnswered = currentSession !== null && currentSession.lastDataMs > startedMs;
      if (attemptsLeft > 0 && !isAnswered) this.#sendAttempt(handshake, nowMs);
      else this.#pending.delete(handshake.localIndex);
    }
  }

  nextDeadlineMs(): MonotonicMs {
    let next = Number.POSITIVE_INFINITY;
    for (const handshake of this.#pending.values()) next = Math.min(next, handshake.nextAttemptMs);
    return next;
  }

  receive(datagram: Uint8Array, from: Address, nowMs: MonotonicMs): void {
    const { countDrop, onData } = this.#options;
    const header = readHeader(datagram);
    if (typeof header === "string") return countDrop(header);
    if (header.type === MESSAGE_TYPE.cookieRequest)
      return this.#handleCookieRequest(datagram, header, from, nowMs);
    if (header.type === MESSAGE_TYPE.cookieReply)
      return this.#handleCookieReply(datagram, header, from, nowMs);
    if (header.type === MESSAGE_TYPE.response) return this.#handleResponse(datagram, header, nowMs);
    const session = this.#sessions.get(header.sessionIndex);
    const peer = session?.peer ?? null;
    if (session === undefined || peer === null || peer.closed) {
      if (header.type === MESSAGE_TYPE.initiation)
        return this.#handleInitiation(datagram, header, from, nowMs);
      // What overtakes the ACCEPT is lost, and no copy of it is news afterwards.
      for (const candidate of this.#pending.get(header.sessionIndex)?.candidates ?? [])
        candidate.session.decrypt(datagram, header);
      return countDrop("unknown session");
    }
    const body = session.decrypt(datagram, header);
    if (typeof body === "string") return countDrop(body);
    // The opener says it again until it has heard that.
    if (header.type === MESSAGE_TYPE.initiation) return this.sendResponse(session);
    session.lastDataMs = nowMs;
    onData(peer, session, header.counter, body, nowMs);
  }

  /** Answers an OPEN. */
  sendResponse(session: SecureSession<Peer>): void {
    this.#options.transmit(
      session.encrypt(MESSAGE_TYPE.response, this.#encodePeerInfo()),
      session.address,
    );
  }

  /** Its other end is nobody to talk to. */
  discard(session: SecureSession<Peer>): void {
    this.#sessions.delete(session.parameters.localIndex);
  }

  /** Forgets sessions that are over, or not used any more. Those on which the other still speaks
   *  stay longest. */
  sweep(nowMs: MonotonicMs): void {
    const spares = new Map<Peer, number>();
    for (const session of [...this.#sessions.values()].toSorted(
      (a, b) => b.lastDataMs - a.lastDataMs,
    )) {
      const { peer, lastDataMs, parameters } = session;
      if (peer === null) continue;
      const isExpired = peer.closed || session.isExpired(nowMs);
      const isSpare = peer.current !== session;
      const newerSpares = spares.get(peer) ?? 0;
      if (isSpare) spares.set(peer, newerSpares + 1);
      const isUnused =
        nowMs - Math.max(lastDataMs, parameters.createdMs) >= SPARE_SESSION_TIMEOUT_MS;
      if (isExpired || (isSpare && (isUnused || newerSpares >= MAX_SPARE_SESSIONS)))
        this.discard(session);
    }
  }

  #handleCookieRequest(
    datagram: Uint8Array,
    { sessionIndex }: DatagramHeader,
    from: Address,
    nowMs: MonotonicMs,
  ): void {
    const { isNode, transmit, countDrop, onProbe } = this.#options;
    if (!isNode) return countDrop("handshake sent to a client");
    const key = this.#keys.find(({ client }) => verifyCookieMessage(client, datagram));
    if (key === undefined) return countDrop("wrong cluster or key");
    const currentSession = this.#sessions.get(readCurrentIndex(datagram));
    const peer = currentSession?.peer;
    if (
      peer?.closed === false &&
      peer.current === currentSession &&
      isSameAddress(from, currentSession.address)
    )
      return onProbe(peer, nowMs);
    const epoch = this.#currentEpoch(nowMs);
    const content = [epoch.ephemeral.publicKey, computeCookie(epoch, from, sessionIndex)];
    transmit(writeCookieMessage(key.client, MESSAGE_TYPE.cookieReply, sessionIndex, content), from);
  }

  #handleCookieReply(
    datagram: Uint8Array,
    header: DatagramHeader,
    from: Address,
    nowMs: MonotonicMs,
  ): void {
    const { countDrop } = this.#options;
    const handshake = this.#pending.get(header.sessionIndex);
    if (handshake === undefined) return countDrop("unsolicited cookie reply");
    const key = this.#keys.find(({ client }) => verifyCookieMessage(client, datagram));
    if (key === undefined) return countDrop("wrong cluster or key");
    // It has several addresses, or somebody hands on what others said.
    if (!isSameAddress(from, handshake.address))
      return handshake.redirectsLeft-- > 0
        ? this.initiate(from, nowMs, 1, null, 0)
        : countDrop("replayed");
    const isFirst = handshake.candidates.length === 0;
    if (!isFirst && handshake.attemptsLeft <= 0) return;
    const epoch = (handshake.epoch ??= this.#currentEpoch(nowMs));
    const [responderPublicKey, cookie] = readCookieReply(datagram);
    if (handshake.candidates.some(({ initiation }) => timingSafeEqual(initiation.cookie, cookie)))
      return;
    const cleartext = writeInitiationCleartext(handshake.localIndex, epoch.ephemeral.publicKey);
    const roleKey = key.node?.key ?? key.client;
    const shared = sharedSecret(epoch.ephemeral, responderPublicKey);
    if (shared === null) return countDrop("invalid public key");
    const { address } = handshake;
    const indexes = { localIndex: handshake.localIndex, remoteIndex: readUint32(cookie), address };
    const session = new SecureSession<Peer>(
      { isInitiator: true, ...indexes, hasNodeKey: key.node !== null, createdMs: nowMs },
      deriveSessionKeys(
        roleKey,
        [shared, epoch.staticSecrets.get(key)!],
        [responderPublicKey, cookie, cleartext],
      ),
      this.#counter,
    );
    // Whoever has the key is there, however it was found.
    if (isFirst)
      Object.assign(handshake, { attemptsLeft: MAX_ATTEMPTS, retryDelayMs: MIN_RETRY_DELAY_MS });
    handshake.candidates.push({ session, initiation: { cleartext, cookie, roleKey } });
    this.#scheduleRetry(handshake, nowMs);
    this.#sendInitiation(handshake);
  }

  /** An OPEN for a sessionIndex that is not there yet. */
  #handleInitiation(
    datagram: Uint8Array,
    header: DatagramHeader,
    from: Address,
    nowMs: MonotonicMs,
  ): void {
    const { key, isNode, countDrop } = this.#options;
    if (!isNode || key.node === null) return countDrop("handshake sent to a client");
    const cleartext = readInitiationCleartext(datagram);
    const remote = readUint32(cleartext);
    const epoch = this.#epochs.find(
      (candidate) =>
        readUint32(computeCookie(candidate, from, remote)) === header.sessionIndex &&
        nowMs < candidate.createdMs + KEY_EPOCH_LIFETIME_MS,
    );
    if (epoch === undefined) return countDrop("invalid cookie");
    const cookie = computeCookie(epoch, from, remote);
    const roles = this.#keys.flatMap(({ client, node }) =>
      node === null
        ? []
        : [
            { node, role: node.key },
            { node, role: client },
          ],
    );
    const found = roles.find(({ role }) => verifyInitiationMac(role, cookie, datagram));
    if (found === undefined) return countDrop("wrong cluster or key");
    const { node, role: roleKey } = found;
    if (epoch.usedIndexes.has(header.sessionIndex)) return countDrop("replayed");
    const macHex = toHex(readInitiationMac(datagram));
    let keys = epoch.sessionKeys.get(macHex);
    if (keys === undefined) {
      const initiatorPublicKey = cleartext.subarray(-KEY_BYTES);
      const shared = [epoch.ephemeral, node.staticKeyPair].map((keyPair) =>
        sharedSecret(keyPair, initiatorPublicKey),
      );
      if (!shared.every((secret) => secret !== null)) return countDrop("invalid public key");
      keys = deriveSessionKeys(roleKey, shared, [epoch.ephemeral.publicKey, cookie, cleartext]);
      epoch.sessionKeys.set(macHex, keys);
    }
    const hasNodeKey = roleKey === node.key;
    const session = new SecureSession<Peer>(
      {
        isInitiator: false,
        localIndex: header.sessionIndex,
        remoteIndex: remote,
        address: from,
        hasNodeKey,
        createdMs: nowMs,
      },
      keys,
      this.#counter,
    );
    const peerInfo = this.#decodePeerInfo(session.decrypt(datagram, header));
    if (peerInfo === null) return;
    if (peerInfo.hello !== null && !hasNodeKey) return countDrop("node hello without the node key");
    epoch.usedIndexes.add(header.sessionIndex);
    this.#sessions.set(header.sessionIndex, session);
    this.#options.onEstablished(session, peerInfo, nowMs);
  }

  #handleResponse(datagram: Uint8Array, header: DatagramHeader, nowMs: MonotonicMs): void {
    const handshake = this.#pending.get(header.sessionIndex);
    if (handshake === undefined) return this.#options.countDrop("unsolicited handshake response");
    for (const { session } of handshake.candidates) {
      const body = session.decrypt(datagram, header);
      const peerInfo = typeof body === "string" ? null : this.#decodePeerInfo(body);
      if (peerInfo === null) continue;
      this.#pending.delete(handshake.localIndex);
      this.#sessions.set(handshake.localIndex, session);
      return this.#options.onEstablished(session, peerInfo, nowMs);
    }
    this.#options.countDrop("decryption failed");
  }

  #currentEpoch(nowMs: MonotonicMs): KeyEpoch {
    const { entropy } = this.#options;
    let [epoch] = this.#epochs;
    if (epoch === undefined || nowMs >= epoch.createdMs + KEY_EPOCH_LIFETIME_MS / 2) {
      const pair = keyPairFrom(entropy(KEY_BYTES));
      const staticSecrets = new Map(
        this.#keys.map((key) => [key, sharedSecret(pair, key.staticPublicKey)!]),
      );
      const caches = {
        usedIndexes: new Set<number>(),
        sessionKeys: new Map<string, SessionKeys>(),
      };
      epoch = {
        ephemeral: pair,
        staticSecrets,
        cookieSecret: entropy(KEY_BYTES),
        createdMs: nowMs,
        ...caches,
      };
      this.#epochs = [epoch, ...this.#epochs];
    }
    return epoch;
  }

  /** The oldest of those that wait for the last answer make room: a flood of beacons hides
   *  nobody. */
  #addPending(address: Address, handshakes: readonly PendingHandshake[]): PendingHandshake {
    if (handshakes.length >= MAX_PENDING_HANDSHAKES) {
      const isExhausted = ({ attemptsLeft, candidates: opened }: PendingHandshake): boolean =>
        attemptsLeft === 0 && opened.length === 0;
      this.#pending.delete((handshakes.find(isExhausted) ?? handshakes[0]!).localIndex);
    }
    const sessionIndex = readUint32(this.#options.entropy(4));
    const retries = {
      attemptsLeft: 0,
      redirectsLeft: 0,
      retryDelayMs: MIN_RETRY_DELAY_MS,
      startedMs: 0,
      nextAttemptMs: 0,
    };
    const initialState = { currentSession: null, epoch: null, candidates: [] };
    const handshake: PendingHandshake = {
      localIndex: sessionIndex,
      address,
      ...retries,
      ...initialState,
    };
    this.#pending.set(sessionIndex, handshake);
    return handshake;
  }

  #sendAttempt(handshake: PendingHandshake, nowMs: MonotonicMs): void {
    const { transmit } = this.#options;
    const { localIndex: sessionIndex, currentSession, address } = handshake;
    this.#scheduleRetry(handshake, nowMs);
    // Whoever understands both answers twice, with one cookie.
    for (const { client } of this.#keys)
      transmit(
        writeCookieRequest(client, sessionIndex, currentSession?.parameters.remoteIndex ?? 0),
        address,
      );
    // The cookie may be that of a process which has ended since, so both are said again.
    this.#sendInitiation(handshake);
  }

  #sendInitiation({ candidates: opened, address }: PendingHandshake): void {
    const latest = opened.at(-1);
    if (latest === undefined) return;
    const { session, initiation } = latest;
    this.#options.transmit(
      session.encrypt(MESSAGE_TYPE.initiation, this.#encodePeerInfo(), initiation),
      address,
    );
  }

  #encodePeerInfo(): Uint8Array {
    return encode(peerInfoSchema, this.#options.peerInfo());
  }

  /** The last one waits for the longest way. */
  #scheduleRetry(handshake: PendingHandshake, nowMs: MonotonicMs): void {
    handshake.attemptsLeft--;
    const waitMs = handshake.attemptsLeft > 0 ? handshake.retryDelayMs : MAX_RETRY_DELAY_MS;
    handshake.nextAttemptMs = nowMs + withJitter(waitMs, this.#options.entropy);
    handshake.retryDelayMs = Math.min(handshake.retryDelayMs * 2, MAX_RETRY_DELAY_MS);
  }

  #decodePeerInfo(opened: Uint8Array | string): PeerInfo | null {
    const cleartext = typeof opened === "string" ? opened : decode(peerInfoSchema, opened);
    if (typeof cleartext !== "string") return cleartext;
    this.#options.countDrop(cleartext);
    return null;
  }
}

/** Half of it is fixed and half drawn, so that two who started together drift apart. */
function withJitter(delayMs: number, entropy: Entropy): number {
  return (delayMs * (256 + entropy(1)[0]!)) / 512;
}

/** What only whoever hears at that address can know. */
function computeCookie(
  { cookieSecret: secret }: KeyEpoch,
  from: Address,
  sessionIndex: number,
): Uint8Array {
  return computeMac(secret, new TextEncoder().encode(`${formatAddress(from)} ${sessionIndex}`));
}

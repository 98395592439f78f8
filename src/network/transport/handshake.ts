/**
 * Runs the handshake and holds the secure sessions that it creates (WIRE.md, rules 1 to 5).
 *
 *     initiator                              responder (always a node)
 *         | ---- cookie request ----------------> |  stores nothing
 *         | <--- cookie reply ------------------- |
 *         | ---- handshake initiation ----------> |  creates the session
 *         | <--- handshake response ------------- |
 *
 * The endpoint decides which peer a session belongs to, and the peer decides which of its sessions
 * carries data.
 */

import { timingSafeEqual } from "node:crypto";
import { type Address, formatAddress, isSameAddress } from "../../base/hosts.ts";
import { decode, encode } from "../../base/schema.ts";
import type { MonotonicMs } from "../../base/types.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { readU32 } from "../../formats/bytes.ts";
import { peerInfoSchema, type PeerInfo } from "../../formats/hello.ts";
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
import { FragmentAssembler } from "./fragments.ts";
import { releaseBuffer } from "./buffer-pool.ts";
import { type ClusterKey, acceptedKeys, hasSameSecret } from "./key.ts";
import type { Peer } from "./peer.ts";
import { SecureSession } from "./secure-session.ts";
import type { EndpointContext } from "./types.ts";

/**
 * The time until a process discards the ephemeral key pair and cookie secret of a key epoch. The
 * process uses them for new handshakes during the first half of this time only.
 */
const KEY_EPOCH_LIFETIME_MS = 10_000;
/** The maximum number of addresses with which this process has a handshake in progress. */
const MAX_PENDING_HANDSHAKES = 256;
/** The default number of attempts before the initiator abandons a handshake. */
const MAX_ATTEMPTS = 10;
const MIN_RETRY_DELAY_MS = 50;
/**
 * The first retry delay when a client checks whether its session with an unresponsive node still
 * works. The delay is long because the node may only be slow, and thousands of clients may be
 * checking at the same time.
 */
const CLIENT_PROBE_RETRY_DELAY_MS = 400;
const MAX_RETRY_DELAY_MS = 1_000;
/**
 * The idle time after which a spare session is discarded. A session is spare if it is not the one
 * on which its peer currently sends data.
 */
const SPARE_SESSION_TIMEOUT_MS = 10_000;
/** The maximum number of sessions with one peer, not counting the session in use. */
const MAX_SPARE_SESSIONS = 4;

/** The keys, the role and the callbacks of a {@link Handshake}. */
export interface HandshakeOptions extends EndpointContext {
  readonly key: ClusterKey;
  /**
   * Whether this process is a node. Only nodes respond to handshakes; clients only initiate them.
   */
  readonly isNode: boolean;
  readonly entropy: Entropy;
  /**
   * Called when a handshake completes. The remote process has then proved that it holds the key and
   * is running now at the session's address.
   */
  readonly onEstablished: (
    session: SecureSession<Peer>,
    peerInfo: PeerInfo,
    nowMs: MonotonicMs,
  ) => void;
  /**
   * Called when a peer asks, in a cookie request, whether its current session still works. The
   * callee confirms this by sending a datagram on that session.
   */
  readonly onProbe: (peer: Peer, nowMs: MonotonicMs) => void;
  /** Called with the decrypted body of each data message from a connected peer. */
  readonly onData: (
    peer: Peer,
    session: SecureSession<Peer>,
    counter: number,
    body: Uint8Array,
    nowMs: MonotonicMs,
  ) => void;
}

/** The state of a handshake that this process has initiated with one address. */
interface PendingHandshake {
  /** The random index by which this process will identify the new session. */
  readonly localIndex: number;
  readonly address: Address;
  startedMs: MonotonicMs;
  /**
   * The existing session with the same address, which the responder may confirm instead of creating
   * a new session. Null if a new session is required.
   */
  currentSession: SecureSession<Peer> | null;
  /**
   * The key epoch that supplies our ephemeral key, or null before the first cookie reply. It stays
   * fixed, so that a repeated cookie always leads to the same session keys.
   */
  epoch: KeyEpoch | null;
  attemptsLeft: number;
  /**
   * The number of cookie replies from other addresses that may still start a handshake with their
   * source address (WIRE.md, rule 2).
   */
  redirectsLeft: number;
  retryDelayMs: number;
  nextAttemptMs: MonotonicMs;
  /**
   * One candidate session for each distinct cookie received, the newest last. All are retained,
   * because a busy responder may change its cookie before it responds to an earlier initiation.
   */
  readonly candidates: {
    readonly session: SecureSession<Peer>;
    readonly initiation: InitiationFields;
  }[];
}

/** The ephemeral secrets that a process uses for all of its handshakes during a few seconds. */
interface KeyEpoch {
  readonly ephemeral: KeyPair;
  /**
   * For each accepted cluster key, the Diffie-Hellman result of the ephemeral key and the nodes'
   * static key.
   */
  readonly staticSecrets: ReadonlyMap<ClusterKey, Uint8Array>;
  /** The random key from which the responder computes its cookies. */
  readonly cookieSecret: Uint8Array;
  readonly createdMs: MonotonicMs;
  /**
   * The indexes of the sessions that were created with this epoch's cookies. Each cookie may create
   * only one session.
   */
  readonly usedIndexes: Set<number>;
  /**
   * A cache of derived session keys, by the MAC of the handshake initiation. It prevents an
   * attacker from forcing new X25519 operations by replaying an initiation with altered ciphertext.
   */
  readonly sessionKeys: Map<string, SessionKeys>;
}

/** Initiates and responds to handshakes, and decrypts incoming datagrams. Performs no I/O. */
export class Handshake {
  /** All established sessions, by their local session index. */
  readonly #sessions = new Map<number, SecureSession<Peer>>();
  readonly #fragments = new FragmentAssembler();
  readonly #options: HandshakeOptions;
  #keys: readonly ClusterKey[];
  readonly #pending = new Map<number, PendingHandshake>();
  readonly #counter = { last: 0 };
  #epochs: readonly KeyEpoch[] = [];

  constructor(options: HandshakeOptions) {
    this.#options = options;
    this.#keys = acceptedKeys(options.key);
  }

  /**
   * Uses `key` for all future handshakes, abandons the handshakes in progress, and discards the
   * sessions whose key is no longer accepted.
   */
  setKey(key: ClusterKey): void {
    this.#keys = acceptedKeys(key);
    this.#epochs = [];
    this.#pending.clear();
    for (const session of this.#sessions.values())
      if (!this.acceptsKeyOf(session)) this.discard(session);
  }

  /** Reports whether this process still accepts the key with which `session` was made. */
  acceptsKeyOf({ parameters }: SecureSession<Peer>): boolean {
    return this.#keys.some((key) => hasSameSecret(key, parameters.key));
  }

  /** Reports whether `session` was made with another key than this process's newest. */
  hasPreviousKey({ parameters }: SecureSession<Peer>): boolean {
    return !hasSameSecret(this.#keys[0]!, parameters.key);
  }

  /**
   * Starts a handshake with `address`, or extends the handshake that is already in progress.
   *
   * @param currentSession - An existing session with `address` that may stay in use. If the
   *   responder still uses that session, it confirms it and no new session is created. This matters
   *   because a new session costs ten times as much, and thousands of clients check their sessions
   *   at once after a node has stalled.
   * @param maxRedirects - The number of other addresses to try if cookie replies come from them.
   */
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
    // Generate the ephemeral key while the cookie request is in flight, because that takes a
    // millisecond in a process that has just started.
    if (currentSession === null) this.#currentEpoch(nowMs);
  }

  /** Discards expired key epochs, and retries or abandons the handshakes that have timed out. */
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

  /** Returns the time at which `tick` must next run, or Infinity if no handshake is pending. */
  nextDeadlineMs(): MonotonicMs {
    let next = Number.POSITIVE_INFINITY;
    for (const handshake of this.#pending.values()) next = Math.min(next, handshake.nextAttemptMs);
    return next;
  }

  /**
   * Handles a datagram of any message type. Invalid datagrams are counted and dropped.
   */
  receive(datagram: Uint8Array, from: Address, nowMs: MonotonicMs): void {
    const { countDrop, onData } = this.#options;
    const header = readHeader(datagram);
    if (typeof header === "string") return countDrop(header);
    if (header.type === MESSAGE_TYPE.cookieRequest)
      return this.#handleCookieRequest(datagram, header, from, nowMs);
    if (header.type === MESSAGE_TYPE.cookieReply)
      return this.#handleCookieReply(datagram, header, from, nowMs);
    if (header.type === MESSAGE_TYPE.response) return this.#handleResponse(datagram, header, nowMs);
    if (header.type === MESSAGE_TYPE.fragment)
      return this.#handleFragment(datagram, header, from, nowMs);
    const session = this.#sessions.get(header.sessionIndex);
    const peer = session?.peer ?? null;
    if (session === undefined || peer === null || peer.closed) {
      if (header.type === MESSAGE_TYPE.initiation)
        return this.#handleInitiation(datagram, header, from, nowMs);
      // Data that arrives before the handshake response is dropped. Decrypt it anyway to record its
      // counter, so that a later replay of the same datagram is rejected.
      for (const candidate of this.#pending.get(header.sessionIndex)?.candidates ?? [])
        candidate.session.decrypt(datagram, header);
      return countDrop("unknown session");
    }
    const body = session.decrypt(datagram, header);
    if (typeof body === "string") return countDrop(body);
    // The initiator retransmits its initiation until it receives our response, so respond again.
    if (header.type === MESSAGE_TYPE.initiation) return this.sendResponse(session);
    session.lastDataMs = nowMs;
    onData(peer, session, header.counter, body, nowMs);
  }

  /** Stores a fragment, and receives its data message if that is now complete (rule 14). */
  #handleFragment(
    datagram: Uint8Array,
    header: DatagramHeader,
    from: Address,
    nowMs: MonotonicMs,
  ): void {
    const { countDrop } = this.#options;
    const session = this.#sessions.get(header.sessionIndex);
    if (session === undefined) return countDrop("unknown session");
    if (!session.isFresh(header.counter)) return countDrop("replayed");
    const message = this.#fragments.add(datagram, header, nowMs);
    if (message === null) return session.peer?.receiver.handleFragment(nowMs);
    if (typeof message === "string") return countDrop(message);
    this.receive(message, from, nowMs);
    releaseBuffer(message);
  }

  /** Sends a handshake response with this process's current peer info. */
  sendResponse(session: SecureSession<Peer>): void {
    this.#options.transmit(
      session.encrypt(MESSAGE_TYPE.response, this.#encodePeerInfo()),
      session.address,
    );
  }

  /** Removes a session, so that further datagrams on it are dropped. */
  discard(session: SecureSession<Peer>): void {
    this.#sessions.delete(session.parameters.localIndex);
  }

  /**
   * Discards expired sessions and unused spare sessions. If a peer has too many spare sessions, the
   * ones that received data most recently are retained.
   */
  sweep(nowMs: MonotonicMs): void {
    this.#fragments.sweep(nowMs);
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
    // The reply came from an unexpected address. Either the responder has several addresses, or an
    // attacker is relaying its datagrams.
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
    const indexes = { localIndex: handshake.localIndex, remoteIndex: readU32(cookie, 0), address };
    const session = new SecureSession<Peer>(
      { isInitiator: true, ...indexes, hasNodeKey: key.node !== null, key, createdMs: nowMs },
      deriveSessionKeys(
        roleKey,
        [shared, epoch.staticSecrets.get(key)!],
        [responderPublicKey, cookie, cleartext],
      ),
      this.#counter,
    );
    // A valid cookie reply shows that a key holder is at this address. Allow the full number of
    // attempts, even if the address came from an unauthenticated beacon.
    if (isFirst)
      Object.assign(handshake, { attemptsLeft: MAX_ATTEMPTS, retryDelayMs: MIN_RETRY_DELAY_MS });
    handshake.candidates.push({ session, initiation: { cleartext, cookie, roleKey } });
    this.#scheduleRetry(handshake, nowMs);
    this.#sendInitiation(handshake);
  }

  /**
   * Handles a handshake initiation for a session that does not exist yet. The cheapest checks come
   * first (WIRE.md, rule 3).
   */
  #handleInitiation(
    datagram: Uint8Array,
    header: DatagramHeader,
    from: Address,
    nowMs: MonotonicMs,
  ): void {
    const { key, isNode, countDrop } = this.#options;
    if (!isNode || key.node === null) return countDrop("handshake sent to a client");
    const cleartext = readInitiationCleartext(datagram);
    const remoteIndex = readU32(cleartext, 0);
    const epoch = this.#epochs.find(
      (candidate) =>
        readU32(computeCookie(candidate, from, remoteIndex), 0) === header.sessionIndex &&
        nowMs < candidate.createdMs + KEY_EPOCH_LIFETIME_MS,
    );
    if (epoch === undefined) return countDrop("invalid cookie");
    const cookie = computeCookie(epoch, from, remoteIndex);
    const roles = this.#keys.flatMap((accepted) => {
      const { client, node } = accepted;
      return node === null ? [] : [node.key, client].map((role) => ({ accepted, node, role }));
    });
    const found = roles.find(({ role }) => verifyInitiationMac(role, cookie, datagram));
    if (found === undefined) return countDrop("wrong cluster or key");
    const { node, role: roleKey } = found;
    if (epoch.usedIndexes.has(header.sessionIndex)) return countDrop("replayed");
    const macHex = readInitiationMac(datagram).toHex();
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
        remoteIndex,
        address: from,
        hasNodeKey,
        key: found.accepted,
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

  /** Returns the key epoch for new handshakes, and starts a new epoch if the newest is too old. */
  #currentEpoch(nowMs: MonotonicMs): KeyEpoch {
    const { entropy } = this.#options;
    let [epoch] = this.#epochs;
    if (epoch === undefined || nowMs >= epoch.createdMs + KEY_EPOCH_LIFETIME_MS / 2) {
      const ephemeral = keyPairFrom(entropy(KEY_BYTES));
      const staticSecrets = new Map(
        this.#keys.map((key) => [key, sharedSecret(ephemeral, key.staticPublicKey)!]),
      );
      epoch = {
        ephemeral,
        staticSecrets,
        cookieSecret: entropy(KEY_BYTES),
        createdMs: nowMs,
        usedIndexes: new Set(),
        sessionKeys: new Map(),
      };
      this.#epochs = [epoch, ...this.#epochs];
    }
    return epoch;
  }

  /**
   * Registers a new pending handshake. If the table is full, this evicts the oldest handshake that
   * has used all its attempts and received no cookie, so that a flood of forged beacons cannot
   * displace real nodes.
   */
  #addPending(address: Address, handshakes: readonly PendingHandshake[]): PendingHandshake {
    if (handshakes.length >= MAX_PENDING_HANDSHAKES) {
      const isExhausted = ({ attemptsLeft, candidates }: PendingHandshake): boolean =>
        attemptsLeft === 0 && candidates.length === 0;
      this.#pending.delete((handshakes.find(isExhausted) ?? handshakes[0]!).localIndex);
    }
    const handshake: PendingHandshake = {
      localIndex: readU32(this.#options.entropy(4), 0),
      address,
      startedMs: 0,
      currentSession: null,
      epoch: null,
      attemptsLeft: 0,
      redirectsLeft: 0,
      retryDelayMs: MIN_RETRY_DELAY_MS,
      nextAttemptMs: 0,
      candidates: [],
    };
    this.#pending.set(handshake.localIndex, handshake);
    return handshake;
  }

  #sendAttempt(handshake: PendingHandshake, nowMs: MonotonicMs): void {
    const { transmit } = this.#options;
    const { localIndex: sessionIndex, currentSession, address } = handshake;
    this.#scheduleRetry(handshake, nowMs);
    // During a key rotation, send one cookie request for each key. A responder that has both keys
    // replies twice, with the same cookie.
    for (const { client } of this.#keys)
      transmit(
        writeCookieRequest(client, sessionIndex, currentSession?.parameters.remoteIndex ?? 0),
        address,
      );
    // Retransmit the initiation together with the cookie request, because the cookie that we have
    // may come from a process that has since exited.
    this.#sendInitiation(handshake);
  }

  #sendInitiation({ candidates, address }: PendingHandshake): void {
    const latest = candidates.at(-1);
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

  /**
   * Counts one attempt and schedules the next with exponential backoff. After the last attempt, it
   * waits for the maximum delay so that a slow response can still arrive.
   */
  #scheduleRetry(handshake: PendingHandshake, nowMs: MonotonicMs): void {
    handshake.attemptsLeft--;
    const waitMs = handshake.attemptsLeft > 0 ? handshake.retryDelayMs : MAX_RETRY_DELAY_MS;
    handshake.nextAttemptMs = nowMs + withJitter(waitMs, this.#options.entropy);
    handshake.retryDelayMs = Math.min(handshake.retryDelayMs * 2, MAX_RETRY_DELAY_MS);
  }

  #decodePeerInfo(body: Uint8Array | string): PeerInfo | null {
    const result = typeof body === "string" ? body : decode(peerInfoSchema, body);
    if (typeof result !== "string") return result;
    this.#options.countDrop(result);
    return null;
  }
}

/**
 * Returns a random delay between 50% and 100% of `delayMs`, so that processes that started together
 * do not retry together.
 */
function withJitter(delayMs: number, entropy: Entropy): number {
  return (delayMs * (256 + entropy(1)[0]!)) / 512;
}

/**
 * Computes the cookie for an initiator's address and session index. An initiator that echoes the
 * cookie proves that it can receive datagrams at that address.
 */
function computeCookie(
  { cookieSecret: secret }: KeyEpoch,
  from: Address,
  sessionIndex: number,
): Uint8Array {
  return computeMac(secret, new TextEncoder().encode(`${formatAddress(from)} ${sessionIndex}`));
}

/** The wire of one process: meets others, opens what comes in, batches and seals what goes out.
 *
 *  Pure: time is an argument, datagrams leave through `transmit`. Every turn of its owner ends with
 *  `flush`, which also repeats what is due; `tick` repeats questions and forgets who fell
 *  silent. */

import type { Address } from "../base/hosts.ts";
import type { BootId, ClusterId, MonotonicMs, NodeId } from "../base/types.ts";
import { MAINTENANCE_SLACK_MS, randomId } from "../os/clock.ts";
import type { Frame, OutgoingFrame, WireFrame } from "../protocol/frames.ts";
import { type PeerInfo, sameHello } from "../protocol/hello.ts";
import { freeMemory, releaseBuffer } from "./buffer-pool.ts";
import { decodeBody, decodeLargeFrame } from "./codec.ts";
import { ConnectionTable, type NodePredicate, MAX_NODE_CONNECTIONS } from "./connection-table.ts";
import { FlowControl } from "./flow-control.ts";
import { Handshake } from "./handshake.ts";
import type { ClusterKey } from "./key.ts";
import { bulkWindowBytes, Peer, type PeerOptions } from "./peer.ts";
import type { SecureSession } from "./secure-session.ts";
import type {
  Connection,
  EndpointOptions,
  NodeConnection,
  EndpointContext,
  TransportCounters,
} from "./types.ts";

/** Who was silent for so long is forgotten and has to meet again. */
export const IDLE_TIMEOUT_MS = 60_000;
/** Heard within this time: it need not be asked. Several heartbeats. */
const RECENT_CONTACT_MS = 500;
const SWEEP_INTERVAL_MS = 1_000;
/** What a turn sends of frames that nobody waits for: of 1,200 bytes it takes a third of a
 *  millisecond. */
const BACKGROUND_CHUNKS_PER_FLUSH = 16;
/** Bytes of unfinished large frames of all nodes, and of all clients: they cannot starve nodes. */
const MAX_REASSEMBLY_BYTES = 64 * 1_048_576;

export class Endpoint {
  readonly counters: TransportCounters = { datagramsOut: 0, bytesOut: 0, dropped: {} };
  readonly #options: EndpointOptions;
  readonly #handshake: Handshake;
  readonly #bootId: BootId;
  readonly #peerOptions: PeerOptions;
  /** What this node last said of itself; raft frames pass only within it. */
  #clusterId: ClusterId | null = null;
  readonly #table = new ConnectionTable();
  /** Peers with something to flush, and those with something to repeat later. */
  readonly #dirty = new Set<Peer>();
  readonly #peersWithTimers = new Set<Peer>();
  /** None of them has anything to repeat before this: thousands of clients are not asked in every
   *  turn. */
  #nextTimerMs: MonotonicMs = Number.POSITIVE_INFINITY;
  /** Those with parts that wait for `flushBackground`. */
  readonly #background = new Set<Peer>();
  /** The highest number that was used in a conversation that ended here. The other side may
   *  remember it, and would take lower ones for late copies. */
  #highestSequence = 0;
  #nowMs: MonotonicMs = 0;
  #nextSweepMs: MonotonicMs = 0;

  constructor(options: EndpointOptions) {
    const { self, entropy, key, maxDatagramBytes, pendingRequestBytes = () => 0 } = options;
    this.#options = options;
    this.#bootId = self.kind === "node" ? self.identity.bootId : randomId(entropy);
    const windowBytes = bulkWindowBytes(options.receiveWindowBytes);
    const common = { windowBytes, maxBytes: MAX_REASSEMBLY_BYTES };
    const context: EndpointContext = {
      peerInfo: () => this.#peerInfo(),
      transmit: (datagram, address, plaintext) => this.#transmit(datagram, address, plaintext),
      countDrop: (reason, count) => this.#countDrop(reason, count),
    };
    this.#peerOptions = {
      ...context,
      selfId: self.kind === "node" ? self.identity.id : null,
      maxDatagramBytes,
      flowControls: {
        node: new FlowControl({ ...common, pendingRequestBytes: null }),
        client: new FlowControl({ ...common, pendingRequestBytes }),
      },
      onAckPending: (peer) => void this.#dirty.add(peer),
    };
    this.#handshake = new Handshake({
      ...context,
      key,
      isNode: self.kind === "node",
      entropy,
      onEstablished: (session, peerInfo, nowMs) =>
        this.#handleEstablished(session, peerInfo, nowMs),
      onProbe: (peer, nowMs) => {
        peer.scheduleAck(nowMs);
        this.#dirty.add(peer);
      },
      onData: (peer, session, counter, plaintext, nowMs) =>
        this.#handleData(peer, session, counter, plaintext, nowMs),
    });
  }

  /** A datagram from the socket. Never throws. */
  receive(datagram: Uint8Array, from: Address, nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#handshake.receive(datagram, from, nowMs);
  }

  /** Asks whoever is at that address, unless he is heard or asked already, until he is met or so
   *  many tries failed: one where only a beacon names it. */
  dial(address: Address, nowMs: MonotonicMs, maxAttempts?: number): void {
    this.#nowMs = nowMs;
    const existing = this.#table.byAddress(address);
    if (existing !== undefined && nowMs - existing.lastContactMs < RECENT_CONTACT_MS) return;
    this.#handshake.initiate(address, nowMs, maxAttempts, existing?.reusableSession(nowMs));
  }

  /** Uses `key` for new connections. Existing ones last until they are renewed. For clients
   *  only. */
  setKey(key: ClusterKey): void {
    this.#handshake.setKey(key);
  }

  /** Says it again to every met node, after something in it changed. */
  helloChanged(nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#peerInfo();
    for (const peer of this.#table.peers.values()) {
      if (peer.remote.kind !== "node") continue;
      peer.resendPeerInfo(nowMs);
      this.#trackTimers(peer);
    }
  }

  /** The live connection to a met node, if any: the one that counts for its id. With `matches` another
   *  process of that id will do: while two claim it, only one of them counts. */
  nodeConnection(id: NodeId, matches?: NodePredicate): Connection | undefined {
    return this.#table.byNode(id, matches);
  }

  /** All but those that claim this node's own id. */
  connections(): readonly Connection[] {
    return [...this.#table.peers.values()].filter((peer) => !peer.hasDuplicateId);
  }

  /** Those to nodes: whoever looks for one is not held up by thousands of clients. */
  nodes(): readonly NodeConnection[] {
    return this.#table.nodePeers;
  }

  /** Queues a frame; it leaves with the next flush in as few datagrams as possible. `isBackground`:
   *  where it is larger than a datagram it leaves with `flushBackground`. */
  send(connection: Connection, frame: OutgoingFrame, isBackground = false): void {
    const peer = this.#openPeer(connection);
    if (peer === undefined) return this.#countDrop("not sent: connection closed");
    if (isMemberFrame(frame) && !peer.belongsTo(this.#clusterId))
      return this.#countDrop("not sent: cluster ID mismatch");
    peer.enqueue(frame, this.#nowMs, isBackground);
    this.#dirty.add(peer);
  }

  /** Whether a request is larger than a datagram and has not arrived whole, as far as is known. */
  isSending(connection: Connection, requestId: number): boolean {
    return this.#openPeer(connection)?.isSending(requestId) ?? false;
  }

  /** Seals and transmits everything queued. Once per turn. */
  flush(nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#peerOptions.flowControls.client.turn(nowMs);
    if (nowMs >= this.#nextTimerMs) this.#collectDue(nowMs);
    const dirty = [...this.#dirty];
    this.#dirty.clear();
    for (const peer of dirty) this.#flushPeer(peer, 0, nowMs);
  }

  /** Seals and transmits a few datagrams of large frames that nobody waits for, so that a turn
   *  stays short. True: more of them may leave in the next turn. */
  flushBackground(nowMs: MonotonicMs): boolean {
    const background = [...this.#background];
    this.#background.clear();
    for (const peer of background) this.#flushPeer(peer, BACKGROUND_CHUNKS_PER_FLUSH, nowMs);
    return this.#background.size > 0;
  }

  tick(nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#handshake.tick(nowMs);
    if (nowMs < this.#nextSweepMs) return;
    this.#nextSweepMs = nowMs + SWEEP_INTERVAL_MS;
    for (const peer of this.#table.peers.values()) this.#sweep(peer, nowMs);
    this.#handshake.sweep(nowMs);
  }

  nextDeadlineMs(): MonotonicMs {
    // Whoever was to be answered may have been: an idle node would wake for nothing.
    if (this.#peersWithTimers.size <= MAX_NODE_CONNECTIONS) {
      this.#nextTimerMs = Number.POSITIVE_INFINITY;
      for (const peer of this.#peersWithTimers) this.#trackTimers(peer);
    }
    const sweepMs =
      this.#table.peers.size > 0 ? this.#nextSweepMs + MAINTENANCE_SLACK_MS : Infinity;
    return Math.min(this.#handshake.nextDeadlineMs(), sweepMs, this.#nextTimerMs);
  }

  /** Forgets a connection (a replaced or stopped node). */
  disconnect(connection: Connection): void {
    const peer = this.#openPeer(connection);
    if (peer !== undefined) this.#close(peer);
  }

  #flushPeer(peer: Peer, backgroundChunks: number, nowMs: MonotonicMs): void {
    if (peer.closed) return;
    peer.flush(nowMs, backgroundChunks);
    for (const address of peer.takeHandshakeTargets(nowMs))
      this.#handshake.initiate(
        address,
        nowMs,
        undefined,
        this.#table.byAddress(address)?.reusableSession(nowMs),
      );
    if (peer.sender.hasBackground) this.#background.add(peer);
    if (peer.nextDeadlineMs() < Number.POSITIVE_INFINITY) this.#trackTimers(peer);
    else this.#peersWithTimers.delete(peer);
  }

  /** It has something to repeat, or will have. */
  #trackTimers(peer: Peer): void {
    this.#peersWithTimers.add(peer);
    this.#nextTimerMs = Math.min(this.#nextTimerMs, peer.nextDeadlineMs());
  }

  #collectDue(nowMs: MonotonicMs): void {
    this.#nextTimerMs = Number.POSITIVE_INFINITY;
    for (const peer of this.#peersWithTimers) {
      const deadlineMs = peer.nextDeadlineMs();
      if (deadlineMs <= nowMs) this.#dirty.add(peer);
      else this.#nextTimerMs = Math.min(this.#nextTimerMs, deadlineMs);
    }
  }

  #openPeer(connection: Connection): Peer | undefined {
    return connection instanceof Peer && !connection.closed ? connection : undefined;
  }

  /** What this process says of itself now. */
  #peerInfo(): PeerInfo {
    const hello = this.#options.hello?.() ?? null;
    this.#clusterId = hello?.clusterId ?? null;
    const { receiveWindowBytes } = this.#options;
    return { bootId: this.#bootId, receiveWindowBytes, hello };
  }

  /** A handshake alone moves nothing: data does. */
  #handleEstablished(session: SecureSession<Peer>, peerInfo: PeerInfo, nowMs: MonotonicMs): void {
    const { hello } = peerInfo;
    // What a client says of itself leads to no node, and to nobody who may do more.
    const clientId = `client ${session.parameters.hasNodeKey} ${peerInfo.bootId}`;
    const bootId = hello === null ? clientId : peerInfo.bootId;
    const otherBoots = hello === null ? [] : this.#table.otherBoots(hello);
    const bootCount = hello?.bootCount ?? 0;
    const isEarlierBoot = otherBoots.some((other) => other.hello.bootCount > bootCount);
    if (bootId === this.#bootId || isEarlierBoot) {
      this.#handshake.discard(session);
      return this.#countDrop(isEarlierBoot ? "earlier boot" : "connection to self");
    }
    if (!session.parameters.isInitiator) this.#handshake.sendResponse(session);
    const existing = this.#table.peers.get(bootId);
    if (existing !== undefined) return existing.handleNewSession(session, nowMs);
    for (const other of otherBoots) if (other.hello.bootCount < bootCount) this.#close(other);
    this.#addPeer(session, peerInfo, bootId, nowMs);
  }

  #addPeer(
    session: SecureSession<Peer>,
    peerInfo: PeerInfo,
    bootId: BootId,
    nowMs: MonotonicMs,
  ): void {
    const { hello } = peerInfo;
    const kind = hello === null ? "client" : "node";
    const evicted = this.#table.evictionCandidate(kind);
    if (evicted !== null) {
      this.#close(evicted);
      this.#countDrop(`too many ${kind}s`);
    }
    const peer = new Peer(
      this.#peerOptions,
      session,
      peerInfo,
      bootId,
      this.#highestSequence,
      nowMs,
    );
    session.peer = peer;
    this.#table.add(peer);
    this.#trackTimers(peer);
    if (hello === null) return;
    if (peer.hasDuplicateId) {
      // The owner may stop at once on hearing this, and the other must hear of it as well.
      peer.flush(nowMs, 0);
      return this.#options.onDuplicateId(hello, session.address, false);
    }
    this.#table.maybeActivate(peer, hello.id, nowMs);
    this.#options.onHello(peer, hello, true);
  }

  #handleData(
    peer: Peer,
    session: SecureSession<Peer>,
    counter: number,
    plaintext: Uint8Array,
    nowMs: MonotonicMs,
  ): void {
    const body = decodeBody(plaintext);
    if (typeof body === "string") return this.#countDrop(body);
    peer.handleTimestamps(body.timeUs, body.echoUs, nowMs);
    // A node answers whatever is said to it; a client is often gone before.
    const needsAck = body.frames.length > 0 && this.#options.self.kind === "node";
    const hasMigrated = peer.handleData(session, counter, needsAck, nowMs);
    if (needsAck) this.#trackTimers(peer);
    for (const frame of body.frames) {
      if (peer.closed) break;
      this.#handleFrame(peer, frame, nowMs);
    }
    // At once, before data on its way leads back: the other side moves when it hears this.
    if (hasMigrated) this.#flushPeer(peer, 0, nowMs);
    // What a client has sent the old way may be lost: it need not wait to find that out.
    if (hasMigrated && this.#options.self.kind === "client" && peer.hello !== null)
      this.#options.onHello(peer, peer.hello, false);
    freeMemory(plaintext);
  }

  #handleFrame(peer: Peer, frame: WireFrame, nowMs: MonotonicMs): void {
    switch (frame.type) {
      case "peerInfo":
        return this.#handlePeerInfo(peer, frame.sequence, frame.peerInfo);
      case "peerInfoAck":
        return peer.handlePeerInfoAck(frame.sequence);
      case "chunk": {
        const reassembled = peer.receiver.handleChunk(frame, nowMs);
        this.#dirty.add(peer);
        if (reassembled === null) return;
        if (typeof reassembled === "string") return this.#countDrop(reassembled);
        const largeFrame = decodeLargeFrame(reassembled);
        if (typeof largeFrame === "string") return this.#countDrop(largeFrame);
        this.#deliver(peer, largeFrame, nowMs);
        return releaseBuffer(reassembled);
      }
      case "chunkAck":
        peer.sender.handleAck(frame, nowMs, peer.rttMs ?? 0);
        this.#dirty.add(peer);
        return;
      default:
        return this.#deliver(peer, frame, nowMs);
    }
  }

  #deliver(peer: Peer, frame: Frame, nowMs: MonotonicMs): void {
    if (peer.hasDuplicateId) return this.#countDrop("duplicate node ID");
    if (isMemberFrame(frame) && !peer.belongsTo(this.#clusterId))
      return this.#countDrop("cluster ID mismatch");
    if (peer.remote.kind === "client" && frame.type !== "request" && frame.type !== "shutdown") {
      return this.#countDrop("frame not allowed from a client");
    }
    this.#options.onFrame(peer, frame, nowMs);
  }

  #handlePeerInfo(peer: Peer, sequence: number, peerInfo: PeerInfo): void {
    const { hello } = peerInfo;
    const previous = peer.hello;
    if (
      hello?.id !== previous?.id ||
      hello?.incarnation !== previous?.incarnation ||
      hello?.bootId !== previous?.bootId
    ) {
      return this.#countDrop("peer info changes identity");
    }
    peer.enqueueLink({ type: "peerInfoAck", sequence });
    this.#dirty.add(peer);
    if (sequence <= peer.remotePeerInfoSequence) return;
    peer.remotePeerInfoSequence = sequence;
    peer.receiveWindowBytes = peerInfo.receiveWindowBytes;
    if (hello === null || previous === null || peer.remote.kind !== "node") return;
    peer.remote = { ...peer.remote, hello };
    if (sameHello(hello, previous)) return;
    if (peer.hasDuplicateId) this.#options.onDuplicateId(hello, peer.remote.address, true);
    else this.#options.onHello(peer, hello, false);
  }

  #sweep(peer: Peer, nowMs: MonotonicMs): void {
    if (nowMs - peer.lastContactMs >= IDLE_TIMEOUT_MS || peer.current.isExpired(nowMs))
      return this.#close(peer);
    const stalled = peer.receiver.expireStalled(nowMs);
    if (stalled > 0) this.#countDrop("inbound stream timed out", stalled);
    this.#table.maybeReplaceActive(peer, nowMs);
  }

  #close(peer: Peer): void {
    this.#highestSequence = Math.max(this.#highestSequence, peer.highestSequence);
    this.#table.remove(peer);
    this.#dirty.delete(peer);
    this.#peersWithTimers.delete(peer);
    this.#background.delete(peer);
  }

  #transmit(datagram: Uint8Array, address: Address, plaintext?: Uint8Array): void {
    this.counters.datagramsOut++;
    this.counters.bytesOut += datagram.length;
    this.#options.transmit(datagram, address, plaintext);
  }

  #countDrop(reason: string, count = 1): void {
    this.counters.dropped[reason] = (this.counters.dropped[reason] ?? 0) + count;
  }
}

/** Frames that only nodes of one cluster may say to each other. */
function isMemberFrame({ type }: OutgoingFrame): boolean {
  return (
    type !== "request" && type !== "response" && type !== "membershipNotice" && type !== "shutdown"
  );
}

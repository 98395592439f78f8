/** The wire of one process: meets others, opens what comes in, batches and seals what goes out.
 *
 *  Pure: time is an argument, datagrams leave through `transmit`. Every turn of its owner ends with
 *  `flush`, which also repeats what is due; `tick` repeats questions and forgets who fell
 *  silent. */

import type { Address } from "../base/hosts.ts";
import type { BootId, ClusterId, MonotonicMs, NodeId } from "../base/types.ts";
import { MAINTENANCE_SLACK_MS, randomId } from "../os/clock.ts";
import type { Frame, SentFrame, WireFrame } from "../protocol/frames.ts";
import { type Introduction, sameHello } from "../protocol/hello.ts";
import { freeMemory, giveBackWireMemory } from "./buffer-pool.ts";
import { decodeBody, decodeLargeFrame } from "./codec.ts";
import { ConnectionTable, type Fits, NODES_MAX } from "./connection-table.ts";
import { FlowControl } from "./flow-control.ts";
import { Handshake } from "./handshake.ts";
import type { ClusterKey } from "./key.ts";
import { bulkWindowBytes, Peer, type PeerOptions } from "./peer.ts";
import type { Session } from "./secure-session.ts";
import type { Connection, EndpointOptions, NodeConnection, Outlet, WireCounters } from "./types.ts";

/** Who was silent for so long is forgotten and has to meet again. */
export const IDLE_MS = 60_000;
/** Heard within this time: it need not be asked. Several heartbeats. */
const DIALED_MS = 500;
const SWEEP_MS = 1_000;
/** What a turn sends of frames that nobody waits for: of 1,200 bytes it takes a third of a
 *  millisecond. */
const BACKGROUND_PARTS = 16;
/** Bytes of unfinished large frames of all nodes, and of all clients: they cannot starve nodes. */
const REASSEMBLY_BYTES_MAX = 64 * 1_048_576;

export class Endpoint {
  readonly counters: WireCounters = { datagramsOut: 0, bytesOut: 0, dropped: {} };
  readonly #options: EndpointOptions;
  readonly #handshake: Handshake;
  readonly #bootId: BootId;
  readonly #peerOptions: PeerOptions;
  /** What this node last said of itself; raft frames pass only within it. */
  #clusterId: ClusterId | null = null;
  readonly #table = new ConnectionTable();
  /** Peers with something to flush, and those with something to repeat later. */
  readonly #dirty = new Set<Peer>();
  readonly #timed = new Set<Peer>();
  /** None of them has anything to repeat before this: thousands of clients are not asked in every
   *  turn. */
  #timedMs: MonotonicMs = Number.POSITIVE_INFINITY;
  /** Those with parts that wait for `flushBackground`. */
  readonly #background = new Set<Peer>();
  /** The highest number that was used in a conversation that ended here. The other side may
   *  remember it, and would take lower ones for late copies. */
  #countedTo = 0;
  #nowMs: MonotonicMs = 0;
  #sweepMs: MonotonicMs = 0;

  constructor(options: EndpointOptions) {
    const { self, entropy, key, datagramBytesMax, heldBytes = () => 0 } = options;
    this.#options = options;
    this.#bootId = self.kind === "node" ? self.identity.bootId : randomId(entropy);
    const windowBytes = bulkWindowBytes(options.receiveWindowBytes);
    const common = { windowBytes, bytesMax: REASSEMBLY_BYTES_MAX };
    const outlet: Outlet = {
      introduction: () => this.#introduction(),
      transmit: (datagram, address, plaintext) => this.#transmit(datagram, address, plaintext),
      drop: (reason, count) => this.#drop(reason, count),
    };
    this.#peerOptions = {
      ...outlet,
      selfId: self.kind === "node" ? self.identity.id : null,
      datagramBytesMax,
      flowControls: {
        node: new FlowControl({ ...common, heldBytes: null }),
        client: new FlowControl({ ...common, heldBytes }),
      },
      onOwes: (peer) => void this.#dirty.add(peer),
    };
    this.#handshake = new Handshake({
      ...outlet,
      key,
      isNode: self.kind === "node",
      entropy,
      onMet: (session, introduction, nowMs) => this.#meet(session, introduction, nowMs),
      onAsked: (peer, nowMs) => {
        peer.answerBy(nowMs);
        this.#dirty.add(peer);
      },
      onData: (peer, session, counter, opened, nowMs) =>
        this.#takeData(peer, session, counter, opened, nowMs),
    });
  }

  /** A datagram from the socket. Never throws. */
  receive(datagram: Uint8Array, from: Address, nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#handshake.receive(datagram, from, nowMs);
  }

  /** Asks whoever is at that address, unless he is heard or asked already, until he is met or so
   *  many tries failed: one where only a beacon names it. */
  dial(address: Address, nowMs: MonotonicMs, triesMax?: number): void {
    this.#nowMs = nowMs;
    const there = this.#table.at(address);
    if (there !== undefined && nowMs - there.lastHeardMs < DIALED_MS) return;
    this.#handshake.ask(address, nowMs, triesMax, there?.inUse(nowMs));
  }

  /** Uses `key` for new connections. Existing ones last until they are renewed. For clients
   *  only. */
  setKey(key: ClusterKey): void {
    this.#handshake.setKey(key);
  }

  /** Says it again to every met node, after something in it changed. */
  helloChanged(nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#introduction();
    for (const peer of this.#table.peers.values()) {
      if (peer.remote.kind !== "node") continue;
      peer.introduceAgain(nowMs);
      this.#awaken(peer);
    }
  }

  /** The live connection to a met node, if any: the one that counts for its id. With `fits` another
   *  process of that id will do: while two claim it, only one of them counts. */
  nodeConnection(id: NodeId, fits?: Fits): Connection | undefined {
    return this.#table.byNode(id, fits);
  }

  /** All but those that claim this node's own id. */
  connections(): readonly Connection[] {
    return [...this.#table.peers.values()].filter((peer) => !peer.double);
  }

  /** Those to nodes: whoever looks for one is not held up by thousands of clients. */
  nodes(): readonly NodeConnection[] {
    return this.#table.ofNodes;
  }

  /** Queues a frame; it leaves with the next flush in as few datagrams as possible. `isBackground`:
   *  where it is larger than a datagram it leaves with `flushBackground`. */
  send(connection: Connection, frame: SentFrame, isBackground = false): void {
    const peer = this.#ours(connection);
    if (peer === undefined) return this.#drop("sent to a connection that ended");
    if (isMemberFrame(frame) && !peer.isOf(this.#clusterId))
      return this.#drop("not sent: other cluster id");
    peer.enqueue(frame, this.#nowMs, isBackground);
    this.#dirty.add(peer);
  }

  /** Whether a request is larger than a datagram and has not arrived whole, as far as is known. */
  isSending(connection: Connection, requestId: number): boolean {
    return this.#ours(connection)?.isSending(requestId) ?? false;
  }

  /** Seals and transmits everything queued. Once per turn. */
  flush(nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#peerOptions.flowControls.client.turn(nowMs);
    if (nowMs >= this.#timedMs) this.#collectDue(nowMs);
    const dirty = [...this.#dirty];
    this.#dirty.clear();
    for (const peer of dirty) this.#flushPeer(peer, 0, nowMs);
  }

  /** Seals and transmits a few datagrams of large frames that nobody waits for, so that a turn
   *  stays short. True: more of them may leave in the next turn. */
  flushBackground(nowMs: MonotonicMs): boolean {
    const background = [...this.#background];
    this.#background.clear();
    for (const peer of background) this.#flushPeer(peer, BACKGROUND_PARTS, nowMs);
    return this.#background.size > 0;
  }

  tick(nowMs: MonotonicMs): void {
    this.#nowMs = nowMs;
    this.#handshake.tick(nowMs);
    if (nowMs < this.#sweepMs) return;
    this.#sweepMs = nowMs + SWEEP_MS;
    for (const peer of this.#table.peers.values()) this.#sweep(peer, nowMs);
    this.#handshake.sweep(nowMs);
  }

  nextDeadlineMs(): MonotonicMs {
    // Whoever was to be answered may have been: an idle node would wake for nothing.
    if (this.#timed.size <= NODES_MAX) {
      this.#timedMs = Number.POSITIVE_INFINITY;
      for (const peer of this.#timed) this.#awaken(peer);
    }
    const sweepMs = this.#table.peers.size > 0 ? this.#sweepMs + MAINTENANCE_SLACK_MS : Infinity;
    return Math.min(this.#handshake.nextDeadlineMs(), sweepMs, this.#timedMs);
  }

  /** Forgets a connection (a replaced or stopped node). */
  drop(connection: Connection): void {
    const peer = this.#ours(connection);
    if (peer !== undefined) this.#close(peer);
  }

  #flushPeer(peer: Peer, backgroundParts: number, nowMs: MonotonicMs): void {
    if (peer.closed) return;
    peer.flush(nowMs, backgroundParts);
    for (const address of peer.toAsk(nowMs))
      this.#handshake.ask(address, nowMs, undefined, this.#table.at(address)?.inUse(nowMs));
    if (peer.sender.hasBackground) this.#background.add(peer);
    if (peer.nextDeadlineMs() < Number.POSITIVE_INFINITY) this.#awaken(peer);
    else this.#timed.delete(peer);
  }

  /** It has something to repeat, or will have. */
  #awaken(peer: Peer): void {
    this.#timed.add(peer);
    this.#timedMs = Math.min(this.#timedMs, peer.nextDeadlineMs());
  }

  #collectDue(nowMs: MonotonicMs): void {
    this.#timedMs = Number.POSITIVE_INFINITY;
    for (const peer of this.#timed) {
      const deadlineMs = peer.nextDeadlineMs();
      if (deadlineMs <= nowMs) this.#dirty.add(peer);
      else this.#timedMs = Math.min(this.#timedMs, deadlineMs);
    }
  }

  #ours(connection: Connection): Peer | undefined {
    return connection instanceof Peer && !connection.closed ? connection : undefined;
  }

  /** What this process says of itself now. */
  #introduction(): Introduction {
    const hello = this.#options.hello?.() ?? null;
    this.#clusterId = hello?.clusterId ?? null;
    const { receiveWindowBytes } = this.#options;
    return { bootId: this.#bootId, receiveWindowBytes, hello };
  }

  /** A handshake alone moves nothing: data does. */
  #meet(session: Session<Peer>, introduction: Introduction, nowMs: MonotonicMs): void {
    const { hello } = introduction;
    // What a client says of itself leads to no node, and to nobody who may do more.
    const clients = `client ${session.start.hasNodeKey} ${introduction.bootId}`;
    const bootId = hello === null ? clients : introduction.bootId;
    const boots = hello === null ? [] : this.#table.otherBoots(hello);
    const bootCount = hello?.bootCount ?? 0;
    const isOver = boots.some((other) => other.hello.bootCount > bootCount);
    if (bootId === this.#bootId || isOver) {
      this.#handshake.refuse(session);
      return this.#drop(isOver ? "an earlier boot" : "own voice");
    }
    if (!session.start.opened) this.#handshake.accept(session);
    const known = this.#table.peers.get(bootId);
    if (known !== undefined) return known.maybeMove(session, nowMs);
    for (const other of boots) if (other.hello.bootCount < bootCount) this.#close(other);
    this.#admit(session, introduction, bootId, nowMs);
  }

  #admit(
    session: Session<Peer>,
    introduction: Introduction,
    bootId: BootId,
    nowMs: MonotonicMs,
  ): void {
    const { hello } = introduction;
    const kind = hello === null ? "client" : "node";
    const surplus = this.#table.surplus(kind);
    if (surplus !== null) {
      this.#close(surplus);
      this.#drop(`too many ${kind}s`);
    }
    const peer = new Peer(this.#peerOptions, session, introduction, bootId, this.#countedTo, nowMs);
    session.peer = peer;
    this.#table.add(peer);
    this.#awaken(peer);
    if (hello === null) return;
    if (peer.double) {
      // The owner may stop at once on hearing this, and the other must hear of it as well.
      peer.flush(nowMs, 0);
      return this.#options.onDouble(hello, session.address, false);
    }
    this.#table.place(peer, hello.id, nowMs);
    this.#options.onHello(peer, hello, true);
  }

  #takeData(
    peer: Peer,
    session: Session<Peer>,
    counter: number,
    opened: Uint8Array,
    nowMs: MonotonicMs,
  ): void {
    const body = decodeBody(opened);
    if (typeof body === "string") return this.#drop(body);
    peer.handleTimes(body.timeUs, body.echoUs, nowMs);
    // A node answers whatever is said to it; a client is often gone before.
    const wantsAnswer = body.frames.length > 0 && this.#options.self.kind === "node";
    const isMoved = peer.heardOn(session, counter, wantsAnswer, nowMs);
    if (wantsAnswer) this.#awaken(peer);
    for (const frame of body.frames) {
      if (peer.closed) break;
      this.#handleFrame(peer, frame, nowMs);
    }
    // At once, before data on its way leads back: the other side moves when it hears this.
    if (isMoved) this.#flushPeer(peer, 0, nowMs);
    // What a client has sent the old way may be lost: it need not wait to find that out.
    if (isMoved && this.#options.self.kind === "client" && peer.hello !== null)
      this.#options.onHello(peer, peer.hello, false);
    freeMemory(opened);
  }

  #handleFrame(peer: Peer, frame: WireFrame, nowMs: MonotonicMs): void {
    switch (frame.type) {
      case "introduction":
        return this.#handleIntroduction(peer, frame.sequence, frame.introduction);
      case "introductionAck":
        return peer.handleIntroductionAck(frame.sequence);
      case "chunk": {
        const whole = peer.receiver.accept(frame, nowMs);
        this.#dirty.add(peer);
        if (whole === null) return;
        if (typeof whole === "string") return this.#drop(whole);
        const large = decodeLargeFrame(whole);
        if (typeof large === "string") return this.#drop(large);
        this.#deliver(peer, large, nowMs);
        return giveBackWireMemory(whole);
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
    if (peer.double) return this.#drop("from my own id");
    if (isMemberFrame(frame) && !peer.isOf(this.#clusterId))
      return this.#drop("raft frame without a common cluster id");
    if (peer.remote.kind === "client" && frame.type !== "request" && frame.type !== "bye") {
      return this.#drop("not a client's frame");
    }
    this.#options.onFrame(peer, frame, nowMs);
  }

  #handleIntroduction(peer: Peer, sequence: number, introduction: Introduction): void {
    const { hello } = introduction;
    const before = peer.hello;
    if (
      hello?.id !== before?.id ||
      hello?.incarnation !== before?.incarnation ||
      hello?.bootId !== before?.bootId
    ) {
      return this.#drop("introduction: names another");
    }
    peer.enqueueLink({ type: "introductionAck", sequence });
    this.#dirty.add(peer);
    if (sequence <= peer.introductionSeen) return;
    peer.introductionSeen = sequence;
    peer.receiveWindowBytes = introduction.receiveWindowBytes;
    if (hello === null || before === null || peer.remote.kind !== "node") return;
    peer.remote = { ...peer.remote, hello };
    if (sameHello(hello, before)) return;
    if (peer.double) this.#options.onDouble(hello, peer.remote.address, true);
    else this.#options.onHello(peer, hello, false);
  }

  #sweep(peer: Peer, nowMs: MonotonicMs): void {
    if (nowMs - peer.lastHeardMs >= IDLE_MS || peer.current.isOver(nowMs)) return this.#close(peer);
    const stalled = peer.receiver.forget(nowMs);
    if (stalled > 0) this.#drop("chunk stream stalled", stalled);
    this.#table.tidy(peer, nowMs);
  }

  #close(peer: Peer): void {
    this.#countedTo = Math.max(this.#countedTo, peer.countedTo);
    this.#table.remove(peer);
    this.#dirty.delete(peer);
    this.#timed.delete(peer);
    this.#background.delete(peer);
  }

  #transmit(datagram: Uint8Array, address: Address, plaintext?: Uint8Array): void {
    this.counters.datagramsOut++;
    this.counters.bytesOut += datagram.length;
    this.#options.transmit(datagram, address, plaintext);
  }

  #drop(reason: string, count = 1): void {
    this.counters.dropped[reason] = (this.counters.dropped[reason] ?? 0) + count;
  }
}

/** Frames that only nodes of one cluster may say to each other. */
function isMemberFrame({ type }: SentFrame): boolean {
  return type !== "request" && type !== "response" && type !== "fence" && type !== "bye";
}

/** One process that was met: its queue, its batches, its round trips and its chunk streams. */

import { type Address, isSameAddress } from "../base/hosts.ts";
import { RttEstimator } from "../base/rtt-estimator.ts";
import { pack, packBody, packedBytes, type MsgpackValue } from "../base/msgpack.ts";
import type { BootId, ClusterId, MonotonicMs, NodeId } from "../base/types.ts";
import { MAX_FRAME_BYTES, type LinkFrame, type OutgoingFrame } from "../protocol/frames.ts";
import type { PeerInfo, NodeHello } from "../protocol/hello.ts";
import { acquireBuffer } from "./buffer-pool.ts";
import { ChunkReceiver } from "./chunk-receiver.ts";
import { ChunkSender } from "./chunk-sender.ts";
import { encodeFrame } from "./codec.ts";
import { HEADER_BYTES, MESSAGE_TYPE, TAG_BYTES } from "./datagram.ts";
import { type FlowControl, MAX_INITIAL_WINDOW_BYTES } from "./flow-control.ts";
import type { SecureSession } from "./secure-session.ts";
import type { Connection, EndpointContext, Remote } from "./types.ts";

/** [timeUs, echoUs, ...]: an array head of 3 and two integers of 5 bytes. */
const BODY_HEADER_BYTES = 13;
/** Frames of so many bytes leave before their turn ends, so that the other side works on them
 *  meanwhile. */
const EARLY_FLUSH_BYTES = 16_384;
/** A chunk's fields around its bytes: an array head, a code, 9 + 5 + 3 + 5 for its numbers, 3 for
 *  the length. */
const CHUNK_HEADER_BYTES = 27;
/** A kernel counts up to 2.3 times a small datagram's bytes, and acknowledgements need room too. */
const WINDOW_DIVISOR = 4;
const MIN_WINDOW_BYTES = 16_384;
/** What so many senders send before they are answered finds room in a receive buffer. */
const INITIAL_WINDOW_DIVISOR = 16;
const MIN_INITIAL_WINDOW_BYTES = 1_024;
/** The bounds of retry times that adapt to measured round trips. On a LAN a lost part is waited for
 *  as long as the lower one says: two ticks of a timer. */
const MIN_RETRANSMIT_TIMEOUT_MS = 2;
const MAX_RETRANSMIT_TIMEOUT_MS = 250;
const INITIAL_RETRANSMIT_TIMEOUT_MS = 100;
/** A round trip longer than this is a clock that was stopped. */
const MAX_RTT_SAMPLE_US = 60_000_000;
/** What came is answered within this time, with an empty datagram if there is nothing to say. */
const MAX_ACK_DELAY_MS = 50;
/** Something was sent and nothing came back for so long, or for two round trips: it is asked again.
 *  Less than a leader waits for its majority, so that one whose address changed stays. */
export const UNRESPONSIVE_TIMEOUT_MS = 200;
/** Where new sessions bring nothing either, the wait doubles up to this. */
const MAX_HANDSHAKE_BACKOFF_MS = 5_000;
/** A session is used for so long at most, a minute less than its keys hold; half a minute of it is
 *  drawn, so that many who came together do not renew together. */
const REKEY_AFTER_MS = 120_000;
const REKEY_JITTER_MS = 30_000;
/** One that leads elsewhere than the other says that it is: somebody may hand on what he likes. */
const UNADVERTISED_REKEY_AFTER_MS = 30_000;
const NO_ADDRESSES: readonly Address[] = [];
const MIN_PEER_INFO_BACKOFF_MS = 50;
const MAX_PEER_INFO_BACKOFF_MS = 1_000;

type EncodedFrame = readonly MsgpackValue[];

export interface PeerOptions extends EndpointContext {
  /** Of the node that this process is; null: it is a client, whose large frames take turns. */
  readonly selfId: NodeId | null;
  readonly maxDatagramBytes: (address: Address) => number;
  readonly flowControls: Readonly<Record<Remote["kind"], FlowControl>>;
  /** It owes an acknowledgement, and nothing of it has arrived just now. */
  readonly onAckPending: (peer: Peer) => void;
}

export class Peer implements Connection {
  remote: Remote;
  lastContactMs: MonotonicMs;
  unansweredSinceMs = Number.POSITIVE_INFINITY;
  readonly bootId: BootId;
  /** It claims this node's own id: nothing of it is handed on. */
  readonly hasDuplicateId: boolean;
  closed = false;
  /** Data goes there: the way the other's latest data came. */
  current: SecureSession<Peer>;
  #rekeyAtMs: MonotonicMs;
  /** The highest counter of its data. */
  #highestCounter = 0;
  /** Something came, and is answered by then. */
  #ackDeadlineMs = Number.POSITIVE_INFINITY;
  /** Not asked again before. */
  #nextHandshakeMs: MonotonicMs = 0;
  #handshakeBackoffMs = UNRESPONSIVE_TIMEOUT_MS;
  /** It is asked for another session, and none has been made since. */
  #isReconnecting = false;
  /** The latest session that was made while nobody needed another one. */
  #spare: SecureSession<Peer> | null = null;
  receiveWindowBytes: number;
  /** The highest sequence of the other's introductions. */
  remotePeerInfoSequence = 0;
  readonly receiver: ChunkReceiver;
  readonly sender: ChunkSender;
  readonly #options: PeerOptions;
  #peerInfoSequence: number;
  #peerInfoDueMs: MonotonicMs;
  #peerInfoBackoffMs = MIN_PEER_INFO_BACKOFF_MS;
  #queue: EncodedFrame[] = [];
  #queueSizes: number[] = [];
  #queuedBytes = 0;
  readonly #rtt = new RttEstimator();
  #remoteTimeUs: number | null = null;
  #remoteTimeAtMs: MonotonicMs = 0;

  /** `highestSequence`: its streams and introductions are numbered from above this. */
  constructor(
    options: PeerOptions,
    session: SecureSession<Peer>,
    { hello, receiveWindowBytes }: PeerInfo,
    bootId: BootId,
    highestSequence: number,
    nowMs: MonotonicMs,
  ) {
    const { selfId, flowControls, onAckPending } = options;
    this.#options = options;
    this.remote = remoteOf(session, hello);
    this.lastContactMs = nowMs;
    this.bootId = bootId;
    this.hasDuplicateId = hello !== null && hello.id === selfId;
    this.current = session;
    this.#rekeyAtMs = this.#rekeyTimeOf(session);
    this.receiveWindowBytes = receiveWindowBytes;
    this.receiver = new ChunkReceiver(flowControls[this.remote.kind], () => onAckPending(this));
    this.sender = new ChunkSender(this.#initialWindowBytes, highestSequence);
    this.#peerInfoSequence = highestSequence + 1;
    // What this node said of itself when it asked may have changed since.
    const mayBeOutdated = session.parameters.isInitiator && selfId !== null;
    this.#peerInfoDueMs = mayBeOutdated ? nowMs : Number.POSITIVE_INFINITY;
  }

  /** The highest number of a stream or an introduction so far. */
  get highestSequence(): number {
    return Math.max(this.#peerInfoSequence, this.sender.lastStream);
  }

  /** The hello of a node; null: a client. */
  get hello(): NodeHello | null {
    return this.remote.kind === "node" ? this.remote.hello : null;
  }

  /** Whether it is a node of that cluster; null is none. */
  belongsTo(clusterId: ClusterId | null): boolean {
    return clusterId !== null && this.hello?.clusterId === clusterId;
  }

  /** Queues a frame, or starts a chunk stream. `bytes` in it must not change before the flush. */
  enqueue(frame: OutgoingFrame, nowMs: MonotonicMs, isBackground = false): void {
    const { countDrop } = this.#options;
    const encoded = encodeFrame(frame);
    const bytes = packedBytes(encoded);
    const capacity = this.#maxBodyBytes - BODY_HEADER_BYTES;
    if (bytes <= capacity) {
      this.#push(encoded, bytes);
      if (this.#queuedBytes >= EARLY_FLUSH_BYTES) this.#flushQueue(nowMs);
      return;
    }
    if (bytes > MAX_FRAME_BYTES) return countDrop("not sent: frame too large");
    const chunkBytes = Math.min(capacity - CHUNK_HEADER_BYTES, this.#initialWindowBytes);
    const packed = pack(encoded, acquireBuffer(bytes));
    const isQueued = this.sender.add(packed, dedupKeyOf(frame), chunkBytes, nowMs, isBackground);
    if (!isQueued) countDrop("send queue full");
  }

  /** The transport's own frames: small, or cut to fit. */
  enqueueLink(frame: LinkFrame): void {
    const encoded = encodeFrame(frame);
    const isChunk = frame.type === "chunk";
    this.#push(encoded, isChunk ? frame.bytes.length + CHUNK_HEADER_BYTES : packedBytes(encoded));
  }

  /** That request is larger than a datagram, and has not arrived whole as far as is known. */
  isSending(requestId: number): boolean {
    return this.sender.has(requestDedupKey(requestId));
  }

  /** Says hello again until it is acknowledged. */
  resendPeerInfo(nowMs: MonotonicMs): void {
    this.#peerInfoSequence++;
    this.#peerInfoDueMs = nowMs;
    this.#peerInfoBackoffMs = MIN_PEER_INFO_BACKOFF_MS;
  }

  handlePeerInfoAck(sequence: number): void {
    if (sequence === this.#peerInfoSequence) this.#peerInfoDueMs = Number.POSITIVE_INFINITY;
  }

  /** When flush has something to repeat. Infinity: never, as things stand. */
  nextDeadlineMs(): MonotonicMs {
    return Math.min(
      this.#peerInfoDueMs,
      this.#ackDeadlineMs,
      Math.max(this.#newSessionDueMs, this.#nextHandshakeMs),
      this.sender.nextDeadlineMs(),
    );
  }

  /** When another session to a node is wanted: nothing comes back, or this one was used for long
   *  enough. A client is often gone before it could answer. */
  get #newSessionDueMs(): MonotonicMs {
    return this.remote.kind === "client"
      ? Infinity
      : Math.min(this.#unresponsiveAtMs, this.#rekeyAtMs);
  }

  get rttMs(): number | null {
    return this.#rtt.smoothedMs;
  }

  /** When it has been silent for too long. */
  get #unresponsiveAtMs(): MonotonicMs {
    return this.unansweredSinceMs + Math.max(UNRESPONSIVE_TIMEOUT_MS, 2 * (this.rttMs ?? 0));
  }

  /** The session in use, while it may stay. */
  reusableSession(nowMs: MonotonicMs): SecureSession<Peer> | null {
    return nowMs < this.#rekeyAtMs ? this.current : null;
  }

  /** When `current` has served for long enough. */
  #rekeyTimeOf(session: SecureSession<Peer>): MonotonicMs {
    const { createdMs, localIndex } = session.parameters;
    return (
      createdMs +
      (this.#isAdvertised(session)
        ? REKEY_AFTER_MS - (localIndex % REKEY_JITTER_MS)
        : UNADVERTISED_REKEY_AFTER_MS)
    );
  }

  /** Whether that session leads to where the other says that it is. */
  #isAdvertised({ address }: SecureSession<Peer>): boolean {
    return this.hello?.addresses.some((advertised) => isSameAddress(advertised, address)) ?? true;
  }

  /** Where to ask for another session, when it is time: where it is heard, and where it says that
   *  it is. A beacon may have led to where it is by now before anybody knew that it had moved. */
  takeHandshakeTargets(nowMs: MonotonicMs): readonly Address[] {
    if (nowMs < Math.max(this.#newSessionDueMs, this.#nextHandshakeMs)) return NO_ADDRESSES;
    this.#nextHandshakeMs = nowMs + UNRESPONSIVE_TIMEOUT_MS;
    if (this.#spare !== null && nowMs >= this.#unresponsiveAtMs)
      this.#sendPeerInfoOn(this.#spare, nowMs);
    this.#spare = null;
    this.#isReconnecting = true;
    return [this.current.address, ...(this.hello?.addresses ?? NO_ADDRESSES)];
  }

  /** Data came on that session, and goes back the way the latest came. True: on another one than
   *  before. */
  handleData(
    session: SecureSession<Peer>,
    counter: number,
    needsAck: boolean,
    nowMs: MonotonicMs,
  ): boolean {
    this.unansweredSinceMs = Infinity;
    this.#handshakeBackoffMs = UNRESPONSIVE_TIMEOUT_MS;
    if (needsAck) this.scheduleAck(nowMs + MAX_ACK_DELAY_MS);
    if (counter < this.#highestCounter) return false;
    this.#highestCounter = counter;
    if (this.current === session || session.isRetired) return false;
    this.current.isRetired = true;
    this.current = session;
    this.#spare = null;
    this.#rekeyAtMs = this.#rekeyTimeOf(session);
    this.remote = { ...this.remote, address: session.address };
    return true;
  }

  /** It hears something by then, if only an empty datagram. */
  scheduleAck(timeMs: MonotonicMs): void {
    this.#ackDeadlineMs = Math.min(this.#ackDeadlineMs, timeMs);
  }

  /** Takes the clocks of a datagram that was opened. */
  handleTimestamps(timeUs: number, echoUs: number | null, nowMs: MonotonicMs): void {
    this.lastContactMs = nowMs;
    this.#remoteTimeUs = timeUs;
    this.#remoteTimeAtMs = nowMs;
    if (echoUs === null) return;
    const sampleUs = (microseconds(nowMs) - echoUs) >>> 0;
    if (sampleUs > MAX_RTT_SAMPLE_US) return;
    this.#rtt.addSample(sampleUs / 1_000);
  }

  /** Seals and transmits what is queued, due and owed; of background frames so many parts. */
  flush(nowMs: MonotonicMs, backgroundChunks: number): void {
    if (nowMs >= this.#peerInfoDueMs) this.#enqueuePeerInfo(nowMs);
    if (this.receiver.hasPendingAcks) this.receiver.takeAcks((ack) => this.enqueueLink(ack));
    if (this.sender.isBusy) {
      const windowBytes = bulkWindowBytes(this.receiveWindowBytes);
      const abandoned = this.sender.emitChunks(
        nowMs,
        this.retransmitTimeoutMs(),
        windowBytes,
        (chunk) => this.enqueueLink(chunk),
        backgroundChunks,
      );
      if (abandoned > 0) this.#options.countDrop("outbound stream timed out", abandoned);
    }
    if (this.#queue.length > 0 || nowMs >= this.#ackDeadlineMs) this.#flushQueue(nowMs);
  }

  /** A new session. Whoever sought one says hello on the first, and on one to where the other says
   *  that it is as long as the one in use leads elsewhere. */
  handleNewSession(session: SecureSession<Peer>, nowMs: MonotonicMs): void {
    session.peer = this;
    if (!session.parameters.isInitiator) return;
    // Anybody can tell when a session is renewed, and have a relay's ready for that moment.
    const isWorse = this.#isAdvertised(this.current) && !this.#isAdvertised(session);
    const isWanted =
      this.#isReconnecting && nowMs >= (isWorse ? this.#unresponsiveAtMs : this.#newSessionDueMs);
    const isBetter = this.#isAdvertised(session) && !this.#isAdvertised(this.current);
    if (!isWanted && !isBetter) {
      this.#spare = session;
      return;
    }
    this.#isReconnecting = false;
    this.#nextHandshakeMs = nowMs + this.#handshakeBackoffMs;
    this.#handshakeBackoffMs = Math.min(2 * this.#handshakeBackoffMs, MAX_HANDSHAKE_BACKOFF_MS);
    this.#sendPeerInfoOn(session, nowMs);
  }

  /** As data: what gets through moves both sides. */
  #sendPeerInfoOn(session: SecureSession<Peer>, nowMs: MonotonicMs): void {
    const body = pack([...this.#timestamps(nowMs), encodeFrame(this.#peerInfoFrame())]);
    this.#transmitData(session, body);
  }

  #transmitData(session: SecureSession<Peer>, plaintext: Uint8Array): void {
    this.#options.transmit(
      session.encrypt(MESSAGE_TYPE.data, plaintext),
      session.address,
      plaintext,
    );
  }

  /** After so long without an answer something small is sent again. */
  retransmitTimeoutMs(): number {
    const timeoutMs = this.#rtt.timeoutMs(4) ?? INITIAL_RETRANSMIT_TIMEOUT_MS;
    return Math.min(MAX_RETRANSMIT_TIMEOUT_MS, Math.max(MIN_RETRANSMIT_TIMEOUT_MS, timeoutMs));
  }

  #peerInfoFrame(): LinkFrame {
    const peerInfo = this.#options.peerInfo();
    return { type: "peerInfo", sequence: this.#peerInfoSequence, peerInfo };
  }

  #enqueuePeerInfo(nowMs: MonotonicMs): void {
    this.enqueueLink(this.#peerInfoFrame());
    this.#peerInfoDueMs = nowMs + this.#peerInfoBackoffMs;
    this.#peerInfoBackoffMs = Math.min(MAX_PEER_INFO_BACKOFF_MS, this.#peerInfoBackoffMs * 2);
  }

  #flushQueue(nowMs: MonotonicMs): void {
    const queue = this.#queue;
    const sizes = this.#queueSizes;
    this.#queue = [];
    this.#queueSizes = [];
    this.#queuedBytes = 0;
    const maxBodyBytes = this.#maxBodyBytes;
    this.#ackDeadlineMs = Number.POSITIVE_INFINITY;
    if (queue.length > 0) this.unansweredSinceMs = Math.min(this.unansweredSinceMs, nowMs);
    let body: MsgpackValue[] = this.#timestamps(nowMs);
    let bodyBytes = BODY_HEADER_BYTES;
    for (let i = 0; i < queue.length; i++) {
      if (bodyBytes + sizes[i]! > maxBodyBytes && body.length > 2) {
        this.#transmitData(this.current, packBody(body));
        body = this.#timestamps(nowMs);
        bodyBytes = BODY_HEADER_BYTES;
      }
      body.push(queue[i]!);
      bodyBytes += sizes[i]!;
    }
    this.#transmitData(this.current, packBody(body));
  }

  #timestamps(nowMs: MonotonicMs): MsgpackValue[] {
    if (this.#remoteTimeUs === null) return [microseconds(nowMs), null];
    return [
      microseconds(nowMs),
      (this.#remoteTimeUs + microseconds(nowMs - this.#remoteTimeAtMs)) >>> 0,
    ];
  }

  /** What a client sends of a large frame before a node lets it in. Nodes need no leave. */
  get #initialWindowBytes(): number {
    if (this.#options.selfId !== null) return Infinity;
    const share = Math.floor(this.receiveWindowBytes / INITIAL_WINDOW_DIVISOR);
    return Math.min(MAX_INITIAL_WINDOW_BYTES, Math.max(MIN_INITIAL_WINDOW_BYTES, share));
  }

  get #maxBodyBytes(): number {
    return this.#options.maxDatagramBytes(this.current.address) - HEADER_BYTES - TAG_BYTES;
  }

  #push(encoded: EncodedFrame, bytes: number): void {
    this.#queue.push(encoded);
    this.#queueSizes.push(bytes);
    this.#queuedBytes += bytes;
  }
}

function remoteOf({ parameters: start }: SecureSession<Peer>, hello: NodeHello | null): Remote {
  const { address, hasNodeKey } = start;
  if (hello === null) return { kind: "client", hasNodeKey, address };
  const identity = { id: hello.id, incarnation: hello.incarnation, bootId: hello.bootId };
  return { kind: "node", identity, hello, address };
}

/** What may be in flight of large frames to a process with that receive window. */
export function bulkWindowBytes(receiveWindowBytes: number): number {
  return Math.max(MIN_WINDOW_BYTES, Math.floor(receiveWindowBytes / WINDOW_DIVISOR));
}

/** Two streams of one name and length are the same frame said again. */
function dedupKeyOf(frame: OutgoingFrame): string | null {
  if (frame.type === "repairResponse") return `repair ${frame.firstIndex}`;
  if (frame.type === "request") return requestDedupKey(frame.requestId);
  if (frame.type !== "raft") return null;
  const { message } = frame;
  if (message.type === "append") return `append ${message.term} ${message.prevLogIndex}`;
  return message.type === "installSnapshot"
    ? `snapshot ${message.term} ${message.lastIncludedIndex}`
    : null;
}

function requestDedupKey(requestId: number): string {
  return `request ${requestId}`;
}

function microseconds(timeMs: number): number {
  return Math.floor((timeMs * 1_000) % 2 ** 32) >>> 0;
}

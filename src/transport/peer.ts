/** One process that was met: its queue, its batches, its round trips and its chunk streams. */

import { type Address, isSameAddress } from "../base/hosts.ts";
import { RttEstimator } from "../base/rtt-estimator.ts";
import { pack, packBody, packedBytes, type MsgpackValue } from "../base/schema.ts";
import type { BootId, ClusterId, MonotonicMs, NodeId } from "../base/types.ts";
import { FRAME_BYTES_MAX, type LinkFrame, type SentFrame } from "../protocol/frames.ts";
import type { Introduction, NodeHello } from "../protocol/hello.ts";
import { takeWireMemory } from "./buffer-pool.ts";
import { ChunkReceiver } from "./chunk-receiver.ts";
import { ChunkSender } from "./chunk-sender.ts";
import { encodeFrame } from "./codec.ts";
import { HEADER_BYTES, kinds, TAG_BYTES } from "./datagram.ts";
import { type FlowControl, UNASKED_BYTES } from "./flow-control.ts";
import type { Session } from "./secure-session.ts";
import type { Connection, Outlet, Remote } from "./types.ts";

/** [timeUs, echoUs, ...]: an array head of 3 and two integers of 5 bytes. */
const BODY_HEAD_BYTES = 13;
/** Frames of so many bytes leave before their turn ends, so that the other side works on them
 *  meanwhile. */
const EARLY_BYTES = 16_384;
/** A chunk's fields around its bytes: an array head, a code, 9 + 5 + 3 + 5 for its numbers, 3 for
 *  the length. */
const CHUNK_HEAD_BYTES = 27;
/** A kernel counts up to 2.3 times a small datagram's bytes, and acknowledgements need room too. */
const WINDOW_SHARE = 4;
const WINDOW_BYTES_MIN = 16_384;
/** What so many senders send before they are answered finds room in a receive buffer. */
const UNASKED_SHARE = 16;
const UNASKED_BYTES_MIN = 1_024;
/** The bounds of retry times that adapt to measured round trips. On a LAN a lost part is waited for
 *  as long as the lower one says: two ticks of a timer. */
const RETRY_MIN_MS = 2;
const RETRY_MAX_MS = 250;
const RETRY_UNKNOWN_MS = 100;
/** A round trip longer than this is a clock that was stopped. */
const RTT_US_MAX = 60_000_000;
/** What came is answered within this time, with an empty datagram if there is nothing to say. */
const ANSWER_MS = 50;
/** Something was sent and nothing came back for so long, or for two round trips: it is asked again.
 *  Less than a leader waits for its majority, so that one whose address changed stays. */
export const SILENT_MS = 200;
/** Where new sessions bring nothing either, the wait doubles up to this. */
const ASK_MS_MAX = 5_000;
/** A session is used for so long at most, a minute less than its keys hold; half a minute of it is
 *  drawn, so that many who came together do not renew together. */
const RENEW_MS = 120_000;
const RENEW_SPREAD_MS = 30_000;
/** One that leads elsewhere than the other says that it is: somebody may hand on what he likes. */
const STRAY_MS = 30_000;
const NOWHERE: readonly Address[] = [];
const INTRODUCTION_MIN_MS = 50;
const INTRODUCTION_MAX_MS = 1_000;

type OutFrame = readonly MsgpackValue[];

export interface PeerOptions extends Outlet {
  /** Of the node that this process is; null: it is a client, whose large frames take turns. */
  readonly selfId: NodeId | null;
  readonly datagramBytesMax: (address: Address) => number;
  readonly flowControls: Readonly<Record<Remote["kind"], FlowControl>>;
  /** It owes an acknowledgement, and nothing of it has arrived just now. */
  readonly onOwes: (peer: Peer) => void;
}

export class Peer implements Connection {
  remote: Remote;
  lastHeardMs: MonotonicMs;
  unansweredMs = Number.POSITIVE_INFINITY;
  readonly bootId: BootId;
  /** It claims this node's own id: nothing of it is handed on. */
  readonly double: boolean;
  closed = false;
  /** Data goes there: the way the other's latest data came. */
  current: Session<Peer>;
  #renewMs: MonotonicMs;
  /** The highest counter of its data. */
  #highest = 0;
  /** Something came, and is answered by then. */
  #answerByMs = Number.POSITIVE_INFINITY;
  /** Not asked again before. */
  #askAtMs: MonotonicMs = 0;
  #askWaitMs = SILENT_MS;
  /** It is asked for another session, and none has been made since. */
  #isReadPending = false;
  /** The latest session that was made while nobody needed another one. */
  #spare: Session<Peer> | null = null;
  receiveWindowBytes: number;
  /** The highest sequence of the other's introductions. */
  introductionSeen = 0;
  readonly receiver: ChunkReceiver;
  readonly sender: ChunkSender;
  readonly #options: PeerOptions;
  #introduction: number;
  #introductionDueMs: MonotonicMs;
  #introductionBackoffMs = INTRODUCTION_MIN_MS;
  #queue: OutFrame[] = [];
  #queueSizes: number[] = [];
  #queuedBytes = 0;
  readonly #rtt = new RttEstimator();
  #remoteTimeUs: number | null = null;
  #remoteTimeAtMs: MonotonicMs = 0;

  /** `countedTo`: its streams and introductions are numbered from above this. */
  constructor(
    options: PeerOptions,
    session: Session<Peer>,
    { hello, receiveWindowBytes }: Introduction,
    bootId: BootId,
    countedTo: number,
    nowMs: MonotonicMs,
  ) {
    const { selfId, flowControls, onOwes } = options;
    this.#options = options;
    this.remote = remoteOf(session, hello);
    this.lastHeardMs = nowMs;
    this.bootId = bootId;
    this.double = hello !== null && hello.id === selfId;
    this.current = session;
    this.#renewMs = this.#renewalOf(session);
    this.receiveWindowBytes = receiveWindowBytes;
    this.receiver = new ChunkReceiver(flowControls[this.remote.kind], () => onOwes(this));
    this.sender = new ChunkSender(this.#unaskedBytesMax, countedTo);
    this.#introduction = countedTo + 1;
    // What this node said of itself when it asked may have changed since.
    const isOld = session.start.opened && selfId !== null;
    this.#introductionDueMs = isOld ? nowMs : Number.POSITIVE_INFINITY;
  }

  /** The highest number of a stream or an introduction so far. */
  get countedTo(): number {
    return Math.max(this.#introduction, this.sender.lastStream);
  }

  /** The hello of a node; null: a client. */
  get hello(): NodeHello | null {
    return this.remote.kind === "node" ? this.remote.hello : null;
  }

  /** Whether it is a node of that cluster; null is none. */
  isOf(clusterId: ClusterId | null): boolean {
    return clusterId !== null && this.hello?.clusterId === clusterId;
  }

  /** Queues a frame, or starts a chunk stream. `bytes` in it must not change before the flush. */
  enqueue(frame: SentFrame, nowMs: MonotonicMs, isBackground = false): void {
    const { drop } = this.#options;
    const encoded = encodeFrame(frame);
    const bytes = packedBytes(encoded);
    const room = this.#bodyBytesMax - BODY_HEAD_BYTES;
    if (bytes <= room) {
      this.#push(encoded, bytes);
      if (this.#queuedBytes >= EARLY_BYTES) this.#flushQueue(nowMs);
      return;
    }
    if (bytes > FRAME_BYTES_MAX) return drop("frame too large to send");
    const partBytes = Math.min(room - CHUNK_HEAD_BYTES, this.#unaskedBytesMax);
    const packed = pack(encoded, takeWireMemory(bytes));
    const taken = this.sender.add(packed, nameOfLarge(frame), partBytes, nowMs, isBackground);
    if (!taken) drop("chunk streams full");
  }

  /** The transport's own frames: small, or cut to fit. */
  enqueueLink(frame: LinkFrame): void {
    const encoded = encodeFrame(frame);
    const isPart = frame.type === "chunk";
    this.#push(encoded, isPart ? frame.bytes.length + CHUNK_HEAD_BYTES : packedBytes(encoded));
  }

  /** That request is larger than a datagram, and has not arrived whole as far as is known. */
  isSending(requestId: number): boolean {
    return this.sender.has(nameOfRequest(requestId));
  }

  /** Says hello again until it is acknowledged. */
  introduceAgain(nowMs: MonotonicMs): void {
    this.#introduction++;
    this.#introductionDueMs = nowMs;
    this.#introductionBackoffMs = INTRODUCTION_MIN_MS;
  }

  handleIntroductionAck(sequence: number): void {
    if (sequence === this.#introduction) this.#introductionDueMs = Number.POSITIVE_INFINITY;
  }

  /** When flush has something to repeat. Infinity: never, as things stand. */
  nextDeadlineMs(): MonotonicMs {
    return Math.min(
      this.#introductionDueMs,
      this.#answerByMs,
      Math.max(this.#anotherSessionMs, this.#askAtMs),
      this.sender.nextDeadlineMs(),
    );
  }

  /** When another session to a node is wanted: nothing comes back, or this one was used for long
   *  enough. A client is often gone before it could answer. */
  get #anotherSessionMs(): MonotonicMs {
    return this.remote.kind === "client" ? Infinity : Math.min(this.#silentMs, this.#renewMs);
  }

  get rttMs(): number | null {
    return this.#rtt.smoothedMs;
  }

  /** When it has been silent for too long. */
  get #silentMs(): MonotonicMs {
    return this.unansweredMs + Math.max(SILENT_MS, 2 * (this.rttMs ?? 0));
  }

  /** The session in use, while it may stay. */
  inUse(nowMs: MonotonicMs): Session<Peer> | null {
    return nowMs < this.#renewMs ? this.current : null;
  }

  /** When `current` has served for long enough. */
  #renewalOf(session: Session<Peer>): MonotonicMs {
    const { madeMs, local } = session.start;
    return madeMs + (this.#isNamed(session) ? RENEW_MS - (local % RENEW_SPREAD_MS) : STRAY_MS);
  }

  /** Whether that session leads to where the other says that it is. */
  #isNamed({ address }: Session<Peer>): boolean {
    return this.hello?.addresses.some((own) => isSameAddress(own, address)) ?? true;
  }

  /** Where to ask for another session, when it is time: where it is heard, and where it says that
   *  it is. A beacon may have led to where it is by now before anybody knew that it had moved. */
  toAsk(nowMs: MonotonicMs): readonly Address[] {
    if (nowMs < Math.max(this.#anotherSessionMs, this.#askAtMs)) return NOWHERE;
    this.#askAtMs = nowMs + SILENT_MS;
    if (this.#spare !== null && nowMs >= this.#silentMs) this.#sayHello(this.#spare, nowMs);
    this.#spare = null;
    this.#isReadPending = true;
    return [this.current.address, ...(this.hello?.addresses ?? NOWHERE)];
  }

  /** Data came on that session, and goes back the way the latest came. True: on another one than
   *  before. */
  heardOn(
    session: Session<Peer>,
    counter: number,
    wantsAnswer: boolean,
    nowMs: MonotonicMs,
  ): boolean {
    this.unansweredMs = Infinity;
    this.#askWaitMs = SILENT_MS;
    if (wantsAnswer) this.answerBy(nowMs + ANSWER_MS);
    if (counter < this.#highest) return false;
    this.#highest = counter;
    if (this.current === session || session.isLeft) return false;
    this.current.isLeft = true;
    this.current = session;
    this.#spare = null;
    this.#renewMs = this.#renewalOf(session);
    this.remote = { ...this.remote, address: session.address };
    return true;
  }

  /** It hears something by then, if only an empty datagram. */
  answerBy(ms: MonotonicMs): void {
    this.#answerByMs = Math.min(this.#answerByMs, ms);
  }

  /** Takes the clocks of a datagram that was opened. */
  handleTimes(timeUs: number, echoUs: number | null, nowMs: MonotonicMs): void {
    this.lastHeardMs = nowMs;
    this.#remoteTimeUs = timeUs;
    this.#remoteTimeAtMs = nowMs;
    if (echoUs === null) return;
    const sampleUs = (microseconds(nowMs) - echoUs) >>> 0;
    if (sampleUs > RTT_US_MAX) return;
    this.#rtt.addSample(sampleUs / 1_000);
  }

  /** Seals and transmits what is queued, due and owed; of background frames so many parts. */
  flush(nowMs: MonotonicMs, backgroundParts: number): void {
    if (nowMs >= this.#introductionDueMs) this.#introduce(nowMs);
    if (this.receiver.owesAcks) this.receiver.takeAcks((ack) => this.enqueueLink(ack));
    if (this.sender.busy) {
      const windowBytes = bulkWindowBytes(this.receiveWindowBytes);
      const givenUp = this.sender.pump(
        nowMs,
        this.retryMs(),
        windowBytes,
        (chunk) => this.enqueueLink(chunk),
        backgroundParts,
      );
      if (givenUp > 0) this.#options.drop("chunk stream given up", givenUp);
    }
    if (this.#queue.length > 0 || nowMs >= this.#answerByMs) this.#flushQueue(nowMs);
  }

  /** A new session. Whoever sought one says hello on the first, and on one to where the other says
   *  that it is as long as the one in use leads elsewhere. */
  maybeMove(session: Session<Peer>, nowMs: MonotonicMs): void {
    session.peer = this;
    if (!session.start.opened) return;
    // Anybody can tell when a session is renewed, and have a relay's ready for that moment.
    const isWorse = this.#isNamed(this.current) && !this.#isNamed(session);
    const isWanted =
      this.#isReadPending && nowMs >= (isWorse ? this.#silentMs : this.#anotherSessionMs);
    const isBetter = this.#isNamed(session) && !this.#isNamed(this.current);
    if (!isWanted && !isBetter) {
      this.#spare = session;
      return;
    }
    this.#isReadPending = false;
    this.#askAtMs = nowMs + this.#askWaitMs;
    this.#askWaitMs = Math.min(2 * this.#askWaitMs, ASK_MS_MAX);
    this.#sayHello(session, nowMs);
  }

  /** As data: what gets through moves both sides. */
  #sayHello(session: Session<Peer>, nowMs: MonotonicMs): void {
    const body = pack([...this.#times(nowMs), encodeFrame(this.#hello())]);
    this.#transmitData(session, body);
  }

  #transmitData(session: Session<Peer>, plaintext: Uint8Array): void {
    this.#options.transmit(session.seal(kinds.data, plaintext), session.address, plaintext);
  }

  /** After so long without an answer something small is sent again. */
  retryMs(): number {
    const timeoutMs = this.#rtt.timeoutMs(4) ?? RETRY_UNKNOWN_MS;
    return Math.min(RETRY_MAX_MS, Math.max(RETRY_MIN_MS, timeoutMs));
  }

  #hello(): LinkFrame {
    const introduction = this.#options.introduction();
    return { type: "introduction", sequence: this.#introduction, introduction };
  }

  #introduce(nowMs: MonotonicMs): void {
    this.enqueueLink(this.#hello());
    this.#introductionDueMs = nowMs + this.#introductionBackoffMs;
    this.#introductionBackoffMs = Math.min(INTRODUCTION_MAX_MS, this.#introductionBackoffMs * 2);
  }

  #flushQueue(nowMs: MonotonicMs): void {
    const queue = this.#queue;
    const sizes = this.#queueSizes;
    this.#queue = [];
    this.#queueSizes = [];
    this.#queuedBytes = 0;
    const bodyBytesMax = this.#bodyBytesMax;
    this.#answerByMs = Number.POSITIVE_INFINITY;
    if (queue.length > 0) this.unansweredMs = Math.min(this.unansweredMs, nowMs);
    let body: MsgpackValue[] = this.#times(nowMs);
    let bodyBytes = BODY_HEAD_BYTES;
    for (let i = 0; i < queue.length; i++) {
      if (bodyBytes + sizes[i]! > bodyBytesMax && body.length > 2) {
        this.#transmitData(this.current, packBody(body));
        body = this.#times(nowMs);
        bodyBytes = BODY_HEAD_BYTES;
      }
      body.push(queue[i]!);
      bodyBytes += sizes[i]!;
    }
    this.#transmitData(this.current, packBody(body));
  }

  #times(nowMs: MonotonicMs): MsgpackValue[] {
    if (this.#remoteTimeUs === null) return [microseconds(nowMs), null];
    return [
      microseconds(nowMs),
      (this.#remoteTimeUs + microseconds(nowMs - this.#remoteTimeAtMs)) >>> 0,
    ];
  }

  /** What a client sends of a large frame before a node lets it in. Nodes need no leave. */
  get #unaskedBytesMax(): number {
    if (this.#options.selfId !== null) return Infinity;
    const share = Math.floor(this.receiveWindowBytes / UNASKED_SHARE);
    return Math.min(UNASKED_BYTES, Math.max(UNASKED_BYTES_MIN, share));
  }

  get #bodyBytesMax(): number {
    return this.#options.datagramBytesMax(this.current.address) - HEADER_BYTES - TAG_BYTES;
  }

  #push(encoded: OutFrame, bytes: number): void {
    this.#queue.push(encoded);
    this.#queueSizes.push(bytes);
    this.#queuedBytes += bytes;
  }
}

function remoteOf({ start }: Session<Peer>, hello: NodeHello | null): Remote {
  const { address, hasNodeKey } = start;
  if (hello === null) return { kind: "client", hasNodeKey, address };
  const identity = { id: hello.id, incarnation: hello.incarnation, bootId: hello.bootId };
  return { kind: "node", identity, hello, address };
}

/** What may be in flight of large frames to a process with that receive window. */
export function bulkWindowBytes(receiveWindowBytes: number): number {
  return Math.max(WINDOW_BYTES_MIN, Math.floor(receiveWindowBytes / WINDOW_SHARE));
}

/** Two streams of one name and length are the same frame said again. */
function nameOfLarge(frame: SentFrame): string | null {
  if (frame.type === "heal") return `heal ${frame.firstIndex}`;
  if (frame.type === "request") return nameOfRequest(frame.requestId);
  if (frame.type !== "raft") return null;
  const { message } = frame;
  if (message.type === "append") return `append ${message.term} ${message.prevIndex}`;
  return message.type === "installSnapshot" ? `head ${message.term} ${message.lastIndex}` : null;
}

function nameOfRequest(requestId: number): string {
  return `request ${requestId}`;
}

function microseconds(ms: number): number {
  return Math.floor((ms * 1_000) % 2 ** 32) >>> 0;
}

/**
 * A minimal gRPC client that sends Put requests to etcd. It writes HTTP/2 frames itself, because a
 * general HTTP/2 client needs several times as much CPU per request and would be the bottleneck.
 *
 *     +-----------------+
 *     | length 24       |   frame:    a header of 9 bytes, then the payload
 *     | type 8, flags 8 |   request:  HEADERS, DATA with END_STREAM
 *     | stream 31       |   response: HEADERS, DATA, HEADERS with END_STREAM
 *     +-----------------+
 *
 * An error response has no DATA frame, so the client does not need to decode response headers. The
 * entries are read back afterward by `readEtcd`.
 */
import { ENTRY_BYTES_LEAST } from "../../../src/bench/entries.ts";
import type { Readable } from "../library-load.ts";
import { placeOf, readEtcd } from "./etcd.ts";
import { type Place, Wire } from "./wire.ts";

const frames = {
  data: 0,
  headers: 1,
  reset: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
} as const;
const END_STREAM = 1;
const END_HEADERS = 4;
const ACKNOWLEDGEMENT = 1;
const FRAME_BYTES = 9;
const FRAME_HEAD = Buffer.alloc(FRAME_BYTES);

const settings = { headerTableSize: 1, concurrentStreamsMax: 3, initialWindowSize: 4 } as const;
const WINDOW_BYTES = 65_535;
/** The largest frame payload that every HTTP/2 server must accept. */
const FRAME_BYTES_MAX = 16_384;
/**
 * The flow-control window that this client grants the server. Each response uses 40 bytes of it.
 */
const OUR_WINDOW_BYTES = 0x3fff_ffff;
const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

/**
 * A Put request that is not yet fully sent. Flow control may delay a request, and a large request
 * takes several frames.
 */
interface Waiting {
  readonly stream: number;
  readonly message: Buffer;
  /** The number of bytes of `message` that have been sent. */
  at: number;
  /**
   * The remaining flow-control window of the stream in bytes. Null if the stream is not yet open.
   */
  window: number | null;
}

/** A benchmark client that stores each entry in etcd under a unique key. */
export class EtcdClient extends Wire<void> implements Readable {
  #first = "";
  readonly #waiting: Waiting[] = [];
  #nextStream = 1;
  /** The number of streams that have been opened and have not yet ended. */
  #open = 0;
  /** The open streams that have received a DATA frame, which means that the request succeeded. */
  readonly #told = new Set<number>();
  /** The number of DATA bytes that the server currently accepts on this connection. */
  #window = WINDOW_BYTES;
  /** The number of DATA bytes that the server accepts on a new stream. */
  #streamWindow = WINDOW_BYTES;
  #streamsMax = Infinity;

  constructor(port: number) {
    super(port);
    this.write(PREFACE);
    this.#frame(frames.settings, 0, 0, settingsPayload());
    const more = Buffer.alloc(4);
    more.writeUInt32BE(OUR_WINDOW_BYTES - WINDOW_BYTES);
    this.#frame(frames.windowUpdate, 0, 0, more);
  }

  /** Stores an entry, and resolves when etcd has acknowledged it. */
  async send(entry: Uint8Array): Promise<Place> {
    this.#first ||= Buffer.from(entry).toString("latin1");
    const key = Buffer.from(entry.buffer, entry.byteOffset, ENTRY_BYTES_LEAST).toString("latin1");
    const stream = this.#nextStream;
    this.#nextStream += 2;
    const message = putMessage(key, entry);
    this.#waiting.push({ stream, message, at: 0, window: null });
    this.leaveSoon();
    await this.answerTo(stream);
    return { index: placeOf(key) };
  }

  /** Reads back all entries of the benchmark run. */
  log() {
    return readEtcd(this.port, this.#first);
  }

  #frame(type: number, flags: number, stream: number, payload: Uint8Array): void {
    FRAME_HEAD.writeUIntBE(payload.length, 0, 3);
    FRAME_HEAD[3] = type;
    FRAME_HEAD[4] = flags;
    FRAME_HEAD.writeUInt32BE(stream, 5);
    this.write(FRAME_HEAD);
    this.write(payload);
  }

  /** Writes as many queued requests as the flow-control windows allow. */
  protected override fill(): void {
    for (let put = this.#waiting[0]; put !== undefined; put = this.#waiting[0]) {
      const { message, stream } = put;
      if (put.window === null) {
        if (this.#window <= 0 || this.#open >= this.#streamsMax) return;
        put.window = this.#streamWindow;
        this.#open += 1;
        const headers = stream === 1 ? firstHeaders(`127.0.0.1:${this.port}`) : LATER_HEADERS;
        this.#frame(frames.headers, END_HEADERS, stream, headers);
      }
      while (put.at < message.length) {
        const left = message.length - put.at;
        const length = Math.min(left, FRAME_BYTES_MAX, this.#window, put.window);
        if (length <= 0) return;
        const part = message.subarray(put.at, put.at + length);
        this.#frame(frames.data, length === left ? END_STREAM : 0, stream, part);
        put.at += length;
        put.window -= length;
        this.#window -= length;
      }
      this.#waiting.shift();
    }
  }

  #handleSettings(payload: Buffer): void {
    for (let at = 0; at + 6 <= payload.length; at += 6) {
      const value = payload.readUInt32BE(at + 2);
      const setting = payload.readUInt16BE(at);
      if (setting === settings.concurrentStreamsMax) this.#streamsMax = value;
      if (setting !== settings.initialWindowSize) continue;
      this.#widen(value - this.#streamWindow);
      this.#streamWindow = value;
    }
    this.#frame(frames.settings, ACKNOWLEDGEMENT, 0, new Uint8Array(0));
  }

  /** Enlarges the flow-control window of the request that is currently being sent. */
  #widen(more: number): void {
    const [put] = this.#waiting;
    if (put !== undefined && put.window !== null) put.window += more;
  }

  #handleFrame(type: number, flags: number, stream: number, payload: Buffer): void {
    if (type === frames.data) this.#told.add(stream);
    if ((type === frames.data || type === frames.headers) && (flags & END_STREAM) !== 0) {
      this.#open -= 1;
      if (this.#told.delete(stream)) this.answered(stream, undefined);
      else this.fail(`etcd rejected a Put request: ${payload.toString("latin1")}`);
    } else if (type === frames.settings && (flags & ACKNOWLEDGEMENT) === 0) {
      this.#handleSettings(payload);
    } else if (type === frames.ping && (flags & ACKNOWLEDGEMENT) === 0) {
      this.#frame(frames.ping, ACKNOWLEDGEMENT, 0, payload);
    } else if (type === frames.windowUpdate) {
      const more = payload.readUInt32BE(0);
      if (stream === 0) this.#window += more;
      else if (stream === this.#waiting[0]?.stream) this.#widen(more);
    } else if (type === frames.reset || type === frames.goAway) {
      this.fail(
        `etcd closed the stream or connection (frame type ${type}): ${payload.toString("latin1")}`,
      );
    }
  }

  protected hear(bytes: Buffer): number {
    for (let at = 0; ;) {
      if (bytes.length - at < FRAME_BYTES) return at;
      const end = at + FRAME_BYTES + bytes.readUIntBE(at, 3);
      if (end > bytes.length) return at;
      const stream = bytes.readUInt32BE(at + 5) & 0x7fff_ffff;
      const payload = bytes.subarray(at + FRAME_BYTES, end);
      this.#handleFrame(bytes[at + 3]!, bytes[at + 4]!, stream, payload);
      at = end;
    }
  }
}

/**
 * Builds the SETTINGS payload, which disables the header table for responses and grants a window so
 * large that the server never waits.
 */
function settingsPayload(): Uint8Array {
  const payload = Buffer.alloc(12);
  payload.writeUInt16BE(settings.headerTableSize, 0);
  payload.writeUInt32BE(0, 2);
  payload.writeUInt16BE(settings.initialWindowSize, 6);
  payload.writeUInt32BE(OUR_WINDOW_BYTES, 8);
  return payload;
}

/**
 * Builds the header block of a connection's first request, which adds four fields to the server's
 * header table (RFC 7541 §6.2.1).
 */
function firstHeaders(authority: string): Uint8Array {
  const text = (value: string) => [value.length, ...Buffer.from(value)];
  const path = [0x44, ...text("/etcdserverpb.KV/Put")];
  const host = [0x41, ...text(authority)];
  const type = [0x5f, ...text("application/grpc")];
  const trailers = [0x40, ...text("te"), ...text("trailers")];
  return Uint8Array.from([0x83, 0x86, ...path, ...host, ...type, ...trailers]);
}
/**
 * The header block of all later requests: POST, http, and references to the four fields that the
 * first request added to the header table.
 */
const LATER_HEADERS = Uint8Array.of(0x83, 0x86, 0x80 + 65, 0x80 + 64, 0x80 + 63, 0x80 + 62);

/** The size of the prefix that gRPC puts before each message. */
const GRPC_BYTES = 5;

/**
 * Encodes the gRPC message `PutRequest { bytes key = 1; bytes value = 2; }`. The key must be
 * shorter than 128 bytes.
 */
function putMessage(key: string, value: Uint8Array): Buffer {
  let length = "";
  let rest = value.length;
  for (; rest > 0x7f; rest >>>= 7) length += String.fromCharCode((rest & 0x7f) | 0x80);
  length += String.fromCharCode(rest);
  const head = `${"\0".repeat(GRPC_BYTES)}\x0a${String.fromCharCode(key.length)}${key}\x12${length}`;
  const message = Buffer.concat([Buffer.from(head, "latin1"), value]);
  message.writeUInt32BE(message.length - GRPC_BYTES, 1);
  return message;
}

/** Puts to etcd over gRPC, which is HTTP/2: the frames are written here, since a general HTTP/2
 *  client needs several times the CPU for each request, and would be what is measured.
 *
 *      +-----------------+ - - -
 *      | length 24       |          a frame: 9 bytes, then the payload
 *      | type 8, flags 8 |          a put:    HEADERS, DATA with END_STREAM
 *      | stream 31       |          its answer: HEADERS, DATA (the response), HEADERS with END_STREAM
 *      +-----------------+ - - -
 *
 *  An answer that fails has no DATA, so the header blocks of answers need not be understood. What
 *  was put is counted and read back afterwards (`etcd.ts`). */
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
/** The largest payload that every server takes. */
const FRAME_BYTES_MAX = 16_384;
/** What the server may send: 40 bytes for each put. */
const OUR_WINDOW_BYTES = 0x3fff_ffff;
const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

/** A put that waits for its turn: windows may hold it back, and a large one goes in parts. */
interface Waiting {
  readonly stream: number;
  readonly message: Buffer;
  /** So many bytes of it have left. */
  at: number;
  /** What the server still takes on its stream; null: it has not begun. */
  window: number | null;
}

export class EtcdClient extends Wire<void> implements Readable {
  #first = "";
  readonly #waiting: Waiting[] = [];
  #nextStream = 1;
  /** Streams that have begun and not ended, and those whose response has arrived. */
  #open = 0;
  readonly #told = new Set<number>();
  /** What the server still takes, in bytes of DATA: on the connection, and on a new stream. */
  #window = WINDOW_BYTES;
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

  /** As much of what waits as the windows take. */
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

  /** The server takes so much more of the put that is on its way. */
  #widen(more: number): void {
    const [put] = this.#waiting;
    if (put !== undefined && put.window !== null) put.window += more;
  }

  #handleFrame(type: number, flags: number, stream: number, payload: Buffer): void {
    if (type === frames.data) this.#told.add(stream);
    if ((type === frames.data || type === frames.headers) && (flags & END_STREAM) !== 0) {
      this.#open -= 1;
      if (this.#told.delete(stream)) this.answered(stream, undefined);
      else this.fail(`a put was refused: ${payload.toString("latin1")}`);
    } else if (type === frames.settings && (flags & ACKNOWLEDGEMENT) === 0) {
      this.#handleSettings(payload);
    } else if (type === frames.ping && (flags & ACKNOWLEDGEMENT) === 0) {
      this.#frame(frames.ping, ACKNOWLEDGEMENT, 0, payload);
    } else if (type === frames.windowUpdate) {
      const more = payload.readUInt32BE(0);
      if (stream === 0) this.#window += more;
      else if (stream === this.#waiting[0]?.stream) this.#widen(more);
    } else if (type === frames.reset || type === frames.goAway) {
      this.fail(`the server closed (${type}): ${payload.toString("latin1")}`);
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

/** No compression of header blocks towards us, and a window that is never what is waited for. */
function settingsPayload(): Uint8Array {
  const payload = Buffer.alloc(12);
  payload.writeUInt16BE(settings.headerTableSize, 0);
  payload.writeUInt32BE(0, 2);
  payload.writeUInt16BE(settings.initialWindowSize, 6);
  payload.writeUInt32BE(OUR_WINDOW_BYTES, 8);
  return payload;
}

/** The header block of a connection's first put, of which the server remembers four fields (RFC
 *  7541, 6.2.1), and that of all others, which names them: POST, http, the newest entries. */
function firstHeaders(authority: string): Uint8Array {
  const text = (value: string) => [value.length, ...Buffer.from(value)];
  const path = [0x44, ...text("/etcdserverpb.KV/Put")];
  const host = [0x41, ...text(authority)];
  const type = [0x5f, ...text("application/grpc")];
  const trailers = [0x40, ...text("te"), ...text("trailers")];
  return Uint8Array.from([0x83, 0x86, ...path, ...host, ...type, ...trailers]);
}
const LATER_HEADERS = Uint8Array.of(0x83, 0x86, 0x80 + 65, 0x80 + 64, 0x80 + 63, 0x80 + 62);

/** gRPC's five bytes, then `PutRequest { bytes key = 1; bytes value = 2; }`. Keys have fewer than
 *  128 bytes. */
const GRPC_BYTES = 5;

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

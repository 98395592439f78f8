/**
 * A minimal gRPC client that calls one method. It writes HTTP/2 frames itself, because a
 * general HTTP/2 client needs several times as much CPU per request and would be the bottleneck.
 *
 *     +-----------------+
 *     | length 24       |   frame:    a header of 9 bytes, then the payload
 *     | type 8, flags 8 |   request:  HEADERS, DATA with END_STREAM
 *     | stream 31       |   response: HEADERS, DATA, HEADERS with END_STREAM
 *     +-----------------+
 *
 * An error response has no DATA frame, so the client does not need to decode response headers.
 */
import { TcpClient } from "./tcp-client.ts";

const FRAME_TYPE = {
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
const ACK = 1;
const FRAME_HEADER_BYTES = 9;
const FRAME_HEADER = Buffer.alloc(FRAME_HEADER_BYTES);

const SETTING_ID = { headerTableSize: 1, maxConcurrentStreams: 3, initialWindowSize: 4 } as const;
const DEFAULT_WINDOW_BYTES = 65_535;
/** The largest frame payload that every HTTP/2 server must accept. */
const MAX_FRAME_PAYLOAD_BYTES = 16_384;
/**
 * The flow-control window that this client grants. It is enough for millions of responses.
 */
const RECEIVE_WINDOW_BYTES = 0x3fff_ffff;
const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

/**
 * A request that is not yet fully sent. Flow control may delay a request, and a large request
 * takes several frames.
 */
interface QueuedCall {
  readonly stream: number;
  readonly message: Buffer;
  /** The number of bytes of `message` that have been sent. */
  sentBytes: number;
  /**
   * The remaining flow-control window of the stream in bytes. Null if the stream is not yet open.
   */
  window: number | null;
}

/** A connection that carries any number of concurrent calls of one method. */
export class GrpcConnection extends TcpClient<void> {
  /** Receives the bytes of responses as they arrive. */
  onData: (bytes: Buffer) => void = () => {};
  readonly #path: string;
  readonly #queue: QueuedCall[] = [];
  #nextStream = 1;
  /** The number of streams that have been opened and have not yet ended. */
  #openStreams = 0;
  /** The open streams that have received a DATA frame, which means that the request succeeded. */
  readonly #succeededStreams = new Set<number>();
  /** The number of DATA bytes that the server currently accepts on this connection. */
  #window = DEFAULT_WINDOW_BYTES;
  /** The number of DATA bytes that the server accepts on a new stream. */
  #streamWindow = DEFAULT_WINDOW_BYTES;
  #maxStreams = Infinity;

  /** @param method - The service and the method, such as "KV/Put". */
  constructor(port: number, method: string) {
    super(port);
    this.#path = `/etcdserverpb.${method}`;
    this.write(PREFACE);
    this.#writeFrame(FRAME_TYPE.settings, 0, 0, settingsPayload());
    const increment = Buffer.alloc(4);
    increment.writeUInt32BE(RECEIVE_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
    this.#writeFrame(FRAME_TYPE.windowUpdate, 0, 0, increment);
  }

  /**
   * Sends a request, and resolves when the call has ended with a response.
   *
   * @param message - The request, as `encodeMessage` returns it. It may be sent many times.
   */
  call(message: Buffer): Promise<void> {
    const stream = this.#nextStream;
    this.#nextStream += 2;
    this.#queue.push({ stream, message, sentBytes: 0, window: null });
    this.scheduleFlush();
    return this.waitForResponse(stream);
  }

  #writeFrame(type: number, flags: number, stream: number, payload: Uint8Array): void {
    FRAME_HEADER.writeUIntBE(payload.length, 0, 3);
    FRAME_HEADER[3] = type;
    FRAME_HEADER[4] = flags;
    FRAME_HEADER.writeUInt32BE(stream, 5);
    this.write(FRAME_HEADER);
    this.write(payload);
  }

  /** Writes as many queued requests as the flow-control windows allow. */
  protected override writeQueued(): void {
    for (let call = this.#queue[0]; call !== undefined; call = this.#queue[0]) {
      const { message, stream } = call;
      if (call.window === null) {
        if (this.#window <= 0 || this.#openStreams >= this.#maxStreams) return;
        call.window = this.#streamWindow;
        this.#openStreams += 1;
        const headers =
          stream === 1 ? firstHeaders(this.#path, `127.0.0.1:${this.port}`) : LATER_HEADERS;
        this.#writeFrame(FRAME_TYPE.headers, END_HEADERS, stream, headers);
      }
      while (call.sentBytes < message.length) {
        const remaining = message.length - call.sentBytes;
        const length = Math.min(remaining, MAX_FRAME_PAYLOAD_BYTES, this.#window, call.window);
        if (length <= 0) return;
        const chunk = message.subarray(call.sentBytes, call.sentBytes + length);
        this.#writeFrame(FRAME_TYPE.data, length === remaining ? END_STREAM : 0, stream, chunk);
        call.sentBytes += length;
        call.window -= length;
        this.#window -= length;
      }
      this.#queue.shift();
    }
  }

  #handleSettings(payload: Buffer): void {
    for (let offset = 0; offset + 6 <= payload.length; offset += 6) {
      const value = payload.readUInt32BE(offset + 2);
      const setting = payload.readUInt16BE(offset);
      if (setting === SETTING_ID.maxConcurrentStreams) this.#maxStreams = value;
      if (setting !== SETTING_ID.initialWindowSize) continue;
      this.#growStreamWindow(value - this.#streamWindow);
      this.#streamWindow = value;
    }
    this.#writeFrame(FRAME_TYPE.settings, ACK, 0, new Uint8Array(0));
  }

  /** Enlarges the flow-control window of the request that is currently being sent. */
  #growStreamWindow(increment: number): void {
    const [call] = this.#queue;
    if (call !== undefined && call.window !== null) call.window += increment;
  }

  #handleFrame(type: number, flags: number, stream: number, payload: Buffer): void {
    if (type === FRAME_TYPE.data && payload.length > 0) {
      this.#succeededStreams.add(stream);
      this.onData(payload);
    }
    if ((type === FRAME_TYPE.data || type === FRAME_TYPE.headers) && (flags & END_STREAM) !== 0) {
      this.#openStreams -= 1;
      if (this.#succeededStreams.delete(stream)) this.resolveRequest(stream, undefined);
      else this.fail(`the server rejected a call of ${this.#path}: ${payload.toString("latin1")}`);
    } else if (type === FRAME_TYPE.settings && (flags & ACK) === 0) {
      this.#handleSettings(payload);
    } else if (type === FRAME_TYPE.ping && (flags & ACK) === 0) {
      this.#writeFrame(FRAME_TYPE.ping, ACK, 0, payload);
    } else if (type === FRAME_TYPE.windowUpdate) {
      const increment = payload.readUInt32BE(0);
      if (stream === 0) this.#window += increment;
      else if (stream === this.#queue[0]?.stream) this.#growStreamWindow(increment);
    } else if (type === FRAME_TYPE.reset || type === FRAME_TYPE.goAway) {
      this.fail(
        `the server closed the stream or connection (frame type ${type}): ${payload.toString("latin1")}`,
      );
    }
  }

  protected handleData(bytes: Buffer): number {
    for (let offset = 0; ;) {
      if (bytes.length - offset < FRAME_HEADER_BYTES) return offset;
      const end = offset + FRAME_HEADER_BYTES + bytes.readUIntBE(offset, 3);
      if (end > bytes.length) return offset;
      const stream = bytes.readUInt32BE(offset + 5) & 0x7fff_ffff;
      const payload = bytes.subarray(offset + FRAME_HEADER_BYTES, end);
      this.#handleFrame(bytes[offset + 3]!, bytes[offset + 4]!, stream, payload);
      offset = end;
    }
  }
}

/**
 * Builds the SETTINGS payload, which disables the header table for responses and grants a window so
 * large that the server never waits.
 */
function settingsPayload(): Uint8Array {
  const payload = Buffer.alloc(12);
  payload.writeUInt16BE(SETTING_ID.headerTableSize, 0);
  payload.writeUInt32BE(0, 2);
  payload.writeUInt16BE(SETTING_ID.initialWindowSize, 6);
  payload.writeUInt32BE(RECEIVE_WINDOW_BYTES, 8);
  return payload;
}

/**
 * Builds the header block of a connection's first request, which adds four fields to the server's
 * header table (RFC 7541 §6.2.1).
 */
function firstHeaders(requestPath: string, authority: string): Uint8Array {
  const text = (value: string) => [value.length, ...Buffer.from(value)];
  const path = [0x44, ...text(requestPath)];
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
const GRPC_PREFIX_BYTES = 5;

/**
 * Encodes a gRPC message whose fields 1, 2 and so on are byte strings, such as `PutRequest { bytes
 * key = 1; bytes value = 2; }`.
 */
export function encodeMessage(...fields: readonly Uint8Array[]): Buffer {
  const message = Buffer.concat([
    new Uint8Array(GRPC_PREFIX_BYTES),
    ...fields.flatMap(encodeField),
  ]);
  message.writeUInt32BE(message.length - GRPC_PREFIX_BYTES, 1);
  return message;
}

/** Encodes the byte string at `position` among the fields of a message, counting from 0. */
export function encodeField(value: Uint8Array, position: number): readonly Uint8Array[] {
  const header = [((position + 1) << 3) | 2];
  let rest = value.length;
  for (; rest > 0x7f; rest >>>= 7) header.push((rest & 0x7f) | 0x80);
  return [Uint8Array.of(...header, rest), value];
}

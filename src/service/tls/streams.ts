/**
 * The streams on both sides of the runtime's TLS:
 *
 *     TCP socket <--> EncryptedStream <--> TLSSocket <--> DecryptedStream <--> the server
 *
 * If the runtime were given the TCP socket, it would read any number of bytes at any time. With
 * these streams, the handshake decides what it reads and when, and can measure the time it takes.
 */

import { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { Clock } from "../../base/os/clock.ts";

type Done = (error?: Error | null) => void;

/** The number of bytes not yet in the kernel at which a connection's writer has to wait. */
const MAX_UNSENT_BYTES = 64 * 1_024;
const NO_BYTES = Buffer.alloc(0);

/** A socket that shares the addresses and the lifetime of a TCP connection. */
class LayeredSocket extends Socket {
  protected readonly tcp: Socket;

  constructor(tcp: Socket) {
    super();
    this.tcp = tcp;
    const { remoteAddress, remotePort, localAddress, localPort } = tcp;
    const properties = { remoteAddress, remotePort, localAddress, localPort, pending: false };
    for (const [name, value] of Object.entries(properties))
      Object.defineProperty(this, name, { value });
    this.on("error", () => undefined);
    tcp.on("close", () => this.destroy());
  }

  override _writev(chunks: { chunk: Buffer | string; encoding: BufferEncoding }[], done: Done) {
    const buffers = chunks.map(({ chunk, encoding }) => toBytes(chunk, encoding));
    // oxlint-disable-next-line no-underscore-dangle -- `node:stream` defines this name.
    this._write(Buffer.concat(buffers), "binary", done);
  }

  override _destroy(error: Error | null, done: Done): void {
    this.tcp.destroy();
    done(error);
    // A `Socket` emits this event itself, unlike other streams.
    process.nextTick(() => this.emit("close", error !== null));
  }
}

/** The connection as TLS sees it. Until `open` is called, it receives only what is pushed. */
export class EncryptedStream extends LayeredSocket {
  /** Passes on everything that the client sends from now on. */
  open(): void {
    this.tcp.on("data", (chunk: Buffer) => this.push(chunk));
    this.tcp.on("end", () => this.push(null)).resume();
  }

  override _read(): void {
    // The runtime's TLS reads even while it is paused, so `DecryptedStream` pauses the TCP socket.
  }

  override _write(chunk: Buffer, _: BufferEncoding, done: Done): void {
    // The runtime's TLS would ignore backpressure here, so `DecryptedStream` applies it.
    if (this.tcp.writable) this.tcp.write(chunk);
    done();
  }

  override _final(done: Done): void {
    this.tcp.end(() => done());
  }
}

/**
 * The connection as the server sees it. It collects the writes of one iteration of the event loop,
 * because `node:http2` writes each frame by itself, which would cost a system call each. It keeps
 * the written buffers until then, so a writer must not reuse them.
 */
export class DecryptedStream extends LayeredSocket {
  readonly #secure: TLSSocket;
  readonly #clock: Clock;
  #unsent: Buffer[] = [];
  #unsentBytes = 0;

  constructor(tcp: Socket, secure: TLSSocket, clock: Clock) {
    super(tcp);
    this.#secure = secure;
    this.#clock = clock;
    secure.on("data", (chunk: Buffer) => this.push(chunk) || tcp.pause());
    secure.on("end", () => this.push(null)).on("error", () => this.destroy());
  }

  override _read(): void {
    this.tcp.resume();
  }

  override _write(chunk: Buffer | string, encoding: BufferEncoding, done: Done): void {
    const { tcp } = this;
    const bytes = toBytes(chunk, encoding);
    this.#unsent.push(bytes);
    this.#unsentBytes += bytes.length;
    if (this.#unsentBytes + tcp.writableLength >= MAX_UNSENT_BYTES)
      return this.#flush((error) =>
        error || tcp.writableLength === 0 ? done(error) : tcp.write(NO_BYTES, done),
      );
    if (this.#unsent.length === 1) this.#clock.defer(() => this.#flush());
    done();
  }

  override _final(done: Done): void {
    this.#flush();
    this.#secure.end(() => this.tcp.end(() => done()));
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#flush();
    this.#secure.destroy();
    // oxlint-disable-next-line no-underscore-dangle -- `node:stream` defines this name.
    super._destroy(error, done);
  }

  #flush(onEncrypted?: Done): void {
    const [first, second] = this.#unsent;
    if (first === undefined) return;
    const bytes = second === undefined ? first : Buffer.concat(this.#unsent);
    this.#unsent = [];
    this.#unsentBytes = 0;
    // Send all TLS records with one system call.
    this.tcp.cork();
    this.#secure.write(bytes, onEncrypted);
    this.tcp.uncork();
  }
}

function toBytes(chunk: Buffer | string, encoding: BufferEncoding): Buffer {
  return typeof chunk === "string" ? Buffer.from(chunk, encoding) : chunk;
}

/** Runs the etcd transports on a fake API, with raw clients that can send malformed input. */

import { once } from "node:events";
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect as connectHttp2,
  type OutgoingHttpHeaders,
} from "node:http2";
import { connect, type Socket } from "node:net";
import { onTestFinished } from "vitest";
import type { Limits } from "../../../src/kv/etcd/transport/call.ts";
import { type EtcdListener, listenEtcd } from "../../../src/kv/etcd/transport/listener.ts";
import type { Overload } from "../../../src/kv/etcd/transport/overload.ts";
import { type Clock, systemClock } from "../../../src/base/os/clock.ts";
import { FakeEtcdApi } from "./fake-etcd-api.ts";

/** The outcome of a gRPC call. */
export interface GrpcResult {
  /** The headers and trailers. */
  readonly headers: Record<string, unknown>;
  /** The status code, or null if the stream was closed without one. */
  readonly status: number | null;
  readonly body: Buffer;
}

/** A TCP connection that collects what it receives. */
export interface RawConnection {
  readonly socket: Socket;
  text: string;
  isClosed: boolean;
}

/** A listener on a free port, which is closed at the end of the test. */
export class TransportFixture {
  readonly api = new FakeEtcdApi();
  readonly internalErrors: unknown[] = [];
  readonly overloads: Overload[] = [];
  listener!: EtcdListener;
  readonly #timers = new Set<{ readonly dueMs: number; readonly run: () => void }>();
  #skippedMs = 0;
  #session: ClientHttp2Session | null = null;

  /** The real clock, except that `skipSeconds` can move it forward. */
  readonly #clock: Clock = {
    ...systemClock,
    monotonicMs: () => systemClock.monotonicMs() + this.#skippedMs,
    after: (delayMs, run) => {
      const cancel = (): void => {
        this.#timers.delete(timer);
        cancelReal();
      };
      const timer = {
        dueMs: this.#clock.monotonicMs() + delayMs,
        run: (): void => {
          cancel();
          run();
        },
      };
      const cancelReal = systemClock.after(delayMs, timer.run);
      this.#timers.add(timer);
      return cancel;
    },
  };

  static async start(limits: Partial<Limits> = {}): Promise<TransportFixture> {
    const fixture = new TransportFixture();
    fixture.listener = await listenEtcd({
      port: 0,
      api: fixture.api,
      clock: fixture.#clock,
      limits,
      onOverload: (overload) => fixture.overloads.push(overload),
      onInternalError: (error) => fixture.internalErrors.push(error),
    });
    onTestFinished(async () => {
      fixture.#session?.destroy();
      fixture.listener.closeConnections();
      await fixture.listener.close();
    });
    return fixture;
  }

  get url(): string {
    return `http://127.0.0.1:${this.listener.port}`;
  }

  /** The one HTTP/2 connection of the fixture. It is never replaced, so a test notices its loss. */
  get session(): ClientHttp2Session {
    const options = { maxSessionMemory: 1_000, streamResetBurst: 1e6, streamResetRate: 1e6 };
    return (this.#session ??= connectHttp2(this.url, options).on("error", () => {}));
  }

  /** Moves the listener's clock forward, and runs the timers that become due. */
  skipSeconds(seconds: number): void {
    for (let second = 0; second < seconds; second++) {
      this.#skippedMs += 1_000;
      for (const timer of [...this.#timers])
        if (timer.dueMs <= this.#clock.monotonicMs()) timer.run();
    }
  }

  /** Opens a gRPC stream. A `method` such as `KV/Put` is in the package `etcdserverpb`. */
  openGrpc(method: string, headers: OutgoingHttpHeaders = {}): ClientHttp2Stream {
    const path = method.startsWith("/") ? method : `/etcdserverpb.${method}`;
    return this.session
      .request({ ":method": "POST", ":path": path, "content-type": "application/grpc", ...headers })
      .on("error", () => {});
  }

  /** Sends `body` as it is, and resolves when the call has ended. */
  callGrpc(method: string, body: Uint8Array, headers?: OutgoingHttpHeaders): Promise<GrpcResult> {
    const stream = this.openGrpc(method, headers);
    stream.end(body);
    return resultOf(stream);
  }

  /** Sends a POST request, and resolves with the complete response. */
  async post(
    path: string,
    body: string,
    headers: Record<string, string> = {},
  ): Promise<{ status: number; text: string }> {
    const response = await fetch(this.url + path, { method: "POST", body, headers });
    return { status: response.status, text: await response.text() };
  }

  /** Opens a TCP connection and sends `bytes`. */
  async connect(
    bytes: string | Uint8Array = "",
    localAddress = "127.0.0.1",
  ): Promise<RawConnection> {
    const socket = connect({
      host: "127.0.0.1",
      port: this.listener.port,
      localAddress,
      noDelay: true,
    });
    const connection = { socket, text: "", isClosed: false };
    socket.on("data", (chunk: Buffer) => (connection.text += chunk.toString("latin1")));
    socket.on("error", () => {}).on("close", () => (connection.isClosed = true));
    onTestFinished(() => void socket.destroy());
    await once(socket, "connect");
    if (bytes.length > 0) socket.write(bytes);
    return connection;
  }
}

/** Reads a gRPC stream until it closes. */
export function resultOf(stream: ClientHttp2Stream): Promise<GrpcResult> {
  const headers: Record<string, unknown> = {};
  const chunks: Buffer[] = [];
  stream.on("response", (received) => Object.assign(headers, received));
  stream.on("trailers", (received) => Object.assign(headers, received));
  stream.on("data", (chunk: Buffer) => chunks.push(chunk));
  return new Promise((resolve) => {
    stream.on("close", () => {
      const status = "grpc-status" in headers ? Number(headers["grpc-status"]) : null;
      resolve({ headers, status, body: Buffer.concat(chunks) });
    });
  });
}

/** Adds the prefix of gRPC to a message, which is given as bytes or in hexadecimal. */
export function grpcMessage(message: string | Uint8Array = "", flag = 0): Buffer {
  const bytes = typeof message === "string" ? fromHex(message) : message;
  const prefix = Buffer.from([flag, 0, 0, 0, 0]);
  prefix.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([prefix, bytes]);
}

/** Decodes hexadecimal digits, and ignores spaces. */
export function fromHex(text: string): Buffer {
  return Buffer.from(text.replaceAll(" ", ""), "hex");
}

/** Formats an HTTP/1.1 request without a Host header. `length` can promise more than `body`. */
export function httpPost(path: string, body: string, length = body.length): string {
  return `POST ${path} HTTP/1.1\r\nContent-Length: ${length}\r\n\r\n${body}`;
}

/** Formats an HTTP/2 frame. */
export function http2Frame(
  type: number,
  flags: number,
  streamId: number,
  payload: Uint8Array,
): Buffer {
  const header = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, 0]);
  header.writeUIntBE(payload.length, 0, 3);
  header.writeUInt32BE(streamId, 5);
  return Buffer.concat([header, payload]);
}

/** The first bytes that an HTTP/2 client sends. They allow the server to send 2 GiB unread. */
export const HTTP2_PREFACE = Buffer.concat([
  Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
  http2Frame(4, 0, 0, fromHex("0004 7fffffff")),
  http2Frame(8, 0, 0, fromHex("7fff0000")),
]);

/** Formats the HEADERS frame of a gRPC call, without header compression. */
export function grpcHeadersFrame(streamId: number, method: string, authority = "etcd"): Buffer {
  const fields = [
    ...[":method", "POST", ":scheme", "http", ":path", `/etcdserverpb.${method}`],
    ...[":authority", authority, "content-type", "application/grpc"],
  ];
  const block = fields.map(
    (text, at) => (at % 2 === 0 ? "\0" : "") + String.fromCharCode(text.length) + text,
  );
  return http2Frame(1, 4, streamId, Buffer.from(block.join(""), "latin1"));
}

/** Returns the bytes of an HTTP/2 connection that opens `count` calls and resets each at once. */
export function resetFlood(count: number, method = "KV/Put"): Buffer {
  const frames: Buffer[] = [HTTP2_PREFACE];
  for (let id = 1; id < 2 * count; id += 2)
    frames.push(grpcHeadersFrame(id, method), http2Frame(3, 0, id, Buffer.of(0, 0, 0, 8)));
  return Buffer.concat(frames);
}

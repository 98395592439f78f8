/** Counts the round trips of uploads, with a client that obeys the flow control of HTTP/2. */

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { systemClock } from "../../../../../src/base/os/clock.ts";
import { PutRequestSchema } from "../../../../../src/formats/kv/proto/etcd_pb.ts";
import { encodeGrpcMessage } from "../../../../../src/kv/etcd/transport/framing.ts";
import { listenEtcd } from "../../../../../src/kv/etcd/transport/listener.ts";
import { TlsTerminator } from "../../../../../src/service/tls/terminator.ts";
import { FakeEtcdApi } from "../../../../support/etcd/fake-etcd-api.ts";
import {
  grpcHeadersFrame,
  HTTP2_PREFACE,
  http2Frame,
} from "../../../../support/etcd/transport-fixture.ts";
import { clientOf, KEY_A, serverOf } from "../../../../support/service/certificates.ts";

const WAIT = { timeout: 20_000, interval: 5 };
const PUT = encodeGrpcMessage(PutRequestSchema, { value: new Uint8Array(1e6) });
const FRAME = { data: 0, settings: 4, ping: 6, windowUpdate: 8 };
const INITIAL_WINDOW_SETTING = 4;
const DEFAULT_WINDOW_BYTES = 65_535;
const MAX_FRAME_BYTES = 16_384;

/** The client of a listener whose clock advances only by the simulated delays of the link. */
class Uploader {
  /** The bytes that the client may still send on the connection. */
  connectionWindow = DEFAULT_WINDOW_BYTES;
  readonly #api = new FakeEtcdApi();
  #socket!: Socket;
  #initialStreamWindow = DEFAULT_WINDOW_BYTES;
  #streamWindow = 0;
  #streamId = -1;
  #received = Buffer.alloc(0);
  #nowMs = 0;
  readonly #rttMs: number;

  constructor(rttMs = 80) {
    this.#rttMs = rttMs;
  }

  async start(hasTls: boolean): Promise<this> {
    const tls = hasTls
      ? await TlsTerminator.start(
          () => serverOf(KEY_A),
          systemClock,
          () => {},
        )
      : null;
    const clock = { ...systemClock, monotonicMs: () => this.#nowMs };
    const listener = await listenEtcd({ port: 0, api: this.#api, tls, clock });
    const address = { host: "127.0.0.1", port: listener.port };
    this.#socket = hasTls
      ? connectTls({ ...address, ...(await clientOf(KEY_A)) })
      : connect(address);
    onTestFinished(() => {
      this.#socket.destroy();
      tls?.close();
      return listener.close();
    });
    this.#socket.setNoDelay().on("data", (chunk: Buffer) => this.#handleData(chunk));
    this.#socket.write(HTTP2_PREFACE);
    await this.#waitForWindows();
    return this;
  }

  /** Puts 1 MB, and returns the number of round trips. */
  async put(bytesPerRoundTrip = Infinity): Promise<number> {
    this.#streamId += 2;
    this.#streamWindow = this.#initialStreamWindow;
    this.#socket.write(grpcHeadersFrame(this.#streamId, "KV/Put"));
    let roundTrips = 0;
    for (let offset = 0; offset < PUT.length; roundTrips++) {
      const allowed = Math.min(this.connectionWindow, this.#streamWindow, bytesPerRoundTrip);
      const bytes = PUT.subarray(offset, offset + allowed);
      for (let at = 0; at < bytes.length; at += MAX_FRAME_BYTES)
        this.#send(FRAME.data, 0, this.#streamId, bytes.subarray(at, at + MAX_FRAME_BYTES));
      offset += bytes.length;
      this.connectionWindow -= bytes.length;
      this.#streamWindow -= bytes.length;
      await this.#waitForWindows();
      this.#nowMs += this.#rttMs;
    }
    this.#send(FRAME.data, 1, this.#streamId);
    await vi.waitUntil(() => this.#api.calls.pop(), WAIT);
    return roundTrips;
  }

  /** Pings twice, because the first reply can overtake the window updates for earlier frames. */
  async #waitForWindows(): Promise<void> {
    for (let count = 0; count < 2; count++) {
      this.#send(FRAME.ping, 0, 0, Buffer.alloc(8));
      await once(this.#socket, "pong");
    }
  }

  #send(type: number, flags: number, streamId: number, payload: Uint8Array = Buffer.of()): void {
    this.#socket.write(http2Frame(type, flags, streamId, payload));
  }

  #handleData(chunk: Buffer): void {
    let bytes = Buffer.concat([this.#received, chunk]);
    while (bytes.length >= 9 && bytes.length >= 9 + bytes.readUIntBE(0, 3)) {
      const end = 9 + bytes.readUIntBE(0, 3);
      this.#handleFrame(bytes[3]!, bytes.readUInt32BE(5), bytes.subarray(9, end));
      bytes = bytes.subarray(end);
    }
    this.#received = bytes;
  }

  #handleFrame(type: number, streamId: number, payload: Buffer): void {
    if (type === FRAME.ping) this.#socket.emit("pong");
    else if (type === FRAME.windowUpdate) {
      if (streamId === 0) this.connectionWindow += payload.readUInt32BE();
      if (streamId === this.#streamId) this.#streamWindow += payload.readUInt32BE();
    } else if (type === FRAME.settings && payload.length > 0) {
      for (let at = 0; at < payload.length; at += 6)
        if (payload.readUInt16BE(at) === INITIAL_WINDOW_SETTING)
          this.#initialStreamWindow = payload.readUInt32BE(at + 2);
      this.#nowMs += this.#rttMs;
      this.#send(FRAME.settings, 1, 0);
    }
  }
}

describe.each([
  ["a plain connection", false],
  ["a connection with TLS", true],
])("the receive windows of %s", (_, hasTls) => {
  it("grow until a put of 1 MB takes one round trip", async () => {
    const client = await new Uploader().start(hasTls);
    expect(await client.put()).toBeLessThan(9);
    for (let count = 0; count < 6; count++) await client.put();
    expect(await client.put()).toBe(1);
  });

  it("stay small on a LAN of 1 Gbit/s, whose link may slow down later", async () => {
    const client = await new Uploader(0.25).start(hasTls);
    await client.put(30_000);
    expect(client.connectionWindow).toBeLessThan(250_000);
  });

  it("let less than a second of input queue on a link of 2 Mbit/s", async () => {
    const client = await new Uploader().start(hasTls);
    await client.put(20_000);
    expect(client.connectionWindow).toBeLessThan(250_000);
  });
});

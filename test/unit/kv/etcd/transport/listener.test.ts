/** Tests how the etcd listener opens and closes its port, and limits what clients can occupy. */

import { once } from "node:events";
import { constants } from "node:http2";
import { type AddressInfo, connect, createServer } from "node:net";
import { networkInterfaces } from "node:os";
import { gzipSync } from "node:zlib";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { GRPC_STATUS } from "../../../../../src/formats/kv/errors.ts";
import { listenEtcd } from "../../../../../src/kv/etcd/transport/listener.ts";
import type { TlsTerminator } from "../../../../../src/service/tls/terminator.ts";
import { stub } from "../../../../support/stub.ts";
import { FakeEtcdApi } from "../../../../support/etcd/fake-etcd-api.ts";
import {
  grpcHeadersFrame,
  grpcMessage,
  HTTP2_PREFACE,
  http2Frame,
  httpPost,
  resultOf,
  TransportFixture,
} from "../../../../support/etcd/transport-fixture.ts";

const WAIT = { timeout: 20_000, interval: 5 };
const hasIpv6 = Object.values(networkInterfaces()).some((addresses) =>
  addresses?.some(({ address }) => address === "::1"),
);

function createKvs(count: number, valueBytes: number): object[] {
  const value = new Uint8Array(valueBytes);
  return Array.from({ length: count }, () => ({ value }));
}

describe("listenEtcd", () => {
  it.each(hasIpv6 ? ["127.0.0.1", "::1"] : ["127.0.0.1"])(
    "reports a port that is in use on %s",
    async (host) => {
      const other = createServer().listen(0, host);
      onTestFinished(() => void other.close());
      await once(other, "listening");
      const { port } = other.address() as AddressInfo;
      await expect(listenEtcd({ port, api: new FakeEtcdApi() })).rejects.toMatchObject({
        name: "ListenError",
        code: "EADDRINUSE",
      });
    },
  );

  it("drops a connection whose TLS handshake ends after the port has closed", async () => {
    const accept = vi.fn<TlsTerminator["accept"]>();
    const tls = stub<TlsTerminator>({ accept, maxHandshakes: 1 });
    const listener = await listenEtcd({ port: 0, api: new FakeEtcdApi(), tls });
    const client = connect(listener.port, "127.0.0.1").on("error", () => {});
    onTestFinished(() => void client.destroy());
    await vi.waitFor(() => expect(accept).toHaveBeenCalled(), WAIT);
    await listener.close();
    const [socket, serve] = accept.mock.calls[0]!;
    serve(socket, null);
    expect(socket.destroyed).toBe(true);
  });

  it.skipIf(!hasIpv6)("also listens on ::1", async () => {
    const { listener } = await TransportFixture.start();
    const response = await fetch(`http://[::1]:${listener.port}/v3/kv/put`, { method: "POST" });
    expect(response.status).toBe(200);
  });

  it("selects the protocol if the first bytes arrive one by one", async () => {
    const fixture = await TransportFixture.start();
    const call = [grpcHeadersFrame(1, "KV/Range"), http2Frame(0, 1, 1, grpcMessage())];
    const requests = [
      Buffer.concat([HTTP2_PREFACE, ...call]),
      Buffer.from(httpPost("/v3/kv/put", "")),
    ];
    for (const request of requests) {
      const { socket } = await fixture.connect();
      for (const byte of request.subarray(0, 5)) {
        socket.write(Buffer.of(byte));
        await fetch(`${fixture.url}/version`);
      }
      socket.write(request.subarray(5));
    }
    await vi.waitUntil(() => fixture.api.calls.length === 2, WAIT);
  });

  it("closes all connections on request, and accepts new ones", async () => {
    const fixture = await TransportFixture.start();
    const grpc = resultOf(fixture.openGrpc("Watch/Watch"));
    const json = await fixture.connect(httpPost("/v3/watch", "{}"));
    await vi.waitUntil(() => fixture.api.streams.length === 2, WAIT);
    fixture.listener.closeConnections();
    expect((await grpc).status).toBeNull();
    await vi.waitUntil(() => json.isClosed, WAIT);
    await vi.waitUntil(() => fixture.api.streams.every(({ closes }) => closes === 1), WAIT);
    expect((await fixture.post("/v3/kv/put", "{}")).status).toBe(200);
  });

  it("ends the streams and finishes the pending calls when it closes", async () => {
    const fixture = await TransportFixture.start();
    const response = Promise.withResolvers<object>();
    fixture.api.respond = () => response.promise;
    const watch = resultOf(fixture.openGrpc("Watch/Watch"));
    const grpc = fixture.callGrpc("KV/Put", grpcMessage());
    const json = fixture.post("/v3/kv/put", "{}");
    await vi.waitUntil(() => fixture.api.calls.length === 2, WAIT);
    const closed = fixture.listener.close();
    setImmediate(() => response.resolve({}));
    await closed;
    expect((await watch).headers["grpc-message"]).toBe("etcdserver: server stopped");
    expect([(await grpc).status, (await json).status]).toEqual([0, 200]);
    await expect(fixture.connect()).rejects.toMatchObject({ code: "ECONNREFUSED" });
  });
});

describe("the limits of the etcd listener", () => {
  it("end unfinished requests and silent connections after 20 s, but no quiet stream", async () => {
    const fixture = await TransportFixture.start();
    const stalled = await Promise.all(
      ["", "PR", "POST /v3/kv/put HTTP/1.1\r\nA", httpPost("/v3/kv/put", "{}", 3)].map((text) =>
        fixture.connect(text),
      ),
    );
    const grpc = fixture.openGrpc("KV/Put");
    grpc.write(grpcMessage("0a0161").subarray(0, 6));
    const result = resultOf(grpc);
    fixture.openGrpc("Watch/Watch");
    await fixture.connect(httpPost("/v3/watch", "{}"));
    await vi.waitUntil(() => fixture.api.streams.length === 2, WAIT);
    fixture.skipSeconds(22);
    await vi.waitUntil(() => stalled.every(({ isClosed }) => isClosed), WAIT);
    expect((await result).status).toBeNull();
    expect(fixture.api.streams.map(({ closes }) => closes)).toEqual([0, 0]);
    expect(fixture.api.calls).toEqual([]);
  });

  it("replace a silent connection with a new one, but never one that is in use", async () => {
    const fixture = await TransportFixture.start({ maxConnections: 2 });
    const first = await fixture.connect(httpPost("/v3/watch", "{}"));
    const silent = await fixture.connect();
    const second = await fixture.connect(httpPost("/v3/watch", "{}"));
    await vi.waitUntil(() => silent.isClosed && fixture.api.streams.length === 2, WAIT);
    const excess = await fixture.connect(httpPost("/v3/watch", "{}"));
    await vi.waitUntil(() => excess.isClosed, WAIT);
    expect([first.isClosed, second.isClosed]).toEqual([false, false]);
    expect(fixture.listener.findings()).toEqual([
      { isFailure: true, text: expect.stringMatching(/all of its 2 connections[^]*127.0.0.1/) },
    ]);
  });

  it("are reported as a failure while too many calls are open", async () => {
    const fixture = await TransportFixture.start({ maxCalls: 1 });
    const watch = await fixture.connect(httpPost("/v3/watch", "{}"));
    await vi.waitUntil(() => fixture.listener.findings()[0]?.isFailure, WAIT);
    watch.socket.destroy();
    await vi.waitUntil(() => fixture.listener.findings().length === 0, WAIT);
  });

  it("count a request until the server has its response, even if it is canceled", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 100_000 });
    const large = `{${" ".repeat(60_000)}}`;
    const pending = Promise.withResolvers<object>();
    fixture.api.respond = (method) => (method === "range" ? pending.promise : {});
    const connection = await fixture.connect(httpPost("/v3/kv/range", large));
    const { signal } = (await vi.waitUntil(() => fixture.api.calls[0], WAIT)).call;
    connection.socket.destroy();
    await vi.waitUntil(() => signal!.aborted, WAIT);
    expect((await fixture.post("/v3/kv/put", large)).status).toBe(429);
    pending.resolve({});
    expect((await fixture.post("/v3/kv/put", large)).status).toBe(200);
  });

  it("count the decoded size of a compressed request, and of one with many items", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 20_000 });
    const txn = JSON.stringify({ compare: Array.from({ length: 100 }, () => ({})) });
    expect((await fixture.post("/v3/kv/txn", txn)).status).toBe(429);
    // A key of 32,768 bytes.
    const put = Buffer.concat([Buffer.of(0x0a, 0x80, 0x80, 0x02), Buffer.alloc(32_768)]);
    const message = grpcMessage(gzipSync(put), 1);
    expect((await fixture.callGrpc("KV/Put", message, { "grpc-encoding": "gzip" })).status).toBe(8);
  });

  it("reject only large requests while unfinished ones fill the buffers", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 100_000 });
    const large = `{${" ".repeat(40_000)}}`;
    const stalled = await fixture.connect(httpPost("/v3/kv/put", `{${" ".repeat(90_000)}`, 1e6));
    await vi.waitUntil(async () => (await fixture.post("/v3/kv/put", large)).status === 429, WAIT);
    expect((await fixture.post("/v3/kv/put", "{}")).status).toBe(200);
    for (let second = 0; second < 7; second++) {
      await fixture.post("/v3/kv/put", large);
      fixture.skipSeconds(1);
    }
    await vi.waitUntil(() => stalled.isClosed, { ...WAIT, timeout: 10_000 });
    expect((await fixture.post("/v3/kv/put", large)).status).toBe(200);
  });

  it.each([
    ["JSON", httpPost("/v3/kv/range", "{}")],
    [
      "gRPC",
      Buffer.concat([
        HTTP2_PREFACE,
        grpcHeadersFrame(1, "KV/Range"),
        http2Frame(0, 1, 1, grpcMessage()),
      ]),
    ],
  ])(
    "queue a large response until the %s clients that do not read are removed",
    async (_, request) => {
      const fixture = await TransportFixture.start({ maxAdmittedBytes: 1e6 });
      const kvs = createKvs(1_000, 100_000);
      fixture.api.respond = () => ({ kvs, prevKv: kvs[0] });
      for (let count = 0; count < 4; count++) (await fixture.connect(request)).socket.pause();
      await vi.waitUntil(() => fixture.api.calls.length === 4, WAIT);
      let hasEnded = false;
      const large = fixture.callGrpc("KV/Put", grpcMessage()).finally(() => (hasEnded = true));
      for (let count = 0; count < 10; count++)
        expect((await fixture.callGrpc("KV/Txn", grpcMessage())).status).toBe(0);
      expect(hasEnded).toBe(false);
      for (let second = 0; second < 30; second++) {
        await fixture.callGrpc("KV/Txn", grpcMessage());
        fixture.skipSeconds(1);
      }
      expect((await large).status).toBe(0);
    },
  );

  it("deliver twenty responses that together exceed the memory limits", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 1e6, maxAdmittedBytes: 1e6 });
    fixture.api.respond = () => ({ kvs: createKvs(100, 10_000) });
    const reads = Array.from({ length: 10 }, async () => {
      const grpc = fixture.callGrpc("KV/Range", grpcMessage());
      expect(JSON.parse((await fixture.post("/v3/kv/range", "{}")).text).kvs).toHaveLength(100);
      const { status, body } = await grpc;
      expect([status, body.length - 5]).toEqual([0, body.readUInt32BE(1)]);
    });
    await Promise.all(reads);
  });

  it("stop the steps of a canceled call, and free its memory", async () => {
    const fixture = await TransportFixture.start({ maxAdmittedBytes: 1e6 });
    let stoppedCalls = 0;
    function* endless(): Generator<void, object> {
      for (;;) yield;
    }
    fixture.api.respond = () =>
      fixture.api.calls.at(-1)!.call.runLarge!(1e6, endless()).finally(() => stoppedCalls++);
    const streams = Array.from({ length: 9 }, () =>
      fixture.openGrpc("KV/Range").end(grpcMessage()),
    );
    await vi.waitUntil(() => fixture.api.calls.length === 9, WAIT);
    const signals = fixture.api.calls.map(({ call }) => call.signal!);
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
    await vi.waitUntil(() => stoppedCalls === 9 && signals.every(({ aborted }) => aborted), WAIT);
    fixture.api.respond = () => ({ prevKv: { value: new Uint8Array(1e6) } });
    expect((await fixture.callGrpc("KV/Put", grpcMessage())).status).toBe(0);
    expect(fixture.internalErrors).toEqual([]);
  });

  it("do not wait for open streams that began with a large read", async () => {
    const fixture = await TransportFixture.start({ maxAdmittedBytes: 1e6 });
    for (let count = 0; count < 4; count++) await fixture.connect(httpPost("/v3/watch", "{}"));
    await vi.waitUntil(() => fixture.api.streams.length === 4, WAIT);
    function* read(): Generator<void> {
      yield;
    }
    for (const { call } of fixture.api.streams) await call.runLarge?.(1e6, read());
    fixture.api.respond = () => ({ prevKv: { value: new Uint8Array(1e6) } });
    expect((await fixture.callGrpc("KV/Put", grpcMessage())).status).toBe(0);
  });

  it("of one slow connection neither delay another client nor end each other", async () => {
    const fixture = await TransportFixture.start({ maxAdmittedBytes: 1e6 });
    const kvs = Array.from({ length: 10 }, () => ({ value: new Uint8Array(100_000) }));
    fixture.api.respond = () => ({ kvs });
    for (let count = 0; count < 8; count++) fixture.openGrpc("KV/Range").end(grpcMessage()).pause();
    await vi.waitUntil(() => fixture.api.calls.length === 8, WAIT);
    expect((await fixture.post("/v3/kv/range", "{}")).status).toBe(200);
    fixture.skipSeconds(10);
    expect(fixture.overloads).toEqual([]);
    fixture.skipSeconds(60);
    expect(fixture.overloads[0]).toMatchObject({ reason: "stalled" });
  });

  it("count the values of the responses that wait for admission, but each only once", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 10e6, maxAdmittedBytes: 1e6 });
    const putStatus = async () =>
      (await fixture.post("/v3/kv/put", `{${" ".repeat(40_000)}}`)).status;
    const readWithoutEnd = async (kvs: () => object[]) => {
      fixture.api.respond = (method) => (method === "range" ? { kvs: kvs() } : {});
      const total = fixture.api.calls.length + 30;
      const streams = Array.from({ length: 30 }, () =>
        fixture.openGrpc("KV/Range").end(grpcMessage()).pause(),
      );
      await vi.waitUntil(() => fixture.api.calls.length === total, WAIT);
      return streams;
    };
    const shared = createKvs(1, 1e6);
    await readWithoutEnd(() => shared);
    expect(await putStatus()).toBe(200);
    const streams = await readWithoutEnd(() => createKvs(1, 1e6));
    expect(await putStatus()).toBe(429);
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
    await vi.waitUntil(async () => (await putStatus()) === 200, WAIT);
  });

  it("close the unread streams whose responses together exceed the buffers", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 15e6 });
    const sendUnread = async (count: number): Promise<void> => {
      fixture.openGrpc("Watch/Watch").pause();
      const { stream } = await vi.waitUntil(() => fixture.api.streams[count - 1], WAIT);
      stream.send({ events: createKvs(10, 1e6).map((kv) => ({ kv })) });
      for (let second = 0; second < 20; second++) {
        await fixture.callGrpc("KV/Txn", grpcMessage());
        fixture.skipSeconds(1);
      }
    };
    await sendUnread(1);
    expect(fixture.overloads).toEqual([]);
    await sendUnread(2);
    await vi.waitUntil(() => fixture.api.streams.every(({ closes }) => closes === 1), WAIT);
  });

  it("run the steps of a stream's large message only with memory, and keep the order", async () => {
    const fixture = await TransportFixture.start({ maxAdmittedBytes: 1e6 });
    const results = Array.from({ length: 4 }, () => resultOf(fixture.openGrpc("Watch/Watch")));
    await vi.waitUntil(() => fixture.api.streams.length === 4, WAIT);
    const started = new Set<number>();
    const hold = { isActive: true };
    function* create(number: number): Generator<void, object[]> {
      started.add(number);
      while (hold.isActive) yield;
      return [{ watchId: 1n }, { watchId: 2n }];
    }
    const admitted = fixture.api.streams.map(({ stream }, number) => {
      const isAdmitted = stream.sendLarge!(250_000, create(number));
      stream.send({ watchId: 3n });
      stream.end();
      return isAdmitted;
    });
    expect(admitted).toEqual([true, true, true, false]);
    await vi.waitUntil(() => started.size >= 3, WAIT);
    expect(started.has(3)).toBe(false);
    hold.isActive = false;
    const expected = Buffer.concat(["1001", "1002", "1003"].map((hex) => grpcMessage(hex)));
    for (const { body } of await Promise.all(results)) expect(body).toEqual(expected);
  });

  it("reject a response that gRPC cannot carry", async () => {
    const fixture = await TransportFixture.start();
    fixture.api.respond = () => ({ kvs: createKvs(5_000, 1e6) });
    const { status } = await fixture.callGrpc("KV/Range", grpcMessage());
    expect(status).toBe(GRPC_STATUS.resourceExhausted);
  });
});

/** Tests that floods of connections and resets are reported, and do not lock out other clients. */

import { describe, expect, it, vi } from "vitest";
import {
  grpcHeadersFrame,
  grpcMessage,
  HTTP2_PREFACE,
  http2Frame,
  httpPost,
  resetFlood,
  TransportFixture,
} from "../../../../support/etcd/transport-fixture.ts";

const WAIT = { timeout: 20_000, interval: 5 };
const WATCH = httpPost("/v3/watch", "{}");

describe("a flood of connections", () => {
  it.each([
    ["send nothing", ""],
    ["send only the preface of HTTP/2", HTTP2_PREFACE],
    ["are idle after one request", httpPost("/v3/kv/put", "{}")],
  ])("that %s neither ends a watch nor locks out a new client", async (_, bytes) => {
    const fixture = await TransportFixture.start({ maxConnections: 8 });
    fixture.openGrpc("Watch/Watch");
    const watch = await vi.waitUntil(() => fixture.api.streams[0], WAIT);
    for (let count = 0; count < 27; count++) {
      const connection = await fixture.connect(bytes);
      await vi.waitUntil(() => bytes === "" || connection.text !== "", WAIT);
    }
    expect((await fixture.post("/v3/kv/put", "{}")).status).toBe(200);
    expect(watch.closes).toBe(0);
    fixture.skipSeconds(11);
    expect(fixture.overloads.filter(({ reason }) => reason === "connections")).toMatchObject([
      { client: "127.0.0.1", count: 1 },
      { count: 20 },
    ]);
  });

  // Only Linux has further loopback addresses by default.
  it.runIf(process.platform === "linux")("that are busy yields to another address", async () => {
    const fixture = await TransportFixture.start({ maxConnections: 4 });
    for (let count = 0; count < 4; count++) await fixture.connect(WATCH, "127.0.0.2");
    await vi.waitUntil(() => fixture.api.streams.length === 4, WAIT);
    expect((await fixture.callGrpc("KV/Put", grpcMessage())).status).toBe(0);
    const excess = await fixture.connect(WATCH, "127.0.0.2");
    await vi.waitUntil(() => excess.isClosed, WAIT);
    expect((await fixture.callGrpc("KV/Put", grpcMessage())).status).toBe(0);
    expect(fixture.overloads[0]!.message).toContain("largest user is the address 127.0.0.2");
    expect(fixture.overloads[1]).toMatchObject({ reason: "connections", client: "127.0.0.2" });
  });
});

describe("a flood of HTTP/2 resets", () => {
  it("closes its connection, and the next one sooner, but no other", async () => {
    const fixture = await TransportFixture.start({ maxResets: 900 });
    await fixture.callGrpc("KV/Put", grpcMessage());
    for (const count of [10_000, 850]) {
      const flood = await fixture.connect(resetFlood(count));
      await vi.waitUntil(() => flood.isClosed, WAIT);
    }
    expect((await fixture.callGrpc("KV/Put", grpcMessage())).status).toBe(0);
    expect(fixture.overloads[0]).toMatchObject({ reason: "resets", client: "127.0.0.1", count: 1 });
  });

  it("does not respond to the unfinished calls of the closed connection", async () => {
    const fixture = await TransportFixture.start({ maxResets: 0 });
    const calls = [1, 3, 5].map((id) => grpcHeadersFrame(id, "KV/Put"));
    const flood = await fixture.connect(Buffer.concat([HTTP2_PREFACE, ...calls]));
    await vi.waitUntil(() => flood.text !== "", WAIT);
    flood.socket.write(http2Frame(3, 0, 3, Buffer.of(0, 0, 0, 8)));
    await vi.waitUntil(() => flood.isClosed, WAIT);
    // A response would throw an uncaught exception, which fails the test run.
    expect((await fixture.callGrpc("KV/Put", grpcMessage())).status).toBe(0);
  });

  it("ends at the limit, although further frames have already arrived", async () => {
    const fixture = await TransportFixture.start({ maxResets: 0 });
    const flood = await fixture.connect(resetFlood(100, "Watch/Watch"));
    await vi.waitUntil(() => flood.isClosed, WAIT);
    expect(fixture.api.streams.length).toBe(1);
  });

  it("is not confused with a client that disconnects while it has open streams", async () => {
    const fixture = await TransportFixture.start({ maxResets: 0 });
    const raw = await fixture.connect(
      Buffer.concat([HTTP2_PREFACE, grpcHeadersFrame(1, "Watch/Watch")]),
    );
    await vi.waitUntil(() => fixture.api.streams.length === 1 && raw.text !== "", WAIT);
    raw.socket.end();
    await vi.waitUntil(() => fixture.api.streams.some(({ closes }) => closes > 0), WAIT);
    expect(fixture.overloads).toEqual([]);
  });

  it("is not confused with calls that succeed or fail", async () => {
    const fixture = await TransportFixture.start({ maxResets: 0 });
    for (const method of ["KV/Put", "Auth/UserAdd", "KV/Put"])
      expect((await fixture.callGrpc(method, grpcMessage())).status).not.toBeNull();
    expect(fixture.overloads).toEqual([]);
  });
});

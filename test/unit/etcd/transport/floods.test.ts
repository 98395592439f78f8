/** Tests that floods of connections and resets are reported, and do not lock out other clients. */

import { describe, expect, it, vi } from "vitest";
import {
  grpcMessage,
  HTTP2_PREFACE,
  httpPost,
  resetFlood,
  TransportFixture,
} from "../../../support/etcd/transport-fixture.ts";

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
    expect(fixture.overloads[0]).toMatchObject({ client: "127.0.0.2" });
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

  it("is not confused with calls that succeed or fail", async () => {
    const fixture = await TransportFixture.start({ maxResets: 0 });
    for (const method of ["KV/Put", "Auth/UserAdd", "KV/Put"])
      expect((await fixture.callGrpc(method, grpcMessage())).status).not.toBeNull();
    expect(fixture.overloads).toEqual([]);
  });
});

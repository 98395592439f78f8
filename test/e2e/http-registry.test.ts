/** Tests `renew=1` and `wait=`, with which programs keep and follow a registry over HTTP. */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { KvClient } from "../../src/client/kv/types.ts";
import { ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { type GatewayClient, startGateway, startWithGateway } from "../support/e2e/http-fixture.ts";

let fixture: ProcessFixture;
let api: GatewayClient;
let kv: KvClient;
beforeAll(async () => {
  fixture = new ProcessFixture();
  ({ api } = await startWithGateway(fixture, "--http-kv"));
  ({ kv } = await fixture.client({ timeoutMs: 30_000 }));
  await kv.put("started", "");
});
afterAll(() => fixture.end());

async function register(key: string, body: string, query = "ttl=1h&renew=1", headers = {}) {
  const response = await api.fetch(`/kv/${key}?${query}`, { method: "PUT", body, headers });
  const fields = (await response.json()) as { revision: number; lease: string };
  return { status: response.status, ...fields };
}

async function list(query: string, knownTag?: string, gateway = api) {
  const headers = new Headers(knownTag === undefined ? [] : [["if-none-match", knownTag]]);
  const response = await gateway.fetch(`/kv?${query}`, { headers });
  const { status } = response;
  return { status, etag: response.headers.get("etag")!, text: await response.text() };
}

describe("PUT with renew=1", () => {
  it("writes only if the value or the TTL differs, or the key is gone", async () => {
    const first = await register("a", "up");
    expect(await register("a", "up")).toEqual(first);
    expect((await register("a", "busy")).revision).toBe(first.revision + 1);
    expect((await register("a", "busy", "ttl=2h&renew=1")).revision).toBe(first.revision + 2);
    await kv.delete("a");
    expect((await register("a", "busy", "ttl=2h&renew=1")).revision).toBe(first.revision + 4);
    expect((await register("a", "busy", "ttl=2h")).revision).toBe(first.revision + 5);
  });

  it("lets only equal requests share a renewal", async () => {
    const { api: own, gateway } = await startGateway(fixture, "--http-kv");
    // The gateway then finds all requests in the same iteration of its event loop.
    await gateway.pause();
    const requests = [
      ["ab", "c", "1h"],
      ["a", "bc", "1h"],
      ["a", "d", "1h"],
      ["a", "d", "2h"],
    ].map(([key, value, ttl]) => {
      const head = `PUT /kv/shared/${key}?ttl=${ttl}&renew=1 HTTP/1.0\r\nHost: localhost`;
      return own.exchange(`${head}\r\nContent-Length: ${value!.length}\r\n\r\n${value}`);
    });
    await kv.get("started");
    gateway.resume();
    const leases = (await Promise.all(requests)).map((text) => /"lease":"\d+"/.exec(text)![0]);
    expect(new Set(leases).size).toBe(requests.length);
  });

  it("gets 400 without a TTL or with a condition, and changes nothing", async () => {
    for (const [query, headers] of [
      ["renew=1", {}],
      ["ttl=1h&renew=1", { "if-none-match": "*" }],
      ["ttl=1h&renew=1", { "if-match": '"2"' }],
    ] as const)
      expect(await register("refused", "up", query, headers)).toMatchObject({ status: 400 });
    expect(await kv.get("refused")).toBeNull();
  });
});

describe("GET with wait=", () => {
  it("has an ETag that depends only on the keys and values, on any gateway", async () => {
    const { api: other } = await startGateway(fixture, "--http-kv");
    await kv.put("tag/a", "1");
    const { etag } = await list("prefix=tag/");
    expect(etag).toMatch(/^W\/"[\da-f]{32}"$/);
    await kv.compact((await kv.put("tag/a", "1", { ttlMs: 3_600_000 })).revision);
    expect(await list("prefix=tag/&wait=1ms", etag, other)).toEqual({
      status: 304,
      etag,
      text: "",
    });
    // A shell drops the quotes, and some proxies the W/.
    for (const known of [etag, etag.slice(2), etag.replaceAll('"', ""), `"x", ${etag}`])
      expect((await list("prefix=tag/", known)).status).toBe(304);
    await kv.transaction({ success: [{ delete: "tag/a" }, { put: "tag/a1", value: "" }] });
    expect((await list("prefix=tag/", etag)).status).toBe(200);
  });

  it("responds at once without an ETag, and otherwise when the list differs", async () => {
    await kv.put("wait/a", "1");
    const first = await list("prefix=wait/&wait=600s");
    expect(first).toEqual(await list("prefix=wait/"));
    const waiting = list("prefix=wait/&wait=600s", first.etag);
    for (const key of ["wait/a", "other"]) await kv.put(key, "1");
    // This request shares the reads of the one that waits, which has thus seen the puts.
    expect((await list("prefix=wait/&wait=200ms", first.etag)).status).toBe(304);
    await kv.put("wait/b", "2");
    expect(await waiting).toEqual(await list("prefix=wait/"));
  });

  it("compares a list of several pages, which have no ETag by themselves", async () => {
    await Promise.all(["a", "b", "c"].map((name) => kv.put(`big/${name}`, "v".repeat(690_000))));
    for (const query of ["prefix=big/", "prefix=big/a&keys-only=1", "prefix=big/a&limit=5"])
      expect(await list(query)).toMatchObject({ status: 200, etag: null });
    const { etag } = await list("prefix=big/&wait=0s");
    expect((await list("prefix=big/&wait=1ms", etag)).status).toBe(304);
    const waiting = list("prefix=big/&wait=5m", etag);
    await kv.put("big/password", "new");
    const { keys, next } = JSON.parse((await waiting).text) as { keys: object[]; next?: string };
    expect([keys.length, keys[3], next]).toMatchObject([4, { value: "new" }, undefined]);
  });

  it("names follow if the list exceeds 2 MiB", async () => {
    await Promise.all(["a", "b", "c"].map((name) => kv.put(`huge/${name}`, "v".repeat(700_000))));
    const refusal = { status: 409, text: expect.stringMatching(/2 MiB.*follow=1/) };
    expect(await list("prefix=huge/&wait=1s")).toMatchObject(refusal);
  });

  it("does not wait if the time is 0, on any route", async () => {
    const { etag } = await list("prefix=none/");
    expect((await list("prefix=none/&wait=0s", etag)).status).toBe(304);
    expect(await api.status("/log?from=1000000&wait=0s")).toBe(200);
    const acquire = (): Promise<Response> => api.fetch("/locks/now?wait=0", { method: "POST" });
    expect([(await acquire()).status, (await acquire()).status]).toEqual([200, 423]);
  });

  it.each(["limit=1", "keys-only=1", "revision=2", "start=a", "follow=1"])(
    "gets 400 with %s",
    async (parameter) => expect((await list(`wait=1s&${parameter}`)).status).toBe(400),
  );

  it.each(["30", "601s", "11m", "soon"])("gets 400 for the time %s", async (time) =>
    expect((await list(`wait=${time}`)).status).toBe(400),
  );

  it("gets 503 when its gateway stops", async () => {
    const { api: own, gateway } = await startGateway(fixture, "--http-kv");
    const { etag } = await list("prefix=none/");
    const waiting = list("prefix=none/&wait=600s", etag, own);
    await list("prefix=none/&wait=200ms", etag, own);
    await gateway.stop();
    expect((await waiting).status).toBe(503);
  });
});

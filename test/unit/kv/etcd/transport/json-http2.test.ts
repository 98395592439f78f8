/** Tests that the JSON and monitoring routes answer on HTTP/2, within the limits of HTTP/1.1. */

import { type ClientHttp2Stream, connect, constants, type OutgoingHttpHeaders } from "node:http2";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { etcdError } from "../../../../../src/formats/kv/errors.ts";
import { resultOf, TransportFixture } from "../../../../support/etcd/transport-fixture.ts";

const WAIT = { timeout: 20_000, interval: 5 };

function open(
  fixture: TransportFixture,
  path: string,
  headers: OutgoingHttpHeaders = {},
): ClientHttp2Stream {
  return fixture.session
    .request({ ":method": "POST", ":path": path, ...headers })
    .on("error", () => {});
}

/** Resolves with the status and the body when the stream has closed. */
async function responseOf(stream: ClientHttp2Stream): Promise<{ status: unknown; text: string }> {
  const { headers, body } = await resultOf(stream);
  return { status: headers[":status"], text: body.toString() };
}

describe("the JSON routes on HTTP/2", () => {
  it.each([
    ["a call", "/v3/kv/put", '{"key":"YQ=="}', {}],
    ["a large response", "/v3/kv/range", "{}", {}],
    ["a malformed request", "/v3/kv/put", "{", {}],
    ["an unknown path", "/v3/kv/other", "{}", {}],
    ["a web page", "/v3/kv/put", "{}", { origin: "null" }],
    ["a proxy for another machine", "/v3/kv/put", "{}", { "x-real-ip": "203.0.113.9" }],
    ["a health check with POST", "/livez", "", {}],
  ])("answer %s as on HTTP/1.1", async (_, path, body, headers) => {
    const fixture = await TransportFixture.start();
    const kvs = [{ key: Buffer.from("a"), value: Buffer.alloc(1 << 20) }];
    fixture.api.respond = (method) => (method === "range" ? { kvs } : {});
    const response = await responseOf(open(fixture, path, headers).end(body));
    expect(response).toEqual(await fixture.post(path, body, headers));
    expect(fixture.internalErrors).toEqual([]);
  });

  it.each([
    ["GET", "ok\n"],
    ["HEAD", ""],
  ])("answer a health check with %s", async (method, text) => {
    const fixture = await TransportFixture.start();
    const stream = open(fixture, "/readyz", { ":method": method });
    expect(await responseOf(stream)).toEqual({ status: 200, text });
  });

  it("send the lines of a stream, and close it after its error", async () => {
    const fixture = await TransportFixture.start();
    const stream = open(fixture, "/v3/watch");
    stream.write("{}");
    const response = responseOf(stream);
    const handler = await vi.waitUntil(() => fixture.api.streams[0], WAIT);
    handler.stream.send({ cancelReason: "x".repeat(200_000) });
    handler.stream.end(etcdError("noLeader"));
    const lines = (await response).text.trimEnd().split("\n");
    expect(lines.map((line) => JSON.parse(line))).toMatchObject([
      { result: { cancel_reason: "x".repeat(200_000) } },
      { error: { message: "etcdserver: no leader" } },
    ]);
  });

  it("reject a request that is too large, without waiting for its end", async () => {
    const fixture = await TransportFixture.start();
    const stream = open(fixture, "/v3/kv/put");
    stream.write(`{"value":"${"A".repeat(4 << 20)}`);
    expect((await responseOf(stream)).text).toContain("request is too large");
  });

  it("close only the stream of a stalled request, and count it as a call until then", async () => {
    const fixture = await TransportFixture.start({ maxCalls: 1 });
    const stalled = open(fixture, "/v3/kv/put");
    stalled.write("{");
    const put = () => responseOf(open(fixture, "/v3/kv/put").end("{}"));
    expect((await put()).text).toContain("too many requests");
    fixture.skipSeconds(25);
    await resultOf(stalled);
    await expect.poll(async () => (await put()).status, WAIT).toBe(200);
  });

  it("refuse more than 128 open health checks, but not more than 128 watches", async () => {
    const fixture = await TransportFixture.start();
    for (let count = 0; count < 200; count++) open(fixture, "/v3/watch").end("{}");
    await vi.waitUntil(() => fixture.api.streams.length === 200, WAIT);
    const health = Promise.withResolvers<null>();
    fixture.api.health = () => health.promise;
    const check = () => open(fixture, "/livez", { ":method": "GET" });
    const admitted = Array.from({ length: 128 }, () => responseOf(check()));
    const refused = check();
    await resultOf(refused);
    expect(refused.rstCode).toBe(constants.NGHTTP2_REFUSED_STREAM);
    health.resolve(null);
    for (const response of admitted) expect((await response).status).toBe(200);
    await expect.poll(async () => (await responseOf(check())).status, WAIT).toBe(200);
  });

  it("stop sending a stream that the client does not read", async () => {
    const fixture = await TransportFixture.start();
    const session = connect(fixture.url).on("error", () => {});
    onTestFinished(() => session.destroy());
    const stream = session.request({ ":method": "POST", ":path": "/v3/watch" });
    stream.on("error", () => {}).end("{}");
    const handler = await vi.waitUntil(() => fixture.api.streams[0], WAIT);
    let sentMegabytes = 0;
    const send = (): void => {
      while (sentMegabytes++ < 10 && handler.stream.send({ cancelReason: "x".repeat(1e6) }));
    };
    handler.handleDrain = send;
    send();
    for (let count = 0; count < 30; count++) await fixture.post("/v3/kv/put", "{}");
    expect(sentMegabytes).toBeLessThan(5);
    stream.resume();
    await vi.waitUntil(() => sentMegabytes > 10, WAIT);
  });
});

/** Tests the JSON transport over real connections, with a fake API. */

import { describe, expect, it, vi } from "vitest";
import { etcdError } from "../../../../../src/formats/kv/errors.ts";
import { httpPost, TransportFixture } from "../../../../support/etcd/transport-fixture.ts";

const WAIT = { timeout: 20_000, interval: 5 };
const HEADER =
  '"header":{"cluster_id":"18446744073709551614","member_id":"1","revision":"7","raft_term":"2"}';

describe("a unary JSON call", () => {
  it.each([
    ["/v3/kv/put", "put"],
    ["/v3beta/kv/deleterange", "deleteRange"],
    ["/v3alpha/kv/compaction?x=1", "compact"],
    ["/v3/kv/lease/timetolive", "leaseTimeToLive"],
    ["/v3/kv/lease/revoke", "leaseRevoke"],
    ["/v3/kv/lease/leases", "leaseLeases"],
    ["/v3/cluster/member/list", "memberList"],
  ])("routes %s, and takes an empty body as an empty request", async (path, method) => {
    const fixture = await TransportFixture.start();
    expect(await fixture.post(path, "")).toEqual({ status: 200, text: `{${HEADER}}` });
    expect(fixture.api.calls).toMatchObject([{ method }]);
  });

  it("reports that authentication is off", async () => {
    const fixture = await TransportFixture.start();
    const { text } = await fixture.post("/v3/auth/status", "{}");
    expect(text).toBe(`{${HEADER},"authRevision":"1"}`);
  });

  it.each(["user", "role"])("lists no %s", async (kind) => {
    const fixture = await TransportFixture.start();
    const response = await fixture.post(`/v3/auth/${kind}/list`, "{}");
    expect(response).toEqual({ status: 200, text: `{${HEADER}}` });
  });

  it("passes on the metadata, and ignores what follows the request", async () => {
    const fixture = await TransportFixture.start();
    const headers = { "grpc-metadata-hasleader": "true", "grpc-timeout": "2S" };
    await fixture.post("/v3/lease/grant", ' {"x":"\\"}{","TTL":5} {"TTL', headers);
    expect(fixture.api.calls).toMatchObject([
      { request: { ttl: 5 }, call: { requiresLeader: true, timeoutMs: 2_000 } },
    ]);
  });

  it.each([
    ["compacted", 400],
    ["leaseExists", 400],
    ["leaseNotFound", 404],
    ["noSpace", 429],
    ["timeout", 503],
  ] as const)("reports the error %s with the HTTP status %i", async (name, httpStatus) => {
    const fixture = await TransportFixture.start();
    const error = etcdError(name);
    fixture.api.respond = () => Promise.reject(error);
    const { status, text } = await fixture.post("/v3/kv/put", "{}");
    expect(status).toBe(httpStatus);
    expect(JSON.parse(text)).toEqual({
      error: error.message,
      code: error.status,
      message: error.message,
    });
  });

  it("applies the size limit to the decoded request", async () => {
    const fixture = await TransportFixture.start();
    const put = (size: number) =>
      fixture.post("/v3/kv/put", `{"value":"${Buffer.alloc(size - 4).toString("base64")}"}`);
    expect((await put(1_572_864)).status).toBe(200);
    expect((await put(1_572_865)).text).toContain("etcdserver: request is too large");
    const endless = await fixture.connect(httpPost("/v3/kv/put", "{".repeat(3_145_729), 1e12));
    await vi.waitUntil(() => endless.text.includes("request is too large"), WAIT);
  });

  it("refuses endless white space before a request", async () => {
    const fixture = await TransportFixture.start();
    const endless = await fixture.connect(httpPost("/v3/kv/put", " ".repeat(3_145_729), 1e12));
    await vi.waitUntil(() => endless.text.includes("request is too large"), WAIT);
    expect(endless.text).toMatch(/^HTTP\/1.1 400/);
  });

  it.each([
    ["/v3/kv/put", "{", 400, "unexpected EOF"],
    ["/v3/kv/put", "[]", 400, "must be an object"],
    ["/v3/kv/other", "{}", 404, "Not Found"],
    ["/v3//etcdserverpb.KV/Put", "{}", 404, "Not Found"],
    ["/v2/keys/a", "", 404, "does not support the v2 API"],
    ["/v3/auth/authenticate", "{}", 400, "etcdserver: authentication is not enabled"],
    ["/v3/cluster/member/add", "{}", 501, "raft help members"],
  ])("rejects %s with the body '%s'", async (path, body, status, text) => {
    const fixture = await TransportFixture.start();
    expect(await fixture.post(path, body)).toEqual({ status, text: expect.stringContaining(text) });
    expect(fixture.api.calls).toEqual([]);
  });

  it("tells a proxy that forwards gRPC on HTTP/1.1 to use HTTP/2", async () => {
    const fixture = await TransportFixture.start();
    const headers = { "content-type": "application/grpc" };
    const { text } = await fixture.post("/etcdserverpb.KV/Put", "", headers);
    expect(text).toContain("gRPC needs HTTP/2");
  });

  it.each([
    ["x-forwarded-for", "203.0.113.9", 403],
    ["x-real-ip", "203.0.113.9", 403],
    ["forwarded", "for=203.0.113.9", 403],
    ["x-forwarded-for", "127.0.0.1", 200],
  ])("accepts a proxied request only from this machine (%s: %s)", async (name, value, status) => {
    const fixture = await TransportFixture.start();
    expect((await fixture.post("/v3/lease/grant", "{}", { [name]: value })).status).toBe(status);
  });

  it("rejects every request that a web page on another site can send", async () => {
    const fixture = await TransportFixture.start();
    const attacks: Record<string, string>[] = [
      { origin: "https://example.com", "content-type": "text/plain" },
      { origin: "null" },
      { host: "example.com:2379", origin: "http://example.com:2379" },
    ];
    for (const headers of attacks)
      expect((await fixture.post("/v3/kv/put", "{}", headers)).status).toBe(403);
    expect((await fetch(`${fixture.url}/v3/maintenance/defragment`)).status).toBe(405);
    expect(fixture.api.calls).toEqual([]);
  });

  it.each([
    [
      "an offer to upgrade",
      "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: ",
    ],
    ["an expectation", "Expect: 100-continue"],
    ["a request to close", "Connection: close"],
  ])("serves a request with %s", async (_, headers) => {
    const fixture = await TransportFixture.start();
    const request = httpPost("/v3/lease/grant", '{"TTL":5}').replace("\r\n", `\r\n${headers}\r\n`);
    const connection = await fixture.connect(request);
    await vi.waitUntil(() => connection.text.includes(HEADER), WAIT);
    expect(fixture.api.calls).toMatchObject([{ request: { ttl: 5 } }]);
  });

  it("runs pipelined requests one after the other", async () => {
    const fixture = await TransportFixture.start();
    const put = Promise.withResolvers<object>();
    fixture.api.respond = (method) => (method === "put" ? put.promise : { count: 1 });
    const connection = await fixture.connect(
      httpPost("/v3/kv/put", "{}") + httpPost("/v3/kv/range", "{}"),
    );
    await vi.waitUntil(() => fixture.api.calls.length > 0, WAIT);
    await fixture.post("/v3/kv/txn", "{}");
    put.resolve({});
    await vi.waitUntil(() => connection.text.endsWith('"count":"1"}'), WAIT);
    expect(fixture.api.calls.map(({ method }) => method)).toEqual(["put", "txn", "range"]);
  });

  it("closes a connection that pipelines too many requests", async () => {
    const fixture = await TransportFixture.start();
    fixture.api.respond = () => new Promise(() => {});
    const connection = await fixture.connect(httpPost("/v3/kv/put", "{}").repeat(200));
    await vi.waitUntil(() => connection.isClosed, WAIT);
  });
});

describe("a JSON stream", () => {
  it("takes several requests, stays open after the body, and sends one chunk per line", async () => {
    const fixture = await TransportFixture.start();
    const body = '{"ID":1}{"ID":2}\n{"ID":3} garbage';
    const connection = await fixture.connect(httpPost("/v3/lease/keepalive", body));
    await vi.waitUntil(() => fixture.api.streams[0]?.hasRequestsEnded, WAIT);
    const handler = fixture.api.streams[0]!;
    expect(handler.requests).toEqual([{ id: 1n }, { id: 2n }, { id: 3n }]);
    handler.stream.send({ id: 1n });
    handler.stream.send({ id: 2n });
    const chunks = '16\r\n{"result":{"ID":"1"}}\n\r\n16\r\n{"result":{"ID":"2"}}\n\r\n';
    await vi.waitUntil(() => connection.text.endsWith(chunks), WAIT);
    connection.socket.destroy();
    await vi.waitUntil(() => handler.closes === 1, WAIT);
  });

  it("responds while the body is still arriving", async () => {
    const fixture = await TransportFixture.start();
    fixture.api.onStream = (handler) =>
      (handler.handleRequest = () => void handler.stream.send({}));
    const connection = await fixture.connect(httpPost("/v3/watch", "{}\n", 100));
    await vi.waitUntil(() => connection.text.includes('{"result":{}}'), WAIT);
    fixture.skipSeconds(60);
    connection.socket.write("{}");
    await vi.waitUntil(() => connection.text.split("result").length === 3, WAIT);
  });

  it("reports an error in its last line, and in the HTTP status if that is the first", async () => {
    const fixture = await TransportFixture.start();
    const line =
      '{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: no leader",' +
      '"http_status":"Service Unavailable","code":14}}\n';
    fixture.api.onStream = ({ stream }) => {
      if (fixture.api.streams.length === 2) stream.send({});
      stream.end(etcdError("noLeader"));
    };
    expect(await fixture.post("/v3/watch", "{}")).toEqual({ status: 503, text: line });
    const text = `{"result":{}}\n${line}`;
    expect(await fixture.post("/v3/watch", "{}")).toEqual({ status: 200, text });
  });

  it("holds back the server while the client does not read", async () => {
    const fixture = await TransportFixture.start();
    const { socket } = await fixture.connect(httpPost("/v3/watch", "{}"));
    socket.pause();
    const handler = await vi.waitUntil(() => fixture.api.streams[0], WAIT);
    const response = { cancelReason: "x".repeat(1e6) };
    let sentMegabytes = 0;
    const send = (): void => {
      while (sentMegabytes++ < 40 && handler.stream.send(response));
    };
    handler.handleDrain = send;
    send();
    for (let count = 0; count < 30; count++) await fixture.post("/v3/kv/put", "{}");
    expect(sentMegabytes).toBeLessThan(25);
    socket.removeAllListeners("data").resume();
    await vi.waitUntil(() => sentMegabytes > 40, WAIT);
  });
});

describe("the monitoring paths", () => {
  it.each([
    ["/version", 200, '{"etcdserver":"3.6.18","etcdcluster":"3.6.0","storage":"3.5.0"}'],
    ["/health", 503, '{"health":"false","reason":"no leader"}'],
    ["/health?serializable=true", 200, '{"health":"true","reason":""}'],
    ["/livez", 200, "ok\n"],
    ["/livez?verbose", 200, "[+]serializable_read ok\nok\n"],
    ["/readyz/linearizable_read", 503, "[-]linearizable_read failed: no leader\n"],
    ["/readyz?exclude=linearizable_read", 200, "ok\n"],
    ["/readyz/non_learner", 200, "ok\n"],
    ["/readyz/other", 404, "404 page not found\n"],
  ])("serve %s to any Host while there is no leader", async (path, status, text) => {
    const fixture = await TransportFixture.start();
    fixture.api.healthProblem = "no leader";
    const response = await fetch(fixture.url + path, { headers: { host: "example.com" } });
    expect([response.status, await response.text()]).toEqual([status, text]);
  });
});

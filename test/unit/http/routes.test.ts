/**
 * Tests the responses of the HTTP gateway's routes, using an in-memory log instead of a cluster.
 */

import { describe, expect, it } from "vitest";
import { RaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import { createHandler } from "../../../src/http/gateway.ts";
import { TransferBudget } from "../../../src/http/transfer-budget.ts";
import { systemClock } from "../../../src/base/os/clock.ts";
import { FakeLogClient } from "../../support/http/fake-log-client.ts";

function createFixture(clock = systemClock) {
  const log = new FakeLogClient();
  const options = { client: log, kv: null, node: null, token: null, version: "1.0.0", clock };
  const handle = createHandler(options, new TransferBudget(), new AbortController().signal);
  const exchange = { isActive: () => true, setIdleTimeout: () => {} };
  const request = (path: string, init?: RequestInit): Promise<Response> =>
    handle(new Request(`http://localhost${path}`, init), "127.0.0.1", exchange);
  const post = (
    body: string | Uint8Array<ArrayBuffer>,
    headers: Record<string, string> = {},
    query = "",
  ) => request(`/log${query}`, { method: "POST", body, headers });
  return { log, request, post };
}

const NDJSON = { "content-type": "application/x-ndjson" };

describe("POST /log", () => {
  it("appends the request body unchanged, with the options from the headers and the query string", async () => {
    const { log, post } = createFixture();
    const bytes = Uint8Array.of(0, 10, 255);
    const response = await post(bytes, { "idempotency-key": "order-17" }, "?if-last=0");
    expect(await response.text()).toBe(
      '{"index":1,"count":1,"term":1,"timeMs":5,"duplicate":false}\n',
    );
    expect(log.entries[0]?.bytes).toEqual(bytes);
    expect(log.sendOptions).toEqual([{ ifLast: 0, requestId: "order-17" }]);
  });

  it.each([
    ["a\nb\n", ["a", "b"]],
    ["a\r\n\n{}", ["a", "", "{}"]],
    ["\n", [""]],
  ])("appends each line of an NDJSON body as a separate entry: %j", async (body, entries) => {
    const { log, post } = createFixture();
    const position = { index: 1, count: entries.length };
    expect(await (await post(body, NDJSON)).json()).toMatchObject(position);
    expect(log.entries.map(({ bytes }) => new TextDecoder().decode(bytes))).toEqual(entries);
  });

  it.each([
    ["an empty body", "", {}, "", 400],
    ["an empty Idempotency-Key", "a", { "idempotency-key": "" }, "", 400],
    ["a long Idempotency-Key", "a", { "idempotency-key": "k".repeat(1_025) }, "", 400],
    ["an unknown query parameter", "a", {}, "?iflast=3", 400],
    ["a negative if-last index", "a", {}, "?if-last=-1", 400],
    ["an entry that is too large", "a".repeat(2_097_153), {}, "", 413],
    ["too many entries", "\n".repeat(16_385), NDJSON, "", 413],
    ["a repeated query parameter", "a", {}, "?if-last=0&if-last=7", 400],
    [
      "an Idempotency-Key in the format of generated request IDs",
      "a",
      { "idempotency-key": "0123456789abcdef-2-5" },
      "",
      400,
    ],
    ["a compressed body", "a", { "content-encoding": "identity, br" }, "", 415],
    ["a Content-Range header", "a", { "content-range": "bytes 0-0/2" }, "", 400],
    ["a multipart body", "a", { "content-type": "Multipart/form-data; boundary=x" }, "", 415],
    [
      "a body in UTF-16",
      "a\0",
      { "content-type": 'application/x-ndjson; charset="UTF-16LE"' },
      "",
      415,
    ],
    [
      "non-ASCII text in Latin-1",
      "é",
      { "content-type": "text/plain;charset=ISO-8859-1" },
      "",
      415,
    ],
    ["an unknown charset", "a", { "content-type": "text/plain; charset=x" }, "", 415],
    ["an unknown Expect header", "a", { expect: "202-accepted" }, "", 417],
    ["an If-Match header", "a", { "if-match": '"7"' }, "", 412],
    ["the header If-None-Match: *", "a", { "if-none-match": "*" }, "", 412],
    [
      "an If-Unmodified-Since header",
      "a",
      { "if-unmodified-since": new Date(0).toUTCString() },
      "",
      412,
    ],
  ])(
    "rejects an invalid request and appends nothing: %s",
    async (_, body, headers, query, status) => {
      const { log, post } = createFixture();
      const response = await post(body, headers, query);
      expect(response.status).toBe(status);
      expect(response.headers.get("content-type")).toBe("application/problem+json");
      expect(await response.json()).toEqual({ status, detail: expect.any(String) });
      expect(log.entries).toEqual([]);
    },
  );

  it.each([
    [{ "content-type": "Application/X-NDJSON; charset=UTF-8" }, 2],
    [{ "content-type": "application/jsonl" }, 2],
    [{ "content-type": "application/x-ndjson-patch" }, 1],
    [{ "content-type": "application/x-www-form-urlencoded" }, 1],
    [{ "content-type": "text/plain; charset=ISO-8859-1" }, 1],
    [{ "content-encoding": "identity", expect: "100-Continue", "if-match": "*" }, 1],
  ])(
    "splits the body into one entry per line only if the content type is JSON Lines (headers: %j, entries: %i)",
    async (headers, count) => {
      const { log, post } = createFixture();
      expect(await (await post("a=%20+\nb", headers)).json()).toMatchObject({ count });
      expect(log.entries.map(({ bytes }) => Buffer.from(bytes)).join("\n")).toBe("a=%20+\nb");
    },
  );

  it.each([
    ["drops the UTF-8 mark before lines", NDJSON, "efbbbf610d0a620d63", ["61", "620d63"]],
    ["keeps lines in Latin-1", NDJSON, "e90aff", ["e9", "ff"]],
    ["keeps the UTF-8 mark of a plain body", {}, "efbbbf61", ["efbbbf61"]],
    ["keeps a plain body in UTF-16", {}, "fffe61000a00", ["fffe61000a00"]],
  ])("%s", async (_, headers, body, entries) => {
    const { log, post } = createFixture();
    await post(Buffer.from(body, "hex"), headers);
    expect(log.entries.map(({ bytes }) => Buffer.from(bytes).toString("hex"))).toEqual(entries);
  });

  it("refuses lines that start with the byte order mark of UTF-16", async () => {
    const { log, post } = createFixture();
    const response = await post(Buffer.from("\uFEFFa\nb", "utf16le"), NDJSON);
    expect([response.status, log.entries]).toEqual([415, []]);
    expect(await response.text()).toContain("UTF-16");
  });

  it("responds with 504 if the outcome of an append without an Idempotency-Key is unknown", async () => {
    const { log, post } = createFixture();
    log.nextError = outcomeUnknownError("unknown", { requestId: "0123456789abcdef-2-5" });
    const detail = expect.stringContaining("no Idempotency-Key");
    expect(await (await post("a")).json()).toEqual({ status: 504, detail });
  });

  it("appends nothing if no leader is available to confirm the cluster ID in the request", async () => {
    const { log, post } = createFixture();
    log.clusterId = null;
    log.nextError = new RaftError("NO_RESPONSE", "no leader");
    expect((await post("a", { "raft-cluster-id": "c1".repeat(16) })).status).toBe(503);
    expect(log.entries).toEqual([]);
  });

  const trimmed = { details: { requestedIndex: 1, firstIndex: 41_000 } };
  it.each([
    [new RaftError("SOCKET_FAILED", "no socket"), 503, {}],
    [new RaftError("NO_RESPONSE", "no leader", { advice: "Safe to send again." }), 503, {}],
    [outcomeUnknownError("unknown", { requestId: "9f-1-2s" }), 504, { requestId: "9f-1-2s" }],
    [new RaftError("CORRUPT_LOG", "corrupt"), 500, {}],
    [
      new RaftError("LAST_INDEX_MISMATCH", "is at index 42", { details: { lastIndex: 42 } }),
      412,
      { lastIndex: 42 },
    ],
    [new RaftError("LEASE_LOST", "vip is another's", { requestId: "x" }), 412, { requestId: "x" }],
    [new RaftError("REQUEST_ID_REUSED", "other text", { requestId: "x" }), 422, { requestId: "x" }],
    [
      new RaftError("TRIMMED", "entries before index 41000 have been trimmed", trimmed),
      410,
      { first: 41_000 },
    ],
    [new RaftError("REJECTED", "two clusters"), 409, {}],
    [new Error("two and two are five"), 500, {}],
  ])(
    "responds to a failed append with the matching HTTP status (error: '%s', status: %i)",
    async (failure, status, fields) => {
      const { log, post } = createFixture();
      log.nextError = failure;
      const response = await post("a");
      expect(response.status).toBe(status);
      expect(response.headers.get("retry-after")).toBe(status === 503 ? "1" : null);
      const detail = expect.stringMatching(new RegExp(failure.message.split("\n")[0]!, "i"));
      expect(await response.json()).toEqual({ status, detail, ...fields });
    },
  );
});

describe("GET /log", () => {
  it("returns the client entries as JSON Lines, with the next index in the Raft-Next header", async () => {
    const { log, request } = createFixture();
    log.append("noop", "");
    log.append("entry", "olá", Uint8Array.of(255));
    log.append("noop", "");
    const response = await request("/log");
    expect(await response.text()).toBe(
      [
        '{"index":2,"term":1,"timeMs":5,"entry":"olá"}\n',
        '{"index":3,"term":1,"timeMs":5,"base64":"/w=="}\n',
      ].join(""),
    );
    expect(response.headers.get("raft-next")).toBe("5");
    const rest = await request("/log?from=4");
    expect([await rest.text(), rest.headers.get("raft-next")]).toEqual(["", "5"]);
  });

  it("returns at most 1,000 entries or 1 MiB per response", async () => {
    const { log, request } = createFixture();
    log.append("entry", ...Array.from({ length: 2_500 }, (_, index) => `${index}`));
    log.append("entry", ...Array.from({ length: 5 }, () => "x".repeat(400_000)));
    const sizes: number[] = [];
    let from = "1";
    for (let text = "?"; text !== "";) {
      const response = await request(`/log?from=${from}`);
      from = response.headers.get("raft-next") ?? "";
      text = await response.text();
      sizes.push(text.split("\n").length - 1);
    }
    expect(sizes).toEqual([1_000, 1_000, 502, 2, 1, 0]);
    expect(from).toBe("2506");
  });

  it("waits up to the requested time for a new entry before returning an empty response", async () => {
    const { log, request } = createFixture();
    log.append("entry", "a");
    const waiting = request("/log?from=2&wait=20s");
    await new Promise((resolve) => void setTimeout(resolve, 20));
    log.append("noop", "");
    log.append("entry", "b");
    expect(await (await waiting).text()).toMatch(/^\{"index":3,.*"b"\}\n$/);
    const timedOut = await request("/log?from=4&wait=20ms");
    expect([timedOut.status, await timedOut.text(), timedOut.headers.get("raft-next")]).toEqual([
      200,
      "",
      "4",
    ]);
  });

  it("sends spaces as a keep-alive while a client is waiting for new entries", async () => {
    const { log, request } = createFixture({
      ...systemClock,
      after: (_, run) => systemClock.after(1, run),
    });
    const reader = (await request("/log?follow=1")).body!.getReader();
    const read = async () => new TextDecoder().decode((await reader.read()).value);
    expect([await read(), await read(), await read()]).toEqual([" ", " ", " "]);
    log.append("entry", "a");
    let text = "";
    while (!text.endsWith("\n")) text += await read();
    expect(JSON.parse(text)).toMatchObject({ entry: "a" });
    await reader.cancel();
  });

  it("ends a stream that fails with the index after the last entry that it has sent", async () => {
    const { log, request } = createFixture();
    log.append("entry", "a");
    const reader = (await request("/log?follow=1")).body!.getReader();
    const read = async (): Promise<unknown> =>
      JSON.parse(new TextDecoder().decode((await reader.read()).value));
    expect(await read()).toMatchObject({ index: 1 });
    log.append("entry", "b");
    expect(await read()).toMatchObject({ index: 2 });
    const lastLine = read();
    // The stream performs no I/O, so it waits for the next entry after one event-loop iteration.
    await new Promise<void>((resolve) => systemClock.defer(resolve));
    log.failWaitingReads(new RaftError("NO_RESPONSE", "no leader"));
    expect(await lastLine).toMatchObject({ status: 503, next: 3 });
  });

  it.each(["from=0", "wait=30", "follow=yes", "n=3"])(
    "rejects an invalid query with 400: %s",
    async (query) => expect((await createFixture().request(`/log?${query}`)).status).toBe(400),
  );
});

describe("GET /log/INDEX", () => {
  it("returns the entry's bytes, 404 if no client appended an entry at the index, or 400 if the index is invalid", async () => {
    const { log, request } = createFixture();
    log.append("noop", "");
    log.append("entry", Uint8Array.of(0, 255));
    expect(new Uint8Array(await (await request("/log/2")).arrayBuffer())).toEqual(
      Uint8Array.of(0, 255),
    );
    const statuses = ["/log/1", "/log/3", "/log/x"].map(
      async (path) => (await request(path)).status,
    );
    expect(await Promise.all(statuses)).toEqual([404, 404, 400]);
  });
});

describe("the router of the HTTP gateway", () => {
  it("serves /leader, /metrics and the health checks, but not /status, if the gateway runs without a node", async () => {
    const { log, request } = createFixture();
    expect(await (await request("/leader")).json()).toEqual({
      id: 2,
      address: "10.0.0.5:7402",
      term: 7,
    });
    expect((await request("/livez")).status).toBe(200);
    expect((await request("/readyz")).status).toBe(200);
    log.nextError = new RaftError("NO_RESPONSE", "no leader");
    expect((await request("/readyz")).status).toBe(503);
    expect((await request("/status")).status).toBe(404);
    expect(await (await request("/metrics")).text()).toMatch(
      /^raft_build_info\{version="1.0.0"\} 1$/m,
    );
  });

  it("reports a node without a quorum as live but not ready", async () => {
    const { log, request } = createFixture();
    log.hasQuorum = false;
    expect((await request("/livez")).status).toBe(200);
    expect((await request("/readyz")).status).toBe(503);
  });

  it.each([
    ["PUT", "/log", "POST, GET, HEAD, OPTIONS"],
    ["DELETE", "/log/3", "GET, HEAD, OPTIONS"],
    ["POST", "/livez", "GET, HEAD, OPTIONS"],
  ])(
    "rejects an unsupported method with 405 and lists the allowed methods: %s %s",
    async (method, path, allowed) => {
      const response = await createFixture().request(path, { method });
      expect([response.status, response.headers.get("allow")]).toEqual([405, allowed]);
      expect(await response.json()).toEqual({
        status: 405,
        detail: expect.stringContaining(method),
      });
    },
  );

  it("responds to OPTIONS with the allowed methods, except that health checks return 503 without a leader", async () => {
    const { log, request } = createFixture();
    const { status, headers } = await request("/log", { method: "OPTIONS" });
    expect([status, headers.get("allow")]).toEqual([204, "POST, GET, HEAD, OPTIONS"]);
    for (const path of ["/", "/readyz"]) {
      log.nextError = new RaftError("NO_RESPONSE", "no leader");
      expect((await request(path, { method: "OPTIONS" })).status).toBe(503);
    }
  });

  it("responds to an unknown path with 404 and lists the available paths", async () => {
    const response = await createFixture().request("/else");
    expect(response.status).toBe(404);
    expect(await response.text()).toMatch(
      /\/else does not exist.* \/log, \/log\/INDEX, .* and \/metrics/,
    );
  });
});

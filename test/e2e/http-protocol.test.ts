/** Tests the HTTP gateway with unusual requests and with bearer tokens. */

import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { noProcReason } from "../bench/process-use.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import type { RunningProcess } from "../support/e2e/cluster-fixture.ts";
import { until, ProcessFixture, createFixture } from "../support/e2e/cluster-fixture.ts";
import type { GatewayClient } from "../support/e2e/http-fixture.ts";
import { startWithGateway } from "../support/e2e/http-fixture.ts";
import { createLan, noLanReason } from "../support/e2e/lan-fixture.ts";

const NDJSON = { "content-type": "application/x-ndjson" };

let fixture: ProcessFixture;
let api: GatewayClient;
beforeAll(async () => {
  fixture = new ProcessFixture();
  ({ api } = await startWithGateway(fixture));
});
afterAll(() => fixture.end());

describe("the HTTP gateway", () => {
  it.each([
    "OPTIONS / HTTP/1.0",
    "OPTIONS /readyz HTTP/1.0",
    "GET /metrics HTTP/1.0",
    "GET /log?from=1 HTTP/1.0",
    "GET /log?from=1 HTTP/1.0\r\nHost: localhost:99999",
    "GET http://localhost/log?from=1 HTTP/1.1\r\nHost: localhost\r\nConnection: close",
  ])("accepts an unusual but valid request: %j", async (requestStart) => {
    expect(await api.exchange(`${requestStart}\r\n\r\n`)).toMatch(/^HTTP\/1.1 200 /);
  });

  it("decodes a legacy charset, although the executable is trimmed", async () => {
    const headers = { "content-type": "text/plain; charset=shift_jis" };
    expect(await api.post("only ASCII", headers)).toMatchObject({ status: 200 });
    expect(await api.post(Uint8Array.of(0x82, 0xa0), headers)).toMatchObject({ status: 415 });
  });

  it("appends nothing for a compressed or truncated body", async () => {
    const { index } = await api.post("before");
    const headers = { ...NDJSON, "content-encoding": "gzip" };
    expect(await api.post(gzipSync("a\nb\n"), headers)).toMatchObject({ status: 415 });
    const requestStart = "POST /log HTTP/1.1\r\nHost: localhost\r\n";
    const coded = `${requestStart}Transfer-Encoding: gzip, chunked\r\n\r\n1\r\na\r\n0\r\n\r\n`;
    expect(await api.exchange(coded)).toMatch(/^HTTP\/1.1 (400|501) /);
    for (const rest of [
      "Content-Length: 5\r\n\r\nab",
      "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n",
    ]) {
      const socket = api.open(requestStart + rest).resume();
      socket.end();
      await until("the connection is closed", () => socket.closed);
    }
    const chunked = "Transfer-Encoding: chunked\r\n\r\n2\r\naf\r\n3\r\nter\r\n0\r\n\r\n";
    await api.exchange(`${requestStart}Connection: close\r\n${chunked}`);
    expect(await fixture.mustRun(["log", "--raw", "--from", String(index)])).toBe(
      "before\nafter\n",
    );
  });

  it.each([
    ["a Content-Length that counts characters", "Content-Length: 5\r\n\r\nhéllö"],
    ["a trailer field", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nX-Sum: 1\r\n\r\n"],
  ])("acknowledges the entry that it appends if a request has %s", async (_, rest) => {
    const { index } = await api.post("before");
    const requestStart = "POST /log HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";
    expect(await api.exchange(requestStart + rest)).toMatch(/^HTTP\/1.1 200 /);
    expect(await api.post("after")).toMatchObject({ index: index + 2 });
  });

  it.each([
    ["a chunk that is too long", "Transfer-Encoding: chunked\r\n\r\n1\r\nab\r\n0\r\n\r\n"],
    ["an invalid trailer", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nX \u0001\r\n\r\n"],
  ])(
    "responds with 400 and appends nothing if a request is malformed (it has %s)",
    async (_, rest) => {
      const { index } = await api.post("before");
      const response = await api.exchange(`POST /log HTTP/1.1\r\nHost: localhost\r\n${rest}`);
      expect(response).toMatch(/^HTTP\/1.1 400 /);
      expect(await api.post("after")).toMatchObject({ index: index + 1 });
    },
  );

  it("enforces the body size limit even if the Content-Length header appears twice", async () => {
    const requestStart = "POST /log HTTP/1.0\r\n";
    const twice = (length: number): string => `Content-Length: ${length}\r\n`.repeat(2);
    expect(await api.exchange(`${requestStart}${twice(2)}\r\nab`)).toMatch(/^HTTP\/1.1 200 /);
    const [response] = await once(api.open(`${requestStart}${twice(1e9)}\r\nab`), "data");
    expect(String(response)).toMatch(/^HTTP\/1.1 413 /);
  });

  it("responds to a HEAD request for an entry with the entry's Content-Length", async () => {
    const { index } = await api.post("12345");
    const response = await api.exchange(`HEAD /log/${index} HTTP/1.0\r\n\r\n`);
    expect(response).toMatch(/^HTTP\/1.1 200 .*\r\ncontent-length: 5\r\n(.+\r\n)?\r\n$/is);
  });
});

const noNamespace = noLanReason ?? noProcReason();
if (noNamespace !== null) console.warn(`skipped: HTTP between two machines (${noNamespace})`);

describe("GET /log/INDEX", () => {
  it("returns the right entry to each of many concurrent readers", async () => {
    // The large entries push the first ones out of the node's cache, and exceed one response.
    const large = Array.from({ length: 16 }, (_, i) => String(i % 10).repeat(1_000_000));
    const small = Array.from({ length: 40 }, (_, i) => (i === 7 ? "" : `entry ${i}`));
    const { index } = await api.post(small.join("\n"), NDJSON);
    for (const entry of large) await api.post(entry);
    await api.post(small.join("\n"), NDJSON);
    const entries = [...small, ...large, ...small];
    const client = await fixture.client({ timeoutMs: 30_000 });
    const indexes = [1, ...entries.map((_, i) => index + i), index + entries.length];
    const read = await Promise.all(indexes.map((entryIndex) => client.entry(entryIndex)));
    const texts = read.map((bytes) => bytes && Buffer.from(bytes).toString());
    const summary = (text: string | null) => text && `${text.slice(0, 10)} ${text.length}`;
    expect(texts.map(summary)).toEqual([null, ...entries, null].map(summary));
    expect(await (await api.fetch(`/log/${index + 7}`)).text()).toBe("");
  });

  it.skipIf(noNamespace !== null)(
    "fetches only the requested entry from the node, not the entry's whole batch",
    async () => {
      const [host] = createLan(1);
      const node = host!.up(1, "--size", "1", "--http", "8080");
      await node.ready();
      const entries = Array.from({ length: 2_000 }, (_, i) => String(i).padStart(100, "0"));
      const lines = ["-H", "Content-Type: application/x-ndjson", "--data-binary", "@-"];
      await curlOn(node, [...lines, "http://127.0.0.1:8080/log"], entries.join("\n"));
      const loopbackBytes = (): number =>
        Number(/lo:\s*(\d+)/.exec(readFileSync(`/proc/${node.pid}/net/dev`, "utf8"))![1]);
      const before = loopbackBytes();
      const text = await curlOn(node, ["http://127.0.0.1:8080/log/[502-601]"]);
      expect(text).toBe(entries.slice(500, 600).join(""));
      expect((loopbackBytes() - before) / 100).toBeLessThan(5_000);
    },
  );
});

/** Runs curl in the network namespace of `node`, and returns its output. */
async function curlOn(node: RunningProcess, args: readonly string[], input = ""): Promise<string> {
  const command = ["nsenter", `--net=/proc/${node.pid}/ns/net`, "curl", "-s", "--noproxy", "*"];
  return Bun.spawn([...command, ...args], { stdin: new Blob([input]) }).stdout.text();
}

describe("--http-token-file", () => {
  const bearer = { authorization: "Bearer s3cret" };
  const writeToken = ({ directory }: ProcessFixture, text = "s3cret\n"): string => {
    writeFileSync(join(directory, "token"), text, { mode: 0o600 });
    return join(directory, "token");
  };

  it("makes the HTTP gateway require a bearer token, except on the monitoring endpoints", async () => {
    const keyed = createFixture();
    const keyFile = ["--key-file", "raft.key"];
    await keyed.mustRun(["key", "new", ...keyFile]);
    const flags = [...keyFile, "--http-token-file", writeToken(keyed)];
    const { api: guarded, node } = await startWithGateway(keyed, ...flags);
    expect(await guarded.post("forged")).toMatchObject({ status: 401 });
    const { index } = await guarded.post("secret", bearer);
    for (const path of ["/log", `/log/${index}`, "/leader", "/cluster"])
      expect([await guarded.status(path), await guarded.status(path, bearer)]).toEqual([401, 200]);
    expect(await guarded.status("/metrics")).toBe(200);
    expect(await keyed.mustRun(["log", "--raw", ...keyFile])).toBe("secret\n");
    expect(node.lines.join("\n")).not.toMatch(/http\.insecure|s3cret/);
  });

  it("is rejected without --http, or if the file is missing or contains no token", async () => {
    const unstarted = createFixture();
    const up = ["up", "--id", "1", "--http-token-file"];
    await expectFailure(unstarted, [...up, writeToken(unstarted)], 2, /no effect without --http/);
    await expectFailure(unstarted, [...up, "missing", "--http", "1"], 2, /does not exist/);
    await expectFailure(
      unstarted,
      ["http", "1", "--http-token-file", writeToken(unstarted, "\n")],
      2,
      /one line/,
    );
  });

  it.skipIf(noNamespace !== null)(
    "lets clients on other machines access the log through the HTTP gateway if they send the token",
    async () => {
      const [server, other] = createLan(2);
      const flags = ["--http", "0.0.0.0:8080", "--http-token-file", writeToken(server!)];
      const node = server!.up(1, "--size", "1", "--http-kv", ...flags);
      const tokenless = other!.start(["http", "0.0.0.0:8080"]);
      await node.ready();
      const [, logUrl = ""] = await node.waitForLine(/127.0.0.1:8080\/log and (\S+)/);
      const [, metricsUrl = ""] = await tokenless.waitForLine(/serving metrics at (\S+)/);
      const status = ["-o", "/dev/null", "-w", "%{http_code}"];
      const withToken = ["-H", "Authorization: Bearer s3cret", "-H", "Host: raft.example.org"];
      expect(await curlOn(tokenless, [...status, ...withToken, "-d", "x", logUrl])).toBe("200");
      expect(await curlOn(tokenless, [...status, logUrl])).toBe("401");
      expect(await curlOn(node, [...status, "-0", "-H", "Host:", metricsUrl])).toBe("200");
      expect(await curlOn(node, [...status, metricsUrl.replace("metrics", "log")])).toBe("403");

      const lockUrl = logUrl.replace(/log$/, "locks/a?ttl=600s");
      const acquire = () => curlOn(tokenless, [...withToken, "-X", "POST", lockUrl]);
      await until("the lock is held", async () => (await acquire()).includes('"status":423'));
      expect(JSON.parse(await acquire()).holder).toMatch(
        RegExp(`^an HTTP client of \\S+, from ${new URL(metricsUrl).hostname}$`),
      );
    },
  );
});

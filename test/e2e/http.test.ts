/**
 * Tests the HTTP API with the guide's examples, with ordinary clients, and with slow, broken or
 * hostile clients. Most tests share one three-node cluster, in which node 1 runs the gateway.
 */

import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { HttpClient } from "../bench/against/http-client.ts";
import { freePorts } from "../bench/free-ports.ts";
import { LibraryLoad } from "../bench/library-load.ts";
import { processUse } from "../bench/process-use.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import {
  RunningProcess,
  until,
  ProcessFixture,
  createFixture,
} from "../support/e2e/cluster-fixture.ts";
import { gatewayPid, startWithGateway } from "../support/e2e/http-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";

const NDJSON = { "content-type": "application/x-ndjson" };

let fixture: ProcessFixture;
let port = 0;
let logUrl = "";
beforeAll(async () => {
  fixture = new ProcessFixture();
  [port = 0] = await freePorts(1);
  logUrl = `http://127.0.0.1:${port}/log`;
  fixture.up(1, "--http", String(port));
  for (const id of [2, 3]) fixture.up(id);
  await fixture.ready();
});
afterAll(() => fixture.end());

async function post(body: string, headers: Record<string, string> = {}, query = "") {
  const response = await fetch(logUrl + query, { method: "POST", body, headers });
  const payload = (await response.json()) as { index: number; duplicate: boolean; detail: string };
  return { status: response.status, ...payload };
}

describe("the examples in `raft help http`", () => {
  const text = readFileSync(fileURLToPath(new URL("../../src/docs/http.md", import.meta.url)));
  const programOf = (heading: string): string => {
    const [, section = ""] = text.toString().split(`\n### ${heading}\n`);
    return /^```\w+\n([^]*?)^```/m.exec(section)![1]!.replaceAll("8080", `${port}`);
  };

  const hasCurl = Bun.which("curl") !== null;
  const sessions = text.toString().match(/(?<=^```console\n)[^]*?(?=^```)/gm) ?? [];
  const examples = [...sessions.join("").matchAll(/^\$ (.*(?:\n {4}.*)*)\n([^$]*)/gm)];

  /** Runs the examples that name `shownPort` against `actualPort`, and returns their number. */
  function expectShownOutput(fresh: ProcessFixture, shownPort: number, actualPort: number): number {
    const normalize = (output: string): string =>
      output
        .trim()
        .replace(/("timeMs":|"term":|127\.0\.0\.1:)\d+/g, "$1N")
        .replace(fresh.cluster, "raft");
    const selected = examples.filter(([, command]) => command!.includes(`:${shownPort}/`));
    for (const [, command = "", shown = ""] of selected) {
      const script = command.replace(String(shownPort), String(actualPort));
      const { stdout } = spawnSync("sh", ["-c", script], { encoding: "utf8", env: fresh.env });
      // Three dots stand for text that the guide omits.
      const parts = normalize(shown).split("...");
      const pattern = parts.map((part) => RegExp.escape(part)).join(".*");
      expect(normalize(stdout), command).toMatch(new RegExp(`^${pattern}$`));
    }
    return selected.length;
  }

  it.skipIf(!hasCurl)("show the actual output of every curl command for the gateway", async () => {
    const fresh = createFixture();
    const { api } = await startWithGateway(fresh, "--http-kv");
    // The next test runs the remaining example.
    expect(expectShownOutput(fresh, 8080, api.port)).toBe(examples.length - 1);
    const follow = programOf("Follow keys").replace(`:${port}/`, `:${api.port}/`);
    const curl = fresh.start(["-c", `exec ${follow}`], { program: "sh" });
    await curl.waitForLine(/"put"/);
    const shown = text.toString().match(/^\{"type".*/gm)!;
    const starts = shown.map((line) => expect.stringContaining(line.split("...")[0]!) as string);
    expect(curl.stdoutLines).toEqual(starts);
  });

  it.skipIf(!hasCurl)("show how curl reads a key through the etcd port", async () => {
    const { fixture: fresh, server } = await startEtcdCluster(createFixture(), 1);
    await fresh.mustRun(["kv", "put", "color", "blue"]);
    expect(expectShownOutput(fresh, 2379, server(1).port)).toBe(1);
  });

  it.skipIf(Bun.which("python3") === null)(
    "include a working program that appends an entry and receives the next one",
    async () => {
      const args = ["-u", "-c", programOf("An example program")];
      const running = new RunningProcess(
        spawn("python3", args, { cwd: fixture.directory, stdio: "pipe" }),
      );
      onTestFinished(() => running.kill());
      await running.waitForLine(/'entry': 'hello from Python'/, 60_000);
      await post("the next entry");
      await running.waitForLine(/the next entry/);
    },
  );
});

describe("the HTTP API", () => {
  it("appends a retried request only once, even across a leader change", async () => {
    const key = { "idempotency-key": "invoice 17" };
    const first = await post("paid", key);
    expect(first).toMatchObject({ status: 200, duplicate: false });
    await fixture.runUntil(["transfer-leader"], 0);
    expect(await post("paid", key)).toEqual({ ...first, duplicate: true });
    expect(await post("paid twice", key)).toMatchObject({ status: 422 });
    const { index } = first;
    expect(await post("late", {}, "?if-last=1")).toMatchObject({ status: 412, lastIndex: index });
    expect(await (await fetch(`${logUrl}/${index}`)).text()).toBe("paid");
    expect(await fixture.mustRun(["log", "--from", String(index)])).toBe(`${index}  paid\n`);
  });

  it("can be served by a separate raft http process that runs no node", async () => {
    const [other] = await freePorts(1);
    const gateway = fixture.start(["http", String(other)]);
    await gateway.waitForLine(/serving the log of cluster ".*" at http/);
    const base = `http://127.0.0.1:${other}`;
    const getJson = async (path: string) => (await (await fetch(base + path)).json()) as object;
    const cluster = { voters: 3, healthy: true, cluster: fixture.cluster };
    expect(await getJson("/cluster")).toMatchObject(cluster);
    expect(await getJson("/leader")).toMatchObject(await fixture.leader());
    expect((await fetch(`${base}/readyz`)).status).toBe(200);
    expect((await fetch(`${base}/status`)).status).toBe(404);
    await expectFailure(fixture, ["http", String(other)], 8, /the port is already in use/);
    expect(await gateway.stop("SIGINT")).toBe(130);
    const mistyped = fixture.start(["http", String(other), "--cluster", `${fixture.cluster}x`]);
    await mistyped.waitForLine(/cannot reach cluster/);
  });

  it("stores every entry from the HTTP benchmark client, over one connection or many", async () => {
    for (const connections of [0, 19]) {
      const address = { host: "127.0.0.1", port };
      const others = Array.from({ length: connections }, () => new HttpClient("raft", address));
      const clients = [new HttpClient("raft", address), ...others] as const;
      const load = new LibraryLoad(clients, 20);
      await load.run(20, 0.1, 0.05);
      expect(await load.verify()).toBeGreaterThanOrEqual(20);
      for (const client of clients) client.close();
    }
  });

  it("serves the status, health and metrics endpoints for monitoring", async () => {
    const get = (path: string) => fetch(`http://127.0.0.1:${port}${path}`);
    const status = (await (await get("/status")).json()) as Record<string, unknown>;
    const { term } = await fixture.leader();
    expect(status).toMatchObject({ id: 1, term, voted_for: expect.anything() });
    expect(status["state"]).toMatch(/^(Leader|Follower|Candidate)$/);
    for (const path of ["/livez", "/readyz"]) expect((await get(path)).status).toBe(200);
    const metrics = await (await get("/metrics")).text();
    expect(metrics).toMatch(new RegExp(`^raft_term ${term}$`, "m"));
    expect(metrics).toMatch(/^raft_voters_reachable 3$/m);
    expect(metrics).toMatch(/^raft_fsync_duration_seconds_count [1-9]/m);
  });

  it.each([
    ["a foreign Host header", { host: "evil.example" }],
    ["a foreign Origin header", { origin: "https://evil.example" }],
  ])(
    "rejects a possible cross-site request with 403 and appends nothing (it has %s)",
    async (_, headers) => {
      const { index } = await post("before");
      expect(await post("evil", headers)).toMatchObject({ status: 403 });
      expect(await (await fetch(`${logUrl}?from=${index}`)).text()).toMatch(/^\{.*"before"\}\n$/);
    },
  );
});

/** Opens a connection, sends `text`, and closes the connection when the current test ends. */
function openRaw(text: string, targetPort = port): Socket {
  const socket = connect(targetPort, "127.0.0.1");
  socket.on("error", () => undefined);
  socket.write(text);
  onTestFinished(() => void socket.destroy());
  return socket;
}

/**
 * Collects a response until the connection closes, an error status arrives, or `enough` matches.
 */
function readResponse(socket: Socket, enough = /$^/): Promise<string> {
  return new Promise((resolve) => {
    let text = "";
    socket.on("data", (chunk: Buffer) => {
      text = (text + chunk.toString("latin1")).slice(-100_000);
      if (enough.test(text) || /^HTTP\/1.1 [45]/.test(text)) resolve(text);
    });
    socket.on("close", () => resolve(text));
  });
}

const REQUEST_END = `HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`;

describe("the HTTP gateway with slow, broken or hostile clients", () => {
  it("rejects oversized headers, an endless body and an oversized entry", async () => {
    const { index } = await post("before");
    const headers = openRaw(`GET /log HTTP/1.1\r\nHost: 127.0.0.1\r\nX: ${"x".repeat(2 << 20)}`);
    expect(await readResponse(headers)).toMatch(/^(HTTP\/1.1 4\d\d |$)/);
    const body = openRaw(
      "POST /log HTTP/1.1\r\nHost: 127.0.0.1\r\nTransfer-Encoding: chunked\r\n\r\n",
    );
    const chunk = `10000\r\n${"x".repeat(0x1_0000)}\r\n`;
    const timer = setInterval(() => body.writableLength < 1e6 && body.write(chunk), 1);
    expect(await readResponse(body)).toMatch(/^(HTTP\/1.1 413 |$)/);
    clearInterval(timer);
    const detail = expect.stringMatching(/2 MiB/);
    expect(await post("x".repeat(3_000_000))).toEqual({ status: 413, detail });
    expect(await (await fetch(`${logUrl}?from=${index}`)).text()).toMatch(/^\{.*"before"\}\n$/);
  });

  it("accepts an append while 2,000 idle connections are open", async () => {
    const idleSockets = Array.from({ length: 2_000 }, () => openRaw("GET /log HTT"));
    await Promise.all(
      idleSockets.map((socket) => until("the connection is open", () => !socket.connecting)),
    );
    expect(await post("through")).toMatchObject({ status: 200 });
  });

  it("streams every entry to 900 readers while 100 other readers are stalled", async () => {
    const { index } = await post("begin");
    const follow = `GET /log?follow=1&from=${index} ${REQUEST_END}`;
    const readers = Array.from({ length: 900 }, () => readResponse(openRaw(follow), /"the end"/));
    for (let slow = 0; slow < 100; slow++) openRaw(follow).pause();
    for (let i = 0; i < 50; i++) await post(`entry ${i}`);
    await post("the end");
    for (const text of await Promise.all(readers))
      expect(text.match(/"entry":"entry \d+"/g)).toHaveLength(50);
  });

  const hasProc = existsSync("/proc/self/status");
  if (!hasProc) console.warn("skipped: the memory of slow readers (there is no /proc)");
  it.skipIf(!hasProc)(
    "does not buffer the log in memory for clients that have stopped reading",
    async () => {
      const { index } = await post("begin");
      for (let i = 0; i < 10; i++) await post(`${"x".repeat(999)}\n`.repeat(1_000), NDJSON);
      const pid = gatewayPid(fixture.node(1));
      const before = processUse(pid).rssBytes;
      const slow = Array.from({ length: 50 }, () =>
        openRaw(`GET /log?follow=1&from=${index} ${REQUEST_END}`),
      );
      for (const socket of slow) socket.pause();
      const reader = openRaw(`GET /log?follow=1&from=${index} ${REQUEST_END}`);
      await readResponse(reader, /"entry":"x{999}"/);
      await post("the end");
      await readResponse(reader, /"the end"/);
      // Buffering the log for all 50 stalled readers would take 500 MB.
      expect((processUse(pid).rssBytes - before) / 1e6).toBeLessThan(200);
    },
  );
});

const prlimit = Bun.which("prlimit");
if (prlimit === null) console.warn("skipped: the file descriptor limit (there is no prlimit)");

describe("a node started with --http", () => {
  it.skipIf(prlimit === null)(
    "keeps running if the HTTP port is in use or connections exhaust the file descriptors",
    async () => {
      const [occupiedPort = 0] = await freePorts(1);
      const other = createServer();
      await new Promise<void>((resolve) =>
        other.listen(occupiedPort, "127.0.0.1", () => resolve()),
      );
      const limited = createFixture();
      const wrapper = [prlimit!, "--nofile=1000"];
      const running = limited.start(
        ["up", "--id", "1", "--size", "1", "--http", `${occupiedPort}`],
        {
          wrapper,
        },
      );
      await running.waitForLine(/cannot start the HTTP gateway .* already in use/);
      await running.ready();
      await new Promise<void>((resolve) => other.close(() => resolve()));
      await running.waitForLine(/serving the log at http/);
      const response = await fetch(`http://127.0.0.1:${occupiedPort}/log`, {
        method: "POST",
        body: "hello",
      });
      expect(response.status).toBe(200);
      const idleSockets = Array.from({ length: 3_000 }, () =>
        openRaw("GET /log HTT", occupiedPort),
      );
      await until(
        "over 1,000 connections are open",
        () => idleSockets.filter((socket) => !socket.connecting).length > 1_000,
      );
      await limited.mustRun(["send", "goes on"]);
      for (const connection of idleSockets) connection.destroy();
      const livez = () => fetch(`http://127.0.0.1:${occupiedPort}/livez`).catch(() => null);
      await until("the gateway responds again", async () => (await livez())?.ok);
      expect(await running.stop()).toBe(0);
    },
  );
});

/**
 * Tests each route of the HTTP gateway that can wait or stream, at its limit of clients and with
 * its largest response. A gateway that copied the response for each client would need gigabytes,
 * and exit.
 */

import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { describe, expect, it, onTestFinished } from "vitest";
import { MAX_MEMORY_BYTES } from "../../src/http/gateway.ts";
import { noProcReason, processUse } from "../bench/process-use.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { startGateway } from "../support/e2e/http-fixture.ts";

/** The number of requests that may wait for the log, and likewise for the store. */
const MAX_CLIENTS = 4_096;
/** Streams that start at the same moment can exceed that limit by a few. */
const EXCESS_CLIENTS = 64;
/** JSON needs six bytes for each control character, so these give the largest responses. */
const LARGEST_ENTRY = "\x01".repeat(2 << 20);
const LARGEST_VALUE = "\x01".repeat(1_500_000);
/** With `LARGEST_VALUE`, this value nearly fills the largest list that `wait` compares. */
const REST_OF_LIST = "\x01".repeat(590_000);
const CROWD_PROGRAM = join(import.meta.dirname, "../support/http/crowd.py");
const TIMEOUT_MS = 120_000;

function findSkipReason(): string | null {
  if (Bun.which("python3") === null) return "python3 is not installed";
  const noProc = noProcReason();
  if (noProc !== null) return noProc;
  const [, limit] = /Max open files\s+(\d+)/.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
  return Number(limit) < 2 * MAX_CLIENTS ? `the limit on open files is only ${limit}` : null;
}

const skipReason = findSkipReason();
if (skipReason !== null) console.warn(`skipped: crowds at a gateway (${skipReason})`);

async function setUp() {
  const fixture = await startCluster(1);
  const client = await fixture.client({ timeoutMs: 60_000 });
  await client.kv.put("small", "value");
  const { api, gateway } = await startGateway(fixture, "--http-kv", "--timeout", "60s");
  const lines: string[] = [];
  const waitForLines = (count: number) =>
    until(
      () => `the crowd prints ${count} lines, not ${lines.length}:\n${gateway.lines.join("\n")}`,
      () => lines.length >= count,
      TIMEOUT_MS,
    );
  return {
    api,
    client,
    /** Opens a connection for each target, which is a method and a path. */
    startCrowd: async (targets: readonly string[], headers = ""): Promise<void> => {
      const file = join(fixture.directory, "requests.json");
      const requests = targets.map((it) => `${it} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`);
      writeFileSync(file, JSON.stringify(requests));
      const crowd = spawn("python3", [CROWD_PROGRAM, String(api.port), file]);
      onTestFinished(() => void crowd.kill());
      createInterface(crowd.stdout).on("line", (line) => lines.push(line));
      await waitForLines(1);
    },
    /** Waits until `count` responses have begun, and returns their different statuses. */
    waitForStatuses: async (count: number): Promise<number[]> => {
      await waitForLines(1 + count);
      return [...new Set(lines.slice(1))].sort().map(Number);
    },
    expectGatewayIntact: async (): Promise<void> => {
      expect(await api.status("/kv/small")).toBe(200);
      expect(processUse(gateway.pid).rssPeakBytes).toBeLessThan(MAX_MEMORY_BYTES);
    },
  };
}

/** Returns more requests than may wait. The refusal of one shows that the limit is reached. */
function overLimit(target: string): string[] {
  return Array.from({ length: MAX_CLIENTS + EXCESS_CLIENTS }, () => target);
}

describe.skipIf(skipReason !== null)("a gateway with a crowd of clients that do not read", () => {
  it.each(["wait=10m", "follow=1"])("sends the largest entry to GET /log?%s", async (query) => {
    const { client, startCrowd, waitForStatuses, expectGatewayIntact } = await setUp();
    const { index } = await client.send("before");
    await startCrowd(overLimit(`GET /log?from=${index + 1}&${query}`));
    expect(await waitForStatuses(1)).toEqual([429]);
    await client.send(LARGEST_ENTRY);
    expect(await waitForStatuses(MAX_CLIENTS + EXCESS_CLIENTS)).toEqual([200, 429]);
    await expectGatewayIntact();
  });

  it.each(["wait=10m", "follow=1"])("sends the largest change to GET /kv?%s", async (query) => {
    const { api, client, startCrowd, waitForStatuses, expectGatewayIntact } = await setUp();
    await client.kv.put("app/rest", REST_OF_LIST);
    const { headers } = await api.fetch("/kv?prefix=app/&wait=0s", { method: "HEAD" });
    const condition = `If-None-Match: ${headers.get("etag")}\r\n`;
    await startCrowd(overLimit(`GET /kv?prefix=app/&${query}`), condition);
    // A wait that arrived after the change would need a copy of its own, and could get 503.
    expect(await waitForStatuses(query === "follow=1" ? 1 : EXCESS_CLIENTS)).toEqual([429]);
    await client.kv.put("app/large", LARGEST_VALUE);
    expect(await waitForStatuses(MAX_CLIENTS + EXCESS_CLIENTS)).toEqual([200, 429]);
    await expectGatewayIntact();
  });

  it("refuses the large lists of different prefixes for which it has no room", async () => {
    const { client, startCrowd, waitForStatuses, expectGatewayIntact } = await setUp();
    const key = "k".repeat(150);
    await client.kv.put(key, LARGEST_VALUE);
    await startCrowd(Array.from(key, (_, at) => `GET /kv?prefix=${key.slice(at)}&wait=10m`));
    expect(await waitForStatuses(key.length)).toEqual([200, 503]);
    await expectGatewayIntact();
  });

  it("refuses the lists of several pages for which it has no room", async () => {
    const { client, startCrowd, waitForStatuses, expectGatewayIntact } = await setUp();
    for (const key of ["app/a", "app/b"]) await client.kv.put(key, LARGEST_VALUE);
    const targets = Array.from({ length: 150 }, () => "GET /kv?prefix=app/");
    await startCrowd(targets);
    expect(await waitForStatuses(targets.length)).toEqual([200, 503]);
    await expectGatewayIntact();
  });

  it("refuses the failed conditions for whose current value it has no room", async () => {
    const { client, startCrowd, waitForStatuses, expectGatewayIntact } = await setUp();
    await client.kv.put("large", LARGEST_VALUE);
    const targets = Array.from({ length: 150 }, () => "GET /kv/large");
    await startCrowd(targets, 'If-Match: "1"\r\n');
    expect(await waitForStatuses(targets.length)).toEqual([412, 503]);
    await expectGatewayIntact();
  });

  it("grants a lock to one of its waiters", async () => {
    const { api, startCrowd, waitForStatuses, expectGatewayIntact } = await setUp();
    const grant = await api.fetch("/locks/job?ttl=10m", { method: "POST" });
    const { token } = (await grant.json()) as { token: number };
    const headers = { "raft-cluster-id": grant.headers.get("raft-cluster-id")! };
    await startCrowd(overLimit("POST /locks/job?ttl=10m&wait=10m"));
    expect(await waitForStatuses(EXCESS_CLIENTS)).toEqual([429]);
    await api.fetch(`/locks/job?token=${token}`, { method: "DELETE", headers });
    expect(await waitForStatuses(EXCESS_CLIENTS + 1)).toEqual([200, 429]);
    await expectGatewayIntact();
  });
});

describe.skipIf(skipReason !== null)("a gateway with many followers that have caught up", () => {
  it("retains the first page of none of them", async () => {
    const { api, client, expectGatewayIntact } = await setUp();
    const entry = "e".repeat(2 << 20);
    const { index } = await client.send(entry);
    for (let count = 0; count < MAX_MEMORY_BYTES / entry.length; count++) {
      const socket = api.open(
        `GET /log?follow=1&from=${index} HTTP/1.0\r\nHost: localhost\r\n\r\n`,
      );
      await new Promise<void>((resolve, reject) => {
        socket.on("data", () => void (socket.bytesRead > entry.length && resolve()));
        socket.on("close", () => reject(new Error("the stream has ended")));
      });
    }
    await expectGatewayIntact();
  });
});

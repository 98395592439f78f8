/** Tests the HTTP gateway behind nginx and HAProxy, with the configurations from its guide. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { startFakeGateway } from "../support/e2e/fake-gateway.ts";
import { startGuideProxy } from "../support/e2e/guide-proxy.ts";
import { GatewayClient, startWithGateway } from "../support/e2e/http-fixture.ts";
import { checkInstalled } from "../support/programs.ts";

const TOKEN = "a-token-for-the-proxy-tests";
const headers = { authorization: `Bearer ${TOKEN}` };

let fixture: ProcessFixture;
let api: GatewayClient;
let client: RaftClient;
beforeAll(async () => {
  fixture = new ProcessFixture();
  const tokenFile = join(fixture.directory, "http.token");
  writeFileSync(tokenFile, TOKEN, { mode: 0o600 });
  ({ api } = await startWithGateway(fixture, "--http-kv", "--http-token-file", tokenFile));
  client = await fixture.client({ timeoutMs: 30_000 });
  await client.kv.put("app/mode", "theirs");
});
afterAll(() => fixture.end());

/** Returns a request with the token. HTTP/1.0 keeps chunk headers out of the response. */
function rawRequest(line: string): string {
  return `${line} HTTP/1.0\r\nHost: localhost\r\nAuthorization: Bearer ${TOKEN}\r\n\r\n`;
}

function untilQueueHas(lock: string, count: number): Promise<unknown> {
  return until(`the lock has ${count} keys`, async () => {
    return (await client.kv.list({ prefix: `locks/${lock}/` })).count === count;
  });
}

for (const name of ["nginx", "haproxy"] as const) {
  const missing = checkInstalled(name, name);
  if (missing !== null) console.warn(`skipped: the gateway behind a proxy (${missing})`);
  const startProxy = (ports = [api.port, api.port, api.port]) =>
    startGuideProxy(fixture, name, ports);

  describe.skipIf(missing !== null)(`the HTTP gateway behind ${name}`, () => {
    it("serves the largest entry, reads and streaming reads", async () => {
      const proxy = await startProxy();
      const large = "x".repeat(2 << 20);
      const { index } = await proxy.post(large, headers);
      expect(await (await proxy.fetch(`/log/${index}`, { headers })).text()).toBe(large);
      const page = await proxy.fetch(`/log?from=${index}`, { headers });
      expect(page.headers.get("raft-next")).toBe(String(index + 1));
      expect(page.headers.get("raft-cluster-id")).toBe(client.clusterId);
      await page.bytes();

      let text = "";
      const stream = proxy.open(rawRequest(`GET /log?follow=1&from=${index + 1}`));
      stream.on("data", (chunk: Buffer) => void (text += chunk.toString()));
      for (const entry of ["one", "two"]) {
        await proxy.post(entry, headers);
        await until(`"${entry}" arrives`, () => text.includes(`"entry":"${entry}"`));
      }
    });

    it("writes the exact key, even while a gateway is down", async () => {
      const down = await GatewayClient.onFreePort();
      const proxy = await startProxy([api.port, api.port, down.port]);
      for (const body of ["one", "two", "three"]) {
        const response = await proxy.fetch("/kv/%2Fapp%2Fmode", { method: "PUT", body, headers });
        expect(await response.json()).toMatchObject({ key: "/app/mode" });
        expect(await client.kv.get("/app/mode")).toMatchObject({ value: body });
      }
      expect(await client.kv.get("app/mode")).toMatchObject({ value: "theirs" });
    });

    it("removes a waiter that has stopped from the queue of a lock", async () => {
      const proxy = await startProxy();
      await proxy.fetch(`/locks/${name}?ttl=600s`, { method: "POST", headers });
      const busy = await proxy.fetch(`/locks/${name}`, { method: "POST", headers });
      expect(await busy.text()).toContain("Behind a proxy, repeat the request with wait=45s");
      const waiter = proxy.open(rawRequest(`POST /locks/${name}?wait=600s`));
      await untilQueueHas(name, 2);
      waiter.end();
      await untilQueueHas(name, 1);
    });

    it("does not repeat a write whose gateway has died", async () => {
      // This gateway loses its connection after it has received a write.
      const writes: string[] = [];
      using dying = Bun.listen({
        hostname: "127.0.0.1",
        port: 0,
        socket: {
          data(socket, data) {
            if (data.includes("PUT /kv/")) writes.push(data.toString());
            socket.end(data.includes("/readyz") ? "HTTP/1.0 200 OK\r\n\r\n" : "");
          },
        },
      });
      const proxy = await startProxy([dying.port, dying.port, dying.port]);
      const { status } = await proxy.fetch("/kv/once", { method: "PUT", body: "1", headers });
      expect(status).toBe(name === "nginx" ? 504 : 502);
      expect(writes).toHaveLength(1);
    });
  });
}

const hasNginx = checkInstalled("nginx", "nginx") === null;
describe.skipIf(!hasNginx)("nginx with the defaults of 1.29.7", () => {
  it("reuses no connection, which would hang if its gateway lost power", async () => {
    const connections: unknown[] = [];
    const { port } = await startFakeGateway((request, response) => {
      connections.push(request.socket);
      response.end();
    });
    // The first server is down, so that a request also passes the location for retries.
    const ports = [(await GatewayClient.onFreePort()).port, port, port];
    const defaults = 'proxy_http_version 1.1; proxy_set_header Connection "";';
    const keepIdleConnections = (text: string) => defaults + text.replace("}", "keepalive 32; }");
    const proxy = await startGuideProxy(fixture, "nginx", ports, keepIdleConnections);
    for (let count = 0; count < 4; count++) expect(await proxy.status("/kv/a")).toBe(200);
    expect(new Set(connections).size).toBe(connections.length);
  });
});

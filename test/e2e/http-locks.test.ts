/** Tests the locks over HTTP. The tests share a cluster of one node, and each has its own lock. */

import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { contenderKey } from "../../src/client/lock/keys.ts";
import { createFixture, ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { type GatewayClient, startGateway, startWithGateway } from "../support/e2e/http-fixture.ts";
import { startHolder } from "../support/e2e/lock-writer.ts";

const LOST = { status: 404, lockLost: true };
const FENCED_OUT = { status: 412, lockLost: true };

let fixture: ProcessFixture;
let api: GatewayClient;
let client: RaftClient;
beforeAll(async () => {
  fixture = new ProcessFixture();
  ({ api } = await startWithGateway(fixture, "--http-kv"));
  client = await fixture.client({ timeoutMs: 30_000, userHost: "cleo@lab-09" });
  await client.kv.put("started", "");
});
afterAll(() => fixture.end());

/** Sends a request such as "POST /locks/a", by default with the shared cluster's ID. */
async function call(request: string, init: RequestInit = {}, gateway = api) {
  const [method = "", path = ""] = request.split(" ");
  const headers = { "raft-cluster-id": client.clusterId! };
  const response = await gateway.fetch(path, { method, headers, ...init });
  const fields = (await response.json()) as { token: number; detail?: string };
  return { ...fields, status: response.status };
}

/** Acquires a lock that does not expire during the test, and returns its token. */
async function acquire(name: string, gateway = api): Promise<number> {
  const grant = await call(`POST /locks/${name}?ttl=600s`, { headers: {} }, gateway);
  expect(grant).toEqual({ status: 200, token: expect.any(Number), ttlMs: 600_000 });
  return grant.token;
}

/** Waits until a lock has `count` keys, and returns them from the oldest to the newest. */
function untilQueueHas(name: string, count: number) {
  return until(`the lock has ${count} keys`, async () => {
    const { entries } = await client.kv.list({ prefix: `locks/${name}/` });
    return entries.length === count && entries.toSorted((a, b) => a.revision - b.revision);
  });
}

describe("POST /locks/NAME", () => {
  it("responds with 423 at once or after the wait, and leaves no key in the queue", async () => {
    await acquire("busy");
    const holder = expect.stringMatching(/^an HTTP client of [^,]+@[^,]+$/);
    for (const query of ["", "?wait=100ms&ttl=600s"])
      expect(await call(`POST /locks/busy${query}`)).toMatchObject({ status: 423, holder });
    await untilQueueHas("busy", 1);
  });

  it("takes turns with withLock and raft lock, in the order of arrival", async () => {
    const command = await startHolder(fixture, "turns");
    const first = call("POST /locks/turns?wait=600s&ttl=600s");
    await untilQueueHas("turns", 2);
    const second = client.withLock("turns", async (_, token) => {
      expect(await call("POST /locks/turns")).toMatchObject({ status: 423, holder: "cleo@lab-09" });
      return token;
    });
    await untilQueueHas("turns", 3);
    await command.stop();
    const { token } = await first;
    expect(await client.locks()).toContainEqual(expect.objectContaining({ token, waiting: 1 }));
    expect(await call(`DELETE /locks/turns?token=${token}`)).toMatchObject({ status: 200 });
    expect(await second).toBeGreaterThan(token);
  });

  it("leaves the queue if the client disconnects or the gateway stops", async () => {
    const other = await startGateway(fixture, "--http-kv");
    await acquire("left");
    const request = "POST /locks/left?wait=600s&ttl=600s";
    const socket = api.open(`${request} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    const waiting = call(request, {}, other.api);
    await untilQueueHas("left", 3);
    socket.destroy();
    await untilQueueHas("left", 2);
    await other.gateway.stop();
    expect(await waiting).toMatchObject({ status: 503 });
    await untilQueueHas("left", 1);
  });

  it("grants a lock that expires unless the client renews it", async () => {
    const [kept, dead] = [
      await call("POST /locks/kept?ttl=5s"),
      await call("POST /locks/dead?ttl=5s"),
    ];
    // Only the renewals can make the older lock outlast the newer one.
    await until("the lock expires", async () => {
      await call(`PUT /locks/kept?token=${kept.token}`);
      return (await client.kv.list({ prefix: "locks/dead/" })).count === 0;
    });
    expect(await call(`PUT /locks/kept?token=${kept.token}`)).toEqual(kept);
    expect(await call(`PUT /locks/dead?token=${dead.token}`)).toMatchObject(LOST);
  });
});

describe("PUT and DELETE /locks/NAME", () => {
  it("work through any gateway, until the lock is released", async () => {
    const other = await startGateway(fixture, "--http-kv");
    const token = await acquire("caf%C3%A9", other.api);
    await other.gateway.kill();
    const path = `/locks/caf%C3%A9?token=${token}`;
    expect(await call(`PUT ${path}`)).toEqual({ status: 200, token, ttlMs: 600_000 });
    expect(await call(`DELETE ${path}`)).toEqual({ status: 200, revision: token + 1 });
    await acquire("caf%C3%A9");
    for (const method of ["PUT", "DELETE"])
      expect(await call(`${method} ${path}`)).toMatchObject(LOST);
    await untilQueueHas("café", 1);
  });

  it("refuse the token of a waiter", async () => {
    const token = await acquire("oldest");
    // A waiter's key is like a holder's, so the test moves the holder's key to the end of the
    // queue.
    const [holder] = await untilQueueHas("oldest", 1);
    await client.kv.delete({ key: holder!.key });
    const newToken = await acquire("oldest");
    const { revision } = await client.kv.put(holder!.key, holder!.value, { lease: holder!.lease! });
    for (const method of ["PUT", "DELETE"])
      for (const other of [token, revision, revision + 1])
        expect(await call(`${method} /locks/oldest?token=${other}`)).toMatchObject(LOST);
    expect(await call(`DELETE /locks/oldest?token=${newToken}`)).toMatchObject({ status: 200 });
    expect(await call(`PUT /locks/oldest?token=${revision}`)).toMatchObject({ status: 200 });
  });

  it("refuse a lock that was not granted over HTTP, and keep its session's other keys", async () => {
    const { id: lease } = await client.kv.grantLease(600_000);
    await client.kv.put("of-the-session", "kept", { lease });
    const { revision } = await client.kv.put(contenderKey("etcd", lease), "", { lease });
    await client.withLock("library", async (_, token) => {
      for (const method of ["PUT", "DELETE"]) {
        expect(await call(`${method} /locks/etcd?token=${revision}`)).toMatchObject(LOST);
        expect(await call(`${method} /locks/library?token=${token}`)).toMatchObject(LOST);
      }
    });
    expect(await client.kv.get("of-the-session")).toMatchObject({ value: "kept" });
  });
});

describe("a request for a lock", () => {
  /** Returns a chunked request, as a proxy sends it. */
  const chunked = (request: string, chunks = ""): string =>
    `${request} HTTP/1.1\r\nHost: localhost\r\nRaft-Cluster-Id: ${client.clusterId}\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n${chunks}0\r\n\r\n`;

  it("may be chunked if its body is empty", async () => {
    const refusal = await api.exchange(chunked("POST /locks/chunked", "2\r\n{}\r\n"));
    expect(refusal).toMatch(/^HTTP\/1.1 400 .*takes no body/s);
    const grant = await api.exchange(chunked("POST /locks/chunked?ttl=600s"));
    expect(grant).toMatch(/^HTTP\/1.1 200 /);
    const token = /"token":(\d+)/.exec(grant)![1];
    for (const request of [
      `PUT /locks/chunked?token=${token}`,
      `PUT /kv/chunked?lock=chunked&token=${token}`,
      "DELETE /kv/chunked",
      `DELETE /locks/chunked?token=${token}`,
    ])
      expect(await api.exchange(chunked(request))).toMatch(/^HTTP\/1.1 200 /);
  });

  it("leaves the queue if it is chunked and its client disconnects", async () => {
    await acquire("proxied");
    const socket = api.open(chunked("POST /locks/proxied?wait=600s&ttl=600s"));
    await untilQueueHas("proxied", 2);
    socket.destroy();
    await untilQueueHas("proxied", 1);
  });

  it("gets 503 and not 404 while the cluster is down", async () => {
    const cluster = createFixture();
    await cluster.bootstrap(1);
    const { api: gateway } = await startGateway(cluster, "--http-kv", "--timeout", "1s");
    const grant = await until("the lock is granted", async () => {
      const response = await gateway.fetch("/locks/a?ttl=5s&wait=30s", { method: "POST" });
      return response.ok && response;
    });
    const { token } = (await grant.json()) as { token: number };
    const headers = { "raft-cluster-id": grant.headers.get("raft-cluster-id")! };
    await cluster.node(1).kill();
    const requests = [
      `DELETE /locks/a?token=${token}`,
      `PUT /locks/a?token=${token}`,
      "POST /locks/b",
    ];
    for (const reply of await Promise.all(requests.map((it) => call(it, { headers }, gateway))))
      expect(reply).toMatchObject({ status: 503, detail: expect.not.stringContaining("callback") });
  });
});

describe("a fenced write", () => {
  it("changes a key only while the token holds the lock", async () => {
    const token = await acquire("fence");
    const path = `/kv/fenced?lock=fence&token=${token}`;
    expect(await call(`PUT ${path}`, { body: "first" })).toMatchObject({ status: 200 });
    expect(await call(`DELETE ${path}`)).toMatchObject({ status: 200, deleted: 1 });
    expect(await call(`PUT ${path}&ttl=1h`, { body: "second" })).toMatchObject({ status: 200 });
    const headers = { "raft-cluster-id": client.clusterId!, "if-none-match": "*" };
    const conflict = await call(`PUT ${path}`, { headers });
    expect(conflict).toMatchObject({ status: 412, current: { value: "second" } });
    expect(conflict).not.toHaveProperty("lockLost");
    await call(`DELETE /locks/fence?token=${token}`);
    await acquire("fence");
    for (const request of [`PUT ${path}`, `PUT ${path}&ttl=1h`, `DELETE ${path}`])
      expect(await call(request)).toMatchObject(FENCED_OUT);
    expect(await client.kv.get("fenced")).toMatchObject({ value: "second" });
  });
});

describe("a request with a token", () => {
  it("needs the ID of its cluster, because another cluster grants the same token", async () => {
    const clusters = [createFixture(), createFixture()];
    const [former, rebuilt] = await Promise.all(
      clusters.map(async (cluster) => {
        const { api: gateway } = await startWithGateway(cluster, "--http-kv");
        const grant = await gateway.fetch("/locks/a?ttl=600s&wait=30s", { method: "POST" });
        const { token } = (await grant.json()) as { token: number };
        return { gateway, token, id: grant.headers.get("raft-cluster-id")! };
      }),
    );
    const { token, gateway, id } = rebuilt!;
    expect(former!.token).toBe(token);
    for (const request of [
      "PUT /kv/k?lock=a&",
      "DELETE /kv/k?lock=a&",
      "PUT /locks/a?",
      "DELETE /locks/a?",
    ]) {
      const statusWith = async (headers: Record<string, string>) =>
        (await call(`${request}token=${token}`, { headers }, gateway)).status;
      expect(await statusWith({}), request).toBe(400);
      expect(await statusWith({ "raft-cluster-id": former!.id }), request).toBe(409);
      expect(await statusWith({ "raft-cluster-id": `raft:${former!.id}` }), request).toBe(409);
      expect(await statusWith({ "raft-cluster-id": `raft:${id}` }), request).toBe(200);
    }
  });
});

describe("an invalid request for a lock", () => {
  it.each<[string, RegExp, RequestInit?]>([
    ["POST /locks/", /Invalid lock name/],
    ["POST /locks/a/b", /without slashes/],
    ["POST /locks/a%2Fb", /without slashes/],
    ["POST /locks/%FF", /UTF-8/],
    [`POST /locks/${"a".repeat(65)}`, /1 to 64 bytes/],
    ["POST /locks/a?ttl=1s", /5s to 600s/],
    ["POST /locks/a?ttl=4s", /5s to 600s/],
    ["POST /locks/a?ttl=601s", /5s to 600s/],
    ["POST /locks/a?wait=601s", /'wait'/],
    ["POST /locks/a?token=1", /Unknown query parameter/],
    ["POST /locks/a", /takes no body/, { body: '{"ttl":"60s"}' }],
    ["POST /locks/a", /takes no body/, { headers: { "idempotency-key": "a" } }],
    ["POST /locks/a", /takes no body/, { headers: { "if-none-match": "*" } }],
    ["PUT /locks/a", /'token' is missing/],
    ["DELETE /locks/a?token=0", /fencing token/],
    ["PUT /kv/a?lock=a", /both 'lock' and 'token'/],
    ["DELETE /kv/a?token=1", /both 'lock' and 'token'/],
    ["PUT /kv/a?lock=%FF&token=1", /UTF-8/],
    ["PUT /kv/a?lock=a&token=1&ttl=10s&renew=1", /renew=1/],
  ])("gets 400: %s", async (request, detail, init) => {
    expect(await call(request, init)).toEqual({
      status: 400,
      detail: expect.stringMatching(detail),
    });
  });

  it("gets 405 with the allowed methods if it is a read", async () => {
    const { status, headers } = await api.fetch("/locks/a");
    expect([status, headers.get("allow")]).toEqual([405, "POST, PUT, DELETE, OPTIONS"]);
  });
});

describe("GET /metrics", () => {
  it("counts the requests by method, route and status, without the clients' words", async () => {
    const { api: own } = await startGateway(fixture, "--http-kv");
    const token = await acquire("counted", own);
    for (const sent of [token, token + 1, token + 2])
      await call(`PUT /locks/counted?token=${sent}`, {}, own);
    await call("PATCH /unknown", {}, own);
    await own.exchange("GET /kv/a/../b HTTP/1.0\r\nHost: localhost\r\n\r\n");
    const waiter = own.open("POST /locks/counted?wait=600s HTTP/1.1\r\nHost: localhost\r\n\r\n");
    await untilQueueHas("counted", 2);
    waiter.destroy();

    const scrape = async () => {
      const text = await (await own.fetch("/metrics")).text();
      const series = text.match(/(?<=^raft_http_requests_total).*/gm) ?? [];
      return series.filter((line) => !/readyz|metrics/.test(line)).toSorted();
    };
    await expect
      .poll(scrape, { timeout: 30_000 })
      .toEqual([
        '{method="GET",route="/kv/KEY",status="400"} 1',
        '{method="POST",route="/locks/NAME",status="200"} 1',
        '{method="POST",route="/locks/NAME",status="499"} 1',
        '{method="PUT",route="/locks/NAME",status="200"} 1',
        '{method="PUT",route="/locks/NAME",status="404"} 2',
        '{method="other",route="other",status="404"} 1',
      ]);
  });
});

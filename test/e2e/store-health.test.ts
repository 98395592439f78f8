/** Tests that `raft status`, `/readyz`, the metrics and the log show the store's problems. */

import { describe, expect, it, onTestFinished } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { GatewayClient, occupyPort } from "../support/e2e/http-fixture.ts";
import { signalProcessChain, untilChildExecs } from "../support/e2e/lock-writer.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { hasPromtool, promtool } from "../support/http/promtool.ts";

const TIMEOUT = { timeoutMs: 60_000 };
const POLL = { timeout: 60_000, interval: 200 };
/** A value of which 39 fill less than 80% of the store, and 48 leave no room for another. */
const LARGE = new Uint8Array(980_000);

/** Returns functions that wait until one way of monitoring a single node shows a text. */
async function createMonitors() {
  const fixture = createFixture();
  const gateway = await GatewayClient.onFreePort();
  const check = async (): Promise<string> => {
    const { code, stdout } = await fixture.run(["status", "--check", "-v"]);
    return `${code} ${stdout}`;
  };
  const get = async (path: string): Promise<string> => {
    const response = await gateway.fetch(path);
    return `${response.status} ${await response.text()}`;
  };
  return {
    fixture,
    scrape: async () => (await gateway.fetch("/metrics")).text(),
    httpFlags: ["--http", String(gateway.port)],
    json: async (): Promise<unknown> => JSON.parse(await fixture.mustRun(["status", "--json"])),
    /** Matches the exit code and the output of `raft status --check`. */
    expectCheck: (pattern: RegExp) => expect.poll(check, POLL).toMatch(pattern),
    /** Matches the status and the body of a response. */
    expectGet: (path: string, pattern: RegExp) =>
      expect.poll(() => get(path), POLL).toMatch(pattern),
  };
}

describe("the health of a node with a store", () => {
  it("is degraded until another program releases the etcd port", async () => {
    const { fixture, httpFlags, json, expectCheck, expectGet } = await createMonitors();
    const { port, release } = await occupyPort();
    const node = fixture.up(1, "--size", "1", "--etcd", String(port), ...httpFlags);
    await node.waitForLine(/service\.down.*the store service of node 1 is down/);
    await expectCheck(/^6 [^]*\nstore +1 +down [^]*but a service is down[^]*in use/);
    expect(await json()).toMatchObject({
      healthy: false,
      services: expect.arrayContaining([
        expect.objectContaining({ node: 1, kind: "store", state: "down" }),
      ]),
    });
    await expectGet("/readyz", /^503 .*The store service of node 1 is down/);
    await expectGet("/readyz?exclude=services", /^200/);
    await expectGet("/metrics", /^raft_service_up\{service="store"\} 0$/m);
    release();
    await expectCheck(/^0 [^]*\nstore +1 +serving /);
    await expectGet("/readyz", /^200 \{"ready":true\}/);
    await node.waitForLine(/diagnostic\.cleared.*store service/);
  });

  it("warns at 80%, and fails --check but not /readyz when the store is full", async () => {
    const { fixture, httpFlags, json, expectCheck, expectGet } = await createMonitors();
    const { server } = await startEtcdCluster(fixture, 1, ...httpFlags);
    const node = fixture.node(1);
    const client = await fixture.client(TIMEOUT);
    const fill = async (from: number, to: number): Promise<void> => {
      for (let i = from; i < to; i++) await client.kv.put(`large/${i}`, LARGE);
    };
    await client.send("hello");
    await client.kv.setQuota(48e6);
    await fill(0, 40);
    await expectCheck(/^0 [^]*\(81%\), 40 keys[^]*healthy:[^]*store is nearly full/);
    await expectGet("/readyz", /^200 .*"warnings":.*nearly full/);
    await node.waitForLine(/store\.filling/);

    await fill(40, 48);
    await expect(fill(48, 49)).rejects.toMatchObject({ code: "STORE_FULL" });
    await expectCheck(/^6 [^]*degraded: .* store is full[^]*kv delete/);
    expect(await fixture.mustRun(["kv", "quota"])).toMatch(/It has 0 leases[^]*kv delete/);
    expect(await json()).toMatchObject({ store: { keys: 48, nearlyFull: true, full: true } });
    await expectGet("/readyz", /^200 .*"warnings":.*store is full/);
    await expectGet("/metrics", /^raft_store_full 1$[^]*result="resource_exhausted"\} [1-9]/m);
    await node.waitForLine(/store\.full/);
    await server(1).post("kv/range", { key: btoa("large/0") });
    await server(1).post("kv/deleterange", { key: btoa("large/"), range_end: btoa("large0") });
    await expectGet("/readyz", /^200 \{"ready":true\}/);
  });

  it("names the leases that fill the store, and nowhere advises deleting keys", async () => {
    const { fixture, httpFlags, expectCheck } = await createMonitors();
    await startEtcdCluster(fixture, 1, ...httpFlags, "--http-kv");
    const { kv } = await fixture.client(TIMEOUT);
    await kv.put("color", "blue");
    for (let i = 0; i < 72; i++)
      await Promise.all(Array.from({ length: 1_000 }, () => kv.grantLease(3_600_000)));
    await expectCheck(/^0 [^]*1 key, 72000 leases \(99% of the data\)/);
    await kv.setQuota(8e6);
    await expectCheck(/^6 [^]*store is full[^]*72000 leases[^]*revoke[^]*kv quota .*SIZE/);
    const quota = await fixture.mustRun(["kv", "quota"]);
    expect(quota).toMatch(/It has 72000 leases \(99% of the data\)[^]*revoke/);
    expect(await fixture.mustRun(["kv", "quota", "--json"])).toContain('"leases":72000');
    await fixture.node(1).waitForLine(/store\.full/);

    const value = "v".repeat(LARGE.length);
    const list = JSON.stringify({ keys: [{ key: "large", value }] });
    const url = `http://127.0.0.1:${httpFlags[1]}/kv/large`;
    const refusals = [
      (await fixture.run(["kv", "put", "large", "-"], { stdin: value })).stderr,
      (await fixture.run(["kv", "import", "-"], { stdin: list })).stderr,
      await kv.put("large", value).then(String, String),
      await (await fetch(url, { method: "PUT", body: value })).text(),
    ];
    for (const text of refusals) expect(text).toContain("kv quota");
    for (const text of [...refusals, quota, (await fixture.run(["status"])).stdout])
      expect(text).not.toMatch(/\bdelete\b/i);
  });
});

describe.skipIf(process.platform !== "linux")("raft status --check", () => {
  it("fails until a restarted node has loaded the store, although the others serve it", async () => {
    const { fixture, expectCheck } = await createMonitors();
    await fixture.bootstrap(3);
    await fixture.mustRun(["kv", "put", "a", "b"]);
    const id = ((await fixture.leader()).id % 3) + 1;
    await fixture.node(id).stop();
    const { pid } = fixture.restart(id);
    await untilChildExecs(pid, POLL.timeout);
    signalProcessChain(pid, [1], "SIGSTOP");
    onTestFinished(() => signalProcessChain(pid, [1], "SIGCONT"));
    // On a busy machine, the service may have loaded the store before the signal.
    await expectCheck(/^6 [^]*but (a node is still loading the key-value store|a service is down)/);
    signalProcessChain(pid, [1], "SIGCONT");
    await expectCheck(/^0 /);
  });
});

describe("etcd's own signals", () => {
  it("show a full store until keys are deleted", async () => {
    const fixture = createFixture();
    const etcd = (await startEtcdCluster(fixture, 1)).server(1);
    const get = async (path: string): Promise<string> => {
      const response = await fetch(etcd.url + path);
      return `${response.status} ${await response.text()}`;
    };
    const { kv } = await fixture.client(TIMEOUT);
    await kv.setQuota(8e6);
    for (let i = 0; i < 8; i++) await kv.put(`large/${i}`, LARGE);
    for (const path of ["/health", "/health?serializable=true"])
      expect(await get(path)).toBe('503 {"health":"false","reason":"ALARM NOSPACE"}');
    for (const path of ["/health?exclude=NOSPACE", "/readyz", "/livez"])
      await expect.poll(() => get(path), POLL).toMatch(/^200/);
    const alarms = [{ memberID: expect.stringMatching(/^\d+$/), alarm: "NOSPACE" }];
    expect(await etcd.post("maintenance/alarm", {})).toMatchObject({ alarms });
    expect(await etcd.post("maintenance/alarm", { alarm: "CORRUPT" })).not.toHaveProperty("alarms");
    expect(await etcd.post("maintenance/status", {})).toMatchObject({
      errors: [expect.stringMatching(/^memberID:\d+ alarm:NOSPACE $/)],
    });
    const disarm = () => etcd.post("maintenance/alarm", { action: "DEACTIVATE", alarm: "NOSPACE" });
    await expect(disarm()).rejects.toThrow("ends by itself");
    await kv.delete("large/0");
    await kv.delete("large/1");
    await expect.poll(() => get("/health"), POLL).toMatch(/^200/);
    expect(await etcd.post("maintenance/alarm", {})).not.toHaveProperty("alarms");
    await disarm();
  });
});

describe("the metrics of the store", () => {
  it("count the requests, watches and leases of etcd's clients and of native ones", async () => {
    const { fixture, httpFlags, scrape, expectGet } = await createMonitors();
    const etcd = (await startEtcdCluster(fixture, 1, ...httpFlags)).server(1);
    const { kv } = await fixture.client(TIMEOUT);
    await kv.put("a", "1");
    await kv.get("a");
    const { id } = await kv.grantLease(600_000);
    await etcd.post("kv/put", { key: btoa("b") });
    await expect(etcd.post("kv/put", { key: btoa("c"), lease: 7 })).rejects.toThrow("not found");
    await etcd.post("lease/keepalive", { ID: id });
    const watching = new AbortController();
    onTestFinished(() => watching.abort());
    const { signal } = watching;
    kv.watch("a", { signal })
      .next()
      .catch(() => {});
    const body = JSON.stringify({ create_request: { key: btoa("a") } });
    const stream = await fetch(`${etcd.url}/v3/watch`, { method: "POST", body, signal });
    stream.text().catch(() => {});
    await expectGet("/metrics", /^raft_store_watches 2$/m);
    const text = await scrape();
    for (const line of [
      "keys 2\n",
      "leases 1\n",
      "size_bytes 303\n",
      'requests_total{api="etcd",method="Put",result="ok"} 1\n',
      'requests_total{api="etcd",method="Put",result="not_found"} 1\n',
      'requests_total{api="etcd",method="LeaseKeepAlive",result="ok"} 1\n',
      'request_duration_seconds_count{api="etcd",method="Put"} 2\n',
      // A native client repeats a query if the reply is slow, so these counts can vary.
      'requests_total{api="native",method="Write",result="ok"}',
      'request_duration_seconds_count{api="native",method="Range"}',
    ])
      expect(text).toContain(`raft_store_${line}`);
    if (hasPromtool) promtool(["check", "metrics"], text);
    watching.abort();
    await expectGet("/metrics", /^raft_store_watches 0$/m);
  });
});

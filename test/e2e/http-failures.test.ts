/** Tests the responses of the HTTP gateway when the cluster is unavailable, trimmed or replaced. */

import { describe, expect, it } from "vitest";
import { startCluster, until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { startGateway, startWithGateway } from "../support/e2e/http-fixture.ts";

describe("the HTTP gateway during a cluster outage", () => {
  it("tells the client whether a timed-out append is safe to retry", async () => {
    const fixture = await startCluster(1);
    const { api } = await startGateway(fixture, "--timeout", "2s");
    const { index } = await api.post("before");
    const stream = api.follow(index);
    await stream.waitFor("before");
    await fixture.node(1).pause();
    const key = { "idempotency-key": "order-17" };
    const [plain, keyed] = await Promise.all([api.post("plain"), api.post("keyed", key)]);
    expect(plain).toEqual({
      status: 504,
      detail: expect.stringContaining("may append the entry twice"),
    });
    expect(keyed).toMatchObject({ status: 504, requestId: "order-17" });
    await until("the stream has ended", () => stream.isClosed);
    const lastLine = stream.text.trimEnd().split("\n").at(-1)!;
    expect(JSON.parse(lastLine)).toMatchObject({ status: 503, next: index + 1 });

    fixture.node(1).resume();
    await until("the retry succeeds", async () => (await api.post("keyed", key)).status === 200);
    expect((await fixture.mustRun(["log", "--raw"])).match(/keyed/g)).toHaveLength(1);
    await api.follow(index + 1).waitFor("keyed");
  });

  it("responds to pending appends with an error before it shuts down", async () => {
    const fixture = await startCluster(1);
    const { api, gateway } = await startGateway(fixture, "--timeout", "60s");
    await api.post("before");
    await fixture.node(1).pause();
    // The interim response shows that the gateway has received the request.
    const headers = "Host: localhost\r\nExpect: 100-continue\r\nContent-Length: 1";
    let text = "";
    api.open(`POST /log HTTP/1.1\r\n${headers}\r\n\r\nx`).on("data", (chunk) => (text += chunk));
    await until("the request has arrived", () => text.includes("100 Continue"));
    expect(await gateway.stop()).toBe(0);
    await until("the response has arrived", () => /HTTP\/1.1 50[34]/.test(text));
  });
});

describe("stale=1", () => {
  it("reads a key and a list without a quorum, beside a crowd of normal reads", async () => {
    const fixture = await startCluster(3);
    const { api } = await startGateway(fixture, "--http-kv");
    const client = await fixture.client({ timeoutMs: 30_000 });
    await client.kv.put("app/color", "blue");
    await client.kv.put("app/size", "10");
    const list = await api.fetch("/kv?prefix=app/");
    const [leader, follower = 0, survivor = 0] = await fixture.roles();
    await fixture.node(survivor).waitForLine(/kv\.serving/);
    await until("every node knows that the puts are committed", async () => {
      const { reports } = await client.status();
      const newest = Math.max(...reports.map(({ lastIndex }) => lastIndex));
      return reports.filter(({ commitIndex }) => commitIndex === newest).length === 3;
    });
    const read = async (path: string) => {
      const response = await api.fetch(path);
      const { status, headers } = response;
      const [etag, stale] = [headers.get("etag"), headers.get("raft-stale")];
      return { status, etag, stale, text: await response.text() };
    };
    for (const mode of ["wait=1s", "follow=1"])
      expect(await read(`/kv?stale=1&${mode}`)).toMatchObject({
        status: 400,
        text: expect.stringContaining("'stale' cannot be used with"),
      });
    for (const id of [leader, follower]) await fixture.node(id).kill();

    // Each crowd exceeds the gateway's slots for its kind of read.
    const keys = Array.from({ length: 80 }, () => read("/kv/app/color"));
    const lists = Array.from({ length: 8 }, () => read("/kv?prefix=app/"));
    const waits = Array.from({ length: 8 }, (_, prefix) => read(`/kv?prefix=${prefix}&wait=1s`));
    await read("/livez");
    const [key, whole, page, absent] = await Promise.all([
      read("/kv/app/color?stale=1"),
      read("/kv?prefix=app/&stale=1"),
      read("/kv?prefix=app/&stale=1&limit=1"),
      read("/kv/absent?stale=1"),
    ]);
    expect(key).toMatchObject({ status: 200, stale: "1", text: "blue" });
    const etag = list.headers.get("etag");
    expect(whole).toEqual({ status: 200, etag, stale: "1", text: await list.text() });
    expect(JSON.parse(page.text)).toMatchObject({ keys: [{ value: "blue" }], next: "app/size" });
    expect(absent).toMatchObject({ status: 404, stale: "1" });
    for (const failed of await Promise.all([...keys, ...lists]))
      expect(failed).toMatchObject({ status: 503, text: expect.stringContaining("use stale=1") });
    for (const failed of await Promise.all(waits))
      expect(failed).toMatchObject({ status: 503, text: expect.not.stringContaining("stale") });
  });
});

describe("the HTTP gateway after a cluster is restored from a backup", () => {
  it("rejects requests that carry the old cluster's ID", async () => {
    const fixture = await startCluster(1);
    const { api: old, gateway } = await startGateway(fixture, "--http-kv");
    const { index } = await old.post("old entry");
    const oldId = (await old.fetch("/log")).headers.get("raft-cluster-id") ?? "";
    await fixture.mustRun(["backup", "backup"]);
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", "backup", "--id", "1", "--data-dir", "restored"]);
    const { api } = await startWithGateway(fixture, "--data-dir", "restored");
    const added = await api.post("new entry");
    expect(added.index).toBeGreaterThan(1e9);

    for (const query of ["", "&wait=20s"]) {
      let [from, text] = [String(index + 1), ""];
      for (let request = 0; request < 3 && text === ""; request++) {
        const response = await api.fetch(`/log?from=${from}${query}`);
        [from, text] = [response.headers.get("raft-next")!, await response.text()];
      }
      expect([text, from]).toEqual([expect.stringContaining("new entry"), `${added.index + 1}`]);
    }
    for (const from of [index, index + 5_000]) await api.follow(from).waitFor("new entry");
    expect(await api.status(`/log/${index + 5_000}`)).toBe(404);

    const newId = (await api.fetch("/missing")).headers.get("raft-cluster-id") ?? "";
    expect([oldId, newId]).toEqual(Array(2).fill(expect.stringMatching(/^[0-9a-f]{32}$/)));
    const rejected = await api.post("misdirected", { "raft-cluster-id": oldId });
    expect(rejected).toMatchObject({ status: 409, clusterId: newId });
    expect(await api.status("/log", { "raft-cluster-id": newId })).toBe(200);

    await until("the old gateway has noticed", async () => (await old.status("/kv/a")) === 409);
    await gateway.waitForLine(/then restart 'raft http'/);
    expect(await old.status("/log")).toBe(409);
    expect(await old.post("misdirected")).toMatchObject({ status: 409, clusterReplaced: true });
    expect([await old.status("/readyz"), await old.status("/livez")]).toEqual([503, 200]);
    expect(await gateway.stop()).toBe(0);
    expect(gateway.lines.filter((line) => line.includes("refuses requests"))).toHaveLength(1);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("old entry\nnew entry\n");
  });
});

describe("the HTTP gateway after a trim", () => {
  it("starts GET /log at the oldest entry, and responds with 410 for trimmed entries", async () => {
    const fixture = createFixture();
    const { api } = await startWithGateway(fixture);
    const first = await api.post("first");
    const second = await api.post("second");
    await fixture.mustRun(["trim", "--before", String(second.index), "--yes"]);
    expect(await (await api.fetch("/log")).text()).toMatch(/^\{.*"second"\}\n$/);
    expect(await api.status(`/log/${first.index}`)).toBe(410);
    expect(await api.status(`/log?from=${first.index}&follow=1`)).toBe(410);
  });
});

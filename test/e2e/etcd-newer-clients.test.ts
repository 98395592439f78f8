/** Tests what the clients of etcd 3.6 and 3.7 expect of the executable. */

import { describe, expect, it, onTestFinished } from "vitest";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { GrpcClient } from "../support/etcd/grpc-client.ts";

describe("the etcd server, for newer clients", () => {
  it("reports the fields of etcd 3.6", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    for (const value of ["blue", "red"]) await fixture.mustRun(["kv", "put", "color", value]);
    await fixture.mustRun(["kv", "quota", "64MB"]);
    const post = (method: string, request = {}) => server(1).post(`maintenance/${method}`, request);
    expect(await post("status")).toMatchObject({
      version: expect.stringMatching(/^3\.6\.\d+$/),
      storageVersion: "3.5.0",
      dbSizeQuota: "64000000",
      downgradeInfo: {},
    });
    expect(await post("hashkv")).toMatchObject({ hash_revision: "3" });
    expect(await post("hashkv", { revision: 2 })).toMatchObject({ hash_revision: "2" });
    const snapshot = await fetch(`${server(1).url}/v3/maintenance/snapshot`, { method: "POST" });
    expect(await snapshot.text()).toContain('"version":"3.5.0"');
  });

  it("streams a range in small chunks, and names their revision in the last", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    const { kv } = await fixture.client({ timeoutMs: 60_000 });
    const keys = Array.from({ length: 200 }, (_, n) => `k${100 + n}`);
    await Promise.all(keys.map((key) => kv.put(key, "v".repeat(50_000))));
    const client = new GrpcClient(server(1).port);
    onTestFinished(() => client.close());
    const stream = client.stream("KV/RangeStream");
    stream.end({ key: Buffer.from("k"), range_end: Buffer.from("l") });
    const chunks = [];
    for (let next; (next = await stream.next()) !== null;)
      if (chunks.push(next.range_response) === 1) await kv.delete({ prefix: "k" });
    expect(chunks.flatMap(({ kvs }) => kvs.map(({ key }) => String(key)))).toEqual(keys);
    expect(Math.max(...chunks.map(({ kvs }) => kvs.length))).toBeLessThan(10);
    expect(chunks.at(-1)).toMatchObject({ header: { revision: "201" }, count: "200", more: false });
    expect(chunks.filter(({ header }) => header)).toHaveLength(1);
  });
});

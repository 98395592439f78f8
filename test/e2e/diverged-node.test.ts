/** Tests what a node serves once it knows that its log differs from the leader's log. */

import { describe, expect, it } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { splitLogs } from "../support/e2e/two-logs.ts";
import { EtcdEndpoint } from "../support/etcd/etcd-fixture.ts";

const DIFFERS = /differs from the leader's log/;

describe("a node whose log differs", () => {
  it("serves only stale reads, and fails every health check that does not cause a restart", async () => {
    const fixture = createFixture();
    const [etcdPort, httpPort] = (await freePorts(2)) as [number, number];
    fixture.up(1, "--etcd", String(etcdPort), "--http", String(httpPort));
    for (const id of [2, 3]) fixture.up(id);
    await fixture.ready();
    const etcd = new EtcdEndpoint(etcdPort, () => fixture.node(1));
    await etcd.ready();
    const http = `http://127.0.0.1:${httpPort}`;
    const statusOf = async (url: string): Promise<number> => {
      const response = await fetch(url);
      await response.bytes();
      return response.status;
    };
    const body = JSON.stringify({ create_request: { key: btoa("later-key") } });
    const watch = (await fetch(`${etcd.url}/v3/watch`, { method: "POST", body })).text();

    await splitLogs(fixture);
    await until("the etcd server has noticed", async () =>
      DIFFERS.test(await (await fetch(`${etcd.url}/health`)).text()),
    );

    expect(await watch).toMatch(DIFFERS);
    const key = btoa("lost-key");
    for (const method of ["kv/range", "kv/put", "maintenance/snapshot"])
      await expect(etcd.post(method, { key }), method).rejects.toThrow(/differs.*"code":14/);
    const stale = await etcd.post("kv/range", { key, serializable: true });
    expect(stale).toMatchObject({ kvs: [{ key }] });
    for (const path of ["/health?serializable=true", "/readyz", "/readyz/data_corruption"])
      expect(await statusOf(`${etcd.url}${path}`), path).toBe(503);
    for (const path of ["/readyz", "/readyz?exclude=services"])
      expect(await statusOf(`${http}${path}`), path).toBe(503);
    for (const url of [etcd.url, http]) expect(await statusOf(`${url}/livez`)).toBe(200);

    const log = ["log", "--raw", "--node", "1"];
    await expectFailure(fixture, [...log, "--timeout", "3s"], 4, DIFFERS);
    expect(await fixture.mustRun([...log, "--stale"])).toBe("shared\nlost\n");
    expect(await fixture.mustRun(["log", "--raw"])).toBe("shared\nlater\n");
    expect(await fixture.mustRun(["kv", "list", "--keys-only"])).toBe("later-key\nshared-key\n");
    expect(await (await fetch(`${http}/log`)).text()).toMatch(/shared[^]*later/);
    // The next start of node 1 can delete its entries, so the command must promise nothing.
    const { stderr } = await fixture.run(["stop", "all"]);
    expect(stderr).toContain("stopped\n  Nothing can be appended");
  });
});

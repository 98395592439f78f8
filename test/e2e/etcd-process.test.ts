/** Tests the life cycle of a store service that has an etcd port. */

import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { freePorts } from "../bench/free-ports.ts";
import { isAlive, noProcReason } from "../bench/process-use.ts";
import { createFixture, until } from "../support/e2e/cluster-fixture.ts";
import { EtcdEndpoint, startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const COLOR = { key: btoa("color") };
const BLUE = { ...COLOR, value: btoa("blue") };

describe.skipIf(noProcReason())("raft up --etcd", () => {
  it("serves one store on every node, restarts a killed server, and ends it with its node", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture());
    await server(1).post("kv/put", BLUE);
    await server(2).kill();
    await fixture.node(2).waitForLine(/kv\.restarting.*the store service was killed by SIGKILL/);
    await server(2).ready();
    expect(await server(2).post("kv/range", COLOR)).toMatchObject({ kvs: [BLUE] });
    expect(fixture.formatNodeOutput()).not.toMatch(/kv\.insecure/);

    const pids = [1, 2, 3].map((id) => server(id).pid!);
    await fixture.mustRun(["stop", "1"]);
    expect(await fixture.node(2).stop("SIGINT")).toBe(130);
    await server(3).pause();
    await fixture.node(3).kill();
    await until("all servers have exited", () => !pids.some(isAlive));
    for (const id of [1, 3])
      expect(fixture.node(id).lines.join("\n")).not.toMatch(/kv\.(fail|resta)/);
  });

  it("serves an empty store after raft kv clear", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture(), 1);
    await server(1).post("kv/put", BLUE);
    await fixture.mustRun(["kv", "clear", "--yes"]);
    await fixture.node(1).waitForLine(/kv\.replica_stopped.*was emptied/);
    await server(1).ready();
    expect(await server(1).post("kv/range", { key: BLUE.key })).not.toHaveProperty("kvs");
    expect(fixture.formatNodeOutput()).not.toContain("kv.restarting");
  });
});

describe("the etcd port of a node", () => {
  it("is the only way to serve etcd clients, and other attempts point to it", async () => {
    const fixture = createFixture();
    for (const args of [
      ["etcd", "2379"],
      ["kv", "serve"],
    ]) {
      const { code, stderr } = await fixture.run(args);
      expect([code, stderr]).toEqual([2, expect.stringMatching(/(up --id N|node with) --etcd/)]);
    }
  });

  it("is reported if it is in use, and opens when it becomes free", async () => {
    const occupant = createServer().listen(0, "127.0.0.1");
    onTestFinished(() => void occupant.close());
    await once(occupant, "listening");
    const port = String((occupant.address() as AddressInfo).port);
    const fixture = createFixture({ env: { RAFT_ETCD: port } });
    const node = fixture.up(1, "--size", "1");
    await node.waitForLine(/kv\.failed.*the port is already in use/);
    occupant.close();
    await node.waitForLine(/kv\.listening/);
  });

  it("refuses requests until the cluster starts, and then serves them", async () => {
    const fixture = createFixture();
    const [port] = await freePorts(1);
    const node = fixture.up(1, "--size", "2", "--etcd", String(port));
    const server = new EtcdEndpoint(port!, () => node);
    await node.waitForLine(/kv\.listening/);
    await expect(server.post("kv/put", BLUE)).rejects.toThrow("no leader");
    fixture.up(2, "--size", "2");
    await server.ready();
    await server.post("kv/put", BLUE);
  });

  it("follows a key rotation and a recovery", async () => {
    const keyFile = join(temporaryDirectory("key"), "raft.key");
    const fixture = createFixture({ env: { RAFT_KEY_FILE: keyFile } });
    await fixture.mustRun(["key", "new"]);
    const server = (await startEtcdCluster(fixture, 1)).server(1);
    await server.ready();
    await server.post("kv/put", BLUE);
    const watch = fixture.start(["kv", "watch", "color", "--from", "1"]);
    await watch.waitForLine(/blue/);

    await fixture.mustRun(["key", "rotate"]);
    await fixture.mustRun(["key", "rotate", "--finish"]);
    await server.owner.waitForLine(/finished the key rotation/);
    await server.post("kv/put", { ...COLOR, value: btoa("red") });
    await watch.waitForLine(/\tred$/);

    await fixture.node(1).stop();
    expect((await fixture.run(["wipe", "1"])).stderr).toContain("Contains:  the key-value store");
    await fixture.mustRun(["recover", "--yes"]);
    await fixture.restart(1).ready();
    await server.ready();
    expect(await server.post("kv/range", COLOR)).toMatchObject({ kvs: [{ value: btoa("red") }] });
    expect(await watch.exited).toMatchObject({ code: 8 });
    expect(watch.stderrLines.join("\n")).toContain("start a new watch");
  });

  it("uses no revision twice after the restore of an older backup", async () => {
    type Response = { header: { cluster_id: string; revision: string } };
    const fixture = createFixture();
    const server = (await startEtcdCluster(fixture, 1)).server(1);
    await server.post("kv/put", BLUE);
    const directory = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", directory]);
    const lost = await server.post<Response>("kv/put", { ...COLOR, value: btoa("red") });

    await fixture.node(1).stop();
    await fixture.mustRun(["restore", directory, "--id", "2"]);
    await fixture.up(2, "--etcd", String(server.port)).ready();
    await server.ready();
    const restored = await server.post<Response>("kv/range", COLOR);
    expect(restored).toMatchObject({ kvs: [BLUE] });
    expect(restored.header.cluster_id).not.toBe(lost.header.cluster_id);
    expect(Number(restored.header.revision)).toBeGreaterThan(Number(lost.header.revision));
    const { revision } = lost.header;
    await expect(server.post("kv/range", { ...COLOR, revision })).rejects.toThrow("compacted");
  });
});

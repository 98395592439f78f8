/** Tests `raft kv` against a real node and its etcd server. */

import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { createFixture, ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";
import {
  type EtcdEndpoint,
  startEtcdCluster,
  startEtcdServer,
} from "../support/etcd/etcd-fixture.ts";

/** Runs an HTTP server until the test ends, and returns its port. */
async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return String((server.address() as AddressInfo).port);
}

describe("raft kv", () => {
  // The tests share one cluster, and each uses its own keys.
  let fixture: ProcessFixture;
  let server: EtcdEndpoint;
  beforeAll(async () => {
    fixture = new ProcessFixture();
    server = (await startEtcdCluster(fixture, 1)).server(1);
  });
  afterAll(() => fixture.end());

  const kv = (...args: string[]) => fixture.run(["kv", ...args]);
  const mustKv = (...args: string[]) => fixture.mustRun(["kv", ...args]);
  const json = async (...args: string[]) =>
    JSON.parse((await kv(...args, "--json")).stdout) as { revision: number };
  const put = async (key: string, value: string) => {
    const request = { key: btoa(key), value: btoa(value) };
    const { header } = await server.post<{ header: { revision: string } }>("kv/put", request);
    return Number(header.revision);
  };
  const shell = async (script: string) => {
    const wrapper = ["sh", "-c", `raft() { "$0" "$@"; }; ${script}`];
    return fixture.run([], { wrapper });
  };

  it("stores, prints and deletes a key, and exits with 9 if the key does not exist", async () => {
    expect(await mustKv("put", "number", "-5")).toMatch(/^Stored "number" at revision \d+\.\n$/);
    expect(await mustKv("get", "number")).toBe("-5\n");
    expect(await mustKv("delete", "number")).toMatch(/^Deleted "number" at revision \d+\.\n$/);
    const stderr = 'error: the key "number" does not exist\n';
    expect(await kv("get", "number")).toMatchObject({ code: 9, stdout: "", stderr });
    expect(await kv("delete", "number")).toMatchObject({ code: 9, stdout: "", stderr });
  });

  it("selects exactly the keys with a prefix", async () => {
    for (const key of ["app", "app0", "app/b"]) await put(key, "x\ny");
    const revision = await put("app/a", "1");
    expect(await mustKv("get", "--prefix", "app/")).toBe("app/a\t1\napp/b\tx\\ny\n");
    const first = { key: "app/a", value: "1", revision, createRevision: revision, version: 1 };
    expect(await json("get", "--prefix", "app/a")).toEqual({
      revision,
      keys: [{ ...first, lease: null }],
    });
    expect(await json("delete", "--prefix", "app/")).toEqual({
      deleted: 2,
      revision: revision + 1,
    });
    expect(await mustKv("get", "--prefix", "app/")).toBe("");
  });

  it("changes a key only if the condition holds, and otherwise exits with 10", async () => {
    const { revision } = await json("put", "cas", "one", "--if-absent");
    const current = { value: "one", revision };
    expect(await json("put", "cas", "x", "--if-absent")).toMatchObject({ current });
    expect(await kv("put", "cas", "x", "--if-value", "")).toMatchObject({
      code: 10,
      stderr: expect.stringContaining(`"cas" has the value "one", written at revision ${revision}`),
    });
    await mustKv("put", "cas", "two", "--if-revision", String(revision));
    expect((await kv("delete", "cas", "--if-revision", String(revision))).code).toBe(10);
    await mustKv("delete", "cas", "--if-value", "two");
    expect((await kv("put", "cas", "x", "--if-value", "")).code).toBe(10);
  });

  it("deletes a key after its time to live", async () => {
    await mustKv("put", "brief", "x", "--ttl", "2s");
    await until("the key has expired", async () => {
      const { kvs } = await server.post<{ kvs?: unknown }>("kv/range", { key: btoa("brief") });
      return kvs === undefined;
    });
  });

  it("keeps binary values intact in pipes, and escapes them on a terminal and in JSON", async () => {
    const bytes = Uint8Array.of(0x1b, 0x5b, 0xff, 0, 10);
    writeFileSync(join(fixture.directory, "work", "value"), bytes);
    await put("lines", "a\tb\nc");
    const script = `raft kv put binary - < value && raft kv get binary --raw | cmp - value && test "$(raft kv get lines)" = "$(printf 'a\\tb\\nc')"`;
    expect(await shell(script)).toMatchObject({ code: 0, stderr: "" });
    expect(await json("get", "binary")).toMatchObject({ key: "binary", valueBase64: "G1v/AAo=" });
    const terminal = runInTerminal(fixture, ["kv", "get", "binary"]);
    await until(terminal.text, () => terminal.text() === "\\x1b[\\xff\\x00\\x0a\r\n");
  });

  it("rejects a value that is too large", async () => {
    for (const bytes of [1_000_000, 2_000_000]) {
      const stdin = new Uint8Array(bytes);
      const result = await fixture.run(["kv", "put", "large", "-"], { stdin });
      expect(result).toMatchObject({ code: 8, stderr: expect.stringContaining("too large") });
    }
  });

  it("deletes all keys only after confirmation", async () => {
    await put("/precious", "x");
    for (const prefix of ["", "/"]) {
      const { code, stderr } = await kv("delete", "--prefix", prefix);
      expect([code, stderr]).toEqual([2, expect.stringContaining("permanently delete every key")]);
    }
    expect(await mustKv("get", "/precious")).toBe("x\n");
    await mustKv("delete", "--prefix", "", "--yes");
    expect(await mustKv("get", "--prefix", "")).toBe("");
  });

  it("writes a snapshot with defrag", async () => {
    await mustKv("defrag");
    const [row] = await (await fixture.client()).stateMachines();
    expect(row).toMatchObject({ name: "etcd", snapshot: { bytes: expect.any(Number) } });
  });

  it("ignores an HTTP proxy in the environment", async () => {
    const env = { HTTP_PROXY: "http://127.0.0.1:1", http_proxy: "http://127.0.0.1:1" };
    await fixture.mustRun(["kv", "put", "proxy", "x"], { env });
  });

  it("finds the port of a systemd service in its unit", async () => {
    const machine = createFixture({ cluster: fixture.cluster });
    const units = join(machine.directory, "etc/systemd/system");
    mkdirSync(units, { recursive: true });
    const print = ["up", "--id", "1", "--etcd", String(server.port), "--print-systemd-unit"];
    writeFileSync(join(units, `raft-${fixture.cluster}-1.service`), await machine.mustRun(print));
    mkdirSync(join(machine.directory, "var/lib/raft", fixture.cluster, "1"), { recursive: true });
    await machine.mustRun(["kv", "put", "service", "x"]);
  });

  it("sends nothing to the server of another cluster or to another program", async () => {
    const other = await kv("put", "stray", "x", "--cluster", "other");
    expect(other.code).toBe(3);
    expect(other.stderr).toContain(`${server.port} belongs to cluster "${fixture.cluster}"`);
    expect(other.stderr).toMatch(/raft etcd( 0)? --cluster other\n/);
    expect((await kv("get", "stray")).code).toBe(9);

    const requests: string[] = [];
    const port = await serve(({ method, url }, response) => {
      requests.push(`${method} ${url}`);
      response.end("{}");
    });
    const env = { RAFT_ETCD_PORT: port };
    const { code, stderr } = await fixture.run(["kv", "put", "stray", "x"], { env });
    expect([code, stderr]).toEqual([3, expect.stringContaining("belongs to another program")]);
    expect(requests).toEqual(["GET /raft"]);
  });

  it("ends a watch when its output is closed", async () => {
    const from = await put("pipe", "first");
    const script = `{ raft kv watch pipe --from ${from}; echo "exit $?" >&2; } | head -n 1`;
    let hasEnded = false;
    const running = shell(script).finally(() => (hasEnded = true));
    await until("the watch has ended", async () => (await put("pipe", "later"), hasEnded));
    expect(await running).toMatchObject({
      stdout: `${from}\tput\tpipe\tfirst\n`,
      stderr: "exit 0\n",
    });
  });

  it("ends a watch after --count changes, even within one revision", async () => {
    const from = await put("count/a", "1");
    await put("count/b", "2");
    await mustKv("delete", "--prefix", "count/");
    expect(await mustKv("watch", "--prefix", "count/", "--from", `${from}`, "--count", "3")).toBe(
      `${from}\tput\tcount/a\t1\n${from + 1}\tput\tcount/b\t2\n${from + 2}\tdelete\tcount/a\n`,
    );
  });

  it("fails a watch whose first revision has been compacted", async () => {
    const revision = await put("old", "x");
    await server.post("kv/compaction", { revision });
    const { code, stderr } = await kv("watch", "old", "--from", String(revision - 1));
    expect([code, stderr]).toEqual([8, expect.stringContaining(`before revision ${revision}`)]);
  });

  it("resumes a watch on another port without losing or repeating an event", async () => {
    const machine = createFixture({ cluster: fixture.cluster, sameNetworkAs: fixture });
    const first = await startEtcdServer(machine);
    const from = await put("w/a", "1");
    const watch = machine.start(["kv", "watch", "--prefix", "w/", "--from", String(from)]);
    await watch.waitForLine(/w\/a/);
    await first.owner.kill();
    await watch.waitForLine(/connection to the etcd server was lost/);
    await put("w/b", "2");
    await startEtcdServer(machine);
    await watch.waitForLine(/w\/b/);
    await mustKv("delete", "--prefix", "w/");
    await watch.waitForLine(/delete\tw\/b/);
    expect(await watch.stop("SIGINT")).toBe(130);
    expect(watch.stdoutLines).toEqual([
      `${from}\tput\tw/a\t1`,
      `${from + 1}\tput\tw/b\t2`,
      `${from + 2}\tdelete\tw/a`,
      `${from + 2}\tdelete\tw/b`,
    ]);
    expect(watch.stderrLines.at(-1)).toBe(`Resumed at revision ${from + 1}.`);
  });

  it("exits with 5 and sends a write only once if it is not answered, and with 4 for a read", async () => {
    const paths: unknown[] = [];
    const port = await serve(({ url, socket }, response) => {
      if (url === "/raft") return response.end(JSON.stringify({ raftCluster: fixture.cluster }));
      paths.push(url);
      return socket.destroy();
    });
    const write = await kv("put", "color", "red", "--etcd", port);
    expect(write.stderr).toMatch(/the outcome is unknown[^]*raft kv get.* color\n/);
    expect(write.code).toBe(5);
    expect((await kv("get", "color", "--etcd", port)).code).toBe(4);
    expect(paths).toEqual(["/v3/kv/txn", "/v3/kv/range"]);
  });
});

describe("raft kv with raft up --local", () => {
  it("needs no options, and leaves the log unchanged until it is used", async () => {
    const fixture = createFixture({ env: { RAFT_CLUSTER: "" } });
    const demo = fixture.start(["up", "--local", "3"]);
    await demo.ready();
    expect(await fixture.mustRun(["send", "hello"])).toMatch(/^2 /);
    expect(await fixture.mustRun(["state-machine", "--json"])).toContain('"stateMachines":[]');
    await fixture.mustRun(["kv", "put", "color", "blue"]);
    expect(await fixture.mustRun(["kv", "get", "color"])).toBe("blue\n");
    const wrongPort = await fixture.run(["kv", "get", "color", "--etcd", "1"]);
    const [, port] = /"local" on port 1\n.* Use --etcd (\d+)\./.exec(wrongPort.stderr) ?? [];
    expect([wrongPort.code, port]).toEqual([3, expect.any(String)]);
    await demo.waitForLine(new RegExp(`to etcd clients at http://127.0.0.1:${port}`));
    await demo.waitForLine(/raft retention 1GB/);
    expect(await demo.stop("SIGINT")).toBe(130);

    // The existing store is loaded without a request, so that its leases expire.
    await fixture.start(["up", "--local", "3"]).waitForLine(/etcd\.serving/);
  });
});

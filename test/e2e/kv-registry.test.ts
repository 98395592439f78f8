/** Tests `raft kv put --keep` and `raft kv watch --list`, and runs the guides' registries. */

import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { createFixture, executable, startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { GatewayClient, startWithGateway } from "../support/e2e/http-fixture.ts";
import { nginxArguments, nginxConfiguration } from "../support/e2e/nginx.ts";
import { commandsOf, partsOf, readDocument, sectionOf } from "../support/guides.ts";
import { writeExecutable } from "../support/programs.ts";

const PATIENT = { env: { RAFT_TIMEOUT: "20s" } };
const KEEP = ["kv", "put", "web/a", "up", "--ttl", "2s", "--keep"];

const hasNginx = Bun.which("nginx") !== null && Bun.which("jq") !== null;
if (!hasNginx) console.warn("skipped: the guide's nginx upstream (needs nginx and jq)");

function listingOf(guide: string, title: string, position = 0): string {
  const { codeBlocks } = partsOf(sectionOf(readDocument(`src/docs/${guide}`), title));
  return codeBlocks[position]!.lines.join("\n");
}

describe("raft kv put --keep", () => {
  it("renews its key without a write, restores it, and deletes it at SIGTERM", async () => {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 20_000 });
    const keeper = fixture.start(["kv", "put", "web/a", "up", "--ttl", "6s", "--keep"], PATIENT);
    await keeper.waitForLine(/^Stored "web\/a" at revision 2\./);
    await kv.put("timer", "", { ttlMs: 7_000 });
    await until("the first TTL has passed", async () => (await kv.get("timer")) === null, 60_000);
    expect(await kv.get("web/a")).toMatchObject({ revision: 2 });
    await kv.delete("web/a");
    await keeper.waitForLine(/^Stored "web\/a" at revision 6\./);
    expect(await keeper.stop()).toBe(0);
    expect(await kv.get("web/a")).toBeNull();
  });

  it("leaves a key that another program has written since its last renewal", async () => {
    const fixture = await startCluster(1);
    const keeper = fixture.start(["kv", "put", "web/a", "old", "--ttl", "1h", "--keep"], PATIENT);
    await keeper.waitForLine(/^Stored/);
    await fixture.mustRun(["kv", "put", "web/a", "new"]);
    expect(await keeper.stop()).toBe(0);
    expect(await fixture.mustRun(["kv", "get", "web/a"])).toBe("new\n");
  });

  it("leaves the key to a newer instance with the same value", async () => {
    const fixture = await startCluster(1);
    // With this TTL, the newer instance would not write a deleted key again during the test.
    const args = ["kv", "put", "web/a", "up", "--ttl", "1h", "--keep"];
    const older = fixture.start(args, PATIENT);
    await older.waitForLine(/^Stored/);
    const newer = fixture.start(args, PATIENT);
    await newer.waitForLine(/^Stored/);
    expect(await older.stop()).toBe(0);
    expect(await fixture.mustRun(["kv", "get", "web/a"], PATIENT)).toBe("up\n");
    expect(await newer.stop()).toBe(0);
    expect((await fixture.run(["kv", "get", "web/a"], PATIENT)).code).toBe(9);
  });

  it("waits for the cluster, through an outage, and for one that replaces it", async () => {
    const fixture = createFixture();
    const keeper = fixture.start([...KEEP, "--timeout", "1s"]);
    const count = (pattern: RegExp) => keeper.lines.filter((line) => pattern.test(line)).length;
    await keeper.waitForLine(/^The renewal is waiting/);
    await fixture.bootstrap(1);
    await keeper.waitForLine(/^Stored/);
    const waits = count(/^The renewal is waiting/);
    await fixture.node(1).stop();
    await until("the outage is reported", () => count(/^The renewal is waiting/) > waits);
    const writes = count(/^Stored/);
    await fixture.mustRun(["wipe", "1", "--yes"]);
    await fixture.restart(1).ready();
    await until("the key is written again", () => count(/^Stored/) > writes, 60_000);
    expect(await fixture.mustRun(["kv", "get", "web/a"], PATIENT)).toBe("up\n");
  });

  it("refuses to run under a lock, which its renewals would outlast", async () => {
    const fixture = await startCluster(1);
    const result = await fixture.run(["lock", "job", "--", executable, ...KEEP], PATIENT);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining("under 'raft lock'") });
  });

  it("exits if RAFT_CLUSTER_ID names a cluster that has been replaced", async () => {
    const fixture = await startCluster(1);
    const env = { ...PATIENT.env, RAFT_CLUSTER_ID: `${fixture.cluster}:${"0".repeat(32)}` };
    expect((await fixture.run(KEEP, { env })).code).toBe(8);
  });

  it.each([
    [["kv", "put", "a", "b", "--keep"], "--keep needs --ttl"],
    [[...KEEP, "--if-absent"], "--keep cannot be used with --if-absent"],
    [["kv", "watch", "web/", "--list"], "--list needs --prefix"],
    [
      ["kv", "watch", "--prefix", "web/", "--list", "--from", "2"],
      "--list cannot be used with --from",
    ],
  ])("refuses %j", async (args, problem) => {
    const result = await createFixture().run(args);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining(problem) });
  });
});

describe("raft kv watch --list", () => {
  it("prints the list at the start and after each real change, through an outage", async () => {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 30_000 });
    await kv.put("web/a", "1");
    const args = ["kv", "watch", "--prefix", "web/", "--list", "--count", "3"];
    const watches = [fixture.start(args, PATIENT), fixture.start([...args, "--json"], PATIENT)];
    const [text, json] = watches as [(typeof watches)[0], (typeof watches)[0]];
    const printed = (count: number) =>
      until(
        `${count} lists`,
        () =>
          json.stdoutLines.length === count &&
          text.stdoutLines.filter((line) => line === "").length === count,
      );
    await printed(1);
    for (const key of ["web/a", "other"]) await kv.put(key, "1");
    await fixture.node(1).kill();
    await fixture.restart(1).ready();
    await kv.put("web/b", "2");
    await printed(2);
    await kv.delete({ prefix: "web/" });
    for (const watch of watches) expect((await watch.exited).code).toBe(0);
    expect(text.stdoutLines).toEqual(["web/a\t1", "", "web/a\t1", "web/b\t2", "", ""]);
    expect(json.stdoutLines.map((line): unknown => JSON.parse(line))).toMatchObject([
      { revision: 2, keys: [{ key: "web/a", value: "1" }] },
      { keys: [{ key: "web/a" }, { key: "web/b" }] },
      { revision: 6, keys: [] },
    ]);
  });
});

describe("the guides' registry", () => {
  it("works with curl and Python", async () => {
    const fixture = createFixture(PATIENT);
    const { api } = await startWithGateway(fixture, "--http-kv");
    const listing = (title: string) => listingOf("http.md", title).replace("8080", `${api.port}`);
    const balancer = fixture.start(["-c", listing("Wait for a list to change")], {
      program: "python3",
    });
    await balancer.waitForLine(/^\[\]$/);
    const service = fixture.start(["-c", listing("Register a service")], { program: "sh" });
    await until("a renewal", () => service.stdoutLines.length >= 2, 60_000);
    expect(service.stdoutLines[1]).toBe(service.stdoutLines[0]);
    await service.kill();
    await until("the expiry", () => balancer.stdoutLines.length === 3, 60_000);
    expect(balancer.stdoutLines).toEqual(["[]", "['10.0.0.5:80']", "[]"]);
  });

  it.skipIf(!hasNginx)("keeps an upstream of nginx up to date", async () => {
    const fixture = createFixture(PATIENT);
    const { directory, env } = fixture;
    const { api: backend } = await startWithGateway(fixture);
    const proxy = await GatewayClient.onFreePort();
    const [configuration, upstream] = [join(directory, "nginx.conf"), join(directory, "web.conf")];
    const text = nginxConfiguration(proxy.port, "location / { proxy_pass http://web; }")
      .replace("master_process off;", "")
      .replace("access_log off;", `access_log off; include ${upstream};`);
    writeFileSync(configuration, text);
    writeFileSync(upstream, "upstream web { server 127.0.0.1:1 down; }");
    const args = nginxArguments(directory, configuration);
    const nginx = fixture.start(args, { program: "nginx" });
    onTestFinished(async () => void (await nginx.stop()));
    writeExecutable(
      join(directory, "nginx"),
      `#!/bin/sh\nexec ${Bun.which("nginx")} ${args.join(" ")} "$@"\n`,
    );
    symlinkSync(executable, join(directory, "raft"));
    env["PATH"] = `${directory}:${env["PATH"]}`;
    const responds = (status: number) =>
      until(
        `status ${status}`,
        async () => (await proxy.fetch("/livez").catch(() => null))?.status === status,
      );
    await responds(502);

    // The count ends the pipeline.
    const script = listingOf("kv.md", "Find services", 1)
      .replace("/etc/nginx/conf.d", directory)
      .replace("--json", "--json --count 3");
    const loop = fixture.start(["-c", script], { program: "sh" });
    await until("the first list", () => readFileSync(upstream, "utf8").includes("\n"));
    const [register = []] = commandsOf(sectionOf(readDocument("src/docs/kv.md"), "Find services"));
    const keeper = fixture.start(
      register.map((it) => it.replace("10.0.0.5:80", `127.0.0.1:${backend.port}`)),
    );
    await responds(200);
    await keeper.stop();
    await responds(502);
    expect((await loop.exited).code).toBe(0);
  });
});

/** Tests how registrations end: beside another keeper, during an outage, and with a lock. */

import { describe, expect, it } from "vitest";
import { executable, startCluster, until } from "../support/e2e/cluster-fixture.ts";

const PATIENT = { env: { RAFT_TIMEOUT: "20s" } };
const keep = (value: string) => ["kv", "put", "web/a", value, "--ttl", "9s", "--keep"];

describe("raft kv put --keep", () => {
  it("warns once if a newer keeper has another value, and writes again after it", async () => {
    const fixture = await startCluster(1);
    const older = fixture.start(keep("old"), PATIENT);
    await older.waitForLine(/^Stored/);
    const newer = fixture.start(keep("new"), PATIENT);
    await older.waitForLine(/^warning: another program now keeps "web\/a"/);
    expect(await fixture.mustRun(["kv", "get", "web/a"])).toBe("new\n");
    expect(await newer.stop()).toBe(0);
    await fixture.runUntil(["kv", "get", "web/a"], /^old$/m);
    expect(older.lines.filter((line) => line.startsWith("warning"))).toHaveLength(1);
  });

  it("deletes its key after a signal that arrives during an election", async () => {
    const fixture = await startCluster(3);
    const keeper = fixture.start(["kv", "put", "web/a", "up", "--ttl", "1h", "--keep"], PATIENT);
    await keeper.waitForLine(/^Stored/);
    const [leader, follower] = await fixture.roles();
    // The election cannot end before one of these nodes is back, which takes a process start.
    await Promise.all([leader, follower!].map((id) => fixture.node(id).kill()));
    const stopped = keeper.stop();
    await fixture.restart(leader).ready();
    expect(await stopped).toBe(0);
    expect(await fixture.mustRun(["kv", "list", "web/"])).toBe("");
  });

  it("waits one timeout for its deletion after a signal, and then warns", async () => {
    const fixture = await startCluster(1);
    const keeper = fixture.start([...keep("up"), "--timeout", "3s"]);
    await keeper.waitForLine(/^Stored/);
    await fixture.node(1).stop();
    expect(await keeper.stop()).toBe(0);
    expect(keeper.stderrLines.join("\n")).toContain('"web/a" may stay until it expires');
  });

  it("ends at a second signal, without waiting for its deletion", async () => {
    const fixture = await startCluster(1);
    const keeper = fixture.start([...keep("up"), "--timeout", "10m"]);
    await keeper.waitForLine(/^Stored/);
    await fixture.node(1).stop();
    keeper.signal("SIGTERM");
    keeper.signal("SIGINT");
    expect((await keeper.exited).signal).toBeOneOf(["SIGTERM", "SIGINT"]);
  });
});

describe.skipIf(process.platform !== "linux")("raft kv put --while-locked", () => {
  const PUT = ["kv", "put", "active", "lab-5", "--while-locked"];

  it.each(["is released", "expires"])("deletes its key when the lock %s", async (end) => {
    const fixture = await startCluster(1);
    const { kv } = await fixture.client({ timeoutMs: 20_000 });
    const script = `"$0" ${PUT.join(" ")} && echo registered && read line`;
    const args = ["lock", "api", "--ttl", "5s", "--", "sh", "-c", script, executable];
    const holder = fixture.start(args, PATIENT);
    await holder.waitForLine(/^registered$/);
    expect(holder.lines.join("\n")).toContain('It stays until lock "api" ends.');
    const { entries } = await kv.list({ prefix: "locks/api/" });
    expect(await kv.get("active")).toMatchObject({ value: "lab-5", lease: entries[0]!.lease });
    if (end === "expires") await holder.kill();
    else {
      holder.write("done\n");
      expect((await holder.exited).code).toBe(0);
    }
    await until("the lock has ended", async () => (await kv.get(entries[0]!.key)) === null);
    expect(await kv.get("active")).toBeNull();
  });

  it("writes nothing for a former holder, or outside a lock", async () => {
    const fixture = await startCluster(1);
    const printToken = ["lock", "api", "--", "printenv", "RAFT_LOCK_TOKEN"];
    const env = { RAFT_LOCK: "api", RAFT_LOCK_TOKEN: (await fixture.mustRun(printToken)).trim() };
    const next = fixture.start(["lock", "api", "--", "sh", "-c", "echo held; read line"], PATIENT);
    await next.waitForLine(/^held$/);
    const fenced = await fixture.run(["kv", "put", "active", "lab-5"], { env });
    expect(await fixture.run(PUT, { env })).toMatchObject({
      code: fenced.code,
      stderr: fenced.stderr,
    });
    expect(await fixture.run(PUT)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("runs under none"),
    });
    expect(await fixture.mustRun(["kv", "list", "active"])).toBe("");
  });

  it("is what the refusal of --keep under a lock names, and that refusal frees the lock", async () => {
    const fixture = await startCluster(1);
    const result = await fixture.run(["lock", "api", "--", executable, ...keep("up")], PATIENT);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining("--while-locked") });
    expect(await fixture.mustRun(["kv", "list", "locks/"])).toBe("");
  });

  it.each([["--keep"], ["--ttl=5s"]])("cannot be combined with %s", async (option) => {
    const fixture = await startCluster(1);
    const { code, stderr } = await fixture.run([...PUT, option]);
    expect([code, stderr]).toEqual([2, expect.stringContaining("--while-locked cannot be used")]);
  });
});

/** Runs etcd's own command-line client, and thereby its Go library, against three real nodes. */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { NodeId } from "../../src/index.ts";
import { ProcessFixture, until, waitForText } from "../support/e2e/cluster-fixture.ts";
import { startHolder } from "../support/e2e/lock-writer.ts";
import { type EtcdCluster, startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { ETCDCTL } from "../support/etcd/real-etcd.ts";
import { hasPromtool, promtool } from "../support/http/promtool.ts";
import { checkInstalled } from "../support/programs.ts";

const skipReason = checkInstalled(ETCDCTL, "etcd-client");
if (skipReason !== null) console.warn(`skipped: etcdctl (${skipReason})`);

describe.skipIf(skipReason !== null)("etcdctl", () => {
  let fixture: ProcessFixture;
  let etcd: EtcdCluster;

  beforeAll(async () => {
    fixture = new ProcessFixture();
    etcd = await startEtcdCluster(fixture);
  });
  afterAll(() => fixture.end());

  /** Returns the arguments for a command line, whose words must not contain spaces. */
  const argsFor = (id: NodeId, line: string) => [
    ...["--endpoints", etcd.server(id).url],
    ...["--command-timeout", "20s", "--dial-timeout", "20s"],
    ...line.split(" "),
  ];
  const start = (id: NodeId, line: string) =>
    fixture.start(argsFor(id, line), { program: ETCDCTL });
  const run = (id: NodeId, line: string, stdin = "") =>
    fixture.run(argsFor(id, line), { program: ETCDCTL, stdin });
  const output = (id: NodeId, line: string, stdin = "") =>
    fixture.mustRun(argsFor(id, line), { program: ETCDCTL, stdin });
  const revisionAfter = async (line: string): Promise<number> =>
    JSON.parse(await output(1, `${line} -w json`)).header.revision;
  const grant = async (ttl: number) => (await output(1, `lease grant ${ttl}`)).split(" ")[1]!;
  const waitForKeys = (prefix: string, count: number) =>
    until(`${count} keys start with ${prefix}`, async () => {
      return JSON.parse(await output(1, `get --prefix ${prefix} -w json`)).count === count;
    });

  it("puts, gets and deletes keys through different servers", async () => {
    expect(await output(1, "put kv/a 1")).toBe("OK\n");
    expect(await output(2, "put kv/b 2")).toBe("OK\n");
    expect(await output(3, "put kv/a 3 --prev-kv")).toBe("OK\nkv/a\n1\n");
    expect(await output(1, "get kv/ --prefix")).toBe("kv/a\n3\nkv/b\n2\n");
    expect(await output(2, "get kv/ --prefix --sort-by MODIFY --limit 1 --order ASCEND")).toBe(
      "kv/b\n2\n",
    );
    expect(await output(3, "del kv/ --prefix --prev-kv")).toBe("2\nkv/a\n3\nkv/b\n2\n");
    expect(await output(1, "get kv/a")).toBe("");
  });

  it("runs the branch of a transaction that its condition selects", async () => {
    const txn = 'version("txn") = "0"\n\nput txn first\n\nget txn\n\n';
    expect(await output(1, "txn", txn)).toBe("SUCCESS\n\nOK\n");
    expect(await output(2, "txn", txn)).toBe("FAILURE\n\ntxn\nfirst\n");
  });

  it("watches past and new events", async () => {
    const revision = await revisionAfter("put watch/a 1");
    const watch = start(2, `watch watch/ --prefix --prev-kv --rev ${revision}`);
    await waitForText(watch, /PUT\nwatch\/a\n1/);
    await output(3, "del watch/a");
    await waitForText(watch, /^PUT\nwatch\/a\n1\nDELETE\nwatch\/a\n1\nwatch\/a\n$/);
    await watch.kill();
  });

  it("continues a watch without a gap after its server is killed", async () => {
    const watch = start(3, `watch resume --rev ${await revisionAfter("put resume 1")}`);
    await waitForText(watch, /resume\n1/);
    await etcd.server(3).kill();
    await output(1, "put resume 2");
    await watch.waitForLine(/^2$/);
    expect(watch.stdoutLines).toEqual(["PUT", "resume", "1", "PUT", "resume", "2"]);
    await watch.kill();
    await etcd.server(3).ready();
  });

  it("keeps quiet watches and a waiting lock through a compaction and a crash", async () => {
    const holder = start(1, "lock --ttl 600 quiet-lock");
    await holder.waitForLine(/^quiet-lock\//);
    const waiter = start(3, "lock --ttl 600 quiet-lock echo acquired");
    await waitForKeys("quiet-lock/", 2);
    const watches = [start(3, "watch quiet/a"), start(3, "watch --prefix quiet/")];
    await until("the server has all three watches", async () => {
      const response = await fetch(`${etcd.server(3).url}/metrics`, { keepalive: false });
      return (await response.text()).includes("mvcc_watcher_total 3\n");
    });
    await output(1, "put other 1");
    await output(1, `compaction ${await revisionAfter("del other")}`);
    await output(1, "defrag");
    await etcd.server(3).kill();
    await etcd.server(3).ready();
    await output(1, "put quiet/a done");
    for (const watch of watches) {
      await watch.waitForLine(/^done$/);
      expect(watch.stdoutLines).toEqual(["PUT", "quiet/a", "done"]);
      await watch.kill();
    }
    expect(waiter.stdoutLines).toEqual([]);
    await holder.stop("SIGINT");
    await waiter.waitForLine(/^acquired$/);
  });

  it("grants, renews, lists and revokes a lease", async () => {
    const id = await grant(600);
    await output(2, `put leased 1 --lease ${id}`);
    expect(await output(3, `lease keep-alive --once ${id}`)).toContain("keepalived with TTL(600)");
    expect(await output(1, `lease timetolive --keys ${id}`)).toMatch(
      /granted with TTL\(600s\), remaining\(\d+s\), attached keys\(\[leased\]\)/,
    );
    expect(await output(2, "lease list")).toContain(id);
    expect(await output(3, `lease revoke ${id}`)).toBe(`lease ${id} revoked\n`);
    expect(await output(1, "get leased")).toBe("");
    expect(await output(2, `lease timetolive ${id}`)).toContain("already expired");
  });

  it.each(["killed", "frozen"])(
    "keeps writing and renewing if the leader's service is %s, and loses only a dead lease",
    async (fault) => {
      const leader = await fixture.leader();
      const other = (leader.id % 3) + 1;
      const live = await grant(10);
      await output(other, `put ${fault}/live 1 --lease ${live}`);
      const holder = start(other, `lease keep-alive ${live}`);
      await holder.waitForLine(/keepalived/);
      await output(other, `put ${fault}/dead 1 --lease ${await grant(10)}`);
      if (fault === "killed") await etcd.server(leader.id).kill();
      else await etcd.server(leader.id).pause();
      await output(other, `put ${fault}/written 1`);
      if (fault === "frozen") {
        await fixture.leader(leader.term);
        await output(other, `lease keep-alive --once ${live}`);
        etcd.server(leader.id).resume();
      }
      await until(
        "the dead lease has expired",
        async () => (await output(other, `get ${fault}/dead`)) === "",
        60_000,
      );
      expect(await output(other, `get ${fault}/live`)).not.toBe("");
      expect(holder.isRunning).toBe(true);
      await holder.kill();
      await etcd.server(leader.id).ready();
    },
    90_000,
  );

  it("compacts the history, and then reports an old revision as compacted", async () => {
    const old = await revisionAfter("put compact 1");
    // This need not be the next revision, because the lease of an earlier test can expire first.
    const current = await revisionAfter("put compact 2");
    expect(await output(2, `get compact --rev ${old}`)).toBe("compact\n1\n");
    expect(await output(3, `compaction ${current}`)).toBe(`compacted revision ${current}\n`);
    for (const line of [`get compact --rev ${old}`, `watch compact --rev ${old}`])
      expect((await run(3, line)).stderr).toContain("required revision has been compacted");
  });

  it("passes a lock to the next client when the holder releases it", async () => {
    const holder = start(1, "lock mutex");
    await holder.waitForLine(/^mutex\//);
    const next = start(2, "lock mutex echo acquired");
    await waitForKeys("mutex/", 2);
    expect(next.stdoutLines).toEqual([]);
    await holder.stop("SIGINT");
    expect((await next.exited).code).toBe(0);
    expect(next.stdoutLines).toEqual(["acquired"]);
  });

  it("passes a lock on when the lease of a killed holder expires", async () => {
    const holder = start(1, "lock --ttl 3 abandoned");
    await holder.waitForLine(/^abandoned\//);
    await holder.kill();
    expect(await output(2, "lock abandoned echo acquired")).toBe("acquired\n");
  });

  it("shares a lock with the Lock service, whose waiting call survives a restart", async () => {
    const holder = start(1, "lock --ttl 600 shared");
    await holder.waitForLine(/^shared\//);
    const request = { name: btoa("shared"), lease: String(BigInt(`0x${await grant(600)}`)) };
    const interrupted = etcd.server(3).post("lock/lock", request).catch(String);
    await waitForKeys("shared/", 2);
    const last = start(2, "lock --ttl 600 shared echo acquired");
    await waitForKeys("shared/", 3);
    await output(1, `compaction ${await revisionAfter("put other 1")}`);
    await fixture.node(3).stop("SIGTERM");
    expect(await interrupted).toContain("server stopped");
    fixture.restart(3);
    await etcd.server(3).ready();
    await holder.stop("SIGINT");
    const { key } = await etcd.server(3).post<{ key: string }>("lock/lock", request);
    expect(last.stdoutLines).toEqual([]);
    await etcd.server(3).post("lock/unlock", { key });
    await last.waitForLine(/^acquired$/);
  });

  it("elects the next candidate when the leader resigns, and tells an observer", async () => {
    const first = start(1, "elect president ada");
    await first.waitForLine(/^ada$/);
    const observer = start(3, "elect --listen president");
    await observer.waitForLine(/^ada$/);
    const second = start(2, "elect president grace");
    await waitForKeys("president/", 2);
    expect(second.stdoutLines).toEqual([]);
    await first.stop("SIGINT");
    await second.waitForLine(/^grace$/);
    await observer.waitForLine(/^grace$/);
    await Promise.all([second.stop("SIGINT"), observer.kill()]);
  });

  it("lists all servers as members, and reaches them with --cluster", async () => {
    const { members } = JSON.parse(await output(2, "member list -w json"));
    const expected = etcd.urls.map((url, i) => ({ name: `node-${i + 1}`, clientURLs: [url] }));
    expect(
      (members as { name: string }[]).sort((a, b) => a.name.localeCompare(b.name)),
    ).toMatchObject(expected);
    expect(await output(2, "member list")).toContain(", started, ");
    const health = await run(1, "endpoint health --cluster");
    for (const url of etcd.urls)
      expect(health.stdout + health.stderr).toContain(`${url} is healthy`);
  });

  it("reports one leader among the statuses of --cluster", async () => {
    await until("exactly one server is the leader", async () => {
      const lines = (await output(3, "endpoint status --cluster")).trim().split("\n");
      expect(lines).toHaveLength(3);
      return lines.filter((line) => line.includes(", true, ")).length === 1;
    });
  });

  it("reports the status and health of an endpoint, and no alarms", async () => {
    const { url } = etcd.server(1);
    expect(await output(1, "endpoint status")).toMatch(
      new RegExp(`^${url}, [0-9a-f]+, 3\\.6\\.18, `),
    );
    const health = await run(1, "endpoint health");
    expect(health.stdout + health.stderr).toContain(`${url} is healthy`);
    expect(await output(1, "alarm list")).toBe("");
    expect(await output(1, "alarm disarm")).toBe("");
  });

  it("reports the same hash on all servers, and another one after a write", async () => {
    const hashesAfter = async (line: string) => {
      const text = await output(1, `endpoint hashkv --cluster --rev ${await revisionAfter(line)}`);
      return text
        .trim()
        .split("\n")
        .map((row) => row.split(", ")[1]);
    };
    const [hash, ...others] = await hashesAfter("put hashed 1");
    expect(others).toEqual([hash, hash]);
    expect(await hashesAfter("put hashed 2")).not.toContain(hash);
  });

  it("is counted in /metrics, which passes promtool and is described in the guide", async () => {
    await run(1, "lease revoke 1");
    const text = await (await fetch(`${etcd.server(1).url}/metrics`)).text();
    expect(text).toContain(
      'grpc_server_handled_total{grpc_code="NotFound",grpc_method="LeaseRevoke",' +
        'grpc_service="etcdserverpb.Lease",grpc_type="unary"} 1\n',
    );
    if (hasPromtool) promtool(["check", "metrics"], text);
    const guide = readFileSync(new URL("../../src/docs/etcd.md", import.meta.url), "utf8");
    for (const [, prefix, name] of text.matchAll(/^# TYPE (\w+?_(?:server|mvcc)_)(\w+)/gm))
      expect(guide).toMatch(new RegExp(`\`${prefix}\`.*\`${name}\``));
  });

  it.each(["role list", "user list"])("prints nothing for '%s'", async (line) => {
    expect(await output(1, line)).toBe("");
  });

  it("defragments", async () => {
    expect(await output(1, "defrag")).toContain("Finished defragmenting");
  });

  it("rejects 'move-leader', and names 'raft help transfer-leader'", async () => {
    // etcdctl sends the request only if one of its endpoints is the leader at that moment.
    const line = `--endpoints ${etcd.urls.join()} move-leader 1`;
    await until("the leader has rejected the request", async () =>
      (await run(1, line)).stderr.includes("'raft help transfer-leader'"),
    );
  });

  it.each([
    ["auth enable", "raft help security limited-certificates"],
    ["role add reader", "raft help security limited-certificates"],
    ["member add other --peer-urls http://127.0.0.1:1", "raft help members"],
    ["member remove 1", "raft help members"],
  ])("rejects '%s', and names '%s'", async (line, advice) => {
    const { code, stderr } = await run(1, line);
    expect(stderr).toContain(`'${advice}'`);
    expect(code).not.toBe(0);
  });

  it.skipIf(process.platform === "win32")("and raft lock exclude each other", async () => {
    const args = ["lock", "shared", "--ttl", "60s", "--", "sleep", "600"];
    const first = await startHolder(fixture, "shared", "--ttl", "60s");
    const etcdctl = start(2, "lock locks/shared --ttl 60");
    await waitForKeys("locks/shared/", 2);
    const last = fixture.start(args);
    await last.waitForLine(/^Waiting for lock/);
    expect(etcdctl.stdoutLines).toEqual([]);

    await first.stop();
    await etcdctl.waitForLine(/^locks\/shared\/[0-9a-f]+$/);
    const { code, stderr } = await fixture.run(["lock", "shared", "--no-wait", "--", "true"]);
    expect([code, stderr]).toEqual([124, expect.stringContaining("held by an etcd client")]);
    expect(last.lines.join("\n")).not.toContain("Acquired");

    await etcdctl.stop();
    await last.waitForLine(/^Acquired lock/);
    await last.stop();
  });

  // This test must be the last, because it takes two servers away.
  it("no longer lists a node that runs without --etcd, or that was removed", async () => {
    const waitForMembers = (names: string) =>
      until(
        `the members are ${names}`,
        async () =>
          (await output(1, "member list"))
            .match(/node-\d/g)!
            .sort()
            .join() === names,
      );
    await fixture.node(2).stop("SIGTERM");
    fixture.up(2);
    await waitForMembers("node-1,node-3");
    await fixture.mustRun(["members", "remove", "3"]);
    await waitForMembers("node-1");
  });
});

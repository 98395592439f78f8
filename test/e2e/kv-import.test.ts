/** Moves data from a real etcd to raft and back, and gives `raft kv import` bad input. */

import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createFixture, type ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";
import { ETCDCTL, noEtcdReason, startRealEtcd } from "../support/etcd/real-etcd.ts";
import { cyclicFile, fileOf, manyVersions } from "../support/etcd/snapshot-files.ts";
import { checkInstalled } from "../support/programs.ts";

const PATIENT = { RAFT_TIMEOUT: "30s" };
const ETCDUTL = join(dirname(ETCDCTL), "etcdutl");
/** The program that reads snapshot files. Up to etcd 3.4, that is etcdctl. */
const SNAPSHOT_TOOL = { program: existsSync(ETCDUTL) ? ETCDUTL : ETCDCTL };
const ALL_KEYS = { key: btoa("\0"), range_end: btoa("\0") };
const COMPACT_REVISION = 6;

const skipReason = noEtcdReason() ?? checkInstalled(ETCDCTL, "etcd-client");
if (skipReason !== null) console.warn(`skipped: snapshot files of a real etcd (${skipReason})`);

/** Yields the messages with which a method of the JSON API responds. */
async function* stream(port: number, method: string, request: object) {
  const { body } = await fetch(`http://127.0.0.1:${port}/v3/${method}`, {
    method: "POST",
    body: JSON.stringify(request),
  });
  let text = "";
  for await (const chunk of body!) {
    const lines = (text + Buffer.from(chunk).toString()).split("\n");
    text = lines.pop()!;
    for (const line of lines) yield JSON.parse(line);
  }
  if (text !== "") yield JSON.parse(text);
}

/** Returns the first message with which a method of the JSON API responds. */
async function call(port: number, method: string, request: object) {
  for await (const message of stream(port, method, request)) return message;
  throw new Error(`${method} has no response`);
}

/** Returns the events of a watch up to a revision, however the server divides them. */
async function eventsUpTo(port: number, request: object, revision: string) {
  const events: { kv: { mod_revision: string } }[] = [];
  for await (const { result } of stream(port, "watch", request)) {
    events.push(...(result.events ?? []));
    if (events.at(-1)?.kv.mod_revision === revision) break;
  }
  return events;
}

/** Writes a history with leases, transactions, deletions, a compaction and a large value. */
async function fill(port: number): Promise<void> {
  const put = (key: string, value: string, lease = "0") => ({
    key: btoa(key),
    value: btoa(value),
    lease,
  });
  for (const ID of ["7", "9223372036854775807"]) await call(port, "lease/grant", { ID, TTL: 900 });
  await call(port, "kv/put", put("large", "v".repeat(1_400_000)));
  for (let round = 0; round < 6; round++) {
    const success = Array.from({ length: 100 }, (_, n) => ({
      request_put: put(
        `k${(n * 7 + round * 31) % 300}`,
        "\xff".repeat(n * round),
        n % 9 === 0 ? "7" : "0",
      ),
    }));
    await call(port, "kv/txn", { success });
  }
  await call(port, "kv/deleterange", { key: btoa("k1"), range_end: btoa("k2") });
  await call(port, "kv/compaction", { revision: COMPACT_REVISION, physical: true });
}

/** Returns the keys at the oldest and the current revision, the events and the leases. */
async function observe(port: number) {
  const range = (revision: number) => call(port, "kv/range", { ...ALL_KEYS, revision });
  const { header, kvs } = await range(0);
  const watch = {
    create_request: { ...ALL_KEYS, start_revision: COMPACT_REVISION, prev_kv: true },
  };
  const { grantedTTL, keys } = await call(port, "lease/timetolive", { ID: "7", keys: true });
  return {
    ...{ revision: header.revision, kvs, grantedTTL, leaseKeys: new Set(keys) },
    oldest: (await range(COMPACT_REVISION)).kvs,
    refusal: (await range(COMPACT_REVISION - 1)).message,
    events: await eventsUpTo(port, watch, header.revision),
    leases: new Set((await call(port, "lease/leases", {})).leases),
  };
}

function write(fixture: ProcessFixture, name: string, file: Buffer): string {
  const path = join(fixture.directory, name);
  writeFileSync(path, file);
  return path;
}

describe.skipIf(skipReason !== null)("a snapshot of a real etcd", () => {
  it("has the same keys, revisions, leases and history in raft, and back in etcd", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture({ env: PATIENT }), 1);
    const path = (name: string) => join(fixture.directory, name);
    const startEtcd = async (name: string) => {
      const etcd = await startRealEtcd({ directory: path(name), members: 1 });
      onTestFinished(etcd.stop);
      return etcd.leaderPort;
    };
    const etcdctl = (port: number, ...args: string[]) =>
      fixture.mustRun(
        [`--endpoints=127.0.0.1:${port}`, "--dial-timeout=20s", "--command-timeout=20s", ...args],
        { program: ETCDCTL },
      );
    const original = await startEtcd("original");
    await fill(original);
    const expected = await observe(original);
    expect(expected).toMatchObject({ revision: "9", grantedTTL: "900" });
    expect(expected.events.length).toBeGreaterThan(300);
    await etcdctl(original, "snapshot", "save", path("in.db"));

    for (const line of [
      "user add root:secret",
      "role add root",
      "user grant-role root root",
      "auth enable",
    ])
      await etcdctl(original, ...line.split(" "));
    await etcdctl(original, "--user=root:secret", "snapshot", "save", path("auth.db"));
    await expectFailure(fixture, ["kv", "import", path("auth.db")], 8, "auth disable");
    await expectFailure(
      fixture,
      ["kv", "import", path("original/m1/member/snap/db")],
      8,
      "has no checksum",
    );

    const result = JSON.parse(await fixture.mustRun(["kv", "import", path("in.db"), "--json"]));
    expect(result).toMatchObject({
      keys: expected.kvs.length,
      leases: 2,
      revision: 9,
      oldestRevision: COMPACT_REVISION,
    });
    expect(await observe(server(1).port)).toEqual(expected);

    await etcdctl(server(1).port, "snapshot", "save", path("out.db"));
    const status = await fixture.mustRun(
      ["snapshot", "status", path("out.db"), "-w=json"],
      SNAPSHOT_TOOL,
    );
    expect(JSON.parse(status).revision).toBe(9);
    await fixture.mustRun(
      ["snapshot", "restore", path("out.db"), "--data-dir", path("restored/m1")],
      SNAPSHOT_TOOL,
    );
    const restored = await startEtcd("restored");
    expect(await observe(restored)).toEqual(expected);
    // A compaction of all keys makes bbolt merge and free the pages that raft has written.
    await etcdctl(restored, "del", "--prefix", "");
    await etcdctl(restored, "compact", "10", "--physical");
    await etcdctl(restored, "snapshot", "save", path("emptied.db"));
    await fixture.mustRun(["snapshot", "status", path("emptied.db")], SNAPSHOT_TOOL);
  });
});

describe("raft kv import", () => {
  it("explains bad input without creating a store, and needs the cluster key", async () => {
    const fixture = createFixture({ env: PATIENT });
    const path = (name: string) => join(fixture.directory, name);
    fixture.env["RAFT_KEY_FILE"] = path("cluster.key");
    await fixture.mustRun(["key", "new"]);
    await fixture.mustRun(["key", "client"]);
    await fixture.bootstrap(1);
    await fixture.mustRun(["backup", path("backup")]);
    const file = fileOf({ versions: manyVersions(3, 1) });
    const good = write(fixture, "good.db", file);
    const inBackup = join(path("backup"), readdirSync(path("backup")).at(-1)!);
    for (const [input, code, text] of [
      [path("missing.db"), 2, "does not exist"],
      ["/dev/stdin", 2, "regular file"],
      [path("backup"), 2, "raft restore"],
      [inBackup, 8, "raft restore"],
      [write(fixture, "cut.db", file.subarray(0, 9_000)), 7, "truncated"],
      [write(fixture, "cyclic.db", cyclicFile()), 7, "cycle"],
    ] as const)
      await expectFailure(fixture, ["kv", "import", input], code, text);
    await expectFailure(fixture, ["restore", good, "--id", "1"], 2, "kv import");
    expect(await fixture.mustRun(["status", "--json"])).toContain('"storeLog":null');

    await expectFailure(
      fixture,
      ["kv", "import", good, "--key-file", path("client.key")],
      8,
      "cluster key",
    );
    expect(await fixture.mustRun(["kv", "import", good])).toContain("Imported 3 keys");
    await expectFailure(fixture, ["kv", "import", good], 8, "it has 3 keys");
    const asClient = ["kv", "import", good, "--key-file", path("client.key")];
    const refusal = await expectFailure(fixture, asClient, 8, /^error: a client key only allows/);
    expect(refusal).toContain("Nothing was changed.");
    expect(refusal).not.toContain("kv delete");
    expect(await fixture.mustRun(["kv", "list"])).toBe("k0\tv\nk1\tv\nk2\tv\n");
  });

  it("suggests a quota that also has room for the store's own leases", async () => {
    const { fixture } = await startEtcdCluster(createFixture({ env: PATIENT }), 1);
    const { kv } = await fixture.client({ timeoutMs: 30_000 });
    const path = write(fixture, "large.db", fileOf({ versions: manyVersions(70, 100_000) }));
    await kv.setQuota(8e6);
    for (let i = 0; i < 20; i++)
      await Promise.all(Array.from({ length: 1_000 }, () => kv.grantLease(600_000)));
    const error = await expectFailure(fixture, ["kv", "import", path], 8, "own leases take 2 MB");
    await fixture.mustRun(["kv", "quota", /kv quota (\w+)/.exec(error)![1]!]);
    expect(await fixture.mustRun(["kv", "import", path])).toContain("Imported 70 keys");
  });

  it("changes nothing if it is stopped or exceeds the quota, and can then be repeated", async () => {
    const { fixture, server } = await startEtcdCluster(createFixture({ env: PATIENT }), 1);
    const client = await fixture.client({ timeoutMs: 30_000 });
    const args = [
      "kv",
      "import",
      write(fixture, "large.db", fileOf({ versions: manyVersions(100, 100_000) })),
    ];
    await client.kv.setQuota(8e6);
    await expectFailure(fixture, args, 8, "kv quota 13MB");
    await client.kv.setQuota(13e6);
    for (const signal of ["SIGINT", "SIGKILL"] as const) {
      let { index } = await client.send("probe");
      await server(1).pause();
      const importer = fixture.start(args);
      // The importer and the server take turns, so that the import cannot end before the signal.
      await until(
        "the log has chunks",
        async () => {
          await importer.pause();
          server(1).resume();
          expect((await client.kv.list()).count).toBe(0);
          if ((await client.send("probe")).index > ++index + 8) return true;
          await server(1).pause();
          importer.resume();
          return false;
        },
        60_000,
      );
      importer.signal(signal);
      importer.resume();
      expect((await importer.exited).signal).toBe(signal);
      expect(await client.kv.list()).toMatchObject({ count: 0, revision: 1 });
    }
    expect(await fixture.mustRun(args)).toContain("Imported 100 keys");
  });
});

/**
 * Tests a rolling upgrade from the baseline release, the files that it has stored, and the way
 * back. Set RAFT_TEST_EARLIER_RELEASE to the path of that release's executable.
 */
import { X509Certificate } from "node:crypto";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/index.ts";
import { freePorts } from "../bench/free-ports.ts";
import { parseLog } from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import {
  createFixture,
  type ProcessFixture,
  until,
  waitForText,
} from "../support/e2e/cluster-fixture.ts";

/** The release with which this build must form a cluster, and the commit to build it from. */
const BASELINE = { version: "5.0.0", commit: "1144566f6" };

const earlierExecutable = process.env["RAFT_TEST_EARLIER_RELEASE"] ?? "";
if (earlierExecutable === "")
  console.warn("skipped: an earlier release (set RAFT_TEST_EARLIER_RELEASE to its executable)");

const DAY_MS = 86_400_000;
const IDS = [1, 2, 3];
/** The release that writes a file, and the one that reads it. */
const DIRECTIONS = [
  ["earlier", "current"],
  ["current", "earlier"],
] as const;
/** The number of entries, and of keys, that each replaced node must commit as the leader. */
const WRITES_PER_STEP = 20;

async function versionOf(release: ProcessFixture): Promise<string> {
  return (JSON.parse(await release.mustRun(["version", "--json"])) as { version: string }).version;
}

/** Puts new keys until `signal` aborts, and adds each acknowledged one to `keys`. */
async function putKeys({ kv }: RaftClient, keys: string[], signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const key = `key/${String(keys.length).padStart(8, "0")}`;
    await kv.put(key, key);
    keys.push(key);
  }
}

/** Returns a fixture for each release. They share their cluster and their files. */
function createReleases(): Record<"earlier" | "current", ProcessFixture> {
  const earlier = createFixture({ executable: resolve(earlierExecutable) });
  return { earlier, current: createFixture({ cluster: earlier.cluster, env: earlier.env }) };
}

describe.skipIf(earlierExecutable === "")("a cluster of an earlier release", () => {
  it("keeps its entries, its keys and a held lock through an upgrade and back", async () => {
    const { earlier, current } = createReleases();
    expect(await versionOf(earlier), `the build of ${BASELINE.commit}`).toBe(BASELINE.version);
    // Between releases, two builds differ only in their commit.
    const buildOf = (release: ProcessFixture) => release.mustRun(["version", "--json"]);
    expect(await buildOf(earlier), "the earlier build").not.toBe(await buildOf(current));
    await earlier.bootstrap(IDS.length);
    const holder = earlier.start(["lock", "job", "--", "sh", "-c", "echo held; read line"]);
    await holder.waitForLine(/^held$/);
    const waiter = current.start(["lock", "job", "--", "true"]);
    await waiter.waitForLine(/^Waiting for lock/);

    const client = await current.client({ timeoutMs: 30_000 });
    const entries = new Map<string, number>();
    const keys: string[] = [];

    for (const [from, to] of [
      [earlier, current],
      [current, earlier],
    ] as const) {
      const writer = new BackgroundWriter(client, (number) => `entry ${entries.size + number}`);
      const stopping = new AbortController();
      const putting = putKeys(client, keys, stopping.signal);
      for (const id of IDS) {
        // The node then starts from a snapshot of the store, which either release may have written.
        await client.kv.defragment();
        expect(await from.node(id).stop()).toBe(0);
        await to.up(id).ready();
        await to.waitUntilHealthy();
        const { nodes } = await client.status();
        expect(nodes.find((node) => node.id === id)?.version).toBe(await versionOf(to));
        await client.transferLeadership(id);
        const entryTarget = writer.acknowledged.size + WRITES_PER_STEP;
        const keyTarget = keys.length + WRITES_PER_STEP;
        await until(
          `writes through node ${id}`,
          () => writer.acknowledged.size >= entryTarget && keys.length >= keyTarget,
        );
        expect([holder.isRunning, waiter.isRunning], holder.lines.join("\n")).toEqual([true, true]);
      }
      stopping.abort();
      await Promise.all([writer.stop(), putting]);
      for (const [entry, index] of writer.acknowledged) entries.set(entry, index);

      // Each release must serve what the other one stored.
      for (const id of IDS) {
        await client.transferLeadership(id);
        const log = parseLog(await to.mustRun(["log", "--json", "--node", String(id)]));
        expect(log.map(({ entry, index }) => [entry, index])).toEqual([...entries]);
        const { entries: stored } = await client.kv.list({ prefix: "key/" });
        expect(stored.map(({ key, value, version }) => [key, value, version])).toEqual(
          keys.map((key) => [key, key, 1]),
        );
      }
    }
    expect(waiter.isRunning).toBe(true);
    holder.write("done\n");
    expect([(await holder.exited).code, (await waiter.exited).code]).toEqual([0, 0]);
  });

  it("rotates its key while it has nodes of both releases, and after going back", async () => {
    const { earlier, current } = createReleases();
    const keyFile = (name: number | string): string => join(earlier.directory, `${name}.key`);
    const withKey = (name: number | string) => ["--key-file", keyFile(name)];
    const copyTo = (...names: (number | string)[]): void => {
      for (const name of names) copyFileSync(keyFile(1), keyFile(name));
    };
    const replace = async (id: number, from: ProcessFixture, to: ProcessFixture): Promise<void> => {
      await from.node(id).stop();
      await to.up(id, ...withKey(id)).ready();
    };
    await earlier.mustRun(["key", "new", ...withKey(1)]);
    copyTo(2, 3, "retired");
    for (const id of IDS) earlier.up(id, ...withKey(id));
    await earlier.ready();
    await earlier.mustRun(["key", "rotate", ...withKey(1)]);
    copyTo(2, 3);
    await replace(2, earlier, current);
    await current.mustRun(["send", "during", ...withKey("retired")]);

    // Node 2 follows node 1, which has the earlier release. Node 3 waits for its file.
    await current.runUntil(["status", ...withKey(1)], /--finish/);
    const { stderr } = await current.run(["key", "rotate", "--finish", ...withKey(1)]);
    expect(stderr).toMatch(/[Nn]ode.* 3 may still accept the previous key/);
    await current.node(2).waitForLine(/accepts only the cluster key/);
    expect(await earlier.mustRun(["status", "-v", ...withKey(1)])).toContain(
      "not finished on node 3,",
    );
    await replace(3, earlier, current);
    await current.node(3).waitForLine(/accepts only the cluster key/);
    const refused = await earlier.run(["send", "late", "--timeout", "2s", ...withKey("retired")]);
    expect(refused.code).toBe(3);

    copyTo(2, 3);
    for (const id of [2, 3]) await replace(id, current, earlier);
    await earlier.runUntil(["status", "--check", ...withKey(1)], 0);
    expect(await earlier.mustRun(["log", "--raw", ...withKey(1)])).toBe("during\n");
  });

  it.each(DIRECTIONS)("has an export of the %s release that the %s one syncs", async (from, to) => {
    const releases = createReleases();
    await releases[to].bootstrap(1);
    const { kv } = await releases[to].client({ timeoutMs: 30_000 });
    const values = { "app/empty": "", "app/raw": Uint8Array.of(0, 0xff), "app/text": "é\n\\n" };
    for (const [key, value] of Object.entries(values)) await kv.put(key, value);
    const exported = await releases[to].mustRun(["kv", "export", "app/"]);
    const file = join(releases[from].directory, "app.json");
    writeFileSync(file, await releases[from].mustRun(["kv", "export", "app/"]));

    await kv.delete({ prefix: "app/" });
    await kv.put("app/extra", "to be deleted");
    await releases[to].mustRun(["kv", "import", file, "--sync", "app/", "--yes"]);
    expect(await releases[to].mustRun(["kv", "export", "app/"])).toBe(exported);
    expect(JSON.parse(exported).keys).toHaveLength(3);
  });

  it.each(DIRECTIONS)(
    "has a key, certificates and a backup of the %s release that the %s one uses",
    async (fromName, toName) => {
      const { [fromName]: from, [toName]: to } = createReleases();
      const pathOf = (...names: string[]): string => join(from.directory, ...names);
      const [port] = await freePorts(1);
      const startNode = (release: ProcessFixture) =>
        waitForText(
          release.up(1, "--size", "1", "--etcd", `0.0.0.0:${port}`),
          /has loaded the store/,
        );
      /** Returns the HTTP status of a put through the etcd port, or null if it gets no response. */
      const put = async (name: string, key: string): Promise<number | null> => {
        const read = (file: string) => readFileSync(pathOf(name, file), "utf8");
        const tls = { ca: read("ca.crt"), cert: read(`${name}.crt`), key: read(`${name}.key`) };
        const body = JSON.stringify({ key: btoa(key), value: btoa(name) });
        const url = `https://127.0.0.1:${port}/v3/kv/put`;
        const response = await fetch(url, { method: "POST", body, tls, keepalive: false }).catch(
          () => null,
        );
        return response?.status ?? null;
      };

      for (const { env } of [from, to]) env["RAFT_KEY_FILE"] = pathOf("test.key");
      await from.mustRun(["key", "new"]);
      for (const name of ["shop", "lost"]) {
        const terms = ["--prefix", `${name}/`, "--lifetime", "30d"];
        await from.mustRun(["key", "cert", name, "--out", pathOf(name), ...terms]);
      }
      await startNode(from);
      await from.mustRun(["send", "before"]);
      expect([await put("shop", "shop/a"), await put("lost", "lost/a")]).toEqual([200, 200]);
      await from.mustRun(["key", "revoke", pathOf("lost", "lost.crt")]);
      await from.mustRun(["kv", "put", "web/1", "up", "--ttl", "1h"]);
      await from.mustRun(["kv", "defrag"]);
      await from.mustRun(["backup", pathOf("backup")]);
      expect(await from.node(1).stop()).toBe(0);

      const expectAccess = async () =>
        expect([
          await put("shop", "shop/b"),
          await put("shop", "b"),
          await put("lost", "lost/b"),
        ]).toEqual([200, 403, null]);
      const contents = async () => [
        await to.mustRun(["log", "--raw"]),
        await to.mustRun(["kv", "list"]),
      ];
      const expected = ["before\nafter\n", "lost/a\tlost\nshop/a\tshop\nshop/b\tshop\nweb/1\tup\n"];
      await startNode(to);
      await expectAccess();
      await to.mustRun(["send", "after"]);
      expect(await contents()).toEqual(expected);

      // A renewal takes its terms from the record of the name, or else from the old certificate.
      for (const [out, ...flags] of [
        ["by-record"],
        ["by-file", "--like", pathOf("shop", "shop.crt")],
      ] as const) {
        await to.mustRun(["key", "cert", "shop", "--out", pathOf(out), ...flags]);
        const renewed = new X509Certificate(readFileSync(pathOf(out, "shop.crt")));
        expect(renewed.subjectAltName).toBe("URI:raft:limits?prefix=shop/");
        expect((renewed.validToDate.getTime() - Date.now()) / DAY_MS).toBeCloseTo(30, 0);
      }

      // The restored cluster has the parts of the backup that each release has written.
      await to.mustRun(["backup", pathOf("backup")]);
      await to.mustRun(["verify", pathOf("backup")]);
      expect(await to.node(1).stop()).toBe(0);
      await to.mustRun(["wipe", "1", "--yes"]);
      await to.mustRun(["restore", pathOf("backup"), "--id", "1"]);
      await startNode(to);
      expect(await contents()).toEqual(expected);
      await expectAccess();
    },
  );
});

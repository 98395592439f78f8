/**
 * Tests a rolling upgrade from the baseline release, and the way back. Set
 * RAFT_TEST_EARLIER_RELEASE to the path of that release's executable.
 */
import { resolve } from "node:path";
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/index.ts";
import { parseLog } from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { createFixture, type ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";

/** The release with which this build must form a cluster, and the commit to build it from. */
const BASELINE = { version: "3.0.0", commit: "057c5b60" };

const earlierExecutable = process.env["RAFT_TEST_EARLIER_RELEASE"] ?? "";
if (earlierExecutable === "")
  console.warn("skipped: an earlier release (set RAFT_TEST_EARLIER_RELEASE to its executable)");

const IDS = [1, 2, 3];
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

describe.skipIf(earlierExecutable === "")("a cluster of an earlier release", () => {
  it("keeps its entries, its keys and a held lock through an upgrade and back", async () => {
    const earlier = createFixture({ executable: resolve(earlierExecutable) });
    const current = createFixture({ cluster: earlier.cluster, env: earlier.env });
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

  it("lets its followers apply a new leader's revocation of the leases of puts", async () => {
    const earlier = createFixture({ executable: resolve(earlierExecutable) });
    const current = createFixture({ cluster: earlier.cluster, env: earlier.env });
    await earlier.bootstrap(IDS.length);
    expect(await earlier.node(1).stop()).toBe(0);
    await current.up(1).ready();
    await current.waitUntilHealthy();
    const client = await current.client({ timeoutMs: 30_000 });
    await client.transferLeadership(1);
    const refresh = async () => (await client.kv.put("key", "up", { ttlMs: 3_600_000 })).lease!;
    const [first, second] = [await refresh(), await refresh()];
    await until("the revocation", async () => (await client.kv.getLease(first)) === null, 60_000);
    await client.transferLeadership(2);
    expect(await client.kv.getLease(first)).toBeNull();
    expect(await client.kv.getLease(second)).not.toBeNull();
    expect(await earlier.mustRun(["kv", "get", "key"])).toBe("up\n");
  });
});

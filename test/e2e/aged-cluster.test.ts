/**
 * Gives a cluster the past that it has in its second year, and then uses it. Nearly all other tests
 * start a new cluster, whose members are the initial ones and whose indexes are small.
 */
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { parseKeyFile, type RaftClient } from "../../src/index.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import type { ProcessFixture } from "../support/e2e/process-fixture.ts";
import { Screen } from "../support/e2e/screen.ts";

const KEYS = Array.from({ length: 100 }, (_, at) => `heartbeats/${String(at).padStart(3, "0")}`);
const OVERWRITES = 200;

/** Connects a client with the current contents of the key file. */
function connect(fixture: ProcessFixture): Promise<RaftClient> {
  const parsed = parseKeyFile(readFileSync(fixture.env["RAFT_KEY_FILE"]!, "utf8"));
  if (!parsed.ok) throw new Error(parsed.reason);
  return fixture.client({ key: parsed.key, timeoutMs: 30_000 });
}

/** Stops a node, deletes its data, and starts it again with the given options. */
async function wipeAndStart(fixture: ProcessFixture, id: number, ...flags: string[]) {
  await fixture.node(id).stop();
  await fixture.mustRun(["wipe", `${id}`, "--yes"]);
  await fixture.up(id, ...flags).waitForLine(/node\.started/);
}

/** Returns a healthy cluster of the nodes 4 to 6, which began as nodes 1 to 3. */
async function createAgedCluster(): Promise<ProcessFixture> {
  const fixture = createFixture({ env: { RAFT_TIMEOUT: "25s" } });
  const run = (line: string) => fixture.mustRun(line.split(" "));
  const keyDirectory = join(fixture.directory, "config", "raft");
  mkdirSync(keyDirectory, { recursive: true });
  await run(`key new --key-file ${join(keyDirectory, "raft.key")}`);
  fixture.env["RAFT_KEY_FILE"] = join(keyDirectory, "raft.key");
  await fixture.bootstrap(3);
  await run("send trimmed");

  // The cluster grows, and then loses its initial members.
  for (const id of [4, 5, 6]) fixture.up(id);
  await run("members add 4 5 6");
  for (const id of [1, 2, 3]) {
    await run(`members remove ${id}`);
    await fixture.node(id).stop();
    await run(`wipe ${id} --yes`);
  }
  await wipeAndStart(fixture, 5);
  await run("members replace 5");

  await run("key rotate");
  await fixture.runUntil(["key", "rotate", "--finish"], 0);
  await fixture.waitUntilHealthy();

  const client = await connect(fixture);
  for (let round = 1; round <= OVERWRITES; round++)
    await Promise.all(KEYS.map((key) => client.kv.put(key, `round ${round}`)));
  const { index } = await client.send("retained");
  await client.close();
  await run("kv defrag");
  await run(`trim --before ${index} --yes`);

  await run("backup first-backup");
  for (const id of [4, 5, 6]) await fixture.node(id).stop();
  await run("restore first-backup --id 4 --save-old old-node-4");
  await fixture.up(4).ready();
  for (const id of [5, 6]) await wipeAndStart(fixture, id, "--join-only");
  await run("members add 5 6");
  await fixture.waitUntilHealthy();
  return fixture;
}

/** Returns the rows that `raft status` fills in a terminal with 80 columns. */
async function statusScreen(fixture: ProcessFixture): Promise<string[]> {
  const screen = new Screen(fixture, `${fixture.executable} status`);
  await screen.closed;
  return screen.rows;
}

describe("a cluster that was moved, repaired, rekeyed, overwritten, trimmed and restored", () => {
  it("has a true status, and serves a new member, a lock, a range and a backup", async () => {
    const fixture = await createAgedCluster();
    const run = (line: string) => fixture.mustRun(line.split(" "));

    const [heading, ...rows] = await statusScreen(fixture);
    expect(heading).toMatch(/^ID +ROLE +TERM +LAST .*CONTACT +VERSION/);
    expect(rows.slice(0, 3).map((row) => /^ (\d) .* \d{15,} /.exec(row)?.[1])).toEqual([
      "4",
      "5",
      "6",
    ]);
    expect(rows.join("\n")).toMatch(/^healthy: .* has 3 of 3 voters/m);

    // The IDs of the initial members are free again, and their empty nodes must not bootstrap.
    for (const id of [1, 2, 3])
      await fixture.up(id).waitForLine(/members add|bootstrap\.completed/);
    for (const id of [2, 3]) await fixture.node(id).stop();
    await run("members add 1");
    await fixture.waitUntilHealthy();
    expect(await run("log --raw --node 1")).toBe("retained\n");

    const token = await fixture.mustRun(["lock", "job", "--", "sh", "-c", "echo $RAFT_LOCK_TOKEN"]);
    expect(token).toMatch(/^\d{14}\n$/);

    const client = await connect(fixture);
    const { entries } = await client.kv.list({ prefix: "heartbeats/" });
    expect(entries.map(({ key, value, version }) => [key, value, version])).toEqual(
      KEYS.map((key) => [key, `round ${OVERWRITES}`, OVERWRITES]),
    );

    await run("kv put after restore");
    await run("backup second-backup");
    await run("verify second-backup");
    expect(await run("kv get after --offline second-backup")).toBe("restore\n");
    expect(await run("log --raw --offline second-backup")).toBe("retained\n");

    await fixture.node(6).kill();
    await fixture.runUntil(["status"], /^degraded: .* 3 of 4 voters/m);
    const degraded = await statusScreen(fixture);
    expect(degraded[0]).toMatch(/TERM .*CONTACT/);
    expect(degraded.join("\n")).toMatch(/^ 6 +unreachable /m);
  });
});

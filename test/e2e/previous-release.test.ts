/** Tests the current build together with the real executable of release 1.0.0. */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/index.ts";
import { expectAcknowledgedEntries, expectFailure, parseLog } from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { createFixture, type ProcessFixture, until } from "../support/e2e/cluster-fixture.ts";
import { startGateway } from "../support/e2e/http-fixture.ts";
import { buildRelease, noPreviousReleaseReason } from "../support/e2e/previous-release.ts";
import type { RunningProcess } from "../support/e2e/running-process.ts";

if (noPreviousReleaseReason !== null)
  console.warn(`skipped: the tests with release 1.0.0 (${noPreviousReleaseReason})`);

const COUNTER = {
  initial: () => ({ value: 0 }),
  apply: (state: { value: number }, amount: number) => (state.value += amount),
};

/** Returns fixtures for both releases that share one cluster and its data directories. */
function createReleases() {
  const old = createFixture({ executable: buildRelease("1.0.0") });
  const current = createFixture({ cluster: old.cluster, env: old.env });
  const running = new Map<number, RunningProcess>();
  const start = (id: number, release: ProcessFixture): RunningProcess => {
    running.set(id, release.up(id));
    return running.get(id)!;
  };
  const stop = async (id: number): Promise<void> => expect(await running.get(id)!.stop()).toBe(0);
  const restart = async (id: number, release: ProcessFixture): Promise<void> => {
    await stop(id);
    await start(id, release).ready();
    await current.waitUntilHealthy();
  };
  /** Starts node 1 with the first release, node 2 with the second, and so on. */
  const bootstrap = async (...releases: ProcessFixture[]): Promise<void> => {
    await Promise.all(releases.map((release, i) => start(i + 1, release).ready()));
  };
  return { old, current, running, start, stop, restart, bootstrap };
}

async function makeLeader(fixture: ProcessFixture, client: RaftClient, id: number): Promise<void> {
  await until(`node ${id} is the leader`, async () => {
    if ((await client.status()).leader === id) return true;
    await fixture.run(["transfer-leader", String(id)]);
    return false;
  });
}

/** Returns the kinds of the internal entries in the log, other than no-ops. */
async function internalKinds(fixture: ProcessFixture): Promise<readonly string[]> {
  const log = parseLog(await fixture.mustRun(["log", "--all", "--json"]));
  return log.flatMap(({ kind = "entry" }) => (["entry", "noop"].includes(kind) ? [] : kind));
}

describe.skipIf(noPreviousReleaseReason !== null)("nodes of release 1.0.0", () => {
  it("are upgraded one at a time under load, and accept state machines only then", async () => {
    const { old, current, start, stop, restart, bootstrap } = createReleases();
    await bootstrap(old, old, old);
    const client = await current.client();
    const writer = new BackgroundWriter(await current.client());
    const expectUpgradeRequired = async (leader: number, ids: readonly number[]): Promise<void> => {
      await makeLeader(current, client, leader);
      await expect(client.replicate("counter", COUNTER)).rejects.toMatchObject({
        code: "UPGRADE_REQUIRED",
        message: expect.stringContaining(`node ${ids.at(-1)} runs 1.0.0`),
        details: { nodes: ids.map((id) => ({ id, version: "1.0.0" })) },
      });
      expect(await internalKinds(current)).toEqual([]);
    };
    await expectUpgradeRequired(1, [1, 2, 3]);
    await restart(1, current);
    await expectUpgradeRequired(2, [2, 3]);
    await expectUpgradeRequired(1, [2, 3]);
    await restart(2, current);
    await expectUpgradeRequired(3, [3]);
    await expectUpgradeRequired(1, [3]);
    // Node 1 is downgraded after it has written entries as the leader.
    await restart(1, old);
    await expectUpgradeRequired(2, [1, 3]);
    await restart(1, current);

    await stop(3);
    await expect(client.replicate("counter", COUNTER, { timeoutMs: 2_000 })).rejects.toMatchObject({
      code: "BUSY",
      message: expect.stringContaining("cannot check node 3, to which it has no connection"),
    });
    expect(await internalKinds(current)).toEqual([]);
    await start(3, current).ready();
    const counter = await client.replicate("counter", COUNTER);
    expect(await counter.propose(5)).toBe(5);
    await counter.snapshot();
    expect(await counter.propose(2)).toBe(7);
    await counter.close();
    await writer.stop();
    await expectAcknowledgedEntries(current, writer.acknowledged);
    const log = (await current.mustRun(["log", "--raw"])).trimEnd().split("\n");
    expect(log).toEqual([...writer.acknowledged.keys()]);

    await Promise.all([1, 2, 3].map(stop));
    await expectFailure(old, ["up", "--id", "2"], 8, "the data requires raft 1.2.0 or later\n");
    await bootstrap(current, current, current);
    expect(await (await client.replicate("counter", COUNTER)).propose(1)).toBe(8);
  });

  it("bootstrap a cluster together with new nodes, which then keeps the old format", async () => {
    const { old, current, restart, bootstrap } = createReleases();
    await bootstrap(current, current, old);
    const client = await current.client();
    await makeLeader(current, client, 1);
    expect(await client.trace(3)).toBeNull();
    await old.mustRun(["send", "mixed"]);
    expect(await old.runUntil(["log", "--raw", "--stale", "--node", "3"], /mixed/)).toBe("mixed\n");
    expect(await internalKinds(current)).toEqual([]);
    await restart(3, current);
    await until("the format is raised", async () => (await internalKinds(current))[0] === "format");
  });

  it("cannot join a cluster that has the new format, or replace one of its members", async () => {
    const { old, current, start, stop, restart, bootstrap } = createReleases();
    await bootstrap(current, current, current);
    await (await current.client()).replicate("counter", COUNTER);
    const reason = (id: number): string =>
      `node ${id} runs raft 1.0.0, but the cluster's log requires raft 1.2.0 or later; upgrade node ${id} first`;
    await start(4, old).waitForLine(/node 4 is not a member/);
    for (const release of [old, current])
      await expectFailure(release, ["members", "add", "4"], 8, reason(4));
    await stop(4);

    await stop(3);
    rmSync(old.dataDirOf(3), { recursive: true });
    await start(3, old).waitForLine(/members replace 3/);
    await expectFailure(current, ["members", "replace", "3"], 8, reason(3));
    expect(await internalKinds(current)).toEqual(["format", "create"]);
    await stop(3);
    await start(3, current).waitForLine(/members replace 3/);
    await current.mustRun(["members", "replace", "3"]);
    await restart(3, current);
  });

  it("are reported, and disturb no other node, if downgraded just before the format entry", async () => {
    const { old, current, running, start, stop, restart, bootstrap } = createReleases();
    await bootstrap(current, current, old);
    const client = await current.client();
    await makeLeader(current, client, 1);
    // The race is too short to hit. Take node 3's data back to the moment before the entry instead,
    // and elect a leader that has never seen node 3 acknowledge that entry.
    await stop(3);
    const restore = snapshotFiles(old.dataDirOf(3));
    await start(3, current).ready();
    const counter = await client.replicate("counter", COUNTER);
    await stop(3);
    restore();
    await makeLeader(current, client, 2);
    await counter.propose(1);
    const { term } = await client.send("before");

    await start(3, old).waitForLine(/the data requires raft 1\.2\.0 or later/);
    const warning =
      /node 3 runs raft 1\.0\.0, but the cluster's log requires raft 1\.2\.0 or later/;
    await running.get(2)!.waitForLine(warning);
    await until("node 3 counts as stalled", async () => {
      await counter.propose(0);
      return (await client.status()).nodes.some(({ stalledMs }) => stalledMs !== null);
    });
    const status = await current.run(["status", "--check"]);
    expect(status).toMatchObject({ code: 6, stdout: expect.stringMatching(warning) });
    expect(status.stdout).not.toContain("transfer-leader");
    expect(await old.mustRun(["status"])).toMatch(warning);
    expect(await client.send("after")).toMatchObject({ term });
    await restart(3, current);
  });
});

describe.skipIf(noPreviousReleaseReason !== null)("a client of release 1.0.0", () => {
  it("reads up to the first record of a state machine, and then says that it is too old", async () => {
    const { old, current, bootstrap } = createReleases();
    await bootstrap(current, current, current);
    const follower = old.start(["log", "--raw", "--follow"]);
    const consumer = old.start(["consume", "printer", "--", "sh", "-c", "cat; echo"]);
    await consumer.waitForLine(/Starting at index/);
    await old.mustRun(["send", "before"]);
    expect(await old.mustRun(["log", "--raw"])).toBe("before\n");
    const { api: gateway } = await startGateway(old);
    await Promise.all([follower, consumer].map((reader) => reader.waitForLine(/before/)));

    const counter = await (await current.client()).replicate("counter", COUNTER);
    await counter.propose(1);
    const { index } = await (await current.client()).send("after");
    const tooOld = `client is too old to read the log from index ${counter.id} on; upgrade it to raft 1.1.0 or later`;
    const log = await old.run(["log", "--raw"]);
    expect(log).toMatchObject({ code: 8, stdout: "before\n" });
    expect(log.stderr).toContain(tooOld);
    for (const reader of [follower, consumer]) {
      await reader.waitForLine(new RegExp(tooOld));
      expect(await reader.exited).toMatchObject({ code: 8 });
    }
    for (const path of ["/log", `/log?follow=1&from=${counter.id}`]) {
      const response = await gateway.fetch(path);
      expect(await response.text()).toContain(tooOld);
    }
    const backup = await old.run(["backup", "copy"]);
    expect(backup.code).toBe(8);
    expect(backup.stderr).toContain("raft 1.2.0 or later");

    expect(await old.mustRun(["log", "--raw", "--to", String(counter.id - 1)])).toBe("before\n");
    expect(await old.mustRun(["log", "--raw", "--from", String(index)])).toBe("after\n");
    for (let attempt = 0; attempt < 2; attempt++)
      await old.mustRun(["send", "--request-id", "once", "last"]);
    expect(await gateway.post("posted")).toMatchObject({ status: 200 });
    await old.mustRun(["lock", "door", "--", "true"]);
    await old.mustRun(["status", "--check"]);
    await old.mustRun(["retention"]);
    expect(await current.mustRun(["log", "--raw"])).toBe("before\nafter\nlast\nposted\n");
  });
});

/** Reads the files of a data directory, and returns a function that writes them back in place. */
function snapshotFiles(directory: string): () => void {
  const files = readdirSync(directory, { withFileTypes: true }).filter((file) => file.isFile());
  const contents = new Map(files.map(({ name }) => [name, readFileSync(join(directory, name))]));
  return () => {
    // The identity file must keep its inode, or the node would treat the directory as a copy.
    contents.delete("identity");
    for (const name of readdirSync(directory))
      if (name !== "identity") rmSync(join(directory, name), { recursive: true });
    for (const [name, bytes] of contents) writeFileSync(join(directory, name), bytes);
  };
}

describe.skipIf(noPreviousReleaseReason !== null)("a backup of a trimmed log", () => {
  /** Trims all entries before `index`, and waits until the node has done so. */
  async function trim(client: RaftClient, index: number): Promise<void> {
    await client.trim(index);
    await until("the log is trimmed", async () => (await client.retention()).firstIndex === index);
  }

  /** Restores a backup as node 2 with the current release, and returns the counter's value. */
  async function restoreCounter(current: ProcessFixture, backup: string): Promise<number> {
    await current.mustRun(["restore", backup, "--id", "2"]);
    await current.up(2).ready();
    const counter = await (await current.client()).replicate("counter", COUNTER);
    return counter.read(({ value }) => value);
  }

  it("continues across the upgrade, after which release 1.0.0 refuses it as too new", async () => {
    const { old, current } = createReleases();
    await old.bootstrap(1);
    const backup = join(current.directory, "backup");
    const client = await current.client({ timeoutMs: 20_000 });
    await trim(client, (await client.send("one")).index);
    await current.mustRun(["backup", backup]);
    await client.send("two");
    await old.mustRun(["backup", backup]);
    expect(await old.mustRun(["log", "--raw", "--offline", backup])).toBe("one\ntwo\n");

    await old.node(1).stop();
    await current.up(1).ready();
    await (await client.replicate("counter", COUNTER)).propose(5);
    await current.mustRun(["backup", backup]);
    await current.node(1).stop();
    await expectFailure(old, ["restore", backup, "--id", "2"], 8, "requires raft 1.2.0 or later");
    expect(await restoreCounter(current, backup)).toBe(5);
  });

  it("gains the state machines that release 1.0.0 left out when it started the backup", async () => {
    const { old, current } = createReleases();
    await current.bootstrap(1);
    const backup = join(current.directory, "backup");
    const client = await current.client({ timeoutMs: 20_000 });
    const counter = await client.replicate("counter", COUNTER);
    await counter.propose(5);
    const { index } = await client.send("one");
    await counter.snapshot();
    await trim(client, index);
    await expectFailure(old, ["backup", backup], 8, "too old");
    expect(await old.mustRun(["log", "--raw", "--offline", backup])).toBe("one\n");

    await current.mustRun(["backup", backup]);
    await current.node(1).stop();
    expect(await restoreCounter(current, backup)).toBe(5);
    expect(await current.node(2).stop()).toBe(0);
    await expectFailure(old, ["up", "--id", "2"], 8, "requires raft 1.1.0 or later");
  });

  it("is refused as too new by release 1.0.0 even if it lacks the format entry", async () => {
    const { old, current } = createReleases();
    await current.bootstrap(1);
    const backup = join(current.directory, "backup");
    const client = await current.client({ timeoutMs: 20_000 });
    await trim(client, (await client.send("one")).index);
    await (await client.replicate("counter", COUNTER)).propose(5);
    await current.mustRun(["backup", backup]);
    await current.node(1).stop();
    await expectFailure(old, ["restore", backup, "--id", "2"], 8, "the data requires");
    expect(await restoreCounter(current, backup)).toBe(5);
    expect(await current.node(2).stop()).toBe(0);
    await expectFailure(old, ["up", "--id", "2"], 8, "the data requires");
  });
});

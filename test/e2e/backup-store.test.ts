/** Tests the store with `raft backup`, `raft verify`, `raft restore` and `raft recover`. */
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { type ProcessFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** A snapshot of a store with this many megabytes does not fit into one backup file. */
const LARGE_STORE_MEGABYTES = 36;
const MEGABYTE = "x".repeat(1e6);
const [FIRST_FILE, SECOND_FILE, THIRD_FILE] = [
  "0000000001.log",
  "0000000002.log",
  "0000000003.log",
];
const COMPLETE = "The log has the complete state of the key-value store.";
const INCOMPLETE = /[Tt]he key-value store is incomplete in .*: the log begins at index \d+/;

/** Adds to the key "counter". */
async function add(client: RaftClient, amount: number): Promise<void> {
  await client.kv.put("counter", String((await readCounter(client)) + amount));
}

async function enlarge({ kv }: RaftClient): Promise<void> {
  for (let key = 0; key < LARGE_STORE_MEGABYTES; key++) await kv.put(`${key}`, MEGABYTE);
}

/** Starts a one-node cluster, and returns it with a client and a path for its backup. */
async function startSingleNode() {
  const fixture = await startCluster(1);
  fixture.env["RAFT_TIMEOUT"] = "20s";
  const client = await connect(fixture);
  return { fixture, client, backup: join(fixture.directory, "backup") };
}

function connect(fixture: ProcessFixture): Promise<RaftClient> {
  return fixture.client({ timeoutMs: 20_000 });
}

/** Trims every entry that the store does not need. */
async function trimToSnapshot(client: RaftClient): Promise<void> {
  const row = await client.storeState();
  const index = row.snapshot!.lastIncludedIndex + 1;
  await client.trim(index);
  await until("the log is trimmed", async () => (await client.retention()).firstIndex === index);
}

/** Replaces node 1 with a restored node 2. Returns the output of the restore, and a new client. */
async function restore(fixture: ProcessFixture, backup: string, ...flags: string[]) {
  await fixture.node(1).kill();
  const result = await fixture.run(["restore", backup, "--id", "2", ...flags]);
  expect(result.code, result.stderr).toBe(0);
  await fixture.up(2).ready();
  return { ...result, client: await connect(fixture) };
}

async function expectIncomplete(fixture: ProcessFixture, directory: string): Promise<void> {
  const stdout = expect.stringMatching(INCOMPLETE);
  expect(await fixture.run(["verify", directory])).toMatchObject({ code: 7, stdout });
}

async function readCounter({ kv }: RaftClient): Promise<number> {
  return Number((await kv.get("counter"))?.value ?? 0);
}

function recover(fixture: ProcessFixture, id: number, ...flags: string[]) {
  // Use a short timeout, because `raft recover` waits for all of it if no node responds.
  return fixture.run([
    "recover",
    "--yes",
    "--timeout",
    "1s",
    "--data-dir",
    fixture.dataDirOf(id),
    ...flags,
  ]);
}

describe("a backup with a store", () => {
  it("restores the full state if it begins after the create record was trimmed", async () => {
    const { fixture, client, backup } = await startSingleNode();
    await add(client, 5);
    await client.kv.defragment();
    await trimToSnapshot(client);
    expect(await fixture.mustRun(["backup", backup])).toContain(COMPLETE);
    await add(client, 2);
    expect(JSON.parse(await fixture.mustRun(["backup", backup, "--json"])).store).toEqual({
      incomplete: false,
    });
    expect(await fixture.mustRun(["verify", backup])).toContain("store has 1 key");
    const { recordIndex } = (await client.storeState()).snapshot!;
    const tooEarly = ["restore", backup, "--id", "2", "--to", String(recordIndex - 1)];
    await fixture.node(1).kill();
    await expectFailure(
      fixture,
      tooEarly,
      8,
      new RegExp(`no usable snapshot[^]* indexes ${recordIndex} to`),
    );

    const restored = await restore(fixture, backup);
    expect(restored.stdout).toContain(COMPLETE);
    expect(restored.stderr).not.toContain("incomplete");
    expect(await readCounter(restored.client)).toBe(7);
    // A new member learns of the store from the restored node's first segment header.
    await fixture.up(3).waitForLine(/members add 3/);
    await fixture.mustRun(["members", "add", "3"]);
    await fixture.runUntil(["transfer-leader", "3"], 0);
    expect(await readCounter(await connect(fixture))).toBe(7);
  });

  it("restores the full state from an older snapshot if it ends in the middle of a later one", async () => {
    const { fixture, client, backup } = await startSingleNode();
    await enlarge(client);
    await add(client, 5);
    await client.kv.defragment();
    await trimToSnapshot(client);
    await add(client, 2);
    await client.kv.defragment();
    await fixture.mustRun(["backup", backup]);
    // This is the log that a run leaves if it is killed while it writes its third file.
    rmSync(join(backup, THIRD_FILE));

    const restored = await restore(fixture, backup, "--ignore-incomplete");
    expect(restored.stdout).toContain(COMPLETE);
    expect(await readCounter(restored.client)).toBe(7);
  });

  it("is incomplete if its first run ends before the snapshot record, until the next run", async () => {
    const { fixture, client, backup } = await startSingleNode();
    await enlarge(client);
    await add(client, 5);
    await client.kv.defragment();
    await trimToSnapshot(client);
    await fixture.mustRun(["backup", backup]);
    rmSync(join(backup, SECOND_FILE));
    await expectIncomplete(fixture, backup);
    expect(await fixture.mustRun(["backup", backup])).toContain(COMPLETE);

    rmSync(join(backup, SECOND_FILE));
    const restored = await restore(fixture, backup, "--ignore-incomplete");
    expect(restored.stderr).toMatch(INCOMPLETE);
  });

  it("is incomplete without files that it needs, until the next snapshot", async () => {
    const { fixture, client, backup } = await startSingleNode();
    await add(client, 5);
    await fixture.mustRun(["backup", backup]);
    await add(client, 2);
    await fixture.mustRun(["backup", backup]);
    renameSync(join(backup, FIRST_FILE), join(fixture.directory, FIRST_FILE));

    await expectIncomplete(fixture, backup);
    const quiet = await fixture.run(["backup", "-q", backup]);
    expect(quiet).toMatchObject({ code: 7, stdout: "", stderr: expect.stringMatching(INCOMPLETE) });
    const json = await fixture.run(["backup", backup, "--json"]);
    expect(json.code).toBe(7);
    expect(JSON.parse(json.stdout)).toMatchObject({
      error: expect.stringMatching(INCOMPLETE),
      store: { incomplete: true },
    });
    await client.kv.defragment();
    expect(await fixture.run(["backup", "-q", backup])).toMatchObject({ code: 0, stderr: "" });
    expect(await readCounter((await restore(fixture, backup)).client)).toBe(7);
  });

  it("keeps up with the default size limit in steps of 100 MB, and continues if a cleaning has passed it", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const abandoned = join(fixture.directory, "abandoned");
    await add(client, 0);
    await fixture.mustRun(["backup", abandoned]);
    // The condition never holds, so the log grows, but the store does not.
    const putMegabyte = () =>
      expect(client.kv.put("padding", MEGABYTE, { ifValue: "never" })).rejects.toThrow();
    for (let step = 0; step < 3; step++) {
      for (let i = 0; i < 10; i++) await Promise.all(Array.from({ length: 10 }, putMegabyte));
      await add(client, 100);
      await client.kv.defragment();
      if (step === 2)
        await until("the log is cleaned", async () => (await client.retention()).cleanedBefore > 1);
      expect(await fixture.mustRun(["backup", backup])).toContain(COMPLETE);
    }
    expect(await fixture.mustRun(["backup", abandoned])).toContain(COMPLETE);
    expect(await readCounter((await restore(fixture, abandoned)).client)).toBe(300);
  });
});

describe("an incomplete store", () => {
  it("is named by restore, verify and recover, and works again once it is cleared", async () => {
    const { fixture, client, backup } = await startSingleNode();
    await add(client, 5);
    await fixture.mustRun(["backup", backup]);
    await add(client, 3);
    await fixture.mustRun(["backup", backup]);
    rmSync(join(backup, FIRST_FILE));

    await fixture.node(1).kill();
    await expectFailure(fixture, ["restore", backup, "--id", "2"], 8, INCOMPLETE);
    const restored = await restore(fixture, backup, "--ignore-incomplete");
    expect(restored.stderr).toMatch(INCOMPLETE);
    // `raft recover` does nothing if the node has written no entry since the restore.
    await restored.client.send("first");
    await fixture.node(2).stop();
    await expectIncomplete(fixture, fixture.dataDirOf(2));
    const recovered = await recover(fixture, 2);
    expect(recovered).toMatchObject({ code: 0, stderr: expect.stringMatching(INCOMPLETE) });
    await fixture.restart(2).ready();

    const successor = await connect(fixture);
    await expect(successor.kv.get("counter", { timeoutMs: 2_000 })).rejects.toThrow();
    await fixture.mustRun(["kv", "clear", "--yes"]);
    expect(await readCounter(successor)).toBe(0);
  });
});

describe("raft recover --discard-corrupt", () => {
  /** Corrupts the entry "precious" in the first of several segments, and recovers the node. */
  async function corruptAndRecover(fixture: ProcessFixture, client: RaftClient) {
    while (readdirSync(fixture.dataDirOf(1)).filter((name) => name.endsWith(".log")).length < 3)
      await client.send("x".repeat(900_000));
    await fixture.node(1).stop();
    const file = join(fixture.dataDirOf(1), FIRST_FILE);
    const bytes = readFileSync(file);
    bytes.write("PRECIOUS", bytes.indexOf("precious"));
    writeFileSync(file, bytes, { flag: "r+" });
    const result = await recover(fixture, 1, "--discard-corrupt");
    expect(result.code, result.stderr).toBe(0);
    return result;
  }

  it("says that the store loses entries", async () => {
    const { fixture, client } = await startSingleNode();
    await add(client, 1);
    await client.send("precious");
    const { stderr } = await corruptAndRecover(fixture, client);
    expect(stderr).toMatch(/incomplete for the key-value store.*help store empty-the-store/);
  });

  it("says that an intact store needs a snapshot before the trim", async () => {
    const { fixture, client } = await startSingleNode();
    await client.send("precious");
    await add(client, 5);
    const { stdout, stderr } = await corruptAndRecover(fixture, client);
    expect(stdout).toContain(COMPLETE);
    expect(stderr).toContain(`kv defrag --cluster ${fixture.cluster}'`);
    await fixture.restart(1).ready();
    const successor = await connect(fixture);
    await successor.kv.defragment();
    await successor.trim(Number(/trim --before (\d+)/.exec(stderr)?.[1]));
    expect(await readCounter(successor)).toBe(5);
  });
});

describe("a backup with state machines", () => {
  const replicate = (client: RaftClient, name: string) =>
    client.replicate(name, {
      initial: () => ({ value: 0 }),
      apply: (state, amount: number) => (state.value += amount),
      snapshot: (state) => String(state.value),
      restore: (snapshot) => ({ value: Number(snapshot) }),
    });

  it("fails verification for each one that a pruning has lost, and restores the others", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const [lost, saved] = [await replicate(client, "lost"), await replicate(client, "saved")];
    await Promise.all([lost.propose(1), saved.propose(42)]);
    await fixture.mustRun(["backup", backup]);
    await add(client, 7);
    await client.kv.defragment();
    await fixture.mustRun(["backup", backup]);
    await fixture.mustRun(["verify", backup]);
    rmSync(join(backup, FIRST_FILE));
    expect(await fixture.run(["verify", "-q", backup])).toMatchObject({
      code: 7,
      stdout: expect.stringMatching(/"lost" could not[^]*put them back[^]*"saved" could not/),
    });

    await saved.saveSnapshot();
    await fixture.mustRun(["backup", backup]);
    expect(JSON.parse((await fixture.run(["verify", "--json", backup])).stdout)).toMatchObject({
      ok: false,
      directories: [{ lostStateMachines: [{ name: "lost", code: "TRIMMED" }] }],
    });
    const restored = await restore(fixture, backup);
    expect(restored.stderr).toContain('warning: state machine "lost" will fail with TRIMMED');
    expect(await (await replicate(restored.client, "saved")).propose(0)).toBe(42);
    await fixture.node(2).stop();
    expect(await fixture.mustRun(["verify", fixture.dataDirOf(2)])).toContain(
      'warning: state machine "lost"',
    );
  });
});

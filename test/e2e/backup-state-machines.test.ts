/** Tests state machines with `raft backup`, `raft verify`, `raft restore` and `raft recover`. */
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { expectFailure, parseLog } from "../support/e2e/assertions.ts";
import { type ProcessFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** A snapshot of this size does not fit into one backup file. */
const LARGE_SNAPSHOT_BYTES = 36e6;
const [FIRST_FILE, SECOND_FILE] = ["0000000001.log", "0000000002.log"];
const COMPLETE = 'The log has the complete state of state machine "counter".';
const INCOMPLETE = /[Ss]tate machine "counter" is incomplete in .*: the log begins at index \d+/;

interface State {
  value: number;
}

/** Starts a replica of a counter. `pad` returns the number of bytes to add to each snapshot. */
function startCounter(client: RaftClient, pad = () => 0, name = "counter") {
  return client.replicate(name, {
    initial: (): State => ({ value: 0 }),
    // A byte string counts as 1. Its only purpose is to make the log grow.
    apply: (state, command: number | Uint8Array) =>
      (state.value += typeof command === "number" ? command : 1),
    snapshot: (state) => [state.value, new Uint8Array(pad())],
    restore: ([value]) => ({ value: value as number }),
  });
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

/** Trims every entry that the first state machine does not need. */
async function trimToSnapshot(client: RaftClient): Promise<void> {
  const [row] = await client.stateMachines();
  const index = row!.snapshot!.lastIncludedIndex + 1;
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

async function readCounter(client: RaftClient, name?: string): Promise<number> {
  return (await startCounter(client, undefined, name)).read(({ value }) => value);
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

describe("a backup with state machines", () => {
  it("restores the full state if it begins after the create record was trimmed", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const counter = await startCounter(client);
    await counter.propose(5);
    await counter.snapshot();
    await trimToSnapshot(client);
    expect(await fixture.mustRun(["backup", backup])).toContain(COMPLETE);
    await counter.propose(2);
    await (await startCounter(client, undefined, "later")).propose(3);
    expect(JSON.parse(await fixture.mustRun(["backup", backup, "--json"])).stateMachines).toEqual([
      { name: "counter", incomplete: false },
      { name: "later", incomplete: false },
    ]);
    const both = 'The log has the complete state of state machines "counter" and "later".';
    expect(await fixture.mustRun(["verify", backup])).toContain(both);
    const { recordIndex } = (await client.stateMachines())[0]!.snapshot!;
    const tooEarly = ["restore", backup, "--id", "2", "--to", String(recordIndex - 1)];
    await fixture.node(1).kill();
    await expectFailure(
      fixture,
      tooEarly,
      8,
      new RegExp(`no usable snapshot[^]* indexes ${recordIndex} to`),
    );

    const restored = await restore(fixture, backup);
    expect(restored.stdout).toContain(both);
    expect(restored.stderr).not.toContain("incomplete");
    expect(await readCounter(restored.client)).toBe(7);
    // A new member learns of the state machines from the restored node's first segment header.
    await fixture.up(3).waitForLine(/members add 3/);
    await fixture.mustRun(["members", "add", "3"]);
    await fixture.runUntil(["transfer-leader", "3"], 0);
    expect(await readCounter(restored.client, "later")).toBe(3);
    expect(await readCounter(await connect(fixture))).toBe(7);
  });

  it("restores the full state from an older snapshot if it ends in the middle of a later one", async () => {
    const { fixture, client, backup } = await startSingleNode();
    let padding = 0;
    const counter = await startCounter(client, () => padding);
    await counter.propose(5);
    await counter.snapshot();
    await trimToSnapshot(client);
    await counter.propose(2);
    padding = LARGE_SNAPSHOT_BYTES;
    await counter.snapshot();
    await fixture.mustRun(["backup", backup]);
    // This is the log that a run leaves if it is killed while it writes its second file.
    rmSync(join(backup, SECOND_FILE));

    const restored = await restore(fixture, backup, "--ignore-incomplete");
    expect(restored.stdout).toContain(COMPLETE);
    expect(await readCounter(restored.client)).toBe(7);
  });

  it("is incomplete if its first run ends before the snapshot record, until the next run", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const counter = await startCounter(client, () => LARGE_SNAPSHOT_BYTES);
    await counter.propose(5);
    await counter.snapshot();
    await trimToSnapshot(client);
    await fixture.mustRun(["backup", backup]);
    rmSync(join(backup, SECOND_FILE));
    await expectIncomplete(fixture, backup);
    expect(await fixture.mustRun(["backup", backup])).toContain(COMPLETE);

    rmSync(join(backup, SECOND_FILE));
    const restored = await restore(fixture, backup, "--ignore-incomplete");
    expect(restored.stderr).toMatch(INCOMPLETE);
    await expect(startCounter(restored.client)).rejects.toMatchObject({
      code: "STATE_MACHINE_INCOMPLETE",
    });
  });

  it("is incomplete without files that it needs, until the next snapshot", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const counter = await startCounter(client);
    await counter.propose(5);
    await fixture.mustRun(["backup", backup]);
    await counter.propose(2);
    await fixture.mustRun(["backup", backup]);
    renameSync(join(backup, FIRST_FILE), join(fixture.directory, FIRST_FILE));

    await expectIncomplete(fixture, backup);
    const quiet = await fixture.run(["backup", "-q", backup]);
    expect(quiet).toMatchObject({ code: 7, stdout: "", stderr: expect.stringMatching(INCOMPLETE) });
    const json = await fixture.run(["backup", backup, "--json"]);
    expect(json.code).toBe(7);
    expect(JSON.parse(json.stdout)).toMatchObject({
      error: expect.stringMatching(INCOMPLETE),
      stateMachines: [{ name: "counter", incomplete: true }],
    });
    await counter.snapshot();
    expect(await fixture.run(["backup", "-q", backup])).toMatchObject({ code: 0, stderr: "" });
    expect(await readCounter((await restore(fixture, backup)).client)).toBe(7);
  });

  it("keeps up with the default size limit in steps of 100 MB, and continues if a cleaning has passed it", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const abandoned = join(fixture.directory, "abandoned");
    const counter = await startCounter(client);
    await fixture.mustRun(["backup", abandoned]);
    const megabyte = new Uint8Array(1e6);
    for (let step = 0; step < 3; step++) {
      for (let i = 0; i < 10; i++)
        await Promise.all(Array.from({ length: 10 }, () => counter.propose(megabyte)));
      await counter.snapshot();
      if (step === 2)
        await until("the log is cleaned", async () => (await client.retention()).cleanedBefore > 1);
      expect(await fixture.mustRun(["backup", backup])).toContain(COMPLETE);
    }
    expect(await fixture.mustRun(["backup", abandoned])).toContain(COMPLETE);
    expect(await readCounter((await restore(fixture, abandoned)).client)).toBe(300);
  });
});

describe("an incomplete state machine", () => {
  it("is named by restore, verify and recover, and accepts no replica until it is deleted", async () => {
    const { fixture, client, backup } = await startSingleNode();
    await (await startCounter(client)).propose(5);
    await fixture.mustRun(["backup", backup]);
    await (await startCounter(client, undefined, "intact")).propose(3);
    await fixture.mustRun(["backup", backup]);
    rmSync(join(backup, FIRST_FILE));

    await fixture.node(1).kill();
    await expectFailure(fixture, ["restore", backup, "--id", "2"], 8, INCOMPLETE);
    const restored = await restore(fixture, backup, "--ignore-incomplete");
    expect(restored.stderr).toMatch(INCOMPLETE);
    expect(restored.stdout).toContain('the complete state of state machine "intact".');
    await expect(startCounter(restored.client)).rejects.toMatchObject({
      code: "STATE_MACHINE_INCOMPLETE",
    });
    await fixture.node(2).stop();
    await expectIncomplete(fixture, fixture.dataDirOf(2));
    const recovered = await recover(fixture, 2);
    expect(recovered).toMatchObject({ code: 0, stderr: expect.stringMatching(INCOMPLETE) });
    await fixture.restart(2).ready();

    const successor = await connect(fixture);
    await expect(startCounter(successor)).rejects.toMatchObject({
      code: "STATE_MACHINE_INCOMPLETE",
    });
    expect(await readCounter(successor, "intact")).toBe(3);
    const [, command = ""] = /raft (state-machine delete .*)/.exec(recovered.stderr) ?? [];
    await fixture.mustRun([...command.split(" "), "--yes"]);
    expect(await readCounter(successor)).toBe(0);
  });
});

describe("raft recover --discard-corrupt", () => {
  it("names the state machines that lose entries, and those that need a snapshot before the trim", async () => {
    const { fixture, client } = await startSingleNode();
    await (await startCounter(client, undefined, "lost")).propose(1);
    await client.send("precious");
    await (await startCounter(client)).propose(5);
    while (readdirSync(fixture.dataDirOf(1)).filter((name) => name.endsWith(".log")).length < 3)
      await client.send("x".repeat(900_000));
    await fixture.node(1).stop();
    const file = join(fixture.dataDirOf(1), FIRST_FILE);
    const bytes = readFileSync(file);
    bytes.write("PRECIOUS", bytes.indexOf("precious"));
    writeFileSync(file, bytes, { flag: "r+" });

    const { code, stdout, stderr } = await recover(fixture, 1, "--discard-corrupt");
    expect(code, stderr).toBe(0);
    expect(stdout).toContain(COMPLETE);
    expect(stderr).toMatch(/incomplete for state machine "lost".*\n.* state-machine delete lost/);
    expect(stderr).toContain('a replica of state machine "counter" and call snapshot()');
    await fixture.restart(1).ready();
    const successor = await connect(fixture);
    await successor.deleteStateMachine("lost");
    await (await startCounter(successor)).snapshot();
    await successor.trim(Number(/trim --before (\d+)/.exec(stderr)?.[1]));
    expect(await readCounter(successor)).toBe(5);
  });
});

describe("a replica of a cluster that is restored", () => {
  it("stops and appends nothing, even if it is ahead of the backup or is writing a snapshot", async () => {
    const { fixture, client, backup } = await startSingleNode();
    const ahead = await startCounter(client);
    await ahead.propose(5);
    await fixture.mustRun(["backup", backup]);
    await ahead.propose(2);
    // The node dies after the writer has captured the state, so the first chunk stays in flight.
    const writer = await startCounter(await connect(fixture), () => {
      fixture.node(1).signal("SIGKILL");
      return 1e6;
    });
    const snapshot = writer.snapshot().catch((error: unknown) => error);
    await fixture.node(1).exited;
    const proposal = ahead.propose(100).catch((error: unknown) => error);

    const restored = await restore(fixture, backup);
    for (const replica of [ahead, writer])
      await expect(replica.closed).rejects.toMatchObject({ code: "CLUSTER_REPLACED" });
    expect(await proposal).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    expect(await snapshot).toBeInstanceOf(Error);
    await expect(ahead.propose(1)).rejects.toMatchObject({ code: "CLUSTER_REPLACED" });
    expect(await readCounter(restored.client)).toBe(5);
    const kinds = parseLog(await fixture.mustRun(["log", "--all", "--json"])).map(
      ({ kind }) => kind,
    );
    expect(kinds.filter((kind) => /command|chunk|snapshot/.test(`${kind}`))).toEqual(["command"]);
  });
});

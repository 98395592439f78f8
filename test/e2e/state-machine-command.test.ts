/** Tests `raft state-machine`, and how the other commands treat the records of state machines. */
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { RaftClient } from "../../src/client/client.ts";
import { expectFailure, parseLog } from "../support/e2e/assertions.ts";
import { createFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { startGateway } from "../support/e2e/http-fixture.ts";
import { runInTerminal } from "../support/e2e/terminal.ts";

/** A state machine whose state is the list of its commands. */
const NOTES = {
  initial: () => ({ notes: [] as string[] }),
  apply: (state: { notes: string[] }, note: string) => state.notes.push(note),
};
/** A command that makes a snapshot larger than one chunk. */
const LARGE_NOTE = "x".repeat(300_000);

/** Starts a cluster of one node, and returns it with a client. */
async function setUp() {
  const fixture = await startCluster(1);
  return { fixture, client: await fixture.client({ timeoutMs: 30_000 }) };
}

/** Starts a replica of a new state machine that has one command and a snapshot of two chunks. */
async function createWithSnapshot(client: RaftClient, name: string) {
  const replica = await client.replicate(name, NOTES);
  await replica.propose(LARGE_NOTE);
  await replica.snapshot();
  return replica;
}

describe("trimming a log with a state machine", () => {
  it("announces no deletion that the state machine prevents, and names the state machine", async () => {
    const { fixture, client } = await setUp();
    const bank = await client.replicate("bank", NOTES);
    const { index } = await client.send("x".repeat(1_000_000));
    await client.send("x".repeat(1_000_000));
    await bank.close();
    const refusal = await expectFailure(
      fixture,
      ["trim", "--before", `${index + 1}`],
      8,
      /state machine "bank" needs the entries/,
    );
    expect(refusal).toMatch(/^error: [^]*newer snapshot[^]* state-machine delete bank/);
    // The policy deletes nothing now, but must be confirmed because it will do so later.
    const unconfirmed = await fixture.run(["retention", "1MB"]);
    expect(unconfirmed.stderr).toMatch(
      /^note: the log cannot be trimmed to the new limits yet\n.*"bank"[^]*as soon as it releases them[^]*confirmation is required/,
    );
    expect(unconfirmed.stderr).not.toContain("all log entries before");
  });
});

describe("raft state-machine list", () => {
  it("shows each state machine with its snapshot, as does raft status --json", async () => {
    const { fixture, client } = await setUp();
    expect(await fixture.mustRun(["state-machine"])).toMatch(
      /^The cluster has no state machines\.[^]* help state-machines\n$/,
    );
    const bank = await createWithSnapshot(client, "bank");
    const idle = await client.replicate("idle", { ...NOTES, version: 2 });
    expect(await fixture.mustRun(["log", "--all"])).toContain(
      `(state machine "${idle.name}" upgraded to version 2)`,
    );
    expect((await fixture.mustRun(["state-machine", "list"])).split("\n")).toEqual([
      expect.stringMatching(/^NAME +ID +VERSION +SNAPSHOT +AGE +RETAINED LOG +ENTRIES$/),
      expect.stringMatching(`^bank +${bank.id} +1 +300 kB +\\d+m?s +60\\d kB +complete$`),
      expect.stringMatching(`^idle +${idle.id} +2 +none +- +60\\d kB +complete$`),
      "",
    ]);
    const { snapshot, retainedBytes } = (await client.stateMachines())[0]!;
    const common = { retainedBytes, incomplete: false };
    const stateMachines = [
      {
        name: "bank",
        id: bank.id,
        snapshotIndex: snapshot!.lastIncludedIndex,
        snapshotBytes: snapshot!.bytes,
        snapshotTimeMs: snapshot!.timeMs,
        ...common,
      },
      {
        name: "idle",
        id: idle.id,
        version: 2,
        snapshotIndex: null,
        snapshotBytes: null,
        snapshotTimeMs: null,
        ...common,
      },
    ];
    for (const command of ["state-machine", "status"])
      expect(JSON.parse(await fixture.mustRun([command, "--json"]))).toMatchObject({
        cluster: fixture.cluster,
        stateMachines,
      });
  });
});

describe("raft state-machine delete", () => {
  it("deletes only after confirmation, stops the replicas, and is logged by the leader", async () => {
    const { fixture, client } = await setUp();
    const remove = ["state-machine", "delete"];
    await expectFailure(fixture, remove, 2, "missing name");
    await expectFailure(fixture, [...remove, "bank"], 8, "The cluster has no state machines.");
    const replica = await createWithSnapshot(client, "Bank");
    const stopped = replica.closed.catch((error: unknown) => error);
    await expectFailure(fixture, [...remove, "bnak", "--yes"], 8, /"bnak"\s+Did you mean 'Bank'/);
    const warning = `permanently delete state machine "Bank" (ID ${replica.id}), including its snapshot (300 kB`;
    expect(await expectFailure(fixture, [...remove, "Bank"], 2, warning)).toMatch(/Bank --yes/);
    expect(await client.stateMachines()).toHaveLength(1);

    const result: unknown = JSON.parse(
      await fixture.mustRun([...remove, "Bank", "--yes", "--json"]),
    );
    expect(result).toMatchObject({ deleted: { name: "Bank", id: replica.id } });
    expect(await stopped).toMatchObject({ code: "STATE_MACHINE_DELETED" });
    expect(await client.stateMachines()).toEqual([]);
    await fixture.node(1).waitForLine(/\S+@\S+.* deleted state machine "Bank"/);
  });

  it.skipIf(process.platform === "win32")(
    "spares a new state machine that took the name while the prompt was open",
    async () => {
      const { fixture, client } = await setUp();
      await (await client.replicate("bank", NOTES)).close();
      const openPrompt = async () => {
        const command = runInTerminal(fixture, ["state-machine", "delete", "bank"]);
        await until("the command prompts", () => command.text().endsWith("[y/N] "));
        return command;
      };
      const outdated = await openPrompt();
      await client.deleteStateMachine("bank");
      const { id } = await client.replicate("bank", NOTES);
      outdated.type("y\n");
      expect(await outdated.child.exited).toBe(8);
      await until("the command explains why", () => outdated.text().includes("now belongs to"));

      const declined = await openPrompt();
      declined.type("n\n");
      expect(await declined.child.exited).toBe(4);
      expect(await client.stateMachines()).toMatchObject([{ id }]);

      const confirmed = await openPrompt();
      confirmed.type("y\n");
      expect(await confirmed.child.exited).toBe(0);
      expect(await client.stateMachines()).toEqual([]);
    },
  );

  it("is refused to a client key, which may list the state machines", async () => {
    const fixture = createFixture();
    const keyFile = join(fixture.directory, "raft.key");
    await fixture.mustRun(["key", "new", "--cluster", fixture.cluster, "--key-file", keyFile]);
    const clientKeyFile = (await fixture.mustRun(["key", "client", "--key-file", keyFile])).trim();
    await fixture.bootstrap(1, "--key-file", keyFile);
    const { multicastPort } = fixture;
    const client = await RaftClient.connect({ keyFile, multicastPort, loopbackOnly: true });
    onTestFinished(() => client.close());
    await (await client.replicate("bank", NOTES)).close();
    const withClientKey = ["state-machine", "--key-file", clientKeyFile];
    const remove = [...withClientKey, "delete", "bank", "--yes"];
    await expectFailure(fixture, remove, 8, "this operation requires the cluster key");
    expect(await fixture.mustRun(withClientKey)).toMatch(/^bank /m);
  });
});

describe("the records of state machines", () => {
  it("are hidden from raft log, --if-last, entry() and HTTP", async () => {
    const { fixture, client } = await setUp();
    const first = await client.send("first");
    const { api: gateway } = await startGateway(fixture);
    const follower = fixture.start(["log", "--follow", "--raw"]);
    const longPoll = gateway.fetch(`/log?from=${first.index + 1}&wait=30s`);
    const { id } = await createWithSnapshot(client, "bank");
    await client.deleteStateMachine("bank");
    expect(await fixture.mustRun(["log", "--tail", "1", "--raw"])).toBe("first\n");
    await fixture.mustRun(["send", "--if-last", String(first.index), "second"]);

    const texts = (json: string) => parseLog(json).map(({ entry }) => entry);
    expect(texts(await fixture.mustRun(["log", "--json"]))).toEqual(["first", "second"]);
    expect(texts(await (await gateway.fetch("/log")).text())).toEqual(["first", "second"]);
    expect(texts(await (await longPoll).text())).toEqual(["second"]);
    await follower.waitForLine(/^second$/);
    expect(follower.stdoutLines).toEqual(["first", "second"]);
    for await (const { index, kind } of client.log({ from: id, all: true })) {
      if (kind === "entry") continue;
      expect(await client.entry(index)).toBeNull();
      expect(await gateway.status(`/log/${index}`)).toBe(404);
    }
  });

  it("do not hide an entry from a reader that skips them", async () => {
    const { fixture, client } = await setUp();
    const replica = await client.replicate("bank", NOTES);
    // Each run of commands takes several pages.
    const proposeLargeNotes = () =>
      Promise.all(Array.from({ length: 8 }, () => replica.propose(LARGE_NOTE)));
    await proposeLargeNotes();
    expect(await fixture.mustRun(["retention"])).toMatch(/MB on each node.* only internal entries/);
    const { index } = await client.send("between");
    await proposeLargeNotes();
    expect((await client.status()).reports).toMatchObject([{ lastClientIndex: index }]);
    for (const flags of [[], ["--tail", "10"]])
      expect(await fixture.mustRun(["log", ...flags])).toBe(`${index}  between\n`);
  });

  it("are summarized by raft log --all, with the beginning of each command", async () => {
    const { fixture, client } = await setUp();
    await createWithSnapshot(client, "bank");
    const { id, snapshot } = await client.deleteStateMachine("bank");
    const { bytes, lastIncludedIndex: snapshotIndex } = snapshot!;
    expect((await fixture.mustRun(["log", "--all"])).split("\n")).toEqual([
      "1  (no-op: a new leader started term 1)",
      '2  (state machine 2 created with the name "bank")',
      `3  (state machine "bank": "${"x".repeat(200)}…")`,
      expect.stringMatching(/^4 {2}\(state machine "bank": snapshot chunk 1, 26\d{4} bytes\)$/),
      expect.stringMatching(/^5 {2}\(state machine "bank": snapshot chunk 2, 3\d{4} bytes\)$/),
      `6  (state machine "bank": snapshot up to index 3, ${bytes} bytes)`,
      '7  (state machine "bank" deleted)',
      "",
    ]);
    const json = await fixture.mustRun(["log", "--all", "--json", "--from", String(id)]);
    expect(json.length).toBeLessThan(1_500);
    expect(parseLog(json)).toMatchObject([
      { kind: "create", stateMachine: { id, name: "bank" } },
      { kind: "command", stateMachine: { id, name: "bank", command: `"${"x".repeat(200)}…"` } },
      { kind: "chunk", stateMachine: { id, bytes: expect.closeTo(260_000, -4) as number } },
      { kind: "chunk", stateMachine: { id, bytes: expect.closeTo(40_000, -4) as number } },
      { kind: "snapshot", stateMachine: { id, snapshotIndex, bytes } },
      { kind: "delete", stateMachine: { id } },
    ]);
  });

  it("have their names although the output lacks the create records, also offline", async () => {
    const { fixture, client } = await setUp();
    const gone = await client.replicate("gone", NOTES);
    const trimmed = await client.replicate("trimmed", NOTES);
    await trimmed.propose("old");
    const deleted = await client.replicate("deleted", NOTES);
    await trimmed.snapshot();
    const { index } = await client.send("start");
    for (const replica of [gone, trimmed, deleted]) await replica.propose("a\nb");
    for (const name of ["gone", "deleted"]) await client.deleteStateMachine(name);
    await client.trim(deleted.id);
    await fixture.mustRun(["backup", "copy"]);
    const log = ["log", "--all", "--from", `${index + 1}`, "--to", `${index + 3}`];
    const lines = [gone.id, '"trimmed"', '"deleted"'].map(
      (name, at) => `${index + 1 + at}  (state machine ${name}: "a\\nb")\n`,
    );
    for (const flags of [[], ["--stale"], ["--offline", "copy"]])
      expect(await fixture.mustRun([...log, ...flags])).toBe(lines.join(""));
  });

  it("show a write to the key-value store as its key and value", async () => {
    const { fixture } = await setUp();
    await fixture.mustRun(["kv", "put", "color", "blue", "--timeout", "30s"]);
    expect(await fixture.mustRun(["log", "--all"])).toMatch(/^\d+ {2}\(put color = blue\)$/m);
    const json = await fixture.mustRun(["log", "--all", "--json"]);
    expect(json).toMatch(/"name":"kv","bytes":\d+,"command":"put color = blue"/);
  });

  it("cannot be forged by sending the same bytes as an entry", async () => {
    const { fixture, client } = await setUp();
    const replica = await client.replicate("bank", NOTES);
    await replica.propose("once");
    await replica.snapshot();
    const payloads: Uint8Array[] = [];
    for await (const { bytes } of client.log({ from: replica.id, all: true })) payloads.push(bytes);
    expect(payloads).toHaveLength(4);
    await client.send(payloads);
    expect(parseLog(await fixture.mustRun(["log", "--json"]))).toHaveLength(4);
    expect(await replica.read(({ notes }) => [...notes])).toEqual(["once"]);
  });
});

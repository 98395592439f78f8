/** Tests that no trim passes the snapshot of a state machine, in a simulated cluster. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { diagnoseCluster } from "../../src/client/status/diagnostics.ts";
import { CleaningFixture, DISK_BYTES } from "../support/simulator/cleaning-fixture.ts";
import { JOURNAL, type Journal } from "../support/simulator/journal-fixture.ts";
import { backUpTo, restoreOn } from "../support/simulator/recovery-commands.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";

const HEAD = "snapshots/journal/head";
const LIMIT_BYTES = 100_000;
const DEFINITION = {
  ...JOURNAL,
  snapshot: (state: Journal) => JSON.stringify(state),
  restore: (snapshot: string) => JSON.parse(snapshot) as Journal,
};

let fixture: CleaningFixture;
let admin: RaftClient;
/** The commands that the journal has acknowledged. */
let lines: string[];

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.wait(promise);
const firstIndex = async () => (await wait(admin.retention())).firstIndex;

async function startCluster(diskBytes = 100e9): Promise<void> {
  // The invariants do not allow a machine to move to a restored cluster.
  fixture = await CleaningFixture.start([], diskBytes);
  admin = fixture.client;
  lines = [];
}

/** Starts a replica in a new process, checks its state, and proposes one command. */
async function runProgram() {
  const program = fixture.scenario.cluster.addClient();
  const client = await wait(program.connect());
  const replica = await wait(client.replicate("journal", DEFINITION));
  expect(await wait(replica.read((state) => [...state.lines]))).toEqual(lines);
  lines.push(`line ${lines.length}`);
  await wait(replica.propose(lines.at(-1)!));
  return { program, client, replica };
}

async function trimAll(): Promise<number> {
  const { index } = await wait(admin.send("no command"));
  await wait(admin.kv.defragment());
  return wait(admin.trim(index + 1));
}

async function sendEntries(count: number): Promise<void> {
  for (let sent = 0; sent < count; sent++) await wait(admin.send("x".repeat(8_000)));
}

async function diskFull() {
  return diagnoseCluster(await wait(admin.status())).find((each) => each.type === "disk full");
}

async function warnings(): Promise<string> {
  const { reports } = await wait(admin.status());
  return reports.flatMap((report) => report.warnings.map(({ text }) => text)).join("\n");
}

describe("a retention policy", () => {
  it("keeps the commands of short-lived, crashed and paused replicas until they are saved", async () => {
    await startCluster();
    const { scenario } = fixture;
    const policy = { bytes: LIMIT_BYTES, ageMs: 1_000 };
    const paused = await runProgram();
    paused.program.process.pause();
    await wait(admin.setRetention(policy));
    for (let round = 0; round < 3; round++) {
      await wait((await runProgram()).client.close());
      (await runProgram()).program.kill();
      await scenario.replaceLeader();
      await fixture.churn();
    }
    expect(fixture.log.firstReadableIndex, "a cleaning").toBeGreaterThan(await firstIndex());
    paused.program.process.resume("arrival order");
    expect(await wait(paused.replica.read((state) => state.lines))).toEqual(lines);

    const backup = new FakeDisk();
    await wait(backUpTo(scenario.cluster, backup));
    restoreOn(scenario.cluster, scenario.machine(1), backup);
    admin = await scenario.connectClient(scenario.machine(1).host);
    await wait(admin.setRetention(policy));
    await fixture.write(20, admin);
    await fixture.runSeconds(15);
    const { replica } = await runProgram();
    const { index } = await wait(admin.send("no command"));
    await wait(replica.saveSnapshot());
    await fixture.runSeconds(10);
    expect(await firstIndex()).toBeGreaterThan(index);
    await runProgram();
  });

  it("bounds the log of a busy store beside an abandoned head, without a warning", async () => {
    await startCluster();
    (await runProgram()).program.kill();
    await wait(admin.setRetention({ bytes: LIMIT_BYTES, ageMs: null }));
    for (let round = 0; round < 25; round++) {
      await fixture.write(10);
      await fixture.runSeconds(3);
      expect(fixture.log.recordBytes).toBeLessThan(3 * LIMIT_BYTES);
    }
    expect(await warnings()).toBe("");
    await runProgram();
  });

  it.each([
    ["size", { bytes: LIMIT_BYTES, ageMs: null }],
    ["age", { bytes: null, ageMs: 2_000 }],
  ])(
    "names a head that holds the log far beyond its %s, until it is deleted",
    async (_, policy) => {
      await startCluster();
      (await runProgram()).program.kill();
      const { lastIndex } = fixture.log;
      await wait(admin.setRetention(policy));
      await sendEntries(40);
      await wait(admin.kv.defragment());
      await fixture.runSeconds(20);
      expect(await warnings()).toBe("");
      await fixture.runSeconds(50);
      expect(await warnings()).toMatch(
        /"journal" keeps[^]*run its[^]*--prefix snapshots\/journal\//,
      );
      await wait(admin.kv.delete({ prefix: "snapshots/journal/" }));
      await fixture.runSeconds(3);
      expect(await warnings()).toBe("");
      expect(await firstIndex()).toBeGreaterThan(lastIndex);
    },
  );

  it("is not suggested for a full disk while a head would stop it", async () => {
    await startCluster(DISK_BYTES + 12e6);
    (await runProgram()).program.kill();
    await expect(sendEntries(2_000)).rejects.toMatchObject({ code: "DISK_FULL" });
    expect(await diskFull()).toMatchObject({ suggestedLimitBytes: null, stateMachine: "journal" });
    expect(await warnings()).toMatch(/"journal" keeps[^]*run its program[^]*kv delete/);
    await wait(admin.kv.delete({ prefix: "snapshots/journal/" }));
    await wait(admin.kv.defragment());
    await fixture.runSeconds(3);
    expect(await diskFull()).toMatchObject({ suggestedLimitBytes: expect.any(Number) });
  });

  it("is suggested for a full disk if the entries before the head are enough", async () => {
    await startCluster(DISK_BYTES + 12e6);
    await sendEntries(300);
    (await runProgram()).program.kill();
    await expect(sendEntries(2_000)).rejects.toMatchObject({ code: "DISK_FULL" });
    await wait(admin.kv.defragment());
    await wait(admin.setRetention({ bytes: (await diskFull())!.suggestedLimitBytes, ageMs: null }));
    await runProgram();
  });
});

describe("a save on a full disk", () => {
  const DISK_FULL = { code: "DISK_FULL" };

  it("is accepted, unlike other keys and leases, and lets the policy free the space", async () => {
    await startCluster(DISK_BYTES + 12e6);
    (await runProgram()).program.kill();
    await wait(admin.setRetention({ bytes: LIMIT_BYTES, ageMs: null }));
    await expect(sendEntries(2_000)).rejects.toMatchObject(DISK_FULL);
    const mixed = { success: [HEAD, "other"].map((put) => ({ put, value: "" })) };
    await expect(wait(admin.kv.transaction(mixed))).rejects.toMatchObject(DISK_FULL);
    await expect(wait(admin.kv.put("snapshots/vm/7", ""))).rejects.toMatchObject(DISK_FULL);
    await expect(wait(admin.kv.grantLease(5_000))).rejects.toMatchObject(DISK_FULL);
    await runProgram();
    await sendEntries(100);
    await runProgram();
  });

  it("is accepted if it is small, although a large store has just used the headroom", async () => {
    await startCluster(5e6);
    const { replica } = await runProgram();
    for (let key = 0; key < 50; key++) await wait(admin.kv.put(`${key}`, "x".repeat(20_000)));
    await expect(sendEntries(2_000)).rejects.toMatchObject(DISK_FULL);
    expect(fixture.log.state.summary.store.snapshot?.bytes).toBeGreaterThan(1e6);
    await wait(replica.saveSnapshot());
  });

  it("is refused if it is too large, and leaves space for the store and for deletions", async () => {
    await startCluster(DISK_BYTES + 2e6);
    let padding = "";
    const snapshot = (state: Journal) => JSON.stringify(state) + padding;
    const replica = await wait(admin.replicate("journal", { ...DEFINITION, snapshot }));
    await wait(admin.setRetention({ bytes: LIMIT_BYTES, ageMs: null }));
    await expect(sendEntries(2_000)).rejects.toMatchObject(DISK_FULL);
    padding = " ".repeat(1.2e6);
    await expect(wait(replica.saveSnapshot())).rejects.toMatchObject(DISK_FULL);
    expect((await wait(admin.kv.quota())).dataBytes).toBeLessThan(10_000);
    const flood = async (): Promise<void> => {
      for (let chunk = 0; chunk < 50; chunk++)
        await wait(admin.kv.put(`snapshots/journal/1/${chunk}`, " ".repeat(70_000)));
    };
    await expect(flood()).rejects.toMatchObject(DISK_FULL);
    await wait(admin.kv.defragment());
    replica.close();
    await wait(admin.kv.delete({ prefix: "snapshots/journal/" }));
    await sendEntries(20);
  });
});

describe("a trim", () => {
  it("succeeds up to the head directly after a save, and is refused beyond it", async () => {
    await startCluster();
    const { replica } = await runProgram();
    const index = await wait(replica.saveSnapshot());
    await wait(admin.kv.defragment());
    expect(await wait(admin.trim(index + 1, { timeoutMs: 200 }))).toBe(index + 1);
    await fixture.scenario.replaceLeader();
    await expect(wait(admin.trim(index + 2))).rejects.toMatchObject({
      code: "TRIM_BLOCKED",
      details: { stateMachine: "journal" },
    });
  });

  it("waits while the leader's service cannot report the heads", async () => {
    await startCluster();
    await wait(admin.kv.defragment());
    const processes = [...fixture.services.values()].map(({ program }) => program.process);
    for (const each of processes) each.pause();
    await fixture.runSeconds(4);
    await expect(wait(admin.trim(2))).rejects.toMatchObject({ code: "BUSY" });
    expect(await wait(admin.setRetention({ bytes: 1e9, ageMs: null }))).toBe(1);
    for (const each of processes) each.resume("arrival order");
    expect(await wait(admin.trim(2))).toBe(2);
  });

  it("ignores a head that has lost user entries, but not one that has lost only others", async () => {
    await startCluster();
    const index = await wait((await runProgram()).replica.saveSnapshot());
    const { value } = (await wait(admin.kv.get(HEAD)))!;
    await wait(admin.kv.delete(HEAD));
    await wait(admin.kv.defragment());
    await wait(admin.trim(index + 3));
    await wait(admin.kv.put(HEAD, value));
    await expect(trimAll()).rejects.toMatchObject({ code: "TRIM_BLOCKED" });
    await wait(admin.kv.delete(HEAD));
    const trimmedTo = await trimAll();
    await wait(admin.kv.put(HEAD, value));
    expect(await trimAll()).toBeGreaterThan(trimmedTo);
  });
});

/** Tests how state machines affect trimming and full disks in a simulated cluster. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { RaftError } from "../../src/client/errors.ts";
import { SNAPSHOT_LIMITS } from "../../src/protocol/snapshots.ts";
import { diagnoseCluster } from "../../src/client/status-diagnostics.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** A state machine whose state is a text of a chosen size. A command also has padding. */
const TEXT = {
  initial: () => ({ count: 0, text: "" }),
  apply(state: { count: number; text: string }, { size }: { size: number; padding?: string }) {
    state.text = "s".repeat(size);
    return (state.count += 1);
  },
};
const PADDING = ".".repeat(8_000);
/** Short waits and small chunks. No test appends enough to make a snapshot due by these limits. */
const LIMITS = { ...SNAPSHOT_LIMITS, quietMs: 500, maxJitterMs: 200, chunkBytes: 8_000 };
const DISK_BYTES = 1_000_000;

let fixture: ScenarioFixture;
let client: RaftClient;

/** Bootstraps a cluster, and connects `client` on a member's machine, where it may administer. */
async function startCluster(diskBytes?: number, snapshotLimits = LIMITS): Promise<void> {
  fixture = await ScenarioFixture.bootstrapped();
  if (diskBytes !== undefined)
    for (const { disk } of fixture.cluster.machines.values()) disk.capacityBytes = diskBytes;
  client = await fixture.connectClient(fixture.machine(1).host, { snapshotLimits });
  await runSeconds(3);
}

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.waitFor("a call", promise);
const runSeconds = (seconds: number): Promise<void> =>
  fixture.runFor((1_000 * seconds) / fixture.cluster.electionTimeoutMs);
const replicate = (name = "text") => wait(client.replicate(name, TEXT));
const setLimit = (bytes: number) => wait(client.setRetention({ bytes, ageMs: null }));
const retention = () => wait(client.retention());
const snapshots = async () => (await wait(client.stateMachines())).map((row) => row.snapshot);
const warnings = async () => (await wait(client.status())).reports.flatMap((r) => r.warnings);
type TextReplica = Awaited<ReturnType<typeof replicate>>;

async function proposeMany(replica: TextReplica, count: number, size = 0): Promise<void> {
  for (let i = 0; i < count; i++) await wait(replica.propose({ size, padding: PADDING }));
}

/** Sends user entries until one is refused, and returns that error. */
async function fillDisks(): Promise<RaftError> {
  for (;;) {
    const result = await wait(client.send(PADDING)).catch((error: RaftError) => error);
    if (result instanceof RaftError) return result;
  }
}

describe("trimming a log with state machines", () => {
  it("stops a policy and its dry run at the oldest snapshot, and refuses a trim beyond it", async () => {
    await startCluster();
    const [slow, fast] = [await replicate("slow"), await replicate("fast")];
    await proposeMany(slow, 10);
    await wait(slow.snapshot());
    await proposeMany(fast, 20);
    await wait(fast.snapshot());
    const firstNeeded = (await snapshots())[0]!.lastIncludedIndex + 1;
    await expect(wait(client.trim(firstNeeded + 1))).rejects.toMatchObject({
      code: "TRIM_BLOCKED",
      message: expect.stringMatching(/"slow" needs the entries[^]*newer snapshot, or .* deleted/),
      details: { stateMachine: { name: "slow", firstIndex: firstNeeded } },
    });
    await expect(wait(client.trim(1e6))).rejects.toMatchObject({ code: "REJECTED" });
    const policy = { bytes: 1, ageMs: null };
    expect(await wait(client.setRetention(policy, { dryRun: true }))).toBe(firstNeeded);
    expect(await setLimit(1)).toBe(firstNeeded);
    // This is the normal state between two snapshots.
    await runSeconds(70);
    expect(await warnings()).toEqual([]);
    expect((await retention()).firstIndex).toBe(firstNeeded);
    await wait(client.deleteStateMachine("slow"));
    await runSeconds(2);
    expect((await retention()).firstIndex).toBeGreaterThan(firstNeeded + 15);
  });

  it("does not let the snapshots of five idle state machines trigger each other", async () => {
    await startCluster(undefined, { ...LIMITS, minLogBytes: 16_000 });
    await setLimit(1);
    const replicas: TextReplica[] = [];
    for (const name of "abcde") replicas.push(await replicate(name));
    for (const replica of replicas) {
      await wait(replica.propose({ size: 20_000 }));
      await wait(replica.snapshot());
    }
    const before = await snapshots();
    expect(before.map((snapshot) => snapshot!.bytes > 20_000)).toEqual(Array(5).fill(true));
    await runSeconds(30);
    expect(await snapshots()).toEqual(before);
  });

  it("trims expired commands, and asks an idle replica for the snapshot that this needs", async () => {
    await startCluster();
    const replica = await replicate();
    for (let i = 0; i < 3; i++) await wait(replica.propose({ size: 5 }));
    const lastCommand = replica.appliedIndex;
    await wait(client.setRetention({ bytes: null, ageMs: 5_000 }));
    await runSeconds(30);
    expect((await retention()).firstIndex).toBe(lastCommand + 1);
    const before = await snapshots();
    await runSeconds(30);
    expect(await snapshots()).toEqual(before);
    expect(await wait((await replicate()).read(({ count }) => count))).toBe(3);
  });
});

describe("the default size limit", () => {
  it("keeps a log of commands on a small disk from filling it", async () => {
    await startCluster(DISK_BYTES);
    const replica = await replicate();
    expect((await retention()).defaultLimitBytes).toBeLessThan(DISK_BYTES / 4);
    for (let round = 0; round < 15; round++) {
      await proposeMany(replica, 10, 50_000);
      await runSeconds(8);
    }
    expect((await retention()).bytes).toBeLessThan(DISK_BYTES / 2);
    expect(await wait((await replicate()).read(({ count }) => count))).toBe(150);
  });

  it("is 256 MB on a large disk, and is replaced only by the size limit of a policy", async () => {
    await startCluster();
    await wait(client.send("keep me"));
    await wait(client.setRetention({ bytes: null, ageMs: 1e9 }));
    expect((await retention()).defaultLimitBytes).toBe(256e6);
    await setLimit(1e9);
    const replica = await replicate();
    await proposeMany(replica, 40);
    await wait(replica.snapshot());
    for (const { disk } of fixture.cluster.machines.values()) disk.capacityBytes = DISK_BYTES;
    await fixture.replaceLeader();
    await runSeconds(5);
    expect(await retention()).toMatchObject({ defaultLimitBytes: null, cleanedBefore: 1 });
  });

  it("is blocked by a state machine without a replica, which the status says", async () => {
    await startCluster(DISK_BYTES);
    await wait(client.send("hello"));
    const replica = await replicate();
    await proposeMany(replica, 45);
    // A replica that is closed would first write a snapshot.
    fixture.cluster.clients.at(-1)!.kill();
    client = await fixture.connectClient();
    await runSeconds(65);
    expect(await warnings()).toEqual([
      expect.stringMatching(/^state machine "text" keeps the log/),
    ]);
  });
});

describe("a conditional append", () => {
  it("has the same outcome whether or not commands and snapshots follow the last user entry", async () => {
    await startCluster();
    const replica = await replicate();
    await proposeMany(replica, 1);
    const { index } = await wait(client.send("first", { ifLast: 0 }));
    await proposeMany(replica, 1);
    await wait(replica.snapshot());
    await expect(wait(client.send("no", { ifLast: replica.appliedIndex }))).rejects.toMatchObject({
      code: "LAST_INDEX_MISMATCH",
      details: { lastIndex: index },
    });
    await wait(client.send("second", { ifLast: index }));
    expect(fixture.entries(fixture.leader()!.id)).toEqual(["first", "second"]);
  });
});

describe("disks that fill up despite a policy, because no replica runs", () => {
  /** Creates state machines of the given sizes, closes their replicas, and fills the disks. */
  async function startStuckCluster(sizes: Record<string, number>): Promise<RaftError> {
    await startCluster(DISK_BYTES);
    await setLimit(100_000);
    for (const [name, size] of Object.entries(sizes)) {
      const replica = await replicate(name);
      await wait(replica.propose({ size }));
      await wait(replica.close());
    }
    return fillDisks();
  }

  it("make the error and the status name the state machine", async () => {
    const error = await startStuckCluster({ text: 10 });
    expect(error).toMatchObject({
      code: "DISK_FULL",
      message: expect.stringContaining("free for the snapshots of"),
    });
    const status = await wait(client.status());
    expect(status.healthy).toBe(false);
    expect(diagnoseCluster(status)).toMatchObject([{ type: "disk full" }]);
    await runSeconds(65);
    expect(await warnings()).toEqual([
      expect.stringMatching(/^state machine "text" keeps the log/),
    ]);
    await wait(client.deleteStateMachine("text"));
    await runSeconds(3);
    expect(await warnings()).toEqual([]);
    expect((await retention()).bytes).toBeLessThan(200_000);
  });

  it("are freed once replicas start and write snapshots, which then stop", async () => {
    await startStuckCluster({ a: 110_000, b: 110_000, c: 110_000 });
    for (const name of "abc") await replicate(name);
    await runSeconds(30);
    await fixture.send(client, "there is space again");
    const before = await snapshots();
    expect(before).not.toContain(null);
    await runSeconds(30);
    expect(await snapshots()).toEqual(before);
    expect(await wait((await replicate("a")).read(({ text }) => text.length))).toBe(110_000);
  });

  it("are freed by a replica that closes immediately", async () => {
    await startStuckCluster({ text: 10 });
    await wait((await replicate()).close());
    await runSeconds(3);
    await fixture.send(client, "there is space again");
  });
});

/** Tests how the store's snapshots limit the trimming of the log, in a simulated cluster. */

import { describe, expect, it } from "vitest";
import { encode } from "../../src/base/schema.ts";
import { snapshotPayload } from "../../src/formats/store-log.ts";
import { appendRequest, send } from "../support/etcd/raw-appends.ts";
import { CleaningFixture, DISK_BYTES } from "../support/simulator/cleaning-fixture.ts";

const LARGE_DISK_BYTES = 100e9;

let fixture: CleaningFixture;

async function startCluster(diskBytes = LARGE_DISK_BYTES) {
  fixture = await CleaningFixture.start(undefined, diskBytes);
  return fixture.client;
}

const wait = <T>(promise: Promise<T>): Promise<T> => fixture.wait(promise);
const setLimit = (bytes: number) => wait(fixture.client.setRetention({ bytes, ageMs: null }));
const retention = () => wait(fixture.client.retention());
const storeState = () => wait(fixture.client.storeState());

describe("trimming a log with a store", () => {
  it("stops a policy and its dry run at the snapshot, and refuses a trim beyond it", async () => {
    const client = await startCluster();
    await fixture.write(10);
    await fixture.put(20);
    const firstNeeded = (await storeState()).snapshot!.lastIncludedIndex + 1;
    await expect(wait(client.trim(firstNeeded + 1))).rejects.toMatchObject({
      code: "TRIM_BLOCKED",
      message: expect.stringMatching(/store needs the entries[^]*newer snapshot/),
    });
    await expect(wait(client.trim(1e6))).rejects.toMatchObject({ code: "REJECTED" });
    const policy = { bytes: 1, ageMs: null };
    expect(await wait(client.setRetention(policy, { dryRun: true }))).toBe(firstNeeded);
    expect(await setLimit(1)).toBe(firstNeeded);
    // This is the normal state between two snapshots.
    await fixture.runSeconds(70);
    expect((await wait(client.status())).reports.flatMap(({ warnings }) => warnings)).toEqual([]);
    expect((await retention()).firstIndex).toBe(firstNeeded);
    await wait(client.kv.clear());
    await fixture.runSeconds(2);
    expect((await retention()).firstIndex).toBeGreaterThan(firstNeeded + 15);
  });

  it("trims expired commands, and asks an idle store for the snapshot that this needs", async () => {
    const client = await startCluster();
    await fixture.put(3);
    const lastCommand = fixture.log.lastIndex;
    await wait(client.setRetention({ bytes: null, ageMs: 5_000 }));
    await fixture.runSeconds(30);
    expect((await retention()).firstIndex).toBeGreaterThan(lastCommand);
    const { snapshot } = await storeState();
    await fixture.runSeconds(30);
    expect((await storeState()).snapshot).toEqual(snapshot);
    expect(await fixture.readCount()).toBe(fixture.count);
  });
});

describe("a snapshot record", () => {
  it.each([
    ["itself", 1],
    ["later entries", 1_000],
  ])("has no effect if it claims to include %s", async (_, distance) => {
    const client = await startCluster();
    const { firstCommandIndex } = await storeState();
    const lastIncludedIndex = fixture.log.lastIndex + distance;
    const fields = { attemptId: 1, lastIncludedIndex, bytes: 0, revision: 1 };
    const record = encode(snapshotPayload, fields);
    await wait(send(client, appendRequest("snapshot", record)));
    expect((await storeState()).snapshot).toBeNull();
    await expect(wait(client.trim(firstCommandIndex + 1))).rejects.toMatchObject({
      code: "TRIM_BLOCKED",
    });
  });

  it("is rejected if it is malformed, so that it cannot stop the nodes", async () => {
    const client = await startCluster();
    const { lastIndex } = fixture.log;
    for (const payload of [Uint8Array.of(1, 2, 3), Uint8Array.of(0x92, 2, 2)])
      await expect(wait(send(client, appendRequest("snapshot", payload)))).rejects.toMatchObject({
        code: "REJECTED",
      });
    expect(fixture.log.lastIndex).toBe(lastIndex);
  });

  it("allows no trim on any node if a new leader truncates it", async () => {
    await startCluster();
    const { scenario } = fixture;
    await fixture.put(5);
    const leader = scenario.leader()!;
    const { log } = scenario.replica(leader.id);
    const operator = await scenario.connectClient(leader.host);
    await wait(operator.storeState());
    const lastIncludedIndex = log.lastIndex;
    const others = scenario.cluster.others(leader);
    scenario.cluster.partition([leader], others);
    const fields = { attemptId: 1, lastIncludedIndex, bytes: 0, revision: 1 };
    const record = encode(snapshotPayload, fields);
    send(operator, appendRequest("snapshot", record)).catch(() => {});
    await scenario.runUntil("the snapshot record", () => log.lastIndex > lastIncludedIndex);
    // The isolated leader accepts a trim that relies on the uncommitted snapshot record.
    operator.trim(lastIncludedIndex).catch(() => {});
    await scenario.runUntil("the trim entry", () => log.state.summary.trim.index > 0);
    await operator.close();
    await scenario.runUntil("a new leader", () => ![null, leader].includes(scenario.leader()));
    scenario.cluster.partition([leader], others, "heal");
    await scenario.runUntil("the truncation", () => log.state.summary.trim.index === 0);
    for (const replica of scenario.replicas()) {
      expect(replica.log.state.summary.store.snapshot).toBeNull();
      expect(replica.log.firstReadableIndex).toBe(1);
    }
  });
});

describe("the default size limit", () => {
  it("keeps a log of commands on a small disk from filling it", async () => {
    await startCluster(DISK_BYTES);
    expect((await retention()).defaultLimitBytes).toBeLessThan(DISK_BYTES / 4);
    for (let round = 0; round < 20; round++) {
      await fixture.put(10);
      await fixture.runSeconds(8);
    }
    expect((await retention()).bytes).toBeLessThan(DISK_BYTES / 2);
    expect(await fixture.readCount()).toBe(fixture.count);
  });

  it("is 256 MB on a large disk, and is replaced only by the size limit of a policy", async () => {
    const client = await startCluster();
    await wait(client.send("keep me"));
    await wait(client.setRetention({ bytes: null, ageMs: 1e9 }));
    expect((await retention()).defaultLimitBytes).toBe(256e6);
    await setLimit(1e9);
    await fixture.write(60);
    for (const { disk } of fixture.scenario.cluster.machines.values())
      disk.capacityBytes = DISK_BYTES;
    await fixture.scenario.replaceLeader();
    await fixture.runSeconds(5);
    expect(await retention()).toMatchObject({ defaultLimitBytes: null, cleanedBefore: 1 });
  });
});

describe("a conditional append", () => {
  it("has the same outcome whether or not commands and snapshots follow the last user entry", async () => {
    const client = await startCluster();
    const { index } = await wait(client.send("first", { ifLast: 0 }));
    await fixture.write(1);
    await expect(wait(client.send("no", { ifLast: fixture.log.lastIndex }))).rejects.toMatchObject({
      code: "LAST_INDEX_MISMATCH",
      details: { lastIndex: index },
    });
    await wait(client.send("second", { ifLast: index }));
    expect(fixture.scenario.entries(fixture.scenario.leader()!.id)).toEqual(["first", "second"]);
  });
});

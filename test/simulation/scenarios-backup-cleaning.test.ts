/** Runs scheduled backups of a simulated cluster that cleans or trims its log between the runs. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../src/base/random.ts";
import type { Disk } from "../../src/base/os/disk.ts";
import { findUnfinishedRun } from "../../src/kv/offline/completeness.ts";
import { isRestorable } from "../../src/storage/offline/inspect.ts";
import { OfflineLog } from "../../src/storage/offline/offline-log.ts";
import { verifyDisk } from "../../src/storage/offline/verify.ts";
import { CleaningFixture } from "../support/simulator/cleaning-fixture.ts";
import { backUpTo, restoreOn } from "../support/simulator/recovery-commands.ts";
import { FakeDisk, withCrashPoints } from "../support/storage/fake-disk.ts";
import { offlineEntries } from "../support/storage/offline-entries.ts";

/** A limit that keeps nothing but the last two complete states. */
const HISTORY_BYTES = 1;

async function setUp() {
  // The invariants do not allow a machine to move to a restored cluster.
  const fixture = await CleaningFixture.start([]);
  const disk = new FakeDisk();
  const backUp = (target: Disk = disk, onProgress?: () => void) =>
    fixture.wait(
      backUpTo(fixture.scenario.cluster, target, onProgress, { historyBytes: HISTORY_BYTES }),
    );
  const send = (text: string) => fixture.wait(fixture.client.send(text, { requestId: text }));
  return { fixture, disk, backUp, send };
}

/**
 * Replaces the cluster by one that is restored from `backup`, and returns a client and its count.
 */
async function restoreCluster(fixture: CleaningFixture, backup: Disk, lastIndex?: number) {
  const { scenario } = fixture;
  const machine = scenario.machine(1);
  restoreOn(scenario.cluster, machine, backup, lastIndex);
  const client = await scenario.connectClient(machine.host);
  const count = await fixture.readCount(client);
  const entries = await scenario.waitFor(
    "the log",
    Array.fromAsync(client.log({ from: "oldest" })),
  );
  return { client, count, entries };
}

function isComplete(log: OfflineLog): boolean {
  const { firstIndex, lastIndex } = log;
  return isRestorable({ firstIndex, lastIndex, store: log.storeState() });
}

describe("the data directory of a node whose log was cleaned", () => {
  it("is restored with its user entries, from the middle of the record at which it was trimmed", async () => {
    const { fixture, send } = await setUp();
    const { index } = await fixture.wait(fixture.client.send(["trimmed", "retained"]));
    await send("later");
    await fixture.churn();
    await fixture.wait(fixture.client.trim(index + 1));
    const entries = await fixture.read({ from: "oldest" });
    await fixture.runSeconds(1);
    const restored = await restoreCluster(fixture, fixture.scenario.machine(2).disk);
    expect(restored).toMatchObject({ count: fixture.count, entries });
  });
});

describe("a scheduled backup", () => {
  it.each([
    ["cleans its log between the runs", (fixture: CleaningFixture) => fixture.churn()],
    [
      "never outruns it",
      (fixture: CleaningFixture) => fixture.write(20).then(() => fixture.runSeconds(2)),
    ],
  ])(
    "grows only with the live data, and restores all of it, if the cluster %s",
    async (_, work) => {
      const { fixture, disk, backUp, send } = await setUp();
      const { index } = await send("first");
      for (let night = 0; night < 8; night++) {
        await work(fixture);
        await send(`night ${night}`);
        expect(await backUp()).toMatchObject({ type: "copied", first: 1 });
        expect(disk.usedBytes()).toBeLessThan(800_000);
        expect(disk.list().length).toBeLessThan(8);
      }
      expect(verifyDisk(disk).ok).toBe(true);
      const entries = await fixture.read();
      expect(await offlineEntries(OfflineLog.open(disk)!)).toEqual(entries);
      const restored = await restoreCluster(fixture, disk);
      expect(restored).toMatchObject({ count: fixture.count, entries });
      const retry = restored.client.send("first", { requestId: "first" });
      expect(await fixture.wait(retry)).toMatchObject({ index, duplicate: true });
      await fixture.wait(restored.client.send("next", { ifLast: entries.at(-1)!.index }));
    },
  );

  it("keeps the user entries that the cluster has trimmed since, and the previous state", async () => {
    const { fixture, disk, backUp, send } = await setUp();
    const { index } = await send("old");
    await backUp();
    await fixture.churn();
    await fixture.wait(fixture.client.trim(index + 1));
    await send("yesterday");
    await backUp();
    const [{ lastIndex }, count] = [OfflineLog.open(disk)!, fixture.count];
    await fixture.churn();
    await send("today");
    await backUp();
    const texts = (entries: readonly { bytes: Uint8Array }[]) =>
      entries.map(({ bytes }) => Buffer.from(bytes).toString());
    expect(texts(await offlineEntries(OfflineLog.open(disk)!))).toEqual([
      "old",
      "yesterday",
      "today",
    ]);
    const restored = await restoreCluster(fixture, disk, lastIndex);
    expect([restored.count, texts(restored.entries)]).toEqual([count, ["old", "yesterday"]]);
  });

  it("continues after a size limit has trimmed commands, but not a user entry", async () => {
    const { fixture, disk, backUp, send } = await setUp();
    await fixture.wait(fixture.client.setRetention({ bytes: 100_000, ageMs: null }));
    await send("saved");
    await backUp();
    await fixture.churn();
    await send("recent");
    expect((await backUp()).type).toBe("copied");
    expect(isComplete(OfflineLog.open(disk)!)).toBe(true);
    await send("missed");
    await fixture.churn();
    await expect(backUp()).rejects.toMatchObject({ code: "TRIMMED" });
    expect((await offlineEntries(OfflineLog.open(disk)!)).length).toBe(2);
  });

  it.each([
    ["in a segment", async () => {}],
    ["among the copies", (fixture: CleaningFixture) => fixture.churn()],
  ])("continues after a trim up to a new entry %s", async (_, work) => {
    const { fixture, disk, backUp, send } = await setUp();
    const { client } = fixture;
    await send("saved");
    await backUp();
    await fixture.write(1);
    const { index } = await send("new");
    await fixture.write(1);
    await work(fixture);
    await fixture.wait(client.trim(index));
    expect((await backUp()).type).toBe("copied");
    expect((await offlineEntries(OfflineLog.open(disk)!)).length).toBe(2);
    const { index: missed } = await send("missed");
    await send("newer");
    await fixture.write(1);
    await work(fixture);
    await fixture.wait(client.trim(missed + 1));
    await expect(backUp()).rejects.toMatchObject({ code: "TRIMMED" });
  });

  it("keeps a complete state and all its user entries, wherever a power cut hits a run", async () => {
    const { fixture, disk, backUp, send } = await setUp();
    for (const night of ["one", "two"]) {
      await send(night);
      await fixture.churn();
      await backUp();
    }
    const saved = await fixture.read();
    await send("three");
    await fixture.churn();
    const crashed: FakeDisk[] = [];
    await backUp(withCrashPoints(disk, (fork) => void crashed.push(fork)));
    const all = await fixture.read();
    expect(crashed.length).toBeGreaterThan(20);
    const random = seededRandom(1);
    for (const fork of crashed) {
      fork.powerCut(random);
      expect(verifyDisk(fork).ok).toBe(true);
      const log = OfflineLog.open(fork)!;
      expect((await offlineEntries(log)).slice(0, saved.length)).toEqual(saved);
      const unfinished = findUnfinishedRun(log, fork);
      expect(unfinished?.type).toBe(isComplete(log) ? undefined : "interrupted");
      if (unfinished?.type === "interrupted")
        expect(isComplete(log.stretchAt(unfinished.restoreIndex))).toBe(true);
      expect((await backUp(fork)).type).toBe("copied");
      expect(await offlineEntries(OfflineLog.open(fork)!)).toEqual(all);
      expect(isComplete(OfflineLog.open(fork)!)).toBe(true);
      expect(verifyDisk(fork).files.filter(({ state }) => state !== "intact")).toEqual([]);
    }
  });

  it("refuses a cluster that was restored from an earlier state, even after a cleaning", async () => {
    const { fixture, disk, backUp, send } = await setUp();
    await send("shared");
    await backUp();
    const { lastIndex } = OfflineLog.open(disk)!;
    await send("only in the backup");
    await backUp();
    const { client } = await restoreCluster(fixture, disk, lastIndex);
    fixture.scenario.machine(1).disk.capacityBytes = 6_000_000;
    for (let round = 0; round < 30; round++) {
      await fixture.write(12, client);
      await fixture.runSeconds(1);
    }
    expect(fixture.log.baseIndex).toBeGreaterThan(lastIndex + 10);
    expect((await backUp()).type).toBe("last entry differs");
  });

  it("restores a restored cluster, and knows the first jump although its record is gone", async () => {
    const { fixture, disk, backUp, send } = await setUp();
    await send("first cluster");
    await fixture.churn();
    await backUp();
    const { client } = await restoreCluster(fixture, disk);
    const { index } = await fixture.wait(client.send("second cluster"));
    fixture.scenario.machine(1).disk.capacityBytes = 6_000_000;
    for (let round = 0; round < 30 && fixture.log.baseIndex < index; round++) {
      await fixture.write(25, client);
      await fixture.runSeconds(1);
    }
    expect(fixture.log.baseIndex).toBeGreaterThanOrEqual(index);
    const entries = await fixture.wait(Array.fromAsync(client.log()));
    const second = new FakeDisk();
    await backUp(second);
    const restored = await restoreCluster(fixture, second);
    expect([restored.entries, entries.length]).toEqual([entries, 2]);
    expect((await fixture.wait(restored.client.retention())).gaps.length).toBe(2);
  });
});

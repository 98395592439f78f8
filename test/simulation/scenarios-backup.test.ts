/** Runs the code of `raft backup` against a simulated cluster that fails during the copy. */

import { describe, expect, it } from "vitest";
import { RECORD_KIND } from "../../src/formats/record.ts";
import { OfflineLog } from "../../src/storage/offline/offline-log.ts";
import { verifyDisk } from "../../src/storage/offline/verify.ts";
import { backUpTo, recoverOn } from "../support/simulator/recovery-commands.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";
import { recordsIn, textsIn } from "../support/storage/log-fixture.ts";

const ENTRIES = numberedEntries(1, 40);

/** Returns a cluster whose log fills several pages, and an empty backup. */
async function setUp() {
  // The invariants do not allow a machine to move to a recovered cluster.
  const fixture = await ScenarioFixture.bootstrapped({}, []);
  await fixture.sendAll(ENTRIES.map((entry) => entry.padEnd(10_000)));
  const disk = new FakeDisk();
  const backUp = (onProgress?: () => void) =>
    fixture.waitFor("the backup", backUpTo(fixture.cluster, disk, onProgress));
  /** Returns the user entries that the backup has after a power cut. */
  const durableEntries = (): string[] => {
    disk.powerCut(() => 0.5, 0);
    expect(verifyDisk(disk).ok).toBe(true);
    const log = OfflineLog.open(disk)!;
    const texts: string[] = [];
    for (let index = log.firstIndex; index <= log.lastIndex;) {
      const { bytes, lastIndex } = log.read(index, 1);
      const [record] = recordsIn(bytes);
      if (record?.header.kind === RECORD_KIND.client) texts.push(...textsIn(bytes));
      index = lastIndex + 1;
    }
    return texts.map((text) => text.trimEnd());
  };
  return { fixture, machines: [...fixture.cluster.machines.values()], backUp, durableEntries };
}

describe("backUp", () => {
  it("continues on another node if the follower that it reads from dies", async () => {
    const { fixture, backUp, durableEntries } = await setUp();
    const source = fixture.follower();
    const outcome = await backUp(() => source.kill());
    expect(outcome).toMatchObject({ type: "copied", source: fixture.follower().id });
    expect(durableEntries()).toEqual(ENTRIES);
  });

  it("keeps what it has received if all nodes die, and adds the rest in the next run", async () => {
    const { fixture, machines, backUp, durableEntries } = await setUp();
    const interrupted = backUp(() => machines.forEach((machine) => machine.kill()));
    await expect(interrupted).rejects.toMatchObject({ name: "RaftError" });
    expect(durableEntries()).toContain(ENTRIES[0]);
    for (const machine of machines) machine.start();
    await fixture.sendAll(["later"]);
    await backUp();
    expect(durableEntries()).toEqual([...ENTRIES, "later"]);
    expect(await backUp()).toMatchObject({ type: "copied", addedEntries: 0 });
  });

  it("adds no file for the reports of earlier backups, until another entry follows", async () => {
    const { fixture, backUp, durableEntries } = await setUp();
    const client = await fixture.connectClient();
    await backUp();
    for (let run = 0; run < 3; run++) {
      await fixture.waitFor("the report", client.reportBackup(1));
      expect(await backUp()).toMatchObject({ type: "copied", addedEntries: 0, addedBytes: 0 });
    }
    await fixture.sendAll(["later"]);
    expect(await backUp()).toMatchObject({ type: "copied", addedEntries: 4 });
    expect(durableEntries()).toEqual([...ENTRIES, "later"]);
  });

  it("does not add the entries of a recovered cluster to the backup of the original", async () => {
    const { fixture, machines, backUp, durableEntries } = await setUp();
    await backUp();
    for (const machine of machines) machine.kill();
    await fixture.waitFor("the recovery", recoverOn(fixture.cluster, fixture.machine(1)));
    fixture.machine(1).start();
    await fixture.sendAll(["later"]);
    expect((await backUp()).type).toBe("other cluster");
    expect(durableEntries()).toEqual(ENTRIES);
  });
});

describe("the last complete backup", () => {
  /** Returns a cluster that has had a backup, and a function that returns its `lastBackup`. */
  async function setUpReported() {
    const { fixture, machines } = await setUp();
    // Only the machine of a member may trim the log.
    const client = await fixture.connectClient(fixture.follower().host);
    const lastBackup = async () => {
      const observer = await fixture.connectClient();
      return (await fixture.waitFor("the status", observer.status())).lastBackup;
    };
    expect(await lastBackup()).toBeNull();
    await fixture.waitFor("the report", client.reportBackup(1));
    return { fixture, machines, client, lastBackup, first: (await lastBackup())! };
  }

  it("keeps its time through a leader change, a trim, restarts and a recovery", async () => {
    const { fixture, machines, client, lastBackup, first } = await setUpReported();
    await fixture.replaceLeader();
    await fixture.sendAll(ENTRIES.map((entry) => entry.padEnd(10_000)));
    const index = await fixture.send(client, "kept");
    await fixture.waitFor("the trim", client.trim(index));
    await fixture.runFor(5);
    for (const machine of machines) machine.kill();
    for (const machine of machines) machine.start();
    await fixture.sendAll(["after the restart"]);
    const later = (await lastBackup())!;
    expect(later).toMatchObject({ timeMs: first.timeMs, inherited: false });
    expect(later.ageMs).toBeGreaterThan(first.ageMs + 5 * fixture.cluster.electionTimeoutMs);

    for (const machine of machines) machine.kill();
    await fixture.waitFor("the recovery", recoverOn(fixture.cluster, fixture.machine(1)));
    fixture.machine(1).start();
    await fixture.sendAll(["after the recovery"]);
    expect(await lastBackup()).toMatchObject({ timeMs: first.timeMs, inherited: true });
  });

  it("is not replaced by a report beyond the log, or by one on full disks", async () => {
    const { fixture, machines, client, lastBackup, first } = await setUpReported();
    await expect(fixture.waitFor("the report", client.reportBackup(1_000))).rejects.toThrow();
    for (const { disk } of machines) disk.capacityBytes = 1;
    await fixture.runFor(20);
    await expect(fixture.waitFor("the report", client.reportBackup(1))).rejects.toMatchObject({
      code: "DISK_FULL",
    });
    expect(await lastBackup()).toMatchObject({ timeMs: first.timeMs });
  });
});

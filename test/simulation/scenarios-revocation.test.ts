/** Follows the list of revoked certificates through the faults and the life of a cluster. */

import { describe, expect, it } from "vitest";
import { runToCompletion } from "../../src/base/steps.ts";
import type { RaftClient } from "../../src/client/client.ts";
import { OfflineLog } from "../../src/storage/offline/offline-log.ts";
import { restore } from "../../src/storage/recovery/restore.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { backUpTo, recoverOn } from "../support/simulator/recovery-commands.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { FakeDisk } from "../support/storage/fake-disk.ts";

function revoke(client: RaftClient, serial: string): Promise<void> {
  const certificate = { serial, issuer: null, name: null, expiresMs: null };
  return client.changeRevocations({ type: "revoke", certificate });
}

/** Returns a cluster in which the serial number AA is revoked. */
async function setUp() {
  // The invariants do not allow a machine to move to a recovered cluster.
  const fixture = await ScenarioFixture.bootstrapped({}, []);
  const machines = [...fixture.cluster.machines.values()];
  // Without a cluster key, only the machine of a member may administer the cluster.
  const connect = (machine = fixture.leader()!) => fixture.connectClient(machine.host);
  const client = await connect();
  await fixture.waitFor("the revocation", revoke(client, "AA"));
  const serialsOn = ({ id }: FaultyMachine) =>
    fixture.replica(id).log.state.summary.revocations.rows.map(({ serial }) => serial);
  return {
    ...{ fixture, machines, client, connect, serialsOn },
    /** Returns the serial numbers that the etcd port of a machine would get, or null. */
    servedOn: async ({ node }: FaultyMachine) => {
      const report = await fixture.waitFor("the list", node!.revocations(null));
      return report?.list?.rows.map(({ serial }) => serial) ?? null;
    },
    trim: async () => {
      await fixture.sendAll(numberedEntries(1, 40).map((entry) => entry.padEnd(10_000)));
      await fixture.waitFor("the trim", client.trim(await fixture.send(client, "kept")));
      await fixture.runFor(5);
      expect(fixture.replica(fixture.leader()!.id).log.baseIndex).toBeGreaterThan(10);
    },
    /** Replaces the cluster by one from a backup, and adds node 2 to it. */
    restoreFrom: async (backup: FakeDisk, lastIndex?: number) => {
      for (const machine of machines) machine.wipe();
      for (const program of fixture.cluster.clients) program.kill();
      const [first, second] = machines as [FaultyMachine, FaultyMachine];
      const nowMs = Math.floor(first.wallClockOffsetMs + fixture.cluster.nowMs);
      const { cluster } = fixture.cluster.key;
      const member = { cluster, id: 1, incarnation: "7".repeat(32), nowMs, requiresKey: false };
      runToCompletion(restore(OfflineLog.open(backup)!, first.disk, member, lastIndex));
      first.start();
      await fixture.runUntil("a leader", () => fixture.leader() !== null);
      second.start();
      await fixture.waitFor("the new member", (await connect()).addMember(2));
      return [first, second].map(serialsOn);
    },
  };
}

describe("a revocation", () => {
  it("survives a trim, reaches a new member in a snapshot, and survives restarts and a recovery", async () => {
    const { fixture, machines, client, serialsOn, servedOn, trim } = await setUp();
    await trim();
    const replaced = fixture.follower();
    replaced.wipe();
    replaced.start();
    await fixture.runFor(10);
    expect(await servedOn(replaced)).toBeNull();
    await fixture.waitFor("the replacement", client.replaceMember(replaced.id));
    expect(serialsOn(replaced)).toEqual(["AA"]);

    for (const machine of machines) machine.kill();
    replaced.start();
    await fixture.runFor(10);
    expect(await servedOn(replaced)).toEqual(["AA"]);

    replaced.kill();
    await fixture.waitFor("the recovery", recoverOn(fixture.cluster, replaced));
    replaced.start();
    await fixture.sendAll(["after the recovery"]);
    expect(await servedOn(replaced)).toEqual(["AA"]);
  });

  it("is not acknowledged by a leader that is cut off, and is rolled back there", async () => {
    const { fixture, client, serialsOn } = await setUp();
    const leader = fixture.leader()!;
    fixture.cluster.partition([leader], fixture.cluster.others(leader));
    const outcome = revoke(client, "BB").then(() => "acknowledged", String);
    await fixture.runUntil("the append", () => serialsOn(leader).includes("BB"));
    await fixture.runUntil("a new leader", () => ![null, leader].includes(fixture.leader()));
    await fixture.waitFor("the end of the client", client.close());
    expect(await fixture.waitFor("the outcome", outcome)).not.toBe("acknowledged");
    fixture.cluster.network.healAll();
    await fixture.runUntil("the truncation", () => !serialsOn(leader).includes("BB"));
    expect(serialsOn(leader)).toEqual(["AA"]);
  });

  it("reaches the ports of a follower whose own log lacks it, and works on full disks", async () => {
    const { fixture, machines, client, serialsOn, servedOn } = await setUp();
    const lagging = fixture.follower();
    lagging.kill();
    await fixture.sendAll(numberedEntries(1, 200).map((entry) => entry.padEnd(50_000)));
    await fixture.waitFor("the revocation", revoke(client, "BB"));
    lagging.start();
    await fixture.runUntil("the leader", () => Boolean(lagging.node?.replica?.core.leader));
    expect([await servedOn(lagging), serialsOn(lagging)]).toEqual([["AA", "BB"], ["AA"]]);

    await fixture.runUntil("the catch-up", () => serialsOn(lagging).includes("BB"));
    for (const { disk } of machines) disk.capacityBytes = 1;
    await fixture.runFor(20);
    await fixture.waitFor("the revocation", revoke(client, "CC"));
  });

  it("is in a backup that was started after its entry had been trimmed", async () => {
    const { fixture, trim, restoreFrom } = await setUp();
    await trim();
    const backup = new FakeDisk();
    await fixture.waitFor("the backup", backUpTo(fixture.cluster, backup));
    expect(await restoreFrom(backup)).toEqual([["AA"], ["AA"]]);
  });

  it("stays in effect on all members after a restore to an earlier index", async () => {
    const { fixture, client, restoreFrom } = await setUp();
    const index = await fixture.send(client, "last restored");
    const { list } = await fixture.waitFor("the list", client.revocations());
    await fixture.waitFor("the revocation", revoke(client, "BB"));
    const undo = client.changeRevocations({ type: "undo", index: list.rows[0]!.index });
    await fixture.waitFor("the undo", undo);
    const backup = new FakeDisk();
    await fixture.waitFor("the backup", backUpTo(fixture.cluster, backup));
    expect(await restoreFrom(backup, index)).toEqual([["BB"], ["BB"]]);
  });
});

/** Tests when a full disk makes a store service stale, so that it closes its etcd port. */

import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { etcdError } from "../../src/formats/kv/errors.ts";
import { DiskQuorum } from "../../src/node/disk-space/disk-quorum.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import {
  SimulatedEtcdFixture,
  type SimulatedServer,
} from "../support/etcd/simulated-etcd-fixture.ts";
import { putRequest } from "../support/etcd/store-fixture.ts";
import type { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

let etcd: SimulatedEtcdFixture;
let scenario: ScenarioFixture;
let leader: SimulatedServer;
let sick: SimulatedServer;
let other: SimulatedServer;

beforeEach(async () => {
  etcd = await SimulatedEtcdFixture.start();
  ({ scenario } = etcd.sim);
  leader = await etcd.startServer();
  sick = await etcd.startServer();
  other = await etcd.startServer();
});

/** Returns true for each time that a service became stale, and false for each return. */
function changesOf({ events }: Pick<SimulatedServer, "events">): boolean[] {
  return events.flatMap((event) => (event.type === "stale on full disk" ? event.isStale : []));
}

async function expectChanges(
  expected: boolean[],
  server: Pick<SimulatedServer, "events"> = sick,
): Promise<void> {
  await scenario.runFor(6_000 / scenario.cluster.electionTimeoutMs);
  expect(changesOf(server)).toEqual(expected);
}

function setFull(isFull: boolean): void {
  const { disk } = scenario.machine(sick.machine.id);
  disk.capacityBytes = isFull ? disk.usedBytes() : Infinity;
}

/** Appends entries of 50 kB. By default, they fill several receive windows. */
async function write(count = 60): Promise<void> {
  for (let sent = 0; sent < count; sent++)
    await etcd.sim.wait(etcd.sim.admin.send(new Uint8Array(50_000)));
}

async function makeStale(): Promise<void> {
  setFull(true);
  await write();
  await expectChanges([true]);
}

describe("the service of a full follower", () => {
  it("stays stale through an election, until it has space and current data", async () => {
    await makeStale();
    await etcd.sim.wait(etcd.sim.admin.transferLeadership(other.machine.id));
    await expectChanges([true]);
    setFull(false);
    await expectChanges([true, false]);
    expect([leader, other].flatMap(changesOf)).toEqual([]);
  });

  it("is stale again after a restart, although it cannot load the store", async () => {
    await makeStale();
    sick.machine.kill();
    sick.machine.start();
    const restarted = await etcd.spawnService(sick.machine);
    await expectChanges([true], restarted);
    setFull(false);
    await expectChanges([true, false], restarted);
  });

  it("drops a write that has waited for it to catch up, if the client is disconnected", async () => {
    const id = await etcd.grant(sick, 600);
    await makeStale();
    // In the outdated store, the lease belongs to another client, so the write has to wait.
    const call = {
      ...DEFAULT_CALL,
      client: { name: "shop", limits: { prefixes: [""], isReadOnly: false } },
    };
    await etcd.sim.wait(leader.api.leaseRevoke({ id }, DEFAULT_CALL));
    await etcd.sim.wait(leader.api.leaseGrant({ id, ttl: 600 }, call));
    const connection = new AbortController();
    const put = sick.api.put(putRequest("late", "", { lease: id }), {
      ...call,
      signal: connection.signal,
    });
    connection.abort(etcdError("stopped"));
    setFull(false);
    expect(await etcd.outcome(put)).toContain("stopped");
    expect(await etcd.list(leader)).toEqual([]);
  });

  it("returns without a leader, but only if it has space", async () => {
    await makeStale();
    for (const { machine } of [leader, other]) machine.kill();
    await expectChanges([true]);
    setFull(false);
    await expectChanges([true, false]);
  });

  it("serves from memory, until a trim makes the leader send it only snapshots", async () => {
    setFull(true);
    // Rare writes must not make the port close and open each time.
    for (const count of [3, 1, 1]) {
      await write(count);
      await expectChanges([]);
    }
    expect(scenario.replica(sick.machine.id).lagsOnFullDisk).toBe(true);
    await etcd.sim.wait(leader.api.defragment({}, DEFAULT_CALL));
    await etcd.trim();
    await scenario.runFor(5);
    await write(1);
    await expectChanges([true]);
  });

  it("does not count as stale if too few of the running nodes have space", async () => {
    await makeStale();
    other.machine.kill();
    await expectChanges([true]);
    const restarted = await etcd.spawnService(sick.machine);
    await expectChanges([], restarted);
    expect(restarted.service.etcd).toBeNull();
  });

  it("does not count as stale while it loads the store", async () => {
    setFull(true);
    await write(3);
    // The feed pauses for as long as the log returns no records.
    vi.spyOn(scenario.replica(sick.machine.id).log, "read").mockReturnValue(null);
    const restarted = await etcd.spawnService(sick.machine);
    await expectChanges([], restarted);
    expect(restarted.service.etcd).toBeNull();
  });
});

describe("the service of a follower with space", () => {
  it("does not count as stale if it lags, even if the disks of the quorum are full", async () => {
    vi.spyOn(scenario.replica(sick.machine.id).log, "flush").mockReturnValue(false);
    await write();
    const full = vi.spyOn(DiskQuorum.prototype, "isFull").mockReturnValue(true);
    onTestFinished(() => full.mockRestore());
    await expectChanges([]);
    expect(sick.api.hasLeader).toBe(false);
  });
});

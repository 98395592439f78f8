/** Tests forwarded requests, repairs and the store's snapshots on slow links, in simulated time. */

import { describe, expect, it, vi } from "vitest";
import { SNAPSHOT_LIMITS } from "../../src/formats/snapshots.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { SlowLinkFixture, slowLink } from "../support/simulator/slow-link-fixture.ts";

const MB = 1e6;

describe("a follower that forwards large requests at 10 Mbit/s", () => {
  it.each([
    { valueBytes: 100_000, writers: [1, 1, 1, 1, 2, 2, 2, 2], durationMs: 2_000 },
    { valueBytes: 200_000, writers: [1, 1, 1, 1], durationMs: 2_000 },
    { valueBytes: MB, writers: [1], durationMs: 0, pauseMs: 2_000 },
  ])("sends each put of $valueBytes bytes once", async (load) => {
    const fixture = await SlowLinkFixture.start();
    fixture.setLinks(slowLink(10));
    const result = await fixture.put(load);
    expect(result).toMatchObject({ elections: 0, failures: 0 });
    // A value travels to the leader, and from there to both followers.
    expect(result.sentBytes).toBeLessThan(1.25 * 3 * result.puts * load.valueBytes);
  });

  it("sends an entry once if its client cannot reach the leader, and retries", async () => {
    const fixture = await SlowLinkFixture.start();
    const { sim, servers } = fixture;
    const { client, simClient } = await sim.connect();
    sim.scenario.cluster.partition([simClient], [servers[0]!.machine, servers[2]!.machine]);
    await sim.wait(client.send("finds the route"));
    fixture.setLinks(slowLink(10), servers[0]!.machine.host);
    let forwardedBytes = 0;
    sim.scenario.cluster.network.recorder = (from, _to, { length }) => {
      if (from.host === servers[1]!.machine.host) forwardedBytes += length;
    };
    await sim.wait(client.send(new Uint8Array(MB / 2)));
    expect(forwardedBytes).toBeLessThan((1.25 * MB) / 2);
  });
});

describe("a follower that repairs a large entry at 2 Mbit/s", () => {
  it("downloads it once", async () => {
    const fixture = await SlowLinkFixture.start();
    const { sim } = fixture;
    const { scenario } = sim;
    const machine = scenario.machine(fixture.servers[1]!.machine.id);
    for (const valueBytes of [MB, 1, 1])
      await fixture.put({ writers: [1], valueBytes, durationMs: 0, pauseMs: 100 });
    machine.kill();
    const records = corruptibleRecords(machine.disk, scenario.cluster.plan.limits);
    const { file, offset } = records.find(({ bytes }) => bytes > MB)!;
    machine.disk.flipBit(file, (offset + MB) * 8);
    fixture.setLinks(slowLink(2), machine.host);
    machine.start();
    const isCorrupt = () => scenario.replicas().some(({ log }) => log.repair.corruptRanges[0]);
    let sentBytes = 0;
    scenario.cluster.network.recorder = (_from, _to, { length }) => void (sentBytes += length);
    await sim.until("the node finds the corruption", isCorrupt);
    await sim.until("the entry is repaired", () => !isCorrupt());
    expect(sentBytes).toBeLessThan(1.4 * MB);
  });
});

/** Starts a cluster, and writes `megabytes` to one key, so that a snapshot of that size begins. */
async function startSnapshot(megabytes: number, nodes: number) {
  const limits = { ...SNAPSHOT_LIMITS, minLogBytes: (megabytes + 0.01) * MB };
  const fixture = await SlowLinkFixture.start({ nodes }, limits);
  const put = (valueBytes: number) => fixture.put({ writers: [0], valueBytes, durationMs: 0 });
  for (let count = 0; count < megabytes; count++) await put(MB);
  await fixture.sim.runFor(200);
  await put(10_000);
  const { scenario } = fixture.sim;
  const leader = scenario.replica(scenario.leader()!.id);
  const isDone = (): boolean => leader.log.state.summary.store.snapshot !== null;
  /** Returns the time that the snapshot still takes. */
  const finish = async (): Promise<number> => {
    const startMs = scenario.cluster.nowMs;
    await scenario.runUntil("the snapshot is complete", isDone, 1_000);
    return scenario.cluster.nowMs - startMs;
  };
  return { fixture, leader, put, isDone, finish };
}

describe("a routine snapshot", () => {
  it.each([
    { role: "follower", at: 2 },
    { role: "leader", at: 0 },
  ])("lets small puts pass at a $role with 10 Mbit/s", async ({ at }) => {
    const { fixture, isDone } = await startSnapshot(2, 3);
    fixture.setLinks(slowLink(10), fixture.servers[at]!.machine.host);
    const load = { writers: [at], valueBytes: 5_000, durationMs: 13_000, pauseMs: 100 };
    const result = await fixture.put(load);
    expect(result).toMatchObject({ elections: 0, failures: 0 });
    expect(result.slowestMs).toBeLessThan(250);
    expect(result.sentBytes).toBeLessThan(1.25 * (2 * 2 * MB + 3 * result.puts * load.valueBytes));
    expect(isDone()).toBe(true);
  });

  it("takes about a minute if the store is large", async () => {
    const { finish } = await startSnapshot(20, 1);
    expect(Math.abs((await finish()) - 60_000)).toBeLessThan(5_000);
  });

  it("keeps up with a fast writer", async () => {
    const { put, isDone } = await startSnapshot(4, 1);
    for (let count = 0; count < 8; count++) await put(MB);
    expect(isDone()).toBe(true);
  });

  it("hurries once the node needs it to free disk space", async () => {
    const { fixture, leader, isDone, finish } = await startSnapshot(2, 1);
    await fixture.sim.runFor(300);
    expect(isDone()).toBe(false);
    vi.spyOn(leader.retention, "isSnapshotNeeded", "get").mockReturnValue(true);
    expect(await finish()).toBeLessThan(500);
  });

  it("hurries once a caller waits for the next one", async () => {
    const { fixture, isDone } = await startSnapshot(2, 1);
    await fixture.sim.runFor(300);
    expect(isDone()).toBe(false);
    const { api } = fixture.servers[0]!;
    const { elapsedMs } = await fixture.measure(() => api.defragment({}, DEFAULT_CALL));
    expect(elapsedMs).toBeLessThan(100);
  });
});

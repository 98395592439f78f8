/** Tests replication over links that are slower than the clients. All times are simulated. */

import { describe, expect, it } from "vitest";
import { SMALL_LOG_LIMITS } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { slowLink, SlowLinkFixture } from "../support/simulator/slow-link-fixture.ts";

const BYTES_PER_MS = 1_000;
const SESSIONS = 48;
const ENTRIES_PER_SESSION = 16;
const ENTRY_BYTES = 900;

describe("a leader whose two followers share its link of 8 Mbit/s", () => {
  it("uses most of the bandwidth for new entries", async () => {
    const limits = {
      ...SMALL_LOG_LIMITS,
      minSegmentBytes: 1 << 20,
      maxSegmentBytes: 1 << 20,
      maxCacheBytes: 1 << 20,
      cachePageBytes: 1 << 16,
    };
    const fixture = await ScenarioFixture.bootstrapped({ limits });
    const { cluster } = fixture;
    const client = await fixture.connectClient();
    const quality = { ...cluster.network.quality, bytesPerMs: BYTES_PER_MS };
    for (const from of cluster.machines.values())
      for (const to of cluster.machines.values())
        cluster.network.setQuality(from.host, to.host, quality);

    const startMs = cluster.nowMs;
    const writers = Array.from({ length: SESSIONS }, async () => {
      const session = client.session();
      for (let i = 0; i < ENTRIES_PER_SESSION; i++) await session.send(new Uint8Array(ENTRY_BYTES));
    });
    await fixture.waitFor("all entries are committed", Promise.all(writers));
    const capacityBytes = (cluster.nowMs - startMs) * (BYTES_PER_MS / 2);
    expect((SESSIONS * ENTRIES_PER_SESSION * ENTRY_BYTES) / capacityBytes).toBeGreaterThan(0.6);
  });
});

describe("a leader with a link of 10 Mbit/s", () => {
  it.each([
    { nodes: 3, writers: 1, valueBytes: 1e6, queueMs: 1_000, maxExcess: 1.2 },
    { nodes: 5, writers: 1, valueBytes: 1e6, queueMs: 1_000, maxExcess: 1.2 },
    { nodes: 5, writers: 8, valueBytes: 1e5, queueMs: 1_000, maxExcess: 1.2 },
    { nodes: 3, writers: 64, valueBytes: 5e3, queueMs: 1_000, maxExcess: 1.25 },
    { nodes: 3, writers: 8, valueBytes: 1e5, queueMs: 25, maxExcess: 1.6 },
  ])("keeps leading, and sends each entry about once: %j", async (load) => {
    const { nodes, writers, valueBytes, queueMs, maxExcess } = load;
    const fixture = await SlowLinkFixture.start({ nodes, linkQuality: slowLink(10, queueMs) });
    const result = await fixture.put({
      writers: Array.from({ length: writers }, () => 0),
      valueBytes,
      durationMs: 3_000,
    });
    expect(result).toMatchObject({ elections: 0, failures: 0 });
    const neededBytes = result.puts * valueBytes * (nodes - 1);
    expect(result.sentBytes / neededBytes).toBeLessThan(maxExcess);
    expect(neededBytes / result.elapsedMs).toBeGreaterThan(0.8 * slowLink(10).bytesPerMs);
  });

  it("keeps leading if a large entry follows many that have not filled the link", async () => {
    const fixture = await SlowLinkFixture.start({ linkQuality: slowLink(10) });
    await fixture.put({ writers: [0], valueBytes: 5_000, durationMs: 4_000, pauseMs: 10 });
    const result = await fixture.put({ writers: [0], valueBytes: 1e6, durationMs: 0 });
    expect(result).toMatchObject({ elections: 0, failures: 0 });
  });

  it("keeps leading if its windows have grown in a past with more bandwidth", async () => {
    const fixture = await SlowLinkFixture.start();
    const load = { writers: [0], valueBytes: 1e6, durationMs: 0 };
    await fixture.put(load);
    fixture.setLinks(slowLink(10));
    await fixture.sim.runFor(6_000);
    expect(await fixture.put(load)).toMatchObject({ elections: 0, failures: 0 });
  });

  it.each([3, 5])("keeps leading %i nodes if the delay of other traffic ends", async (nodes) => {
    const fixture = await SlowLinkFixture.start({ nodes, linkQuality: slowLink(10) });
    for (const delayMs of [40, 80]) {
      fixture.setLinks({ ...slowLink(10), minDelayMs: delayMs, maxDelayMs: delayMs });
      await fixture.sim.runFor(2_000);
    }
    fixture.setLinks(slowLink(10));
    const load = { writers: [0], valueBytes: 1e6, durationMs: 6_000, pauseMs: 700 };
    expect(await fixture.put(load)).toMatchObject({ elections: 0, failures: 0 });
  });

  it("uses the bandwidth again after the path has become longer", async () => {
    const fixture = await SlowLinkFixture.start({ linkQuality: slowLink(10) });
    fixture.setLinks({ ...slowLink(10), minDelayMs: 40, maxDelayMs: 40 });
    const load = { writers: [0, 0, 0, 0], valueBytes: 1e5 };
    await fixture.put({ ...load, durationMs: 6_000 });
    const { puts, elapsedMs } = await fixture.put({ ...load, durationMs: 3_000 });
    expect((2 * puts * load.valueBytes) / elapsedMs).toBeGreaterThan(0.7 * slowLink(10).bytesPerMs);
  });
});

describe("a leader with a link of 50 Mbit/s", () => {
  const LARGE_PUT = { writers: [0], valueBytes: 1e6, durationMs: 0 };

  it.each([
    { when: "before", waitMs: 2_000 },
    { when: "with", waitMs: 0 },
  ])("commits 1 MB soon if a delay of 120 ms begins $when the write", async ({ waitMs }) => {
    const fixture = await SlowLinkFixture.start({ linkQuality: slowLink(50) });
    fixture.setLinks({ ...slowLink(50), minDelayMs: 60, maxDelayMs: 60 });
    await fixture.sim.runFor(waitMs);
    const result = await fixture.put(LARGE_PUT);
    expect(result).toMatchObject({ elections: 0, failures: 0 });
    expect(result.slowestMs).toBeLessThan(2_000);
  });

  it("commits 1 MB soon if the round trip wanders between 40 and 120 ms", async () => {
    const fixture = await SlowLinkFixture.start({ linkQuality: slowLink(50) });
    const { cluster } = fixture.sim.scenario;
    cluster.network.interceptor = () => 40 + 20 * Math.sin(cluster.nowMs / 100);
    await fixture.sim.runFor(2_000);
    const result = await fixture.put(LARGE_PUT);
    expect(result).toMatchObject({ elections: 0, failures: 0 });
    expect(result.slowestMs).toBeLessThan(2_000);
  });
});

/** Tests the load generator in virtual time against a fake cluster. */
import { describe, expect, it } from "vitest";
import { EntryFormat } from "../../../src/bench/entry-format.ts";
import { LoadGenerator } from "../../../src/bench/load-generator.ts";
import type { LoadTarget } from "../../../src/bench/types.ts";
import { FakeTime } from "../../support/client/fake-time.ts";

const SIZE = 40;
/** An entry size at which the open loop's byte limit allows only 96 entries in flight. */
const LARGE_SIZE = 512 << 10;
const MAX_LARGE_IN_FLIGHT = 96;

/**
 * A cluster that acknowledges each entry after `latencyMs`. During `pause`, it holds all
 * acknowledgments back.
 */
class FakeCluster implements LoadTarget {
  readonly time = new FakeTime();
  readonly log: { index: number; bytes: Uint8Array }[] = [];
  readonly latencyMs: number;
  pause: { readonly fromMs: number; readonly toMs: number } | null = null;
  /** The log index from which appends fail. */
  failsAt = Infinity;
  inFlight = 0;
  peakInFlight = 0;

  constructor(latencyMs: number) {
    this.latencyMs = latencyMs;
  }

  send(entry: Uint8Array): Promise<{ index: number; term: number }> {
    this.inFlight++;
    this.peakInFlight = Math.max(this.peakInFlight, this.inFlight);
    const bytes = entry.slice(0, SIZE);
    const doneMs = this.time.nowMs + this.latencyMs;
    const { fromMs, toMs } = this.pause ?? { fromMs: Infinity, toMs: Infinity };
    const atMs = doneMs >= fromMs && doneMs < toMs ? toMs : doneMs;
    return new Promise((resolve, reject) => {
      this.time.after(atMs - this.time.nowMs, () => {
        this.inFlight--;
        const index = this.log.length + 1;
        if (index >= this.failsAt) return reject(new Error("no leader"));
        this.log.push({ index, bytes });
        resolve({ index, term: this.time.nowMs < toMs ? 3 : 5 });
      });
    });
  }

  load(targets: readonly LoadTarget[] = [this], size = SIZE, maxEntries = 1e9): LoadGenerator {
    const format = new EntryFormat("k3f9q", size);
    return new LoadGenerator({
      targets,
      format,
      clock: this.time.clock,
      maxEntries,
    });
  }

  async *read() {
    yield* this.log;
  }
}

describe("LoadGenerator.runClosedLoop", () => {
  it("keeps the requested number of entries in flight and excludes the warm-up from the throughput", async () => {
    const cluster = new FakeCluster(2);
    const load = cluster.load();
    const stats = await cluster.time.settled(load.runClosedLoop({ outstanding: 8, seconds: 1 }));
    expect(cluster.peakInFlight).toBe(8);
    // The cluster acknowledges 8 entries every 2 ms. The warm-up of half a second is not counted.
    expect(stats).toMatchObject({ seconds: 1, entries: 4_000, entriesPerSecond: 4_000 });
    expect(stats.bytesPerSecond).toBe(4_000 * SIZE);
    expect(stats.p50Us).toBeCloseTo(2_000, -1);
    // The latencies also include the 8 entries that were in flight when the measurement ended.
    expect(stats.latencySamples).toBe(4_008);
    expect(load.tracker.acknowledged).toBe(cluster.log.length);
    expect(load.tracker.acknowledged).toBe(6_000);
  });

  it("includes a cluster stall in the maximum latency even if the stall only partly overlaps the measurement", async () => {
    for (const isOpen of [false, true]) {
      const cluster = new FakeCluster(2);
      const load = cluster.load();
      const run = () =>
        cluster.time.settled(
          isOpen
            ? load.runOpenLoop({ rate: 1_000, seconds: 1 })
            : load.runClosedLoop({ outstanding: 8, seconds: 1 }),
        );
      cluster.pause = { fromMs: 1_400, toMs: 2_000 };
      const pausedAtEnd = await run();
      expect(pausedAtEnd).toMatchObject({
        seconds: 1,
        leaderChanges: 1,
        entries: isOpen ? 900 : 3_600,
      });
      expect(pausedAtEnd.longestPauseMs).toBeCloseTo(602, -1);
      expect(pausedAtEnd.longestPauseAtMs).toBeCloseTo(898, -1);
      expect(pausedAtEnd.maxUs / 1_000).toBeCloseTo(602, -1);
      const startMs = cluster.time.nowMs + 500;
      cluster.pause = { fromMs: startMs - 300, toMs: startMs + 100 };
      // An open loop does not sample the entries that were due before the measurement started.
      const [pausedAtStart, heldMs] = [await run(), isOpen ? 100 : 402];
      expect(pausedAtStart.maxUs / 1_000).toBeCloseTo(heldMs, -1);
    }
  });

  it("divides the entries evenly among the client sessions", async () => {
    const cluster = new FakeCluster(1);
    const shares = [0, 0, 0];
    const targets = shares.map((_, i) => ({
      send(entry: Uint8Array) {
        shares[i] = (shares[i] ?? 0) + 1;
        return cluster.send(entry);
      },
    }));
    await cluster.time.settled(
      cluster.load(targets).runClosedLoop({ outstanding: 6, seconds: 0.1 }),
    );
    expect(Math.max(...shares)).toBe(Math.min(...shares));
  });

  it("stops early when the limit on the number of entries is reached", async () => {
    for (const isOpen of [false, true]) {
      const cluster = new FakeCluster(1);
      const load = cluster.load([cluster], SIZE, 5_000);
      const running = isOpen
        ? load.runOpenLoop({ rate: 10_000, seconds: 10 })
        : load.runClosedLoop({ outstanding: 10, seconds: 10 });
      const stats = await cluster.time.settled(running);
      expect(load.tracker.acknowledged).toBeGreaterThanOrEqual(5_000);
      expect(load.tracker.acknowledged).toBeLessThan(5_020);
      expect(stats.seconds).toBe(0);
      expect(stats.failure).toBe(null);
    }
  });

  it("stops at the first failed append and reports the error", async () => {
    const cluster = new FakeCluster(1);
    cluster.failsAt = 2_000;
    const load = cluster.load();
    const stats = await cluster.time.settled(load.runClosedLoop({ outstanding: 1, seconds: 10 }));
    expect(stats.failure?.message).toBe("no leader");
    expect(stats.entries).toBeGreaterThan(900);
    expect(load.tracker.acknowledged).toBe(1_999);
    expect(await load.tracker.verify(cluster.read())).toMatchObject({ verified: 1_999 });
  });

  it("measures nothing if the load is stopped during the warm-up", async () => {
    const cluster = new FakeCluster(1);
    const load = cluster.load();
    cluster.time.after(100, () => load.stop());
    const stats = await cluster.time.settled(load.runClosedLoop({ outstanding: 1, seconds: 10 }));
    expect(stats).toMatchObject({ seconds: 0, entries: 0, entriesPerSecond: 0, p50Us: 0 });
  });

  it("reports a high maximum latency but a normal p99 if a cluster stall delays only one entry", async () => {
    const cluster = new FakeCluster(1);
    cluster.pause = { fromMs: 1_000, toMs: 1_200 };
    const stats = await cluster.time.settled(
      cluster.load().runClosedLoop({ outstanding: 1, seconds: 1 }),
    );
    expect(stats.p99Us).toBeLessThan(1_100);
    expect(stats.maxUs).toBeGreaterThan(199_000);
  });
});

describe("LoadGenerator.runOpenLoop", () => {
  it("sends entries at the requested rate", async () => {
    const cluster = new FakeCluster(2);
    const stats = await cluster.time.settled(cluster.load().runOpenLoop({ rate: 500, seconds: 2 }));
    expect(stats).toMatchObject({ latencySamples: 1_000, unsent: 0 });
    expect(stats.entriesPerSecond).toBeCloseTo(500, -1);
    expect(stats.p999Us).toBeCloseTo(2_000, -1);
  });

  it("includes a cluster stall in the latency of every entry scheduled during the stall", async () => {
    const cluster = new FakeCluster(1);
    cluster.pause = { fromMs: 1_000, toMs: 1_200 };
    const stats = await cluster.time.settled(
      cluster.load().runOpenLoop({ rate: 1_000, seconds: 1 }),
    );
    // Of the 1,000 entries, 200 were due during the pause and waited between 1 and 200 ms.
    expect(stats.latencySamples).toBe(1_000);
    expect(stats.maxUs).toBeGreaterThan(199_000);
    expect(stats.p99Us).toBeGreaterThan(185_000);
    expect(stats.p90Us).toBeGreaterThan(90_000);
    expect(stats.p50Us).toBeLessThan(1_100);
  });

  it("includes unsent entries in the latency statistics if the cluster stalls", async () => {
    const cluster = new FakeCluster(1);
    cluster.pause = { fromMs: 1_000, toMs: 61_000 };
    const load = cluster.load([cluster], LARGE_SIZE);
    cluster.time.after(3_000, () => load.stop());
    const stats = await cluster.time.settled(load.runOpenLoop({ rate: 200, seconds: 4 }), 100_000);
    expect(cluster.peakInFlight).toBe(MAX_LARGE_IN_FLIGHT);
    // All 400 entries that were due in the two measured seconds are sampled, even the unsent ones.
    expect(stats).toMatchObject({
      seconds: 2,
      latencySamples: 400,
      unsent: 400 - MAX_LARGE_IN_FLIGHT,
    });
    expect(stats.p50Us).toBeGreaterThan(990_000);
  });

  it("leaves some entries unsent if the cluster is far too slow for the requested rate", async () => {
    const cluster = new FakeCluster(500);
    const load = cluster.load([cluster], LARGE_SIZE);
    const stats = await cluster.time.settled(
      load.runOpenLoop({ rate: 1_000, seconds: 2 }),
      100_000,
    );
    // The loop sends 96 entries every half second for five seconds, and abandons the rest.
    expect(stats).toMatchObject({ seconds: 2, latencySamples: 2_000, entriesPerSecond: 192 });
    expect(stats.unsent).toBe(3_000 - 10 * MAX_LARGE_IN_FLIGHT);
    expect(stats.maxUs).toBeGreaterThan(3_000_000);
  });
});

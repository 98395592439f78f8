/** Tests that lagging followers gain on a leader that clients keep busy. Times are simulated. */

import { describe, expect, it, onTestFinished, vi } from "vitest";
import { DEFAULT_TIMINGS } from "../../src/node/types.ts";
import { LOG_LIMITS } from "../../src/storage/types.ts";
import { JournalFixture } from "../support/simulator/journal-fixture.ts";

/** The duration of the leader's iterations. CPU time is otherwise free in the simulator. */
const ITERATION_MS = 20;
/** The size of the entries that the clients together keep in flight. */
const LOAD_BYTES = 2e6;
/** The lag with which the followers start. */
const LAG_BYTES = 6e6;
/** The growth of the log within which the followers must have caught up. */
const MAX_GROWTH_BYTES = 40e6;

const PLAN = {
  timings: DEFAULT_TIMINGS,
  limits: { ...LOG_LIMITS, maxSegmentBytes: LOG_LIMITS.minSegmentBytes },
};
/** The receive buffer that Linux grants with its default settings. */
const SMALL_BUFFER_BYTES = 425_984;

interface Case {
  readonly lagging: string;
  readonly entryBytes: number;
  readonly nodes?: number;
  readonly hasSessions?: boolean;
  /** The duration of a disk sync on every node. */
  readonly syncMs?: number;
  readonly receiveBufferBytes?: number;
  /** The one-way delay between the nodes. */
  readonly delayMs?: number;
}

describe("a busy leader", () => {
  it.each<Case>([
    { lagging: "a follower", entryBytes: 1_000 },
    { lagging: "a follower", entryBytes: 100_000 },
    { lagging: "a follower", entryBytes: 1_000_000 },
    { lagging: "two followers", nodes: 5, entryBytes: 10_000 },
    { lagging: "a new member", nodes: 1, entryBytes: 100_000 },
    // In these cases, the windows limit the follower that is up to date too.
    { lagging: "a distant follower", entryBytes: 10_000, delayMs: 40, hasSessions: true },
    ...[100_000, 1_000_000].map((entryBytes) => ({
      lagging: "a follower with a small buffer",
      entryBytes,
      receiveBufferBytes: SMALL_BUFFER_BYTES,
      delayMs: 20,
    })),
    {
      lagging: "a follower with a slow disk",
      entryBytes: 10_000,
      receiveBufferBytes: SMALL_BUFFER_BYTES,
      syncMs: 100,
    },
  ])("lets $lagging catch up under entries of $entryBytes bytes", async (options) => {
    const {
      entryBytes,
      nodes = 3,
      receiveBufferBytes = 8 << 20,
      delayMs = 0,
      syncMs,
      hasSessions,
    } = options;
    const sim = await JournalFixture.start({ ...PLAN, nodes, receiveBufferBytes }, []);
    const { scenario } = sim;
    const leader = scenario.leader()!;
    const client = await scenario.connectClient(leader.host);
    const { clock } = leader.process!;
    const spy = vi.spyOn(clock, "defer");
    spy.mockImplementation((run) => void clock.after(ITERATION_MS, run));
    onTestFinished(() => spy.mockRestore());
    const logBytes = (machine = leader) => machine.node?.replica?.log.recordBytes ?? 0;

    scenario.cluster.network.interceptor = (from, to) => (from.host === to.host ? 0 : delayMs);
    if (syncMs !== undefined)
      for (const machine of scenario.cluster.machines.values())
        machine.diskQuality = { ...machine.diskQuality, minSyncMs: syncMs, maxSyncMs: syncMs };
    const followers = [...scenario.cluster.machines.values()].filter((each) => each !== leader);
    const lagging = followers.slice(followers.length / 2);
    for (const machine of lagging) machine.kill();
    const done = new AbortController();
    const writers = Array.from({ length: LOAD_BYTES / entryBytes }, async () => {
      // In a session of its own, each entry becomes one record.
      const session = hasSessions ? client.session() : client;
      while (!done.signal.aborted) await session.send(new Uint8Array(entryBytes));
    });
    await sim.until("a lag", () => logBytes() > LAG_BYTES);
    if (nodes === 1) lagging.push(scenario.machine(scenario.cluster.addMachine(2).id));
    for (const machine of lagging) machine.start();
    const added = nodes === 1 && client.addMember(2, { learner: true });
    await sim.until("the first entries", () => lagging.every((each) => logBytes(each) > 1e5));

    const endBytes = logBytes() + MAX_GROWTH_BYTES;
    const lagBytes = () => logBytes() - Math.min(...lagging.map((each) => logBytes(each)));
    // The uncommitted entries, and the committed ones that are in flight, are no lag.
    const currentBytes = 2 * LOAD_BYTES;
    expect(lagBytes()).toBeGreaterThan(currentBytes);
    await sim.until(
      "the end of the test",
      () => lagBytes() < currentBytes || logBytes() > endBytes,
    );
    expect(lagBytes()).toBeLessThan(currentBytes);
    done.abort();
    await sim.wait(Promise.all([...writers, added]));
  });
});

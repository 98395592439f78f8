/** Tests that slow disks, networks and machines make a cluster slow, but not leaderless. */

import { describe, expect, it } from "vitest";
import { DELAY_MEMORY_MS } from "../../src/raft/adaptive-timeout.ts";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import { connectProposer } from "../support/etcd/raw-appends.ts";
import { diskWithSyncsOf, SLOW_CONDITIONS } from "../support/simulator/nemesis/slowness.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const termOf = (fixture: ScenarioFixture) =>
  Math.max(...fixture.replicas().map(({ core }) => core.term));
const timeoutsOf = (fixture: ScenarioFixture) =>
  fixture.replicas().map(({ core }) => core.status().electionTimeout.currentMs);
const runForMs = (fixture: ScenarioFixture, ms: number) =>
  fixture.runFor(ms / fixture.cluster.electionTimeoutMs);

/** Appends entries for `durationMs`, with a short pause after each. Throws if an append fails. */
async function appendFor(fixture: ScenarioFixture, durationMs: number): Promise<void> {
  const untilMs = fixture.cluster.nowMs + durationMs;
  const client = await fixture.connectClient(undefined, { timeoutMs: 20_000 });
  while (fixture.cluster.nowMs < untilMs) {
    await fixture.send(client, "entry");
    await fixture.runFor(1);
  }
}

/** Kills the leader, and returns the time until its successor has committed an entry. */
async function failoverMs(fixture: ScenarioFixture): Promise<number> {
  const startedMs = fixture.cluster.nowMs;
  await fixture.replaceLeader();
  return fixture.cluster.nowMs - startedMs;
}

async function freezeLeader(fixture: ScenarioFixture, durationMs: number): Promise<void> {
  const { process } = fixture.leader()!;
  process!.pause();
  await runForMs(fixture, durationMs);
  process!.resume();
  await runForMs(fixture, 1_500);
}

describe("a slow cluster", () => {
  describe.each([3, 5])("of %i nodes", (nodes) => {
    it.each([
      ["syncs of 1 s", 0, 8_000],
      ["syncs of 2 s", 0, 16_000],
      ["a stalling network", 3, 6_000],
      ["freezing nodes", 3, 6_000],
    ] as const)(
      "with %s adapts within %i elections, and still replaces a killed leader",
      async (condition, maxElections, maxFailoverMs) => {
        const fixture = await ScenarioFixture.bootstrapped({ nodes });
        const { cluster } = fixture;
        const firstTerm = termOf(fixture);
        SLOW_CONDITIONS[condition](cluster, cluster.randomStream("slow"), cluster.nowMs + 90_000);
        await appendFor(fixture, 12_000);
        const adaptedTerm = termOf(fixture);
        expect(adaptedTerm - firstTerm).toBeLessThanOrEqual(maxElections);
        await appendFor(fixture, 30_000);
        expect(termOf(fixture)).toBe(adaptedTerm);
        expect(await failoverMs(fixture)).toBeLessThan(maxFailoverMs);
      },
    );
  });

  it("stays adapted while the delays recur, and returns to normal after three calm minutes", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    const changes: number[] = [];
    fixture.onEvent = (event, { id }) => {
      if (event.type === "timeout changed" && id === 1) changes.push(event.currentMs);
    };
    await freezeLeader(fixture, 500);
    expect(timeoutsOf(fixture)).toEqual([1_000, 1_000, 1_000]);
    const term = termOf(fixture);
    for (let freeze = 0; freeze < 2; freeze++) {
      await runForMs(fixture, 0.55 * DELAY_MEMORY_MS);
      await freezeLeader(fixture, 500);
    }
    await runForMs(fixture, DELAY_MEMORY_MS);
    expect(termOf(fixture)).toBe(term);
    expect(timeoutsOf(fixture)).toEqual([250, 250, 250]);
    expect(changes).toEqual([1_000, 250]);
    expect(await failoverMs(fixture)).toBeLessThan(500);
  }, 120_000);

  it("shows a dead voter in its metrics as early as a fast cluster does", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    await freezeLeader(fixture, 500);
    fixture.follower().kill();
    await runForMs(fixture, 500);
    const metrics = await fixture.waitFor("the scrape", fixture.leader()!.node!.metrics());
    expect(metrics.reachableVoters).toBe(2);
  });

  it.each([1, 3, 5])("bootstraps with %i voters and syncs of 2 s", async (nodes) => {
    const fixture = await ScenarioFixture.bootstrapped({ nodes, disk: diskWithSyncsOf(2_000) });
    await appendFor(fixture, 10_000);
    expect(termOf(fixture)).toBeLessThanOrEqual(3);
  });

  it("elects a leader if only one of the two remaining voters has a slow disk", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    fixture.follower().diskQuality = diskWithSyncsOf(2_000);
    await fixture.sendAll(["entry"]);
    const term = termOf(fixture);
    await fixture.replaceLeader();
    expect(termOf(fixture) - term).toBeLessThanOrEqual(3);
  });

  it("elects a leader if a round trip takes longer than the configured timeout", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    fixture.cluster.network.quality = { ...HEALTHY_LINK, minDelayMs: 400, maxDelayMs: 410 };
    expect(await failoverMs(fixture)).toBeLessThan(10_000);
  });
});

describe("a client of a cluster with slow disks", () => {
  /** Connects a client with the default timeouts and administrative permission. */
  async function setUp() {
    const fixture = await ScenarioFixture.bootstrapped();
    const { cluster } = fixture;
    const wait = <T>(call: Promise<T>) => fixture.waitFor("the call", call);
    const client = await wait(cluster.addClient({}, fixture.leader()!.host).connect());
    const slowDown = (syncMs: number): void => {
      for (const each of cluster.machines.values()) each.diskQuality = diskWithSyncsOf(syncMs);
    };
    return { fixture, client, wait, slowDown };
  }

  it("empties the store with syncs of 2 s", async () => {
    const { client, wait, slowDown } = await setUp();
    await wait(connectProposer(client).propose(Uint8Array.of(1)));
    slowDown(2_000);
    await wait(client.kv.clear());
    expect(await wait(client.storeState())).toHaveProperty("clear.index");
  });
});

describe("a fast cluster", () => {
  it("keeps its short timeout through repeated crashes and a long outage of the leader", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    for (let crash = 0; crash < 8; crash++) {
      await appendFor(fixture, 1_000);
      expect(await failoverMs(fixture)).toBeLessThan(500);
    }
    await appendFor(fixture, 1_000);
    await freezeLeader(fixture, 6_000);
    expect(timeoutsOf(fixture)).toEqual([250, 250, 250]);
  });

  it.each([1_000, 2_000])("replaces a leader if only its syncs take %i ms", async (syncMs) => {
    const fixture = await ScenarioFixture.bootstrapped();
    const slow = fixture.leader()!;
    await fixture.sendAll(["first"]);
    slow.diskQuality = diskWithSyncsOf(syncMs);
    await runForMs(fixture, 150);
    await appendFor(fixture, 4_000);
    expect(fixture.cluster.others(slow)).toContain(fixture.leader());
  });

  it("keeps its short timeout if only the disk of one follower is slow", async () => {
    const fixture = await ScenarioFixture.bootstrapped();
    await fixture.runFor(1);
    fixture.follower().diskQuality = diskWithSyncsOf(2_000);
    await appendFor(fixture, 6_000);
    expect(timeoutsOf(fixture)).toEqual([250, 250, 250]);
  });
});

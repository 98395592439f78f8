/** Tests retention by age in logs that receive too few entries to fill a segment. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { AgeLimitSearches } from "../../src/node/disk-space/age-limit-search.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { contentsOf } from "../support/storage/log-fixture.ts";

const AGE_MS = 10_000;
const POLICY = { bytes: null, ageMs: AGE_MS };

async function startCluster() {
  const fixture = await ScenarioFixture.bootstrapped();
  const client = await fixture.connectClient(fixture.machine(1).host);
  const runForMs = (ms: number) => fixture.runFor(ms / fixture.cluster.electionTimeoutMs);
  const read = () => fixture.waitFor("the log", textsOf(client));
  return { fixture, client, runForMs, read };
}

async function textsOf(client: RaftClient): Promise<readonly string[]> {
  const entries = await Array.fromAsync(client.log({ from: "oldest" }));
  return entries.map(({ bytes }) => new TextDecoder().decode(bytes));
}

describe("retention by age", () => {
  it("deletes each entry when it expires, also after a leader change", async () => {
    const { fixture, client, runForMs, read } = await startCluster();
    await fixture.waitFor("a policy", client.setRetention(POLICY));
    await fixture.send(client, "old");
    await runForMs(6_000);
    await fixture.send(client, "new");
    await fixture.replaceLeader();
    await runForMs(1_000);
    expect(await read()).toEqual(["old", "new"]);
    await runForMs(6_000);
    expect(await read()).toEqual(["new"]);
    await runForMs(6_000);
    expect(await read()).toEqual([]);
  });

  it("erases expired entries from every node's disk, and then leaves the idle log unchanged", async () => {
    const { fixture, client, runForMs } = await startCluster();
    await fixture.waitFor("a policy", client.setRetention(POLICY));
    await fixture.send(client, "confidential");
    await runForMs(2.5 * AGE_MS);
    for (const { disk } of fixture.cluster.machines.values())
      for (const name of disk.list())
        expect(contentsOf(disk, name).includes("confidential"), name).toBe(false);
    const { lastIndex } = fixture.replica(1).log;
    await runForMs(1.5 * AGE_MS);
    expect(fixture.replica(1).log.lastIndex).toBe(lastIndex);
  });

  it("does not keep appending trim entries to an idle log after all client entries have expired", async () => {
    const { fixture, client, runForMs, read } = await startCluster();
    await fixture.waitFor("a policy", client.setRetention(POLICY));
    await fixture.send(client, "older");
    await runForMs(4_000);
    await fixture.send(client, "newer");
    await runForMs(2.5 * AGE_MS);
    expect(await read()).toEqual([]);
    const { lastIndex } = fixture.replica(1).log;
    await runForMs(1.2 * AGE_MS);
    expect(fixture.replica(1).log.lastIndex).toBe(lastIndex);
  });

  it("deletes all expired entries, and no others, before setRetention() returns the new first index", async () => {
    const { fixture, client, runForMs, read } = await startCluster();
    // Append more data than one step of the search for expired entries can read.
    for (let count = 0; count < 3; count += 1) await fixture.send(client, "old".repeat(50_000));
    const last = await fixture.send(client, "old");
    await runForMs(AGE_MS + 100);
    await fixture.send(client, "new");
    expect(await fixture.waitFor("a dry run", client.setRetention(POLICY, { dryRun: true }))).toBe(
      last + 1,
    );
    expect(await read()).toHaveLength(5);
    expect(await fixture.waitFor("a policy", client.setRetention(POLICY))).toBe(last + 1);
    expect(fixture.replica(fixture.leader()!.id).log.firstReadableIndex).toBe(last + 1);
    expect(await read()).toEqual(["new"]);
  });
});

describe("AgeLimitSearches (finds the oldest unexpired entry)", () => {
  it("advances the trim point at most once per 1% of the retention period, so that the log is not trimmed constantly", () => {
    const log = { commitIndex: 0, readRetained: () => null, isRetainedReadPending: () => false };
    const searches = new AgeLimitSearches(log);
    const ageMs = 1_000_000;
    expect(searches.findExpired(10, ageMs, 0)).toBe(10);
    expect(searches.findExpired(20, ageMs, 10_000)).toBe(10);
    expect(searches.findExpired(30, ageMs, 10_001)).toBe(30);
  });
});

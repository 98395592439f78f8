/** Tests retention by age in logs that receive too few entries to fill a segment. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import { AgeLimitSearches } from "../../src/node/replica/age-limit-search.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { contentsOf } from "../support/storage/log-fixture.ts";

const AGE_MS = 10_000;
const RULE = { bytes: null, ageMs: AGE_MS };

async function startCluster() {
  const stage = await ScenarioFixture.bootstrapped();
  const client = await stage.connectClient(stage.machine(1).host);
  const passMs = (ms: number) => stage.runFor(ms / stage.cluster.electionTimeoutMs);
  const read = () => stage.waitFor("the log", textsOf(client));
  return { stage, client, passMs, read };
}

async function textsOf(client: RaftClient): Promise<readonly string[]> {
  const entries = await Array.fromAsync(client.log({ from: "oldest" }));
  return entries.map(({ bytes }) => new TextDecoder().decode(bytes));
}

describe("retention by age", () => {
  it("deletes each entry when it expires, also after a leader change", async () => {
    const { stage, client, passMs, read } = await startCluster();
    await stage.waitFor("a policy", client.setRetention(RULE));
    await stage.send(client, "old");
    await passMs(6_000);
    await stage.send(client, "new");
    await stage.replaceLeader();
    await passMs(1_000);
    expect(await read()).toEqual(["old", "new"]);
    await passMs(6_000);
    expect(await read()).toEqual(["new"]);
    await passMs(6_000);
    expect(await read()).toEqual([]);
  });

  it("removes the bytes of expired entries from every disk, and then stops writing", async () => {
    const { stage, client, passMs } = await startCluster();
    await stage.waitFor("a policy", client.setRetention(RULE));
    await stage.send(client, "confidential");
    await passMs(2.5 * AGE_MS);
    for (const { disk } of stage.cluster.machines.values())
      for (const name of disk.list())
        expect(contentsOf(disk, name).includes("confidential"), name).toBe(false);
    const { lastIndex } = stage.replica(1).log;
    await passMs(1.5 * AGE_MS);
    expect(stage.replica(1).log.lastIndex).toBe(lastIndex);
  });

  it("stops appending trim entries once all entries have expired, even if they expired at different times", async () => {
    const { stage, client, passMs, read } = await startCluster();
    await stage.waitFor("a policy", client.setRetention(RULE));
    await stage.send(client, "older");
    await passMs(4_000);
    await stage.send(client, "newer");
    await passMs(2.5 * AGE_MS);
    expect(await read()).toEqual([]);
    const { lastIndex } = stage.replica(1).log;
    await passMs(1.2 * AGE_MS);
    expect(stage.replica(1).log.lastIndex).toBe(lastIndex);
  });

  it("has trimmed exactly up to the returned index when setRetention resolves", async () => {
    const { stage, client, passMs, read } = await startCluster();
    // Append more data than one step of the search for expired entries can read.
    for (let count = 0; count < 3; count += 1) await stage.send(client, "old".repeat(50_000));
    const last = await stage.send(client, "old");
    await passMs(AGE_MS + 100);
    await stage.send(client, "new");
    expect(await stage.waitFor("a dry run", client.setRetention(RULE, { dryRun: true }))).toBe(
      last + 1,
    );
    expect(await read()).toHaveLength(5);
    expect(await stage.waitFor("a policy", client.setRetention(RULE))).toBe(last + 1);
    expect(stage.replica(stage.leader()!.id).log.firstEntry).toBe(last + 1);
    expect(await read()).toEqual(["new"]);
  });

  it("does not trim past a consumer that has processed every entry", async () => {
    const { stage, client, passMs, read } = await startCluster();
    await stage.waitFor("a policy", client.setRetention(RULE));
    const position = await stage.send(client, "processed");
    const options = {
      holderId: "1".repeat(32),
      userHost: "ann@lab",
      ttlMs: 60_000,
      offset: position,
    };
    await stage.waitFor("a consumer", client.acquire("consumer", "consumer", options));
    await passMs(2.5 * AGE_MS);
    expect(await read()).toEqual([]);
    expect(stage.replica(1).log.firstEntry).toBe(position + 1);
  });
});

describe("AgeLimitSearches", () => {
  it("advances its result at most once per 1% of the age limit, even if segments expire in between", () => {
    const log = { commitIndex: 0, read: () => null, isReadPending: () => false };
    const searches = new AgeLimitSearches(log);
    const ageMs = 1_000_000;
    expect(searches.firstUnexpired(10, ageMs, 0)).toBe(10);
    expect(searches.firstUnexpired(20, ageMs, 10_000)).toBe(10);
    expect(searches.firstUnexpired(30, ageMs, 10_001)).toBe(30);
  });
});

/**
 * Tests what `raft status` reports about voters that are running but cannot contribute to a quorum,
 * and whether its advice works.
 */

import { describe, expect, it } from "vitest";
import { checkExitCode, formatStatus } from "../../src/cli/output/status-table.ts";
import type { RaftClient } from "../../src/client/client.ts";
import type { ClusterStatus } from "../../src/client/types.ts";
import { CommandSuggestions } from "../../src/diagnostics/command-suggestions.ts";
import { parseSegmentName, headerCopyName } from "../../src/storage/log/file-names.ts";
import { FAST_DISK, type FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

async function startCluster(nodes = 3) {
  const stage = await ScenarioFixture.bootstrapped({ nodes });
  const client = await stage.connectClient(stage.machine(1).host);
  await stage.send(client, "first");
  const leader = stage.leader()!;
  const [one, two] = stage.cluster.others(leader) as [FaultyMachine, FaultyMachine];
  const passSeconds = (seconds: number) =>
    stage.runFor((seconds * 1_000) / stage.cluster.electionTimeoutMs);
  const status = () => stage.waitFor("a status", client.status());
  return { stage, client, leader, one, two, passSeconds, status };
}

function textOf(status: ClusterStatus): string {
  return formatStatus(status, new CommandSuggestions("raft"));
}

function setSyncMs(machine: FaultyMachine, syncMs: number): void {
  machine.diskQuality = { ...FAST_DISK, minSyncMs: syncMs, maxSyncMs: syncMs };
}

/** Corrupts the last byte of the first `count` records after `index` on a machine's disk. */
function corruptAfter(
  stage: ScenarioFixture,
  machine: FaultyMachine,
  index: number,
  count = Infinity,
): void {
  const records = corruptibleRecords(machine.disk, stage.cluster.plan.limits);
  for (const { file, offset, bytes } of records.filter(({ to }) => to > index).slice(0, count))
    machine.disk.flipBit(file, (offset + bytes - 1) * 8);
}

async function sendLarge(stage: ScenarioFixture, client: RaftClient, count: number): Promise<void> {
  for (const entry of numberedEntries(1, count)) await stage.send(client, entry.padEnd(2_000, "."));
}

describe("cluster health", () => {
  it("is degraded while a follower's disk hangs, and healthy when the write finishes", async () => {
    const { stage, client, one, passSeconds, status } = await startCluster();
    await passSeconds(1);
    setSyncMs(one, 8_000);
    await stage.send(client, "second");
    await passSeconds(5);
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(checkExitCode(degraded)).toBe(6);
    expect(textOf(degraded)).toMatch(
      new RegExp(`Node ${one.id} has stored no new entries .* its disk`),
    );
    one.diskQuality = FAST_DISK;
    await passSeconds(4);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });

  it.each([
    ["the leader to a follower", "leader", "one", /cannot communicate with the leader/],
    ["a follower to the leader", "one", "leader", /cannot communicate with the leader/],
    ["one follower to the other", "one", "two", /cannot reach each other/],
  ] as const)(
    "is degraded while all datagrams from %s are dropped",
    async (_, from, to, advice) => {
      const cluster = await startCluster();
      const { stage, passSeconds, status } = cluster;
      stage.cluster.network.cut(cluster[from].host, cluster[to].host);
      await passSeconds(12);
      // This client runs on a separate machine, so it reaches every node.
      const observer = await stage.connectClient();
      const degraded = await stage.waitFor("a status", observer.status());
      expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
      expect(textOf(degraded)).toMatch(advice);
      stage.cluster.network.healAll();
      await passSeconds(3);
      expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
    },
  );

  it("stays healthy while a follower with a slow disk lags but makes progress", async () => {
    const { stage, client, one, passSeconds, status } = await startCluster();
    setSyncMs(one, 1_500);
    for (const entry of numberedEntries(1, 30)) {
      await stage.send(client, entry);
      expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
      await passSeconds(0.3);
    }
  });

  it("stays healthy when the first entry follows a long idle period", async () => {
    const { stage, client, one, passSeconds, status } = await startCluster();
    await passSeconds(10);
    setSyncMs(one, 2_000);
    await stage.send(client, "second");
    await passSeconds(1.5);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });

  it("is degraded while the only copies of a follower's missing entries are corrupt", async () => {
    const { stage, client, leader, one, two, passSeconds, status } = await startCluster();
    two.kill();
    const common = stage.replica(leader.id).log.lastIndex;
    await sendLarge(stage, client, 60);
    for (const machine of [leader, one]) corruptAfter(stage, machine, common + 2, 1);
    two.start();
    await passSeconds(12);
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(textOf(degraded)).toContain(`Node ${two.id} has stored no new entries`);
    // The leader's request for an intact copy made the other follower find its own corrupt record.
    // Both nodes therefore suggest a trim.
    const advised = [...textOf(degraded).matchAll(/raft trim --before (\d+)/g)].map(
      ([, from]) => from,
    );
    expect(advised).toHaveLength(2);
    await stage.waitFor("a trim", client.trim(Math.max(...advised.map(Number))));
    await passSeconds(5);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });
});

describe("a corrupt header in the leader's first segment", () => {
  /** Leaves one follower stopped and so far behind that it needs the leader's snapshot. */
  async function trimPastFollower() {
    const cluster = await startCluster();
    const { stage, client, leader, two, passSeconds } = cluster;
    two.kill();
    await sendLarge(stage, client, 40);
    await stage.waitFor("a trim", client.trim(stage.replica(leader.id).log.lastIndex));
    await passSeconds(2);
    const file = leader.disk.list().find((name) => name.endsWith(".log"))!;
    const hasCaughtUp = (): boolean =>
      (two.node?.replica?.core.commitIndex ?? 0) >= stage.replica(leader.id).core.commitIndex;
    return { ...cluster, file, hasCaughtUp };
  }

  it("is repaired, so a follower that needs the snapshot catches up", async () => {
    const { stage, leader, two, file, hasCaughtUp, passSeconds, status } = await trimPastFollower();
    leader.disk.flipBit(file, 800);
    two.start();
    await stage.runUntil("the follower catches up", hasCaughtUp);
    // A node detects a condition within one second, and reports it after two more seconds.
    await passSeconds(4);
    expect(stage.leader()).toBe(leader);
    expect(textOf(await status())).toMatch(
      /healthy:.*can tolerate 1 failure\n.*\n\n.*repaired 1 corrupt log file header/,
    );
  });

  it("makes the leader give up leadership and degrades the cluster if the header's copy is corrupt too", async () => {
    const { stage, leader, two, file, hasCaughtUp, status } = await trimPastFollower();
    for (const name of [file, headerCopyName(parseSegmentName(file)!)])
      leader.disk.flipBit(name, 800);
    two.start();
    await stage.runUntil("the follower catches up", hasCaughtUp);
    await stage.runFor(2);
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(textOf(degraded)).toContain(`raft members replace ${leader.id}`);
  });
});

describe("a corrupt identity file", () => {
  it("is rewritten by the running node, which can then restart after a crash", async () => {
    const { stage, one, passSeconds, status } = await startCluster();
    await passSeconds(3);
    one.disk.flipBit("identity", 240);
    await passSeconds(3);
    one.kill();
    one.start();
    await passSeconds(2);
    expect(stage.exits).toEqual([]);
    expect(await status()).toMatchObject({ healthy: true });
  });
});

describe("a former leader whose uncommitted entries are corrupt", () => {
  /** Leaves the leader stopped with 200 entries that no other node has, the first one corrupt. */
  async function loseUncommittedEntries(nodes = 3) {
    const cluster = await startCluster(nodes);
    const { stage, client, leader } = cluster;
    const followers = stage.cluster.others(leader);
    await stage.runFor(2);
    const common = stage.replica(leader.id).log.lastIndex;
    for (const machine of followers) machine.kill();
    client.send(numberedEntries(1, 200)).catch(() => {});
    await stage.runFor(25);
    leader.kill();
    corruptAfter(stage, leader, common, 1);
    for (const machine of followers) machine.start();
    await stage.runUntil("a new leader", () => stage.leader() !== null);
    return cluster;
  }

  it("votes again once it has caught up with the new leader", async () => {
    const { stage, leader, passSeconds, status } = await loseUncommittedEntries();
    leader.start();
    await passSeconds(3);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
    expect(leader.disk.exists("damaged")).toBe(false);
    stage.leader()!.kill();
    await stage.runUntil("the other two elect a leader", () => stage.leader() !== null);
    await stage.sendAll(["second"]);
    expect(stage.entries(leader.id)).toEqual(["first", "second"]);
  });

  /**
   * Restarts the former leader after it has learned of the new term. It still must not vote then.
   */
  async function restartInNewTerm(nodes = 3) {
    const cluster = await loseUncommittedEntries(nodes);
    const { stage, leader, passSeconds } = cluster;
    const { term } = stage.replica(stage.leader()!.id).core;
    leader.start();
    await stage.runUntil("the new term", () => leader.node?.replica?.core.term === term);
    await stage.runFor(0.001);
    leader.kill();
    leader.start();
    await passSeconds(3);
    return cluster;
  }

  it("is not told to run transfer-leader if the other voters could not win the election", async () => {
    const { stage, leader, passSeconds, status } = await restartInNewTerm(5);
    const followers = stage.cluster.others(leader).filter((other) => other !== stage.leader());
    for (const machine of followers.slice(0, 2)) machine.kill();
    await passSeconds(3);
    await stage.sendAll(["second"]);
    const text = textOf(await status());
    expect(text).toContain(`Node ${leader.id} does not vote`);
    expect(text).not.toContain("raft transfer-leader");
  });

  it("needs the suggested transfer-leader to vote again if it restarted after learning of the new term", async () => {
    const { stage, client, passSeconds, status } = await restartInNewTerm();
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(textOf(degraded)).toMatch(/does not vote: .*\n.*\n +raft transfer-leader$/m);
    await stage.waitFor("a transfer", client.transferLeadership());
    await passSeconds(1);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });
});

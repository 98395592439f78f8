/**
 * Tests what `raft status` reports about voters that are running but cannot contribute to a quorum,
 * and whether its advice works.
 */

import { describe, expect, it } from "vitest";
import { checkExitCode, formatStatus } from "../../src/cli/output/status-table.ts";
import type { RaftClient } from "../../src/client/client.ts";
import { diagnoseStatus } from "../../src/client/status/diagnosis.ts";
import type { ClusterStatus } from "../../src/client/types.ts";
import { commandMessageContext } from "../../src/diagnostics/message-context.ts";
import { parseSegmentName, headerCopyName } from "../../src/storage/log/file-names.ts";
import { FAST_DISK, type FaultyMachine } from "../support/simulator/faulty-machine.ts";
import { corruptibleRecords } from "../support/simulator/nemesis/corruption.ts";
import { numberedEntries, ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

async function startCluster(nodes = 3) {
  const fixture = await ScenarioFixture.bootstrapped({ nodes });
  const client = await fixture.connectClient(fixture.machine(1).host);
  await fixture.send(client, "first");
  const leader = fixture.leader()!;
  const [followerA, followerB] = fixture.cluster.others(leader) as [FaultyMachine, FaultyMachine];
  const runForSeconds = (seconds: number) =>
    fixture.runFor((seconds * 1_000) / fixture.cluster.electionTimeoutMs);
  const status = () => fixture.waitFor("a status", client.status());
  return { fixture, client, leader, followerA, followerB, runForSeconds, status };
}

function statusText(status: ClusterStatus): string {
  const context = commandMessageContext(status.cluster);
  return formatStatus(status, diagnoseStatus(status, context), context.suggestions, {
    isVerbose: true,
  });
}

function setSyncMs(machine: FaultyMachine, syncMs: number): void {
  machine.diskQuality = { ...FAST_DISK, minSyncMs: syncMs, maxSyncMs: syncMs };
}

/** Corrupts the last byte of the first `count` records after `index` on a machine's disk. */
function corruptAfter(
  fixture: ScenarioFixture,
  machine: FaultyMachine,
  index: number,
  count = Infinity,
): void {
  const records = corruptibleRecords(machine.disk, fixture.cluster.plan.limits);
  for (const { file, offset, bytes } of records.filter(({ to }) => to > index).slice(0, count))
    machine.disk.flipBit(file, (offset + bytes - 1) * 8);
}

async function sendLarge(
  fixture: ScenarioFixture,
  client: RaftClient,
  count: number,
): Promise<void> {
  for (const entry of numberedEntries(1, count))
    await fixture.send(client, entry.padEnd(2_000, "."));
}

describe("cluster health", () => {
  it("is degraded while a follower's disk hangs, and healthy when the write finishes", async () => {
    const { fixture, client, followerA, runForSeconds, status } = await startCluster();
    await runForSeconds(1);
    setSyncMs(followerA, 8_000);
    await fixture.send(client, "second");
    await runForSeconds(5);
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(checkExitCode(degraded)).toBe(6);
    expect(statusText(degraded)).toMatch(
      new RegExp(`Node ${followerA.id} has stored no new entries .* to disk`),
    );
    followerA.diskQuality = FAST_DISK;
    await runForSeconds(4);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });

  it.each([
    ["the leader to a follower", "leader", "followerA", /cannot communicate with the leader/],
    ["a follower to the leader", "followerA", "leader", /cannot communicate with the leader/],
    ["one follower to the other", "followerA", "followerB", /cannot reach each other/],
  ] as const)(
    "is degraded while one direction of a link drops all datagrams (from %s)",
    async (_, from, to, advice) => {
      const scenario = await startCluster();
      const { fixture, runForSeconds, status } = scenario;
      fixture.cluster.network.cut(scenario[from].host, scenario[to].host);
      await runForSeconds(12);
      // This client runs on a separate machine, so it reaches every node.
      const observer = await fixture.connectClient();
      const degraded = await fixture.waitFor("a status", observer.status());
      expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
      expect(statusText(degraded)).toMatch(advice);
      fixture.cluster.network.healAll();
      await runForSeconds(3);
      expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
    },
  );

  it("stays healthy while a follower with a slow disk lags but makes progress", async () => {
    const { fixture, client, followerA, runForSeconds, status } = await startCluster();
    setSyncMs(followerA, 1_500);
    for (const entry of numberedEntries(1, 30)) {
      await fixture.send(client, entry);
      expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
      await runForSeconds(0.3);
    }
  });

  it("stays healthy if a follower is slow to sync the first entry after a long idle period", async () => {
    const { fixture, client, followerA, runForSeconds, status } = await startCluster();
    await runForSeconds(10);
    setSyncMs(followerA, 2_000);
    await fixture.send(client, "second");
    await runForSeconds(1.5);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });

  it("is degraded until a follower that makes progress has caught up", async () => {
    const { fixture, client, leader, followerB, runForSeconds, status } = await startCluster();
    followerB.kill();
    await sendLarge(fixture, client, 400);
    const { network } = fixture.cluster;
    network.setQuality(leader.host, followerB.host, { ...network.quality, bytesPerMs: 60 });
    followerB.start();
    await runForSeconds(4);
    const before = matchIndex();
    await runForSeconds(2);
    const behind = await status();
    expect(matchIndex()).toBeGreaterThan(before);
    expect(matchIndex()).toBeLessThan(400);
    // If the other follower failed now, no write could commit until this one has caught up.
    expect(behind).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(statusText(behind)).toContain(`Node ${followerB.id} has been behind the leader`);

    network.resetQualities();
    await fixture.runUntil("the follower catches up", () => matchIndex() > 401);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });

    function matchIndex(): number {
      return fixture.replica(leader.id).core.matchIndexOf(followerB.id) ?? 0;
    }
  });

  it("stays degraded if a follower that is behind restarts, or gets a new leader", async () => {
    const { fixture, client, leader, followerA, followerB, runForSeconds, status } =
      await startCluster();
    followerB.kill();
    await sendLarge(fixture, client, 400);
    await runForSeconds(4);
    const { network } = fixture.cluster;
    for (const { host } of [leader, followerA])
      network.setQuality(host, followerB.host, { ...network.quality, bytesPerMs: 60 });
    followerB.start();
    await runForSeconds(1);
    const degraded = { healthy: false, reachableVoters: 3, failureTolerance: 0 };
    expect(await status(), "after the restart").toMatchObject(degraded);

    await fixture.waitFor("a transfer", client.transferLeadership(followerA.id));
    await runForSeconds(1);
    expect(await status(), "after the election").toMatchObject(degraded);
  });

  it("is degraded while a lagging follower needs an entry that has no intact copy", async () => {
    const { fixture, client, leader, followerA, followerB, runForSeconds, status } =
      await startCluster();
    followerB.kill();
    const common = fixture.replica(leader.id).log.lastIndex;
    await sendLarge(fixture, client, 60);
    for (const machine of [leader, followerA]) corruptAfter(fixture, machine, common + 2, 1);
    followerB.start();
    await runForSeconds(12);
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(statusText(degraded)).toMatch(
      new RegExp(`Node ${followerB.id} has been behind .* the leader's log is corrupt`),
    );
    // The leader's request for an intact copy made the other follower find its own corrupt record.
    // The status therefore suggests a trim.
    const advised = [...statusText(degraded).matchAll(/raft trim --before (\d+)/g)].map(
      ([, from]) => from,
    );
    expect(advised).not.toEqual([]);
    await fixture.waitFor("a trim", client.trim(Math.max(...advised.map(Number))));
    await runForSeconds(5);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });
});

describe("a corrupt header in the leader's oldest log segment", () => {
  /** Leaves one follower stopped and so far behind that it needs the leader's snapshot. */
  async function trimPastFollower() {
    const scenario = await startCluster();
    const { fixture, client, leader, followerB, runForSeconds } = scenario;
    followerB.kill();
    await sendLarge(fixture, client, 40);
    await fixture.waitFor("a trim", client.trim(fixture.replica(leader.id).log.lastIndex));
    await runForSeconds(2);
    const file = leader.disk.list().find((name) => name.endsWith(".log"))!;
    const hasCaughtUp = (): boolean =>
      (followerB.node?.replica?.core.commitIndex ?? 0) >=
      fixture.replica(leader.id).core.commitIndex;
    return { ...scenario, file, hasCaughtUp };
  }

  it("is repaired, so that a lagging follower can still receive a snapshot and catch up", async () => {
    const { fixture, leader, followerB, file, hasCaughtUp, runForSeconds, status } =
      await trimPastFollower();
    leader.disk.flipBit(file, 800);
    followerB.start();
    await fixture.runUntil("the follower catches up", hasCaughtUp);
    // A node detects a condition within one second, and reports it after two more seconds.
    await runForSeconds(4);
    expect(fixture.leader()).toBe(leader);
    expect(statusText(await status())).toMatch(
      /healthy:.*can tolerate 1 failure\n.*\n\n.*repaired 1 corrupt log file header/,
    );
  });

  it("degrades the cluster if it cannot be repaired, but still lets a lagging follower catch up", async () => {
    const { fixture, leader, followerB, file, hasCaughtUp, status } = await trimPastFollower();
    for (const name of [file, headerCopyName(parseSegmentName(file)!)])
      leader.disk.flipBit(name, 800);
    followerB.start();
    await fixture.runUntil("the follower catches up", hasCaughtUp);
    await fixture.runFor(2);
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(statusText(degraded)).toContain(`stop node ${leader.id} on`);
  });
});

describe("a corrupt identity file (which stores a node's ID)", () => {
  it("is rewritten by the running node, which can then restart after a crash", async () => {
    const { fixture, followerA, runForSeconds, status } = await startCluster();
    await runForSeconds(3);
    followerA.disk.flipBit("identity", 240);
    await runForSeconds(3);
    followerA.kill();
    followerA.start();
    await runForSeconds(2);
    expect(fixture.exits).toEqual([]);
    expect(await status()).toMatchObject({ healthy: true });
  });
});

describe("a former leader whose uncommitted entries are corrupt", () => {
  /** Leaves the leader stopped with 200 entries that no other node has, the first one corrupt. */
  async function loseUncommittedEntries(nodes = 3) {
    const scenario = await startCluster(nodes);
    const { fixture, client, leader } = scenario;
    const followers = fixture.cluster.others(leader);
    await fixture.runFor(2);
    const common = fixture.replica(leader.id).log.lastIndex;
    for (const machine of followers) machine.kill();
    client.send(numberedEntries(1, 200)).catch(() => {});
    await fixture.runFor(25);
    leader.kill();
    corruptAfter(fixture, leader, common, 1);
    for (const machine of followers) machine.start();
    await fixture.runUntil("a new leader", () => fixture.leader() !== null);
    return scenario;
  }

  it("votes again once it has caught up with the new leader", async () => {
    const { fixture, leader, runForSeconds, status } = await loseUncommittedEntries();
    leader.start();
    await runForSeconds(3);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
    expect(leader.disk.exists("corruption")).toBe(false);
    fixture.leader()!.kill();
    await fixture.runUntil("the other two elect a leader", () => fixture.leader() !== null);
    await fixture.sendAll(["second"]);
    expect(fixture.entries(leader.id)).toEqual(["first", "second"]);
  });

  /**
   * Restarts the former leader after it has learned of the new term. It still must not vote then.
   */
  async function restartInNewTerm(nodes = 3) {
    const scenario = await loseUncommittedEntries(nodes);
    const { fixture, leader, runForSeconds } = scenario;
    const { term } = fixture.replica(fixture.leader()!.id).core;
    leader.start();
    await fixture.runUntil("the new term", () => leader.node?.replica?.core.term === term);
    await fixture.runFor(0.001);
    leader.kill();
    leader.start();
    await runForSeconds(3);
    return scenario;
  }

  it("is shown as not voting in `raft status`, with no advice to transfer leadership while an election would fail", async () => {
    const { fixture, leader, runForSeconds, status } = await restartInNewTerm(5);
    const followers = fixture.cluster.others(leader).filter((other) => other !== fixture.leader());
    for (const machine of followers.slice(0, 2)) machine.kill();
    await runForSeconds(3);
    await fixture.sendAll(["second"]);
    const text = statusText(await status());
    expect(text).toContain(`Node ${leader.id} does not vote`);
    expect(text).not.toContain("raft transfer-leader");
  });

  it("needs a leadership transfer to regain its vote if it restarted while catching up with the new leader", async () => {
    const { fixture, client, runForSeconds, status } = await restartInNewTerm();
    const degraded = await status();
    expect(degraded).toMatchObject({ healthy: false, failureTolerance: 0 });
    expect(statusText(degraded)).toMatch(
      /does not vote: .*\n.*\n +raft transfer-leader --cluster \S+$/m,
    );
    await fixture.waitFor("a transfer", client.transferLeadership());
    await runForSeconds(1);
    expect(await status()).toMatchObject({ healthy: true, failureTolerance: 1 });
  });
});

/** Tests the collector and the actions of `raft ui` against a simulated cluster. */

import { describe, expect, it, vi } from "vitest";
import { FakeDisk } from "../../support/storage/fake-disk.ts";
import { termAt } from "../../../src/teaching/trace/node-state.ts";
import { parseAction } from "../../../src/web/actions.ts";
import type { LiveNode } from "../../../src/web/portable/api.ts";
import { findLeader } from "../../../src/web/page/live/cluster.ts";
import { CleaningFixture } from "../../support/simulator/cleaning-fixture.ts";
import { backUpTo, restoreOn } from "../../support/simulator/recovery-commands.ts";
import { numberedEntries, ScenarioFixture } from "../../support/simulator/scenario-fixture.ts";
import { runStoreServices } from "../../support/simulator/store-services.ts";
import { CollectorFixture } from "../../support/ui/collector-fixture.ts";

const isFollower = ({ state, down }: LiveNode) => state?.role === "follower" && down === null;

async function watchCluster({ isOnOwnMachine = false, store = false } = {}) {
  const scenario = await ScenarioFixture.bootstrapped({ store });
  const host = isOnOwnMachine ? undefined : scenario.leader()!.host;
  const page = await CollectorFixture.connect(scenario, host);
  await page.runFor(500);
  const leader = scenario.leader()!;
  const { term } = scenario.replica(leader.id).core;
  return { scenario, page, leader, term, follower: scenario.follower() };
}

describe("Collector", () => {
  it("sends no request before the first page connects", async () => {
    const page = await CollectorFixture.connect(await ScenarioFixture.bootstrapped());
    const status = vi.spyOn(page.client, "status");
    await page.scenario.runFor(10);
    expect(status).not.toHaveBeenCalled();
    expect((await page.poll()).nodes.map(({ id }) => id)).toEqual([1, 2, 3]);
  });

  it("delivers each event of a node once, at its time on the collector's clock", async () => {
    const { scenario, page, leader } = await watchCluster();
    const sentMs = page.nowMs;
    const index = await scenario.send(page.client, "hello");
    const committedMs = page.nowMs;
    await page.runFor(1_000);
    const appends = page.events.filter((e) => e.type === "append" && e.lastIndex === index);
    expect(appends).toMatchObject([{ node: leader.id, entries: [{ text: "hello" }] }]);
    expect(appends[0]!.timeMs).toBeGreaterThan(sentMs - 2);
    expect(appends[0]!.timeMs).toBeLessThan(committedMs + 2);
    for (const id of [1, 2, 3]) expect(page.lifeOf(id)).toEqual(["start"]);
  });

  it("sends the same requests however often pages poll", async () => {
    const { scenario, page } = await watchCluster();
    const spies = [vi.spyOn(page.client, "trace"), vi.spyOn(page.client, "status")];
    await scenario.waitFor("updates", Promise.all([0, 0, 0].map((c) => page.collector.update(c))));
    expect(spies.map((spy) => spy.mock.calls.length)).toEqual([0, 0]);
  });

  it("dates a crash before the election, and keeps polling the other nodes", async () => {
    const { scenario, page, leader, follower, term } = await watchCluster();
    const killedMs = page.nowMs;
    leader.kill();
    await scenario.runUntil("a new leader", () => scenario.leader() !== null);
    const electedMs = page.nowMs;
    await page.untilNode(follower.id, ({ state }) => state!.term > term);
    expect(page.nowMs - electedMs).toBeLessThan(300);
    await page.untilNode(leader.id, ({ down }) => down === "unreachable");
    const down = page.eventsOf(leader.id).at(-1)!;
    expect(down.type).toBe("down");
    expect(Math.abs(down.timeMs - killedMs)).toBeLessThan(100);

    leader.start();
    await page.untilNode(leader.id, isFollower);
    await page.runFor(500);
    expect(page.lifeOf(leader.id)).toEqual(["start", "unreachable", "start"]);
  });

  it("reports a graceful shutdown as stopped", async () => {
    const { scenario, page, follower } = await watchCluster();
    scenario.keptDown.add(follower);
    follower.stop();
    await page.untilNode(follower.id, ({ down }) => down !== null);
    expect(page.lifeOf(follower.id)).toEqual(["start", "stopped"]);
  });

  it("infers a downtime from a restart that was too quick to notice", async () => {
    const { page, follower } = await watchCluster();
    follower.kill();
    follower.start();
    await page.runFor(3_000);
    expect(page.lifeOf(follower.id)).toEqual(["start", "unreachable", "start"]);
  });

  it("ignores a short silence, but reports a long one and its end", async () => {
    const { scenario, page, follower } = await watchCluster({ isOnOwnMachine: true });
    const isolateFor = async (durationMs: number): Promise<void> => {
      page.disconnect(follower.id);
      scenario.cluster.partition([follower], scenario.cluster.others(follower));
      await page.runFor(durationMs);
      scenario.cluster.network.healAll();
      await page.runFor(3_000);
    };
    await isolateFor(600);
    expect(page.lifeOf(follower.id)).toEqual(["start"]);
    await isolateFor(3_000);
    expect(page.lifeOf(follower.id)).toEqual(["start", "unreachable", "up"]);
  });

  it("shows a node that only its peers can reach, without its events", async () => {
    const { scenario, page, follower } = await watchCluster({ isOnOwnMachine: true });
    page.disconnect(follower.id);
    const node = await page.untilNode(follower.id, ({ noEventsReason }) => noEventsReason !== null);
    expect(node).toMatchObject({ state: { role: "follower" }, down: null });
    expect(node.noEventsReason).toMatch(/events do not reach this machine/);
    scenario.cluster.network.healAll();
    await page.untilNode(follower.id, ({ noEventsReason }) => noEventsReason === null);
    expect(page.lifeOf(follower.id)).toEqual(["start"]);
  });

  it("reports the events that a node's buffer has lost", async () => {
    const page = await CollectorFixture.connect(await ScenarioFixture.bootstrapped());
    const trace = page.client.trace.bind(page.client);
    // Skipping events has the effect of an overflow, which would take thousands of entries.
    vi.spyOn(page.client, "trace").mockImplementation((id, options) =>
      trace(id, { ...options, fromSequence: Math.max(options!.fromSequence!, 2) }),
    );
    await page.runFor(1_000);
    expect(page.eventsOf(1)[0]).toMatchObject({ type: "overflow", count: 2 });
    expect(page.events.filter(({ type }) => type === "overflow")).toHaveLength(3);
  });

  it("recovers after all nodes were down", async () => {
    const { scenario, page } = await watchCluster();
    const machines = [...scenario.cluster.machines.values()];
    for (const machine of machines) machine.kill();
    const { nodes } = await page.until("no node", ({ health }) => health.level === "unreachable");
    expect(nodes.map(({ down }) => down)).toEqual(Array(3).fill("unreachable"));
    for (const machine of machines) machine.start();
    await page.until("a leader", ({ nodes }) => findLeader(nodes) !== null);
    await page.runFor(2_000);
    for (const { id } of machines)
      expect(page.lifeOf(id)).toEqual(["start", "unreachable", "start"]);
  });

  it("follows the addition and the removal of a member", async () => {
    const { scenario, page } = await watchCluster();
    const added = scenario.cluster.addMachine(4);
    added.start();
    await page.untilNode(4, ({ state, down }) => state === null && down === null);
    await scenario.waitFor("the join", page.client.addMember(4, { learner: true }));
    await page.untilNode(4, ({ state }) => state?.learners.includes(4) === true);
    await page.runFor(500);
    expect(page.lifeOf(4)).toEqual(["start"]);
    await scenario.waitFor("the removal", page.client.removeMember(4));
    added.kill();
    await page.until("three nodes", ({ nodes }) => nodes.length === 3);
    await page.runFor(3_000);
    expect(page.lifeOf(4)).toEqual(["start", "unreachable"]);
  });

  it("does not repeat the events of a node that leaves the status and returns", async () => {
    const { scenario, page, follower } = await watchCluster();
    const status = await scenario.waitFor("the status", page.client.status());
    const isOther = ({ id }: { id: number }) => id !== follower.id;
    const others = { nodes: status.nodes.filter(isOther), reports: status.reports.filter(isOther) };
    const spy = vi.spyOn(page.client, "status").mockResolvedValue({ ...status, ...others });
    await page.until("two nodes", ({ nodes }) => nodes.length === 2);
    spy.mockRestore();
    await page.until("three nodes", ({ nodes }) => nodes.length === 3);
    await page.runFor(1_000);
    expect(page.lifeOf(follower.id).filter((type) => type === "start")).toEqual(["start"]);
  });

  it("follows a member that was wiped and replaced", async () => {
    const { scenario, page, follower } = await watchCluster();
    follower.kill();
    follower.wipe();
    follower.start();
    await page.runFor(3_000);
    await scenario.waitFor("the replacement", page.client.replaceMember(follower.id));
    await page.untilNode(follower.id, isFollower);
    await page.runFor(1_000);
    expect(page.lifeOf(follower.id)).toEqual(["start", "unreachable", "start"]);
  });

  it("takes no events from a wiped node if the cluster is gone, and reports that", async () => {
    const { scenario, page, follower } = await watchCluster();
    const handleReplaced = vi.fn();
    void page.collector.replaced.then(handleReplaced);
    for (const id of [1, 2, 3]) scenario.machine(id).kill();
    follower.wipe();
    follower.start();
    await page.runFor(6_000);
    expect(page.lifeOf(follower.id)).toEqual(["start", "unreachable"]);
    expect(handleReplaced).toHaveBeenCalled();
  });

  it("measures the commit rate and the latency, and appends nothing itself", async () => {
    const { scenario, page, leader } = await watchCluster();
    const { lastIndex } = scenario.replica(leader.id).log;
    const idle = await page.runFor(3_000);
    expect(idle.samples.at(-1)).toMatchObject({ commitRate: 0, latencyMs: null });
    expect(scenario.replica(leader.id).log.lastIndex).toBe(lastIndex);

    await scenario.sendAll(numberedEntries(1, 30));
    const { samples } = await page.runFor(2_000);
    expect(samples.reduce((sum, { commitRate }) => sum + commitRate!, 0)).toBeCloseTo(30, 0);
    expect(samples.find(({ latencyMs }) => latencyMs !== null)?.latencyMs).toBeGreaterThan(0);
  });

  it("shows a command of the store in the logs", async () => {
    const fixture = await CleaningFixture.start();
    const page = await CollectorFixture.connect(fixture.scenario);
    await fixture.wait(fixture.client.kv.put("a", "😀".repeat(100)));
    await fixture.wait(fixture.client.kv.put("color", "blue"));
    const { labels } = await page.runFor(3_000);
    expect(labels.slice(-2).map(({ text }) => text)).toEqual([
      expect.stringMatching(/^put a = (😀)+…$/u),
      "put color = blue",
    ]);
  });

  it("has the same labels after a restart of all nodes, and reads them only once", async () => {
    const fixture = await CleaningFixture.start();
    const { scenario } = fixture;
    await scenario.send(fixture.client, "😀".repeat(100));
    await fixture.wait(fixture.client.kv.put("color", "blue"));
    const before = await (await CollectorFixture.connect(scenario)).runFor(1_000);
    for (const id of [1, 2, 3]) scenario.machine(id).kill();
    for (const id of [1, 2, 3]) scenario.machine(id).start();
    const page = await CollectorFixture.connect(scenario);
    expect((await page.runFor(5_000)).labels).toEqual(expect.arrayContaining([...before.labels]));
    const pages = vi.spyOn(page.client, "pages");
    await scenario.sendAll(numberedEntries(1, 3));
    await page.runFor(2_000);
    expect(pages).not.toHaveBeenCalled();
  });

  it("reports a trim of entries that already have a label, even after a quorum is lost", async () => {
    const { scenario, page, leader, follower } = await watchCluster();
    await scenario.sendAll(numberedEntries(1, 5));
    expect(await page.runFor(1_000)).toMatchObject({ firstIndex: 1, labels: { length: 6 } });
    await scenario.waitFor("the trim", page.client.trim(4));
    expect((await page.runFor(2_000)).firstIndex).toBe(4);
    leader.kill();
    follower.kill();
    expect((await page.runFor(5_000)).firstIndex).toBe(4);
    const laterPage = await CollectorFixture.connect(scenario);
    expect((await laterPage.runFor(5_000)).firstIndex).toBe(4);
  });

  it("labels the indexes that a restore has skipped", async () => {
    // The invariants follow one cluster, and a restore creates another.
    const scenario = await ScenarioFixture.bootstrapped({}, []);
    await scenario.sendAll(["hello"]);
    const backup = new FakeDisk();
    await scenario.waitFor("the backup", backUpTo(scenario.cluster, backup));
    restoreOn(scenario.cluster, scenario.machine(1), backup);
    const { nodes, labels } = await (await CollectorFixture.connect(scenario)).runFor(3_000);
    const state = nodes[0]!.state!;
    const index = state.lastIndex - 10;
    expect(labels).toContainEqual({
      index,
      term: termAt(state, index),
      kind: "no entry",
      text: "",
    });
  });

  it("lists the locks, and no locks without a leader", async () => {
    const { scenario, page, leader, follower } = await watchCluster({ store: true });
    runStoreServices(scenario.cluster);
    const client = await scenario.connectClient(undefined, { userHost: "ana@lab-07" });
    void client.withLock("printer", () => new Promise(() => {}));
    expect(await page.runFor(3_000)).toMatchObject({
      locks: [{ name: "printer", holder: "ana@lab-07" }],
    });
    leader.kill();
    follower.kill();
    await page.until("no leader", () => (page.collector.status?.leader ?? null) === null);
    expect((await page.poll()).locks).toBeNull();
    follower.start();
    await page.until("a leader", () => (page.collector.status?.leader ?? null) !== null);
    expect((await page.runFor(1_000)).locks).not.toBeNull();
  });
});

describe("performAction", () => {
  it("records an append as a request and a response", async () => {
    const { page } = await watchCluster();
    expect(await page.perform({ type: "append", text: "hi" })).toMatchObject({ outcome: "done" });
    await page.poll();
    expect(page.events.filter((event) => "text" in event)).toMatchObject([
      { type: "request", text: "hi" },
      { type: "response", text: "hi", index: 2 },
    ]);
  });

  it("reports an unknown outcome if the leader has stored the entry without a quorum", async () => {
    const { scenario, page, leader } = await watchCluster();
    for (const machine of scenario.cluster.others(leader)) machine.kill();
    const result = await page.perform({ type: "append", text: "hi" });
    expect(result).toEqual({ outcome: "unknown", message: "OUTCOME_UNKNOWN" });
    await page.poll();
    expect(page.events.find(({ type }) => type === "response")).toMatchObject({
      index: null,
      hasFailed: false,
    });
  });

  it("records a failure if no leader has received the entry", async () => {
    const { scenario, page, leader, follower } = await watchCluster();
    for (const machine of scenario.cluster.others(follower)) machine.kill();
    await page.untilNode(leader.id, ({ down }) => down !== null);
    expect(await page.perform({ type: "append", text: "hi" })).toMatchObject({ outcome: "failed" });
    await page.poll();
    expect(page.events.find(({ type }) => type === "response")).toMatchObject({ hasFailed: true });
  });

  it("stops no node if the confirmed leader has been replaced", async () => {
    const { scenario, page, leader, follower, term } = await watchCluster();
    await page.perform({ type: "transfer", to: follower.id });
    const stop = { type: "stop", id: leader.id, term, kill: true } as const;
    expect(await page.perform(stop)).toMatchObject({ outcome: "failed" });
    await page.perform({ type: "transfer", to: leader.id });
    expect(await page.perform(stop)).toMatchObject({ outcome: "failed" });
    expect(scenario.exits).toEqual([]);
  });

  it("is known to be refused on a machine without a member, before any attempt", async () => {
    const { scenario, page, leader, term } = await watchCluster();
    const lectern = await CollectorFixture.connect(scenario);
    const node = await lectern.untilNode(leader.id, ({ noAdminReason }) => noAdminReason !== null);
    expect(node.noAdminReason).toContain("machine of a running member");
    const stop = { type: "stop", id: leader.id, term, kill: true } as const;
    expect(await lectern.perform(stop)).toMatchObject({ outcome: "failed" });
    const stopFollower = { ...stop, id: scenario.follower().id, term: null };
    expect((await lectern.perform(stopFollower)).message).toBe("PERMISSION_DENIED");
    for (const { noAdminReason } of (await page.poll()).nodes) expect(noAdminReason).toBeNull();
  });

  it("does not stop a follower that was confirmed as the leader of the current term", async () => {
    const { scenario, page, follower, term } = await watchCluster();
    const result = await page.perform({ type: "stop", id: follower.id, term, kill: true });
    expect(result.outcome).toBe("failed");
    expect(scenario.exits).toEqual([]);
  });

  it("stops a follower, even without a leader", async () => {
    const { scenario, page, leader } = await watchCluster();
    for (const machine of [...scenario.cluster.others(leader), leader]) {
      scenario.keptDown.add(machine);
      const result = await page.perform({ type: "stop", id: machine.id, term: null, kill: true });
      expect(result.outcome).toBe("done");
      await page.runFor(3_000);
      expect(page.lifeOf(machine.id)).toEqual(["start", "killed"]);
    }
  });

  it("stops no node if the confirmed follower has become the leader, or is unknown", async () => {
    const { scenario, page, follower } = await watchCluster();
    await page.perform({ type: "transfer", to: follower.id });
    const stop = (id: number) => page.perform({ type: "stop", id, term: null, kill: true });
    expect((await stop(follower.id)).message).toContain("has become the leader");
    expect((await stop(9)).message).toContain("is not in the cluster");
    expect(scenario.exits).toEqual([]);
  });

  it("fetches the leader's latest events before it kills the leader", async () => {
    const { scenario, page, leader, term } = await watchCluster();
    scenario.keptDown.add(leader);
    const index = await scenario.send(page.client, "last words");
    const result = await page.perform({ type: "stop", id: leader.id, term, kill: true });
    expect(result.message).toBe(`Killed node ${leader.id}.\nrestart ${leader.id}`);
    await page.runFor(3_000);
    expect(page.eventsOf(leader.id).slice(-2)).toMatchObject([
      { state: { commitIndex: index } },
      { type: "down", cause: "killed" },
    ]);
  });

  it("captures the leadership transfer of a leader that it stops", async () => {
    const { scenario, page, leader, term } = await watchCluster();
    scenario.keptDown.add(leader);
    await page.perform({ type: "stop", id: leader.id, term, kill: false });
    await page.runFor(3_000);
    const sent = page.eventsOf(leader.id).map((e) => (e.type === "send" ? e.message.type : null));
    expect(sent).toContain("timeoutNow");
    expect(page.lifeOf(leader.id)).toEqual(["start", "stopped"]);
  });
});

describe("parseAction", () => {
  it.each([
    null,
    "stop",
    { type: "wipe" },
    { type: "append", text: ["a"] },
    { type: "transfer" },
    { type: "transfer", to: 0 },
    { type: "stop", id: 1, kill: true },
    { type: "stop", id: 1.5, term: 1, kill: true },
    { type: "stop", id: 1, term: 1, kill: "no" },
  ])("rejects %j", (body) => {
    expect(parseAction(body)).toBeNull();
  });
});
